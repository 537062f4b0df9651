//! One turn of a replica, in the order in which a command passes it.
//!
//! Requests come in, batches go to the leader, committed entries are applied, and replies go out.
//! Every replica makes the same changes. The client's node also produces the replies.

use gateway::{
    ClientId, ClientInfo, GroupRequest, Keeper, MarkRequest, PausedPlan, Plan, Reporter, Runner,
};
use group::{Admission, Cursor, Now};
use raft::{Entry, EntryKind, LogIndex};

use crate::output::Output;

use super::Replica;
use super::stage::Stage;

impl Replica {
    /// Adds a client. Returns `None` if there are too many, and the shell must disconnect it.
    pub fn client_connected(&mut self, now: Now, info: ClientInfo) -> Option<ClientId> {
        self.set_now(now);
        self.node().client_connected(info)
    }

    /// Handles a client's bytes. Requests are parsed in place; only incomplete or stalled ones are
    /// copied.
    pub fn client_received(&mut self, now: Now, client: ClientId, bytes: &[u8]) {
        self.set_now(now);
        self.node().receive(client, bytes);
    }

    /// Ends a turn: starts requests, sends batches, applies committed entries, and fills `output`.
    pub fn drain(&mut self, now: Now, output: &mut Output) {
        self.set_now(now);
        output.clear();
        self.group.drive_leases();
        self.node().poll_deferred();
        self.resume();
        // A series of long reads leaves no other gap.
        self.run_broadcast();
        self.node().receive_packets();
        loop {
            self.node().run_runnable();
            self.hand_over();
            self.read_ahead();
            self.note_commit(now);
            self.take_progress(output);
            let applied = self.group.consensus().applied;
            self.node().confirm_logins(applied);
            self.group.deliver_verdict(self.unapplied.iter());
            self.node().poll_deferred();
            let has_asked = self.group.has_leases() && self.run_leased_reads();
            self.run_reads();
            self.run_early_reads();
            if std::mem::take(&mut self.has_ticked) {
                self.run_held_reads();
            }
            self.node().refresh_copies();
            let may_run_agent = self.has_whole_state() && self.group.has_reached_floor();
            let has_steps = may_run_agent && self.run_agent();
            self.run_broadcast();
            let has_reported = self.node().report_subscribers();
            let has_relayed = self.node().run_relay();
            let has_victims = self.step_eviction();
            let has_more = has_asked || has_reported || has_steps || has_relayed || has_victims;
            if !(self.node().needs_another_round() || has_more) {
                break;
            }
        }
        self.gateway.note_busy(self.group.store().paused_command());
        self.gateway.note_spill_wait(self.awaits_spill_disk());
        if !self.is_busy() {
            self.gateway.send_invalidations();
        }
        self.end_upkeep();
        if self.is_busy() || !self.unapplied.is_empty() {
            self.group.release_unapplied();
        }
        if self.has_whole_state() {
            output.snapshot = self.group.cut_snapshot();
        }
        self.ask_all_shards();
        if self.gateway.has_attached() {
            self.serve_attached(output);
        }
        output.membership = self.group.refresh_membership();
        self.node().poll_deferred();
        // The reply of a paused transaction has holes that no client waits for yet.
        if !self.is_busy() {
            self.node().take_search_jobs(&mut output.searches);
            self.node().close_answered();
        } else {
            (self.group.store().workers_mut()).take_last_jobs(&mut output.searches);
        }
        output.collect(&mut self.gateway, &mut self.group);
    }

    /// Returns true if the replica needs another turn, even without new input.
    pub fn has_work(&self) -> bool {
        if self.group.store().state().is_settling_hurried() {
            return true;
        }
        if self.group.is_emptied() || self.awaits_spill_disk() {
            return self.gateway.has_work_besides_reads() || self.group.store().has_spill_work();
        }
        self.gateway.has_work()
            || self.upkeep.has_put_off_eviction()
            || match self.stage {
                Stage::Ready => {
                    self.gateway.sharded.agent.has_work()
                        || self.group.store().has_search_work()
                        || self.group.store().has_spill_work()
                }
                Stage::Entry { .. } | Stage::Reads(..) => !self.group.awaits_verdict(),
                Stage::Resting => true,
            }
    }

    /// Gives the agent its turn. Returns true if that calls for another round.
    #[inline]
    fn run_agent(&mut self) -> bool {
        let has_written = self.node().run_agent();
        let awaited_ms = self.gateway.sharded.agent.awaited_time_ms();
        awaited_ms.is_some_and(|it| self.group.hasten_time(it)) || has_written
    }

    /// Lets the gateway talk to all shards, and passes its changes of the mark to the group.
    fn ask_all_shards(&mut self) {
        let (gateway, group) = (&mut self.gateway, &mut self.group);
        gateway.ask_all_shards(group);
        while let Some(request) = gateway.sharded.next_mark_request() {
            match request {
                MarkRequest::Step(id, step) => {
                    gateway.sharded.mark_stepped(id, group.step_mark(step))
                }
                MarkRequest::Take(id, name) => {
                    gateway.sharded.mark_taken(id, group.take_mark(name))
                }
            }
        }
    }

    /// Exchanges published messages with other shards, unless a reply may be half finished.
    fn run_broadcast(&mut self) {
        if !self.is_busy() {
            self.node().run_broadcast();
        }
    }

    /// Passes the gateway's requests, batches and reads to the group.
    fn hand_over(&mut self) {
        for request in std::mem::take(&mut self.gateway.errands.requests) {
            match request {
                GroupRequest::Snapshot(saver) => {
                    let name = self.group.request_snapshot();
                    if let Some(saver) = saver {
                        self.gateway.await_snapshot(saver, name);
                    }
                }
                GroupRequest::Mark(step, deferred) => {
                    let name = self.group.step_mark(step);
                    self.gateway.await_mark(deferred, name);
                }
                GroupRequest::Failover(to, deferred) => {
                    let begun = self.group.ask_for_transfer(to);
                    self.node().await_failover(deferred, begun);
                }
                GroupRequest::Members(change, deferred) => {
                    let begun = self.group.change_members(&change);
                    self.node().await_change(deferred, begun);
                }
                GroupRequest::Region(step, deferred) => {
                    let outcome = self.take_region_step(step);
                    self.node().answer_region_step(deferred, outcome);
                }
            }
        }
        self.node().write_wait_notes();
        let (gateway, group) = (&mut self.gateway, &mut self.group);
        let clocks = (group.stamp_ms(), group.leader_clock());
        gateway.close_batch();
        // A leader of the last release may still be below the floor, and would append the batches there.
        if group.has_reached_floor() {
            gateway.send_batches(clocks, |batch, time_ms| group.propose_batch(batch, time_ms));
        }
        group.messages().append(&mut gateway.errands.messages);
        self.ask_read_indexes(false);
    }

    /// Requests the read indexes that clients need. A lease gets its chance at the new reads first.
    pub(super) fn ask_read_indexes(&mut self, has_tried_lease: bool) {
        let (gateway, group) = (&mut self.gateway, &mut self.group);
        match !has_tried_lease && group.has_leases() && gateway.has_new_reads() {
            true => gateway.ask_login_index(|token| group.read_index(token)),
            false => gateway.ask_read_indexes(|token| group.read_index(token)),
        }
    }

    /// Notes the time at which entries were committed, also while apply is paused.
    fn note_commit(&mut self, now: Now) {
        let (commit, applied) = (self.group.raft().commit(), self.group.consensus().applied);
        self.gateway
            .timing
            .note_commit(now.mono_us, commit, applied);
    }

    /// Moves Raft's work for the shell to `output`, and applies what it has committed.
    fn take_progress(&mut self, output: &mut Output) {
        while let Some(progress) = self.group.poll() {
            output.writes.extend(progress.write);
            output.entry_reads.extend(progress.entry_reads);
            output.send_snapshots.extend(progress.send_snapshots);
            for (token, index) in progress.reads {
                self.gateway.read_index_answered(token, Some(index));
            }
            for token in progress.reads_failed {
                self.gateway.read_index_answered(token, None);
            }
            if progress.has_new_role {
                self.follow_leader();
            }
            if !progress.committed.is_empty() {
                self.unapplied.extend(progress.committed);
                self.apply_entries();
            }
        }
        self.follow_leader();
    }

    /// Applies committed entries until one of them pauses.
    pub(super) fn apply_entries(&mut self) {
        while matches!(self.stage, Stage::Ready)
            && !self.group.is_emptied()
            && !self.group.pauses_apply()
            && let Some(mut entry) = self.unapplied.pop_front()
        {
            self.apply_position.begin(entry.id.index);
            if self.group.fatal().is_none() {
                self.apply(&mut entry);
            }
            self.end_entry(entry.id.index);
        }
        self.group.report_applied();
    }

    /// Applies one entry. The plan of an own batch adds the replies.
    fn apply(&mut self, entry: &mut Entry) {
        self.gateway.count_entry();
        let copy = entry.payload.clone();
        let begun = self.charge_upkeep(|it| it.group.begin_entry(entry, &mut it.gateway));
        let Some((header, admission)) = begun else {
            if entry.kind == EntryKind::Membership {
                self.node().change_applied(entry.id);
            }
            return;
        };
        let config = self.group.config();
        let is_own = header.gateway == config.node && header.incarnation == config.incarnation;
        match admission {
            Admission::Apply => {
                self.gateway.audit.begin_batch(is_own);
                let plan = is_own
                    .then(|| self.gateway.take_plan(header.sequence, &copy))
                    .flatten();
                self.gateway
                    .timing
                    .begin_batch(header.gateway, entry.id.index, plan.as_ref());
                if self.gateway.is_in_relayed_batch() {
                    self.gateway.begin_relayed_replies(plan.as_ref());
                    return self.apply_batch(entry, None, None);
                }
                self.apply_batch(entry, None, plan.map(|plan| (plan, None)));
            }
            Admission::Seen if is_own && self.gateway.outbox.is_unapplied(header.sequence) => {
                self.group.stop_as_old_copy()
            }
            Admission::Gap if is_own => self.gateway.outbox.gap(),
            Admission::Seen | Admission::Gap => {}
        }
    }

    /// Applies or resumes a batch. It comes with its plan if clients of this node wait for it.
    pub(super) fn apply_batch(
        &mut self,
        entry: &Entry,
        cursor: Option<Cursor>,
        own: Option<(Plan, Option<PausedPlan>)>,
    ) {
        let (gateway, group) = (&mut self.gateway, &mut self.group);
        gateway
            .timing
            .begin_batch_slice(group.store().applied_steps());
        let (cursor, own) = match own {
            None if gateway.is_in_relayed_batch() => {
                let mut reporter = Reporter::new(gateway);
                let Some(cursor) = group.apply_batch(&entry.payload, cursor, &mut reporter) else {
                    return reporter.finish();
                };
                reporter.pause();
                (Some(cursor), None)
            }
            None => (Keeper::apply(group, entry, cursor, gateway), None),
            Some((plan, paused)) => {
                let mut runner = Runner::for_batch(gateway, &plan, paused);
                let Some(cursor) = Keeper::apply(group, entry, cursor, &mut runner) else {
                    return runner.finish(group);
                };
                let paused = runner.pause();
                (Some(cursor), Some((plan, paused)))
            }
        };
        if let Some(cursor) = cursor {
            self.stage = Stage::Entry {
                entry: entry.clone(),
                cursor,
                own,
            };
        }
    }

    /// Ends the work of this turn on an entry, which is complete unless it has paused.
    pub(super) fn end_entry(&mut self, index: LogIndex) {
        let is_complete = !self.is_busy();
        self.node().end_entry(is_complete);
        if is_complete {
            self.answer_refused();
            self.group.end_entry(index);
            self.apply_position.finish(index);
        }
    }

    /// Answers refused batches, unless the clients of an earlier batch still wait for its replies.
    pub(super) fn answer_refused(&mut self) {
        if !matches!(self.stage, Stage::Entry { own: Some(_), .. }) {
            self.node().answer_refused();
        }
    }

    /// Runs the reads whose read index is applied, until one of them pauses.
    fn run_reads(&mut self) {
        if !self.is_busy() {
            self.group.serve_probe();
        }
        while !self.is_busy()
            && self.group.may_read()
            && let Some(plan) = self
                .gateway
                .take_ready_reads(self.group.consensus().applied)
        {
            self.serve(plan, None);
        }
    }

    /// Tells the gateway which node leads.
    pub(super) fn follow_leader(&mut self) {
        let has_changed = self.group.refresh_consensus();
        self.node().follow_leader(has_changed);
    }
}
