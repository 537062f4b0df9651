//! The one definition of health: a node is *ready* if it would answer a request in time, and a voter *takes part* if
//! its disk gets new entries in time.
//!
//! Each node finds out by trying. A *probe* waits for all that a request waits for: a read index, the commit of the
//! entries that are already in the log, and their application. It writes nothing. So an election only delays a probe,
//! and any fault that fails requests fails it too.
//!
//! A node that is not ready tells the other members, so that they send no clients to it.
//!
//! A long command makes a node unready too, but its clients would gain nothing at another node. So
//! a node stays *available* while only such a command delays it.

mod delays;

use std::collections::BTreeMap;

use raft::{LogIndex, NodeId, ReadToken};

use crate::message::DiskState;

use self::delays::{Delay, Syncs};
use super::Group;

/// The gateway numbers its own reads from 1.
const PROBE_TOKEN: ReadToken = ReadToken(0);

/// The time between the starts of two probes, unless the first takes longer.
const PROBE_INTERVAL_US: u64 = 250_000;

/// However short `request-timeout` is, a node stays ready for this many election timeouts.
const PATIENCE_TIMEOUTS_MIN: u64 = 10;

/// A follower keeps up until it has made no progress for this fraction of `request-timeout`.
const STALLS_PER_TIMEOUT: u64 = 5;

/// Long commands excuse at most this many times the usual delay while another member serves. The
/// default budget ends a script in half that time.
const BUSY_PATIENCES_MAX: u64 = 4;

#[derive(Debug)]
pub(super) struct Health {
    probe: Probe,
    /// The time that probes take. Its target is the end of the log when the probe began.
    delay: Delay,
    /// False until a probe has ended.
    has_served: bool,
    is_available: bool,
    was_available: bool,
    /// The last tick at which a long command was running.
    busy_us: u64,
    syncs: Syncs,
    /// On the leader, the time that entries take to reach each other member's disk.
    followers: BTreeMap<NodeId, Delay>,
    /// True while this node tells the others that it is not ready.
    pub(super) is_withdrawn: bool,
    /// The members that say so, with the time of their report. Reports expire, because a retraction may be lost.
    withdrawn_peers: BTreeMap<NodeId, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    Resting { until_us: u64 },
    Unasked,
    Asked,
    Confirmed(LogIndex),
}

impl Health {
    pub(super) fn new(now_us: u64) -> Health {
        Health {
            probe: Probe::Resting { until_us: now_us },
            delay: Delay::default(),
            has_served: false,
            is_available: false,
            was_available: false,
            busy_us: now_us,
            syncs: Syncs::default(),
            followers: BTreeMap::new(),
            is_withdrawn: false,
            withdrawn_peers: BTreeMap::new(),
        }
    }

    /// Takes the probe's answer out of Raft's answers to the gateway.
    #[inline]
    pub(super) fn take_answer(
        &mut self,
        reads: &mut Vec<(ReadToken, LogIndex)>,
        failed: &mut Vec<ReadToken>,
    ) {
        if self.probe != Probe::Asked {
            return;
        }
        if let Some(at) = reads.iter().position(|it| it.0 == PROBE_TOKEN) {
            self.probe = Probe::Confirmed(reads.remove(at).1);
        } else if let Some(at) = failed.iter().position(|it| *it == PROBE_TOKEN) {
            failed.remove(at);
            self.probe = Probe::Unasked;
        }
    }

    pub(super) fn on_report(&mut self, from: NodeId, state: DiskState, now_us: u64) {
        match state.is_behind {
            true => self.withdrawn_peers.insert(from, now_us),
            false => self.withdrawn_peers.remove(&from),
        };
    }
}

impl Group {
    /// Returns true if this node would answer a request in time.
    pub fn is_ready(&self) -> bool {
        self.health.has_served
            && self.request_delay_us() < self.patience_us()
            && self.may_be_ready()
    }

    /// Returns true if this node is ready, or has been until a long command began. It changes only
    /// at a tick and at the end of a probe.
    #[inline]
    pub fn is_available(&self) -> bool {
        self.health.is_available
    }

    /// Returns true if this node has never been available, and nothing shows that it will not be.
    pub fn is_starting(&self) -> bool {
        !self.health.was_available
            && self.refusal().is_none()
            && (self.raft.leader().is_some() || self.request_delay_us() < self.patience_us())
    }

    fn may_be_ready(&self) -> bool {
        self.conditions_allow(|it| it.may_be_ready)
            && (self.raft.leader().is_some() || self.reaches_majority())
    }

    /// Returns true if only long commands delay this node, and no member is known to be far ahead.
    fn is_only_busy(&self) -> bool {
        let mut others = self.members.keys().filter(|id| **id != self.config.node);
        let lags_alone = self.request_delay_us() >= BUSY_PATIENCES_MAX * self.patience_us()
            && others.any(|id| self.serves(*id));
        self.stall_us() < self.patience_us() && self.may_be_ready() && !lags_alone
    }

    /// Returns true if clients may be sent to a member: it is connected, and has not said that it is not ready.
    pub fn serves(&self, id: NodeId) -> bool {
        match id == self.config.node {
            true => !self.health.is_withdrawn,
            false => self.is_connected(id) && !self.health.withdrawn_peers.contains_key(&id),
        }
    }

    /// Returns true if a member's disk gets new entries in time. Only the leader knows that of the others.
    pub fn takes_part(&self, id: NodeId) -> bool {
        if id == self.config.node {
            return self.disk_stall_us() < self.patience_us();
        }
        let quiet_us = self.members.get(&id).map_or(0, |it| it.quiet_ms * 1_000);
        self.is_connected(id) && self.copy_delay_us(id).max(quiet_us) < self.patience_us()
    }

    /// Returns false if other shards should turn to another member. They must leave a follower before their requests
    /// fail there. No member is quicker than the leader.
    pub fn keeps_up(&self) -> bool {
        !self.is_aside()
            && self.stall_us()
                < match self.raft.is_leader() {
                    true => self.patience_us(),
                    false => self.config.request_timeout_ms * 1_000 / STALLS_PER_TIMEOUT,
                }
    }

    /// Returns the delay that still counts as "in time".
    pub fn patience_us(&self) -> u64 {
        let elections_ms = PATIENCE_TIMEOUTS_MIN * self.config.election_timeout_ms;
        self.config.request_timeout_ms.max(elections_ms) * 1_000
    }

    /// Returns the time that a request would have waited lately, or by now.
    pub fn request_delay_us(&self) -> u64 {
        let probe_us = self.health.delay.us(self.now.mono_us);
        probe_us.max(self.disk_stall_us())
    }

    /// Returns the part of that time that no long command explains. Such a command holds up every replica alike.
    pub fn stall_us(&self) -> u64 {
        let idle_us = self.now.since_us(self.health.busy_us);
        self.request_delay_us().min(idle_us)
    }

    /// On the leader, returns the time that entries take to reach a member's disk.
    pub fn copy_delay_us(&self, id: NodeId) -> u64 {
        let delay = self.health.followers.get(&id);
        delay.map_or(0, |it| it.us(self.now.mono_us))
    }

    /// Returns the time of a sync, if this node's disk has been slow for a while or hangs.
    pub fn slow_sync_us(&self) -> Option<u64> {
        self.health.syncs.slow_us(self.now.mono_us)
    }

    /// Returns true between two probes. The node has then applied all that was committed before the last one.
    pub(super) fn has_ended_probe(&self) -> bool {
        self.health.has_served && matches!(self.health.probe, Probe::Resting { .. })
    }

    /// Returns true if a probe waits for its read index in Raft.
    pub fn is_probing(&self) -> bool {
        self.health.probe == Probe::Asked
    }

    /// Measures the delays, and begins a probe if one is due. `is_busy` is true while a long command runs.
    /// `file_wait_us` is the time for which clients have waited for another file than the log.
    pub fn tick_health(&mut self, is_busy: bool, file_wait_us: u64) {
        let (now_us, patience_us) = (self.now.mono_us, self.patience_us());
        let (health, status) = (&mut self.health, self.raft.status());
        if is_busy {
            health.busy_us = now_us;
        }
        // A full disk holds writes back on purpose, and has its own rules.
        let stalled_ticks = if self.consensus.disk_full {
            0
        } else {
            status.disk_stalled_ticks
        };
        let stalled_us = u64::from(stalled_ticks) * self.config.tick_ms * 1_000;
        health
            .syncs
            .sample(stalled_us.max(file_wait_us), status.durable, now_us);

        (health.followers).retain(|id, _| status.peers.iter().any(|it| it.id == *id));
        for peer in &status.peers {
            let delay = health.followers.entry(peer.id).or_default();
            delay.follow(peer.match_index, status.last.index, now_us);
        }
        (health.withdrawn_peers).retain(|_, told_us| now_us < *told_us + patience_us);

        if matches!(health.probe, Probe::Resting { until_us } if now_us >= until_us) {
            health.delay.begin(status.last.index, now_us);
            health.probe = Probe::Unasked;
        }
        if health.probe == Probe::Unasked && self.raft.read_index(PROBE_TOKEN).is_ok() {
            health.probe = Probe::Asked;
        }
        self.announce_readiness();
    }

    /// Ends the probe if a request would be answered now. Call it whenever reads can run.
    #[inline]
    pub fn serve_probe(&mut self) {
        if let Probe::Confirmed(index) = self.health.probe
            && self.consensus.applied >= index
            && self.has_applied_earlier_writes()
        {
            self.end_probe();
        }
    }

    /// A write waits for the entries before it, unless full disks refuse it at once.
    fn has_applied_earlier_writes(&self) -> bool {
        // A new leader may have replaced the end of the log.
        let earlier = self.health.delay.target().min(self.raft.last_index());
        self.consensus.applied >= earlier || self.consensus.disk_full || self.lacks_space()
    }

    fn end_probe(&mut self) {
        let now_us = self.now.mono_us;
        let took_us = self.health.delay.end(now_us);
        // After a slow probe, the next one shows at once whether the fault has ended.
        let until_us = now_us + PROBE_INTERVAL_US.saturating_sub(took_us);
        self.health.probe = Probe::Resting { until_us };
        self.health.has_served = true;
        self.announce_readiness();
    }

    /// A node that is unready only for a moment, as after its start, does not make clients move.
    fn announce_readiness(&mut self) {
        let is_ready = self.is_ready();
        self.health.is_available = is_ready || (self.health.is_available && self.is_only_busy());
        self.health.was_available |= is_ready;
        let has_lasted = self.is_aside() || self.request_delay_us() >= self.patience_us() / 2;
        let is_withdrawn = has_lasted && !is_ready;
        if std::mem::replace(&mut self.health.is_withdrawn, is_withdrawn) != is_withdrawn {
            self.tell_disk();
        }
    }

    /// Returns the part of the present wait for the data disk that a disk's slowness does not explain.
    pub(super) fn unusual_disk_stall_us(&self) -> u64 {
        self.health.syncs.unusual_us()
    }

    pub(super) fn disk_stall_us(&self) -> u64 {
        self.health.syncs.stalled_us()
    }

    /// Returns false if no election can end.
    fn reaches_majority(&self) -> bool {
        let voters = &self.raft.conf().voters;
        voters.iter().filter(|id| self.is_connected(**id)).count() > voters.len() / 2
    }

    pub(super) fn is_connected(&self, id: NodeId) -> bool {
        self.members.get(&id).is_some_and(|it| it.connected)
    }
}
