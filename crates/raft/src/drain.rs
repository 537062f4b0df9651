//! Collects the effects of all inputs into a [`Ready`].

use crate::message::{AppendOutcome, Envelope, Message};
use crate::raft::Raft;
use crate::ready::{Persist, Ready, SoftState};

impl Raft {
    /// Returns the pending work. After one or more inputs, call this until it returns `None`.
    pub fn ready(&mut self) -> Option<Ready> {
        self.drive_membership();
        self.replicate();
        self.forward_reads();
        let apply = self.take_apply();
        let persist = self.take_persist();
        let ready = Ready {
            messages: std::mem::take(&mut self.outbox.envelopes),
            persist,
            apply,
            reads: self.take_committed_reads(),
            reads_failed: std::mem::take(&mut self.reads_failed),
            read_entries: std::mem::take(&mut self.read_back.unsent),
            send_snapshots: std::mem::take(&mut self.snapshots_to_send),
            soft_state: self.take_soft_state(),
        };
        self.check();
        let is_empty = ready.messages.is_empty()
            && ready.persist.is_none()
            && ready.apply.is_empty()
            && ready.reads.is_empty()
            && ready.reads_failed.is_empty()
            && ready.read_entries.is_empty()
            && ready.send_snapshots.is_empty()
            && ready.soft_state.is_none();
        if is_empty { None } else { Some(ready) }
    }

    /// Returns the next write, if state has changed or messages must wait for the disk.
    fn take_persist(&mut self) -> Option<Persist> {
        let messages = self.take_waiting_messages();
        let promise = self.promise();
        let promise_changed = promise != self.writes.written_promise();
        let sync = promise_changed || self.log.has_unwritten();
        if !sync && messages.is_empty() {
            return None;
        }
        // The commit index is written only along with other data. It is capped at the durable
        // index, so that it never points past the end of the log after a torn write.
        let commit = self
            .log
            .commit()
            .min(self.log.durable())
            .max(self.writes.written_commit());
        let hard_state_changed = promise_changed || commit > self.writes.written_commit();
        let hard_state = hard_state_changed.then(|| {
            self.writes.write_hard_state(promise, commit);
            promise.with_commit(commit)
        });
        let base = self.log.take_unwritten_base();
        let (truncate_from, entries) = self.log.take_unwritten();
        let write = self.writes.start(self.log.last().index);
        Some(Persist {
            write,
            hard_state,
            base,
            truncate_from,
            entries,
            sync,
            messages,
        })
    }

    /// Takes the messages that must wait for the disk. No other function decides this.
    ///
    /// - While the term or vote is not durable, every message waits, because each carries the term.
    /// - An acceptance waits until its entries are durable.
    /// - All other messages leave at once. In particular, a leader sends entries while its own disk
    ///   writes them (thesis, section 10.2.1).
    ///
    /// Messages from an earlier term are dropped, because they may no longer be true.
    fn take_waiting_messages(&mut self) -> Vec<Envelope> {
        let promise_is_durable = self.writes.durable_promise() == self.promise();
        let (term, durable) = (self.term, self.log.durable());
        let must_wait = |envelope: &Envelope| match &envelope.message {
            Message::AppendEntriesResponse(response) => match response.outcome {
                AppendOutcome::Accepted { match_index } => match_index > durable,
                AppendOutcome::Rejected { .. } => false,
            },
            _ => false,
        };
        let envelopes = &mut self.outbox.envelopes;
        envelopes.retain(|envelope| envelope.message.term() >= term);
        if !promise_is_durable {
            return std::mem::take(envelopes);
        }
        if !envelopes.iter().any(must_wait) {
            return Vec::new();
        }
        let (waiting, leaving) = std::mem::take(envelopes).into_iter().partition(must_wait);
        *envelopes = leaving;
        waiting
    }

    fn take_soft_state(&mut self) -> Option<SoftState> {
        let now = SoftState {
            role: self.role(),
            leader: self.leader(),
            term: self.term,
        };
        if now == self.soft_state_told {
            return None;
        }
        self.soft_state_told = now;
        Some(now)
    }
}
