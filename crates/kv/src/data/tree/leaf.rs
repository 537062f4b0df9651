//! The limits on the size of a leaf.
//!
//! Splitting full leaves in half leaves them 69 % full on average after random insertions.
//! Splitting two neighbours into three raises that above 80 %. A leaf's allocation also grows in
//! small steps.
//!
//! The allocator's blocks come in four sizes for each power of two, so a leaf of a few large records
//! can leave a fifth of its block unused. A list or a stream fills each leaf once, at an end. Its
//! leaves may therefore be *wide*: they take further records until they fill a block.

use smallvec::SmallVec;

use super::layout::Layout;
use super::node::Child;
use super::record;
use super::strip::{Strip, size_class, sum_of};
use super::sum::Sum;

/// The allocation of a leaf of several elements has at most this many bytes, unless it is wide. Tests have smaller
/// leaves, so that few elements make a high tree.
pub(super) const LEAF_BYTES_MAX: usize = if cfg!(test) { 256 } else { 2048 };

/// The records of such a leaf have at most this many. The rest is the head of the strip and its reference counts.
pub(super) const LEAF_RECORDS_MAX: usize = LEAF_BYTES_MAX - HEAD_BYTES;

const HEAD_BYTES: usize = 32;

/// The limits of a wide leaf. A change copies a shared leaf, so wider ones would cost more than they save.
pub(super) const WIDE_RECORDS_MAX: usize = 4 * LEAF_BYTES_MAX - HEAD_BYTES;
const WIDE_COUNT_MAX: usize = 16;

/// Leaves that are fuller after a division are not worth it: they would be divided again soon.
const DIVIDED_RECORDS_MAX: usize = LEAF_RECORDS_MAX / 8 * 7;

/// Returns true if a leaf may hold `count` records of `bytes` in all.
#[inline]
pub(super) fn holds<L: Layout>(count: usize, bytes: usize) -> bool {
    bytes <= LEAF_RECORDS_MAX || count == 1 || may_be_wide::<L>(count, bytes)
}

#[inline]
pub(super) fn may_be_wide<L: Layout>(count: usize, bytes: usize) -> bool {
    L::HAS_BALES && count <= WIDE_COUNT_MAX && bytes <= WIDE_RECORDS_MAX
}

/// Returns true if a leaf that is filled in order takes one more record of `size` bytes.
#[inline]
pub(super) fn takes<L: Layout>(count: usize, bytes: usize, size: usize) -> bool {
    count == 0 || bytes + size <= LEAF_RECORDS_MAX || gains_by_widening::<L>(count, bytes, size)
}

/// Returns true if a leaf wastes over an eighth of its memory, and further records of `size` bytes would lower that share.
fn gains_by_widening<L: Layout>(count: usize, bytes: usize, size: usize) -> bool {
    let memory = |bytes| size_class(HEAD_BYTES + bytes) + size_of::<Child<L>>();
    let mut wider = (1..)
        .map(|more| (count + more, bytes + more * size))
        .take_while(|(count, bytes)| may_be_wide::<L>(*count, *bytes));
    memory(bytes) > bytes + bytes / 7
        && wider.any(|(_, wider)| memory(wider) * bytes < memory(bytes) * wider)
}

/// Returns the bytes of a leaf that is filled with records of `size` bytes.
pub(super) fn full_bytes<L: Layout>(size: usize) -> usize {
    let mut count = (LEAF_RECORDS_MAX / size).max(1);
    while takes::<L>(count, count * size, size) {
        count += 1;
    }
    count * size
}

/// Spreads the elements of overfull neighbouring leaves evenly over the same number of leaves, or
/// one more.
pub(super) fn divide<'a, L: Layout>(leaves: impl Iterator<Item = &'a Strip<L>>) -> Vec<Strip<L>> {
    let mut records = Vec::with_capacity(LEAF_BYTES_MAX * 3);
    // The sums of the records before each old boundary between leaves, and of all.
    let mut boundaries: SmallVec<Sum, 3> = SmallVec::from([Sum::default()]);
    let mut total = Sum::default();
    for leaf in leaves {
        records.extend_from_slice(leaf.records());
        total = total.join::<L::Order>(leaf.sum());
        boundaries.push(total);
    }
    let mut count = boundaries.len() - 1;
    if count == 1 || records.len() > count * DIVIDED_RECORDS_MAX {
        count += 1;
    }
    let mut divided = Vec::with_capacity(count + 1);
    let mut before = Sum::default();
    while before.bytes < records.len() {
        let goal = records.len() * (divided.len() + 1) / count;
        let end = end_of_leaf(&records, before.bytes, goal);
        let through = sum_before::<L>(&records, end, &boundaries);
        let sum = through.without_start::<L::Order>(before);
        divided.push(Strip::of_records(&[&records[before.bytes..end]], sum));
        before = through;
    }
    divided
}

/// Returns the end of a leaf that begins at `start`: the nearest to `goal` that its size allows.
fn end_of_leaf(records: &[u8], start: usize, goal: usize) -> usize {
    let mut end = start;
    for record in record::each(&records[start..]) {
        let size = record::size(record.len());
        if end > start && (end + size / 2 > goal || end + size - start > LEAF_RECORDS_MAX) {
            break;
        }
        end += size;
    }
    end
}

/// Returns the sum of the records before `end`. Hashes only those up to the nearest boundary.
fn sum_before<L: Layout>(records: &[u8], end: usize, boundaries: &[Sum]) -> Sum {
    let nearest = boundaries.iter().min_by_key(|it| it.bytes.abs_diff(end));
    let nearest = *nearest.expect("the start is a boundary");
    match nearest.bytes <= end {
        true => nearest.join::<L::Order>(sum_of::<L>(&records[nearest.bytes..end])),
        false => nearest.without_end::<L::Order>(sum_of::<L>(&records[end..nearest.bytes])),
    }
}
