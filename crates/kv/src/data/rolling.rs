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
        let mut last = [0; 16];
        last[..rest.len()].copy_from_slice(rest);
        let both = u128::from_le_bytes(last);
        hash = mix(both as u64 ^ SEEDS[2], (both >> 64) as u64 ^ hash);
    }
    mix(hash ^ SEEDS[3], SEEDS[0])
}

#[inline]
pub(crate) fn mix(left: u64, right: u64) -> u64 {
    let product = u128::from(left) * u128::from(right);
    product as u64 ^ (product >> 64) as u64
}
