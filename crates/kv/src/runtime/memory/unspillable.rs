//! Limits the *unspillable* bytes, which stay in every node's memory. That needs `spill yes` and [`levels::UNSPILLABLE`].
//!
//! A small write can take much memory without enlarging the data: a hash with an expiring field cannot spill, nor
//! can a string that has grown too long. So these bytes may grow by the room and the overdraft, like the data.
//! A command that turns spillable bytes into unspillable ones beyond that is stopped, and its unit is undone.
//!
//! The rule judges a command by its effect on the counts, so it needs no list of commands. No deletion
//! enlarges this count, and residency has no part in it.

use super::guard::{Guard, Step};
use super::jobs::ALLOWANCE_BYTES;
use super::ration::OVERDRAFT_BYTES_MAX;
use crate::data::values::ColdValue;
use crate::runtime::budget::Limit;
use crate::runtime::{Group, State};
use crate::system::{MemoryRoom, SPILL};

/// The two parts of the data's size.
#[derive(Clone, Copy, Debug)]
pub(in crate::runtime) struct Split {
    spillable_bytes: u64,
    unspillable_bytes: u64,
}

/// The guard of the unspillable bytes.
pub(in crate::runtime) struct Unspillable;

impl Guard for Unspillable {
    /// While room is left, a single write passes. It can exceed the limit only by one value.
    #[inline]
    fn may_stop(state: &State, write_count: u64) -> bool {
        state.memory.logged.unspillable_start().is_some()
            && (state.is_rationed() || state.is_in_transaction())
            && write_count > 0
            && state.unspillable_limit().is_some_and(|limit| {
                state.unspillable_bytes() + write_count * *ColdValue::BYTES.end() as u64 > limit
            })
    }

    /// A worker's move takes its job out of a backlog, so lists and streams have an allowance that
    /// other commands cannot spend.
    fn check(state: &State, step: &Step<'_>) -> Result<(), Limit> {
        let after = state.split();
        let Some((before, after)) = step.budget.split.replace(after).zip(after) else {
            return Ok(());
        };
        let has_converted = after.spillable_bytes < before.spillable_bytes
            && after.unspillable_bytes > before.unspillable_bytes;
        let allowance =
            u64::from(matches!(step.spec.group, Group::List | Group::Stream)) * ALLOWANCE_BYTES;
        match (state.unspillable_limit()).map(|it| it.saturating_add(allowance)) {
            Some(limit) if has_converted && after.unspillable_bytes > limit => {
                Err(Limit::Unspillable(limit))
            }
            _ => Ok(()),
        }
    }
}

impl State {
    /// Returns the part of [`Store::data_bytes`](crate::Store::data_bytes) that no node can spill. It is equal on all replicas.
    pub fn unspillable_bytes(&self) -> u64 {
        self.data_bytes() - self.spillable_bytes()
    }

    /// Returns the present parts, if the unspillable one is limited.
    #[inline]
    pub(in crate::runtime) fn split(&self) -> Option<Split> {
        self.memory.logged.unspillable_start().map(|_| Split {
            spillable_bytes: self.spillable_bytes(),
            unspillable_bytes: self.unspillable_bytes(),
        })
    }

    /// Returns true if these bytes have used up the room and the overdraft.
    pub(super) fn exceeds_unspillable(&self) -> bool {
        (self.unspillable_limit()).is_some_and(|limit| self.unspillable_bytes() > limit)
    }

    /// Lets the growth of these bytes beyond the overdraft use up a room, if it exceeds the growth of the data.
    /// The leader then renews the room as it does for new data.
    #[inline(never)]
    pub(super) fn less_unspillable(&self, room: MemoryRoom, start: u64) -> MemoryRoom {
        let data_bytes = self.data_bytes();
        let unspillable_bytes = data_bytes - self.spillable_bytes();
        match unspillable_bytes.saturating_sub(start.saturating_add(OVERDRAFT_BYTES_MAX)) {
            0 => room,
            growth => MemoryRoom {
                data_bytes: room.data_bytes.min(data_bytes - growth),
                ..room
            },
        }
    }

    /// Returns the count from which a new room limits these bytes. Its entry carries the count, because the
    /// entries before it may add to them.
    pub(crate) fn next_unspillable_start(&self) -> Option<u64> {
        self.limits_unspillable().then(|| self.unspillable_bytes())
    }

    /// Takes the count of a new room. The limit is never below the present size, so workers keep their allowance.
    pub(super) fn set_unspillable_start(&mut self, start: Option<u64>) {
        let room = self
            .memory
            .logged
            .room()
            .filter(|_| self.limits_unspillable());
        let start = room.map(|room| {
            let bytes = self.unspillable_bytes();
            let least = bytes.saturating_sub(room.bytes.saturating_add(OVERDRAFT_BYTES_MAX));
            start.unwrap_or(bytes).max(least)
        });
        if start != self.memory.logged.unspillable_start() {
            self.store_unspillable_start(start);
        }
    }

    /// Begins or ends the limit after a change of `spill` or of the feature level.
    #[inline]
    pub(super) fn follow_spill_setting(&mut self) {
        let is_due = self.limits_unspillable() && self.memory.logged.room().is_some();
        if is_due != self.memory.logged.unspillable_start().is_some() {
            self.set_unspillable_start(None);
        }
    }

    fn limits_unspillable(&self) -> bool {
        self.setting(&SPILL) != 0 && self.feature_level() >= levels::UNSPILLABLE
    }

    fn unspillable_limit(&self) -> Option<u64> {
        let (start, room) = self
            .memory
            .logged
            .unspillable_start()
            .zip(self.memory.logged.room())?;
        Some(start.saturating_add(room.bytes.saturating_add(OVERDRAFT_BYTES_MAX)))
    }

    fn spillable_bytes(&self) -> u64 {
        let databases = self.databases().iter();
        databases.map(|it| it.keys().count().spillable_bytes).sum()
    }
}
