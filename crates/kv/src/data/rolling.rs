//! An incrementally updated hash of the data, for comparing running replicas.
//!
//! It is the sum of the entries' hashes, so a change only rehashes the old and the new entry. It
//! detects a replica that applies an entry differently, or memory that fails during a write. It is
//! not cryptographic.
//!
//! Each type defines its [`DataType::rolling_hash`](crate::data::DataType::rolling_hash).
//! [`Store::state_hash`](crate::Store::state_hash) reads all data and finds the remaining
//! differences.

/// Odd numbers without a pattern: the digits of pi.
pub(crate) const SEEDS: [u64; 4] = [
    0x243f_6a88_85a3_08d3,
    0x1319_8a2e_0370_7345,
    0xa409_3822_299f_31d1,
    0x082e_fa98_ec4e_6c89,
];

/// The hash of all databases, from the sums and numbers of entries of each.
pub(crate) fn of_all(databases: impl Iterator<Item = (u64, usize)>) -> u64 {
    databases.fold(SEEDS[0], |hash, (sum, count)| {
        mix(mix(hash ^ sum, SEEDS[1]) ^ count as u64, SEEDS[2])
    })
}

/// Hashes 16 bytes at a time by multiplying and folding, like wyhash.
#[inline]
pub(crate) fn of_bytes(seed: u64, bytes: &[u8]) -> u64 {
    let mut hash = seed ^ bytes.len() as u64;
    let (pairs, rest) = bytes.as_chunks::<16>();
    for pair in pairs {
        let both = u128::from_le_bytes(*pair);
        hash = mix(both as u64 ^ SEEDS[1], (both >> 64) as u64 ^ hash);
    }
    if !rest.is_empty() {
        let (low, high) = padded_words(rest);
        hash = mix(low ^ SEEDS[2], high ^ hash);
    }
    mix(hash ^ SEEDS[3], SEEDS[0])
}

/// Reads up to 15 bytes as two little-endian words, padded with zeros. A few overlapping loads are
/// faster than a copy of variable length.
#[inline]
pub(crate) fn padded_words(bytes: &[u8]) -> (u64, u64) {
    let length = bytes.len();
    if let (Some(first), Some(last)) = (bytes.first_chunk(), bytes.last_chunk()) {
        let high = (u64::from_le_bytes(*last) >> 8) >> (8 * (15 - length));
        (u64::from_le_bytes(*first), high)
    } else if let (Some(first), Some(last)) = (bytes.first_chunk(), bytes.last_chunk()) {
        let [first, last] = [first, last].map(|it| u64::from(u32::from_le_bytes(*it)));
        (first | last << (8 * (length - 4)), 0)
    } else if length == 0 {
        (0, 0)
    } else {
        let placed = |index: usize| u64::from(bytes[index]) << (8 * index);
        (placed(0) | placed(length / 2) | placed(length - 1), 0)
    }
}

#[inline]
pub(crate) fn mix(left: u64, right: u64) -> u64 {
    let product = u128::from(left) * u128::from(right);
    product as u64 ^ (product >> 64) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_end_is_padded_with_zeros() {
        for length in 0..16 {
            let mut padded = [0; 16];
            padded[..length].copy_from_slice(&Vec::from_iter(0xf0..=0xff)[..length]);
            let both = u128::from_le_bytes(padded);
            let words = (both as u64, (both >> 64) as u64);
            assert_eq!(padded_words(&padded[..length]), words, "{length}");
        }
    }
}
