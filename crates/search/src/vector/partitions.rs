//! Puts each vector into the [`List`]s of two near centroids, its *homes*.
//!
//! A query visits the partitions from the nearest on, and offers the vectors whose estimate is good
//! enough to its [`Shortlist`]. It stops once it has long found nothing.

use std::sync::Arc;

use roaring::RoaringBitmap;

use super::centroids::{Centroids, HOME_COUNT, Ranking};
use super::list::{self, Filter, List};
use super::shape::{Metric, Shape};
use super::shortlist::{PREFETCH_COUNT, Ranked, Shortlist};
use super::store::{Store, heap_bytes, resize};
use crate::{Budget, Error};

/// The vectors of a partition that are offered before the others are sorted.
const FIRST_OFFER_COUNT: usize = 24;

#[derive(Debug)]
pub(super) struct Partitions {
    shape: Shape,
    centroids: Arc<Centroids>,
    lists: Vec<Arc<List>>,
    /// The homes of the store's first slots. Only finished partitions have all slots.
    /// Invariant: a slot's homes are in different lists.
    homes: Vec<[Place; HOME_COUNT]>,
    /// The sum of [`List::bytes`].
    list_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct Place {
    list: u32,
    row: u32,
}

/// The thoroughness of a query.
#[derive(Clone, Copy, Debug)]
struct Effort {
    /// The query stops after this many partitions in a row without a find. A partition counts only
    /// if one of its documents passes the filter.
    patience: usize,
    /// An estimate may be too high by this many standard deviations.
    deviations: f64,
}

impl Effort {
    /// The factors give a recall of 0.98 on embeddings of texts, at the default of 10.
    fn new(ef_runtime: usize, has_filter: bool) -> Effort {
        // The neighbours that pass a filter are farther away, and so lie in more partitions.
        let effort = (ef_runtime.max(1)).saturating_mul(1 + usize::from(has_filter));
        Effort {
            patience: effort.saturating_mul(3),
            deviations: 1.0 + 0.15 * libm::log2(effort as f64),
        }
    }
}

impl Partitions {
    pub(super) fn new(shape: Shape, centroids: Centroids) -> Partitions {
        let list = |_| Arc::new(List::new(shape.width()));
        Partitions {
            shape,
            lists: (0..centroids.count()).map(list).collect(),
            centroids: Arc::new(centroids),
            homes: Vec::new(),
            list_bytes: 0,
        }
    }

    /// Returns the bytes that one vector adds.
    pub(super) fn vector_bytes(shape: Shape) -> usize {
        HOME_COUNT * (shape.width() / 8 + list::ROW_BYTES + size_of::<Place>())
    }

    /// Returns partitions that share these lists, and only answer queries.
    pub(super) fn share(&self) -> Partitions {
        Partitions {
            centroids: Arc::clone(&self.centroids),
            lists: self.lists.clone(),
            homes: Vec::new(),
            ..*self
        }
    }

    /// Adds the first slot that is missing.
    pub(super) fn push(&mut self, store: &Store) {
        let slot = self.homes.len();
        let homes = self.add(store, slot);
        resize(&mut self.homes, slot + 1, homes);
    }

    /// Follows a [`Store::pop`] that has returned this slot.
    pub(super) fn pop(&mut self, store: &Store, slot: usize) {
        let Some(&homes) = self.homes.get(slot) else {
            return;
        };
        homes.into_iter().for_each(|it| self.take_out(it));
        let last = store.count();
        let Some(&moved) = self.homes.get(last) else {
            self.homes[slot] = self.add(store, slot);
            return;
        };
        if slot != last {
            self.homes[slot] = moved;
            for Place { list, row } in moved {
                self.change(list, |it| it.set_slot(row as usize, slot as u32));
            }
        }
        resize(&mut self.homes, last, moved);
    }

    pub(super) fn count(&self) -> usize {
        self.homes.len()
    }

    pub(super) fn centroid_count(&self) -> usize {
        self.lists.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.centroids.bytes()
            + self.lists.len() * (24 + size_of::<List>())
            + heap_bytes(&self.homes)
            + self.list_bytes
    }

    pub(super) fn search(
        &self,
        shortlist: &mut Shortlist<'_>,
        filter: Option<&dyn Filter>,
        ef_runtime: usize,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let (shape, ruler) = (self.shape, &shortlist.ruler);
        let effort = Effort::new(ef_runtime, filter.is_some());
        budget.charge(shape.code_steps(2 * self.lists.len()) + 32 * shape.pass_steps())?;
        let aim = (self.centroids.space).aim(shape.metric, &ruler.numbers, ruler.square);
        let mut ranking = Ranking::new(&self.centroids, &aim.point, shape.metric);
        let (mut hopes, mut offered) = (Vec::new(), RoaringBitmap::new());
        let (mut next, mut idle_count) = (ranking.next(), 0);
        while (idle_count < effort.patience || shortlist.is_short())
            && let Some(Ranked(score, list)) = next
        {
            next = ranking.next();
            let list = &self.lists[list as usize];
            let passing = list.first_passing(filter);
            budget.charge(1 + passing.unwrap_or(list.count()) / 4)?;
            if passing.is_none() {
                continue;
            }
            budget.charge(shape.code_steps(list.count()) / 4)?;
            budget.charge_bytes(list.count() * size_of::<Ranked>())?;
            // The rounding of the query counts in the vectors' favour.
            let (query, tables) = (&ranking.query, &ranking.tables);
            let (base, reach) = match shape.metric {
                Metric::Ip => (score, query.length),
                Metric::L2 | Metric::Cosine => (
                    score - 2.0 * score.sqrt() * query.error - query.error * query.error,
                    score.sqrt(),
                ),
            };
            let limit = |it: &Shortlist<'_>| (it.limit() - aim.offset) * aim.gain - base;
            list.scan(
                next.map_or(list, |it| &self.lists[it.1 as usize]),
                tables,
                effort.deviations * tables.deviation(reach),
                limit(shortlist),
                filter,
                &mut hopes,
            );
            budget.charge(hopes.len())?;
            // The best few lower the limit, so that most others need no sorting.
            let count = hopes.len().min(FIRST_OFFER_COUNT);
            if count < hopes.len() {
                hopes.select_nth_unstable(count);
            }
            let mut has_found = offer(&mut hopes[..count], shortlist, limit, &mut offered, budget)?;
            let lowered = limit(shortlist);
            hopes.drain(..count);
            hopes.retain(|it| it.0 <= lowered || lowered.is_nan());
            has_found |= offer(&mut hopes, shortlist, limit, &mut offered, budget)?;
            idle_count = if has_found { 0 } else { idle_count + 1 };
            budget.release_bytes(list.count() * size_of::<Ranked>());
        }
        Ok(())
    }

    fn add(&mut self, store: &Store, slot: usize) -> [Place; HOME_COUNT] {
        let point = self.centroids.space.point(store.numbers(slot));
        let names = (slot as u32, store.at(slot).0.document);
        let has_bias = self.shape.metric != Metric::Ip;
        self.centroids.homes(&point).map(|home| {
            let centre = has_bias.then_some(&home.centre[..]);
            let row = self.lists[home.index as usize].count() as u32;
            self.change(home.index, |it| it.push(&home.residual, centre, names));
            Place {
                list: home.index,
                row,
            }
        })
    }

    /// Moves the last row of the list to this place.
    fn take_out(&mut self, place: Place) {
        let moved = self.change(place.list, |it| it.swap_remove(place.row as usize));
        let mut homes = self.homes[moved as usize].iter_mut();
        let home = homes.find(|it| it.list == place.list);
        *home.expect("each row is a home of its slot") = place;
    }

    fn change<T>(&mut self, list: u32, change: impl FnOnce(&mut List) -> T) -> T {
        let list = Arc::make_mut(&mut self.lists[list as usize]);
        self.list_bytes -= list.bytes();
        let result = change(list);
        self.list_bytes += list.bytes();
        result
    }
}

/// Offers slots, best first, until their estimates exceed the limit. Returns true if the shortlist keeps one.
fn offer(
    hopes: &mut [Ranked],
    shortlist: &mut Shortlist<'_>,
    limit: impl Fn(&Shortlist<'_>) -> f64,
    offered: &mut RoaringBitmap,
    budget: &mut Budget,
) -> Result<bool, Error> {
    let (store, mut has_found) = (shortlist.store(), false);
    hopes.sort_unstable();
    (hopes.iter().take(PREFETCH_COUNT)).for_each(|it| store.prefetch(it.1 as usize));
    for (index, &Ranked(score, slot)) in hopes.iter().enumerate() {
        if score > limit(shortlist) {
            break;
        }
        if let Some(later) = hopes.get(index + PREFETCH_COUNT) {
            store.prefetch(later.1 as usize);
        }
        // A vector that was offered in its other home must not count twice.
        if offered.insert(slot) {
            has_found |= shortlist.offer(slot as usize, budget)?;
        }
    }
    Ok(has_found)
}
