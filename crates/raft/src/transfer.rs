//! Leadership transfer (thesis, section 3.10).
//!
//! The leader stops accepting proposals, brings the target up to date, and tells it to start an
//! election. If the target has not won within an election timeout and three syncs, the leader resumes.
//! A transfer is part of the leader's role state, so it cannot outlive the role and block later writes
//! (hashicorp raft issue 696).
//!
//! A stopping node is never the target. Otherwise nodes that stop together would pass leadership
//! around, with a new term each time.

use crate::error::TransferError;
use crate::message::TimeoutNow;
use crate::raft::{Leader, Raft, State};
use crate::types::NodeId;

/// A transfer under way.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    pub(crate) ticks: u32,
    /// True once `TimeoutNow` has been sent.
    told: bool,
}

impl Raft {
    /// Marks this node as stopping: it starts no more elections and declines transfers.
    ///
    /// It still votes. A leader keeps leading, and a candidate finishes its election. A sole voter
    /// is exempt, because no other node could finish the pending work.
    pub fn begin_stop(&mut self) {
        self.is_stopping = true;
    }

    /// Tells the leader that `peer` is stopping and must not become its successor. Repeat this for
    /// each new leader and each new connection, because the peer may have restarted.
    pub fn peer_stops(&mut self, peer: NodeId) {
        if let State::Leader(leader) = &mut self.state
            && let Some(progress) = leader.progress.get_mut(&peer)
        {
            progress.is_stopping = true;
            // Proposals need not wait for a transfer that the target declines.
            leader.transfer.take_if(|transfer| transfer.to == peer);
        }
        self.check();
    }

    /// Tells the leader how much it should prefer `peer` as its successor. A new leader or connection
    /// resets the rank to 0.
    pub fn rank_successor(&mut self, peer: NodeId, rank: u32) {
        if let State::Leader(leader) = &mut self.state
            && let Some(progress) = leader.progress.get_mut(&peer)
        {
            progress.rank = rank;
        }
    }

    /// Returns true after [`Raft::begin_stop`].
    pub fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Returns false if this node is stopping and another voter exists.
    pub(crate) fn may_lead(&self) -> bool {
        !self.is_stopping || self.confs.latest().is_only_voter(self.config.id)
    }

    /// Starts a leadership transfer and returns its target.
    ///
    /// Without `to`, the target is the most up-to-date voter that is reachable and not stopping.
    /// Proposals are refused until the transfer succeeds or times out. Success
    /// shows in the soft state.
    pub fn transfer_leadership(&mut self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let known_leader = self.leader();
        let State::Leader(leader) = &mut self.state else {
            return Err(TransferError::NotLeader {
                leader: known_leader,
            });
        };
        if let Some(transfer) = &leader.transfer {
            return Err(TransferError::InProgress { to: transfer.to });
        }
        // Choose among the incoming voters. An outgoing one would have to transfer again.
        let conf = self.confs.latest();
        let to = match to {
            Some(to) if to == self.config.id || !conf.voters.contains(&to) => {
                return Err(TransferError::NotAnotherVoter { to });
            }
            Some(to)
                if leader
                    .progress
                    .get(&to)
                    .is_some_and(|peer| peer.is_stopping) =>
            {
                return Err(TransferError::Stopping { to });
            }
            Some(to) => to,
            None => leader
                .progress
                .iter()
                .filter(|(node, peer)| conf.voters.contains(node) && !peer.is_stopping)
                .filter(|(_, peer)| peer.quiet_ticks < self.config.election_timeout_ticks_min)
                .max_by_key(|(node, peer)| (peer.rank, peer.match_index, std::cmp::Reverse(**node)))
                .map(|(node, _)| *node)
                .ok_or(TransferError::NobodyReachable)?,
        };
        leader.transfer = Some(Transfer {
            to,
            ticks: 0,
            told: false,
        });
        self.check();
        Ok(to)
    }

    /// Sends `TimeoutNow` once the target has the whole log.
    pub(crate) fn hand_over(&mut self) {
        let last = self.log.last().index;
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        let Leader {
            transfer: Some(transfer),
            progress,
            ..
        } = &mut **leader
        else {
            return;
        };
        let caught_up = progress
            .get(&transfer.to)
            .is_some_and(|peer| peer.match_index == last);
        if caught_up && !transfer.told {
            transfer.told = true;
            self.outbox
                .send(transfer.to, TimeoutNow { term: self.term });
        }
    }
}

impl Leader {
    /// Advances the transfer's timer, and aborts the transfer after `ticks_max`.
    pub(crate) fn tick_transfer(&mut self, ticks_max: u32) {
        if let Some(transfer) = &mut self.transfer {
            transfer.ticks += 1;
            if transfer.ticks >= ticks_max {
                self.transfer = None;
            }
        }
    }
}
