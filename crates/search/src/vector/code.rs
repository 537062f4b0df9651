//! Vectors that are rounded to small integers, with a bound on what the rounding has changed.

use super::kernels::{largest_magnitude, product, round};

/// The largest magnitude in a stored code.
const BYTE_MAX: usize = i8::MAX as usize;
/// Each error grows by this share of its vector's length. That covers all rounding of floats.
const FLOAT_ERROR: f64 = 1e-6;
/// A vector whose elements are all below this magnitude gets the code of zero.
const MAGNITUDE_MIN: f64 = 1e-280;
/// A query's error grows by this much. That covers such vectors, and squares that vanish.
const UNDERFLOW_ERROR: f64 = 1e-150;

/// The numbers that go with the bytes of a stored code. The vector is about `scale` times those.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Code {
    scale: f64,
    /// The sum of the squares of the bytes.
    square: u32,
    /// In units of `scale`.
    error: f32,
}

impl Code {
    /// Writes the bytes. With `normalizes`, the code stands for the vector's direction.
    pub(super) fn new(numbers: &[f64], normalizes: bool, bytes: &mut [i8]) -> Code {
        let rounded = Rounded::new(numbers, normalizes, BYTE_MAX);
        for (byte, integer) in bytes.iter_mut().zip(rounded.integers) {
            *byte = integer as i8;
        }
        Code {
            scale: rounded.scale,
            square: rounded.square as u32,
            error: rounded.error as f32,
        }
    }

    /// Returns the length of the rounded vector.
    #[inline]
    pub(super) fn length(&self) -> f64 {
        self.scale * f64::from(self.square).sqrt()
    }

    /// Returns a bound on the Euclidean distance between the vector and the rounded one.
    #[inline]
    pub(super) fn error(&self) -> f64 {
        self.scale * f64::from(self.error)
    }

    /// Returns the rounded vector.
    pub(super) fn numbers(&self, bytes: &[i8]) -> Vec<f64> {
        bytes.iter().map(|&it| self.scale * f64::from(it)).collect()
    }
}

/// The code of a query. It has up to 16 bits an element, so it adds little to the error.
#[derive(Debug)]
pub(super) struct QueryCode {
    pub(super) integers: Vec<i16>,
    scale: f64,
    /// As [`Code::length`].
    pub(super) length: f64,
    /// As [`Code::error`].
    pub(super) error: f64,
}

impl QueryCode {
    pub(super) fn new(numbers: &[f64], normalizes: bool) -> QueryCode {
        // The product with a stored code must fit an i32.
        let integer_max = (i32::MAX as usize / BYTE_MAX / numbers.len()).min(i16::MAX as usize);
        let Rounded {
            integers,
            scale,
            square,
            error,
        } = Rounded::new(numbers, normalizes, integer_max);
        QueryCode {
            integers,
            scale,
            length: scale * square.sqrt(),
            error: scale * error + UNDERFLOW_ERROR,
        }
    }

    /// Returns the inner product of the rounded vectors, from that of their integers.
    #[inline]
    pub(super) fn product(&self, code: &Code, code_product: i32) -> f64 {
        self.scale * code.scale * f64::from(code_product)
    }

    /// Returns the square of the Euclidean distance between the rounded vectors.
    #[inline]
    pub(super) fn squared_gap(&self, code: &Code, code_product: i32) -> f64 {
        let squares = self.length * self.length + code.scale * code.scale * f64::from(code.square);
        (squares - 2.0 * self.product(code, code_product)).max(0.0)
    }
}

struct Rounded {
    integers: Vec<i16>,
    scale: f64,
    square: f64,
    /// In units of `scale`.
    error: f64,
}

impl Rounded {
    fn new(numbers: &[f64], normalizes: bool, integer_max: usize) -> Rounded {
        let mut integers = vec![0; numbers.len()];
        let largest = largest_magnitude(numbers);
        if largest < MAGNITUDE_MIN {
            return Rounded {
                integers,
                scale: 0.0,
                square: 0.0,
                error: 0.0,
            };
        }
        let gain = integer_max as f64 / largest;
        let (square, error_square) = round(numbers, gain, &mut integers);
        let divisor = match normalizes {
            true => product(numbers, numbers).sqrt(),
            false => 1.0,
        };
        let error = error_square.sqrt() + FLOAT_ERROR * square.sqrt();
        Rounded {
            integers,
            scale: 1.0 / (gain * divisor),
            square,
            error,
        }
    }
}
