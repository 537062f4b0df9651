//! Runs plans and batches against the state machine. This is where replies are made.

mod access;
mod pause;
mod reads;
mod silent;
mod transaction;

use kv::users::{CHANGE, Context};
use kv::{CommandSpec, ReadOutcome, WAIT_NOTE, WriteOutcome};
use raft::LogIndex;
use resp::{Encoder, Protocol};

use crate::COMMANDS;
use crate::batch::BatchReader;
use crate::cluster_settings::QUORATE_SET;
use crate::commands::{apply_local_config, log_denial};
use crate::config::ClientId;
use crate::effects::{apply_wait_note, delivery};
use crate::encoding::Command;
use crate::errors::Failure;
use crate::gateway::Gateway;
use crate::group::Group;
use crate::node::Node;
use crate::plan::{Plan, Step};
use crate::witness::Witness;

use self::pause::PartialReply;
use self::transaction::Transaction;

pub(crate) use self::pause::PausedPlan;
pub(crate) use self::reads::{run_early_reads, run_reads};
pub(crate) use self::silent::{PausedBatch, apply};

/// Applies one of this gateway's batches, and produces the replies from its plan. Returns the
/// position at which to resume if a command outlasts this turn.
pub(crate) fn apply_with_plan(
    gateway: &mut Gateway,
    group: &mut Group,
    batch: BatchReader<'_>,
    plan: &Plan,
    paused: Option<PausedPlan>,
) -> Option<PausedPlan> {
    Runner::new(gateway, group, plan, Point::Log, Some(batch)).run(paused, None)
}

/// Answers a plan whose batch or reads failed.
pub(crate) fn fail(gateway: &mut Gateway, group: &mut Group, plan: &Plan, failure: Failure) {
    fail_rest(gateway, group, plan, None, failure);
}

/// Fails the remaining steps of a paused plan.
pub(crate) fn fail_rest(
    gateway: &mut Gateway,
    group: &mut Group,
    plan: &Plan,
    paused: Option<PausedPlan>,
    failure: Failure,
) {
    Runner::new(gateway, group, plan, Point::Failed(failure), None).run(paused, None);
}

/// The beginning of the reply that is being made.
#[derive(Clone, Copy, Debug)]
struct Begun {
    /// The step that makes it.
    step: usize,
    /// The offset of that step in the plan's buffer.
    byte: usize,
    /// The offset of the reply in the client's output.
    length: usize,
}

/// The log position at which a plan runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Point {
    /// At the plan's own entry, with that entry's time.
    Log,
    /// At a confirmed read index. This node's clock is consulted too.
    Confirmed,
    /// At [`Plan::early_index`], before it is applied. `time_ms` is the log's time there.
    Early { time_ms: u64 },
    /// Nowhere: every command that needs the log gets an error.
    Failed(Failure),
}

/// Runs a plan from its first step to its last.
struct Runner<'a> {
    gateway: &'a mut Gateway,
    group: &'a mut Group,
    plan: &'a Plan,
    point: Point,
    /// Tells the commands of a transaction from others.
    context: Context,
    /// The plan's writes. `None` after a malformed record.
    batch: Option<BatchReader<'a>>,
    /// The next step.
    step: usize,
    /// The offset of the next step in the plan's buffer.
    byte: usize,
    /// The client whose steps are being run, if it is still there.
    client: Option<ClientId>,
    /// The protocol that client speaks.
    protocol: Protocol,
    /// The client's output, taken out of its session while its steps run.
    out: Vec<u8>,
    /// The length of the output before the client's steps began.
    out_start: usize,
    /// The length of the output before the current reply, or before its part of this turn.
    reply_start: usize,
    /// CLIENT REPLY silences the client now.
    is_silent: bool,
    /// The arrival time of the plan's commands.
    arrived_us: u64,
    /// The number of records of the batch that have begun.
    records: u32,
    /// The [`Witness::order`] of the current command, once it has been executed.
    executed: Option<u32>,
    transaction: Option<Transaction>,
    partial: PartialReply,
}

impl<'a> Runner<'a> {
    fn new(
        gateway: &'a mut Gateway,
        group: &'a mut Group,
        plan: &'a Plan,
        point: Point,
        batch: Option<BatchReader<'a>>,
    ) -> Self {
        let arrived_us = plan.arrived_us.unwrap_or(gateway.now.mono_us);
        Runner {
            gateway,
            group,
            plan,
            point,
            context: Context::Request,
            batch,
            step: 0,
            byte: 0,
            client: None,
            protocol: Protocol::Resp2,
            out: Vec::new(),
            out_start: 0,
            reply_start: 0,
            is_silent: false,
            arrived_us,
            records: 0,
            executed: None,
            transaction: None,
            partial: PartialReply::default(),
        }
    }

    /// Runs or resumes the plan, until it ends or a command outlasts this turn.
    fn run(
        mut self,
        paused: Option<PausedPlan>,
        mut deferred: Option<&mut Plan>,
    ) -> Option<PausedPlan> {
        if let Some(paused) = paused {
            let begun = self.go_on(paused);
            if !self.make_reply(begun, deferred.as_deref_mut()) {
                return Some(self.pause(begun));
            }
        }
        while let Some(&step) = self.plan.steps.get(self.step) {
            let (first, byte, length) = (self.step, self.byte, self.out.len());
            self.step += 1;
            match step {
                Step::Client(client) => {
                    self.leave();
                    self.enter(client);
                    continue;
                }
                Step::EndRun => {
                    self.end_run();
                    continue;
                }
                Step::Close => {
                    if let Some(client) = self.client {
                        self.gateway.close(client);
                    }
                    continue;
                }
                _ => {}
            }
            if self.must_wait_for_client() {
                self.put_aside(first, byte);
                continue;
            }
            self.limit_output();
            self.begin_reply();
            let begun = Begun {
                step: first,
                byte,
                length,
            };
            if !self.make_reply(begun, deferred.as_deref_mut()) {
                return Some(self.pause(begun));
            }
        }
        self.leave();
        None
    }

    /// Produces or continues a reply. Returns false if it needs another turn.
    fn make_reply(&mut self, begun: Begun, deferred: Option<&mut Plan>) -> bool {
        self.reply_start = begun.length;
        let outcome = self.unit(self.plan.steps[begun.step]);
        if outcome == ReadOutcome::Paused {
            return false;
        }
        if !self.partial.bytes.is_empty() || self.partial.is_cut {
            self.complete_reply(begun);
        }
        match (outcome, deferred) {
            (ReadOutcome::DueByClock, Some(deferred)) => {
                self.out.truncate(begun.length);
                self.defer(begun.step, begun.byte, deferred);
            }
            _ => {
                self.begin_read_wait(begun);
                self.end_reply(begun.length);
            }
        }
        true
    }

    /// Disconnects a client whose pipeline produces too much output. The check runs before each
    /// reply, so a single reply may be larger.
    fn limit_output(&mut self) {
        let Some(client) = self.client else { return };
        let made_bytes = self.out.len() - self.out_start;
        if self.gateway.output_limits.ends_pipeline(made_bytes) {
            tracing::warn!(
                bytes = made_bytes,
                "a pipeline asks for more than client-output-limit at once, its client is disconnected"
            );
            self.gateway.close(client);
            self.leave();
        }
    }

    /// Executes the step for one reply, and drops the reply if CLIENT REPLY says so. Inside EXEC,
    /// this applies to each command.
    fn unit(&mut self, step: Step) -> ReadOutcome {
        let start = self.out.len();
        let outcome = match step {
            Step::Write => {
                if self.write() == WriteOutcome::Paused {
                    self.step -= 1;
                    ReadOutcome::Paused
                } else {
                    self.records += 1;
                    ReadOutcome::Done
                }
            }
            Step::Read { length } => self.read(length as usize),
            Step::Session { length } => {
                if self.session(length as usize) {
                    return ReadOutcome::Done;
                }
                ReadOutcome::Done
            }
            Step::Literal { length } => {
                let reply = self.take(length as usize);
                if self.client.is_some() {
                    self.out.extend_from_slice(reply);
                }
                ReadOutcome::Done
            }
            Step::LoggedExec { steps } => return self.logged_exec(steps),
            Step::ReadExec { steps, length } => return self.read_exec(steps, length),
            Step::Client(_) | Step::EndRun | Step::Close => ReadOutcome::Done,
        };
        self.silence(start);
        match outcome {
            ReadOutcome::Paused => self.partial.command_bytes += self.out.len() - start,
            _ => self.partial.command_bytes = 0,
        }
        outcome
    }

    /// Drops the output from `start` on if CLIENT REPLY silences the client.
    fn silence(&mut self, start: usize) {
        if self.is_silent {
            self.out.truncate(start);
        }
    }

    fn enter(&mut self, client: ClientId) {
        self.client = None;
        if let Some(session) = self.gateway.sessions.find_mut(client) {
            self.client = Some(client);
            self.protocol = session.protocol;
            self.out = std::mem::take(&mut session.output.buffer);
            self.out_start = self.out.len();
        }
    }

    /// Returns the output to the session. Messages that arrived for this client meanwhile follow
    /// its replies.
    fn leave(&mut self) {
        let out_start = std::mem::take(&mut self.out_start);
        let Some(client) = self.client.take() else {
            self.out.clear();
            return;
        };
        let mut out = std::mem::take(&mut self.out);
        if let Some(session) = self.gateway.sessions.find_mut(client) {
            out.append(&mut session.output.buffer);
            session.output.buffer = out;
            if session.output.buffer.len() > out_start {
                self.gateway.flush(client);
            }
        }
    }

    fn end_run(&mut self) {
        let Some(client) = self.client else { return };
        let Some(session) = self.gateway.sessions.find_mut(client) else {
            return;
        };
        if session.waits.is_some() {
            // The run ends with its wait.
            return;
        }
        session.runs_in_flight -= 1;
        if self.point == Point::Log {
            session.last_logged = LogIndex(self.group.machine.store.applied());
        }
        if session.runs_in_flight == 0 {
            session.solo = false;
        }
        if !session.input.pending().is_empty() {
            self.gateway.wake(client);
        }
    }

    /// Prepares the session for one command's reply.
    fn begin_reply(&mut self) {
        if let Some(client) = self.client {
            self.gateway.send_invalidations_to(client);
        }
        self.executed = None;
        let client = self.client;
        if let Some(session) = client.and_then(|client| self.gateway.sessions.find_mut(client)) {
            session.reply_mode.begin();
            self.is_silent = session.reply_mode.is_silent();
        }
    }

    /// Ends the reply that begins at `start`. A RESP3 client that published to itself gets the
    /// message before the reply, as in Redis.
    fn end_reply(&mut self, start: usize) {
        let client = self.client;
        let Some(session) = client.and_then(|client| self.gateway.sessions.find_mut(client)) else {
            // The client has disconnected, so its output is dropped.
            self.out.clear();
            self.out_start = 0;
            return;
        };
        session.reply_mode.end();
        let is_sent = self.out.len() > start;
        let mut start = start;
        if !session.output.buffer.is_empty() {
            let reply = self.out.split_off(start);
            self.out.append(&mut session.output.buffer);
            start = self.out.len();
            self.out.extend(reply);
        }
        if buggify::ENABLED && is_sent {
            self.record_witness(start);
        }
        if let Some(client) = client {
            self.gateway
                .watch_reply(client, self.out.get(start..).unwrap_or_default());
        }
    }

    /// Reports the log position of the reply at `start` to the simulator.
    fn record_witness(&mut self, start: usize) {
        let (Some(client), Some(order)) = (self.client, self.executed) else {
            return;
        };
        if let Some(session) = self.gateway.sessions.find(client) {
            let applied = LogIndex(self.group.machine.store.applied());
            self.gateway.witnesses.push(Witness {
                client,
                offset: session.output.written_bytes + (start - session.output.start) as u64,
                index: self
                    .plan
                    .early_index
                    .map_or(applied, |index| index.max(applied)),
                order,
            });
        }
    }

    /// The next bytes of the plan's buffer.
    fn take(&mut self, length: usize) -> &'a [u8] {
        let bytes = &self.plan.buffer[self.byte..self.byte + length];
        self.byte += length;
        bytes
    }

    fn encoder(&mut self) -> Encoder<'_> {
        match self.client {
            Some(_) => Encoder::new(&mut self.out, self.protocol),
            None => Encoder::discard(self.protocol),
        }
    }

    fn write(&mut self) -> WriteOutcome {
        if let Point::Failed(failure) = self.point {
            self.gateway.stats.count_failure(failure);
            self.encoder().error(failure.of_write());
            return WriteOutcome::Done;
        }
        let at = self.batch.as_ref().map_or(0, BatchReader::position);
        match self.batch.as_mut().map(BatchReader::next_command) {
            Some(Ok(command)) => {
                if self.may_write(&command) && self.run_write(&command) == WriteOutcome::Paused {
                    if let Some(batch) = &mut self.batch {
                        batch.go_to(at);
                    }
                    return WriteOutcome::Paused;
                }
                self.executed = Some(self.records);
            }
            _ => {
                // Skip the rest of the batch, as the other replicas do.
                self.batch = None;
                self.encoder()
                    .error("ERR this batch is malformed, the command had no effect");
            }
        }
        WriteOutcome::Done
    }

    fn run_write(&mut self, command: &Command<'_>) -> WriteOutcome {
        let (length, bytes_max) = (self.out.len(), self.out_bytes_max());
        let mut out = match self.client {
            Some(_) => Encoder::limited(&mut self.out, self.protocol, bytes_max),
            None => Encoder::discard(self.protocol),
        };
        self.gateway
            .before_command(self.client, &self.group.machine.store);
        let outcome = write(self.gateway, self.group, command, &mut out);
        self.partial.is_cut |= out.is_cut();
        if outcome == WriteOutcome::Done {
            self.gateway.note_began(self.client, self.is_silent);
            self.count(command, length);
        }
        self.gateway
            .after_command(self.client, &command.args, &self.group.machine.store);
        if command.id == QUORATE_SET
            && let Some(client) = self.client
            && self.out[length..].starts_with(b"+")
        {
            apply_local_config(&mut Node::new(self.gateway, self.group), client);
        }
        outcome
    }

    /// Counts a command in the statistics, if its client is connected here.
    fn count(&mut self, command: &Command<'_>, length: usize) {
        let Some(client) = self.client else { return };
        let duration_us = self.gateway.now.mono_us.saturating_sub(self.arrived_us);
        for denial in self.group.machine.store.take_script_denials() {
            log_denial(self.gateway, client, &denial, Context::Script);
        }
        let reply = &self.out[length..];
        if command.id == WAIT_NOTE {
            // CLIENT UNBLOCK is the only note that has a client.
            if let Some(spec) = COMMANDS.lookup_full_name(b"client|unblock") {
                self.gateway.stats.count_call(spec.id, reply, false);
            }
            return;
        }
        self.gateway.note_call(
            client,
            access::counted_id(command),
            &command.args,
            reply,
            duration_us,
        );
    }
}

/// Executes one write. Its id is checked against the table, because a newer release may have logged
/// it.
fn write(
    gateway: &mut Gateway,
    group: &mut Group,
    command: &Command<'_>,
    out: &mut Encoder<'_>,
) -> WriteOutcome {
    if command.id == WAIT_NOTE {
        apply_wait_note(gateway, group, command, out);
        return WriteOutcome::Done;
    }
    let Some(spec) = checked(command) else {
        out.error("ERR the log holds a command that this version does not know");
        return WriteOutcome::Done;
    };
    let (store, mut delivery) = delivery(gateway, group);
    let outcome = store.write(spec, command.db, &command.args, &mut delivery, out);
    if spec.id == CHANGE.id {
        access::note_change(&mut Node::new(gateway, group), command);
    }
    outcome
}

fn checked(command: &Command<'_>) -> Option<&'static CommandSpec> {
    COMMANDS
        .by_id(command.id)
        .filter(|spec| spec.accepts_argument_count(command.args.len()))
}
