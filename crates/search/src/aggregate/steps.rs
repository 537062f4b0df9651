//! The steps of an aggregation, and the rows that pass through them.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::expression::Expression;
use super::fusion::Fusion;
use super::group::Grouping;
use super::load::{Input, Match};
use super::value::{Value, charge_copy, search_depth};
use crate::{Budget, Error, SharedDocument};

/// Names and values.
pub(super) type Fields = Vec<(Vec<u8>, Vec<u8>)>;

#[derive(Debug)]
pub(super) enum Step {
    /// Reads a cell from the document, just before the first step that needs it.
    Load(usize, Input),
    /// Fills a cell.
    Apply(Expression, usize),
    Filter(Expression),
    Group(Grouping),
    Arrange(Arrangement),
    Fuse(Fusion),
}

#[derive(Debug)]
pub(crate) struct Row<'a> {
    pub(super) cells: Vec<Value>,
    /// The fields of `LOAD *`. Only the reply reads them.
    pub(super) fields: Fields,
    /// The document with the query's time. A group has none, and neither has a row that a shard has loaded.
    pub(super) origin: Option<(&'a SharedDocument, u64)>,
    /// The charge that ends with the row.
    bytes: usize,
}

impl<'a> Row<'a> {
    pub(super) fn new(width: usize, budget: &mut Budget) -> Result<Row<'a>, Error> {
        // A list of rows can have twice the room that it needs.
        let bytes = 2 * size_of::<(usize, Row<'_>)>() + width * size_of::<Value>();
        budget.charge(2 + width / 2)?;
        budget.charge_bytes(bytes)?;
        Ok(Row {
            cells: vec![Value::Missing; width],
            fields: Vec::new(),
            origin: None,
            bytes,
        })
    }

    /// Reads a cell from the document, unless it has a value.
    pub(super) fn load(
        &mut self,
        cell: usize,
        input: &Input,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        if let (Some(found), Value::Missing) = (self.found(), &self.cells[cell])
            && input.is_in_document()
        {
            self.cells[cell] = self.own(budget, |it| found.read(input, it))?;
        }
        Ok(())
    }

    pub(super) fn load_fields(&mut self, budget: &mut Budget) -> Result<(), Error> {
        if let Some(found) = self.found() {
            self.fields = self.own(budget, |it| found.fields(it))?;
        }
        Ok(())
    }

    pub(super) fn apply(
        &mut self,
        expression: &Expression,
        cell: usize,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let value = evaluate(expression, &self.cells, budget)?;
        match value {
            Cow::Borrowed(value) => charge_copy(value.bytes(), budget)?,
            Cow::Owned(ref value) => budget.charge_bytes(value.bytes())?,
        }
        let value = value.into_owned();
        self.bytes += value.bytes();
        self.cells[cell] = value;
        Ok(())
    }

    pub(super) fn passes(&self, filter: &Expression, budget: &mut Budget) -> Result<bool, Error> {
        evaluate(filter, &self.cells, budget).map(|it| it.is_true())
    }

    pub(super) fn free(self, budget: &mut Budget) {
        budget.release_bytes(self.bytes);
    }

    fn found(&self) -> Option<Match<'a>> {
        self.origin.map(|(document, time_ms)| Match {
            document: &**document,
            time_ms,
            score: 0.0,
            distances: &[],
        })
    }

    /// Adds the memory that `make` charges to the row's charge.
    fn own<T>(
        &mut self,
        budget: &mut Budget,
        make: impl FnOnce(&mut Budget) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let bytes_left = budget.bytes_left();
        let made = make(budget)?;
        self.bytes += bytes_left.saturating_sub(budget.bytes_left()) as usize;
        Ok(made)
    }
}

/// Evaluates an expression, and takes back the charge for all memory that it has used.
fn evaluate<'a>(
    expression: &'a Expression,
    cells: &'a [Value],
    budget: &mut Budget,
) -> Result<Cow<'a, Value>, Error> {
    let bytes_left = budget.bytes_left();
    let value = expression.evaluate(cells, budget);
    budget.release_bytes(bytes_left.saturating_sub(budget.bytes_left()) as usize);
    value
}

/// SORTBY and LIMIT.
#[derive(Debug)]
pub(super) struct Arrangement {
    /// Cells, each with true for DESC.
    pub(super) keys: Vec<(usize, bool)>,
    /// True if equal rows reverse their order.
    pub(super) reverses_ties: bool,
    pub(super) offset: usize,
    pub(super) count: usize,
}

impl Default for Arrangement {
    fn default() -> Arrangement {
        Arrangement {
            keys: Vec::new(),
            reverses_ties: false,
            offset: 0,
            count: usize::MAX,
        }
    }
}

/// A row with the number of rows that came before it.
pub(super) type Numbered<'a> = (usize, Row<'a>);

impl Arrangement {
    /// Returns the number of rows up to the end of the page.
    pub(super) fn end(&self) -> usize {
        self.offset.saturating_add(self.count)
    }

    /// Frees the rows behind the end of the page. The others stay unsorted.
    pub(super) fn trim(
        &self,
        rows: &mut Vec<Numbered<'_>>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        if self.end() < rows.len() {
            // A selection compares each row about three times.
            self.charge(rows, 3, budget)?;
            rows.select_nth_unstable_by(self.end(), |left, right| self.order(left, right));
            rows.drain(self.end()..).for_each(|it| it.1.free(budget));
        }
        Ok(())
    }

    pub(super) fn sort(&self, rows: &mut [Numbered<'_>], budget: &mut Budget) -> Result<(), Error> {
        self.charge(rows, search_depth(rows.len()), budget)?;
        rows.sort_unstable_by(|left, right| self.order(left, right));
        Ok(())
    }

    /// Charges a number of comparisons for each row.
    fn charge(
        &self,
        rows: &[Numbered<'_>],
        count: usize,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        rows.iter().try_for_each(|(_, row)| {
            let steps = self.keys.iter().map(|it| row.cells[it.0].steps());
            budget.charge(count * steps.sum::<usize>())
        })
    }

    fn order(&self, left: &Numbered<'_>, right: &Numbered<'_>) -> Ordering {
        let by_key = |&(cell, is_descending): &(usize, bool)| {
            left.1.cells[cell].order(&right.1.cells[cell], is_descending)
        };
        let by_place = match self.reverses_ties {
            true => right.0.cmp(&left.0),
            false => left.0.cmp(&right.0),
        };
        let by_keys = self.keys.iter().map(by_key).find(|it| it.is_ne());
        by_keys.unwrap_or(by_place)
    }
}
