//! The structures of all fields, and the changes that a document makes to them.

use std::sync::Arc;

use roaring::RoaringBitmap;
use xxhash_rust::xxh3::xxh3_64;

use super::column::Column;
use super::contents::{Contents, Values};
use super::figures::{FieldFigures, bitmap_bytes};
use super::terms::Terms;
use super::words;
use crate::schema::{Field, FieldKind, TextOptions};
use crate::vector::VectorField;
use crate::{Budget, Definition};

/// The distance between the last word of one text in a JSON array and the first of the next.
const TEXT_GAP: u32 = 100;

/// The steps for adding one term to a buffer, and for hiding a document.
const PUSH_STEPS: usize = 4;
const REMOVAL_STEPS: usize = 4;

/// In the order of the schema.
#[derive(Debug)]
pub(super) struct Fields(Vec<FieldIndex>);

/// The structures of one field. Those that its kind does not need stay empty.
#[derive(Debug)]
pub(super) struct FieldIndex {
    /// Words and stems, tags, or the keys of numbers and places with their high byte first.
    pub(super) terms: Terms,
    /// The start of each document's sort value, if the field is a SORTABLE text or tag.
    pub(super) order: Terms,
    pub(super) column: Column,
    pub(super) vectors: Option<Box<VectorField>>,
    /// The documents that lack a field with INDEXMISSING.
    pub(super) missing: Arc<RoaringBitmap>,
}

/// The weighted counts of a document's words, which normalize its scores.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lengths {
    pub(super) total: u32,
    /// The count of the most frequent word.
    pub(super) frequency_max: u32,
}

impl Fields {
    pub(super) fn new(definition: &Definition) -> Fields {
        let new = |field: &Field| FieldIndex {
            terms: Terms::new(text_options(field).is_some()),
            order: Terms::new(false),
            column: Column::new(),
            vectors: match field.kind {
                FieldKind::Vector(options) => Some(Box::new(VectorField::new(options.shape))),
                _ => None,
            },
            missing: Arc::default(),
        };
        Fields(definition.fields.iter().map(new).collect())
    }

    /// Indexes the values of a document that differ from its `old` ones. Returns its lengths, and adds the steps to `work`.
    pub(super) fn replace(
        &mut self,
        definition: &Definition,
        number: u32,
        old: Option<(&Contents, Lengths)>,
        new: &Contents,
        work: &mut usize,
    ) -> Lengths {
        let (old, old_lengths) = old.unzip();
        let is_equal = |at: usize| old.is_some_and(|it| it.values[at] == new.values[at]);
        // The lengths and the positions span all texts, so the texts change together.
        let has_equal_texts = old.is_some_and(|it| it.language == new.language)
            && (definition.fields.iter().enumerate())
                .all(|(at, it)| text_options(it).is_none() || is_equal(at));
        let mut text = Text::default();
        for (at, (field, index)) in definition.fields.iter().zip(&mut self.0).enumerate() {
            if old.is_none_or(|it| it.sort_terms[at] != new.sort_terms[at]) {
                index.order.remove(number);
                if let Some(term) = &new.sort_terms[at] {
                    index.order.begin(number, None, work);
                    index.order.push(term, 0);
                }
            }
            let options = text_options(field);
            if !field.is_indexed || options.map_or_else(|| is_equal(at), |_| has_equal_texts) {
                continue;
            }
            if old.is_some() {
                index.remove_values(number, work);
            }
            match (&new.values[at], options) {
                (Some(Values::Texts(texts)), Some(options)) => {
                    let language = options.is_stemmed.then_some(new.language);
                    index.terms.begin(number, language, work);
                    text.add(definition, (field, options), texts, &mut index.terms);
                }
                (values, _) => index.insert(number, field, values.as_ref(), work),
            }
        }
        *work += text.words.len() * PUSH_STEPS;
        (old_lengths.filter(|_| has_equal_texts)).unwrap_or_else(|| text.lengths())
    }

    /// Removes a document from all fields. The time does not depend on its size.
    pub(super) fn remove(&mut self, number: u32, work: &mut usize) {
        for index in &mut self.0 {
            index.order.remove(number);
            index.remove_values(number, work);
        }
    }

    /// Seals all buffers. Returns the steps of that work.
    pub(super) fn seal(&mut self) -> usize {
        (self.0.iter_mut()).fold(0, |sum, it| sum + it.terms.seal() + it.order.seal())
    }

    /// Frees the room beyond `slot_count`, merges segments and tends the vectors. Returns true if work remains.
    /// With `is_loading`, it builds no partitions.
    pub(super) fn tend(&mut self, slot_count: usize, steps: u64, is_loading: bool) -> bool {
        let sharers = self.0.iter().filter(|it| it.vectors.is_some()).count() as u64;
        let (mut has_work, mut left) = (false, steps);
        for field in &mut self.0 {
            field.column.truncate(slot_count);
            has_work |= field.terms.tend(&mut left) | field.order.tend(&mut left);
        }
        for vectors in self.0.iter_mut().filter_map(|it| it.vectors.as_mut()) {
            vectors.truncate(slot_count);
            has_work |= match is_loading {
                true => vectors.has_work(),
                false => vectors.tend(left.max(steps / 2).div_ceil(sharers)),
            };
        }
        has_work
    }

    pub(super) fn lacks_partitions(&self) -> bool {
        let mut vectors = self.0.iter().filter_map(|it| it.vectors.as_deref());
        vectors.any(VectorField::lacks_partitions)
    }

    /// Returns fields with the same documents, for queries.
    pub(super) fn share(&self) -> Fields {
        let share = |it: &FieldIndex| FieldIndex {
            terms: it.terms.share(),
            order: it.order.share(),
            column: it.column.clone(),
            vectors: it.vectors.as_ref().map(|it| Box::new(it.share())),
            missing: Arc::clone(&it.missing),
        };
        Fields(self.0.iter().map(share).collect())
    }

    /// Returns the number of fields. A view can have a definition with more.
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn at(&self, position: usize) -> &FieldIndex {
        &self.0[position]
    }

    pub(super) fn figures(&self) -> Vec<FieldFigures> {
        self.0.iter().map(FieldIndex::figures).collect()
    }
}

impl FieldIndex {
    /// Inserts all values but texts.
    fn insert(&mut self, number: u32, field: &Field, values: Option<&Values>, work: &mut usize) {
        match values {
            None if field.indexes_missing => drop(Arc::make_mut(&mut self.missing).insert(number)),
            None => {}
            Some(Values::Tags(tags)) => {
                self.terms.begin(number, None, work);
                tags.iter().for_each(|it| self.terms.push(it, 0));
                *work += tags.len() * PUSH_STEPS;
            }
            Some(Values::Keys(keys)) => {
                self.column.set(number, keys);
                self.terms.begin(number, None, work);
                (keys.iter()).for_each(|it| self.terms.push(&it.to_be_bytes(), 0));
                *work += keys.len() * PUSH_STEPS;
            }
            Some(Values::Blobs(blobs)) if blobs.is_empty() => {}
            Some(Values::Blobs(blobs)) => {
                let (vectors, mut budget) = (self.vectors.as_mut(), Budget::UNLIMITED);
                let inserted =
                    (vectors.expect("a field of vectors")).insert(number, blobs, &mut budget);
                inserted.expect("the vectors have been checked");
                *work += budget.steps_taken() as usize + blobs.len() / 8;
            }
            Some(Values::Texts(_)) => unreachable!("the caller inserts texts"),
        }
    }

    fn remove_values(&mut self, number: u32, work: &mut usize) {
        *work += REMOVAL_STEPS;
        self.terms.remove(number);
        self.column.set(number, &[]);
        if let Some(vectors) = &mut self.vectors {
            vectors.remove(number);
        }
        if self.missing.contains(number) {
            Arc::make_mut(&mut self.missing).remove(number);
        }
    }

    fn figures(&self) -> FieldFigures {
        let vectors = self.vectors.as_deref();
        let bytes = size_of::<FieldIndex>()
            + self.terms.bytes()
            + self.order.bytes()
            + self.column.bytes()
            + vectors.map_or(0, VectorField::bytes)
            + bitmap_bytes(&self.missing);
        let record_count =
            self.terms.posting_count() + vectors.map_or(0, VectorField::vector_count);
        FieldFigures {
            term_count: self.terms.term_count() as u64,
            record_count: record_count as u64,
            bytes: bytes as u64,
            method: vectors.map_or("", VectorField::method).to_owned(),
        }
    }
}

/// The words of all texts of one document.
///
/// As in RediSearch, a stop word has no position, and the positions run on from one field to the next.
#[derive(Default)]
struct Text {
    position: u32,
    /// The hash and the weight of each word.
    words: Vec<(u64, u32)>,
}

impl Text {
    fn add(
        &mut self,
        definition: &Definition,
        (field, options): (&Field, TextOptions),
        texts: &[Vec<u8>],
        terms: &mut Terms,
    ) {
        let weight = whole_weight(options.weight);
        for (rank, text) in texts.iter().enumerate() {
            self.position =
                (self.position).saturating_add(if rank == 0 { 0 } else { TEXT_GAP - 1 });
            self.words.reserve(text.len() / 8);
            if text.is_empty() && field.indexes_empty {
                terms.push(b"", self.position);
                self.words.push((0, weight));
            }
            words::split(definition, text, &mut |word| {
                self.position = self.position.saturating_add(1);
                terms.push(word, self.position);
                self.words.push((xxh3_64(word), weight));
            });
        }
    }

    fn lengths(mut self) -> Lengths {
        self.words.sort_unstable_by_key(|it| it.0);
        let mut lengths = Lengths::default();
        for equal in self.words.chunk_by(|left, right| left.0 == right.0) {
            let count = equal.iter().fold(0, |sum, it| it.1.saturating_add(sum));
            lengths.total = lengths.total.saturating_add(count);
            lengths.frequency_max = lengths.frequency_max.max(count);
        }
        lengths
    }
}

pub(super) fn text_options(field: &Field) -> Option<TextOptions> {
    match field.kind {
        FieldKind::Text(options) => Some(options),
        _ => None,
    }
}

/// Returns the count that one occurrence adds. RediSearch rounds a field's weight down, but not below 1.
pub(super) fn whole_weight(weight: f64) -> u32 {
    (weight as u32).max(1)
}
