//! Keeps the data within the memory of the tightest member.
//!
//! Each member turns its free memory into a [room](kv::MemoryRoom) and reports it to the leader. The
//! leader writes the smallest room to the log when it differs much from the one in force. Every
//! replica then refuses the same writes.

mod gauge;

use std::collections::BTreeMap;

use kv::{MEMORY_ROOM_LEVEL, MemoryRoom};
use raft::{LogIndex, NodeId, Term};

use crate::message::PeerMessage;

use self::gauge::Gauge;
use super::Group;

pub use self::gauge::MemorySample;

/// The longest time between two samples.
const SAMPLE_INTERVAL_US: u64 = 1_000_000;

/// The fastest rate at which commands fill fresh memory, in bytes per microsecond.
const FILL_RATE_MAX: u64 = 4_000;

/// The time after which the leader forgets a report.
const REPORT_KEPT_US: u64 = 10 * SAMPLE_INTERVAL_US;

/// The time for which a new leader waits for missing reports before it enlarges the room.
const REPORTS_AWAITED_US: u64 = 2 * SAMPLE_INTERVAL_US;

/// The room that a byte of unapplied writes needs, and the bytes that a gateway may always have.
const PLAIN_WINDOW: (u64, u64) = (2, 1 << 20);

/// The window while writes can fill copies or zeros. A SETBIT of 32 bytes then takes a chunk of 8 KiB,
/// and several windows pass before a new room is in force.
const FILLING_WINDOW: (u64, u64) = (1_024, 8 << 10);

/// This node's knowledge of the members' memory.
#[derive(Debug, Default)]
pub(crate) struct Memories {
    gauge: Gauge,
    last: Option<LastSample>,
    /// On the leader, each member's room, with the time of its report.
    reports: BTreeMap<NodeId, (MemoryRoom, u64)>,
    /// The term that this node leads, and the time at which it began to collect reports.
    leading: Option<(Term, u64)>,
    /// A limit for the bytes of this node's unapplied writes. The count misses their memory.
    window_bytes: Option<usize>,
}

/// The circumstances of this node's last sample.
#[derive(Clone, Copy, Debug)]
struct LastSample {
    at_us: u64,
    applied: LogIndex,
    leader: (Term, Option<NodeId>),
    room: MemoryRoom,
}

impl Group {
    /// Returns true if this node's own memory is nearly full.
    pub fn is_memory_full(&self) -> bool {
        self.memories.gauge.is_full()
    }

    /// Returns the bytes of unapplied writes above which the gateway must wait for a new sample.
    #[inline]
    pub fn write_window_bytes(&self) -> Option<usize> {
        self.memories.window_bytes
    }

    /// Returns true if the last sample is outdated. Samples are rare unless writes could fill the
    /// room between two of them.
    pub fn wants_memory_sample(&self) -> bool {
        if self.machine.feature_level() < MEMORY_ROOM_LEVEL {
            return false;
        }
        let Some(last) = self.memories.last else {
            return true;
        };
        let elapsed_us = self.now.since_us(last.at_us);
        let may_have_filled = || {
            let left = last.room.left(self.machine.store.data_bytes());
            elapsed_us.saturating_mul(FILL_RATE_MAX) >= left || left < last.room.bytes / 8 * 7
        };
        let has_worked =
            || last.applied != self.consensus.applied || self.machine.store.have_indexes_worked();
        elapsed_us >= SAMPLE_INTERVAL_US
            || last.leader != (self.consensus.term, self.consensus.leader)
            || (has_worked() && may_have_filled())
    }

    pub fn on_memory_sample(&mut self, sample: MemorySample) {
        let (store, consensus) = (&self.machine.store, &self.consensus);
        let data_bytes = store.data_bytes();
        let bytes = self.memories.gauge.room(sample, data_bytes);
        store.fit_indexes(bytes);
        self.memories.last = Some(LastSample {
            at_us: self.now.mono_us,
            applied: consensus.applied,
            leader: (consensus.term, consensus.leader),
            room: MemoryRoom { bytes, data_bytes },
        });
        self.memories.window_bytes = store.memory_room().map(|room| {
            // Copies and zeros count already, so the room does not shrink when writes fill them.
            let room = room.min(bytes);
            let can_fill = data_bytes.saturating_sub(sample.resident_bytes) > room;
            let (cost, least) = if can_fill {
                FILLING_WINDOW
            } else {
                PLAIN_WINDOW
            };
            (room / cost / self.members.len().max(1) as u64).max(least) as usize
        });
        // A member that lags has not paid for the leader's data yet. Its last report stays in force.
        let is_current =
            bytes == 0 || (consensus.applied >= consensus.commit && !self.is_emptied());
        match consensus.leader {
            Some(leader) if leader == self.config.node => self.on_memory_report(leader, bytes),
            // At this feature level every member knows the message.
            Some(leader) if is_current => {
                self.send(leader, PeerMessage::MemoryRoom(bytes));
            }
            _ => {}
        }
    }

    pub fn on_memory_report(&mut self, from: NodeId, bytes: u64) {
        if self.raft.is_leader() && self.members.contains_key(&from) {
            let data_bytes = self.machine.store.data_bytes();
            let report = (MemoryRoom { bytes, data_bytes }, self.now.mono_us);
            self.memories.reports.insert(from, report);
        }
    }

    /// As the leader, returns a room that must replace the one in the log.
    pub fn changed_room(&mut self) -> Option<MemoryRoom> {
        let (now_us, term) = (self.now.mono_us, self.raft.term());
        let (memories, members) = (&mut self.memories, &self.members);
        if !self.raft.is_leader() {
            memories.reports.clear();
            return None;
        }
        let leading = memories.leading.filter(|(led, _)| *led == term);
        let (_, since_us) = *memories.leading.insert(leading.unwrap_or((term, now_us)));
        // A member that is dead or removed must not keep the others from growing.
        let is_there = |id: &NodeId| {
            let member = members.get(id);
            *id == self.config.node || member.is_some_and(|it| it.connected && it.is_alive)
        };
        let reports = &mut memories.reports;
        reports.retain(|id, (_, at_us)| is_there(id) && now_us < *at_us + REPORT_KEPT_US);
        if self.machine.feature_level() < MEMORY_ROOM_LEVEL || !self.raft.has_applied_current_term()
        {
            return None;
        }
        let has_all = now_us >= since_us + REPORTS_AWAITED_US
            || members.keys().all(|id| reports.contains_key(id));
        let store = &self.machine.store;
        let data_bytes = store.data_bytes();
        let rooms = reports.values().map(|(room, _)| *room);
        let least = rooms.min_by_key(|room| (room.left(data_bytes), room.bytes))?;
        replaces(least, store.measured_room(), data_bytes, has_all).then_some(least)
    }
}

/// Returns true if a room is worth an entry: it says "full", or it differs by a quarter.
fn replaces(new: MemoryRoom, old: Option<MemoryRoom>, data_bytes: u64, may_grow: bool) -> bool {
    let Some(old) = old else {
        return new.bytes != MemoryRoom::UNLIMITED_BYTES;
    };
    if new.bytes == 0 {
        return old.bytes != 0;
    }
    let (new, old) = (new.left(data_bytes), old.left(data_bytes));
    new < old / 4 * 3 || (may_grow && old < new / 4 * 3)
}
