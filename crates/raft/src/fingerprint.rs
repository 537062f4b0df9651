//! A hash of a replica's state, by which an exhaustive search recognizes states that it has
//! visited.

use std::hash::{Hash, Hasher};
use std::num::NonZeroU64;

use crate::lease::Grantor;
use crate::raft::{Raft, State};
use crate::random::Random;
use crate::types::Round;

impl Raft {
    /// Feeds the state to `hasher` in a canonical form.
    ///
    /// Replicas with equal fingerprints react alike to all inputs, as long as no timeout expires. A
    /// search models timeouts as calls of [`Raft::campaign`].
    ///
    /// The hash omits timers, random values, and the ids of disk requests. Unless `resets`
    /// is true, it also omits state that only [`Raft::peer_reset`] uses. New fields are included
    /// automatically, which can make a search longer but never wrong.
    pub fn fingerprint(&self, resets: bool, hasher: &mut impl Hasher) {
        self.canonical(resets).hash(hasher);
    }

    fn canonical(&self, resets: bool) -> Raft {
        let mut raft = self.clone();
        raft.election_elapsed = 0;
        raft.election_timeout = 0;
        raft.campaign_count = 0;
        raft.random = Random::for_node(0, raft.config.id);
        raft.config.seed = 0;
        raft.process = NonZeroU64::MIN;
        raft.writes.rename();
        raft.read_back.rename();
        match &mut raft.state {
            State::Follower(follower) => {
                follower.reads.forget_time();
                follower.response_elapsed = 0;
                follower.unreported.take_if(|_| !self.has_leases());
                if !resets {
                    follower.ignored_pre_vote = None;
                }
            }
            State::PreCandidate(_) | State::Candidate(_) => {}
            State::Leader(leader) => {
                if !self.has_leases() {
                    leader.grantor = Grantor::default();
                }
                // Only the number of open rounds matters, up to its limit.
                if leader.closed_round < leader.round && self.open_rounds_max == 1 {
                    leader.closed_round = Round(0);
                }
                for progress in leader.progress.values_mut() {
                    progress.forget_time();
                }
                if let Some(transfer) = &mut leader.transfer {
                    transfer.ticks = 0;
                }
            }
        }
        raft
    }
}

#[cfg(test)]
mod tests {
    use std::hash::DefaultHasher;

    use super::*;
    use crate::config::{Config, Recovered};
    use crate::types::NodeId;

    fn fingerprint(raft: &Raft) -> u64 {
        let mut hasher = DefaultHasher::new();
        raft.fingerprint(false, &mut hasher);
        hasher.finish()
    }

    fn raft(id: u64, seed: u64) -> Raft {
        let mut config = Config::new(NodeId(id), (1..=3).map(NodeId));
        config.seed = seed;
        Raft::new(config, Recovered::default()).expect("an empty disk")
    }

    /// Fixes the next read request id, which depends on the seed and is part of the fingerprint.
    fn with_equal_request_names(mut raft: Raft) -> Raft {
        raft.next_read_request = 1;
        raft
    }

    #[test]
    fn time_and_dice_are_left_out() {
        let first = with_equal_request_names(raft(1, 7));
        let mut second = with_equal_request_names(raft(1, 8));
        second.tick();
        assert_eq!(fingerprint(&first), fingerprint(&second));
    }

    #[test]
    fn what_decides_is_in() {
        let first = with_equal_request_names(raft(1, 7));
        let other_node = with_equal_request_names(raft(2, 7));
        assert_ne!(fingerprint(&first), fingerprint(&other_node));
        let mut campaigning = first.clone();
        campaigning.campaign();
        assert_ne!(fingerprint(&first), fingerprint(&campaigning));
        let asking = fingerprint(&campaigning);
        campaigning.ready();
        assert_ne!(asking, fingerprint(&campaigning), "the messages have left");
    }

    #[test]
    fn writes_are_renamed_but_not_forgotten() {
        let mut once = with_equal_request_names(raft(1, 7));
        let mut twice = once.clone();
        for raft in [&mut once, &mut twice] {
            raft.writes.start(raft.log.last().index);
        }
        let under_way = fingerprint(&once);
        let write = twice.writes.start(twice.log.last().index);
        assert_ne!(under_way, fingerprint(&twice));
        twice.writes.complete(crate::types::WriteId(write.0 - 1));
        assert_eq!(
            under_way,
            fingerprint(&twice),
            "one is under way, by another name"
        );
    }
}
