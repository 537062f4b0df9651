//! Reads the values of a document, and carries the rows of a shard to the client's node.

use borsh::{BorshDeserialize, BorshSerialize};

use super::group::Totals;
use super::plan::Plan;
use super::steps::{Fields, Row, Step};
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
///
/// A row whose distance is null stands for the rows that the shard has cut, and has their number as its version. A shard
/// sends it only in answer to [`super::TOP_ROWS`], so older nodes never get it.
///
/// In answer to `_TOTALS`, a row whose distance is a text has the totals of a group there, and its key as the values.
#[derive(Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Rows(Vec<Loaded>);

#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub(super) struct Loaded {
    /// The distance of KNN, the version and the key. They order the rows.
    place: (Value, u64, Vec<u8>),
    /// One for each input of the plan.
    values: Vec<Value>,
    /// The fields of `LOAD *`.
    fields: Fields,
}

/// The source of a column's values.
#[derive(Clone, Debug)]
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

impl Input {
    /// Returns true if the value can be read later, from the document alone.
    pub(super) fn is_in_document(&self) -> bool {
        matches!(self, Input::Key | Input::Field(..) | Input::Array(_))
    }

    pub(super) fn path_bytes(&self) -> usize {
        match self {
            Input::Field(path, _) | Input::Array(path) => path.text().len(),
            _ => 0,
        }
    }
}

impl Rows {
    /// Adds a match with all its inputs. `nearest` is the position of KNN's distance.
    pub(super) fn add(
        &mut self,
        found: &Match<'_>,
        plan: &Plan,
        nearest: Option<usize>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        charge_copy(plan.inputs.len() * size_of::<Value>(), budget)?;
        let mut values = Vec::with_capacity(plan.inputs.len());
        for (_, input) in &plan.inputs {
            values.push(found.read(input, budget)?);
        }
        let fields = match plan.layout.loads_all {
            true => found.fields(budget)?,
            false => Vec::new(),
        };
        let distance = nearest.map_or(Value::Missing, |it| found.distance(it));
        self.push(found.document, distance, (values, fields), budget)
    }

    /// Adds a row that has passed the shard's steps. It has only the inputs that a step or the reply reads.
    pub(super) fn add_row(
        &mut self,
        plan: &Plan,
        mut row: Row<'_>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let (document, _) = row.origin.expect("a shard makes no groups");
        budget.charge(plan.steps.len() / 4)?;
        for step in &plan.steps {
            if let Step::Load(cell, input) = step {
                row.load(*cell, input, budget)?;
            }
        }
        plan.layout.complete(&mut row, budget)?;
        // The row's charge stays, and covers these values.
        let values = (plan.inputs.iter()).map(|it| std::mem::take(&mut row.cells[it.0]));
        let loaded = (values.collect(), row.fields);
        self.push(&**document, Value::Missing, loaded, budget)
    }

    pub(super) fn add_count(&mut self, cut_count: usize) {
        self.0.extend((cut_count > 0).then(|| Loaded {
            place: (Value::Null, cut_count as u64, Vec::new()),
            values: Vec::new(),
            fields: Vec::new(),
        }));
    }

    pub(super) fn add_totals(&mut self, totals: Totals, budget: &mut Budget) -> Result<(), Error> {
        charge_copy(2 * size_of::<Loaded>() + totals.numbers.len(), budget)?;
        self.0.push(Loaded {
            place: (Value::Text(totals.numbers), 0, Vec::new()),
            values: totals.key,
            fields: Vec::new(),
        });
        Ok(())
    }

    pub(super) fn take_totals(&mut self) -> impl Iterator<Item = Totals> {
        let rows = self
            .0
            .extract_if(.., |it| matches!(it.place.0, Value::Text(_)));
        rows.map(|it| Totals {
            numbers: it.place.0.to_text().into_owned(),
            key: it.values,
        })
    }

    pub(crate) fn bytes(&self) -> usize {
        let held = self.0.iter().map(|row| {
            let values = row.values.iter().map(Value::bytes);
            let totals_bytes = row.place.0.bytes() - size_of::<Value>();
            totals_bytes + row.place.2.len() + values.sum::<usize>() + fields_bytes(&row.fields)
        });
        self.0.capacity() * size_of::<Loaded>() + held.sum::<usize>()
    }

    fn push(
        &mut self,
        document: &dyn Document,
        distance: Value,
        (values, fields): (Vec<Value>, Fields),
        budget: &mut Budget,
    ) -> Result<(), Error> {
        charge_copy(2 * size_of::<Loaded>() + document.key().len(), budget)?;
        self.0.push(Loaded {
            place: (distance, document.version(), document.key().to_vec()),
            values,
            fields,
        });
        Ok(())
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
    pub(super) fn read(&self, input: &Input, budget: &mut Budget) -> Result<Value, Error> {
        match input {
            Input::Key => Value::text(self.document.key(), budget),
            Input::Score => Ok(Value::Number(self.score)),
            Input::Distance(position) => Ok(self.distance(*position)),
            Input::Field(path, form) => or_missing(self.first(path, *form, budget)),
            Input::Array(path) => or_missing(self.array(path, budget)),
            Input::Nothing => Ok(Value::Missing),
        }
    }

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

    pub(super) fn fields(&self, budget: &mut Budget) -> Result<Fields, Error> {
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

/// Orders the rows of all shards. Also returns the number of rows that the shards have cut.
pub(super) fn join(parts: Vec<Rows>, budget: &mut Budget) -> Result<(Vec<Loaded>, usize), Error> {
    let (mut all, mut cut_count) = (Vec::new(), 0_usize);
    for Rows(mut part) in parts {
        if let Some(count) = part.pop_if(|it| it.place.0 == Value::Null) {
            cut_count = cut_count.saturating_add(count.place.1 as usize);
        }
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
    Ok((all, cut_count))
}

impl Loaded {
    pub(super) fn into_row<'a>(self, plan: &Plan, budget: &mut Budget) -> Result<Row<'a>, Error> {
        let mut row = Row::new(plan.width, budget)?;
        for ((cell, _), value) in plan.inputs.iter().zip(self.values) {
            row.cells[*cell] = value;
        }
        row.fields = self.fields;
        Ok(row)
    }
}
