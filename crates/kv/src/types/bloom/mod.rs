//! The commands on Bloom filters, with the replies of RedisBloom 8.8.

mod add;
mod chunks;
mod options;
mod read;
mod rows;

use crate::data::values::bloom::ItemHash;
use crate::types::hyperloglog::murmur;
use crate::work::meter;

pub(crate) use self::rows::ROWS;

const NOT_FOUND: &str = "ERR not found";

pub(crate) const TOO_LARGE: &str =
    "ERR the filter would exceed 512 MiB, so this was not stored; use several smaller filters";

/// Hashes an item as RedisBloom does.
fn hash(item: &[u8]) -> ItemHash {
    const SEED: u64 = 0xc6a4_a793_5bd1_e995;
    const BYTES_PER_STEP: usize = 32;
    meter::charge(1 + item.len() / BYTES_PER_STEP);
    let first = murmur(item, SEED);
    let stride = murmur(item, first);
    ItemHash { first, stride }
}
