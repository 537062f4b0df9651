//! Visits matches in an order that is the same on every node, within a share of the memory.

use std::cmp::Ordering;

use super::value::search_depth;
use crate::{Budget, Error};

/// The most passes over the matches. Fewer are made if the memory allows it.
const PASSES_MAX: usize = 32;

const BATCH_COUNT_MIN: usize = 256;

/// The position of a match among the rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place<'a> {
    /// The distance of KNN, or 0.
    pub(crate) distance: f64,
    pub(crate) version: u64,
    pub(crate) key: &'a [u8],
}

impl Place<'_> {
    fn order(&self, other: &Self) -> Ordering {
        // The sum turns -0 into 0.
        let by_distance = (self.distance + 0.0).total_cmp(&(other.distance + 0.0));
        by_distance.then_with(|| (self.version, self.key).cmp(&(other.version, other.key)))
    }
}

/// Visits the first `count` matches by their places. Each call of `all` returns all matches, in any order.
///
/// Each pass selects and sorts the next batch.
pub(crate) fn visit_in_order<'a, T, I: Iterator<Item = (Place<'a>, T)>>(
    all: impl Fn() -> I,
    count: usize,
    budget: &mut Budget,
    mut visit: impl FnMut(T, &mut Budget) -> Result<(), Error>,
) -> Result<(), Error> {
    let entry_bytes = size_of::<(Place<'_>, T)>();
    let affordable = usize::try_from(budget.bytes_left() / 8).unwrap_or(usize::MAX) / entry_bytes;
    let batch_count = affordable.max(count / PASSES_MAX).max(BATCH_COUNT_MIN);
    let batch_count = batch_count.min(count);
    // The batch is trimmed whenever this room is full.
    let room = batch_count + batch_count / 2 + 1;
    budget.charge_bytes(room * entry_bytes)?;
    let order = |left: &(Place<'a>, T), right: &(Place<'a>, T)| left.0.order(&right.0);
    let (mut batch, mut visited, mut left_count) = (Vec::with_capacity(room), None, count);
    while left_count > 0 {
        let (wanted, mut bound) = (batch_count.min(left_count), None);
        for (place, handle) in all() {
            budget.charge(1 + place.key.len() / 64)?;
            if visited.is_some_and(|it| place.order(&it).is_le())
                || bound.is_some_and(|it| place.order(&it).is_ge())
            {
                continue;
            }
            budget.charge(4 * (1 + place.key.len() / 64))?;
            batch.push((place, handle));
            if batch.len() == room {
                bound = Some(batch.select_nth_unstable_by(wanted, order).1.0);
                batch.truncate(wanted);
            }
        }
        let steps = batch.iter().map(|it| 1 + it.0.key.len() / 64);
        budget.charge(steps.sum::<usize>() * search_depth(batch.len()) / 2)?;
        batch.sort_unstable_by(order);
        batch.truncate(wanted);
        (visited, left_count) = (batch.last().map(|it| it.0), left_count - wanted);
        batch.drain(..).try_for_each(|it| visit(it.1, budget))?;
    }
    budget.release_bytes(room * entry_bytes);
    Ok(())
}
