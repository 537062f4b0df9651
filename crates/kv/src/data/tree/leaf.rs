//! The limits on the size of a leaf.
//!
//! Splitting full leaves in half leaves them 69 % full on average after random insertions.
//! Splitting two neighbours into three raises that above 80 %. A leaf's allocation also grows in
//! small steps.

use super::layout::Layout;
use super::record;
use super::strip::Strip;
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
    let mut count = 0;
    for leaf in leaves {
        records.extend_from_slice(leaf.records());
        count += 1;
    }
    if count == 1 || records.len() > count * DIVIDED_RECORDS_MAX {
        count += 1;
    }
    let mut divided = Vec::with_capacity(count + 1);
    let (mut start, mut end, mut sum) = (0, 0, Sum::default());
    while let Some((record, _)) = record::split_first(&records[end..]) {
        let size = record::size(record.len());
        let goal = records.len() * (divided.len() + 1) / count;
        if sum.count > 0 && (end + size / 2 > goal || end + size - start > LEAF_RECORDS_MAX) {
            divided.push(Strip::of_records(&[&records[start..end]], sum));
            (start, sum) = (end, Sum::default());
        }
        sum = sum.join::<L::Order>(Sum::of_record(record));
        end += size;
    }
    divided.push(Strip::of_records(&[&records[start..]], sum));
    divided
}
