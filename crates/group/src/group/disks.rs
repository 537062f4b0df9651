//! Tracks the members' full disks, moves leadership away from them, and limits writes.
//!
//! A disk counts as full while its log still has some *room*. A node takes the entries that fit into that room, so
//! writes in flight complete and deletions get through. Members with a full disk tell the others at every heartbeat.
//! Gateways then refuse new writes unless the leader and a majority have space.

use std::collections::BTreeMap;

use raft::{Heartbeat, LogIndex, Message, NodeId};
use wal::format::record_bytes;

use crate::message::{DiskState, PeerMessage};
use crate::storage;

use super::Group;

/// Heartbeats that a leader waits before it hands over. Equal disks fill together, and it must hear of that first.
const HAND_OVER_HEARTBEATS: u64 = 2;

/// The time for which a leader waits for its spill disk before it hands over.
const SPILL_WAIT_US_MAX: u64 = 1_000_000;

/// This node's knowledge of the members' disks.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    /// Bytes that this node's log still takes while its disk is full.
    room_bytes: u64,
    full_since_us: u64,
    /// The highest commit index in an append that this node could not take on its full disk.
    missed_commit: LogIndex,
    next_tell_us: u64,
    /// The first time at which a hung spill disk may cause another handover. All members' disks may hang.
    next_hand_over_us: u64,
    /// Other members with a full disk, with the time of their report. Reports expire, because a
    /// retraction may be lost.
    full_peers: BTreeMap<NodeId, (DiskState, u64)>,
}

impl Group {
    /// Reports that the log's disk is short of space, or has space again. While it is short, only entries that fit
    /// into [`Group::set_disk_room`] are taken: others would wait in front of votes.
    pub fn set_disk_full(&mut self, is_full: bool) {
        if std::mem::replace(&mut self.consensus.disk_full, is_full) != is_full {
            self.disks.full_since_us = self.now.mono_us;
            self.tell_disk();
        }
    }

    /// Sets the bytes of entries that this node's log still takes on its full disk.
    pub fn set_disk_room(&mut self, bytes: u64) {
        self.disks.room_bytes = bytes;
    }

    /// Returns those bytes.
    pub fn disk_room(&self) -> u64 {
        self.disks.room_bytes
    }

    /// Handles a member's report about its disk.
    pub fn on_disk_state(&mut self, from: NodeId, state: DiskState) {
        self.health.on_report(from, state, self.now.mono_us);
        match state.is_full {
            true => self
                .disks
                .full_peers
                .insert(from, (state, self.now.mono_us)),
            false => self.disks.full_peers.remove(&from),
        };
    }

    pub(crate) fn tick_disks(&mut self) {
        let now_us = self.now.mono_us;
        let kept_us = 2 * self.config.election_timeout_ms * 1000;
        self.disks
            .full_peers
            .retain(|_, (_, told_us)| now_us < *told_us + kept_us);
        let has_news = self.consensus.disk_full || self.health.is_withdrawn;
        if has_news && now_us >= self.disks.next_tell_us {
            self.tell_disk();
        }
        // A leader that cannot apply renews no room and ends no time to live.
        if self.raft.is_leader()
            && now_us >= self.disks.next_hand_over_us
            && self.is_held_by_spill_disk()
        {
            self.disks.next_hand_over_us = now_us + self.patience_us();
            self.hand_over_for_disk("spill disk is too slow", |group, id| group.serves(id));
        }
        // Raft's own step-down takes longer than a client's timeout, and misses batches that wait for a receipt.
        if self.raft.is_leader()
            && now_us >= self.disks.next_hand_over_us
            && self.unusual_disk_stall_us() >= 2 * self.config.election_timeout_ms * 1000
        {
            self.disks.next_hand_over_us = now_us + self.patience_us();
            let is_fit = |group: &Group, id| group.serves(id) && group.copies_promptly(id);
            self.hand_over_for_disk("disk hangs", is_fit);
        }
        if self.raft.is_leader()
            && now_us >= self.disks.next_hand_over_us
            && self.waits_alone_for_views()
        {
            self.disks.next_hand_over_us = now_us + self.patience_us();
            self.hand_over_for_disk("memory waits for a snapshot", |group, id| group.serves(id));
        }
        if self.raft.is_leader() && self.is_aside() {
            self.hand_over_for_disk("spill disk takes no writes", |group, id| group.serves(id));
        }
        if !self.consensus.disk_full {
            return;
        }
        let wait_us = HAND_OVER_HEARTBEATS * self.config.heartbeat_ms * 1000;
        if self.raft.is_leader() && now_us >= self.disks.full_since_us + wait_us {
            self.hand_over_for_disk("disk is full", |_, _| true);
        }
    }

    /// Returns true if any member is known to have a full disk. Standbys count only for themselves.
    #[inline]
    pub fn has_full_disk(&self) -> bool {
        self.consensus.disk_full || self.disks.full_peers.keys().any(|id| !self.is_standby(*id))
    }

    /// Returns true if full disks keep the group from taking writes other than deletions.
    pub fn lacks_space(&self) -> bool {
        let is_voter_full = self.raft.conf().voters.iter().any(|id| self.is_full(*id));
        self.raft
            .leader()
            .is_some_and(|leader| self.is_full(leader))
            || (is_voter_full && !self.majority_has_space())
    }

    /// Returns true if this node lacks committed entries and has no room for them, in its log or on its spill disk: it
    /// can serve nothing.
    #[inline]
    pub fn is_behind_on_full_disk(&self) -> bool {
        self.is_aside() || self.lags_on_full_disk()
    }

    /// Returns true if this node misses committed entries because its data disk is full.
    #[inline]
    pub(super) fn lags_on_full_disk(&self) -> bool {
        self.consensus.disk_full && self.disks.missed_commit > self.raft.commit()
    }

    /// Returns true if a follower reports that it lags on a full disk. Keeping the log for it would
    /// not help.
    pub(super) fn is_peer_behind_on_full_disk(&self, peer: NodeId) -> bool {
        self.disks
            .full_peers
            .get(&peer)
            .is_some_and(|(state, _)| state.is_behind)
    }

    /// Takes room for a forwarded batch.
    pub(super) fn admit_batch(&mut self, bytes: usize) -> bool {
        !self.consensus.disk_full || self.take_room(record_bytes(bytes as u64))
    }

    /// Turns an append that does not fit into a heartbeat. The leader sends it again, at most once a heartbeat.
    pub(super) fn admit_to_disk(&mut self, message: Message) -> Message {
        let (Message::AppendEntries(append), true) = (&message, self.consensus.disk_full) else {
            return message;
        };
        let entries = append
            .entries
            .iter()
            .filter(|entry| !storage::always_finds_room(entry));
        let fits = self.take_room(
            entries
                .map(|entry| record_bytes(entry.payload.len() as u64))
                .sum(),
        );
        if !fits || append.prev.index > self.raft.last_index() {
            self.disks.missed_commit = self.disks.missed_commit.max(append.commit);
        }
        if fits {
            return message;
        }
        without_entries(append)
    }

    fn take_room(&mut self, bytes: u64) -> bool {
        let fits = bytes <= self.disks.room_bytes;
        if fits {
            self.disks.room_bytes -= bytes;
        }
        fits
    }

    pub(super) fn tell_disk(&mut self) {
        self.disks.next_tell_us = self.now.mono_us + self.config.heartbeat_ms * 1000;
        let state = DiskState {
            is_full: self.consensus.disk_full,
            is_behind: match self.consensus.disk_full {
                true => self.is_behind_on_full_disk(),
                false => self.health.is_withdrawn,
            },
        };
        for (&id, member) in &self.members {
            if id != self.config.node && member.connected {
                self.messages.push((id, PeerMessage::DiskState(state)));
            }
        }
    }

    /// Returns true if one call hangs, or if many slow ones have left this node behind. Members that are as slow have
    /// said so by then.
    fn is_held_by_spill_disk(&self) -> bool {
        self.spill_wait_us() >= SPILL_WAIT_US_MAX
            || (self.store().awaits_bales()
                && self.request_delay_us() >= self.patience_us() + SPILL_WAIT_US_MAX)
    }

    fn hand_over_for_disk(&mut self, fault: &str, is_fit: fn(&Group, NodeId) -> bool) {
        if !self.majority_has_space() {
            return;
        }
        let fit = self.members.iter().filter(|(id, member)| {
            member.votes
                && member.stopping.is_none()
                && self.has_space(**id)
                && **id != self.config.node
                && is_fit(self, **id)
        });
        if let Some((&to, _)) = fit.max_by_key(|(id, it)| (self.successor_rank(**id), it.matched))
            && self.raft.transfer_leadership(Some(to)).is_ok()
        {
            tracing::warn!(
                to = to.0,
                "transferring leadership because this node's {fault}"
            );
        }
    }

    fn majority_has_space(&self) -> bool {
        let voters = &self.raft.conf().voters;
        voters.iter().filter(|id| self.has_space(**id)).count() > voters.len() / 2
    }

    fn has_space(&self, id: NodeId) -> bool {
        let is_there = self
            .members
            .get(&id)
            .is_some_and(|member| member.connected && member.is_alive);
        (is_there || id == self.config.node) && !self.is_full(id)
    }

    pub(super) fn is_full(&self, id: NodeId) -> bool {
        match id == self.config.node {
            true => self.consensus.disk_full,
            false => self.disks.full_peers.contains_key(&id),
        }
    }
}

/// Returns the heartbeat that takes the place of a refused append.
pub(super) fn without_entries(append: &raft::AppendEntries) -> Message {
    Message::Heartbeat(Heartbeat {
        term: append.term,
        // The logs are not compared here, so nothing may be committed.
        commit: LogIndex(0),
        round: append.round,
        session: append.session,
    })
}
