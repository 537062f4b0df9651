//! Fields that expire.
//!
//! Only a hash with such fields has [`Times`]. A field is invisible from its expiry in log time,
//! although it may be removed later. Readers therefore pass a time, and [`HashValue::at`] omits the
//! expired fields.

use std::ops::Range;
use std::sync::Arc;

use super::times::Times;
use super::value::{HashValue, Kept, Large, Repr};
use crate::data::tree::{Fields, Tree};
use crate::data::values::member::{is_same_member, member_hash};
use crate::work::{Task, steps};

/// A hash with fields that expire.
#[derive(Clone, Debug)]
pub(super) struct Expiring {
    /// All fields, in a hash without times.
    pub(super) fields: HashValue,
    /// At least one time.
    pub(super) times: Times,
}

/// A view of a hash without the fields that have expired at some time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LiveHash<'a> {
    fields: &'a HashValue,
    times: Option<&'a Times>,
    time_ms: u64,
    /// The number of fields that have expired and are not removed yet.
    expired_count: usize,
}

impl HashValue {
    /// The hash as it is at a time.
    pub(crate) fn at(&self, time_ms: u64) -> LiveHash<'_> {
        let expiring = self.expiring();
        let times = expiring.map(|expiring| &expiring.times);
        LiveHash {
            fields: expiring.map_or(self, |expiring| &expiring.fields),
            times,
            time_ms,
            expired_count: times.map_or(0, |times| times.expired_count(time_ms)),
        }
    }

    /// All fields with their values and times, whether they have expired or not.
    pub(super) fn iter_timed(&self) -> impl Iterator<Item = (&[u8], &[u8], Option<u64>)> {
        let times = self.expiring().map(|expiring| &expiring.times);
        let fields = self.iter_untimed();
        fields.map(move |(field, value)| (field, value, times.and_then(|times| times.of(field))))
    }

    /// Like [`HashValue::iter_timed`], from a place on.
    pub(crate) fn timed_from(
        &self,
        first: usize,
    ) -> impl Iterator<Item = (&[u8], &[u8], Option<u64>)> {
        let time = |field| self.expiring()?.times.of(field);
        let fields = self.range_untimed(first..self.untimed_len());
        fields.map(move |(field, value)| (field, value, time(field)))
    }

    /// Returns the fields that have expired and are not removed yet, in the order of their removal.
    pub(crate) fn expired_fields(&self, time_ms: u64) -> impl Iterator<Item = &[u8]> {
        let times = self.expiring().map(|expiring| &expiring.times);
        let timed = (0..).map_while(move |place| times?.at(place));
        timed.map_while(move |(field, time)| (time <= time_ms).then_some(field))
    }

    /// Sets a field and removes its expiry. Returns true if the field is new.
    pub(crate) fn set(&mut self, field: &[u8], value: &[u8], time_ms: u64) -> bool {
        let Some(expiring) = self.expiring_mut() else {
            return self.set_untimed(field, value);
        };
        let expired = expiring.times.remove(field);
        let is_new = expiring.fields.set_untimed(field, value);
        self.drop_empty_times();
        is_new || expired.is_some_and(|expired| expired <= time_ms)
    }

    /// Sets a field and keeps its expiry. Returns true if the field is new.
    pub(crate) fn set_and_keep_time(&mut self, field: &[u8], value: &[u8], time_ms: u64) -> bool {
        match self.at(time_ms).expiry(field) {
            Some(_) => self.set_untimed(field, value),
            None => self.set(field, value, time_ms),
        }
    }

    /// Removes a field. Returns true if it existed. Expired fields are left to
    /// [`HashValue::remove_expired_fields`].
    pub(crate) fn remove(&mut self, field: &[u8], time_ms: u64) -> bool {
        if self.expiring().is_none() {
            return self.remove_untimed(field);
        }
        let is_there = self.at(time_ms).get(field).is_some();
        if is_there {
            self.remove_with_time(field);
        }
        is_there
    }

    /// Sets or clears the expiry of an existing field.
    pub(crate) fn set_expiry(&mut self, field: &[u8], expire_at: Option<u64>) {
        match (expire_at, self.expiring_mut()) {
            (Some(time), Some(expiring)) => expiring.times.set(field, time),
            (Some(time), None) => {
                let mut times = Times::default();
                times.set(field, time);
                self.add_times(times);
            }
            (None, Some(expiring)) => {
                expiring.times.remove(field);
                self.drop_empty_times();
            }
            (None, None) => {}
        }
    }

    /// Gives times to a hash without any.
    pub(super) fn add_times(&mut self, times: Times) {
        let fields = std::mem::take(self);
        let expiring = Expiring { fields, times };
        self.0 = Repr::Large(Arc::new(Large::Expiring(expiring)));
    }

    /// Removes at most `count_max` fields that have expired, the first ones first. Returns their number.
    pub(super) fn remove_expired_fields(&mut self, time_ms: u64, count_max: usize) -> usize {
        let mut removed = 0;
        while removed < count_max
            && let Some(expiring) = self.expiring_mut()
            && let Some((field, time)) = expiring.times.at(0)
            && time <= time_ms
        {
            let field = field.to_vec();
            self.remove_with_time(&field);
            removed += 1;
        }
        removed
    }

    fn remove_with_time(&mut self, field: &[u8]) {
        if let Some(expiring) = self.expiring_mut() {
            expiring.times.remove(field);
        }
        self.remove_untimed(field);
        self.drop_empty_times();
    }

    /// Drops the expiry index if it is empty.
    fn drop_empty_times(&mut self) {
        if let Some(expiring) = self.expiring_mut()
            && expiring.times.len() == 0
        {
            let fields = std::mem::take(&mut expiring.fields);
            *self = fields;
        }
    }
}

impl<'a> LiveHash<'a> {
    pub(crate) fn len(self) -> usize {
        self.fields.untimed_len() - self.expired_count
    }

    pub(crate) fn get(self, field: &[u8]) -> Option<&'a [u8]> {
        let value = self.fields.get_untimed(field)?;
        self.shows(field).then_some(value)
    }

    /// The time at which a field expires that has not expired yet.
    pub(crate) fn expiry(self, field: &[u8]) -> Option<u64> {
        let time = self.times?.of(field)?;
        (time > self.time_ms).then_some(time)
    }

    /// The fields with their values, in the order of the hash.
    pub(crate) fn iter(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let fields = self.fields.range_untimed(0..self.fields.untimed_len());
        fields.filter(move |(field, _)| self.shows(field))
    }

    /// Visits all fields with their values, as a loop of a task.
    pub(crate) fn walk(self, task: &mut Task, mut visit: impl FnMut(&[u8], &[u8])) {
        task.repeat(0..self.fields.untimed_len(), steps::REPLY, |part| {
            for (field, value) in self.fields.range_untimed(part) {
                if self.shows(field) {
                    visit(field, value);
                }
            }
        });
    }

    /// The fields at a range of places, with their values.
    pub(crate) fn range(
        self,
        range: Range<usize>,
    ) -> Box<dyn Iterator<Item = (&'a [u8], &'a [u8])> + 'a> {
        match self.expired_count {
            0 => Box::new(self.fields.range_untimed(range)),
            _ => Box::new(self.iter().skip(range.start).take(range.len())),
        }
    }

    /// Returns the place of a field.
    pub(crate) fn rank(self, field: &[u8]) -> Option<usize> {
        match self.tree().filter(|_| self.expired_count == 0) {
            Some(tree) => tree.rank((member_hash(field), field)).ok(),
            None => self.iter().position(|(it, _)| is_same_member(it, field)),
        }
    }

    /// The tree of a large hash, with fields that [`LiveHash::shows`] leaves out.
    pub(crate) fn tree(self) -> Option<&'a Tree<Fields>> {
        match self.fields.kept() {
            Kept::Small(_) => None,
            Kept::Large(tree) => Some(tree),
        }
    }

    /// Returns false for a field that has expired.
    #[inline]
    pub(crate) fn shows(self, field: &[u8]) -> bool {
        self.expired_count == 0
            || self
                .times
                .and_then(|times| times.of(field))
                .is_none_or(|time| time > self.time_ms)
    }
}
