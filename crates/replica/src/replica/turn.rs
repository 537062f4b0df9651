//! One turn of a replica, in the order in which a command passes it.
//!
//! Requests come in, batches go to the leader, committed entries are applied, and replies go out.
//! Every replica makes the same changes. The client's node also produces the replies.

use raft::{Entry, EntryKind};

use crate::apply::{Cursor, Silent, apply};
use crate::batch::BatchReader;
use crate::bootstrap::Bootstrap;
use crate::config::{ClientId, Now};
use crate::effects;
use crate::execute::{self, PausedPlan, Runner};
use crate::group::Progress;
use crate::machine::Admission;
use crate::outbox::OwnBatch;
use crate::output::Output;
use crate::parts::Part;
use crate::plan::Plan;

use super::Replica;
use super::unfinished::Unfinished;

/// The error of a replica that finds its own batch numbers already used. Its disk is an old copy,
/// which has also forgotten acknowledged entries.
pub(super) const NUMBERS_USED: &str = "this node has been started under its present incarnation before: its \
     data directory is an old copy. Restore no copies; replace the node by `quorate serve --join HOST:PORT --replace ID` with another \
     --data-dir";

impl Replica {
    /// Handles a client's bytes. Requests are parsed in place; only incomplete or stalled ones are
    /// copied.
    pub fn client_received(&mut self, now: Now, client: ClientId, bytes: &[u8]) {
        self.set_now(now);
        if !self.draining {
            self.node().advance(client, bytes);
        }
    }

    /// Ends a turn: starts requests, sends batches, applies committed entries, and fills `output`.
    pub fn drain(&mut self, now: Now, output: &mut Output) {
        self.set_now(now);
        output.clear();
        self.answer_savers();
        self.go_on();
        loop {
            self.run_runnable();
            self.hand_over();
            self.seek_verdict();
            self.drain_raft(output);
            let applied = self.group.consensus.applied;
            self.node().confirm_logins(applied);
            self.deliver_verdict();
            self.run_reads();
            self.run_early_reads();
            self.refresh_copies();
            let gateway = &mut self.gateway;
            let may_resend =
                self.group.raft.has_applied_current_term() && gateway.outbox.inherited_applied();
            let has_more = may_resend || gateway.waits.has_notes() || !gateway.requests.is_empty();
            if gateway.runnable.is_empty() && self.deferred.is_empty() && !has_more {
                break;
            }
        }
        self.end_busy_turn();
        if !self.is_busy() {
            self.gateway.send_invalidations();
        }
        if !self.is_within_entry() {
            self.group.cut_snapshot(output);
        }
        self.answer_savers();
        output.membership = self.group.refresh_membership();
        self.answer_gone();
        output.messages.append(&mut self.group.messages);
        output.fatal.clone_from(&self.group.fatal);
        output.outdated = self.group.outdated.take();
        self.gateway.drain(output);
    }

    /// Returns a client's unwritten output.
    pub fn client_output(&self, client: ClientId) -> &[u8] {
        self.gateway
            .sessions
            .find(client)
            .map_or(&[], |session| session.output.pending())
    }

    /// The first `count` bytes of [`client_output`](Self::client_output) were written.
    pub fn client_written(&mut self, client: ClientId, count: usize) {
        let Some(session) = self.gateway.sessions.find_mut(client) else {
            return;
        };
        session.output.mark_written(count);
        if !session.output.pending().is_empty() {
            return;
        }
        if let Some(rest) = session.put_aside.take() {
            self.gateway.reads.go_on(rest);
        } else if !session.input.pending().is_empty() {
            self.gateway.wake(client);
        }
    }

    /// Returns true if the replica needs another turn, even without new input.
    pub fn has_work(&self) -> bool {
        !self.gateway.runnable.is_empty()
            || self.gateway.reads.has_resumable_run()
            || (self.is_busy() && !self.awaits_verdict())
            || self.is_resting
    }

    fn run_runnable(&mut self) {
        // The list keeps its allocation. Clients that are woken meanwhile stay in it for the next round.
        let count = self.gateway.runnable.len();
        for at in 0..count {
            let client = self.gateway.runnable[at];
            if let Some(session) = self.gateway.sessions.find_mut(client) {
                session.queued = false;
                self.node().advance(client, &[]);
            }
        }
        self.gateway.runnable.drain(..count);
        if !self.deferred.is_empty() {
            let deferred = std::mem::take(&mut self.deferred);
            self.gateway.outbox.gathering().plan.append(deferred);
        }
    }

    fn hand_over(&mut self) {
        self.pass_requests();
        self.write_wait_notes();
        let (now, time_ms) = (self.gateway.now, self.group.stamp_ms());
        let timeout_us = self.gateway.config.request_timeout_ms * 1000;
        self.gateway.outbox.close_batch(now.mono_us, timeout_us);
        let resent = self.gateway.outbox.hand_over(
            &mut self.group.raft,
            now.mono_us,
            time_ms,
            &mut self.group.messages,
        );
        self.gateway.stats.batches_resent += resent;
        let rounds = &mut self.gateway.access.rounds;
        rounds.ask(|token| self.group.raft.read_index(token).is_ok());
        self.gateway
            .reads
            .ask(&mut self.group.raft, now.mono_us, timeout_us);
    }

    fn drain_raft(&mut self, output: &mut Output) {
        while let Some(progress) = self.group.poll(output) {
            self.handle_progress(progress);
        }
        self.note_consensus();
    }

    fn handle_progress(&mut self, mut progress: Progress) {
        let rounds = &mut self.gateway.access.rounds;
        progress
            .reads
            .retain(|&(token, index)| !rounds.answer(token, Some(index)));
        progress
            .reads_failed
            .retain(|&token| !rounds.answer(token, None));
        if progress.has_new_role {
            self.note_consensus();
        }
        if !progress.committed.is_empty() {
            self.unapplied.extend(progress.committed);
            self.apply_entries();
        }
        for (token, index) in progress.reads {
            self.gateway.stats.read_rounds += 1;
            self.gateway.reads.confirmed(token, index);
        }
        for token in progress.reads_failed {
            self.gateway.reads.refused(token);
        }
    }

    /// Applies committed entries until one of them pauses.
    pub(super) fn apply_entries(&mut self) {
        while self.unfinished.is_none()
            && !self.is_resting
            && let Some(entry) = self.unapplied.pop_front()
        {
            self.apply_position.begin(entry.id.index);
            self.apply(&entry);
            self.end_entry(&entry);
        }
        let applied = self.group.consensus.applied;
        self.group.raft.applied(applied);
        self.group.note_applied(applied);
    }

    /// Applies one committed entry. Only the entry and the state before it decide what happens;
    /// the plan of an own batch adds replies.
    fn apply(&mut self, entry: &Entry) {
        if self.group.fatal.is_some() {
            return;
        }
        self.group
            .machine
            .begin_entry(entry.id.index, entry.time_ms);
        effects::notify_expired(&mut self.gateway, &mut self.group);
        effects::end_due_waits(&mut self.gateway, &mut self.group);
        self.gateway.stats.entries_applied += 1;
        self.group.compaction.note_applied(entry.id.index);
        match entry.kind {
            EntryKind::Noop | EntryKind::ScriptVerdict => {}
            EntryKind::Membership => {
                self.group.apply_membership(&entry.payload);
                self.change_applied(entry.id);
            }
            EntryKind::Bootstrap => match Bootstrap::decode(&entry.payload) {
                Ok(record) => self.group.apply_bootstrap(record),
                Err(error) => self.group.fatal = Some(error.to_string()),
            },
            EntryKind::Batch => self.apply_batch(entry),
            EntryKind::FeatureLevel => self.group.apply_feature_level(&entry.payload),
        }
    }

    fn apply_batch(&mut self, entry: &Entry) {
        let Ok((header, _)) = BatchReader::open(&entry.payload) else {
            tracing::error!("skipped a batch without a header, as every replica does");
            return;
        };
        let config = &self.gateway.config;
        let is_own = header.gateway == config.node && header.incarnation == config.incarnation;
        let admission = self.group.machine.admit(&header);
        if admission == Admission::Apply {
            effects::begin_batch(&mut self.gateway, &mut self.group, &header);
        }
        match admission {
            Admission::Seen if is_own && self.gateway.outbox.is_unapplied(header.sequence) => {
                self.group.fatal = Some(NUMBERS_USED.to_owned());
            }
            Admission::Seen => {}
            Admission::Gap if is_own => self.gateway.outbox.gap(),
            Admission::Gap => {}
            Admission::Apply => {
                let plan = is_own.then(|| self.take_plan(header.sequence)).flatten();
                match Part::of(&entry.payload) {
                    None => self.apply_records(entry, None, plan.map(|plan| (plan, None))),
                    Some(part) => {
                        if let Some(payload) = part.join(&mut self.group.machine.store, &header) {
                            self.apply_records(&Entry { payload, ..*entry }, None, None);
                        }
                    }
                }
            }
        }
    }

    /// Removes an applied batch from the outbox. Returns its plan if its clients still wait.
    fn take_plan(&mut self, sequence: u64) -> Option<Plan> {
        self.gateway.stats.batches_applied += 1;
        match self
            .gateway
            .outbox
            .applied(sequence, self.gateway.now.mono_us)
        {
            OwnBatch::Next(plan) => plan,
            OwnBatch::Unknown => None,
        }
    }

    /// Answers batches that were refused, as soon as those before them are answered.
    pub(super) fn answer_refused(&mut self) {
        if matches!(self.unfinished, Some(Unfinished::Batch(_, _, Some(_)))) {
            return;
        }
        while let Some((plan, failure)) = self.gateway.outbox.take_refused() {
            execute::fail(&mut self.gateway, &self.group, &plan, failure);
        }
    }

    /// Applies or resumes a batch. It comes with its plan if clients of this node wait for it.
    pub(super) fn apply_records(
        &mut self,
        entry: &Entry,
        cursor: Option<Cursor>,
        own: Option<(Plan, Option<PausedPlan>)>,
    ) {
        let Ok((_, batch)) = BatchReader::open(&entry.payload) else {
            return;
        };
        let (gateway, group) = (&mut self.gateway, &mut self.group);
        let mut paused_plan = None;
        let applied = match own {
            None => apply(group, batch, cursor, &mut Silent(gateway)),
            Some((plan, paused)) => {
                let mut runner = Runner::for_batch(gateway, &plan, paused);
                let applied = apply(group, batch, cursor, &mut runner);
                if matches!(applied, Ok(Some(_))) {
                    let paused = runner.pause();
                    paused_plan = Some((plan, paused));
                } else {
                    runner.finish(group);
                }
                applied
            }
        };
        match applied {
            Ok(None) => {}
            Ok(Some(cursor)) => {
                self.unfinished = Some(Unfinished::Batch(entry.clone(), cursor, paused_plan));
            }
            Err(error) => {
                tracing::error!(%error, "cut a malformed batch short, as every replica does");
            }
        }
    }

    pub(super) fn end_entry(&mut self, entry: &Entry) {
        self.node().answer_waits();
        if self.unfinished.is_none() {
            self.node().answer_reads();
            self.gateway.send_invalidations();
            self.answer_refused();
            self.group.check_state(entry.id.index);
            let steps = self.group.machine.store.applied_steps();
            self.group.compaction.note_steps(steps);
            self.group.consensus.applied = entry.id.index;
            self.apply_position.finish(entry.id.index);
        }
    }

    fn run_reads(&mut self) {
        while !self.is_busy()
            && let Some(plan) = self.gateway.reads.take_ready(self.group.consensus.applied)
        {
            self.serve(plan, None);
        }
    }

    /// Tells the gateway which node leads.
    pub(super) fn note_consensus(&mut self) {
        if self.group.refresh_consensus() {
            self.gateway.forget_copies();
        }
        let consensus = &self.group.consensus;
        self.gateway
            .outbox
            .set_leader(consensus.leader, consensus.term);
    }
}
