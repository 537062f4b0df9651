//! The members of a group and the state of its consensus, as commands and metrics see them.

use raft::{LogIndex, NodeId, Raft, Role, Term};

use crate::config::PeerInfo;
use crate::entry::roster::Intent;
use crate::message::Stopping;

use super::Group;

/// A member of the cluster as seen from this node.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// The member's peer address.
    pub peer_addr: String,
    /// The peer address that the member announces. Empty before its first handshake.
    pub announced_addr: String,
    /// The member's client address. Empty before its first handshake.
    pub client_addr: String,
    /// The address of the member's direct port. Empty if it has none, and before its first handshake.
    pub direct_addr: String,
    /// The member's Sentinel port, on the host of its client address. 0 if it has none.
    pub sentinel_port: u16,
    /// The member's software version. Empty before its first handshake.
    pub version: String,
    /// The highest feature level that it supports. 0 before its first handshake.
    pub feature_level: u32,
    /// True if the member is connected, or is this node.
    pub connected: bool,
    /// The member's last message about its own stop.
    pub stopping: Option<Stopping>,
    /// True for a voter, false for a learner.
    pub votes: bool,
    /// The pending change of its role.
    pub intent: Intent,
    /// True if the leader has heard from it recently. Always true on other nodes.
    pub is_alive: bool,
    /// The last index known to be in its log (on the leader; 0 elsewhere).
    pub matched: u64,
    /// The time since the leader last heard from it. 0 on other nodes.
    pub quiet_ms: u64,
    /// True on the leader if the log does not reach back far enough for the member.
    pub needs_snapshot: bool,
}

impl Member {
    /// Creates a member's record. It has `info` if it is connected.
    pub(super) fn new(info: Option<PeerInfo>) -> Member {
        let mut member = Member {
            is_alive: true,
            ..Member::default()
        };
        if let Some(info) = info {
            member.connect(info);
        }
        member
    }

    /// Records a new connection.
    pub(super) fn connect(&mut self, info: PeerInfo) {
        self.client_addr = info.client_addr;
        self.direct_addr = info.direct_addr;
        self.sentinel_port = info.sentinel_port;
        self.version = info.version;
        self.announced_addr = info.peer_addr;
        self.feature_level = info.feature_level;
        self.connected = true;
        self.stopping = None;
    }
}

/// Consensus as commands see it.
#[derive(Clone, Copy, Debug)]
pub struct Consensus {
    pub role: Role,
    pub term: Term,
    pub leader: Option<NodeId>,
    pub commit: LogIndex,
    pub applied: LogIndex,
    /// The first index that is in the log: those before it are in snapshots only.
    pub first: LogIndex,
    pub last: LogIndex,
    /// The last entry on this node's disk.
    pub durable: LogIndex,
    /// The number of leader changes that this node has seen.
    pub leader_changes: u64,
    /// The log refuses writes for lack of space on this node's disk.
    pub disk_full: bool,
    /// A change of the members is under way.
    pub is_changing: bool,
}

impl Consensus {
    pub(crate) fn of(raft: &Raft) -> Self {
        Consensus {
            role: raft.role(),
            term: raft.term(),
            leader: raft.leader(),
            commit: raft.commit(),
            applied: LogIndex(0),
            first: LogIndex(1),
            last: raft.last_index(),
            durable: raft.durable(),
            leader_changes: 0,
            disk_full: false,
            is_changing: false,
        }
    }
}

impl Group {
    /// Copies Raft's state into [`Group::consensus`]. Returns true if the leader or the term has changed.
    pub fn refresh_consensus(&mut self) -> bool {
        let before = self.consensus;
        let mut after = Consensus::of(&self.raft);
        (after.applied, after.first) = (before.applied, self.raft.base().index.next());
        (after.disk_full, after.is_changing) = (before.disk_full, before.is_changing);
        after.leader_changes = before.leader_changes;
        if after.leader.is_some() && (after.leader, after.term) != (before.leader, before.term) {
            after.leader_changes += 1;
            self.ask_leader_for_clock();
        }
        if (after.role, after.leader) != (before.role, before.leader) {
            log_role(&after);
        }
        if after.leader.is_some() {
            self.last_leader = after.leader;
            self.last_leader_us = self.now.mono_us;
        }
        self.consensus = after;
        (after.leader, after.term) != (before.leader, before.term)
    }

    pub(crate) fn refresh_members(&mut self) {
        let status = self.raft.status();
        if !self.raft.is_leader() {
            for member in self.members.values_mut() {
                (member.matched, member.is_alive) = (0, true);
                (member.quiet_ms, member.needs_snapshot) = (0, false);
            }
            return;
        }
        let quiet_max = self.config.election_timeout_ms / self.config.tick_ms;
        for peer in status.peers {
            if let Some(member) = self.members.get_mut(&peer.id) {
                member.matched = peer.match_index.0;
                member.is_alive = u64::from(peer.quiet_ticks) < quiet_max;
                member.quiet_ms = u64::from(peer.quiet_ticks) * self.config.tick_ms;
                member.needs_snapshot = peer.needs_snapshot;
            }
        }
    }
}

fn log_role(consensus: &Consensus) {
    let term = consensus.term.0;
    match (consensus.role, consensus.leader) {
        (Role::Leader, _) => tracing::info!(term, "leading"),
        (Role::Follower, Some(leader)) => tracing::info!(term, leader = leader.0, "following"),
        (role, None) => tracing::info!(term, %role, "no leader"),
        (role, Some(leader)) => tracing::info!(term, %role, leader = leader.0, "campaigning"),
    }
}
