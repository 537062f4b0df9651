//! Runs the steps of a plan that are not in the log: reads and session commands.

use group::Group;
use group::entry::command::{Command, Reader};
use kv::{
    Extent, Footprint, Read, ReadEnv, ReadOutcome, ReadResult, ReadWait, Sequel, Store,
    WriteOutcome,
};
use raft::{LogIndex, ReadToken};
use resp::Encoder;

use crate::commands::kinds::{Kind, is_push, kind};
use crate::commands::{COMMANDS, Schedule, answers_for_cluster, run_session_command};
use crate::connection::Connections;
use crate::connection::account::FREE_BYTES;
use crate::node::{Gateway, Node};
use crate::outbox::plan::{Plan, Step};
use crate::resumption::Notice;
use crate::stats::timing::session_steps;

use super::{PartialReply, PausedPlan, Point, Runner};

impl Node<'_> {
    /// Executes reads at a confirmed read index. Returns the position at which to resume if a command
    /// outlasts this turn.
    ///
    /// A run must go through the log if it finds a key that has expired by this node's clock but not yet in the log.
    pub fn run_reads(&mut self, plan: &Plan, paused: Option<PausedPlan>) -> Option<PausedPlan> {
        self.gateway
            .watchers
            .note_confirmed(plan.arrived_us.unwrap_or(0));
        let mut for_log = Plan::default();
        if paused.is_none() {
            self.gateway.timing.paused_us = 0;
        }
        self.gateway.timing.begin_read_slice(plan);
        let mut runner = Runner::new(self.gateway, plan, Point::Confirmed, paused);
        runner.postponed = Some(&mut for_log);
        let paused = runner.run(self.group);
        self.gateway.timing.end_slice(self.gateway.now.mono_us);
        if !for_log.is_empty() {
            self.gateway.reads.for_log.append(for_log);
        }
        paused
    }

    /// Returns true if reads wait, and some might be answered while a command is paused.
    pub fn wants_early_reads(&self) -> bool {
        self.gateway.reads.waiting_count() > 0
        && self.group.store().changes_only_named_keys()
        // A monitor would see the read in the middle of a transaction.
        && self.gateway.watchers.monitors.is_empty()
    }

    /// Answers the runs whose read index is at most `index`, and whose keys lie outside the `footprint` of
    /// the entries up to it. `time_ms` is the log's time there.
    pub fn run_early_reads(&mut self, index: LogIndex, time_ms: u64, footprint: &mut Footprint) {
        let gateway = &mut *self.gateway;
        while let Some(plan) = gateway.reads.take_early(index, |steps, bytes| {
            is_independent(footprint, &gateway.connections, steps, bytes)
        }) {
            let rest = run_independent(gateway, self.group, &plan, time_ms);
            gateway.reads.resume(rest);
        }
    }

    /// Answers the runs of these sorted tokens whose keys lie outside the `footprint` of the unapplied entries. Those end
    /// at `last` with the time `time_ms`, and cover the tokens' read indexes, but may never be committed.
    pub fn run_held_reads(
        &mut self,
        tokens: &[ReadToken],
        (last, time_ms): (LogIndex, u64),
        footprint: &mut Footprint,
    ) {
        let gateway = &mut *self.gateway;
        let mut plan = gateway.reads.take_asked(tokens, |steps, bytes| {
            is_independent(footprint, &gateway.connections, steps, bytes)
        });
        if plan.is_empty() {
            return;
        }
        plan.confirmed = (self.group.consensus().applied, gateway.now.mono_us);
        // As under a lease, the rest of a run needs a new read index.
        (plan.early_index, plan.is_leased) = (Some(last), true);
        let rest = run_independent(gateway, self.group, &plan, time_ms);
        gateway.reads.resume(rest);
    }
}

impl Gateway {
    /// Takes the runs of this turn whose keys lie outside a footprint.
    pub(crate) fn take_independent_reads(&mut self, footprint: &mut Footprint) -> Plan {
        let (gathering, connections) = (self.reads.gathering(), &self.connections);
        let plan = gathering
            .take_runs(|steps, bytes| is_independent(footprint, connections, steps, bytes));
        gathering.arrived_us = gathering.arrived_us.filter(|_| !gathering.is_empty());
        plan
    }
}

/// Returns true if a run consists of independent reads.
fn is_independent(
    footprint: &mut Footprint,
    connections: &Connections,
    steps: &[Step],
    bytes: &[u8],
) -> bool {
    let [Step::Client(client), reads @ .., Step::EndRun] = steps else {
        return false;
    };
    // A reply must not overtake the messages and invalidations that earlier entries cause.
    let is_plain = connections
        .find(*client)
        .is_some_and(|connection| !connection.is_listener() && connection.tracker.is_none());
    let mut reader = Reader::new(bytes);
    let is_independent = |step: &Step| {
        matches!(step, Step::Read { .. })
            && reader.command().is_ok_and(|command| {
                let spec = COMMANDS.by_id(command.id);
                spec.is_some_and(|spec| footprint.is_independent(spec, &command.args))
            })
    };
    // An empty run exists only to wait until its read index is applied.
    is_plain && !reads.is_empty() && reads.iter().all(is_independent)
}

/// Executes reads that do not depend on the paused command or any entry up to [`Plan::early_index`].
/// Returns each read that is long or finds an expiring key, with the rest of its run.
pub(crate) fn run_independent(
    gateway: &mut Gateway,
    group: &Group,
    plan: &Plan,
    time_ms: u64,
) -> Plan {
    let suspended = group.store().suspend_paused();
    let mut rest = plan.sequel();
    let paused_us = std::mem::take(&mut gateway.timing.paused_us);
    gateway.timing.begin_read_slice(plan);
    let mut runner = Runner::new(gateway, plan, Point::Early { time_ms }, None);
    runner.postponed = Some(&mut rest);
    runner.run(group);
    gateway.timing.end_slice(gateway.now.mono_us);
    gateway.timing.paused_us = paused_us;
    group.store().restore_paused(suspended);
    rest
}

impl<'a> Runner<'a> {
    pub(super) fn read(&mut self, group: &Group, step: Step) -> ReadOutcome {
        let command = self.command(step);
        if self.client.is_none() || matches!(self.point, Point::Failed(_)) {
            self.skip_read(group, &command);
            return ReadOutcome::Done;
        }
        if self.step >= self.prefetched {
            self.prefetched = self.prefetch(group.store());
        }
        let Some(spec) = COMMANDS
            .by_id(command.id)
            .filter(|_| self.may_run(group, &command))
        else {
            return ReadOutcome::Done;
        };
        let length = self.out.len();
        let wall_ms = match self.point {
            Point::Confirmed => group.due_ms(),
            Point::Early { time_ms } => group.due_ms().max(time_ms),
            _ => group.store().time_ms(),
        };
        let env = ReadEnv {
            wall_ms,
            seed: self.gateway.random.next_u64(),
        };
        let share = spec.is_query().then(|| self.prepare_query(spec)).flatten();
        let mut read = Read::new(spec, command.db, &command.args, env);
        read.wanted_share = share.as_ref();
        if let Some(connection) = self.connection() {
            (read.is_no_touch, read.is_relayed) = (connection.no_touch, connection.uses_marks());
        }
        let wanted = self.wanted_cover(spec);
        let small_bytes_max = self
            .small_bytes_max()
            .filter(|_| self.may_start_again(spec));
        let bytes_max = small_bytes_max.unwrap_or_else(|| self.out_bytes_max());
        let mut out = Encoder::limited(&mut self.out, self.protocol, bytes_max);
        let store = group.store();
        self.gateway
            .watchers
            .before_command(&self.gateway.connections, self.client, store);
        let steps = match &mut self.transaction {
            Some(transaction) => &mut transaction.read_steps,
            None => &mut 0,
        };
        let steps_before = *steps;
        let ReadResult {
            mut outcome,
            mut sequel,
            ..
        } = match wanted.as_deref() {
            Some(Extent::Keys(keys)) => store
                .list_held_keys(keys, (spec, &command.args), &env, &mut out)
                .into(),
            _ => store.answer(&read, steps, &mut out),
        };
        let steps = steps.saturating_sub(steps_before);
        self.partial.is_cut |= out.is_cut();
        if small_bytes_max.is_some() && (self.partial.is_cut || self.out.len() > bytes_max) {
            (outcome, sequel) = (self.give_up_large_read(store, outcome), None);
        }
        if outcome == ReadOutcome::Stopped {
            outcome = ReadOutcome::Done;
        }
        let ended = sequel.map_or(WriteOutcome::Done, |it| {
            self.take_sequel(*it, &command, length)
        });
        if let (Some(wanted), ReadOutcome::Done) = (&wanted, outcome) {
            self.note_cover((store, &env), wanted, (spec, &command.args), length);
        }
        if outcome == ReadOutcome::Paused {
            outcome = self.pause_read(store);
        }
        self.gateway.timing.end_command(
            &self.gateway.settings,
            steps,
            outcome == ReadOutcome::Paused,
        );
        if outcome == ReadOutcome::Done && self.transaction.is_none() {
            self.note_executed();
        }
        let is_shown = outcome == ReadOutcome::Done && self.count(group, &command, length, &ended);
        let answered = self.client.filter(|_| is_shown);
        self.gateway.watchers.after_command(
            &mut self.gateway.connections,
            self.gateway.now,
            answered,
            &command.args,
            group.store(),
        );
        outcome
    }

    /// Lets a paused read start again later, if it must not or need not hold up the others.
    #[cold]
    fn pause_read(&mut self, store: &Store) -> ReadOutcome {
        if store.awaits_bales() {
            self.prefetch(store);
        }
        // A transaction would lose its earlier bales each time that it starts again.
        if self.point == Point::Confirmed && self.transaction.is_none() {
            self.fetch = store.take_waiting_read();
        }
        // Only one command can be paused.
        if self.fetch.is_none() && !self.is_early() {
            return ReadOutcome::Paused;
        }
        store.give_up_read();
        ReadOutcome::DueByClock
    }

    /// Completes the reply at `start`, or prepares its completion. Returns the end of the command.
    #[cold]
    fn take_sequel(&mut self, sequel: Sequel, command: &Command<'_>, start: usize) -> WriteOutcome {
        match sequel {
            Sequel::Rejected(rejection) => return WriteOutcome::Rejected(rejection),
            // A reply that was cut before has its own error.
            Sequel::Error(_) if self.partial.is_cut => {}
            Sequel::Error(rejection) => {
                self.drop_command_reply(start);
                rejection.write(&mut self.encoder());
                return WriteOutcome::Stopped(rejection);
            }
            // Reads in a transaction never block, and neither do those that pass a paused command.
            Sequel::Wait(_) if self.transaction.is_some() || self.is_early() => {}
            Sequel::Wait(wait) => self.wait = Some(Box::new(wait)),
            Sequel::Query(ticket) => self.leave_hole(ticket, command, start),
            Sequel::Payload(payload) => {
                if let Some(capture) = self.connection_mut().and_then(|it| it.capture.as_mut()) {
                    capture.payload = Some(payload);
                }
            }
        }
        WriteOutcome::Done
    }

    /// Returns true if the client is a relay.
    pub(super) fn is_relayed(&self) -> bool {
        self.connection().is_some_and(|it| it.uses_marks())
    }

    /// Ends a read that has failed, or whose client has left.
    #[cold]
    fn skip_read(&mut self, group: &Group, command: &Command<'_>) {
        let gateway = &mut *self.gateway;
        let Point::Failed(failure) = self.point else {
            // The read may have paused before its client disconnected.
            group.store().give_up_read();
            if gateway.timing.end_command(&gateway.settings, 0, false) {
                gateway.note_foreign_call(command.id, &command.args, gateway.config.node.0);
            }
            return;
        };
        if self.client.is_some() {
            gateway.stats.count_failure(failure);
            self.encoder().error(failure.of_read(group.cause()));
        }
    }

    /// Returns the length of `out` up to which a read may run while the account is short. Returns
    /// `None` if any reply may be made: the account has room, or this read cannot wait.
    #[inline]
    fn small_bytes_max(&self) -> Option<usize> {
        // A plan that has waited for room begins with this read, and must get on.
        let is_forced = self.begun.step > 1 && buggify::point(buggify::Point::ReadStarved);
        if !(self.gateway.connections.account.is_short() || is_forced) || !self.may_wait() {
            return None;
        }
        // A reply that became large in earlier turns has its room.
        let bytes = FREE_BYTES.checked_sub(self.partial.bytes.len())?;
        (!self.partial.is_cut).then_some(self.begun.length + if is_forced { 0 } else { bytes })
    }

    /// Ends a read whose reply has no room. It starts again later, so its size need not be known beforehand.
    #[cold]
    fn give_up_large_read(&mut self, store: &Store, outcome: ReadOutcome) -> ReadOutcome {
        if outcome == ReadOutcome::Paused {
            store.give_up_read();
        }
        self.out.truncate(self.begun.length);
        self.out.shrink_to_fit();
        // An early read first waits for its read index.
        self.is_starved = !self.is_early();
        ReadOutcome::DueByClock
    }

    /// Prefetches the keys of the next reads. Returns the step at which to do so again.
    #[inline(never)]
    fn prefetch(&self, store: &Store) -> usize {
        let Some(mut prefetch) = store.prefetch() else {
            return usize::MAX;
        };
        let (mut next, mut byte) = (self.step, self.byte);
        while prefetch.wants_more()
            && let Some(step) = self.plan.steps.get(next)
        {
            if matches!(step, Step::Read { .. })
                && let Ok(read) = &Reader::new(&self.plan.buffer[byte..]).command()
            {
                prefetch.add(COMMANDS.by_id(read.id), read.db, &read.args);
            }
            (next, byte) = (next + 1, byte + step.length());
        }
        prefetch.finish();
        next
    }

    /// Runs a session command. Returns true if it has made pushes.
    pub(super) fn run_session(&mut self, group: &Group, step: Step) -> bool {
        let command = self.command(step);
        let Some(client) = self.client else {
            return false;
        };
        let needs_log = match kind(command.id) {
            Kind::Session(session_command) => session_command.schedule == Schedule::ReadAlone,
            Kind::Watch => true,
            _ => false,
        };
        if let Point::Failed(failure) = self.point
            && needs_log
        {
            self.encoder().error(failure.of_read(group.cause()));
            return false;
        }
        if !self.may_run(group, &command) {
            return false;
        }
        // The slot of WATCH or SSUBSCRIBE may have left since the request arrived.
        if needs_log
            && let Some(spec) = COMMANDS.by_id(command.id)
            && let Some(rejection) =
                group
                    .store()
                    .route_error_for(self.is_relayed(), spec, command.db, &command.args)
            && !(spec.shard_rule == kv::ShardRule::ShardChannels
                && answers_for_cluster(&Node::new(self.gateway, group), client))
        {
            let start = self.out.len();
            rejection.write(&mut self.encoder());
            let outcome = WriteOutcome::Rejected(Box::new(rejection));
            self.repeats_overtaken(group.store(), &command, start, &outcome);
            return false;
        }
        let (length, bytes_max) = (self.out.len(), self.out_bytes_max());
        let mut out = Encoder::limited(&mut self.out, self.protocol, bytes_max);
        run_session_command(
            &mut Node::new(self.gateway, group),
            client,
            &command,
            &mut out,
        );
        self.partial.is_cut |= out.is_cut();
        match (self.point, COMMANDS.by_id(command.id)) {
            // A failed plan runs outside of any slice.
            (Point::Failed(_), _) | (_, None) => self.gateway.timing.skip_command(),
            (_, Some(spec)) => {
                _ = self.gateway.timing.end_command(
                    &self.gateway.settings,
                    session_steps(spec),
                    false,
                )
            }
        }
        self.count(group, &command, length, &WriteOutcome::Done);
        if let Some(connection) = self.gateway.connections.find(client) {
            self.protocol = connection.protocol;
            self.is_silent = connection.reply_mode.is_silent();
        }
        is_push(command.id)
    }

    /// Blocks a read that found nothing and asked to wait.
    #[cold]
    pub(super) fn begin_read_wait(&mut self, wait: ReadWait) {
        if let Some(client) = self.client {
            self.out.truncate(self.begun.length);
            if self.connection().is_some_and(|it| it.attachment.is_some()) {
                Notice::ids(&wait.args[wait.key_places.end..]).write(&mut self.out);
            }
            let now_us = self.gateway.now.mono_us;
            self.gateway.blocked.begin_read_wait(
                &mut self.gateway.connections,
                now_us,
                client,
                wait,
                self.is_silent,
            );
        }
    }

    /// Returns true if the client must read its pending replies before more are produced. Reads in
    /// the log cannot wait.
    pub(super) fn must_wait_for_client(&self) -> bool {
        let made_bytes = self.out.len() - self.out_start;
        let is_enough = self.gateway.room.limits.stops_reads(made_bytes)
            || (made_bytes >= FREE_BYTES && self.gateway.connections.account.is_short())
            || (made_bytes > 0 && buggify::point(buggify::Point::ReadsPutAside));
        is_enough && self.may_wait() && self.client.is_some()
    }

    fn may_wait(&self) -> bool {
        self.point == Point::Confirmed || self.is_early()
    }

    /// Leaves the rest of the client's run to its connection.
    pub(super) fn put_aside(&mut self) {
        let rest = self.take_rest();
        if let Some(connection) = self.connection_mut() {
            connection.put_aside(rest);
        }
    }

    /// Moves the rest of the client's run into a plan of its own.
    fn take_rest(&mut self) -> Plan {
        let mut rest = self.plan.sequel();
        rest.arrived_us = Some(self.arrived_us);
        self.postpone(&mut rest);
        rest
    }

    /// Takes the current reply back, and postpones its step with the rest of the run.
    pub(super) fn postpone_reply(&mut self) {
        self.out.truncate(self.begun.length);
        (self.step, self.byte) = (self.begun.step, self.begun.byte);
        (self.is_in_reply, self.transaction) = (false, None);
        self.partial = PartialReply::default();
        if let Some(fetch) = self.fetch.take() {
            let rest = self.take_rest();
            return self.gateway.reads.await_bales(rest, fetch);
        }
        if std::mem::take(&mut self.is_starved) {
            let rest = self.take_rest();
            return self.gateway.reads.starve(rest, self.gateway.now.mono_us);
        }
        let postponed = self
            .postponed
            .take()
            .expect("no key is due by the log's own time");
        self.postpone(postponed);
        self.postponed = Some(postponed);
    }

    /// Moves the rest of the client's run, from the next step on, into `postponed`.
    fn postpone(&mut self, postponed: &mut Plan) {
        let (first, byte) = (self.step, self.byte);
        let steps = &self.plan.steps[first..];
        let count = steps
            .iter()
            .position(|step| *step == Step::EndRun)
            .map_or(steps.len(), |end| end + 1);
        let steps = &steps[..count];
        let bytes: usize = steps.iter().map(|step| step.length()).sum();
        if let Some(client) = self.client {
            postponed.copy_steps(client, steps, &self.plan.buffer[byte..byte + bytes]);
        }
        self.step = first + count;
        self.byte = byte + bytes;
    }

    fn is_early(&self) -> bool {
        matches!(self.point, Point::Early { .. })
    }

    fn command(&self, step: Step) -> Command<'a> {
        Reader::new(self.step_bytes(step))
            .command()
            .expect("a plan holds what this gateway encoded")
    }
}
