//! A group's read counters, which are exact only if no entry in between was deleted.
//!
//! `entries-read` and `lag` are null in the same cases as in Redis.

use super::REDIS_8_LEVEL;
use super::groups::Group;
use super::id::StreamId;
use super::value::{Counters, Stream};

/// The facts about a stream by which entries are counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    counters: Counters,
    length: u64,
    first_id: StreamId,
    /// True for the rules of Redis 7.0, which miscount after a trim.
    is_old: bool,
}

impl Progress {
    pub(crate) fn of(stream: &Stream, feature_level: u32) -> Self {
        Progress {
            counters: stream.counters(),
            length: stream.len() as u64,
            first_id: stream.first_id().unwrap_or_default(),
            is_old: feature_level < REDIS_8_LEVEL,
        }
    }

    /// The state of a group when the entry with this id has been delivered to it.
    pub(crate) fn advance(&self, mut group: Group, id: StreamId) -> Group {
        if id > group.last_id {
            let is_next = match self.is_old {
                true => !self.has_gap_from(id),
                false => group.last_id >= self.first_id && !self.has_gap_from(group.last_id),
            };
            group.entries_read = match group.entries_read {
                Some(count) if is_next => Some(count + 1),
                count if self.counters.entries_added == 0 => count,
                _ => self.count_up_to(id),
            };
            group.last_id = id;
        }
        group
    }

    /// Counts the entries that a group has not read yet, if that can be known.
    pub(crate) fn lag(&self, group: &Group) -> Option<i64> {
        let is_before_all = group.last_id.max(self.counters.last_deleted) < self.first_id;
        let read = match group.entries_read {
            _ if self.counters.entries_added == 0 => return Some(0),
            _ if !self.is_old && (self.length == 0 || is_before_all) => {
                return Some(self.length as i64);
            }
            Some(count) if !self.has_gap_from(group.last_id) => count,
            _ => self.count_up_to(group.last_id)?,
        };
        Some(self.counters.entries_added.wrapping_sub(read) as i64)
    }

    /// Returns true if XDEL may have removed an entry with this id or a greater one.
    fn has_gap_from(&self, id: StreamId) -> bool {
        let last_deleted = self.counters.last_deleted;
        self.length > 0
            && last_deleted != StreamId::MIN
            && (self.first_id <= last_deleted || !self.is_old)
            && id <= last_deleted
    }

    /// Counts the entries that were ever added up to an id, if that can be known.
    fn count_up_to(&self, id: StreamId) -> Option<u64> {
        let Counters {
            last_id,
            entries_added,
            last_deleted,
        } = self.counters;
        let has_no_gap = last_deleted == StreamId::MIN || last_deleted < self.first_id;
        let before_first = entries_added.wrapping_sub(self.length);
        match () {
            () if entries_added == 0 => Some(0),
            () if self.length == 0 && id <= last_id => Some(entries_added),
            () if !self.is_old && id != StreamId::MIN && id < last_deleted => None,
            () if id == last_id => Some(entries_added),
            () if id > last_id || !has_no_gap => None,
            () if id < self.first_id => Some(before_first),
            () if id == self.first_id => Some(before_first.wrapping_add(1)),
            () => None,
        }
    }
}
