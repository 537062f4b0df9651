//! Finds the documents that match a plan.
//!
//! Each part is searched only among the documents that are still possible, and an intersection begins with its smallest
//! part. So a query with one rare tag or number is fast, whatever else it asks for.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

use super::Index;
use super::contents::Values;
use super::plan::{Keys, Kind, Plan, Term};
use super::positions::Tokens;
use super::terms::Postings;
use crate::query::{Proximity, VectorRange};
use crate::schema::FieldKind;
use crate::vector::{Neighbour, Probe, VectorField};
use crate::{Budget, Error, Item, Source};

/// The memory of one document's distance.
pub(super) const DISTANCE_BYTES: usize = 32;

/// The state of one query.
pub(super) struct Selection<'a> {
    pub(super) index: &'a Index,
    /// For each distance that the query yields, its value for the documents that have one.
    pub(super) distances: Vec<BTreeMap<u32, f64>>,
}

impl Selection<'_> {
    /// Returns the documents of `within` that match.
    pub(super) fn select(
        &mut self,
        plan: &Plan<'_>,
        within: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<RoaringBitmap, Error> {
        // One level of the tree holds at most three subsets at a time.
        let bytes = 3 * subset_bytes(within);
        budget.charge(4 + bytes / 16_384)?;
        budget.charge_bytes(bytes)?;
        let found = match &plan.kind {
            _ if within.is_empty() => RoaringBitmap::new(),
            Kind::All => copy(within, budget)?,
            Kind::Words(terms) | Kind::Tags(terms) => {
                let lists = terms.iter().flat_map(Term::searched);
                unite(&mut lists.map(|it| it.postings), within, budget)?
            }
            Kind::Keys(keys) => select_keys(keys, within, budget)?,
            Kind::Missing(missing) => intersect(missing, within, budget)?,
            Kind::VectorRange(range) => self.select_range(range, within, budget)?,
            Kind::And(parts, proximity) => self.select_all(parts, *proximity, within, budget)?,
            Kind::Or(parts) => {
                let mut found = RoaringBitmap::new();
                for part in parts {
                    let more = self.select(part, within, budget)?;
                    budget.charge(pass_steps(&more) + pass_steps(&found))?;
                    found |= more;
                }
                found
            }
            Kind::Not(part) => {
                let found = self.select(part, within, budget)?;
                budget.charge(pass_steps(&found))?;
                copy(within, budget)? - found
            }
            Kind::Optional(part) => {
                if part.has(|it| matches!(it, Kind::VectorRange(_))) {
                    // It selects nothing, but yields distances.
                    self.select(part, within, budget)?;
                }
                copy(within, budget)?
            }
        };
        budget.release_bytes(bytes);
        Ok(found)
    }

    fn select_all(
        &mut self,
        parts: &[Plan<'_>],
        proximity: Option<Proximity>,
        within: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<RoaringBitmap, Error> {
        let mut found = None;
        for part in smallest_first(parts, within.len() as usize, budget)? {
            found = Some(self.select(part, found.as_ref().unwrap_or(within), budget)?);
        }
        let found = found.unwrap_or_else(|| within.clone());
        let has_positions = || parts.iter().filter(|it| it.has_words()).count() >= 2;
        let Some(proximity) = proximity.filter(|_| has_positions()) else {
            return Ok(found);
        };
        filter(&found, |number| {
            Tokens::read(self.index, number, budget)?.are_close(parts, proximity, budget)
        })
    }

    fn select_range(
        &mut self,
        range: &VectorRange,
        within: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<RoaringBitmap, Error> {
        let (index, field) = (self.index, range.field);
        let probe = index.probe(field, &range.vector, within, None);
        let originals = &mut |number, budget: &mut Budget, visit: &mut dyn FnMut(&[u8])| {
            index.visit_vectors(field, number, budget, visit)
        };
        let found = (index.vectors(field)).within(probe, range.radius, originals, budget)?;
        budget.charge(found.len() * 4)?;
        if let Some(position) = range.distance {
            self.note_distances(position, &found, budget)?;
        }
        Ok(found.iter().map(|it| it.document).collect())
    }

    pub(super) fn note_distances(
        &mut self,
        position: usize,
        found: &[Neighbour],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        budget.charge(found.len() * 4)?;
        budget.charge_bytes(found.len() * DISTANCE_BYTES)?;
        self.distances[position].extend(found.iter().map(|it| (it.document, it.distance)));
        Ok(())
    }
}

impl Index {
    pub(super) fn vectors(&self, field: usize) -> &VectorField {
        let vectors = self.fields.at(field).vectors.as_ref();
        vectors.expect("the query names a field of vectors")
    }

    pub(super) fn probe<'a>(
        &self,
        field: usize,
        blob: &'a [u8],
        within: &'a RoaringBitmap,
        effort: Option<u32>,
    ) -> Probe<'a> {
        let FieldKind::Vector(options) = self.definition.fields[field].kind else {
            unreachable!("the query names a field of vectors")
        };
        Probe {
            blob,
            filter: (within.len() < self.indexed.len()).then_some(within),
            effort: effort.unwrap_or(options.ef_runtime) as usize,
        }
    }

    /// Visits the vectors of an indexed document as blobs.
    pub(super) fn visit_vectors(
        &self,
        field: usize,
        number: u32,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Error> {
        let (field, slot) = (&self.definition.fields[field], self.slot(number));
        if self.definition.source == Source::Hash {
            return (slot.document).select(&field.path, slot.time_ms, budget, &mut |item| {
                if let Item::Text(blob) = item {
                    visit(blob);
                }
            });
        }
        let left = budget.bytes_left();
        let values = Values::read(Source::Json, field, &*slot.document, slot.time_ms, budget)?;
        if let Some(Values::Blobs(blobs)) = values {
            visit(&blobs);
        }
        budget.release_bytes((left - budget.bytes_left()) as usize);
        Ok(())
    }
}

/// Orders the parts of an intersection. It counts ranges only as far as it must to find the smallest part.
fn smallest_first<'a, 'b>(
    parts: &'a [Plan<'b>],
    possible: usize,
    budget: &mut Budget,
) -> Result<Vec<&'a Plan<'b>>, Error> {
    let mut limit = 16;
    loop {
        let mut sized = Vec::with_capacity(parts.len());
        for part in parts {
            sized.push((estimate(part, limit, budget)?, part));
        }
        // Beyond a share of the possible documents, a column tests each of them anyway.
        if sized.iter().any(|it| it.0 < limit) || limit > possible / 16 {
            sized.sort_by_key(|it| it.0);
            // A range that has reached the limit may be huge. Terms are cheap at any size, and reading documents is not.
            sized.sort_by_cached_key(|it| (is_costly(it.1), it.0 >= limit && is_counted(it.1)));
            return Ok(sized.into_iter().map(|it| it.1).collect());
        }
        limit *= 4;
    }
}

fn is_costly(plan: &Plan<'_>) -> bool {
    plan.has(|it| matches!(it, Kind::VectorRange(_) | Kind::And(_, Some(_))))
}

fn is_counted(plan: &Plan<'_>) -> bool {
    plan.has(|it| matches!(it, Kind::Keys(_)))
}

/// Returns about the most documents that can match. It stops counting a range at `limit`.
fn estimate(plan: &Plan<'_>, limit: usize, budget: &mut Budget) -> Result<usize, Error> {
    budget.charge(1)?;
    Ok(match &plan.kind {
        Kind::Words(terms) | Kind::Tags(terms) => {
            budget.charge(terms.len())?;
            let lists = terms.iter().flat_map(Term::searched);
            lists.map(|it| it.postings.len()).sum()
        }
        Kind::Keys(keys) => count_keys(keys, limit, budget)?,
        Kind::Missing(missing) => missing.len() as usize,
        Kind::And(parts, _) => (parts.iter()).try_fold(usize::MAX, |least, it| {
            Ok(estimate(it, limit, budget)?.min(least))
        })?,
        Kind::Or(parts) => parts.iter().try_fold(0, |sum, it| {
            Ok(estimate(it, limit, budget)?.saturating_add(sum))
        })?,
        Kind::All | Kind::VectorRange(_) | Kind::Not(_) | Kind::Optional(_) => usize::MAX,
    })
}

fn count_keys(keys: &Keys<'_>, limit: usize, budget: &mut Budget) -> Result<usize, Error> {
    let mut count = 0;
    for range in &keys.ranges {
        let more = keys.column.range(range).take(limit - count).count();
        budget.charge(8 + more / 8)?;
        count += more;
        if count == limit {
            break;
        }
    }
    Ok(count)
}

/// Walks the keys in the ranges if they are few, and otherwise tests the possible documents.
fn select_keys(
    keys: &Keys<'_>,
    within: &RoaringBitmap,
    budget: &mut Budget,
) -> Result<RoaringBitmap, Error> {
    let (column, limit) = (keys.column, within.len() as usize / 4);
    if keys.ranges.len() <= limit && count_keys(keys, limit, budget)? < limit {
        let mut found = Gathered::default();
        for (key, number) in keys.ranges.iter().flat_map(|it| column.range(it)) {
            budget.charge(keys.test_steps())?;
            if within.contains(number) && keys.accepts(key) {
                found.push(number, budget)?;
            }
        }
        return found.finish(budget);
    }
    filter(within, |number| {
        let Some(first) = column.first(number) else {
            return budget.charge(1).map(|()| false);
        };
        for key in std::iter::once(first).chain(column.others(number)) {
            budget.charge(keys.test_steps())?;
            if keys.accepts(key) {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

/// Returns the documents of `within` that are in one of the lists.
pub(super) fn unite(
    lists: &mut dyn Iterator<Item = &Postings>,
    within: &RoaringBitmap,
    budget: &mut Budget,
) -> Result<RoaringBitmap, Error> {
    let mut found = Gathered::default();
    for postings in lists {
        budget.charge(1 + postings.listed().len() / 2)?;
        for (number, _) in postings.listed().iter().filter(|it| within.contains(it.0)) {
            found.push(*number, budget)?;
        }
        if let Some(bitmap) = postings.bitmap() {
            found.extend(intersect(bitmap, within, budget)?, budget)?;
        }
    }
    found.finish(budget)
}

/// Collects numbers that come in any order. Sorting a batch is faster than inserting each into a bitmap.
#[derive(Default)]
struct Gathered {
    bitmap: RoaringBitmap,
    batch: Vec<u32>,
}

impl Gathered {
    const BATCH_MAX: usize = 1 << 14;

    fn push(&mut self, number: u32, budget: &mut Budget) -> Result<(), Error> {
        self.batch.push(number);
        match self.batch.len() < Gathered::BATCH_MAX {
            true => Ok(()),
            false => self.flush(budget),
        }
    }

    fn extend(&mut self, more: RoaringBitmap, budget: &mut Budget) -> Result<(), Error> {
        if !self.bitmap.is_empty() && more.len() < 256 {
            return more.iter().try_for_each(|it| self.push(it, budget));
        }
        budget.charge(pass_steps(&self.bitmap) + pass_steps(&more))?;
        self.bitmap |= more;
        Ok(())
    }

    fn finish(mut self, budget: &mut Budget) -> Result<RoaringBitmap, Error> {
        self.flush(budget)?;
        Ok(self.bitmap)
    }

    fn flush(&mut self, budget: &mut Budget) -> Result<(), Error> {
        if !self.batch.is_empty() {
            budget.charge(self.batch.len() + pass_steps(&self.bitmap))?;
            self.batch.sort_unstable();
            self.batch.dedup();
            self.bitmap |= RoaringBitmap::from_sorted_iter(self.batch.drain(..)).expect("sorted");
        }
        Ok(())
    }
}

pub(super) fn filter(
    numbers: &RoaringBitmap,
    mut keeps: impl FnMut(u32) -> Result<bool, Error>,
) -> Result<RoaringBitmap, Error> {
    let mut kept = Ok(());
    let numbers = numbers.iter().map_while(|number| match keeps(number) {
        Ok(is_kept) => Some(is_kept.then_some(number)),
        Err(error) => {
            kept = Err(error);
            None
        }
    });
    let found = RoaringBitmap::from_sorted_iter(numbers.flatten()).expect("sorted");
    kept.map(|()| found)
}

fn intersect(
    left: &RoaringBitmap,
    right: &RoaringBitmap,
    budget: &mut Budget,
) -> Result<RoaringBitmap, Error> {
    budget.charge(intersection_steps(left, right))?;
    Ok(left & right)
}

/// Returns the steps of an intersection. Each number of the smaller set is looked up, or merged with a short array.
pub(super) fn intersection_steps(left: &RoaringBitmap, right: &RoaringBitmap) -> usize {
    let smaller = left.len().min(right.len()) as usize;
    4 + (smaller * 4).min(pass_steps(left) + pass_steps(right))
}

fn copy(bitmap: &RoaringBitmap, budget: &mut Budget) -> Result<RoaringBitmap, Error> {
    budget.charge(pass_steps(bitmap))?;
    Ok(bitmap.clone())
}

/// Returns the steps for passing over a bitmap once.
fn pass_steps(bitmap: &RoaringBitmap) -> usize {
    1 + bitmap.serialized_size() / 32
}

/// Returns the most memory that a subset of a bitmap takes.
pub(super) fn subset_bytes(bitmap: &RoaringBitmap) -> usize {
    64 + 2 * bitmap.serialized_size()
}
