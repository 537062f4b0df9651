//! The distances that queries report, and their bounds from codes.

use super::code::{Code, QueryCode};
use super::element::ElementType;
use super::kernels::{largest_magnitude, product, squared_gap};
use super::shape::{Metric, Shape};

/// Covers the rounding of "one minus" to an f32.
const ONE_ERROR: f64 = 2e-7;

/// An interval that contains a distance.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) lower: f64,
    pub(super) upper: f64,
}

/// A query's vector, in the forms that measure distances from it.
#[derive(Debug)]
pub(super) struct Ruler {
    shape: Shape,
    pub(super) numbers: Vec<f64>,
    /// The square of the length of `numbers`.
    pub(super) square: f64,
    pub(super) code: QueryCode,
    other: Vec<f64>,
}

impl Ruler {
    /// The blob has passed [`ElementType::check`].
    pub(super) fn new(shape: Shape, blob: &[u8]) -> Ruler {
        let mut numbers = vec![0.0; shape.width()];
        decode(shape, blob, &mut numbers);
        Ruler {
            shape,
            square: product(&numbers, &numbers),
            code: QueryCode::new(&numbers, shape.metric == Metric::Cosine),
            other: vec![0.0; numbers.len()],
            numbers,
        }
    }

    pub(super) fn distance(&mut self, blob: &[u8]) -> f64 {
        decode(self.shape, blob, &mut self.other);
        let (query, other) = (&self.numbers, &self.other);
        let distance = match self.shape.metric {
            Metric::L2 => squared_gap(query, other),
            Metric::Ip => 1.0 - product(query, other),
            Metric::Cosine => match (self.square * product(other, other)).sqrt() {
                0.0 => 1.0,
                lengths => (1.0 - product(query, other) / lengths).clamp(0.0, 2.0),
            },
        };
        self.rounded(distance)
    }

    /// Rounds a distance to an f32, as RediSearch does, unless that type lacks the range.
    pub(super) fn rounded(&self, distance: f64) -> f64 {
        let single = distance as f32;
        match self.shape.element_type != ElementType::Float64 && single.is_normal() {
            true => single.into(),
            false => distance,
        }
    }

    /// Returns the bounds of [`Ruler::distance`] for every vector that has this code.
    #[inline]
    pub(super) fn bounds(&self, code: &Code, code_product: i32) -> Bounds {
        let query = &self.code;
        if self.shape.metric == Metric::L2 {
            // The triangle inequality.
            let gap = query.squared_gap(code, code_product).sqrt();
            let error = query.error + code.error();
            let (lower, upper) = ((gap - error).max(0.0), gap + error);
            return Bounds {
                lower: lower * lower,
                upper: upper * upper,
            };
        }
        // The Cauchy-Schwarz inequality, for each of the two rounding errors.
        let error =
            (query.length + query.error) * code.error() + query.error * code.length() + ONE_ERROR;
        let distance = 1.0 - query.product(code, code_product);
        Bounds {
            lower: distance - error,
            upper: distance + error,
        }
    }
}

/// Decodes a blob. For a cosine, it may change the vector's length, so that no product of two
/// squares overflows or vanishes.
pub(super) fn decode(shape: Shape, blob: &[u8], numbers: &mut [f64]) {
    shape.element_type.decode(blob, numbers);
    if (shape.metric, shape.element_type) == (Metric::Cosine, ElementType::Float64) {
        let largest = largest_magnitude(numbers);
        if largest > 0.0 && !(1e-60..1e60).contains(&largest) {
            numbers.iter_mut().for_each(|it| *it /= largest);
        }
    }
}
