//! The coordinates in which partitions work: centred, scaled to about one, and rotated.
//!
//! The rotation spreads a vector over all dimensions, so each sign says equally much about it.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::kernels::{hadamard, largest_magnitude, product};
use super::shape::Metric;
use super::store::{Store, heap_bytes};

/// The vectors from which the centre and the scale are taken.
pub(super) const SAMPLE_COUNT: usize = 63;
/// The limit of a coordinate. The square of a length then fits an f32.
const COORDINATE_MAX: f64 = 1e15;
const TRANSFORM_COUNT: usize = 3;

#[derive(Debug)]
pub(super) struct Space {
    centre: Vec<f64>,
    gain: f64,
    /// Random signs for each transform, divided by the transform's growth.
    factors: Vec<f64>,
}

/// A query in a [`Space`]. Its *score* for a point is the square of their distance, or for
/// [`Metric::Ip`] minus twice their product. That is about `(distance - offset) * gain`.
#[derive(Debug)]
pub(super) struct Aim {
    pub(super) point: Vec<f64>,
    pub(super) offset: f64,
    pub(super) gain: f64,
}

impl Space {
    /// Takes medians of a sample, so that a few huge vectors change nothing.
    pub(super) fn new(store: &Store) -> Space {
        let sample: Vec<_> = (0..SAMPLE_COUNT)
            .map(|it| store.numbers(draw(it, store.count())))
            .collect();
        let width = sample[0].len();
        let centre: Vec<_> = (0..width).map(|at| median(|it| sample[it][at])).collect();
        let spread = median(|it| {
            (sample[it].iter().zip(&centre)).fold(0.0, |all, (a, b)| (a - b).abs().max(all))
        });
        let length = 1 << width.ilog2();
        let factor = |it| [1.0, -1.0][draw(it, 2)] / (length as f64).sqrt();
        Space {
            centre,
            gain: inverse(spread),
            factors: (0..TRANSFORM_COUNT * length).map(factor).collect(),
        }
    }

    pub(super) fn point(&self, mut numbers: Vec<f64>) -> Vec<f64> {
        for (number, centre) in numbers.iter_mut().zip(&self.centre) {
            *number = ((*number - centre) * self.gain).clamp(-COORDINATE_MAX, COORDINATE_MAX);
        }
        self.rotated(numbers)
    }

    /// `square` is the square of the query's length.
    pub(super) fn aim(&self, metric: Metric, query: &[f64], square: f64) -> Aim {
        let scaled = |gain: f64| query.iter().map(|it| it * gain).collect();
        match metric {
            Metric::L2 => Aim {
                point: self.point(query.to_vec()),
                offset: 0.0,
                gain: self.gain * self.gain,
            },
            Metric::Cosine => Aim {
                point: self.point(scaled(inverse(square.sqrt()))),
                offset: 0.0,
                gain: 2.0 * self.gain * self.gain,
            },
            Metric::Ip => {
                let own_gain = inverse(largest_magnitude(query));
                Aim {
                    point: self.rotated(scaled(own_gain)),
                    offset: 1.0 - product(query, &self.centre),
                    gain: 2.0 * self.gain * own_gain,
                }
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        heap_bytes(&self.centre) + heap_bytes(&self.factors)
    }

    /// A transform needs a power of two, so the transforms take turns at both ends.
    fn rotated(&self, mut numbers: Vec<f64>) -> Vec<f64> {
        let length = self.factors.len() / TRANSFORM_COUNT;
        for (turn, factors) in self.factors.chunks(length).enumerate() {
            let start = turn % 2 * (numbers.len() - length);
            hadamard(&mut numbers[start..][..length], factors);
        }
        numbers
    }
}

/// Returns a number below `count` that looks random, and depends only on the arguments.
pub(super) fn draw(turn: usize, count: usize) -> usize {
    (xxh3_64_with_seed(&(turn as u64).to_le_bytes(), count as u64) % count as u64) as usize
}

fn median(value: impl FnMut(usize) -> f64) -> f64 {
    let mut values: [f64; SAMPLE_COUNT] = std::array::from_fn(value);
    *values
        .select_nth_unstable_by(SAMPLE_COUNT / 2, f64::total_cmp)
        .1
}

fn inverse(number: f64) -> f64 {
    if number.is_normal() {
        1.0 / number
    } else {
        1.0
    }
}
