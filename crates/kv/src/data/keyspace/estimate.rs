//! Estimates the allocations of a keyspace from samples, so that no write has to count them.

use super::super::count::entry_bytes;
use super::super::values::{Value, ValueRef};
use super::Keyspace;
use super::key::INLINE_BYTES_MAX;

/// The most segments that are measured, and about the most entries.
const SAMPLES_MAX: usize = 256;

/// The largest collection that is taken for one allocation. The nodes of a tree fill their blocks.
const ONE_BLOCK_BYTES_MAX: usize = 4 << 10;

/// The same for a string.
const STRING_BLOCK_BYTES_MAX: usize = 65 << 10;

impl Keyspace {
    /// Returns the bytes of all allocations. Shared values and zeros count in full.
    pub(crate) fn estimated_bytes(&self) -> u64 {
        let stride = self.directory.len().div_ceil(SAMPLES_MAX);
        let entries_max = SAMPLES_MAX * stride / self.directory.len();
        let (mut arrays, mut values) = (Ratio::default(), Ratio::default());
        for segment in self.directory.segments().step_by(stride) {
            arrays.add(segment.allocated_bytes(), segment.len() as u64);
            for rank in (0..segment.len()).step_by(segment.len() / entries_max + 1) {
                let entry = segment.entry(rank);
                if !matches!(entry.value, ValueRef::Packed(_)) {
                    let (baled_bytes, _) = entry.value.baled_and_loose_bytes();
                    values.add(
                        whole_bytes(entry.key, entry.value),
                        entry_bytes(entry) - baled_bytes as u64,
                    );
                }
            }
        }
        self.directory.allocated_bytes() as u64
            + arrays.scale(self.key_count as u64)
            + values.scale(self.count().whole_bytes - self.count().baled_bytes)
            // The system database has parsed forms beside its records.
            + u64::from(!self.packs()) * self.count().overhead_bytes
    }
}

/// The bytes that a sample takes, and its share of a known total.
#[derive(Default)]
struct Ratio {
    bytes: u128,
    share: u128,
}

impl Ratio {
    fn add(&mut self, bytes: usize, share: u64) {
        self.bytes += bytes as u128;
        self.share += u128::from(share);
    }

    fn scale(&self, total: u64) -> u64 {
        let bytes = (self.bytes * u128::from(total)).checked_div(self.share);
        bytes.map_or(total, |bytes| bytes as u64)
    }
}

fn whole_bytes(name: &[u8], value: ValueRef<'_>) -> usize {
    let name_bytes = match name.len() {
        ..=INLINE_BYTES_MAX => 0,
        length => block_bytes(length),
    };
    name_bytes
        + match (value, value.heap_bytes()) {
            (ValueRef::Whole(Value::String(_)), bytes @ ..=STRING_BLOCK_BYTES_MAX)
            | (_, bytes @ ..=ONE_BLOCK_BYTES_MAX) => block_bytes(bytes),
            (_, bytes) => bytes,
        }
}

/// Rounds a size up as an allocator does, which has four sizes for each power of two.
fn block_bytes(bytes: usize) -> usize {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(16))
}
