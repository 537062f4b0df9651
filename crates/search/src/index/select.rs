//! Finds the documents that match a plan.
//!
//! Each part is searched only among the documents that are still possible, and an intersection begins with its smallest
//! part. So a query with one rare tag or number is fast, whatever else it asks for.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use roaring::RoaringBitmap;

use super::column::Column;
use super::contents::Values;
use super::plan::{Keys, Kind, Plan, Term};
use super::sets::{Union, copy, filter, in_batches, intersect, pass_steps, subset_bytes, unite};
use super::{View, positions};
use crate::query::{Proximity, Query, VectorRange};
use crate::schema::{FieldKind, VectorOptions};
use crate::vector::{Filter, Neighbour, Probe, VectorField};
use crate::{Budget, Error, Item, Source};

/// The memory of one document's distance.
pub(super) const DISTANCE_BYTES: usize = 32;

/// The state of one query.
pub(super) struct Selection<'a> {
    pub(super) view: &'a View,
    /// For each distance that the query yields, its value for the documents that have one.
    pub(super) distances: Vec<BTreeMap<u32, f64>>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(view: &'a View, query: &Query) -> Selection<'a> {
        let distances = vec![BTreeMap::new(); query.distance_names.len()];
        Selection { view, distances }
    }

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
                unite(terms.iter().flat_map(Term::searched), within, budget)?
            }
            Kind::Keys(keys) => select_keys(keys, within, budget)?,
            Kind::Missing(missing) => intersect(missing, within, budget)?,
            Kind::VectorRange(range) => self.select_range(range, within, budget)?,
            Kind::And(parts, proximity) => self.select_all(parts, *proximity, within, budget)?,
            Kind::Or(parts) => {
                // One union of all lists is cheaper than a set for each part.
                budget.charge(parts.len())?;
                let terms = parts.iter().filter_map(Plan::terms).flatten();
                let mut found = unite(terms.flat_map(Term::searched), within, budget)?;
                for part in parts.iter().filter(|it| it.terms().is_none()) {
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
        let mut close = RoaringBitmap::new();
        in_batches(&found, positions::BATCH_MAX, budget, |numbers, budget| {
            // A bitmap seeks its highest number for each push, but only once for a batch.
            let mut kept = Vec::with_capacity(numbers.len());
            positions::visit(
                parts,
                numbers,
                proximity == Proximity::PHRASE,
                budget,
                |place, lists, budget| {
                    if positions::are_close(lists, proximity, budget)? {
                        kept.push(numbers[place]);
                    }
                    Ok(())
                },
            )?;
            close.append(kept).expect("the numbers rise");
            Ok(())
        })?;
        Ok(close)
    }

    fn select_range(
        &mut self,
        range: &VectorRange,
        within: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<RoaringBitmap, Error> {
        let (view, field) = (self.view, range.field);
        let epsilon = range.epsilon.unwrap_or(view.vector_options(field).epsilon);
        let probe = (view.probe(field, &range.vector, within, None)).widened(epsilon);
        let originals = &mut |number, budget: &mut Budget, visit: &mut dyn FnMut(&[u8])| {
            view.visit_vectors(field, number, budget, visit)
        };
        let found = (view.vectors(field)).within(probe, range.radius, originals, budget)?;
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

impl View {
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
        Probe {
            blob,
            filter: (within.len() < self.indexed.len()).then_some(within),
            effort: effort.unwrap_or(self.vector_options(field).ef_runtime) as usize,
        }
    }

    fn vector_options(&self, field: usize) -> VectorOptions {
        match self.definition.fields[field].kind {
            FieldKind::Vector(options) => options,
            _ => unreachable!("the query names a field of vectors"),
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

impl Keys<'_> {
    /// Returns the condition as a filter, if it is cheap to test and surely passes more than `count` documents.
    pub(super) fn wider_than(
        &self,
        count: u64,
        budget: &mut Budget,
    ) -> Result<Option<WideRange<'_>>, Error> {
        let column = &self.field.column;
        let ([range], None, false) = (&self.ranges[..], self.circle, column.has_others()) else {
            return Ok(None);
        };
        let limit = (count + 1 + self.field.terms.hidden_count()) as usize;
        Ok((count_keys(self, limit, budget)? == limit).then_some(WideRange { column, range }))
    }
}

/// A range of numbers that a search for neighbours tests only for the documents that it meets.
pub(super) struct WideRange<'a> {
    /// Invariant: no document has several keys.
    column: &'a Column,
    range: &'a RangeInclusive<u64>,
}

impl Filter for WideRange<'_> {
    /// Tests both ends at once, because a branch would be mispredicted.
    fn passes(&self, document: u32) -> bool {
        let (least, most) = (*self.range.start(), *self.range.end());
        (self.column.first(document)).is_some_and(|it| it.wrapping_sub(least) <= most - least)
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
            // A range that has reached the limit may be huge. Terms are cheap at any size, and positions and vectors are not.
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
            lists.map(|it| it.len()).sum()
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
    let (mut count, mut spans) = (0, Vec::new());
    // Each key has a document, so a wide range needs no look at its lists.
    for (part, ranks) in keys.spans() {
        budget.charge(16)?;
        count += ranks.len();
        if count >= limit {
            return Ok(limit);
        }
        spans.push((part, ranks));
    }
    for (part, ranks) in spans {
        if count >= limit {
            return Ok(limit);
        }
        budget.charge(ranks.len() / 8)?;
        count += ranks.map(|it| part.postings(it).len() - 1).sum::<usize>();
    }
    Ok(count.min(limit))
}

/// Takes the cheapest way: it walks the keys in the ranges, scans the whole column, or tests the possible documents.
fn select_keys(
    keys: &Keys<'_>,
    within: &RoaringBitmap,
    budget: &mut Budget,
) -> Result<RoaringBitmap, Error> {
    let column = &keys.field.column;
    let (test_steps, scan_steps) = (within.len() as usize / 4, column.scanned_count() / 32);
    let scanned = match &keys.ranges[..] {
        [range] if keys.circle.is_none() && !column.has_others() && scan_steps < test_steps => {
            Some(range)
        }
        _ => None,
    };
    let limit = if scanned.is_some() {
        scan_steps
    } else {
        test_steps
    };
    if keys.ranges.len() <= limit && count_keys(keys, limit, budget)? < limit {
        let mut union = Union::default();
        for (part, ranks) in keys.spans() {
            for rank in ranks {
                budget.charge(keys.test_steps())?;
                let key = part.term(rank).try_into().expect("a key has eight bytes");
                if keys.accepts(u64::from_be_bytes(key)) {
                    union.add(part.postings(rank), within, budget)?;
                }
            }
        }
        return union.finish(within, budget);
    }
    if let Some(range) = scanned {
        budget.charge(scan_steps)?;
        budget.charge_bytes(column.scanned_count() / 4)?;
        let found = intersect(&column.scan(range), within, budget);
        budget.release_bytes(column.scanned_count() / 4);
        return found;
    }
    filter(within, |number| {
        let Some(first) = column.first(number) else {
            return budget.charge(1).map(|()| false);
        };
        for key in std::iter::once(&first).chain(column.others(number)) {
            budget.charge(keys.test_steps())?;
            if keys.accepts(*key) {
                return Ok(true);
            }
        }
        Ok(false)
    })
}
