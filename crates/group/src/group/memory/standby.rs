//! Stops a standby whose memory runs out, and lets it follow again once the data would fit.
//!
//! Nobody slows down for a standby, so an *overfull* one takes no entries. It then misses the deletions that would free
//! its memory. So it tells the leader how much data it could hold. Once the leader's data is smaller, the leader writes
//! a snapshot and sends it, and the standby frees its keys for that as any follower does.
//!
//! The standby keeps its log and its old snapshot until the new one is installed, so it never forgets an entry that it
//! has acknowledged. It can take no part in a failover during the load, so only one standby loads at a time.

use std::collections::BTreeMap;

use raft::{EntryId, LogIndex, Message, NodeId};

use super::{MemorySample, SAMPLE_INTERVAL_US};
use crate::group::Group;
use crate::group::disks::without_entries;
use crate::notice::Notice;

/// A shorter shortage, such as the copies beneath a snapshot, is not worth a transfer of all data.
const LASTING_US: u64 = 2 * SAMPLE_INTERVAL_US;

/// The least time between two reports. It lets each regular sample through.
const REPORT_INTERVAL_US: u64 = SAMPLE_INTERVAL_US / 2;

/// After a longer gap between two reports, the data may have been too large in between.
const REPORT_GAP_US_MAX: u64 = 3 * SAMPLE_INTERVAL_US;

/// This node's knowledge of overfull standbys.
#[derive(Debug, Default)]
pub(super) struct Standbys {
    /// Exists while this node is overfull.
    own: Option<Shortage>,
    /// On the leader, the entry since which the data fits each standby, and the time of its last report.
    fitting: BTreeMap<NodeId, (LogIndex, u64)>,
}

#[derive(Clone, Copy, Debug)]
struct Shortage {
    next_report_us: u64,
    /// The leader has said that its snapshots fit from this entry on.
    fits_from: Option<LogIndex>,
}

impl Group {
    /// Returns true if this standby takes no entries, because they might end its process. Nobody slows down for it.
    #[doc(hidden)]
    #[inline]
    pub fn is_overfull_standby(&self) -> bool {
        let is_short =
            |it: MemorySample| it.is_in_force() && it.free_bytes <= it.reserve_bytes() / 2;
        self.is_standby(self.config.node)
            && !self.raft.is_between_eras()
            && self.memory_sample().is_some_and(is_short)
    }

    #[inline]
    pub(in crate::group) fn admit_to_memory(&self, message: Message) -> Message {
        match &message {
            Message::AppendEntries(append) if self.is_overfull_standby() => without_entries(append),
            _ => message,
        }
    }

    /// Returns false if this standby is overfull, and a snapshot that ends with `last` may be too large as well.
    pub(in crate::group) fn has_memory_for(&self, last: EntryId) -> bool {
        let fits_from = self.memories.standbys.own.and_then(|it| it.fits_from);
        !self.is_overfull_standby() || fits_from.is_some_and(|index| index <= last.index)
    }

    /// Tells the leader how much data this standby could hold, if it has been overfull for a while.
    pub(super) fn report_overfull(&mut self, sample: MemorySample) {
        if !self.is_overfull_standby() || self.is_emptied() {
            self.memories.standbys.own = None;
            return;
        }
        let now_us = self.now.mono_us;
        let shortage = self.memories.standbys.own.get_or_insert_with(|| {
            tracing::warn!(
                free_mib = sample.free_bytes >> 20,
                "this standby lacks memory, and stops following until the data fits: delete keys or add memory"
            );
            Shortage {
                next_report_us: now_us + LASTING_US,
                fits_from: None,
            }
        });
        if now_us < shortage.next_report_us {
            return;
        }
        shortage.next_report_us = now_us + REPORT_INTERVAL_US;
        let listens = |id: &NodeId| {
            (self.members.get(id)).is_some_and(|it| it.feature_level >= levels::OVERFULL)
        };
        if let Some(leader) = self.consensus.leader.filter(listens) {
            let bytes = holdable_bytes(sample, self.store().data_bytes());
            self.send(leader, Notice::Overfull(bytes).into());
        }
    }

    /// As the leader, sends a standby a snapshot from after the moment at which the data became small enough.
    pub(in crate::group) fn on_overfull(&mut self, from: NodeId, holdable_bytes: u64) {
        let (now_us, applied) = (self.now.mono_us, self.consensus.applied);
        let earlier = self.memories.standbys.fitting.remove(&from);
        let is_current = self.raft.is_leader() && self.raft.has_applied_current_term();
        if !is_current || !self.is_standby(from) || self.store().data_bytes() >= holdable_bytes {
            return;
        }
        let matched = self.members.get(&from).map_or(0, |it| it.matched);
        let earlier = earlier
            .filter(|(index, at_us)| index.0 > matched && now_us < at_us + REPORT_GAP_US_MAX);
        let least = earlier.map_or(applied, |(index, _)| index);
        (self.memories.standbys.fitting).insert(from, (least, now_us));
        if (self.compaction.last()).is_none_or(|it| it.last.index < least) {
            self.compaction.request_after_delay(self.now);
        } else if self.raft.send_snapshot_to_standby(from, least) {
            tracing::info!(
                peer = from.0,
                "the data fits this standby again, so it gets a snapshot"
            );
            self.send(from, Notice::Fits(least).into());
        }
    }

    pub(in crate::group) fn on_fits(&mut self, from: NodeId, index: LogIndex) {
        if let Some(shortage) = &mut self.memories.standbys.own
            && self.consensus.leader == Some(from)
        {
            shortage.fits_from = Some(index);
        }
    }
}

/// Returns the size of the data that would leave a little more than the reserve free, if the process shrinks in
/// proportion. The result is below `data_bytes`, so a standby for which it was too hopeful asks for less next time.
fn holdable_bytes(sample: MemorySample, data_bytes: u64) -> u64 {
    let lacking_bytes = (sample.reserve_bytes() / 4 * 5).saturating_sub(sample.free_bytes);
    let resident_bytes = match sample.resident_bytes {
        0 => data_bytes.max(1),
        bytes => bytes,
    };
    let kept_bytes = resident_bytes.saturating_sub(lacking_bytes);
    (u128::from(data_bytes) * u128::from(kept_bytes) / u128::from(resident_bytes)) as u64
}
