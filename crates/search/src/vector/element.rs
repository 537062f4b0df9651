//! The types of a vector's elements, and their blobs.

use half::{bf16, f16};

use crate::Error;

/// The largest magnitude of an element. No distance between such vectors overflows.
const MAGNITUDE_MAX: f64 = 1e150;

/// The type of a vector's elements. A blob holds them in little-endian order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElementType {
    Float32,
    Float64,
    Float16,
    BFloat16,
    Int8,
    Uint8,
}

impl ElementType {
    pub const ALL: [ElementType; 6] = [
        ElementType::Float32,
        ElementType::Float64,
        ElementType::Float16,
        ElementType::BFloat16,
        ElementType::Int8,
        ElementType::Uint8,
    ];

    pub fn parse(name: &[u8]) -> Option<ElementType> {
        (Self::ALL.into_iter()).find(|it| name.eq_ignore_ascii_case(it.name().as_bytes()))
    }

    pub fn name(self) -> &'static str {
        match self {
            ElementType::Float32 => "FLOAT32",
            ElementType::Float64 => "FLOAT64",
            ElementType::Float16 => "FLOAT16",
            ElementType::BFloat16 => "BFLOAT16",
            ElementType::Int8 => "INT8",
            ElementType::Uint8 => "UINT8",
        }
    }

    /// Returns the bytes of one element.
    pub fn size(self) -> usize {
        match self {
            ElementType::Float64 => 8,
            ElementType::Float32 => 4,
            ElementType::Float16 | ElementType::BFloat16 => 2,
            ElementType::Int8 | ElementType::Uint8 => 1,
        }
    }

    /// Appends a number of a JSON array to a blob. A float is rounded, and may become infinite.
    ///
    /// # Errors
    /// Fails if this is a type of integers that does not hold the number.
    pub fn push(self, number: f64, blob: &mut Vec<u8>) -> Result<(), Error> {
        // `half` rounds an f64 differently on some processors, and an f32 alike on all.
        let single = number as f32;
        match self {
            ElementType::Float32 => blob.extend(single.to_le_bytes()),
            ElementType::Float64 => blob.extend(number.to_le_bytes()),
            ElementType::Float16 => blob.extend(f16::from_f32(single).to_le_bytes()),
            ElementType::BFloat16 => blob.extend(bf16::from_f32(single).to_le_bytes()),
            ElementType::Int8 if f64::from(number as i8) == number => blob.push(number as i8 as u8),
            ElementType::Uint8 if f64::from(number as u8) == number => blob.push(number as u8),
            ElementType::Int8 | ElementType::Uint8 => {
                let name = self.name();
                return Err(Error::invalid(format!(
                    "Invalid vector element: {number:?} is no {name}"
                )));
            }
        }
        Ok(())
    }

    /// Checks that a blob is one vector, with elements that have distances.
    ///
    /// # Errors
    /// Fails if the size is wrong, or an element is NaN, infinite or above 1e150 in magnitude.
    pub fn check(self, blob: &[u8], dimension: usize) -> Result<(), Error> {
        let expected = dimension.saturating_mul(self.size());
        if blob.len() != expected {
            return Err(Error::invalid(format!(
                "Could not add vector with blob size {} (expected size {expected})",
                blob.len()
            )));
        }
        let mut numbers = [0.0; 64];
        for piece in blob.chunks(numbers.len() * self.size()) {
            self.decode(piece, &mut numbers);
            if !(numbers.iter()).fold(true, |all, it| all & (it.abs() <= MAGNITUDE_MAX)) {
                return Err(Error::invalid(
                    "Invalid vector element: it is NaN, infinite or above 1e150 in magnitude",
                ));
            }
        }
        Ok(())
    }

    /// Writes the blob's elements to the start of `numbers`, without loss.
    #[inline(always)]
    pub(super) fn decode(self, blob: &[u8], numbers: &mut [f64]) {
        #[inline(always)]
        fn each<const N: usize>(blob: &[u8], numbers: &mut [f64], read: impl Fn([u8; N]) -> f64) {
            for (number, bytes) in numbers.iter_mut().zip(blob.as_chunks().0) {
                *number = read(*bytes);
            }
        }
        match self {
            ElementType::Float32 => each(blob, numbers, |it| f32::from_le_bytes(it).into()),
            ElementType::Float64 => each(blob, numbers, f64::from_le_bytes),
            ElementType::Float16 => each(blob, numbers, |it| f16::from_le_bytes(it).into()),
            ElementType::BFloat16 => each(blob, numbers, |it| bf16::from_le_bytes(it).into()),
            ElementType::Int8 => each(blob, numbers, |it| i8::from_le_bytes(it).into()),
            ElementType::Uint8 => each(blob, numbers, |it| u8::from_le_bytes(it).into()),
        }
    }
}
