//! Places and compares the members of hashes, sets and sorted sets.

use crate::data::rolling;
use crate::work::meter;

/// The hash by which large hashes, sets and sorted sets order their members. It is part of the state: cursors
/// name it, and replies come in its order.
pub(crate) fn member_hash(member: &[u8]) -> u32 {
    charge_hash(member);
    (rolling::of_bytes(rolling::SEEDS[3], member) >> 32) as u32
}

/// Charges for hashing a member. The log fixes that the removal of a member pays this twice.
pub(crate) fn charge_hash(member: &[u8]) {
    meter::charge(member.len() / meter::READ_BYTES_PER_STEP);
}

/// Compares two members in a search through a small collection. Members often share their length and a prefix,
/// so the last byte spares most calls of `memcmp`.
#[inline]
pub(crate) fn is_same_member(left: &[u8], right: &[u8]) -> bool {
    left.last() == right.last() && left == right
}
