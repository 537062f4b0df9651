//! The centres of the partitions, and the k-means clustering that finds them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::code::{Code, QueryCode};
use super::kernels::{code_products, product};
use super::list::{List, Tables};
use super::shape::Metric;
use super::shortlist::Ranked;
use super::space::{Space, draw};
use super::store::{Store, heap_bytes};

/// The partitions that hold each vector.
pub(super) const HOME_COUNT: usize = 2;
/// The second home is one of this many near centroids.
const SECOND_HOME_CHOICES: usize = 24;
/// The penalty for a second residual that points along the first.
const PARALLEL_WEIGHT: f64 = 1.5;

/// The centroids that a ranking measures first.
pub(super) const BATCH_COUNT: usize = 48;
/// The estimate for a centroid may be too high by this many standard deviations.
const DEVIATIONS: f64 = 2.0;

const COUNT_MAX: usize = 4096;
const ROUND_COUNT: usize = 4;
/// The vectors that a round draws for each centroid.
const DRAW_COUNT: usize = 24;

/// Points of a [`Space`], as codes.
#[derive(Debug)]
pub(super) struct Centroids {
    pub(super) space: Space,
    width: usize,
    codes: Vec<Code>,
    bytes: Vec<i8>,
    /// The signs of the centroids, without biases, and the squares of their lengths.
    list: List,
    squares: Vec<f32>,
}

/// A centroid, with a point's difference from it.
pub(super) struct Home {
    pub(super) index: u32,
    pub(super) centre: Vec<f64>,
    pub(super) residual: Vec<f64>,
}

impl Centroids {
    pub(super) fn count(&self) -> usize {
        self.codes.len()
    }

    /// Returns the nearest centroid, and a near one in another direction.
    ///
    /// A query misses a point's first home if it lies along the residual there. So the second
    /// residual should be at a right angle to the first (Sun and others, "SOAR", 2023).
    pub(super) fn homes(&self, point: &[f64]) -> [Home; HOME_COUNT] {
        let mut ranking = Ranking::new(self, point, Metric::L2);
        let first = self.home(point, ranking.next().expect("there are centroids").1);
        let residual = QueryCode::new(&first.residual, false);
        let own_product = product(&first.residual, point);
        let weight = PARALLEL_WEIGHT / (residual.length * residual.length).max(1e-300);
        // The choices need not be the very nearest, so no further centroid is measured.
        let choices = std::iter::from_fn(|| ranking.measured.pop()).take(SECOND_HOME_CHOICES);
        let losses = choices.map(|Reverse(Ranked(square, index))| {
            let (code, code_product) = self.product(&residual, index);
            let parallel = own_product - residual.product(code, code_product);
            Ranked(square + weight * parallel * parallel, index)
        });
        let second = losses
            .min()
            .map(|it| it.1)
            .or_else(|| Some(ranking.next()?.1));
        let second = self.home(point, second.expect("there are two centroids"));
        [first, second]
    }

    pub(super) fn bytes(&self) -> usize {
        let signs = self.list.bytes() + heap_bytes(&self.squares);
        self.space.bytes() + heap_bytes(&self.codes) + heap_bytes(&self.bytes) + signs
    }

    fn home(&self, point: &[f64], index: u32) -> Home {
        let centre = self.point(index as usize);
        let residual = point.iter().zip(&centre).map(|(own, centre)| own - centre);
        Home {
            index,
            residual: residual.collect(),
            centre,
        }
    }

    fn point(&self, index: usize) -> Vec<f64> {
        self.codes[index].numbers(&self.bytes[index * self.width..][..self.width])
    }

    /// Returns a centroid's code, and the product of its integers with the query's.
    fn product(&self, query: &QueryCode, index: u32) -> (&Code, i32) {
        let (index, mut product) = (index as usize, [0]);
        let bytes = &self.bytes[index * self.width..][..self.width];
        code_products(&query.integers, bytes, &mut product);
        (&self.codes[index], product[0])
    }

    /// Moves a centroid. The caller moves all of them in their order, and ranks none meanwhile.
    fn set(&mut self, index: usize, point: &[f64]) {
        let bytes = &mut self.bytes[index * self.width..][..self.width];
        self.codes[index] = Code::new(point, false, bytes);
        self.squares[index] = product(point, point) as f32;
        if index == 0 {
            self.list = List::new(self.width);
        }
        self.list.push(point, None, (0, 0));
    }
}

/// Yields all centroids with their scores for a query, best first.
///
/// It estimates all scores from the signs, and measures a centroid by its code only when its
/// estimate could beat the measured ones. So signs that say little cost time, but no recall.
pub(super) struct Ranking<'a> {
    centroids: &'a Centroids,
    metric: Metric,
    pub(super) query: QueryCode,
    pub(super) tables: Tables,
    /// The other centroids. Each has a hopeful estimate in its high half, and its index in the low one.
    unmeasured: Vec<i64>,
    /// The best score that those may have.
    frontier: f64,
    measured: BinaryHeap<Reverse<Ranked>>,
}

impl<'a> Ranking<'a> {
    pub(super) fn new(centroids: &'a Centroids, point: &[f64], metric: Metric) -> Ranking<'a> {
        let (query, tables) = (QueryCode::new(point, false), Tables::new(point));
        let margin = DEVIATIONS * tables.deviation(query.length);
        let mut scores = centroids.list.scores(&tables, margin);
        if metric != Metric::Ip {
            let own_square = (query.length * query.length) as f32;
            for (score, square) in scores.iter_mut().zip(&centroids.squares) {
                *score += own_square + square;
            }
        }
        let key = |(index, score): (usize, &f32)| {
            i64::from(ordered(score.to_bits() as i32)) << 32 | index as i64
        };
        Ranking {
            centroids,
            metric,
            query,
            tables,
            unmeasured: scores.iter().enumerate().map(key).collect(),
            frontier: f64::NEG_INFINITY,
            measured: BinaryHeap::new(),
        }
    }

    /// Measures the centroids with the best estimates. Each batch doubles their number.
    fn measure_batch(&mut self) {
        let count = BATCH_COUNT.max(self.centroids.count() - self.unmeasured.len());
        let rest_count = self.unmeasured.len().saturating_sub(count);
        if let Some(rank) = rest_count.checked_sub(1) {
            let (_, best, _) = (self.unmeasured).select_nth_unstable_by(rank, |a, b| b.cmp(a));
            self.frontier = f32::from_bits(ordered((*best >> 32) as i32) as u32).into();
        }
        let scores = self.unmeasured.drain(rest_count..).map(|key| {
            let (code, product) = self.centroids.product(&self.query, key as u32);
            let score = match self.metric {
                Metric::Ip => -2.0 * self.query.product(code, product),
                Metric::L2 | Metric::Cosine => self.query.squared_gap(code, product),
            };
            Reverse(Ranked(score, key as u32))
        });
        self.measured.extend(scores);
    }
}

impl Iterator for Ranking<'_> {
    type Item = Ranked;

    fn next(&mut self) -> Option<Ranked> {
        while !self.unmeasured.is_empty()
            && (self.measured.peek()).is_none_or(|it| it.0.0 > self.frontier)
        {
            self.measure_batch();
        }
        self.measured.pop().map(|it| it.0)
    }
}

/// Turns the bits of a float into an integer of the same order, and back.
fn ordered(bits: i32) -> i32 {
    bits ^ (bits >> 31 & i32::MAX)
}

/// Lloyd's algorithm on fresh samples, one vector at a time. The store may change meanwhile.
#[derive(Debug)]
pub(super) struct Training {
    pub(super) centroids: Centroids,
    /// For each centroid, the sum of the points that were nearest to it, and their weight.
    sums: Vec<f32>,
    weights: Vec<f32>,
    turn: usize,
}

impl Training {
    pub(super) fn new(store: &Store, width: usize) -> Training {
        let count = (2 * store.count().isqrt()).min(COUNT_MAX);
        Training {
            centroids: Centroids {
                space: Space::new(store),
                width,
                codes: vec![Code::default(); count],
                bytes: vec![0; count * width],
                list: List::new(width),
                squares: vec![0.0; count],
            },
            sums: vec![0.0; count * width],
            weights: vec![0.0; count],
            turn: 0,
        }
    }

    /// Draws one vector, or moves one centroid. Returns true if more remains.
    pub(super) fn step(&mut self, store: &Store) -> bool {
        let (count, width, turn) = (self.centroids.count(), self.centroids.width, self.turn);
        let round_turns = count * (DRAW_COUNT + 1);
        let drawn = |space: &Space| space.point(store.numbers(draw(turn, store.count())));
        match turn
            .checked_sub(count)
            .map(|it| (it % round_turns).checked_sub(count * DRAW_COUNT))
        {
            None => self.centroids.set(turn, &drawn(&self.centroids.space)),
            Some(None) => {
                let point = drawn(&self.centroids.space);
                let nearest = Ranking::new(&self.centroids, &point, Metric::L2).next();
                let index = nearest.expect("there are centroids").1 as usize;
                for (sum, number) in self.sums[index * width..].iter_mut().zip(point) {
                    *sum += number as f32;
                }
                self.weights[index] += 1.0;
            }
            Some(Some(index)) => self.move_to_mean(index),
        }
        self.turn += 1;
        self.turn < count + ROUND_COUNT * round_turns
    }

    pub(super) fn bytes(&self) -> usize {
        self.centroids.bytes() + heap_bytes(&self.sums) + heap_bytes(&self.weights)
    }

    fn move_to_mean(&mut self, index: usize) {
        let (width, weight) = (self.centroids.width, self.weights[index]);
        if weight > 0.0 {
            let sums = &mut self.sums[index * width..][..width];
            let mean: Vec<_> = sums.iter().map(|it| f64::from(it / weight)).collect();
            self.centroids.set(index, &mean);
            // Earlier rounds keep some weight, because one sample is small.
            sums.iter_mut().for_each(|it| *it /= 2.0);
            self.weights[index] /= 2.0;
        } else {
            self.centroids.set(index, &self.centroids.point(index));
        }
    }
}
