//! The centres of the partitions, and the k-means clustering that finds them.

use super::code::{Code, QueryCode};
use super::kernels::code_products;
use super::space::{Space, draw};
use super::store::{Store, heap_bytes};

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
}

impl Centroids {
    pub(super) fn count(&self) -> usize {
        self.codes.len()
    }

    pub(super) fn point(&self, index: usize) -> Vec<f64> {
        self.codes[index].numbers(&self.bytes[index * self.width..][..self.width])
    }

    /// Returns each centroid's code, and the product of its integers with the query's.
    pub(super) fn products(&self, query: &QueryCode) -> impl Iterator<Item = (&Code, i32)> {
        let mut products = vec![0; self.count()];
        code_products(&query.integers, &self.bytes, &mut products);
        self.codes.iter().zip(products)
    }

    pub(super) fn nearest(&self, point: &[f64]) -> usize {
        let query = QueryCode::new(point, false);
        let mut best = (f64::INFINITY, 0);
        for (index, (code, product)) in self.products(&query).enumerate() {
            let gap = query.squared_gap(code, product);
            if gap < best.0 {
                best = (gap, index);
            }
        }
        best.1
    }

    pub(super) fn bytes(&self) -> usize {
        self.space.bytes() + heap_bytes(&self.codes) + heap_bytes(&self.bytes)
    }

    fn set(&mut self, index: usize, point: &[f64]) {
        self.codes[index] = Code::new(
            point,
            false,
            &mut self.bytes[index * self.width..][..self.width],
        );
    }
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
                let index = self.centroids.nearest(&point);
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
        }
    }
}
