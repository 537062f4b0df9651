//! The estimate of how many different elements there were.
//!
//! It is that of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017), as Redis
//! computes it: sums, products and square roots, which are the same on every platform.

use super::sketch::{PASS_STEPS, REGISTER_BITS, REGISTER_COUNT, Registers};
use crate::work::meter;

/// 1 / (2 ln 2)
const ALPHA: f64 = 0.721_347_520_444_481_7;

/// The highest value that an element gives a register.
const VALUE_MAX: usize = (u64::BITS - REGISTER_BITS) as usize + 1;

/// Estimates the number of different elements.
pub(super) fn estimate(registers: &Registers) -> i64 {
    meter::charge(PASS_STEPS);
    let mut counts = [0_u32; 64];
    for value in registers {
        counts[usize::from(value % 64)] += 1;
    }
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
