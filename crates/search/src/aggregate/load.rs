//! Loads the rows of one shard, and joins those of all shards.

use borsh::{BorshDeserialize, BorshSerialize};

use super::steps::{Fields, Row};
use super::value::{Value, charge_copy, search_depth};
use crate::budget::fields_bytes;
use crate::{Budget, Document, Error, Item, Path};

/// A document that the query matches.
#[derive(Clone, Copy, Debug)]
pub struct Match<'a> {
    pub document: &'a dyn Document,
    pub time_ms: u64,
    pub score: f64,
    /// The distances in the order of [`crate::query::Query::distance_names`]. The document may lack some.
    pub distances: &'a [Option<f64>],
}

/// The rows of one shard, in any order.
#[derive(Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Rows(Vec<Loaded>);

#[derive(Debug, BorshSerialize, BorshDeserialize)]
struct Loaded {
    /// The distance of KNN, the version and the key. They order the rows.
    place: (Value, u64, Vec<u8>),
    /// One for each input of the plan.
    values: Vec<Value>,
    /// The fields of `LOAD *`.
    fields: Fields,
}

/// The source of a column's values.
#[derive(Debug)]
pub(super) enum Input {
    Key,
    Score,
    Distance(usize),
    /// The first value at a path.
    Field(Path, Form),
    /// All values at a path, as the text of a JSON array.
    Array(Path),
    /// A name that no document can have.
    Nothing,
}

/// The way in which a text becomes a value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Form {
    Plain,
    Number,
    LowerCase,
}

impl Rows {
    /// `nearest` is the position of KNN's distance.
    pub(super) fn add(
        &mut self,
        found: &Match<'_>,
        inputs: &[(usize, Input)],
        nearest: Option<usize>,
        loads_all: bool,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let key = found.document.key();
        charge_copy(
            2 * size_of::<Loaded>() + key.len() + inputs.len() * size_of::<Value>(),
            budget,
        )?;
        let mut values = Vec::with_capacity(inputs.len());
        for (_, input) in inputs {
            values.push(match input {
                Input::Key => Value::text(key, budget)?,
                Input::Score => Value::Number(found.score),
                Input::Distance(position) => found.distance(*position),
                Input::Field(path, form) => or_missing(found.first(path, *form, budget))?,
                Input::Array(path) => or_missing(found.array(path, budget))?,
                Input::Nothing => Value::Missing,
            });
        }
        let fields = if loads_all {
            found.fields(budget)?
        } else {
            Vec::new()
        };
        let distance = nearest.map_or(Value::Missing, |it| found.distance(it));
        let place = (distance, found.document.version(), key.to_vec());
        self.0.push(Loaded {
            place,
            values,
            fields,
        });
        Ok(())
    }

    pub(crate) fn bytes(&self) -> usize {
        let held = self.0.iter().map(|row| {
            let values = row.values.iter().map(Value::bytes);
            row.place.2.len() + values.sum::<usize>() + fields_bytes(&row.fields)
        });
        self.0.capacity() * size_of::<Loaded>() + held.sum::<usize>()
    }
}

/// A malformed path matches nothing, as in RediSearch.
fn or_missing(loaded: Result<Value, Error>) -> Result<Value, Error> {
    match loaded {
        Err(Error::Invalid(_)) => Ok(Value::Missing),
        other => other,
    }
}

impl Match<'_> {
    fn distance(&self, position: usize) -> Value {
        let distance = self.distances.get(position).copied().flatten();
        distance.map_or(Value::Missing, Value::Number)
    }

    fn first(&self, path: &Path, form: Form, budget: &mut Budget) -> Result<Value, Error> {
        let (mut room, mut first, mut is_nested) = (Room::of(budget), None, false);
        self.document
            .select(path, self.time_ms, budget, &mut |item| {
                first.get_or_insert_with(|| match item {
                    Item::Text(text) => Value::Text(room.copy(text)),
                    Item::Number(number) => Value::Number(number),
                    Item::Boolean(boolean) => Value::boolean(boolean),
                    Item::Null => Value::Null,
                    Item::ArrayStart | Item::ArrayEnd | Item::Object => {
                        is_nested = true;
                        Value::Missing
                    }
                });
            })?;
        if is_nested {
            first = None;
            self.document
                .print(path, self.time_ms, budget, &mut |text| {
                    first.get_or_insert_with(|| Value::Text(room.copy(text)));
                })?;
        }
        room.settle(budget)?;
        let value = first.unwrap_or_default();
        Ok(match (form, &value) {
            (Form::Number, _) => value.to_number().map_or(value, Value::Number),
            (Form::LowerCase, Value::Text(text)) => {
                budget.charge(text.len() / 4)?;
                Value::Text(str::from_utf8(text).map_or_else(
                    |_| text.to_ascii_lowercase(),
                    |it| it.to_lowercase().into_bytes(),
                ))
            }
            _ => value,
        })
    }

    fn array(&self, path: &Path, budget: &mut Budget) -> Result<Value, Error> {
        let (mut room, mut array) = (Room::of(budget), Vec::new());
        self.document
            .print(path, self.time_ms, budget, &mut |text| {
                if room.take(2 * (text.len() + 2)) {
                    array.push(if array.is_empty() { b'[' } else { b',' });
                    array.extend_from_slice(text);
                }
            })?;
        room.settle(budget)?;
        if array.is_empty() {
            return Ok(Value::Missing);
        }
        array.push(b']');
        Ok(Value::Text(array))
    }

    fn fields(&self, budget: &mut Budget) -> Result<Fields, Error> {
        let (mut room, mut fields) = (Room::of(budget), Vec::new());
        self.document
            .fields(self.time_ms, budget, &mut |name, value| {
                if room.take(4 * size_of::<Vec<u8>>()) {
                    fields.push((room.copy(name), room.copy(value)));
                }
            })?;
        room.settle(budget).map(|()| fields)
    }
}

/// Counts the bytes that a visitor copies while the document holds the budget.
struct Room {
    bytes: usize,
    bytes_max: u64,
}

impl Room {
    fn of(budget: &Budget) -> Room {
        Room {
            bytes: 0,
            bytes_max: budget.bytes_left(),
        }
    }

    /// Returns false if the bytes do not fit. [`Room::settle`] then fails.
    fn take(&mut self, bytes: usize) -> bool {
        self.bytes = self.bytes.saturating_add(bytes);
        self.bytes as u64 <= self.bytes_max
    }

    fn copy(&mut self, text: &[u8]) -> Vec<u8> {
        if self.take(text.len()) {
            text.to_vec()
        } else {
            Vec::new()
        }
    }

    fn settle(self, budget: &mut Budget) -> Result<(), Error> {
        charge_copy(self.bytes, budget)
    }
}

/// Orders the rows of all shards, and gives the first `count_max` of them `width` cells.
pub(super) fn join(
    parts: Vec<Rows>,
    inputs: &[(usize, Input)],
    width: usize,
    count_max: usize,
    budget: &mut Budget,
) -> Result<Vec<Row>, Error> {
    let mut all = Vec::new();
    for Rows(mut part) in parts {
        if all.is_empty() {
            all = part;
        } else {
            charge_copy(size_of_val(&part[..]), budget)?;
            all.append(&mut part);
        }
    }
    let steps = all
        .iter()
        .map(|it| 1 + it.place.2.len() / 64)
        .sum::<usize>();
    budget.charge(steps * search_depth(all.len()))?;
    all.sort_unstable_by(|left, right| left.place.cmp(&right.place));
    all.truncate(count_max);
    let row_bytes = size_of::<Row>() + width * size_of::<Value>();
    charge_copy(all.len().saturating_mul(row_bytes), budget)?;
    let widen = |Loaded { values, fields, .. }| {
        let mut cells = vec![Value::Missing; width];
        inputs
            .iter()
            .zip(values)
            .for_each(|((cell, _), value)| cells[*cell] = value);
        Row { cells, fields }
    };
    Ok(all.into_iter().map(widen).collect())
}
