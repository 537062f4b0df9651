//! The structures of all fields, and the changes that a document makes to them.

use roaring::RoaringBitmap;

use super::column::Column;
use super::contents::{Contents, Values};
use super::figures::{FieldFigures, bitmap_bytes};
use super::terms::{Name, Terms};
use super::words;
use crate::schema::{Field, FieldKind, Stemming, TextOptions};
use crate::vector::VectorField;
use crate::{Budget, Definition};

/// In the order of the schema.
#[derive(Debug)]
pub(super) struct Fields(Vec<FieldIndex>);

/// The structures of one field. Those that its kind does not need stay empty.
#[derive(Debug, Default)]
pub(super) struct FieldIndex {
    /// Words or tags.
    pub(super) terms: Terms,
    /// The stems that differ from their words.
    pub(super) stems: Terms,
    pub(super) column: Column,
    pub(super) vectors: Option<Box<VectorField>>,
    /// The documents that lack a field with INDEXMISSING.
    pub(super) missing: RoaringBitmap,
}

/// The weighted counts of a document's words, which normalize its scores.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lengths {
    pub(super) total: u32,
    /// The count of the most frequent word.
    pub(super) frequency_max: u32,
}

/// Distinct terms in their order, each with its count.
type Counts = Vec<(Name, u32)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Insert,
    Remove,
}

impl Fields {
    pub(super) fn new(definition: &Definition) -> Fields {
        let new = |field: &Field| FieldIndex {
            vectors: match field.kind {
                FieldKind::Vector(options) => Some(Box::new(VectorField::new(options.shape))),
                _ => None,
            },
            ..FieldIndex::default()
        };
        Fields(definition.fields.iter().map(new).collect())
    }

    /// Replaces the values of a document where they differ. Returns its lengths, and adds the steps to `work`.
    pub(super) fn replace(
        &mut self,
        definition: &Definition,
        number: u32,
        old: Option<(&Contents, Lengths)>,
        new: Option<&Contents>,
        work: &mut usize,
    ) -> Lengths {
        let (old, old_lengths) = old.unzip();
        let is_equal = |position: usize| {
            (old.zip(new)).is_some_and(|(old, new)| old.values[position] == new.values[position])
        };
        // The lengths span all texts, so the texts change together.
        let has_equal_texts = old.map(|it| it.language) == new.map(|it| it.language)
            && (definition.fields.iter().enumerate())
                .all(|(position, it)| text_options(it).is_none() || is_equal(position));
        let mut frequencies = Counts::new();
        for (position, field) in definition.fields.iter().enumerate() {
            let is_kept = match text_options(field) {
                Some(_) => has_equal_texts,
                None => is_equal(position),
            };
            if is_kept || !field.is_indexed {
                continue;
            }
            for (change, contents) in [(Change::Remove, old), (Change::Insert, new)] {
                let Some(contents) = contents else { continue };
                let values = contents.values[position].as_ref();
                *work += values.map_or(1, |it| it.cost().0);
                let index = &mut self.0[position];
                let (Some(Values::Texts(texts)), Some(options)) = (values, text_options(field))
                else {
                    index.apply(change, number, field, values);
                    continue;
                };
                let counts = count_words(definition, field, texts);
                let language = options.is_stemmed.then_some(contents.language);
                index.apply_words(change, number, &counts, language);
                if change == Change::Insert {
                    let weight = whole_weight(options.weight);
                    let weigh = |(word, count): (Name, u32)| (word, count.saturating_mul(weight));
                    frequencies.extend(counts.into_iter().map(weigh));
                }
            }
        }
        match old_lengths {
            Some(lengths) if has_equal_texts => lengths,
            _ => Lengths::of(frequencies),
        }
    }

    /// Frees the room beyond `slot_count`, and tends the vectors. Returns true if work remains.
    pub(super) fn tend(&mut self, slot_count: usize, steps: u64) -> bool {
        let sharers = self.0.iter().filter(|it| it.vectors.is_some()).count() as u64;
        let mut has_work = false;
        for field in &mut self.0 {
            field.column.truncate(slot_count);
            if let Some(vectors) = &mut field.vectors {
                vectors.truncate(slot_count);
                has_work |= vectors.tend(steps.div_ceil(sharers));
            }
        }
        has_work
    }

    pub(super) fn at(&self, position: usize) -> &FieldIndex {
        &self.0[position]
    }

    pub(super) fn figures(&self) -> Vec<FieldFigures> {
        self.0.iter().map(FieldIndex::figures).collect()
    }
}

impl FieldIndex {
    /// Applies all values but texts.
    fn apply(&mut self, change: Change, number: u32, field: &Field, values: Option<&Values>) {
        match (values, change) {
            (None, _) if !field.indexes_missing => {}
            (None, Change::Insert) => drop(self.missing.insert(number)),
            (None, Change::Remove) => drop(self.missing.remove(number)),
            (Some(Values::Tags(tags)), _) => {
                (tags.iter()).for_each(|it| change.apply(&mut self.terms, it, number, 1));
            }
            (Some(Values::Keys(keys)), Change::Insert) => self.column.insert(number, keys),
            (Some(Values::Keys(keys)), Change::Remove) => self.column.remove(number, keys),
            (Some(Values::Blobs(blobs)), _) if blobs.is_empty() => {}
            (Some(Values::Blobs(blobs)), _) => {
                let vectors = self.vectors.as_mut().expect("a field of vectors");
                match change {
                    Change::Insert => {
                        let inserted = vectors.insert(number, blobs, &mut { Budget::UNLIMITED });
                        inserted.expect("the vectors have been checked");
                    }
                    Change::Remove => vectors.remove(number),
                }
            }
            (Some(Values::Texts(_)), _) => unreachable!("the caller applies texts"),
        }
    }

    /// Applies the words of a field, and their stems if it has a language.
    fn apply_words(
        &mut self,
        change: Change,
        number: u32,
        counts: &Counts,
        stem: Option<Stemming>,
    ) {
        let mut stems = Counts::new();
        for (word, count) in counts {
            change.apply(&mut self.terms, word, number, *count);
            let stem = stem.and_then(|it| words::indexed_stem(word, it));
            stems.extend(stem.map(|it| (Name::from_slice(&it), *count)));
        }
        for (stem, count) in merge(stems) {
            change.apply(&mut self.stems, &stem, number, count);
        }
    }

    fn figures(&self) -> FieldFigures {
        let (terms, stems, vectors) = (&self.terms, &self.stems, self.vectors.as_deref());
        let record_count = terms.posting_count()
            + stems.posting_count()
            + self.column.len()
            + vectors.map_or(0, VectorField::vector_count);
        let bytes = size_of::<FieldIndex>()
            + terms.bytes()
            + stems.bytes()
            + self.column.bytes()
            + vectors.map_or(0, VectorField::bytes)
            + bitmap_bytes(&self.missing);
        FieldFigures {
            term_count: (terms.term_count() + stems.term_count()) as u64,
            record_count: record_count as u64,
            bytes: bytes as u64,
            method: vectors.map_or("", VectorField::method).to_owned(),
        }
    }
}

impl Change {
    fn apply(self, terms: &mut Terms, term: &[u8], number: u32, count: u32) {
        match self {
            Change::Insert => terms.insert(term, number, count),
            Change::Remove => terms.remove(term, number),
        }
    }
}

impl Lengths {
    fn of(frequencies: Counts) -> Lengths {
        let sum = |sum: Lengths, (_, count): (Name, u32)| Lengths {
            total: sum.total.saturating_add(count),
            frequency_max: sum.frequency_max.max(count),
        };
        merge(frequencies).into_iter().fold(Lengths::default(), sum)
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

fn count_words(definition: &Definition, field: &Field, texts: &[Vec<u8>]) -> Counts {
    let mut counts = Counts::new();
    for text in texts {
        if text.is_empty() && field.indexes_empty {
            counts.push((Name::new(), 1));
        }
        words::split(definition, text, &mut |it| {
            counts.push((Name::from_slice(it), 1))
        });
    }
    merge(counts)
}

/// Sorts terms, and adds the counts of equal ones.
fn merge(mut counts: Counts) -> Counts {
    counts.sort_unstable_by(|left, right| left.0.cmp(&right.0));
    counts.dedup_by(|later, first| {
        let is_equal = later.0 == first.0;
        if is_equal {
            first.1 = first.1.saturating_add(later.1);
        }
        is_equal
    });
    counts
}
