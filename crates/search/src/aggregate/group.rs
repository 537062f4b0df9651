//! GROUPBY and its reducers. A group keeps one accumulator for each reducer, and none of its rows.
//!
//! One shard among several sends only the rows that begin one of its groups, or that give a reducer a value to keep.
//! Any other row follows such a row in the order of all shards too, so it can only change counts, sums and extremes.
//! The shard sends those as [`Totals`].

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use super::value::{Value, charge_copy, search_depth};
use crate::{Budget, Error};

/// The memory of an entry of a tree, beside its contents.
const ENTRY_BYTES: usize = 64;

/// The first entry of a tree allocates a whole node.
const NODE_BYTES: usize = 448;

/// COUNT_DISTINCT keeps the hash of a longer text.
const TEXT_BYTES_MAX: usize = 128;

const MISFIT: &str =
    "ERR a shard's totals do not fit its rows, nothing was read; upgrade all nodes to one release";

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
    /// Lists each value once. A list gives its items.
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
    /// It also takes the items of a list.
    Deviation,
    /// It also takes the items of a list.
    Quantile(f64),
}

/// Each key with the number of earlier groups, and its accumulators.
#[derive(Default)]
pub(super) struct Groups(BTreeMap<Vec<Value>, (usize, Vec<Accumulator>)>);

pub(super) struct Group {
    number: usize,
    key: Vec<Value>,
    accumulators: Vec<Accumulator>,
}

/// The counts, sums and extremes of the rows of one group that a shard has not sent.
pub(super) struct Totals {
    pub(super) key: Vec<Value>,
    /// The three numbers of the [`Accumulator`] of each such reducer, little-endian.
    pub(super) numbers: Vec<u8>,
}

/// The state of one reducer in one group.
#[derive(Default)]
struct Accumulator {
    /// The rows or numbers so far. A reducer that keeps some of its values counts those that it has taken.
    count: u64,
    /// The sum, the extreme or the mean.
    number: f64,
    /// The rounding error of the sum, or the sum of the squared differences from the mean.
    rest: f64,
    kept: Kept,
}

#[derive(Default)]
enum Kept {
    #[default]
    Nothing,
    Numbers(Vec<f64>),
    Values(Vec<Value>),
    Distinct(BTreeSet<Value>),
    /// Each value with the number of earlier ones.
    Listed(BTreeMap<Value, usize>),
}

impl Grouping {
    /// Returns false if a reducer needs every row, or their order.
    pub(super) fn is_divisible(&self) -> bool {
        self.reducers.iter().all(|it| {
            it.is_total()
                || matches!(
                    it,
                    Reducer::CountDistinct(_) | Reducer::ToList(_) | Reducer::FirstValue(..)
                )
        })
    }
}

impl Groups {
    /// Adds a row to its group. A row whose key has lists joins a group for each combination of their items.
    pub(super) fn add(
        &mut self,
        grouping: &Grouping,
        row: &[Value],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        self.reduce(grouping, row, |_| true, budget).map(drop)
    }

    /// Returns true if a shard must send the row. Otherwise adds it to the totals.
    pub(super) fn add_in_shard(
        &mut self,
        grouping: &Grouping,
        row: &[Value],
        budget: &mut Budget,
    ) -> Result<bool, Error> {
        let is_needed = self.reduce(grouping, row, |it| !it.is_total(), budget)?;
        if !is_needed {
            self.reduce(grouping, row, Reducer::is_total, budget)?;
        }
        Ok(is_needed)
    }

    /// Returns the totals of the groups that have any.
    pub(super) fn into_totals(self, grouping: &Grouping) -> impl Iterator<Item = Totals> {
        self.0.into_iter().filter_map(|(key, (_, accumulators))| {
            let pairs = accumulators.iter().zip(&grouping.reducers);
            let totals = pairs.filter(|it| it.1.is_total()).map(|it| it.0);
            totals.clone().find(|it| it.count > 0)?;
            let numbers = totals.flat_map(|it| [it.count, it.number.to_bits(), it.rest.to_bits()]);
            let numbers = numbers.flat_map(u64::to_le_bytes).collect();
            Some(Totals { key, numbers })
        })
    }

    /// Adds a shard's totals to a group that one of its rows has begun.
    pub(super) fn add_totals(
        &mut self,
        grouping: &Grouping,
        Totals { key, numbers }: Totals,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let steps = 1 + key.iter().map(Value::steps).sum::<usize>();
        budget.charge(steps * search_depth(self.0.len()) + grouping.reducers.len())?;
        let misfit = || Error::invalid(MISFIT);
        let (_, accumulators) = self.0.get_mut(&key).ok_or_else(misfit)?;
        let mut triples = numbers.as_chunks::<8>().0.as_chunks::<3>().0.iter();
        let pairs = accumulators.iter_mut().zip(&grouping.reducers);
        for (own, reducer) in pairs.filter(|it| it.1.is_total()) {
            let [count, number, rest] = triples.next().ok_or_else(misfit)?.map(u64::from_le_bytes);
            let (number, rest) = (f64::from_bits(number), f64::from_bits(rest));
            own.count = own.count.saturating_add(count);
            match reducer {
                Reducer::Numeric(_, Statistic::Min) => own.number = own.number.min(number),
                Reducer::Numeric(_, Statistic::Max) => own.number = own.number.max(number),
                _ => [number, rest].into_iter().for_each(|it| own.add_to_sum(it)),
            }
        }
        Ok(())
    }

    /// Gives a row to some reducers of its groups. Returns true if a group is new, or a reducer has taken the row.
    fn reduce(
        &mut self,
        grouping: &Grouping,
        row: &[Value],
        selects: impl Fn(&Reducer) -> bool,
        budget: &mut Budget,
    ) -> Result<bool, Error> {
        let mut has_changed = false;
        let choices = |cell: &usize| match &row[*cell] {
            Value::List(items) if !items.is_empty() => &items[..],
            Value::List(_) | Value::Missing => &[Value::Null],
            value => std::slice::from_ref(value),
        };
        let choices = grouping.keys.iter().map(choices);
        let count = (choices.clone()).fold(1_usize, |count, it| count.saturating_mul(it.len()));
        for mut combination in 0..count {
            let mut key = Vec::with_capacity(grouping.keys.len());
            for items in choices.clone() {
                key.push(items[combination % items.len()].copy(budget)?);
                combination /= items.len();
            }
            let (steps, number) = (key.iter().map(Value::steps).sum::<usize>(), self.0.len());
            budget.charge((1 + steps) * search_depth(number))?;
            let (key_bytes, reducers) = (key.iter().map(Value::bytes).sum(), &grouping.reducers);
            let mut is_new = false;
            let (_, accumulators) = self.0.entry(key).or_insert_with(|| {
                is_new = true;
                (number, reducers.iter().map(Reducer::start).collect())
            });
            match is_new {
                true => charge_copy(3 * ENTRY_BYTES + size_of_val(&accumulators[..]), budget)?,
                false => budget.release_bytes(key_bytes),
            }
            has_changed |= is_new;
            for (reducer, accumulator) in
                reducers.iter().zip(accumulators).filter(|it| selects(it.0))
            {
                budget.charge(1)?;
                let count = accumulator.count;
                accumulator.add(reducer, row, budget)?;
                has_changed |= accumulator.count != count;
            }
        }
        Ok(has_changed)
    }

    /// Returns the groups in the order of their first rows.
    pub(super) fn in_order(self, budget: &mut Budget) -> Result<Vec<Group>, Error> {
        budget.charge(self.0.len() * search_depth(self.0.len()) / 2)?;
        let group = |(key, (number, accumulators))| Group {
            number,
            key,
            accumulators,
        };
        let mut groups = Vec::from_iter(self.0.into_iter().map(group));
        groups.sort_unstable_by_key(|it| it.number);
        Ok(groups)
    }
}

impl Group {
    /// Moves the key and the results into the first cells of a row.
    pub(super) fn finish(
        self,
        grouping: &Grouping,
        cells: &mut [Value],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let (keys, results) = cells.split_at_mut(self.key.len());
        keys.iter_mut().zip(self.key).for_each(|it| *it.0 = it.1);
        let reductions = self.accumulators.into_iter().zip(&grouping.reducers);
        for (cell, (accumulator, reducer)) in results.iter_mut().zip(reductions) {
            *cell = accumulator.finish(reducer, budget)?;
        }
        Ok(())
    }
}

impl Reducer {
    fn is_total(&self) -> bool {
        use Statistic::{Average, Max, Min, Sum};
        matches!(
            self,
            Reducer::Count | Reducer::Numeric(_, Sum | Average | Min | Max)
        )
    }

    fn start(&self) -> Accumulator {
        let (number, kept) = match self {
            Reducer::Numeric(_, Statistic::Min) => (f64::INFINITY, Kept::Nothing),
            Reducer::Numeric(_, Statistic::Max) => (f64::NEG_INFINITY, Kept::Nothing),
            Reducer::Numeric(_, Statistic::Quantile(_)) => (0.0, Kept::Numbers(Vec::new())),
            Reducer::Count | Reducer::Numeric(..) => (0.0, Kept::Nothing),
            Reducer::CountDistinct(_) => (0.0, Kept::Distinct(BTreeSet::new())),
            Reducer::ToList(_) => (0.0, Kept::Listed(BTreeMap::new())),
            Reducer::FirstValue(..) | Reducer::Sample(..) => (0.0, Kept::Values(Vec::new())),
        };
        Accumulator {
            number,
            kept,
            ..Accumulator::default()
        }
    }
}

impl Accumulator {
    fn add(&mut self, reducer: &Reducer, row: &[Value], budget: &mut Budget) -> Result<(), Error> {
        match (reducer, &mut self.kept) {
            (&Reducer::Numeric(cell, statistic), _) => {
                budget.charge(row[cell].steps())?;
                let values = match statistic {
                    Statistic::Deviation | Statistic::Quantile(_) => items_of(&row[cell]),
                    _ => std::slice::from_ref(&row[cell]),
                };
                for number in values.iter().filter_map(Value::to_number) {
                    self.add_number(statistic, number, budget)?;
                }
            }
            (&Reducer::CountDistinct(cell), Kept::Distinct(seen)) if !row[cell].is_absent() => {
                let value = fingerprint(&row[cell], budget)?;
                budget.charge(value.steps() * search_depth(seen.len()))?;
                let (bytes, entry_bytes) = (value.bytes(), entry_bytes(seen.len()));
                match seen.insert(value) {
                    true => budget.charge_bytes(entry_bytes)?,
                    false => budget.release_bytes(bytes),
                }
                self.count = seen.len() as u64;
            }
            (&Reducer::ToList(cell), Kept::Listed(listed)) => {
                for value in items_of(&row[cell]) {
                    budget.charge(value.steps() * search_depth(listed.len()))?;
                    if !listed.contains_key(value) {
                        budget.charge_bytes(entry_bytes(listed.len()))?;
                        listed.insert(value.copy(budget)?, listed.len());
                        self.count += 1;
                    }
                }
            }
            (&Reducer::FirstValue(cell, order), Kept::Values(first)) => {
                let (by, is_descending) =
                    order.map_or((&Value::Null, false), |it| (&row[it.0], it.1));
                budget.charge(by.steps())?;
                if (first.last()).is_none_or(|it| by.order(it, is_descending).is_lt()) {
                    budget.release_bytes(first.iter().map(Value::bytes).sum());
                    *first = vec![row[cell].copy(budget)?, by.copy(budget)?];
                    self.count += 1;
                }
            }
            (&Reducer::Sample(cell, size), Kept::Values(sample)) if row[cell] != Value::Missing => {
                self.count += 1;
                let place = xxh3_64(&self.count.to_le_bytes()) % self.count;
                if sample.len() < size {
                    budget.charge_bytes(size_of::<Value>())?;
                    sample.push(row[cell].copy(budget)?);
                } else if let Some(taken) = sample.get_mut(place as usize) {
                    budget.release_bytes(taken.bytes());
                    *taken = row[cell].copy(budget)?;
                }
            }
            (Reducer::Count, _) => self.count += 1,
            _ => {}
        }
        Ok(())
    }

    fn add_number(
        &mut self,
        statistic: Statistic,
        number: f64,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        self.count += 1;
        match statistic {
            Statistic::Sum | Statistic::Average => self.add_to_sum(number),
            Statistic::Min => self.number = self.number.min(number),
            Statistic::Max => self.number = self.number.max(number),
            // Welford's method.
            Statistic::Deviation => {
                let difference = number - self.number;
                self.number += difference / self.count as f64;
                self.rest += difference * (number - self.number);
            }
            Statistic::Quantile(_) => {}
        }
        if let Kept::Numbers(numbers) = &mut self.kept {
            budget.charge_bytes(2 * size_of::<f64>())?;
            numbers.push(number);
        }
        Ok(())
    }

    /// Adds with about 100 bits. A sum that fits into those is rounded once, so it does not depend on the shards.
    fn add_to_sum(&mut self, number: f64) {
        let (sum, error) = two_sum(self.number, number);
        (self.number, self.rest) = two_sum(sum, self.rest + error);
    }

    /// Without numbers, the results are those of RediSearch: an infinity for MIN and MAX, 0 for STDDEV, and else NaN.
    fn finish(self, reducer: &Reducer, budget: &mut Budget) -> Result<Value, Error> {
        let count = self.count as f64;
        Ok(match (reducer, self.kept) {
            (Reducer::Numeric(_, statistic), kept) => Value::Number(match (statistic, kept) {
                (Statistic::Min | Statistic::Max, _) => self.number,
                (Statistic::Deviation, _) if self.count < 2 => 0.0,
                (Statistic::Deviation, _) => (self.rest / (count - 1.0)).sqrt(),
                _ if self.count == 0 => f64::NAN,
                (Statistic::Quantile(share), Kept::Numbers(mut numbers)) => {
                    budget.charge(numbers.len())?;
                    let rank = ((share * count).ceil() as usize).clamp(1, numbers.len());
                    *numbers.select_nth_unstable_by(rank - 1, f64::total_cmp).1
                }
                (Statistic::Average, _) => self.number / count,
                _ => self.number,
            }),
            (Reducer::FirstValue(..), Kept::Values(first)) => match first.into_iter().next() {
                None | Some(Value::Missing) => Value::Null,
                Some(value) => value,
            },
            (_, Kept::Values(sample)) => Value::List(sample),
            (_, Kept::Distinct(seen)) => Value::Number(seen.len() as f64),
            (_, Kept::Listed(listed)) => {
                budget.charge(listed.len())?;
                let mut items = vec![Value::Missing; listed.len()];
                listed.into_iter().for_each(|it| items[it.1] = it.0);
                Value::List(items)
            }
            (_, Kept::Nothing | Kept::Numbers(_)) => Value::Number(count),
        })
    }
}

/// Returns a sum and its rounding error, by Knuth's method. An infinite sum has no error.
fn two_sum(left: f64, right: f64) -> (f64, f64) {
    let sum = left + right;
    let taken = sum - left;
    let error = (left - (sum - taken)) + (right - taken);
    (sum, if error.is_finite() { error } else { 0.0 })
}

/// Returns the items of a list, or any other value that is not missing.
fn items_of(value: &Value) -> &[Value] {
    match value {
        Value::List(items) => items,
        Value::Missing => &[],
        value => std::slice::from_ref(value),
    }
}

/// Returns the memory of a new entry in a tree of `count` entries.
fn entry_bytes(count: usize) -> usize {
    if count == 0 { NODE_BYTES } else { ENTRY_BYTES }
}

/// Copies a value, but replaces a long text by its hash. No real list has a missing item.
fn fingerprint(value: &Value, budget: &mut Budget) -> Result<Value, Error> {
    match value {
        Value::Text(text) if text.len() > TEXT_BYTES_MAX => {
            budget.charge(value.steps())?;
            let hash = Value::Text(xxh3_128(text).to_le_bytes().into());
            let marked = Value::List(vec![hash, Value::Missing]);
            charge_copy(marked.bytes(), budget).map(|()| marked)
        }
        value => value.copy(budget),
    }
}
