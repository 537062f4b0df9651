//! GROUPBY and its reducers.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use super::value::{Value, charge_copy, search_depth};
use crate::{Budget, Error};

/// The memory of an entry of a tree or a list, beside its contents.
const ENTRY_BYTES: usize = 64;

/// One GROUPBY. Its rows have the keys, and then the results of the reducers.
#[derive(Debug)]
pub(super) struct Grouping {
    pub(super) keys: Vec<usize>,
    pub(super) reducers: Vec<Reducer>,
}

#[derive(Debug)]
pub(super) enum Reducer {
    Count,
    /// Reduces the cells that are numbers or spell them.
    Numeric(usize, Statistic),
    CountDistinct(usize),
    ToList(usize),
    /// Takes a cell of the first row. The other cell and its direction order the rows, if they are given.
    FirstValue(usize, Option<(usize, bool)>),
    /// Takes at most a number of cells. The same rows always give the same sample.
    Sample(usize, usize),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Statistic {
    Sum,
    Min,
    Max,
    Average,
    Deviation,
    Quantile(f64),
}

impl Grouping {
    /// Returns a row for each group, in the order of their first members. It has `width` cells.
    pub(super) fn run(
        &self,
        rows: &[&[Value]],
        width: usize,
        budget: &mut Budget,
    ) -> Result<Vec<Vec<Value>>, Error> {
        let mut results = Vec::new();
        for (key, members) in self.gather(rows, budget)? {
            charge_copy(ENTRY_BYTES + width * size_of::<Value>(), budget)?;
            let mut cells = Vec::with_capacity(width);
            for value in key {
                cells.push(value.copy(budget)?);
            }
            for reducer in &self.reducers {
                budget.charge(members.len())?;
                cells.push(reducer.reduce(&members, budget)?);
            }
            cells.resize(width, Value::Missing);
            results.push(cells);
        }
        Ok(results)
    }

    /// Returns each key with its rows. A row whose key has lists joins a group for each combination of their items.
    fn gather<'a>(
        &self,
        rows: &[&'a [Value]],
        budget: &mut Budget,
    ) -> Result<Vec<Group<'a>>, Error> {
        let (mut positions, mut groups) = (BTreeMap::new(), Vec::<Group<'a>>::new());
        let (mut key, mut choices) = (Vec::new(), Vec::new());
        for &row in rows {
            budget.charge(1 + self.keys.len())?;
            choices.clear();
            choices.extend(self.keys.iter().map(|cell| match &row[*cell] {
                Value::List(items) if !items.is_empty() => &items[..],
                Value::List(_) | Value::Missing => &[Value::Null],
                value => std::slice::from_ref(value),
            }));
            let count = choices
                .iter()
                .fold(1_usize, |count, it| count.saturating_mul(it.len()));
            budget.charge_bytes(count.saturating_mul(2 * size_of::<&[Value]>()))?;
            for mut combination in 0..count {
                key.clear();
                for items in &choices {
                    key.push(&items[combination % items.len()]);
                    combination /= items.len();
                }
                let steps = 1 + key.iter().map(|it| it.steps()).sum::<usize>();
                budget.charge(steps * search_depth(groups.len()))?;
                if let Some(&position) = positions.get(&key) {
                    let group: &mut Group<'a> = &mut groups[position];
                    group.1.push(row);
                } else {
                    charge_copy(2 * (ENTRY_BYTES + size_of_val(&key[..])), budget)?;
                    positions.insert(key.clone(), groups.len());
                    groups.push((key.clone(), vec![row]));
                }
            }
        }
        Ok(groups)
    }
}

type Group<'a> = (Vec<&'a Value>, Vec<&'a [Value]>);

impl Reducer {
    /// A group has at least one row.
    fn reduce(&self, rows: &[&[Value]], budget: &mut Budget) -> Result<Value, Error> {
        let present = |cell: usize| {
            rows.iter()
                .map(move |it| &it[cell])
                .filter(|it| !it.is_absent())
        };
        let copy_all = |values: Vec<&Value>, budget: &mut Budget| {
            let copies = values.into_iter().map(|it| it.copy(budget));
            copies.collect::<Result<_, _>>().map(Value::List)
        };
        // Each reducer needs at most one entry for each row, and frees it at its end.
        let scratch_bytes = rows.len() * ENTRY_BYTES / 2;
        budget.charge_bytes(scratch_bytes)?;
        let result = match *self {
            Reducer::Count => Value::Number(rows.len() as f64),
            Reducer::Numeric(cell, statistic) => {
                budget.charge(present(cell).map(Value::steps).sum())?;
                let numbers = present(cell).filter_map(Value::to_number).collect();
                Value::Number(statistic.of(numbers))
            }
            Reducer::CountDistinct(cell) => {
                Value::Number(distinct(&mut present(cell), budget)?.len() as f64)
            }
            Reducer::ToList(cell) => copy_all(distinct(&mut present(cell), budget)?, budget)?,
            Reducer::FirstValue(cell, order) => {
                let mut first = rows[0];
                if let Some((by, is_descending)) = order {
                    for row in rows {
                        budget.charge(row[by].steps())?;
                        if row[by].order(&first[by], is_descending).is_lt() {
                            first = row;
                        }
                    }
                }
                match &first[cell] {
                    Value::Missing => Value::Null,
                    value => value.copy(budget)?,
                }
            }
            Reducer::Sample(cell, size) => {
                let mut sample = Vec::new();
                for (seen, value) in (1_u64..).zip(present(cell)) {
                    let place = xxh3_64(&seen.to_le_bytes()) % seen;
                    if sample.len() < size {
                        sample.push(value);
                    } else if let Some(taken) = sample.get_mut(place as usize) {
                        *taken = value;
                    }
                }
                copy_all(sample, budget)?
            }
        };
        budget.release_bytes(scratch_bytes);
        Ok(result)
    }
}

/// Returns each value once, in the order of their first appearance.
fn distinct<'a>(
    values: &mut dyn Iterator<Item = &'a Value>,
    budget: &mut Budget,
) -> Result<Vec<&'a Value>, Error> {
    let (mut seen, mut found) = (BTreeSet::new(), Vec::new());
    for value in values {
        budget.charge(value.steps() * search_depth(seen.len()))?;
        if seen.insert(value) {
            found.push(value);
        }
    }
    Ok(found)
}

impl Statistic {
    /// Returns 0 if there are no numbers, as RediSearch does.
    fn of(self, mut numbers: Vec<f64>) -> f64 {
        let (count, sum) = (numbers.len() as f64, numbers.iter().sum::<f64>());
        match self {
            _ if numbers.is_empty() => 0.0,
            Statistic::Sum => sum,
            Statistic::Min => numbers.into_iter().fold(f64::INFINITY, f64::min),
            Statistic::Max => numbers.into_iter().fold(f64::NEG_INFINITY, f64::max),
            Statistic::Average => sum / count,
            Statistic::Deviation => {
                let squares = numbers.iter().map(|it| it - sum / count).map(|it| it * it);
                (squares.sum::<f64>() / (count - 1.0).max(1.0)).sqrt()
            }
            Statistic::Quantile(share) => {
                let rank = ((share * count).ceil() as usize).clamp(1, numbers.len());
                *numbers.select_nth_unstable_by(rank - 1, f64::total_cmp).1
            }
        }
    }
}
