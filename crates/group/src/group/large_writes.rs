//! The limits on *large writes*, which exceed the 16 MiB that every node has room for.
//!
//! Every member must hold such an entry in memory and on disk before the budget can judge it. So
//! the gateway first asks here whether all members can, and refuses the write otherwise.

use std::collections::{BTreeMap, VecDeque};

use raft::NodeId;

use crate::notice::Notice;

use super::Group;

/// The size above which a write is large.
pub const LARGE_WRITE_BYTES: usize = 16 << 20;

/// The least number of shares. It leaves room for the copies on the client's own node, and for a
/// reply that reads the value back.
const SHARE_COUNT_MIN: u64 = 3;

/// A member with more free disk space reports none, because no write could fill it.
const AMPLE_DISK_BYTES: u64 = 4 << 30;

/// The time between two reports of the free disk space.
const REPORT_INTERVAL_US: u64 = 500_000;

/// The time after which a report is forgotten, and a measurement includes an entry.
const KEPT_US: u64 = 3_000_000;

/// This node's knowledge of the room for large writes on the members' disks.
#[derive(Debug, Default)]
pub(crate) struct LargeWrites {
    /// The free bytes of the nearly full disks, each with the time of its report.
    free: BTreeMap<NodeId, (u64, u64)>,
    next_report_us: u64,
    /// The large entries that those reports may lack, each with the time of its append.
    recent: VecDeque<(u64, u64)>,
}

impl Group {
    /// Returns the limit on a write.
    pub fn write_bytes_max(&self) -> usize {
        (self.config.entry_bytes_max).max(self.config.large_write_bytes_max)
    }

    /// Returns the number of equal shares into which the gateways divide the members' spare room.
    pub fn share_count(&self) -> u64 {
        (self.members.len() as u64).max(SHARE_COUNT_MIN)
    }

    /// Returns the size of the largest write that the members have memory for at this moment.
    pub fn affordable_write_bytes(&self) -> usize {
        let share_bytes = self.spare_memory_bytes() / self.share_count();
        let bytes_max = self.write_bytes_max();
        (share_bytes.min(bytes_max as u64) as usize).max(self.config.entry_bytes_max)
    }

    /// Returns the free space of the fullest data disk. Standbys count only for themselves.
    pub fn spare_disk_bytes(&self) -> u64 {
        let is_recent = |at_us: u64| self.now.since_us(at_us) < KEPT_US;
        let counts = |id: NodeId| id == self.config.node || !self.is_standby(id);
        let reports = (self.large_writes.free.iter()).filter(|(id, _)| counts(**id));
        let free = reports.filter_map(|(_, (bytes, at_us))| is_recent(*at_us).then_some(*bytes));
        let recent = self.large_writes.recent.iter().filter(|it| is_recent(it.1));
        (free.min().unwrap_or(u64::MAX)).saturating_sub(recent.map(|it| it.0).sum())
    }

    /// Tells the other members of this node's free disk space, if it is scarce.
    pub(super) fn report_free_disk(&mut self, bytes: u64) {
        if bytes >= AMPLE_DISK_BYTES {
            return;
        }
        self.on_free_disk(self.config.node, bytes);
        if self.now.mono_us < self.large_writes.next_report_us {
            return;
        }
        self.large_writes.next_report_us = self.now.mono_us + REPORT_INTERVAL_US;
        let peers = self
            .members
            .iter()
            .filter(|(id, it)| **id != self.config.node && it.connected);
        (self.messages).extend(peers.map(|(id, _)| (*id, Notice::FreeDisk(bytes).into())));
    }

    pub(super) fn on_free_disk(&mut self, from: NodeId, bytes: u64) {
        if self.members.contains_key(&from) {
            (self.large_writes.free).insert(from, (bytes, self.now.mono_us));
        }
    }

    /// Notes the large ones among the records that this node writes to its log.
    #[inline]
    pub(super) fn note_large_entries(&mut self, records: &[wal::Record]) {
        let (now, recent) = (self.now, &mut self.large_writes.recent);
        for record in records
            .iter()
            .filter(|it| it.body.len() > LARGE_WRITE_BYTES)
        {
            recent.retain(|it| now.since_us(it.1) < KEPT_US);
            recent.push_back((record.body.len() as u64, now.mono_us));
        }
    }
}
