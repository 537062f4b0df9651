//! Tells slow links and disks from failed ones, so that slowness causes no election and elections
//! end. These rules change only timers, and so cannot affect safety.

use crate::message::HeartbeatResponse;
use crate::raft::{Raft, State};
use crate::types::{NodeId, Round, Term};

/// No wait exceeds this many of the longest election timeouts.
const TIMEOUTS_MAX: u32 = 8;

/// The number of longest election timeouts after which a disk may hang.
const DISK_PATIENCE_TIMEOUTS: u32 = 2;

/// Slow disks prolong a transfer by at most this many longest timeouts, because writes wait meanwhile.
const TRANSFER_TIMEOUTS_MAX: u32 = 3;

impl Raft {
    /// The least size of a message whose parts count as contact. Smaller ones delay nothing, and a
    /// node also sends them after it has stopped leading or following.
    pub const LARGE_MESSAGE_BYTES: usize = 32 << 10;

    /// Reports that a part of a message of `message_bytes` has come from `peer`. That counts as
    /// contact if the message is large, because heartbeats and their responses wait behind it.
    ///
    /// A follower meanwhile keeps answering its leader. Those answers confirm no round.
    pub fn peer_sending(&mut self, peer: NodeId, message_bytes: usize) {
        let is_large = message_bytes >= Raft::LARGE_MESSAGE_BYTES;
        match &mut self.state {
            State::Leader(_) if is_large => self.peer_follows(peer, self.term),
            State::Follower(follower)
                if follower.leader == Some(peer) && !follower.leader_reset =>
            {
                if is_large {
                    self.election_elapsed = 0;
                }
                if follower.response_elapsed >= self.config.heartbeat_ticks {
                    follower.response_elapsed = 0;
                    let response = HeartbeatResponse {
                        term: self.term,
                        round: Round(0),
                        session: follower.session,
                    };
                    self.outbox.send(peer, response);
                }
            }
            _ => {}
        }
        self.check();
    }

    /// Reports that `peer` has sent a request to this node as the leader of `term`. That counts as
    /// contact, because its responses may wait behind many such requests.
    pub fn peer_follows(&mut self, peer: NodeId, term: Term) {
        if let State::Leader(leader) = &mut self.state
            && let Some(progress) = leader.progress.get_mut(&peer)
            && term == self.term
        {
            progress.quiet_ticks = 0;
        }
    }

    /// Lengthens the timeout of the campaign in which this node has just voted. Each failed campaign
    /// doubles it, because other voters may need longer to store their votes.
    pub(crate) fn back_off(&mut self) {
        let factor = 2_u32.saturating_pow(self.campaign_count).min(TIMEOUTS_MAX);
        self.election_timeout = self.election_timeout.saturating_mul(factor);
        self.campaign_count = self.campaign_count.saturating_add(1);
    }

    /// Adds two ticks to a campaign for each tick that this node's vote waits for the disk: one
    /// for this disk, and one for those of the others.
    pub(crate) fn allow_for_disks(&mut self) {
        if self.leader().is_none() && self.writes.durable_promise() != self.promise() {
            let longer = self.election_timeout.saturating_add(2);
            self.election_timeout = longer.min(self.timeouts(TIMEOUTS_MAX));
        }
    }

    /// Returns the time for a leadership transfer. The target needs up to two syncs for the last
    /// entries and one for its vote, and this node's disk shows how long a sync takes.
    pub(crate) fn transfer_patience(&self) -> u32 {
        let syncs = self.writes.recent_ticks().saturating_mul(3);
        let extra = syncs.min(self.timeouts(TRANSFER_TIMEOUTS_MAX));
        self.config.election_timeout_ticks_min.saturating_add(extra)
    }

    /// Returns true if the disk has stalled for so long that it may hang.
    pub(crate) fn disk_hangs(&self) -> bool {
        self.writes.stalled_ticks() > self.timeouts(DISK_PATIENCE_TIMEOUTS)
    }

    /// Returns true if a leader must step down for its disk. It still sends heartbeats, so no
    /// follower would replace it (hashicorp raft issue 503).
    ///
    /// An election gains nothing while all disks are slow. So the wait counts only while another
    /// voter is ahead, and it allows for the time that recent writes took.
    pub(crate) fn must_give_way(&self) -> bool {
        let usual = self.writes.recent_ticks().saturating_mul(2);
        let patience = self.timeouts(DISK_PATIENCE_TIMEOUTS).saturating_add(usual);
        let is_behind = self.writes.overtaken_ticks() > patience;
        let is_hopeless = self.writes.stalled_ticks() > self.timeouts(TIMEOUTS_MAX);
        self.disk_hangs() && (is_behind || is_hopeless)
    }

    /// Returns true if this node leads, and another voter has stored more of its log.
    pub(crate) fn is_overtaken(&self) -> bool {
        let State::Leader(leader) = &self.state else {
            return false;
        };
        leader.progress.iter().any(|(node, peer)| {
            peer.match_index > self.log.durable() && self.confs.latest().is_voter(*node)
        })
    }

    fn timeouts(&self, count: u32) -> u32 {
        self.config.election_timeout_ticks_max.saturating_mul(count)
    }
}
