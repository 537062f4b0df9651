//! Hash sums of sequences of elements.
//!
//! The sum of a sequence is a polynomial: the hash of its first element, plus [`Order::BASE`] times that
//! of the second, plus the base squared times that of the third, and so on, modulo 2^64. Two sums can be
//! joined, and a part can be exchanged, without looking at the other elements. So the sum of a collection
//! never depends on how its elements are spread over leaves.
//!
//! With the base 1 this is a plain sum, which does not depend on the order of the elements. That is enough
//! where the order follows from the elements.

use crate::data::rolling;

/// The order of the elements of a collection.
pub trait Order: 'static {
    /// The base of the polynomial. Odd, so that it has an inverse.
    const BASE: u64;
}

/// The caller chooses each element's position, as in lists and small collections.
#[derive(Debug)]
pub enum ByPlace {}

/// The key of an element says where it belongs.
#[derive(Debug)]
pub enum ByKey {}

impl Order for ByPlace {
    const BASE: u64 = 0x9e37_79b9_7f4a_7c15;
}

impl Order for ByKey {
    const BASE: u64 = 1;
}

/// The number of elements in a sequence, their size and their hash.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Sum {
    pub(super) count: usize,
    /// The bytes of the records, with their lengths. Not kept for [`Change::before`].
    pub(super) bytes: usize,
    pub(super) hash: u64,
}

impl Sum {
    /// The sum of one element.
    #[inline]
    pub(super) fn of_record(record: &[u8]) -> Self {
        Sum {
            count: 1,
            bytes: super::record::size(record.len()),
            hash: rolling::of_bytes(ByPlace::BASE, record),
        }
    }

    /// Returns the sum of this sequence followed by `next`.
    #[inline]
    pub(super) fn join<O: Order>(self, next: Sum) -> Sum {
        Sum {
            count: self.count + next.count,
            bytes: self.bytes + next.bytes,
            hash: self
                .hash
                .wrapping_add(power::<O>(self.count).wrapping_mul(next.hash)),
        }
    }

    /// Returns the sum of this sequence without its prefix `start`.
    #[inline]
    pub(super) fn without_start<O: Order>(self, start: Sum) -> Sum {
        let rest = self.hash.wrapping_sub(start.hash);
        Sum {
            count: self.count - start.count,
            bytes: self.bytes - start.bytes,
            hash: rest.wrapping_mul(inverse_power::<O>(start.count)),
        }
    }

    /// Returns the sum of this sequence without its suffix `end`.
    #[inline]
    pub(super) fn without_end<O: Order>(self, end: Sum) -> Sum {
        let count = self.count - end.count;
        Sum {
            count,
            bytes: self.bytes - end.bytes,
            hash: self
                .hash
                .wrapping_sub(power::<O>(count).wrapping_mul(end.hash)),
        }
    }
}

/// The replacement of some neighbouring elements by others.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Change {
    /// The elements before the place of the change.
    pub(super) before: Sum,
    pub(super) removed: Sum,
    pub(super) added: Sum,
}

impl Change {
    /// Creates a change at `index`. The caller must set `added`.
    /// `sum_before` is called for the hash of the elements before only if it is needed: not at either end of the
    /// sequence, and not if the later elements keep their indexes.
    #[inline]
    pub(super) fn new<O: Order>(
        total: Sum,
        index: usize,
        removed: Sum,
        added_count: usize,
        sum_before: impl FnOnce() -> u64,
    ) -> Self {
        let hash = if O::BASE == 1 || index == 0 || removed.count == added_count {
            0
        } else if index + removed.count == total.count {
            total.without_end::<O>(removed).hash
        } else {
            sum_before()
        };
        Change {
            before: Sum {
                count: index,
                bytes: 0,
                hash,
            },
            removed,
            added: Sum::default(),
        }
    }

    /// The sum of a sequence after the change.
    #[inline]
    pub(super) fn apply<O: Order>(&self, total: Sum) -> Sum {
        let place = power::<O>(self.before.count);
        let removed = place.wrapping_mul(self.removed.hash);
        let behind = total
            .hash
            .wrapping_sub(self.before.hash)
            .wrapping_sub(removed);
        let behind = if self.added.count >= self.removed.count {
            behind.wrapping_mul(power::<O>(self.added.count - self.removed.count))
        } else {
            behind.wrapping_mul(inverse_power::<O>(self.removed.count - self.added.count))
        };
        Sum {
            count: total.count - self.removed.count + self.added.count,
            bytes: total.bytes - self.removed.bytes + self.added.bytes,
            hash: self
                .before
                .hash
                .wrapping_add(place.wrapping_mul(self.added.hash))
                .wrapping_add(behind),
        }
    }
}

/// `BASE` to the power of `exponent`.
#[inline]
fn power<O: Order>(exponent: usize) -> u64 {
    const POWERS: Powers = powers(ByPlace::BASE);
    look_up::<O>(&POWERS, exponent)
}

/// The inverse of `BASE` to the power of `exponent`.
#[inline]
fn inverse_power<O: Order>(exponent: usize) -> u64 {
    const POWERS: Powers = powers(inverse(ByPlace::BASE));
    look_up::<O>(&POWERS, exponent)
}

#[inline]
fn look_up<O: Order>(powers: &'static Powers, mut exponent: usize) -> u64 {
    let mut power: u64 = 1;
    if O::BASE == 1 {
        return power;
    }
    for digits in powers {
        if exponent == 0 {
            break;
        }
        power = power.wrapping_mul(digits[exponent % 16]);
        exponent /= 16;
    }
    power
}

/// The powers of a base for each value of each hexadecimal digit of an exponent.
type Powers = [[u64; 16]; 16];

const fn powers(base: u64) -> Powers {
    let mut powers = [[1u64; 16]; 16];
    let (mut place, mut step) = (0, base);
    while place < 16 {
        let mut digit = 1;
        while digit < 16 {
            powers[place][digit] = powers[place][digit - 1].wrapping_mul(step);
            digit += 1;
        }
        step = powers[place][15].wrapping_mul(step);
        place += 1;
    }
    powers
}

/// The inverse of an odd number modulo 2^64, by Newton's method: each step doubles the bits that are right.
const fn inverse(odd: u64) -> u64 {
    let mut inverse = odd;
    let mut step = 0;
    while step < 6 {
        inverse = inverse.wrapping_mul(2u64.wrapping_sub(odd.wrapping_mul(inverse)));
        step += 1;
    }
    inverse
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn powers_are_products_of_the_base() {
        let mut expected: u64 = 1;
        for exponent in 0..1_000 {
            assert_eq!(power::<ByPlace>(exponent), expected);
            let inverse = inverse_power::<ByPlace>(exponent);
            assert_eq!(inverse.wrapping_mul(expected), 1);
            expected = expected.wrapping_mul(ByPlace::BASE);
        }
        let large = power::<ByPlace>(1 << 40).wrapping_mul(power::<ByPlace>(12_345));
        assert_eq!(power::<ByPlace>((1 << 40) + 12_345), large);
        assert_eq!(power::<ByKey>(12_345), 1);
    }
}
