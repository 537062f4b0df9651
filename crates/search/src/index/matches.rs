//! The documents that match a query, with their scores and distances.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

use super::contents::Values;
use super::plan::{Kind, Plan};
use super::select::Selection;
use super::sets::{filter, in_batches, subset_bytes};
use super::{View, scores};
use crate::query::{Nearest, Query, Scorer};
use crate::schema::{Field, FieldKind};
use crate::vector::Filter;
use crate::{Budget, Error, SharedDocument, Source};

/// The documents that a query may see.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The log's time. It never goes back for one index.
    pub time_ms: u64,
    pub keys: Visible<'a>,
}

/// The keys for which a shard answers. The others still count in the scores' statistics.
#[derive(Clone, Copy)]
pub enum Visible<'a> {
    Except(&'a [Vec<u8>]),
    Only(&'a [Vec<u8>]),
    /// This one costs a pass over all matches.
    Accepted(&'a dyn Fn(&[u8]) -> bool),
}

impl Visible<'_> {
    pub const ALL: Visible<'static> = Visible::Except(&[]);
}

/// The result of [`View::matches`]. Its methods read the documents.
pub(crate) struct Matches<'a> {
    pub(super) view: &'a View,
    pub(super) query: &'a Query,
    plan: Plan<'a>,
    pub(super) time_ms: u64,
    pub(super) found: RoaringBitmap,
    /// All matches by number, if they were scored.
    scored: Option<Vec<Match>>,
    pub(super) distances: Vec<BTreeMap<u32, f64>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Match {
    pub(super) number: u32,
    /// It is 0 unless scores were asked for, and never NaN.
    pub(crate) score: f64,
}

impl View {
    /// Finds the documents of a query. With KNN, they are this index's nearest.
    pub(crate) fn matches<'a>(
        &'a self,
        query: &'a Query,
        scope: Scope<'_>,
        with_scores: bool,
        budget: &mut Budget,
    ) -> Result<Matches<'a>, Error> {
        let plan = Plan::new(self, &query.root, query.language, budget)?;
        let mut selection = Selection::new(self, query);
        let found = match &query.nearest {
            Some(nearest) => {
                selection.select_nearest(nearest, (query, &plan), scope.keys, budget)?
            }
            None => selection.select_visible((query, &plan), scope.keys, budget)?,
        };
        let mut matches = Matches {
            view: self,
            query,
            plan,
            time_ms: scope.time_ms,
            found,
            scored: None,
            distances: selection.distances,
        };
        if with_scores {
            matches.scored = Some(matches.scored(&matches.found, budget)?);
        }
        Ok(matches)
    }

    /// Returns false if a document of an [extended](View::extended) view fails to index in a field that the view lacks.
    fn fits_added_fields(&self, number: u32, budget: &mut Budget) -> Result<bool, Error> {
        let (source, slot) = (self.definition.source, self.slot(number));
        let added = self.definition.fields[self.fields.count()..].iter();
        // Any field of a hash is a text or a tag.
        let can_fail = |it: &&Field| {
            source == Source::Json || !matches!(it.kind, FieldKind::Text(_) | FieldKind::Tag(_))
        };
        for field in added.filter(|it| it.is_indexed).filter(can_fail) {
            let left_bytes = budget.bytes_left();
            let read = Values::read(source, field, &*slot.document, slot.time_ms, budget);
            budget.release_bytes((left_bytes - budget.bytes_left()) as usize);
            match read {
                Err(Error::Invalid(_)) => return Ok(false),
                read => read?,
            };
        }
        Ok(true)
    }

    /// Returns the indexed documents of some keys.
    fn named(&self, keys: &[Vec<u8>], budget: &mut Budget) -> Result<RoaringBitmap, Error> {
        budget.charge(keys.len() * 20)?;
        budget.charge_bytes(keys.len() * 8)?;
        let numbers = keys.iter().filter_map(|it| self.number(it));
        Ok(numbers.filter(|it| self.indexed.contains(*it)).collect())
    }
}

impl Selection<'_> {
    fn select_visible(
        &mut self,
        (query, plan): (&Query, &Plan<'_>),
        visible: Visible<'_>,
        budget: &mut Budget,
    ) -> Result<RoaringBitmap, Error> {
        let view = self.view;
        let named = query.keys.as_ref().map(|it| view.named(it, budget));
        let mut named = named.transpose()?;
        if let Visible::Only(keys) = visible {
            let only = view.named(keys, budget)?;
            named = Some(named.map(|it| it & &only).unwrap_or(only));
        }
        let mut found = self.select(plan, named.as_ref().unwrap_or(&view.indexed), budget)?;
        budget.charge_bytes(2 * subset_bytes(&found))?;
        match visible {
            Visible::Only(_) | Visible::Except([]) => {}
            Visible::Except(keys) => found -= view.named(keys, budget)?,
            Visible::Accepted(accepts) => {
                found = filter(&found, |number| {
                    let key = view.slot(number).document.key();
                    budget.charge(3 + key.len() / 16).map(|()| accepts(key))
                })?;
            }
        }
        if view.fields.count() < view.definition.fields.len() {
            found = filter(&found, |number| view.fits_added_fields(number, budget))?;
        }
        Ok(found)
    }

    fn select_nearest(
        &mut self,
        nearest: &Nearest,
        (query, plan): (&Query, &Plan<'_>),
        visible: Visible<'_>,
        budget: &mut Budget,
    ) -> Result<RoaringBitmap, Error> {
        let (view, field) = (self.view, nearest.field);
        let probe = |within| view.probe(field, &nearest.vector, within, nearest.ef_runtime);
        let few_count = view.vectors(field).few_count(probe(&view.indexed).effort);
        let sees_all = query.keys.is_none()
            && matches!(visible, Visible::Except([]))
            && view.fields.count() == view.definition.fields.len();
        let wide = match (&plan.kind, few_count) {
            (Kind::Keys(keys), Some(count)) if sees_all => keys.wider_than(count, budget)?,
            _ => None,
        };
        let within = match wide.is_some() || (sees_all && matches!(plan.kind, Kind::All)) {
            true => &*view.indexed,
            false => &self.select_visible((query, plan), visible, budget)?,
        };
        let (probe, wide) = (probe(within), wide.as_ref().map(|it| it as &dyn Filter));
        let originals = &mut |number, budget: &mut Budget, visit: &mut dyn FnMut(&[u8])| {
            view.visit_vectors(field, number, budget, visit)
        };
        let mut found =
            (view.vectors(field)).nearest_passing(probe, wide, nearest.count, originals, budget)?;
        if found.len() > nearest.count {
            budget.charge(found.len() * (1 + found.len().ilog2() as usize / 2))?;
            found.sort_by(|left, right| {
                let by_age = || view.cmp_age(left.document, right.document);
                left.distance.total_cmp(&right.distance).then_with(by_age)
            });
            found.truncate(nearest.count);
        }
        self.note_distances(nearest.distance, &found, budget)?;
        Ok(found.iter().map(|it| it.document).collect())
    }
}

impl<'a> Matches<'a> {
    pub(crate) fn count(&self) -> u64 {
        self.found.len()
    }

    /// Returns the matches in an order that differs from node to node. No answer may depend on it.
    pub(crate) fn unordered(&self) -> impl Iterator<Item = Match> {
        let unscored = self.scored.is_none().then_some(&self.found);
        let unscored = (unscored.into_iter().flatten()).map(|number| Match { number, score: 0.0 });
        self.scored.iter().flatten().copied().chain(unscored)
    }

    /// Returns some matches with their scores, by number.
    pub(super) fn scored(
        &self,
        numbers: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<Vec<Match>, Error> {
        budget.charge_bytes(numbers.len() as usize * size_of::<Match>())?;
        let mut list = Vec::with_capacity(numbers.len() as usize);
        self.score(numbers, budget, &mut |numbers, scores| {
            let pairs = numbers.iter().zip(scores);
            list.extend(pairs.map(|(&number, &score)| Match { number, score }));
        })?;
        Ok(list)
    }

    /// Visits some matches in rising batches, with their scores.
    pub(super) fn score(
        &self,
        numbers: &RoaringBitmap,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&[u32], &[f64]),
    ) -> Result<(), Error> {
        // As in RediSearch, neighbours among all documents have the score 0, and nothing ranks in an index without words.
        let is_unfiltered = self.query.nearest.is_some() && matches!(self.plan.kind, Kind::All);
        if is_unfiltered || (self.query.scorer == Scorer::Bm25Std && self.view.length_total == 0) {
            return in_batches(numbers, 64, budget, |numbers, _| {
                visit(numbers, &[0.0; 64][..numbers.len()]);
                Ok(())
            });
        }
        let mut selection = Selection::new(self.view, self.query);
        scores::score(
            &mut selection,
            (&self.plan, self.query.scorer),
            numbers,
            budget,
            visit,
        )
    }

    pub(crate) fn document(&self, of: Match) -> &'a SharedDocument {
        &self.view.slot(of.number).document
    }

    /// Returns the distance at a position of [`Query::distance_names`], if its clause has matched the document.
    pub(crate) fn distance(&self, of: Match, position: usize) -> Option<f64> {
        self.distances[position].get(&of.number).copied()
    }
}
