//! Keeps the first matches of an FT.SEARCH by what the index knows of them. Only those documents are then read.

use std::cmp::Ordering;

use roaring::RoaringBitmap;

use super::column::number_key;
use super::contents::SORT_TERM_SIZE_MAX;
use super::sets::{in_batches, subset_bytes, unite};
use super::terms::Terms;
use super::{Match, Matches, View};
use crate::hits::{Sort, SortKey};
use crate::schema::FieldKind;
use crate::{Budget, Error};

/// The key of a match without a value. It comes last in both directions.
const MISSING: u64 = u64::MAX;

/// The first `count` of the matches that it is offered: by their keys, and then by age.
struct Best<'a> {
    view: &'a View,
    count: usize,
    /// All bits if the newest come first, and else none.
    age_mask: u64,
    /// It is cut to `count` whenever it has twice as many.
    kept: Vec<Candidate>,
    /// No candidate behind this key and age can be among the first.
    limit: (u64, u64),
}

#[derive(Clone, Copy)]
struct Candidate {
    key: u64,
    age: u64,
    of: Match,
}

impl Matches<'_> {
    /// Returns the `count` matches with the highest scores, in any order. Without scores, it returns the oldest.
    pub(super) fn highest(
        &self,
        count: usize,
        with_scores: bool,
        budget: &mut Budget,
    ) -> Result<Vec<Match>, Error> {
        if !with_scores {
            return Best::of(
                self.view,
                &self.found,
                (count, false),
                budget,
                Best::offer_equal,
            );
        }
        let mut best = Best::new(self.view, (count, false), self.count(), budget)?;
        self.score(&self.found, budget, &mut |numbers, scores| {
            for (&number, &score) in numbers.iter().zip(scores) {
                best.offer(!number_key(score), Match { number, score });
            }
        })?;
        Ok(best.finish(budget))
    }

    /// Returns some matches among which are the first `count`. Returns `None` if only the documents can tell.
    pub(super) fn first_candidates(
        &self,
        sort: Sort,
        count: usize,
        budget: &mut Budget,
    ) -> Result<Option<Vec<Match>>, Error> {
        let (view, wanted) = (self.view, (count, sort.is_descending));
        let mask = if sort.is_descending { u64::MAX } else { 0 };
        let key = |value: Option<u64>| value.map_or(MISSING, |it| it ^ mask);
        let position = match sort.key {
            SortKey::Distance(at) => {
                let offer = |best: &mut Best<'_>, numbers: &[u32]| {
                    for &number in numbers {
                        let distance = self.distances[at].get(&number).copied();
                        best.offer(key(distance.map(number_key)), Match { number, score: 0.0 });
                    }
                };
                budget.charge(self.count() as usize * 2)?;
                return Best::of(view, &self.found, wanted, budget, offer).map(Some);
            }
            SortKey::Field(position) if position < view.fields.count() => position,
            SortKey::Field(_) => return Ok(None),
        };
        let (field, index) = (&view.definition.fields[position], view.fields.at(position));
        // The order passes about `count * all / found` documents, and each costs far less than a read.
        let is_dense = self.count().pow(2) / view.indexed.len().max(1) >= count as u64 / 4;
        match field.kind {
            FieldKind::Numeric if field.is_indexed => {
                let offer = |best: &mut Best<'_>, numbers: &[u32]| {
                    for (&number, first) in numbers.iter().zip(index.column.firsts(numbers)) {
                        best.offer(key(first), Match { number, score: 0.0 });
                    }
                };
                Best::of(view, &self.found, wanted, budget, offer).map(Some)
            }
            FieldKind::Text(_) | FieldKind::Tag(_) if field.is_sortable && is_dense => {
                self.first_in_order(&index.order, wanted, budget).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Walks the sort values of each segment until it has enough matches.
    fn first_in_order(
        &self,
        order: &Terms,
        wanted @ (count, is_descending): (usize, bool),
        budget: &mut Budget,
    ) -> Result<Vec<Match>, Error> {
        let (mut candidates, bytes) = (Vec::new(), 3 * subset_bytes(&self.found));
        budget.charge_bytes(bytes)?;
        for part in order.parts() {
            let (mut ranks, end) = (part.ranks(), candidates.len() + count);
            while candidates.len() < end
                && let Some(rank) = if is_descending {
                    ranks.next_back()
                } else {
                    ranks.next()
                }
            {
                let postings = part.postings(rank);
                budget.charge(1 + postings.len() / 64)?;
                if postings.bitmaps().is_none()
                    && !postings.listed().any(|it| self.found.contains(it))
                {
                    continue;
                }
                let equal = unite([postings].into_iter(), &self.found, budget)?;
                // Longer values are cut, so they need not be equal.
                let is_whole = part.term(rank).len() < SORT_TERM_SIZE_MAX;
                let count = if is_whole { count } else { usize::MAX };
                candidates.extend(Best::of(
                    self.view,
                    &equal,
                    (count, is_descending),
                    budget,
                    Best::offer_equal,
                )?);
            }
        }
        if candidates.len() < count {
            let mut missing = self.found.clone();
            candidates
                .iter()
                .for_each(|it| _ = missing.remove(it.number));
            candidates.extend(Best::of(
                self.view,
                &missing,
                wanted,
                budget,
                Best::offer_equal,
            )?);
        }
        budget.release_bytes(bytes);
        Ok(candidates)
    }
}

impl<'a> Best<'a> {
    /// Returns the first of some documents. `offer` offers a batch of them.
    fn of(
        view: &'a View,
        numbers: &RoaringBitmap,
        wanted: (usize, bool),
        budget: &mut Budget,
        offer: impl Fn(&mut Best<'a>, &[u32]),
    ) -> Result<Vec<Match>, Error> {
        let mut best = Best::new(view, wanted, numbers.len(), budget)?;
        in_batches(numbers, 1_024, budget, |numbers, _| {
            offer(&mut best, numbers);
            Ok(())
        })?;
        Ok(best.finish(budget))
    }

    /// Charges for all offers. The result's bytes stay charged.
    fn new(
        view: &'a View,
        (count, is_newest_first): (usize, bool),
        offer_count: u64,
        budget: &mut Budget,
    ) -> Result<Best<'a>, Error> {
        let count = count.min(offer_count as usize).max(1);
        budget.charge(offer_count as usize / 2)?;
        budget.charge_bytes(2 * count * size_of::<Candidate>() + 2 * count * size_of::<Match>())?;
        Ok(Best {
            view,
            count,
            age_mask: if is_newest_first { u64::MAX } else { 0 },
            kept: Vec::with_capacity(2 * count),
            limit: (u64::MAX, u64::MAX),
        })
    }

    /// Offers documents that differ only in their age.
    fn offer_equal(&mut self, numbers: &[u32]) {
        for (&number, version) in numbers.iter().zip(self.view.versions.gather(numbers)) {
            if version ^ self.age_mask <= self.limit.1 {
                self.offer(0, Match { number, score: 0.0 });
            }
        }
    }

    #[inline]
    fn offer(&mut self, key: u64, of: Match) {
        if key <= self.limit.0 {
            let age = self.view.versions.at(of.number) ^ self.age_mask;
            if (key, age) <= self.limit {
                self.keep(Candidate { key, age, of });
            }
        }
    }

    #[inline(never)]
    fn keep(&mut self, candidate: Candidate) {
        self.kept.push(candidate);
        if self.kept.len() == 2 * self.count {
            self.cut();
        }
    }

    fn finish(mut self, budget: &mut Budget) -> Vec<Match> {
        if self.kept.len() > self.count {
            self.cut();
        }
        budget.release_bytes(2 * self.count * size_of::<Candidate>());
        self.kept.iter().map(|it| it.of).collect()
    }

    fn cut(&mut self) {
        let (view, is_newest_first) = (self.view, self.age_mask != 0);
        let order = |left: &Candidate, right: &Candidate| -> Ordering {
            (left.key, left.age)
                .cmp(&(right.key, right.age))
                .then_with(|| {
                    let by_age = view.cmp_age(left.of.number, right.of.number);
                    if is_newest_first {
                        by_age.reverse()
                    } else {
                        by_age
                    }
                })
        };
        let (_, last, _) = self.kept.select_nth_unstable_by(self.count - 1, order);
        self.limit = (last.key, last.age);
        self.kept.truncate(self.count);
    }
}
