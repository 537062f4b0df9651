//! The limits on the size of a leaf.
//!
//! Splitting full leaves in half leaves them 69 % full on average after random insertions.
//! Splitting two neighbours into three raises that above 80 %. A leaf's allocation also grows in
//! small steps.

use smallvec::{SmallVec, smallvec};

use super::layout::Layout;
use super::record;
use super::strip::{Strip, sum_of};
use super::sum::Sum;

/// The allocation of a leaf of several elements has at most this many bytes. Tests have smaller leaves, so that few
/// elements make a high tree.
pub(super) const LEAF_BYTES_MAX: usize = if cfg!(test) { 256 } else { 2048 };

/// The records of such a leaf have at most this many. The rest is the head of the strip and its reference counts.
pub(super) const LEAF_RECORDS_MAX: usize = LEAF_BYTES_MAX - 32;

/// Leaves that are fuller after a division are not worth it: they would be divided again soon.
const DIVIDED_RECORDS_MAX: usize = LEAF_RECORDS_MAX / 8 * 7;

/// Spreads the elements of overfull neighbouring leaves evenly over the same number of leaves, or
/// one more.
pub(super) fn divide<'a, L: Layout>(leaves: impl Iterator<Item = &'a Strip<L>>) -> Vec<Strip<L>> {
    let mut records = Vec::with_capacity(LEAF_BYTES_MAX * 3);
    // The sums of the records before each old boundary between leaves, and of all.
    let mut boundaries: SmallVec<[Sum; 3]> = smallvec![Sum::default()];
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
