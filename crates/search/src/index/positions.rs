//! Compares the positions of a query's words, for phrases, slop and some scorers.

use super::plan::{Kind, Plan};
use super::terms::Targets;
use crate::query::Proximity;
use crate::{Budget, Error};

/// The documents whose positions are in memory together.
pub(super) const BATCH_MAX: usize = 1_024;

/// The memory of one position, in a list that doubles and is then sorted.
const POSITION_BYTES: usize = 3 * size_of::<Position>();

/// A word's position in the low half, and its document's place among the targets in the high half.
type Position = u64;

/// Visits each document with the rising positions of each part. A part that matches no word there is left out.
/// With `separates_fields`, no two words of different fields are neighbours.
pub(super) fn visit(
    parts: &[Plan<'_>],
    numbers: &[u32],
    separates_fields: bool,
    budget: &mut Budget,
    mut visit: impl FnMut(usize, &[&[Position]], &mut Budget) -> Result<(), Error>,
) -> Result<(), Error> {
    let left_bytes = budget.bytes_left();
    budget.charge_bytes(
        Targets::bytes(numbers) + parts.len() * (64 + 2 * numbers.len() * size_of::<Position>()),
    )?;
    let (targets, mut all) = (Targets::new(numbers), Vec::new());
    for part in parts {
        let mut positions = Vec::with_capacity(2 * numbers.len());
        gather(part, &targets, separates_fields, &mut positions, budget)?;
        // The stable sort finds the runs of the lists.
        positions.sort();
        all.push(positions);
    }
    let (mut rests, mut lists) = (Vec::from_iter(all.iter().map(Vec::as_slice)), Vec::new());
    budget.charge(numbers.len() * parts.len().div_ceil(4))?;
    for place in 0..numbers.len() {
        lists.clear();
        for rest in &mut rests {
            let count = rest
                .iter()
                .take_while(|it| **it >> 32 == place as u64)
                .count();
            lists.extend(rest.split_off(..count).filter(|it| !it.is_empty()));
        }
        visit(place, &lists, budget)?;
    }
    budget.release_bytes((left_bytes - budget.bytes_left()) as usize);
    Ok(())
}

/// Tests the positions of the parts of an intersection.
pub(super) fn are_close(
    lists: &[&[Position]],
    proximity: Proximity,
    budget: &mut Budget,
) -> Result<bool, Error> {
    if lists.len() < 2 {
        return Ok(true);
    }
    let span_max = u64::from(proximity.slop) + lists.len() as u64 - 1;
    // Most documents have each word of a phrase once.
    if proximity.is_ordered && lists.iter().all(|it| it.len() == 1) {
        let rise = lists.windows(2).all(|it| it[0][0] < it[1][0]);
        return Ok(rise && lists[lists.len() - 1][0] - lists[0][0] <= span_max);
    }
    // The narrowest window begins at one of the positions, and takes the next of each list from there.
    let starts = &lists[..if proximity.is_ordered { 1 } else { lists.len() }];
    for &start in starts.iter().copied().flatten() {
        budget.charge(lists.len() / 2)?;
        let next =
            |list: &[Position], from| list.get(list.partition_point(|it| *it < from)).copied();
        let end = match proximity.is_ordered {
            true => (lists[1..].iter()).try_fold(start, |last, it| next(it, last + 1)),
            false => (lists.iter()).try_fold(start, |end, it| Some(end.max(next(it, start)?))),
        };
        if end.is_some_and(|end| end - start <= span_max) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the root of the sum of the squared distances between neighbouring parts, rounded down.
pub(super) fn spread(lists: &[&[Position]], budget: &mut Budget) -> Result<u64, Error> {
    let mut sum = 0_u64;
    for pair in lists.windows(2) {
        budget.charge(pair[0].len())?;
        let distances = pair[0].iter().flat_map(|position| {
            let at = pair[1].partition_point(|it| it < position);
            let around = pair[1][at.saturating_sub(1)..].iter().take(2);
            around.map(|it| it.abs_diff(*position))
        });
        sum = sum.saturating_add(distances.min().unwrap_or(0).saturating_pow(2));
    }
    Ok(sum.isqrt())
}

/// Appends the positions of all words of a plan. The empty word has none.
fn gather(
    plan: &Plan<'_>,
    targets: &Targets<'_>,
    separates_fields: bool,
    positions: &mut Vec<Position>,
    budget: &mut Budget,
) -> Result<(), Error> {
    budget.charge(1)?;
    let Kind::Words(terms) = &plan.kind else {
        return (plan.parts().iter())
            .try_for_each(|it| gather(it, targets, separates_fields, positions, budget));
    };
    let lists = terms
        .iter()
        .filter(|it| !it.text.is_empty())
        .flat_map(|it| &it.lists);
    for list in lists.filter(|it| it.is_searched) {
        let (postings, shift) = (list.postings, list.field * u32::from(separates_fields));
        budget.charge(postings.visit_steps(targets))?;
        let (mut reader, mut count) = (postings.reader(), 0);
        let count_max = (budget.bytes_left() / POSITION_BYTES as u64).min(budget.steps_left());
        postings.visit(targets, &mut |hits| {
            for hit in hits {
                let (more, own) = reader.positions(hit.rank);
                count += u64::from(more);
                if count <= count_max {
                    own.for_each(|it| {
                        positions
                            .push(u64::from(hit.place) << 32 | u64::from(it.saturating_add(shift)))
                    });
                }
            }
        });
        budget.charge(count as usize)?;
        budget.charge_bytes(count as usize * POSITION_BYTES)?;
    }
    Ok(())
}
