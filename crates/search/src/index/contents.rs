//! Reads and checks the values of a document's fields. The texts of the errors are RediSearch's.

use super::column::number_key;
use super::load::read_sort_value;
use super::{places, words};
use crate::arguments::number;
use crate::hits::SortValue;
use crate::schema::{Field, FieldKind, Language, TagOptions};
use crate::vector::Shape;
use crate::{Budget, Definition, Document, Error, Item, Path, Source};

/// The steps and the bytes for putting one word with its stem, or one tag, into a map.
const TERM_COST: (usize, usize) = (40, 256);

/// The same for a number or a place.
const KEY_COST: (usize, usize) = (12, 64);

/// The index keeps at most so many bytes of a sort value.
pub(super) const SORT_TERM_SIZE_MAX: usize = 64;

/// An error quotes at most so many bytes of a value.
const QUOTE_SIZE_MAX: usize = 100;

/// Everything that an index takes from a document.
#[derive(Debug)]
pub(super) struct Contents {
    /// In the order of the schema. A missing field has none, and neither has one with NOINDEX.
    pub(super) values: Vec<Option<Values>>,
    /// For each SORTABLE text or tag, the start of its sort value.
    pub(super) sort_terms: Vec<Option<Vec<u8>>>,
    pub(super) language: Language,
    pub(super) score: f32,
}

/// The values of one field. A JSON null or an empty array gives an empty list.
#[derive(Debug, PartialEq)]
pub(super) enum Values {
    Texts(Vec<Vec<u8>>),
    /// Sorted and distinct, and in lower case unless the field is case-sensitive.
    Tags(Vec<Vec<u8>>),
    /// Numbers or places, in the order of the document.
    Keys(Vec<u64>),
    /// Vectors that follow each other.
    Blobs(Vec<u8>),
}

impl Contents {
    pub(super) fn read(
        definition: &Definition,
        document: &dyn Document,
        time_ms: u64,
        budget: &mut Budget,
    ) -> Result<Contents, Error> {
        budget.charge(definition.fields.len())?;
        let mut contents = Contents {
            values: Vec::with_capacity(definition.fields.len()),
            sort_terms: Vec::with_capacity(definition.fields.len()),
            language: language(definition, document, time_ms, budget)?,
            score: definition.score as f32,
        };
        for field in &definition.fields {
            contents.values.push(match field.is_indexed {
                true => Values::read(definition.source, field, document, time_ms, budget)?,
                false => None,
            });
            (contents.sort_terms).push(sort_term(field, document, time_ms, budget)?);
        }
        if let Some(path) = &definition.score_field {
            let score = first(document, path, time_ms, budget, item_number)?.map(|it| it as f32);
            contents.score = score.filter(|it| it.is_finite()).unwrap_or(contents.score);
        }
        Ok(contents)
    }

    /// Charges the indexing of all values, which cannot fail afterwards.
    pub(super) fn charge(&self, budget: &mut Budget) -> Result<(), Error> {
        for (steps, bytes) in self.values.iter().flatten().map(Values::cost) {
            budget.charge(steps)?;
            budget.charge_bytes(bytes)?;
        }
        Ok(())
    }
}

fn sort_term(
    field: &Field,
    document: &dyn Document,
    time_ms: u64,
    budget: &mut Budget,
) -> Result<Option<Vec<u8>>, Error> {
    if !field.is_sortable || !matches!(field.kind, FieldKind::Text(_) | FieldKind::Tag(_)) {
        return Ok(None);
    }
    Ok(match read_sort_value(field, document, time_ms, budget)? {
        SortValue::Text(text) => Some(text[..text.len().min(SORT_TERM_SIZE_MAX)].to_vec()),
        _ => None,
    })
}

/// Returns the language that a document names, or else that of its index.
fn language(
    definition: &Definition,
    document: &dyn Document,
    time_ms: u64,
    budget: &mut Budget,
) -> Result<Language, Error> {
    let Some(path) = &definition.language_field else {
        return Ok(definition.language);
    };
    let named = first(document, path, time_ms, budget, |it| match it {
        Item::Text(name) => Language::named(name),
        _ => None,
    })?;
    Ok(named.unwrap_or(definition.language))
}

/// Converts the first item at a path.
pub(super) fn first<T>(
    document: &dyn Document,
    path: &Path,
    time_ms: u64,
    budget: &mut Budget,
    mut convert: impl FnMut(Item<'_>) -> Option<T>,
) -> Result<Option<T>, Error> {
    let mut first = None;
    document.select(path, time_ms, budget, &mut |item| {
        first.get_or_insert_with(|| convert(item));
    })?;
    Ok(first.flatten())
}

pub(super) fn item_number(item: Item<'_>) -> Option<f64> {
    match item {
        Item::Number(number) => Some(number),
        // A longer text would take long to parse, and is no number that a program prints.
        Item::Text(text) if text.len() <= 1024 => number(text),
        _ => None,
    }
}

impl Values {
    /// Returns the values of a field, or `None` if the document lacks it.
    pub(super) fn read(
        source: Source,
        field: &Field,
        document: &dyn Document,
        time_ms: u64,
        budget: &mut Budget,
    ) -> Result<Option<Values>, Error> {
        let mut reader = Reader::new(source, field, *budget);
        let mut outcome = None;
        document.select(&field.path, time_ms, budget, &mut |item| {
            if !matches!(outcome, Some(Err(_))) {
                outcome = Some(reader.take(item));
            }
        })?;
        let Some(outcome) = outcome else {
            return Ok(None);
        };
        outcome?;
        budget.charge(reader.steps)?;
        budget.charge_bytes(reader.bytes)?;
        reader.finish().map(Some)
    }

    /// Returns the steps and the bytes that indexing the values takes at most.
    pub(super) fn cost(&self) -> (usize, usize) {
        let size = |texts: &[Vec<u8>]| texts.iter().map(Vec::len).sum::<usize>();
        let (count, each, size) = match self {
            Values::Texts(texts) => {
                let count = texts.iter().map(|it| words::count_max(it)).sum();
                (count, TERM_COST, size(texts) * 6)
            }
            Values::Tags(tags) => (tags.len(), TERM_COST, size(tags)),
            Values::Keys(keys) => (keys.len(), KEY_COST, 0),
            Values::Blobs(blobs) => (1, KEY_COST, blobs.len() * 2),
        };
        (count * each.0 + size / 16, count * each.1 + size)
    }
}

/// Collects the items of one field.
struct Reader<'a> {
    source: Source,
    field: &'a Field,
    values: Values,
    /// The number of open arrays.
    depth: usize,
    /// The size of the blobs at the start of the open array.
    array_start: usize,
    /// A copy of the budget, because the document holds the real one during a visit.
    limit: Budget,
    steps: usize,
    bytes: usize,
}

impl Reader<'_> {
    fn new(source: Source, field: &Field, limit: Budget) -> Reader<'_> {
        let values = match field.kind {
            FieldKind::Text(_) => Values::Texts(Vec::new()),
            FieldKind::Tag(_) => Values::Tags(Vec::new()),
            FieldKind::Numeric | FieldKind::Geo => Values::Keys(Vec::new()),
            FieldKind::Vector(_) => Values::Blobs(Vec::new()),
        };
        Reader {
            source,
            field,
            values,
            depth: 0,
            array_start: 0,
            limit,
            steps: 0,
            bytes: 0,
        }
    }

    fn take(&mut self, item: Item<'_>) -> Result<(), Error> {
        let is_hash = self.source == Source::Hash;
        match (item, &self.field.kind) {
            (Item::Number(number), FieldKind::Vector(options)) => {
                self.charge(0, 16)?;
                options.shape.element_type.push(number, self.blobs())?;
            }
            (Item::ArrayStart, _) if self.depth == 0 => {
                self.depth = 1;
                if let Values::Blobs(blobs) = &self.values {
                    self.array_start = blobs.len();
                }
            }
            (Item::ArrayEnd, kind) => {
                self.depth = 0;
                if let FieldKind::Vector(options) = kind {
                    check_length(options.shape, self.blobs().len() - self.array_start)?;
                }
            }
            (Item::Null, FieldKind::Vector(_)) if self.depth > 0 => return Err(self.refuse(item)),
            (Item::Null, _) => {}
            (Item::Text(blob), FieldKind::Vector(options)) if is_hash => {
                let shape = options.shape;
                if blob.len() != shape.blob_size() {
                    shape.element_type.check(blob, shape.dimension)?;
                }
                self.charge(blob.len() / 128, blob.len())?;
                self.blobs().extend(blob);
            }
            (Item::Text(text), FieldKind::Text(_)) => self.push_text(text)?,
            (Item::Text(text), FieldKind::Tag(options)) => self.push_tags(text, *options)?,
            (Item::Boolean(truth), FieldKind::Tag(options)) => {
                self.push_tags(if truth { b"true" } else { b"false" }, *options)?;
            }
            (Item::Text(text), FieldKind::Geo) => self.push_key(places::parse(text)?)?,
            (Item::Number(number), FieldKind::Numeric) => self.push_key(number_key(number))?,
            (Item::Text(text), FieldKind::Numeric) if is_hash => {
                let number = item_number(item).ok_or_else(|| {
                    let start = String::from_utf8_lossy(&text[..text.len().min(QUOTE_SIZE_MAX)]);
                    Error::invalid(format!("Invalid numeric value: '{start}'"))
                })?;
                self.push_key(number_key(number))?;
            }
            _ => return Err(self.refuse(item)),
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Values, Error> {
        match (&mut self.values, &self.field.kind) {
            (Values::Tags(tags), _) => {
                tags.sort_unstable();
                tags.dedup();
            }
            (Values::Blobs(blobs), FieldKind::Vector(options)) => {
                let shape = options.shape;
                for blob in blobs.chunks(shape.blob_size()) {
                    check_length(shape, blob.len())?;
                    shape.element_type.check(blob, shape.dimension)?;
                }
            }
            _ => {}
        }
        Ok(self.values)
    }

    fn push_tags(&mut self, text: &[u8], options: TagOptions) -> Result<(), Error> {
        self.charge(text.len() / 16, 0)?;
        for mut tag in text.split(|it| Some(*it) == options.separator) {
            if options.separator.is_some() {
                let start = tag.iter().take_while(|it| words::is_space(**it)).count();
                let end = tag.iter().rposition(|it| !words::is_space(*it));
                tag = &tag[start..end.map_or(start, |it| it + 1)];
            }
            if tag.is_empty() && !self.field.indexes_empty {
                continue;
            }
            self.push_text(tag)?;
            if let (Values::Tags(tags), false) = (&mut self.values, options.is_case_sensitive) {
                words::lower(tags.last_mut().expect("it was just pushed"));
            }
        }
        Ok(())
    }

    fn push_text(&mut self, text: &[u8]) -> Result<(), Error> {
        self.charge(4 + text.len() / 16, 64 + text.len() * 2)?;
        if let Values::Texts(texts) | Values::Tags(texts) = &mut self.values {
            texts.push(text.to_vec());
        }
        Ok(())
    }

    fn push_key(&mut self, key: u64) -> Result<(), Error> {
        self.charge(2, 16)?;
        if let Values::Keys(keys) = &mut self.values {
            keys.push(key);
        }
        Ok(())
    }

    fn blobs(&mut self) -> &mut Vec<u8> {
        match &mut self.values {
            Values::Blobs(blobs) => blobs,
            _ => unreachable!("only a field of vectors has blobs"),
        }
    }

    fn charge(&mut self, steps: usize, bytes: usize) -> Result<(), Error> {
        (self.steps, self.bytes) = (self.steps + steps, self.bytes + bytes);
        self.limit.charge(steps)?;
        self.limit.charge_bytes(bytes)
    }

    /// Returns the error for a JSON value of the wrong type.
    fn refuse(&self, item: Item<'_>) -> Error {
        Error::invalid(match (&self.field.kind, self.depth, item) {
            (FieldKind::Vector(_), 1, _) => "Invalid vector element: it is not a number",
            (FieldKind::Numeric, 1, _) => "NUMERIC fields can only contain numeric or nulls",
            (_, 1, _) => "TEXT/TAG fields can only contain strings or nulls",
            (.., Item::Boolean(_)) => {
                "Invalid JSON type: Boolean type can be represent only TAG field"
            }
            (.., Item::Number(_)) => {
                "Invalid JSON type: Numeric type can represent only NUMERIC field"
            }
            (.., Item::Text(_)) => {
                "Invalid JSON type: String type can represent only TEXT, TAG, GEO or GEOMETRY field"
            }
            _ => "Invalid JSON type: Object type can represent only GEOMETRY fields",
        })
    }
}

fn check_length(shape: Shape, size: usize) -> Result<(), Error> {
    let (expected, length) = (shape.dimension, size / shape.element_type.size());
    match length == expected {
        true => Ok(()),
        false => Err(Error::invalid(format!(
            "Invalid vector length. Expected {expected}, got {length}"
        ))),
    }
}
