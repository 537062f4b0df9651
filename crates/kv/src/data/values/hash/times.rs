//! The times at which fields expire.
//!
//! A snapshot does not record whether they are in a strip or in trees. So they make their own charges.

use crate::data::defrag::defrag_fields;
use crate::data::tree::{MemberScores, Tree};
use crate::data::values::member::member_hash;
use crate::data::values::{DataType, ZSetValue};
use crate::data::{Garbage, Pool, rolling};
use crate::work::meter;

/// The last time at which a field may expire, in milliseconds since the epoch: that of Redis. Numbers up to here
/// are exact as scores.
pub(crate) const TIME_MAX: u64 = (1 << 46) - 1;

/// Times of more bytes do not fit into a small sorted set.
const FEW_BYTES_MAX: usize = 10_000;

/// The steps of changing a time in both trees.
const CHANGE_STEPS: usize = 30;

/// Fields with the times at which they expire, ordered by (time, field).
#[derive(Clone, Debug, Default)]
pub(super) struct Times {
    /// The fields; their scores are the times.
    fields: ZSetValue,
    /// The sum of the hashes of all fields with their times.
    sum: u64,
}

impl Times {
    /// Times of fields that are in the order of their hashes. Each is at most [`TIME_MAX`].
    pub(super) fn of_hashed(fields: Tree<MemberScores>, pool: &mut Pool) -> Times {
        let times = || fields.iter().map(|((_, field), time)| (field, time));
        let hashes = times().map(|(field, time)| hash(field, time as u64));
        Times {
            sum: hashes.fold(0, u64::wrapping_add),
            fields: match fields.packed_bytes() <= FEW_BYTES_MAX {
                true => ZSetValue::of_members(times()),
                false => ZSetValue::of_hashed(fields, pool),
            },
        }
    }

    /// The number of fields that expire.
    pub(crate) fn len(&self) -> usize {
        self.fields.len()
    }

    /// The time at which a field expires.
    pub(crate) fn of(&self, field: &[u8]) -> Option<u64> {
        self.look(field.len(), |fields| fields.score(field))
            .map(|time| time as u64)
    }

    pub(crate) fn set(&mut self, field: &[u8], time: u64) {
        let before = self.change(field, |fields| fields.insert(field, time as f64));
        if let Some(before) = before {
            self.sum = self.sum.wrapping_sub(hash(field, before as u64));
        }
        self.sum = self.sum.wrapping_add(hash(field, time));
    }

    /// Forgets the time of a field. Returns it.
    pub(crate) fn remove(&mut self, field: &[u8]) -> Option<u64> {
        let time = self.change(field, |fields| fields.remove(field))? as u64;
        self.sum = self.sum.wrapping_sub(hash(field, time));
        Some(time)
    }

    /// The number of fields that have expired at a time.
    pub(super) fn expired_count(&self, time_ms: u64) -> usize {
        let behind = (time_ms.min(TIME_MAX) + 1) as f64;
        self.look(0, |fields| fields.place(behind, b""))
            .unwrap_or_else(|place| place)
    }

    /// Returns the field at `place` and its expiry.
    pub(crate) fn at(&self, place: usize) -> Option<(&[u8], u64)> {
        let (field, time) = self.look(0, |fields| fields.at(place))?;
        Some((field, time as u64))
    }

    /// Returns the times in the order of the fields' hashes. Only a few are ever copied for this.
    pub(super) fn by_field(&self) -> Tree<MemberScores> {
        self.fields.by_member().cloned().unwrap_or_else(|| {
            let mut tree = Tree::new();
            for (field, time) in self.fields.iter() {
                tree.insert(((member_hash(field), field), time));
            }
            tree
        })
    }

    /// A hash of the fields and their times.
    pub(super) fn hash(&self) -> u64 {
        self.sum
    }

    /// Counts two trees even while the times are in a strip: a snapshot does not keep that difference.
    pub(super) fn data_bytes(&self) -> usize {
        2 * self.fields.packed_bytes()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.fields.heap_bytes()
    }

    pub(super) fn share(&mut self, pool: &mut Pool) {
        self.fields.share(pool);
    }

    pub(super) fn into_garbage(self) -> Garbage {
        self.fields.into_garbage()
    }

    fn look<'a, T>(&'a self, field_bytes: usize, look: impl FnOnce(&'a ZSetValue) -> T) -> T {
        meter::charge_search(self.len());
        meter::charge_read(field_bytes);
        meter::free(|| look(&self.fields))
    }

    fn change<T>(&mut self, field: &[u8], change: impl FnOnce(&mut ZSetValue) -> T) -> T {
        meter::charge(CHANGE_STEPS + field.len() / 32);
        meter::free(|| change(&mut self.fields))
    }
}

fn hash(field: &[u8], time: u64) -> u64 {
    rolling::of_bytes(rolling::SEEDS[2] ^ time, field)
}

defrag_fields!(Times: fields);
