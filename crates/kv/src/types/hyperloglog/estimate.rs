//! The estimate of how many different elements there were.
//!
//! It is that of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017), as Redis
//! computes it: sums, products and square roots, which are the same on every platform.

use multiversion::multiversion;

use super::sketch::{PASS_STEPS, REGISTER_BITS, REGISTER_COUNT, Registers};
use crate::work::meter;

/// 1 / (2 ln 2)
const ALPHA: f64 = 0.721_347_520_444_481_7;

/// The highest value that an element gives a register.
const VALUE_MAX: usize = (u64::BITS - REGISTER_BITS) as usize + 1;

/// Estimates the number of different elements.
pub(super) fn estimate(registers: &Registers) -> i64 {
    meter::charge(PASS_STEPS);
    let counts = histogram(registers);
    let all = REGISTER_COUNT as f64;
    let mut sum = all * tau((all - f64::from(counts[VALUE_MAX])) / all);
    for count in counts[1..VALUE_MAX].iter().rev() {
        sum = (sum + f64::from(*count)) * 0.5;
    }
    sum += all * sigma(f64::from(counts[0]) / all);
    match ALPHA * all * all / sum {
        // All registers are as high as they can be. Redis replies so.
        estimate if estimate.is_infinite() => i64::MIN,
        estimate => estimate.round() as i64,
    }
}

/// Counts the registers of each value.
///
/// Only about twenty values occur. A pass of vector instructions for each is faster than one pass
/// that increments counters in memory.
#[multiversion(targets("x86_64+avx2"))]
fn histogram(registers: &Registers) -> [u32; 64] {
    /// A column has so few registers that a byte can count them.
    const COLUMN_COUNT: usize = REGISTER_COUNT / 128;
    let (mut least, mut greatest) = (u8::MAX, 0);
    for value in registers {
        (least, greatest) = (least.min(*value), greatest.max(*value));
    }
    let mut counts = [0; 64];
    for value in least..=greatest {
        let mut columns = [0_u8; COLUMN_COUNT];
        for row in registers.as_chunks::<COLUMN_COUNT>().0 {
            for (count, register) in columns.iter_mut().zip(row) {
                *count = count.wrapping_add(u8::from(*register == value));
            }
        }
        for count in columns {
            counts[usize::from(value)] += u32::from(count);
        }
    }
    counts
}

/// The correction for registers that are 0.
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut factor, mut sum) = (1.0, x);
    loop {
        x *= x;
        let before = sum;
        sum += x * factor;
        factor += factor;
        if sum == before {
            return sum;
        }
    }
}

/// The correction for registers that have the highest value.
fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut factor, mut sum) = (1.0, 1.0 - x);
    loop {
        x = x.sqrt();
        let before = sum;
        factor *= 0.5;
        sum -= (1.0 - x) * (1.0 - x) * factor;
        if sum == before {
            return sum / 3.0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_histogram_counts_every_register() {
        for (least, width) in [(0, 1), (63, 1), (0, 64), (5, 2), (30, 19)] {
            let registers = std::array::from_fn(|at| least + (at * at / 7 % width) as u8);
            let mut expected = [0; 64];
            for value in registers {
                expected[usize::from(value)] += 1;
            }
            assert_eq!(histogram(&registers), expected);
        }
    }
}
