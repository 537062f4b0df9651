//! Runs the steps of an aggregation.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::expression::Expression;
use super::group::Grouping;
use super::value::{Value, search_depth};
use crate::{Budget, Error};

/// Names and values.
pub(super) type Fields = Vec<(Vec<u8>, Vec<u8>)>;

#[derive(Debug)]
pub(super) struct Row {
    pub(super) cells: Vec<Value>,
    /// The fields of `LOAD *`. Only the reply reads them.
    pub(super) fields: Fields,
}

#[derive(Debug)]
pub(super) enum Step {
    /// Fills a cell.
    Apply(Expression, usize),
    Filter(Expression),
    Group(Grouping),
    Arrange(Arrangement),
}

/// SORTBY and LIMIT.
#[derive(Debug)]
pub(super) struct Arrangement {
    /// Cells, each with true for DESC. Equal rows keep their order, or reverse it if the last key descends.
    pub(super) keys: Vec<(usize, bool)>,
    pub(super) offset: usize,
    pub(super) count: usize,
}

impl Default for Arrangement {
    fn default() -> Arrangement {
        Arrangement {
            keys: Vec::new(),
            offset: 0,
            count: usize::MAX,
        }
    }
}

/// Returns the number of rows, with those that a limit has cut since the last GROUPBY.
pub(super) fn run(
    steps: &[Step],
    width: usize,
    rows: &mut Vec<Row>,
    budget: &mut Budget,
) -> Result<usize, Error> {
    let mut cut_count = 0;
    for step in steps {
        match step {
            Step::Apply(expression, cell) => {
                for row in rows.iter_mut() {
                    row.cells[*cell] = match evaluate(expression, &row.cells, budget)? {
                        Cow::Borrowed(value) => value.copy(budget)?,
                        Cow::Owned(value) => budget.charge_bytes(value.bytes()).map(|()| value)?,
                    };
                }
            }
            Step::Filter(expression) => {
                let mut kept_count = 0;
                for position in 0..rows.len() {
                    if evaluate(expression, &rows[position].cells, budget)?.is_true() {
                        rows.swap(kept_count, position);
                        kept_count += 1;
                    }
                }
                rows.truncate(kept_count);
            }
            Step::Group(grouping) => {
                budget.charge_bytes(rows.len() * size_of::<&[Value]>())?;
                let members = Vec::from_iter(rows.iter().map(|it| &it.cells[..]));
                let groups = grouping.run(&members, width, budget)?.into_iter();
                *rows = groups
                    .map(|cells| Row {
                        cells,
                        fields: Vec::new(),
                    })
                    .collect();
                cut_count = 0;
            }
            Step::Arrange(arrangement) => {
                cut_count += rows.len();
                arrangement.run(rows, budget)?;
                cut_count -= rows.len();
            }
        }
    }
    Ok(rows.len() + cut_count)
}

/// Evaluates an expression, and takes back the charge for all memory that it has used.
fn evaluate<'a>(
    expression: &'a Expression,
    cells: &'a [Value],
    budget: &mut Budget,
) -> Result<Cow<'a, Value>, Error> {
    let bytes_left = budget.bytes_left();
    let value = expression.evaluate(cells, budget)?;
    budget.release_bytes((bytes_left - budget.bytes_left()) as usize);
    Ok(value)
}

impl Arrangement {
    fn run(&self, rows: &mut Vec<Row>, budget: &mut Budget) -> Result<(), Error> {
        budget.charge(rows.len() / 4)?;
        let end = self.offset.saturating_add(self.count).min(rows.len());
        if let Some(&(_, is_reversed)) = self.keys.last() {
            budget.charge_bytes(rows.len() * size_of::<(usize, Row)>())?;
            let mut numbered = Vec::from_iter(rows.drain(..).enumerate());
            let order = |left: &(usize, Row), right: &(usize, Row)| {
                let by_place = if is_reversed {
                    right.0.cmp(&left.0)
                } else {
                    left.0.cmp(&right.0)
                };
                self.order(&left.1, &right.1).then(by_place)
            };
            if end < numbered.len() {
                // A selection compares each row about three times.
                self.charge(&numbered, 3, budget)?;
                numbered.select_nth_unstable_by(end, order);
                numbered.truncate(end);
            }
            self.charge(&numbered, search_depth(end), budget)?;
            numbered.sort_unstable_by(order);
            rows.extend(numbered.into_iter().map(|it| it.1));
        }
        rows.truncate(end);
        rows.drain(..self.offset.min(end));
        Ok(())
    }

    /// Charges a number of comparisons for each row.
    fn charge(
        &self,
        rows: &[(usize, Row)],
        count: usize,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        rows.iter().try_for_each(|(_, row)| {
            let steps = self.keys.iter().map(|it| row.cells[it.0].steps());
            budget.charge(count * steps.sum::<usize>())
        })
    }

    fn order(&self, left: &Row, right: &Row) -> Ordering {
        let by_key = |&(cell, is_descending): &(usize, bool)| {
            left.cells[cell].order(&right.cells[cell], is_descending)
        };
        self.keys
            .iter()
            .map(by_key)
            .find(|it| it.is_ne())
            .unwrap_or(Ordering::Equal)
    }
}
