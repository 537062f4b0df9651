//! The follower's side of replication (paper, section 5.3).

use buggify::Point;

use crate::error::StepError;
use crate::message::{
    AppendEntries, AppendEntriesResponse, AppendOutcome, Heartbeat, HeartbeatResponse,
};
use crate::raft::{Raft, State};
use crate::types::{Entry, EntryId, LogIndex, NodeId, Round, Session};

impl Raft {
    /// Refuses a leader that has other entries than the committed ones. A correct leader never does,
    /// because it holds every committed entry (Leader Completeness, section 5.4.3).
    pub(crate) fn refuse_conflict_below_commit(
        &self,
        of_leader: impl IntoIterator<Item = EntryId>,
    ) -> Result<(), StepError> {
        let (base, commit) = (self.log.base(), self.log.commit());
        for found in of_leader.into_iter().take_while(|id| id.index <= commit) {
            let conflict = match self.log.id(found.index) {
                Some(own) => (own != found).then_some(own),
                // The entry is compacted, but terms never fall within a log.
                None => (found.term > base.term).then_some(base),
            };
            if let Some(committed) = conflict {
                return Err(StepError::ConflictBelowCommit { found, committed });
            }
        }
        Ok(())
    }

    /// Handles a validated append from the current leader.
    pub(crate) fn on_append_entries(&mut self, from: NodeId, append: AppendEntries) {
        let AppendEntries {
            term,
            prev,
            commit,
            round,
            session,
            entries,
        } = append;
        self.begin_session(session);
        // Entries before the base are committed, so they match the leader's.
        let is_below_base = prev.index < self.log.base().index;
        if !is_below_base && !self.log.contains(prev) {
            let hint = match buggify::point(Point::RejectionWithoutHint) {
                false => self.log.last_at_most(prev.index, prev.term),
                true => EntryId::ZERO,
            };
            let outcome = AppendOutcome::Rejected {
                prev: prev.index,
                hint,
            };
            self.outbox.send(
                from,
                AppendEntriesResponse {
                    term,
                    round,
                    session,
                    outcome,
                },
            );
            return;
        }
        let end = entries.last().map_or(prev, |entry| entry.id).index;
        self.take_entries(entries);
        let match_index = end.max(self.log.base().index);
        // Commit only as far as this message proves a match. Later entries may be stale.
        self.commit_up_to(commit.min(match_index));
        if match_index > self.log.durable() {
            self.echo_round_early(from, round, session);
            if let State::Follower(follower) = &mut self.state {
                follower.unreported = follower.unreported.max(Some(match_index));
            }
            if self.owes_acceptance(match_index) {
                return;
            }
        }
        let outcome = AppendOutcome::Accepted { match_index };
        self.outbox.send_acceptance(
            from,
            AppendEntriesResponse {
                term,
                round,
                session,
                outcome,
            },
        );
    }

    /// Appends the entries that the log lacks.
    ///
    /// Only a conflict truncates the log: an entry with the same index but another term. The
    /// message may be delayed, so truncating in any other case could drop acknowledged entries.
    fn take_entries(&mut self, entries: Vec<Entry>) {
        let last = self.log.last().index;
        let base = self.log.base().index;
        let is_held = |entry: &Entry| entry.id.index <= base || self.log.contains(entry.id);
        let starts_at_end = entries.first().is_none_or(|first| first.id.index > last);
        let held = if starts_at_end {
            0
        } else {
            entries.iter().take_while(|e| is_held(e)).count()
        };
        let mut news = entries.into_iter().skip(held).peekable();
        if let Some(first) = news.peek()
            && first.id.index <= last
        {
            let cut = first.id.index;
            self.log.truncate_from(cut);
            self.confs.truncate_from(cut);
            self.writes.truncated(cut.previous());
        }
        for entry in news {
            self.take_conf(&entry);
            self.log.append(entry);
        }
    }

    /// Answers a new round before the entries are durable, so that the leader's reads do not wait
    /// for this node's disk.
    fn echo_round_early(&mut self, from: NodeId, round: Round, session: Session) {
        if let State::Follower(follower) = &mut self.state
            && round > follower.round_echoed
            && !buggify::point(Point::RoundNotEchoedEarly)
        {
            follower.round_echoed = round;
            self.outbox.send(
                from,
                HeartbeatResponse {
                    term: self.term,
                    round,
                    session,
                },
            );
        }
    }

    /// Records an acceptance up to `match_index`. Returns true if an earlier one already covers it.
    ///
    /// This keeps responses from piling up when the leader retries while this node's disk hangs.
    fn owes_acceptance(&mut self, match_index: LogIndex) -> bool {
        let State::Follower(follower) = &mut self.state else {
            return false;
        };
        let is_owed = match_index <= follower.acceptance_said;
        follower.acceptance_said = follower.acceptance_said.max(match_index);
        is_owed
    }

    /// Switches to a newer session, if the leader has started one. The leader ignores responses
    /// from older sessions, so this node must send them again.
    fn begin_session(&mut self, session: Session) {
        if let State::Follower(follower) = &mut self.state
            && session > follower.session
        {
            follower.session = session;
            follower.acceptance_said = LogIndex(0);
            follower.round_echoed = Round(0);
        }
    }

    pub(crate) fn on_heartbeat(&mut self, from: NodeId, heartbeat: Heartbeat) {
        self.commit_up_to(heartbeat.commit);
        if let State::Follower(follower) = &mut self.state {
            follower.round_echoed = follower.round_echoed.max(heartbeat.round);
            follower.response_elapsed = 0;
        }
        let Heartbeat {
            term,
            round,
            session,
            ..
        } = heartbeat;
        self.outbox.send(
            from,
            HeartbeatResponse {
                term,
                round,
                session,
            },
        );
    }

    fn commit_up_to(&mut self, index: LogIndex) {
        if index > self.log.commit() {
            self.log.commit_to(index);
        }
    }
}
