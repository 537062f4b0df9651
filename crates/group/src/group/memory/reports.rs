//! The table of the members' reports, and the rule that says which of them count.

use std::collections::BTreeMap;

use kv::MemoryRoom;
use raft::{LogIndex, NodeId};

use crate::notice::Capacity;

use super::control::SAMPLE_INTERVAL_US;
use super::inputs::{Role, Situation, needs_renewal};
use super::relief::Claim;

/// The time after which the leader forgets a room.
const ROOM_KEPT_US: u64 = 10 * SAMPLE_INTERVAL_US;

/// The same for a room that the writers of a cache wait behind. A member that lags sends no new one.
const AWAITED_ROOM_KEPT_US: u64 = 2 * SAMPLE_INTERVAL_US;

/// The time after which a request to stop producers expires, because its retraction may be lost.
const STOP_KEPT_US: u64 = 2 * SAMPLE_INTERVAL_US;

/// A member that no longer needs to slow producers for its snapshots just stops saying so.
const PACE_KEPT_US: u64 = 3 * SAMPLE_INTERVAL_US;

/// After a longer gap between a standby's reports, the data may have been too large in between.
const FITTING_KEPT_US: u64 = 3 * SAMPLE_INTERVAL_US;

/// The last words of one member. A time is that of the report's arrival.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Report {
    /// On the leader, the member's room, and its claim.
    pub(super) room: Option<(MemoryRoom, u64)>,
    pub(super) claim: Option<Claim>,
    /// The size of a peer's memory.
    pub(super) size_bytes: Option<u64>,
    pub(super) capacity: Option<Capacity>,
    /// Exists while a peer wants producers to stop.
    pub(super) stop_us: Option<u64>,
    /// Exists while a peer's last snapshot has crowded its memory: see [`views`](super::views).
    pub(super) view_pace: Option<(u64, u64)>,
    /// On the leader, the entry since which the data fits an overfull standby.
    pub(super) fitting: Option<(LogIndex, u64)>,
}

#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<NodeId, Report>);

impl Reports {
    pub(super) fn row(&mut self, id: NodeId) -> &mut Report {
        self.0.entry(id).or_default()
    }

    /// Forgets the rooms and claims that do not count, so that they stay void if their member returns.
    pub(super) fn prune(&mut self, situation: &Situation) {
        for (id, report) in &mut self.0 {
            let counted = report.counted(*id, situation);
            (report.room, report.claim) = (counted.room, counted.claim);
        }
    }

    /// Returns the parts of a member's report that count.
    pub(super) fn of(&self, id: NodeId, situation: &Situation) -> Report {
        (self.0.get(&id)).map_or_else(Report::default, |it| it.counted(id, situation))
    }

    /// Like [`Reports::of`], for all members.
    pub(super) fn all(&self, situation: &Situation) -> impl Iterator<Item = Report> {
        self.0.iter().map(|(id, it)| it.counted(*id, situation))
    }

    /// Returns the smallest memory of the peers.
    pub(super) fn smallest_bytes(&self, situation: &Situation) -> Option<u64> {
        self.all(situation).filter_map(|it| it.size_bytes).min()
    }

    /// Returns the last size that a peer has told, even if it is a standby.
    pub(super) fn last_size_bytes(&self, id: NodeId) -> Option<u64> {
        self.0.get(&id)?.size_bytes
    }

    /// Returns true if the leader has the room of each member that it can expect one from.
    pub(super) fn are_complete(&self, situation: &Situation) -> bool {
        let mut expected = (situation.members.iter()).filter(|it| it.may_report(situation));
        expected.all(|it| self.of(it.id, situation).room.is_some())
    }
}

impl Report {
    /// Returns the parts that count. No other function lets a report expire.
    fn counted(self, id: NodeId, situation: &Situation) -> Report {
        let role = situation.role(id);
        let is_recent = |at_us: u64, kept_us: u64| situation.now_us < at_us + kept_us;
        let is_heard = situation.leads() && role.is_some_and(|it| it.may_report(situation));
        let room = self.room.filter(|&(room, at_us)| {
            let is_awaited =
                needs_renewal(room, situation.data_bytes) && situation.can_outgrow_room();
            let kept_us = match is_awaited {
                true => AWAITED_ROOM_KEPT_US,
                false => ROOM_KEPT_US,
            };
            is_heard && is_recent(at_us, kept_us)
        });
        let may_stop = situation.is_limiting(id) && situation.is_connected(id);
        let matched = role.map_or(0, |it| it.matched);
        Report {
            room,
            claim: room.and(self.claim),
            // A size outlasts its sender. A member that is down demands nothing, so a cache would
            // grow to fill the others, and that member could never return.
            size_bytes: self.size_bytes.filter(|_| situation.is_limiting(id)),
            // The disks of a member that is down count as they last were, so its restart evicts nothing.
            capacity: self.capacity,
            stop_us: (self.stop_us).filter(|it| may_stop && is_recent(*it, STOP_KEPT_US)),
            view_pace: (self.view_pace).filter(|it| is_recent(it.1, PACE_KEPT_US)),
            fitting: (self.fitting)
                .filter(|(index, at_us)| index.0 > matched && is_recent(*at_us, FITTING_KEPT_US)),
        }
    }
}

impl Role {
    /// A member that is dead or a standby must not keep the others from growing.
    fn may_report(&self, situation: &Situation) -> bool {
        !self.is_standby && (self.id == situation.node || (self.is_connected && self.is_alive))
    }
}
