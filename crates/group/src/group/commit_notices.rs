//! Lets commit notices travel with the next append.
//!
//! A leader announces a new commit index with an empty append, which each follower answers. These
//! *notices* double the messages of a write. While writes follow each other closely, a notice waits
//! for the next message to its follower, or for [`Config::notice_delay_us`](crate::Config). A later
//! append or notice replaces it. To Raft, this is a network that delays or loses a message.
//!
//! A notice never waits if it starts a read round, or if its follower forwards writes. So only
//! subscribers and waiting clients of the other followers can see the delay.

use std::collections::BTreeMap;

use raft::{Message, NodeId, Round};

use crate::message::PeerMessage;

/// A write follows closely if it comes at most this long after the last append or notice. So a slow
/// commit does not count as a pause.
const CLOSE_US: u64 = 2_000;

/// The time for which a follower gets its notices at once after it has forwarded a batch.
const FORWARDER_US: u64 = 1_000_000;

#[derive(Debug)]
pub(super) struct CommitNotices {
    delay_us: u64,
    followers: BTreeMap<NodeId, Follower>,
}

#[derive(Debug, Default)]
struct Follower {
    /// The waiting notice and its deadline.
    held: Option<(PeerMessage, u64)>,
    /// The read round of the last append.
    round: Round,
    /// The time of the last append or notice.
    appended_us: Option<u64>,
    /// True if the last append with entries followed closely.
    expects_append: bool,
    forwards_until_us: u64,
}

impl CommitNotices {
    pub(super) fn new(delay_us: u64) -> Self {
        let followers = BTreeMap::new();
        CommitNotices {
            delay_us,
            followers,
        }
    }

    /// Notes that a follower has forwarded a batch.
    pub(super) fn note_forward(&mut self, now_us: u64, from: NodeId) {
        self.followers.entry(from).or_default().forwards_until_us = now_us + FORWARDER_US;
    }

    /// Moves a turn's messages and the notices that are due to `out`. Each peer's messages keep their order.
    pub(super) fn send(
        &mut self,
        now_us: u64,
        messages: impl IntoIterator<Item = (NodeId, PeerMessage)>,
        out: &mut Vec<(NodeId, PeerMessage)>,
    ) {
        for (to, message) in messages {
            let follower = self.followers.entry(to).or_default();
            let may_wait = follower.may_wait(now_us, &message) && self.delay_us > 0;
            let is_append = matches!(message, PeerMessage::Raft(Message::AppendEntries(_)));
            match follower.held.take() {
                None if may_wait => follower.held = Some((message, now_us + self.delay_us)),
                Some((_, due_us)) if may_wait => follower.held = Some((message, due_us)),
                Some((notice, _)) if !is_append => out.extend([(to, notice), (to, message)]),
                _ => out.push((to, message)),
            }
        }
        for (&to, follower) in &mut self.followers {
            if let Some((notice, _)) = follower.held.take_if(|(_, due_us)| *due_us <= now_us) {
                out.push((to, notice));
            }
        }
    }

    /// Returns the earliest deadline of the waiting notices.
    pub(super) fn deadline_us(&self) -> Option<u64> {
        let held = self.followers.values().flat_map(|follower| &follower.held);
        held.map(|(_, due_us)| *due_us).min()
    }
}

impl Follower {
    fn may_wait(&mut self, now_us: u64, message: &PeerMessage) -> bool {
        let PeerMessage::Raft(Message::AppendEntries(append)) = message else {
            return false;
        };
        let starts_round = std::mem::replace(&mut self.round, append.round) != append.round;
        let previous_us = self.appended_us.replace(now_us);
        if !append.entries.is_empty() {
            self.expects_append = previous_us.is_some_and(|us| now_us - us <= CLOSE_US);
            return false;
        }
        self.expects_append && !starts_round && now_us >= self.forwards_until_us
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft::{
        AppendEntries, Entry, EntryId, EntryKind, LogIndex, ReadIndexResponse, Session, Term,
    };

    use super::*;

    const PEER: NodeId = NodeId(2);
    const DELAY_US: u64 = 1_000;

    fn append(entry_count: usize, round: u64) -> PeerMessage {
        let entry = Entry {
            id: EntryId::ZERO,
            time_ms: 0,
            kind: EntryKind::Noop,
            payload: Bytes::new(),
        };
        PeerMessage::Raft(Message::AppendEntries(AppendEntries {
            term: Term(1),
            prev: EntryId::ZERO,
            commit: LogIndex(0),
            round: Round(round),
            session: Session(0),
            entries: vec![entry; entry_count],
        }))
    }

    fn sent(
        notices: &mut CommitNotices,
        now_us: u64,
        messages: &[PeerMessage],
    ) -> Vec<PeerMessage> {
        let mut sent = Vec::new();
        let messages = messages.iter().map(|message| (PEER, message.clone()));
        notices.send(now_us, messages, &mut sent);
        sent.into_iter().map(|(_, message)| message).collect()
    }

    fn after_close_appends() -> CommitNotices {
        let mut notices = CommitNotices::new(DELAY_US);
        let appends = [append(1, 0), append(2, 0)];
        assert_eq!(sent(&mut notices, 0, &appends), appends);
        notices
    }

    #[test]
    fn a_notice_waits_for_the_next_message_or_its_deadline() {
        let mut notices = after_close_appends();
        assert_eq!(
            sent(&mut notices, 0, &[append(0, 0), append(1, 0)]),
            [append(1, 0)]
        );
        let answer = ReadIndexResponse {
            term: Term(1),
            request: 1,
            index: LogIndex(0),
        };
        let messages = [append(0, 0), PeerMessage::Raft(answer.into())];
        assert_eq!(sent(&mut notices, 0, &messages), messages);
        assert_eq!(sent(&mut notices, 0, &[append(0, 0)]), []);
        assert_eq!(notices.deadline_us(), Some(DELAY_US));
        assert_eq!(sent(&mut notices, DELAY_US - 1, &[]), []);
        assert_eq!(sent(&mut notices, DELAY_US, &[]), [append(0, 0)]);
        assert_eq!(notices.deadline_us(), None);
    }

    #[test]
    fn a_later_notice_replaces_the_waiting_one_and_keeps_its_deadline() {
        let mut notices = after_close_appends();
        let mut later = append(0, 0);
        if let PeerMessage::Raft(Message::AppendEntries(append)) = &mut later {
            append.commit = LogIndex(2);
        }
        let later = [later];
        assert_eq!(sent(&mut notices, 0, &[append(0, 0)]), []);
        assert_eq!(sent(&mut notices, DELAY_US - 1, &later), []);
        assert_eq!(sent(&mut notices, DELAY_US, &[]), later);
    }

    #[test]
    fn writes_that_commit_slowly_still_follow_closely() {
        let mut notices = CommitNotices::new(DELAY_US);
        let (write, notice) = ([append(1, 0)], [append(0, 0)]);
        assert_eq!(sent(&mut notices, 0, &write), write);
        assert_eq!(sent(&mut notices, 10_000, &notice), notice);
        assert_eq!(sent(&mut notices, 10_100, &write), write);
        assert_eq!(sent(&mut notices, 20_000, &notice), []);
        assert_eq!(sent(&mut notices, 20_100, &write), write);
        assert_eq!(notices.deadline_us(), None);
    }

    #[test]
    fn the_notice_of_a_lone_write_does_not_wait() {
        let messages = [append(1, 0), append(0, 0)];
        assert_eq!(
            sent(&mut after_close_appends(), CLOSE_US + 1, &messages),
            messages
        );
    }

    #[test]
    fn a_notice_that_a_client_needs_does_not_wait() {
        assert_eq!(
            sent(&mut after_close_appends(), 0, &[append(0, 1)]),
            [append(0, 1)]
        );

        let mut notices = after_close_appends();
        notices.note_forward(0, PEER);
        assert_eq!(sent(&mut notices, 0, &[append(0, 0)]), [append(0, 0)]);
    }
}
