//! The documents that match a query, with their scores and distances.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

use super::plan::{Kind, Plan};
use super::select::{Selection, filter, subset_bytes};
use super::{Index, scores};
use crate::query::{Nearest, Query};
use crate::{Budget, Error, SharedDocument};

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

/// The result of [`Index::matches`]. Its methods read the documents.
#[derive(Debug)]
pub(crate) struct Matches<'a> {
    pub(super) index: &'a Index,
    pub(super) query: &'a Query,
    pub(super) time_ms: u64,
    found: RoaringBitmap,
    /// All matches by number, if they were scored.
    scored: Option<Vec<Match>>,
    distances: Vec<BTreeMap<u32, f64>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Match {
    pub(super) number: u32,
    /// It is 0 unless scores were asked for, and never NaN.
    pub(crate) score: f64,
}

impl Index {
    /// Finds the documents of a query. With KNN, they are this index's nearest.
    ///
    /// The caller has called [`Index::expire`] with the scope's time.
    pub(crate) fn matches<'a>(
        &'a self,
        query: &'a Query,
        scope: Scope<'_>,
        with_scores: bool,
        budget: &mut Budget,
    ) -> Result<Matches<'a>, Error> {
        let plan = Plan::new(self, &query.root, query.language, budget)?;
        let distances = vec![BTreeMap::new(); query.distance_names.len()];
        let mut selection = Selection {
            index: self,
            distances,
        };
        let named = query.keys.as_ref().map(|it| self.named(it, budget));
        let mut named = named.transpose()?;
        if let Visible::Only(keys) = scope.keys {
            let only = self.named(keys, budget)?;
            named = Some(named.map(|it| it & &only).unwrap_or(only));
        }
        let mut found = selection.select(&plan, named.as_ref().unwrap_or(&self.indexed), budget)?;
        budget.charge_bytes(2 * subset_bytes(&found))?;
        match scope.keys {
            Visible::Only(_) | Visible::Except([]) => {}
            Visible::Except(keys) => found -= self.named(keys, budget)?,
            Visible::Accepted(accepts) => {
                found = filter(&found, |number| {
                    let key = self.slot(number).document.key();
                    budget.charge(3 + key.len() / 16).map(|()| accepts(key))
                })?;
            }
        }
        if let Some(nearest) = &query.nearest {
            found = selection.keep_nearest(nearest, &found, budget)?;
        }
        let mut scored = None;
        // Neighbours among all documents have the score 0, as in RediSearch.
        if with_scores && !(query.nearest.is_some() && matches!(plan.kind, Kind::All)) {
            budget.charge_bytes(found.len() as usize * size_of::<Match>())?;
            let mut list = Vec::with_capacity(found.len() as usize);
            list.extend(found.iter().map(|number| Match { number, score: 0.0 }));
            scores::score(
                &mut selection,
                (&plan, query.scorer),
                &found,
                &mut list,
                budget,
            )?;
            scored = Some(list);
        }
        Ok(Matches {
            index: self,
            query,
            time_ms: scope.time_ms,
            found,
            scored,
            distances: selection.distances,
        })
    }

    /// Returns the indexed documents of some keys.
    fn named(&self, keys: &[Vec<u8>], budget: &mut Budget) -> Result<RoaringBitmap, Error> {
        budget.charge(keys.len() * 20)?;
        budget.charge_bytes(keys.len() * 8)?;
        let numbers = keys.iter().filter_map(|it| self.numbers.get(&it[..]));
        Ok(numbers.filter(|it| self.indexed.contains(**it)).collect())
    }
}

impl Selection<'_> {
    fn keep_nearest(
        &mut self,
        nearest: &Nearest,
        within: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<RoaringBitmap, Error> {
        let (index, field) = (self.index, nearest.field);
        let probe = index.probe(field, &nearest.vector, within, nearest.ef_runtime);
        let originals = &mut |number, budget: &mut Budget, visit: &mut dyn FnMut(&[u8])| {
            index.visit_vectors(field, number, budget, visit)
        };
        let mut found = (index.vectors(field)).nearest(probe, nearest.count, originals, budget)?;
        if found.len() > nearest.count {
            budget.charge(found.len() * (1 + found.len().ilog2() as usize / 2))?;
            found.sort_by(|left, right| {
                let by_age = || {
                    index
                        .slot(left.document)
                        .cmp_age(index.slot(right.document))
                };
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

    pub(crate) fn document(&self, of: Match) -> &'a SharedDocument {
        &self.index.slot(of.number).document
    }

    /// Returns the distance at a position of [`Query::distance_names`], if its clause has matched the document.
    pub(crate) fn distance(&self, of: Match, position: usize) -> Option<f64> {
        self.distances[position].get(&of.number).copied()
    }
}
