//! Groups the vectors by their nearest centroid, and keeps one bit for each dimension.
//!
//! The bits are the signs of a vector's *residual*, its difference from the centroid. They give an
//! estimate of a distance, with a known deviation (Gao and Long, "RaBitQ", 2024). A query visits the
//! partitions from the nearest on, and offers the vectors whose estimate is good enough to its
//! [`Shortlist`]. It stops once it has long found nothing.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::centroids::Centroids;
use super::code::QueryCode;
use super::kernels::{BLOCK_ROWS, Signs, TABLE_ENTRY_MAX, Table, product, signed_sum, table_sums};
use super::shape::{Metric, Shape};
use super::shortlist::{PREFETCH_COUNT, Ranked, Shortlist};
use super::store::{Store, heap_bytes, resize};
use crate::paged::prefetch;
use crate::{Budget, Error};

/// The sine of the angle between a rotated vector and its signs: the root of 1 - 2/π.
const SIGN_ERROR: f64 = 0.603;

/// One in so many vectors of a partition is tested, to estimate how many pass a filter.
const SAMPLE_STRIDE: usize = 8;

/// A scan waits mostly for memory, so it loads this many blocks ahead.
const PREFETCH_BLOCKS: usize = 2;

/// The most bytes of a vector, beside its signs.
pub(super) const ROW_BYTES: usize = size_of::<Block>() / BLOCK_ROWS + size_of::<Place>();

#[derive(Debug)]
pub(super) struct Partitions {
    shape: Shape,
    centroids: Arc<Centroids>,
    lists: Vec<Arc<List>>,
    /// The places of the store's first slots. Only finished partitions have all slots.
    places: Vec<Place>,
    /// The blocks of all lists.
    block_count: usize,
}

#[derive(Clone, Copy, Debug, Default)]
struct Place {
    list: u32,
    row: u32,
}

/// The vectors of one partition, without gaps.
#[derive(Clone, Debug, Default)]
struct List {
    count: usize,
    blocks: Vec<Block>,
    signs: Vec<Signs>,
}

/// A vector's score is about that of its centroid, plus its bias, minus its factor times the
/// product of its signs and the query.
#[derive(Clone, Debug, Default)]
struct Block {
    biases: [f32; BLOCK_ROWS],
    factors: [f32; BLOCK_ROWS],
    slots: [u32; BLOCK_ROWS],
    documents: [u32; BLOCK_ROWS],
}

/// The documents that a query may find.
pub(crate) trait Filter {
    fn passes(&self, document: u32) -> bool;

    fn count_passing(&self, documents: &[u32]) -> usize {
        documents.iter().filter(|it| self.passes(**it)).count()
    }
}

impl Filter for RoaringBitmap {
    fn passes(&self, document: u32) -> bool {
        self.contains(document)
    }
}

/// The thoroughness of a query.
#[derive(Clone, Copy, Debug)]
pub(super) struct Effort {
    /// The query stops after this many vectors that pass its filter and are too far.
    pub(super) patience: usize,
    /// It also visits this many partitions after its last find, because a few can be large.
    list_count: usize,
    /// An estimate may be too high by this many standard deviations.
    deviations: f64,
}

impl Effort {
    /// The factors give a recall above 0.95 on embeddings of texts, at the default of 10.
    pub(super) fn new(ef_runtime: usize, vector_count: usize) -> Effort {
        let effort = ef_runtime.max(1);
        Effort {
            patience: effort.saturating_mul(5 * vector_count.isqrt()),
            list_count: effort.saturating_mul(4),
            deviations: 1.0 + 0.15 * libm::log2(effort as f64),
        }
    }
}

impl Partitions {
    pub(super) fn new(shape: Shape, centroids: Centroids) -> Partitions {
        Partitions {
            shape,
            lists: (0..centroids.count()).map(|_| Arc::default()).collect(),
            centroids: Arc::new(centroids),
            places: Vec::new(),
            block_count: 0,
        }
    }

    /// Returns partitions that share these lists, and only answer queries.
    pub(super) fn share(&self) -> Partitions {
        Partitions {
            centroids: Arc::clone(&self.centroids),
            lists: self.lists.clone(),
            places: Vec::new(),
            ..*self
        }
    }

    /// Adds the first slot that is missing.
    pub(super) fn push(&mut self, store: &Store) {
        let slot = self.places.len();
        let place = self.add(store, slot);
        resize(&mut self.places, slot + 1, place);
    }

    /// Follows a [`Store::pop`] that has returned this slot.
    pub(super) fn pop(&mut self, store: &Store, slot: usize) {
        let Some(&place) = self.places.get(slot) else {
            return;
        };
        self.take_out(place);
        let last = store.count();
        let Some(&moved) = self.places.get(last) else {
            self.places[slot] = self.add(store, slot);
            return;
        };
        if slot != last {
            self.places[slot] = moved;
            let row = moved.row as usize;
            let list = Arc::make_mut(&mut self.lists[moved.list as usize]);
            list.blocks[row / BLOCK_ROWS].slots[row % BLOCK_ROWS] = slot as u32;
        }
        resize(&mut self.places, last, moved);
    }

    pub(super) fn count(&self) -> usize {
        self.places.len()
    }

    pub(super) fn centroid_count(&self) -> usize {
        self.lists.len()
    }

    pub(super) fn bytes(&self) -> usize {
        let block_bytes = size_of::<Block>() + self.shape.width() / 8 * size_of::<Signs>();
        self.centroids.bytes()
            + self.lists.len() * (24 + size_of::<List>())
            + heap_bytes(&self.places)
            // The lists have spare room.
            + self.block_count * block_bytes * 17 / 16
    }

    pub(super) fn search(
        &self,
        shortlist: &mut Shortlist<'_>,
        filter: Option<&dyn Filter>,
        effort: Effort,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let (shape, ruler) = (self.shape, &shortlist.ruler);
        budget.charge(shape.code_steps(2 * self.lists.len()) + 32 * shape.pass_steps())?;
        let aim = self
            .centroids
            .space
            .aim(shape.metric, &ruler.numbers, ruler.square);
        let (query, tables) = (QueryCode::new(&aim.point, false), Tables::new(&aim.point));
        let scores = self
            .centroids
            .products(&query)
            .map(|(code, product)| match shape.metric {
                Metric::Ip => -2.0 * query.product(code, product),
                Metric::L2 | Metric::Cosine => query.squared_gap(code, product),
            });
        let mut nearest: BinaryHeap<_> = scores
            .zip(0..)
            .map(|(score, list)| Reverse(Ranked(score, list)))
            .collect();

        let (store, mut hopes) = (shortlist.store(), Vec::new());
        let (mut idle_rows, mut idle_lists) = (0, 0);
        while (idle_rows < effort.patience
            || idle_lists < effort.list_count
            || shortlist.is_short())
            && let Some(Reverse(Ranked(score, list))) = nearest.pop()
        {
            let list = &self.lists[list as usize];
            let filter_steps = filter.map_or(0, |_| list.count / SAMPLE_STRIDE);
            budget.charge(1 + shape.code_steps(list.count) / 4 + filter_steps)?;
            budget.charge_bytes(list.count * size_of::<Ranked>())?;
            // The rounding of the query counts in the vectors' favour.
            let (base, reach) = match shape.metric {
                Metric::Ip => (score, query.length),
                Metric::L2 | Metric::Cosine => (
                    score - 2.0 * score.sqrt() * query.error - query.error * query.error,
                    score.sqrt(),
                ),
            };
            let deviation = (SIGN_ERROR * SIGN_ERROR * reach * reach + tables.variance).sqrt();
            let limit =
                |shortlist: &Shortlist<'_>| (shortlist.limit() - aim.offset) * aim.gain - base;
            list.scan(
                nearest
                    .peek()
                    .map_or(list, |it| &self.lists[it.0.1 as usize]),
                &tables,
                effort.deviations * deviation,
                limit(shortlist),
                filter,
                &mut hopes,
            );
            idle_rows += filter.map_or(list.count, |it| list.estimate_passing(it));
            idle_lists += 1;

            budget.charge(hopes.len())?;
            hopes
                .iter()
                .take(PREFETCH_COUNT)
                .for_each(|it| store.prefetch(it.1 as usize));
            for (index, &Ranked(score, slot)) in hopes.iter().enumerate() {
                if score > limit(shortlist) {
                    break;
                }
                if let Some(later) = hopes.get(index + PREFETCH_COUNT) {
                    store.prefetch(later.1 as usize);
                }
                if shortlist.offer(slot as usize, budget)? {
                    (idle_rows, idle_lists) = (0, 0);
                }
            }
            budget.release_bytes(list.count * size_of::<Ranked>());
        }
        Ok(())
    }

    fn add(&mut self, store: &Store, slot: usize) -> Place {
        let mut residual = self.centroids.space.point(store.numbers(slot));
        let index = self.centroids.nearest(&residual);
        let centroid = self.centroids.point(index);
        residual
            .iter_mut()
            .zip(&centroid)
            .for_each(|(it, centre)| *it -= centre);
        let square = product(&residual, &residual);
        let factor = 2.0 * square / signed_sum(&residual, &residual).max(f64::MIN_POSITIVE);
        let bias = match self.shape.metric {
            Metric::Ip => 0.0,
            Metric::L2 | Metric::Cosine => square + factor * signed_sum(&residual, &centroid),
        };

        let (row, height) = (self.lists[index].count, self.shape.width() / 8);
        self.set_count(index, row + 1);
        let list = Arc::make_mut(&mut self.lists[index]);
        let (block, lane) = (&mut list.blocks[row / BLOCK_ROWS], row % BLOCK_ROWS);
        block.biases[lane] = bias as f32;
        block.factors[lane] = factor as f32;
        block.slots[lane] = slot as u32;
        block.documents[lane] = store.at(slot).0.document;
        for (signs, eight) in list.signs[row / BLOCK_ROWS * height..]
            .iter_mut()
            .zip(residual.as_chunks::<8>().0)
        {
            signs[lane] = (eight.iter().rev())
                .fold(0, |byte, it| byte << 1 | u8::from(it.is_sign_positive()));
        }
        Place {
            list: index as u32,
            row: row as u32,
        }
    }

    /// Moves the last row of the list to this place.
    fn take_out(&mut self, place: Place) {
        let list = Arc::make_mut(&mut self.lists[place.list as usize]);
        let height = self.shape.width() / 8;
        let last = list.count - 1;
        let [(to, to_lane), (from, from_lane)] =
            [place.row as usize, last].map(|it| (it / BLOCK_ROWS, it % BLOCK_ROWS));
        let blocks = &mut list.blocks;
        blocks[to].biases[to_lane] = blocks[from].biases[from_lane];
        blocks[to].factors[to_lane] = blocks[from].factors[from_lane];
        blocks[to].slots[to_lane] = blocks[from].slots[from_lane];
        blocks[to].documents[to_lane] = blocks[from].documents[from_lane];
        for line in 0..height {
            list.signs[to * height + line][to_lane] = list.signs[from * height + line][from_lane];
        }
        self.places[blocks[to].slots[to_lane] as usize] = place;
        self.set_count(place.list as usize, last);
    }

    fn set_count(&mut self, index: usize, count: usize) {
        let list = Arc::make_mut(&mut self.lists[index]);
        let block_count = count.div_ceil(BLOCK_ROWS);
        list.count = count;
        if block_count != list.blocks.len() {
            self.block_count = self.block_count + block_count - list.blocks.len();
            resize(&mut list.blocks, block_count, Block::default());
            resize(
                &mut list.signs,
                block_count * self.shape.width() / 8,
                [0; BLOCK_ROWS],
            );
        }
    }
}

impl List {
    /// Replaces `hopes` with the slots that may score within `limit` of the centroid, best first.
    /// `margin` is added to each product of the query and the signs. The query scans `next` afterwards.
    fn scan(
        &self,
        next: &List,
        tables: &Tables,
        margin: f64,
        limit: f64,
        filter: Option<&dyn Filter>,
        hopes: &mut Vec<Ranked>,
    ) {
        hopes.clear();
        // Extreme vectors can make the limit NaN. It then rules out nothing.
        let limit = (limit as f32).min(f32::INFINITY);
        let (step, least) = (tables.step as f32, (tables.least + margin) as f32);
        let height = tables.pairs.len();
        let mut ahead = self
            .signed_blocks(height)
            .chain(next.signed_blocks(height))
            .skip(PREFETCH_BLOCKS);
        for (index, (block, signs)) in self.signed_blocks(height).enumerate() {
            let (later, later_signs) = ahead.next().unwrap_or((block, signs));
            prefetch(&later.biases);
            prefetch(&later.factors);
            if filter.is_some() {
                prefetch(&later.documents);
            }
            let sums = table_sums(&tables.pairs, signs, later_signs);
            let mut scores = [0.0; BLOCK_ROWS];
            let mut is_any_near = false;
            for lane in 0..BLOCK_ROWS {
                scores[lane] = block.biases[lane]
                    - block.factors[lane] * (step * f32::from(sums[lane]) + least);
                is_any_near |= scores[lane] <= limit;
            }
            if !is_any_near {
                continue;
            }
            for (lane, &score) in scores
                .iter()
                .enumerate()
                .take(self.count - index * BLOCK_ROWS)
            {
                if score <= limit && filter.is_none_or(|it| it.passes(block.documents[lane])) {
                    hopes.push(Ranked(score.into(), block.slots[lane]));
                }
            }
        }
        hopes.sort_unstable();
    }

    fn signed_blocks(&self, height: usize) -> impl Iterator<Item = (&Block, &[Signs])> {
        self.blocks.iter().zip(self.signs.chunks_exact(height))
    }

    fn estimate_passing(&self, filter: &dyn Filter) -> usize {
        let document = |row: usize| self.blocks[row / BLOCK_ROWS].documents[row % BLOCK_ROWS];
        let sample = (SAMPLE_STRIDE / 2..self.count).step_by(SAMPLE_STRIDE);
        filter.count_passing(&Vec::from_iter(sample.map(document))) * SAMPLE_STRIDE
    }
}

/// Gives the product of a query and any signs: `least`, plus `step` times the sum of the entries.
struct Tables {
    pairs: Vec<[Table; 2]>,
    least: f64,
    step: f64,
    /// The variance that the rounding of the entries adds to a product.
    variance: f64,
}

impl Tables {
    fn new(point: &[f64]) -> Tables {
        let fours = point.as_chunks::<4>().0;
        let entry_max = TABLE_ENTRY_MAX.min(usize::from(u16::MAX) / fours.len());
        let reach = |four: &[f64; 4]| four.iter().map(|it| it.abs()).sum::<f64>();
        let step = (2.0 * fours.iter().map(reach).fold(0.0, f64::max) / entry_max as f64)
            .max(f64::MIN_POSITIVE);
        let mut pairs = vec![[[0; 32]; 2]; fours.len() / 2];
        for (table, four) in pairs.as_flattened_mut().iter_mut().zip(fours) {
            // The half rounds the entries to the nearest integer.
            let mut entries = [0.5; 16];
            for (bit, number) in four.iter().enumerate() {
                let rise = (2.0 * number / step) as f32;
                for (pattern, entry) in entries.iter_mut().enumerate() {
                    *entry += if pattern >> bit & 1 == 1 {
                        rise.max(0.0)
                    } else {
                        (-rise).max(0.0)
                    };
                }
            }
            let entries = entries.map(|it| it as u8);
            table[..16].copy_from_slice(&entries);
            table[16..].copy_from_slice(&entries);
        }
        Tables {
            pairs,
            least: -signed_sum(point, point),
            step,
            variance: step * step * fours.len() as f64 / 12.0,
        }
    }
}
