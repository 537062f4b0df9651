//! Decides when the reactor may write to the log by itself.
//!
//! The reactor does nothing else during an inline write. That is best for a lone client, but with
//! several clients it should read and answer during the sync. So once a request has waited for an
//! inline write, the disk thread does the writing for a while. A follower's next append does not
//! count, because it needs the next sync anyway.

use raft::{Heartbeat, HeartbeatResponse, Message, NodeId, Round};
use replica::PeerMessage;

/// The time without inline writes after one has delayed a request.
const PAUSE_US: u64 = 250_000;

#[derive(Debug, Default)]
pub(super) struct InlinePolicy {
    state: State,
    paused_until_us: u64,
    /// The read round of the last heartbeat that this node sent or answered.
    round: Round,
    /// The total input of this node's clients at the last turn.
    client_bytes: u64,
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
        client_bytes: u64,
        messages: &[(NodeId, PeerMessage)],
    ) -> bool {
        let mut has_request =
            std::mem::replace(&mut self.client_bytes, client_bytes) != client_bytes;
        for (_, message) in messages {
            has_request |= self.serves_request(message);
        }
        if self.state == State::Written {
            self.state = State::Idle;
            if has_request {
                self.paused_until_us = now_us + PAUSE_US;
            }
        }
        self.state == State::Idle && now_us >= self.paused_until_us
    }

    pub(super) fn write_began(&mut self) {
        self.state = State::Writing;
    }

    pub(super) fn write_ended(&mut self) {
        self.state = State::Written;
    }

    /// Returns true if the message shows that a client of some node has sent a request.
    fn serves_request(&mut self, message: &PeerMessage) -> bool {
        match message {
            PeerMessage::Raft(Message::AppendEntries(append)) => !append.entries.is_empty(),
            PeerMessage::Raft(Message::ReadIndexResponse(_)) => true,
            PeerMessage::Raft(
                Message::Heartbeat(Heartbeat { round, .. })
                | Message::HeartbeatResponse(HeartbeatResponse { round, .. }),
            ) => std::mem::replace(&mut self.round, *round) != *round,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use raft::{Session, Term};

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
    fn a_delayed_request_pauses_inline_writes() {
        for (client_bytes, round) in [(1, 0), (0, 1)] {
            let mut policy = InlinePolicy::default();
            policy.write_ended();
            assert!(!policy.allows(0, client_bytes, &answer(round)));
            assert!(!policy.allows(PAUSE_US - 1, client_bytes, &[]));
            assert!(policy.allows(PAUSE_US, client_bytes, &[]));
        }
    }

    #[test]
    fn heartbeats_and_requests_between_writes_pause_nothing() {
        let mut policy = InlinePolicy::default();
        policy.write_ended();
        assert!(policy.allows(0, 0, &answer(0)));
        assert!(policy.allows(1, 1, &answer(1)));
        assert!(policy.allows(2, 1, &[]));
    }

    #[test]
    fn the_standby_makes_no_inline_write() {
        let mut policy = InlinePolicy::default();
        policy.write_began();
        assert!(!policy.allows(0, 0, &[]));
    }
}
