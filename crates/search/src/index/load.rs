//! Reads the values of a match, for sorting and for the reply.

use super::column::key_number;
use super::contents::{first, item_number};
use super::{Match, Matches, words};
use crate::hits::SortValue;
use crate::schema::{Field, FieldKind};
use crate::{Budget, Document, Error, Item, Path, Source};

/// From this dialect on, a JSON path gives an array of all its values.
const ARRAYS_DIALECT: u8 = 3;

/// Names and values.
pub(super) type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// Each method charges the memory of its result, and fails if the budget is used up.
impl Matches<'_> {
    /// Returns a field of a hash, or the first value at a JSON path. A null or a malformed path gives none.
    ///
    /// A string has no quotes, a boolean is 0 or 1, and a number keeps all its digits.
    pub(super) fn load_text(
        &self,
        of: Match,
        path: &Path,
        budget: &mut Budget,
    ) -> Result<Option<Vec<u8>>, Error> {
        if self.gives_arrays() {
            return self.print(of, path, budget);
        }
        let (mut room, mut is_printed) = (Room::new(budget), false);
        let found = first(&**self.document(of), path, self.time_ms, budget, |item| {
            match item {
                Item::Text(text) => return Some(room.copy(text)),
                Item::Boolean(truth) => return Some(room.copy(&[b'0' + u8::from(truth)])),
                _ => is_printed = item != Item::Null,
            }
            None
        });
        room.settle(budget)?;
        match found {
            Ok(_) if is_printed => Ok(self.print(of, path, budget)?.map(|mut text| {
                text.truncate(text.strip_suffix(b".0").unwrap_or(&text).len());
                text
            })),
            Err(Error::Invalid(_)) => Ok(None),
            found => found,
        }
    }

    /// Returns all fields of a hash. A JSON document has one, `$`.
    pub(super) fn load_all(&self, of: Match, budget: &mut Budget) -> Result<Pairs, Error> {
        let (mut room, mut pairs) = (Room::new(budget), Pairs::new());
        (self.document(of)).fields(self.time_ms, budget, &mut |name, value| {
            if self.view.definition.hides(name) {
                return;
            }
            let pair = match self.gives_arrays() {
                true => (room.copy(name), room.join(&[b"[", value, b"]"])),
                false => (room.copy(name), room.copy(value)),
            };
            pairs.extend(room.has_space().then_some(pair));
        })?;
        room.settle(budget).map(|()| pairs)
    }

    pub(super) fn sort_value(
        &self,
        of: Match,
        position: usize,
        budget: &mut Budget,
    ) -> Result<SortValue, Error> {
        let field = &self.view.definition.fields[position];
        if field.kind == FieldKind::Numeric
            && field.is_indexed
            && position < self.view.fields.count()
        {
            let key = self.view.fields.at(position).column.first(of.number);
            return Ok(key.map_or(SortValue::Missing, |it| SortValue::Number(key_number(it))));
        }
        read_sort_value(field, &**self.document(of), self.time_ms, budget)
    }

    fn gives_arrays(&self) -> bool {
        self.view.definition.source == Source::Json && self.query.dialect >= ARRAYS_DIALECT
    }

    /// Returns the first value at a path as JSON text, or an array of all.
    fn print(&self, of: Match, path: &Path, budget: &mut Budget) -> Result<Option<Vec<u8>>, Error> {
        let (mut room, mut text) = (Room::new(budget), None::<Vec<u8>>);
        let printed = (self.document(of)).print(path, self.time_ms, budget, &mut |value| match (
            &mut text,
            self.gives_arrays(),
        ) {
            (None, false) => text = Some(room.copy(value)),
            (None, true) => text = Some(room.join(&[b"[", value, b"]"])),
            (Some(text), true) => {
                text.pop();
                text.extend(room.join(&[b",", value, b"]"]));
            }
            (Some(_), false) => {}
        });
        room.settle(budget)?;
        match printed {
            Err(Error::Invalid(_)) => Ok(None),
            printed => printed.map(|()| text),
        }
    }
}

/// Returns the value by which a field sorts: its first one. A SORTABLE text is in lower case, unless it has UNF.
pub(super) fn read_sort_value(
    field: &Field,
    document: &dyn Document,
    time_ms: u64,
    budget: &mut Budget,
) -> Result<SortValue, Error> {
    let (mut room, mut value) = (Room::new(budget), None);
    document.select(&field.path, time_ms, budget, &mut |item| {
        value = value.take().or_else(|| match item {
            _ if field.kind == FieldKind::Numeric => item_number(item).map(SortValue::Number),
            Item::Text(text) => Some(SortValue::Text(room.copy(text))),
            Item::Boolean(truth) => Some(SortValue::Text(room.copy(truth.to_string().as_bytes()))),
            _ => None,
        });
    })?;
    room.settle(budget)?;
    let is_folded = match field.kind {
        FieldKind::Tag(options) => !options.is_case_sensitive,
        FieldKind::Text(_) => true,
        _ => false,
    };
    if let Some(SortValue::Text(text)) = &mut value
        && is_folded
        && field.is_sortable
        && !field.is_unnormalized
    {
        words::lower(text);
    }
    Ok(value.unwrap_or_default())
}

/// Counts the copies that a visitor makes while the document holds the budget, and stops them at its limit.
struct Room {
    bytes: usize,
    bytes_max: u64,
}

impl Room {
    /// The memory of a value besides its text: its place in a list that doubles, and the rounding of its allocation.
    const VALUE_BYTES: usize = 64;

    fn new(budget: &Budget) -> Room {
        Room {
            bytes: 0,
            bytes_max: budget.bytes_left(),
        }
    }

    fn copy(&mut self, text: &[u8]) -> Vec<u8> {
        self.join(&[text])
    }

    /// Returns nothing beyond the limit. [`Room::settle`] then fails.
    fn join(&mut self, parts: &[&[u8]]) -> Vec<u8> {
        self.bytes += Room::VALUE_BYTES + parts.iter().map(|it| it.len()).sum::<usize>();
        if self.has_space() {
            parts.concat()
        } else {
            Vec::new()
        }
    }

    fn has_space(&self) -> bool {
        self.bytes as u64 <= self.bytes_max
    }

    fn settle(self, budget: &mut Budget) -> Result<(), Error> {
        budget.charge_bytes(self.bytes)?;
        budget.charge(self.bytes / 32)
    }
}
