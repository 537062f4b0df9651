//! The register that an element belongs to, and the value that it asks for.

use super::sketch::{REGISTER_BITS, REGISTER_COUNT};

/// The seed that Redis hashes elements with.
const SEED: u64 = 0xadc8_3b19;

/// Returns the register of an element, and the place of the first 1 among the other bits of its hash. The more
/// different elements there were, the higher is the highest such place.
pub(super) fn register_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur(element, SEED);
    let index = hash as usize % REGISTER_COUNT;
    let rest = hash >> REGISTER_BITS | 1 << (u64::BITS - REGISTER_BITS);
    (index, rest.trailing_zeros() as u8 + 1)
}

/// MurmurHash2 for 64 bits (`MurmurHash64A`, by Austin Appleby), which reads numbers as little-endian.
pub(crate) fn murmur(bytes: &[u8], seed: u64) -> u64 {
    const MULTIPLIER: u64 = 0xc6a4_a793_5bd1_e995;
    const SHIFT: u32 = 47;
    let mut hash = seed ^ (bytes.len() as u64).wrapping_mul(MULTIPLIER);
    let (words, rest) = bytes.as_chunks::<8>();
    for word in words {
        let mut word = u64::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        word ^= word >> SHIFT;
        hash = (hash ^ word.wrapping_mul(MULTIPLIER)).wrapping_mul(MULTIPLIER);
    }
    if !rest.is_empty() {
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u64::from_le_bytes(last)).wrapping_mul(MULTIPLIER);
    }
    hash = (hash ^ hash >> SHIFT).wrapping_mul(MULTIPLIER);
    hash ^ hash >> SHIFT
}
