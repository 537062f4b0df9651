//! Decides when the reactor may write to the log by itself.
//!
//! The reactor does nothing else during an inline write. Writes that arrive meanwhile lose nothing,
//! because they need the next sync anyway. Reads do lose time. So once a read has waited for an
//! inline write, the disk thread does the writing for a while.

use raft::{Message, NodeId, Round};
use replica::PeerMessage;

/// The time without inline writes after one has delayed a read.
const PAUSE_US: u64 = 250_000;

#[derive(Debug, Default)]
pub(super) struct InlinePolicy {
    state: State,
    paused_until_us: u64,
    /// The read round of the last heartbeat or append that this node sent or answered.
    round: Round,
    /// The number of read indexes that this node's clients had received at the last turn.
    local_reads: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    Writing,
    /// The next turn handles the input that arrived during the write.
    Written,
}

impl InlinePolicy {
    /// Inspects the output of a turn. Returns true if the turn may end with an inline write.
    pub(super) fn allows(
        &mut self,
        now_us: u64,
        local_reads: u64,
        messages: &[(NodeId, PeerMessage)],
    ) -> bool {
        let mut has_read = std::mem::replace(&mut self.local_reads, local_reads) != local_reads;
        for (_, message) in messages {
            has_read |= self.serves_read(message);
        }
        if self.state == State::Written {
            self.state = State::Idle;
            if has_read {
                self.paused_until_us = now_us + PAUSE_US;
            }
        }
        self.state == State::Idle && !has_read && now_us >= self.paused_until_us
    }

    pub(super) fn write_began(&mut self) {
        self.state = State::Writing;
    }

    pub(super) fn write_ended(&mut self) {
        self.state = State::Written;
    }

    fn serves_read(&mut self, message: &PeerMessage) -> bool {
        let round = match message {
            PeerMessage::Raft(Message::ReadIndex(_) | Message::ReadIndexResponse(_)) => {
                return true;
            }
            PeerMessage::Raft(Message::AppendEntries(append)) => append.round,
            PeerMessage::Raft(Message::Heartbeat(heartbeat)) => heartbeat.round,
            PeerMessage::Raft(Message::HeartbeatResponse(response)) => response.round,
            _ => return false,
        };
        std::mem::replace(&mut self.round, round) != round
    }
}

#[cfg(test)]
mod tests {
    use raft::{HeartbeatResponse, Session, Term};

    use super::*;

    fn answer(round: u64) -> [(NodeId, PeerMessage); 1] {
        let response = HeartbeatResponse {
            term: Term(1),
            round: Round(round),
            session: Session(0),
        };
        [(NodeId(1), PeerMessage::Raft(response.into()))]
    }

    #[test]
    fn a_delayed_read_pauses_inline_writes() {
        for (local_reads, round) in [(1, 0), (0, 1)] {
            let mut policy = InlinePolicy::default();
            policy.write_ended();
            assert!(!policy.allows(0, local_reads, &answer(round)));
            assert!(!policy.allows(PAUSE_US - 1, local_reads, &[]));
            assert!(policy.allows(PAUSE_US, local_reads, &[]));
        }
    }

    #[test]
    fn heartbeats_and_reads_between_writes_pause_nothing() {
        let mut policy = InlinePolicy::default();
        policy.write_ended();
        assert!(policy.allows(0, 0, &answer(0)));
        assert!(!policy.allows(1, 1, &answer(1)));
        assert!(policy.allows(2, 1, &[]));
    }

    #[test]
    fn the_standby_makes_no_inline_write() {
        let mut policy = InlinePolicy::default();
        policy.write_began();
        assert!(!policy.allows(0, 0, &[]));
    }
}
