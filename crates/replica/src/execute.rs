//! Runs plans and batches against the state machine. This is where replies are made.

mod access;

use kv::users::{CHANGE, Context};
use kv::{CommandSpec, ReadEnv, ReadOutcome, WAIT_NOTE, WriteOutcome};
use raft::LogIndex;
use resp::{Encoder, Protocol};

use crate::COMMANDS;
use crate::batch::{BatchReader, Record};
use crate::cluster_settings::QUORATE_SET;
use crate::commands::{Schedule, apply_local_config, log_denial, run_session_command};
use crate::config::ClientId;
use crate::effects::{apply_wait_note, delivery, end_transaction};
use crate::encoding::{Command, MalformedCommand, Reader};
use crate::errors::Failure;
use crate::gateway::Gateway;
use crate::group::Group;
use crate::kinds::{Kind, is_push, kind};
use crate::node::Node;
use crate::plan::{Plan, Step};
use crate::transaction::{exceeds_memory, refused_exec};
use crate::witness::{AFTER_ENTRY, Witness};

/// The command of a batch at which its application is paused.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PausedBatch {
    /// The place of the command in the batch.
    at: usize,
    /// The commands of its transaction that are left, itself included; 0 if it is in none.
    writes_left: u32,
}

/// Applies a batch without local clients, discarding the replies. Returns the position at which to
/// resume if a command outlasts this turn.
///
/// Fails on malformed bytes. All replicas then stop at the same record.
pub(crate) fn apply(
    gateway: &mut Gateway,
    group: &mut Group,
    batch: BatchReader<'_>,
    paused: Option<PausedBatch>,
) -> Result<Option<PausedBatch>, MalformedCommand> {
    let mut batch = batch;
    let mut out = Encoder::discard(Protocol::Resp2);
    let mut writes_left = 0;
    if let Some(paused) = paused {
        batch.go_to(paused.at);
        writes_left = paused.writes_left;
    }
    loop {
        let at = batch.position();
        let command = match writes_left {
            0 => match batch.next()? {
                None => return Ok(None),
                Some(Record::Command(command)) => {
                    group.machine.store.begin_record(batch.caller());
                    command
                }
                Some(Record::Transaction { watches, writes }) => {
                    group.machine.store.begin_record(batch.caller());
                    if !exceeds_memory(group, &mut batch, writes) && watches_hold(group, &watches) {
                        writes_left = writes;
                        if writes > 0 {
                            group.machine.store.begin_transaction();
                        }
                    } else {
                        for _ in 0..writes {
                            batch.next_command()?;
                        }
                    }
                    continue;
                }
            },
            _ => batch.next_command()?,
        };
        let is_allowed = access::authorize_write(&group.machine.store, &command).is_ok();
        if is_allowed && write(gateway, group, &command, &mut out) == WriteOutcome::Paused {
            return Ok(Some(PausedBatch { at, writes_left }));
        }
        gateway.note_began(None, false);
        if writes_left == 1 {
            end_transaction(gateway, group);
        }
        writes_left = writes_left.saturating_sub(1);
        if group.machine.store.pauses_transaction(writes_left) {
            let at = batch.position();
            return Ok(Some(PausedBatch { at, writes_left }));
        }
    }
}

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

/// Executes reads at a confirmed read index. Returns the position at which to resume if a command
/// outlasts this turn.
///
/// A run moves to `deferred` if it finds a key that has expired by this node's clock but not yet in
/// the log. It must then go through the log.
pub(crate) fn run_reads(
    gateway: &mut Gateway,
    group: &mut Group,
    plan: &Plan,
    paused: Option<PausedPlan>,
    deferred: &mut Plan,
) -> Option<PausedPlan> {
    gateway
        .watchers
        .note_confirmed(plan.arrived_us.unwrap_or(0));
    Runner::new(gateway, group, plan, Point::Confirmed, None).run(paused, Some(deferred))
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

/// A plan that is paused within a command.
#[derive(Debug)]
pub(crate) struct PausedPlan {
    step: usize,
    byte: usize,
    client: Option<ClientId>,
    is_silent: bool,
    records: u32,
    executed: Option<u32>,
    /// The place in the batch.
    batch_at: Option<usize>,
    begun: Begun,
    transaction: Option<Transaction>,
    reply: PartialReply,
}

/// The part of a reply that earlier turns have produced. The client gets it when it is complete.
#[derive(Debug, Default)]
struct PartialReply {
    bytes: Vec<u8>,
    /// The number of bytes at its end that the paused command wrote. Those before belong to its transaction.
    command_bytes: usize,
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

/// A transaction whose commands are being run.
#[derive(Clone, Copy, Debug)]
struct Transaction {
    steps_left: u32,
    /// Its place among the records of the batch.
    order: u32,
}

/// The log position at which a plan runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Point {
    /// At the plan's own entry, with that entry's time.
    Log,
    /// At a confirmed read index. This node's clock is consulted too.
    Confirmed,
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
    /// The writes of the plan. Gone if they turn out to be malformed.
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
            if self.has_made_enough() {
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

    /// Makes a reply, or goes on with it. Returns false if that takes longer than this turn.
    fn make_reply(&mut self, begun: Begun, deferred: Option<&mut Plan>) -> bool {
        let outcome = self.unit(self.plan.steps[begun.step]);
        if outcome == ReadOutcome::Paused {
            return false;
        }
        if !self.partial.bytes.is_empty() {
            self.complete_reply(begun.length);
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

    /// Puts the parts of earlier turns in front of the last part, which begins at `start`.
    fn complete_reply(&mut self, start: usize) {
        let mut reply = std::mem::take(&mut self.partial).bytes;
        reply.extend(self.out.drain(start..));
        if self.out.is_empty() {
            self.out = reply;
        } else {
            self.out.append(&mut reply);
        }
    }

    /// Blocks a read that found nothing and asked to wait. Reads in a transaction never block.
    fn begin_read_wait(&mut self, begun: Begun) {
        let wait = self.group.machine.store.take_read_wait();
        let is_read = matches!(self.plan.steps[begun.step], Step::Read { .. });
        if is_read && let (Some(client), Some(wait)) = (self.client, wait) {
            self.out.truncate(begun.length);
            self.gateway.begin_read_wait(client, wait, self.is_silent);
        }
    }

    /// Leaves the rest of the plan to the next turn. The client gets what is complete.
    fn pause(mut self, begun: Begun) -> PausedPlan {
        let mut reply = std::mem::take(&mut self.partial);
        let start = begun.length.min(self.out.len());
        reply.bytes.extend(self.out.drain(start..));
        let paused = PausedPlan {
            step: self.step,
            byte: self.byte,
            client: self.client,
            is_silent: self.is_silent,
            records: self.records,
            executed: self.executed,
            batch_at: self.batch.as_ref().map(BatchReader::position),
            begun,
            transaction: self.transaction,
            reply,
        };
        self.leave();
        paused
    }

    /// Takes over the place where the plan was paused. Returns the beginning of the reply that was being made.
    fn go_on(&mut self, paused: PausedPlan) -> Begun {
        if let Some(client) = paused.client {
            self.enter(client);
        }
        self.is_silent = paused.is_silent;
        (self.records, self.executed) = (paused.records, paused.executed);
        self.transaction = paused.transaction;
        match (&mut self.batch, paused.batch_at) {
            (Some(batch), Some(at)) => batch.go_to(at),
            (batch, _) => *batch = None,
        }
        // The step of the command that was paused begins again.
        (self.step, self.byte) = (paused.step, paused.byte);
        if self.transaction.is_none() {
            self.step += 1;
        }
        let length = self.out.len();
        if self.client.is_some() {
            self.partial = paused.reply;
        }
        if matches!(self.point, Point::Failed(_)) {
            // An error replaces the reply of the paused command.
            let kept = self.partial.bytes.len() - self.partial.command_bytes;
            self.partial.bytes.truncate(kept);
        }
        Begun {
            length,
            ..paused.begun
        }
    }

    /// Returns true if the client must read its pending replies before more are produced. Reads in
    /// the log cannot wait.
    fn has_made_enough(&self) -> bool {
        let made_bytes = self.out.len() - self.out_start;
        let is_enough = self.gateway.output_limits.stops_reads(made_bytes)
            || (made_bytes > 0 && buggify::point(buggify::Point::ReadsPutAside));
        is_enough && self.point == Point::Confirmed && self.client.is_some()
    }

    /// Leaves the rest of the client's run to its session.
    fn put_aside(&mut self, first: usize, byte: usize) {
        let mut rest = Plan::default();
        rest.arrived_us = Some(self.arrived_us);
        self.defer(first, byte, &mut rest);
        let client = self.client;
        if let Some(session) = client.and_then(|client| self.gateway.sessions.find_mut(client)) {
            session.put_aside = Some(rest);
        }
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
            Step::LoggedExec { steps } => {
                let order = self.transaction.map_or(self.records, |begun| begun.order);
                let is_applied = self.point == Point::Log;
                if is_applied {
                    self.group.machine.store.begin_transaction();
                }
                let outcome = self.exec(steps, None);
                if outcome != ReadOutcome::Paused {
                    if is_applied {
                        end_transaction(self.gateway, self.group);
                    }
                    // Its writes were counted one by one, and are one record.
                    self.records = order + 1;
                    self.note_exec(outcome, order);
                }
                return outcome;
            }
            Step::ReadExec { steps, length } => {
                let outcome = self.exec(steps, Some(length as usize));
                if outcome != ReadOutcome::Paused {
                    self.note_exec(outcome, self.order_of_read());
                }
                return outcome;
            }
            Step::Client(_) | Step::EndRun | Step::Close => ReadOutcome::Done,
        };
        self.silence(start);
        match outcome {
            ReadOutcome::Paused => self.partial.command_bytes += self.out.len() - start,
            _ => self.partial.command_bytes = 0,
        }
        outcome
    }

    /// Drops what was written from `start` on if CLIENT REPLY silences the client now.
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

    /// A command begins that makes one reply.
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

    /// A reply, from `start` on, is complete. A client that published to itself (RESP3) gets the message
    /// before the reply, as in Redis.
    fn end_reply(&mut self, start: usize) {
        let client = self.client;
        let Some(session) = client.and_then(|client| self.gateway.sessions.find_mut(client)) else {
            // The client is gone, and with it the output that was there before.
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
            self.bear_witness(start);
        }
        if let Some(client) = client {
            self.gateway
                .watch_reply(client, self.out.get(start..).unwrap_or_default());
        }
    }

    /// Tells a simulator where the reply was made that begins at `start` of the output.
    fn bear_witness(&mut self, start: usize) {
        let (Some(client), Some(order)) = (self.client, self.executed) else {
            return;
        };
        if let Some(session) = self.gateway.sessions.find(client) {
            self.gateway.witnesses.push(Witness {
                client,
                offset: session.output.written_bytes + (start - session.output.start) as u64,
                index: LogIndex(self.group.machine.store.applied()),
                order,
            });
        }
    }

    /// Notes where an EXEC was executed, whatever its commands noted.
    fn note_exec(&mut self, outcome: ReadOutcome, order: u32) {
        if let Some(client) = self.client
            && outcome == ReadOutcome::Done
        {
            self.gateway.watch_transaction_end(client);
        }
        let failed = matches!(self.point, Point::Failed(_));
        self.executed = (!failed).then_some(order);
    }

    /// The [`Witness::order`] of a read that is run now.
    fn order_of_read(&self) -> u32 {
        match self.point {
            Point::Log => self.records,
            Point::Confirmed | Point::Failed(_) => AFTER_ENTRY,
        }
    }

    /// Moves the rest of the client's run, from this step on, into `deferred`.
    fn defer(&mut self, first: usize, byte: usize, deferred: &mut Plan) {
        let steps = &self.plan.steps[first..];
        let count = steps
            .iter()
            .position(|step| *step == Step::EndRun)
            .map_or(steps.len(), |end| end + 1);
        let steps = &steps[..count];
        let bytes: usize = steps.iter().map(|step| step.length()).sum();
        if let Some(client) = self.client {
            deferred.copy_steps(client, steps, &self.plan.buffer[byte..byte + bytes]);
        }
        self.step = first + count;
        self.byte = byte + bytes;
    }

    /// The next bytes of the plan's buffer.
    fn take(&mut self, length: usize) -> &'a [u8] {
        let bytes = &self.plan.buffer[self.byte..self.byte + length];
        self.byte += length;
        bytes
    }

    fn command(&mut self, length: usize) -> Command<'a> {
        let bytes = self.take(length);
        Reader::new(bytes)
            .command()
            .expect("a plan holds what this gateway encoded")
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
        let length = self.out.len();
        let mut out = match self.client {
            Some(_) => Encoder::new(&mut self.out, self.protocol),
            None => Encoder::discard(self.protocol),
        };
        self.gateway
            .before_command(self.client, &self.group.machine.store);
        let outcome = write(self.gateway, self.group, command, &mut out);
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
            // Of the notes only CLIENT UNBLOCK has a client.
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

    fn read(&mut self, encoded_length: usize) -> ReadOutcome {
        let command = self.command(encoded_length);
        if self.client.is_none() {
            // It may be paused.
            self.group.machine.store.give_up_read();
            return ReadOutcome::Done;
        }
        if let Point::Failed(failure) = self.point {
            self.gateway.stats.count_failure(failure);
            self.encoder().error(failure.of_read());
            return ReadOutcome::Done;
        }
        let Some(spec) = COMMANDS
            .by_id(command.id)
            .filter(|_| self.may_run(&command))
        else {
            return ReadOutcome::Done;
        };
        let length = self.out.len();
        let wall_ms = match self.point {
            Point::Confirmed => self.group.due_ms(),
            _ => self.group.machine.store.time_ms(),
        };
        let env = ReadEnv {
            wall_ms,
            seed: self.gateway.random.next_u64(),
        };
        let mut out = Encoder::new(&mut self.out, self.protocol);
        let store = &self.group.machine.store;
        self.gateway.before_command(self.client, store);
        let outcome = store.read(spec, command.db, &command.args, &env, &mut out);
        match outcome {
            ReadOutcome::Done => {
                self.executed = Some(self.order_of_read());
                self.count(&command, length);
            }
            ReadOutcome::Paused => {
                self.step -= 1;
                self.byte -= encoded_length;
            }
            ReadOutcome::DueByClock => {}
        }
        let answered = self.client.filter(|_| outcome == ReadOutcome::Done);
        self.gateway
            .after_command(answered, &command.args, &self.group.machine.store);
        outcome
    }

    /// Runs a session command. Returns true if it has made pushes.
    fn session(&mut self, length: usize) -> bool {
        let command = self.command(length);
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
            self.encoder().error(failure.of_read());
            return false;
        }
        if !self.may_run(&command) {
            return false;
        }
        let length = self.out.len();
        let mut out = Encoder::new(&mut self.out, self.protocol);
        run_session_command(
            &mut Node::new(self.gateway, self.group),
            client,
            &command,
            &mut out,
        );
        self.count(&command, length);
        if let Some(session) = self.gateway.sessions.find(client) {
            self.protocol = session.protocol;
            self.is_silent = session.reply_mode.is_silent();
        }
        is_push(command.id)
    }

    /// Runs or resumes a transaction. `watches_length` is set if it has no writes; otherwise its
    /// watches are in the batch.
    fn exec(&mut self, steps: u32, watches_length: Option<usize>) -> ReadOutcome {
        let mut transaction = match self.transaction.take() {
            Some(transaction) => transaction,
            None => {
                let (start, order) = (self.out.len(), self.records);
                let watches = watches_length.map(|length| self.take(length));
                if let Some(client) = self.client {
                    self.gateway.watch_transaction(client);
                }
                let runs = self.begin_exec(steps, watches);
                self.silence(start);
                if !runs {
                    self.skip(steps);
                    return ReadOutcome::Done;
                }
                Transaction {
                    steps_left: steps,
                    order,
                }
            }
        };
        while transaction.steps_left > 0 {
            let step = self.plan.steps[self.step];
            self.step += 1;
            self.context = Context::Transaction;
            let outcome = self.unit(step);
            self.context = Context::Request;
            match outcome {
                ReadOutcome::Done => transaction.steps_left -= 1,
                ReadOutcome::DueByClock => return ReadOutcome::DueByClock,
                ReadOutcome::Paused => {
                    self.transaction = Some(transaction);
                    return ReadOutcome::Paused;
                }
            }
            let has_failed = matches!(self.point, Point::Failed(_));
            if !has_failed
                && self
                    .group
                    .machine
                    .store
                    .pauses_transaction(transaction.steps_left)
            {
                self.transaction = Some(transaction);
                return ReadOutcome::Paused;
            }
        }
        ReadOutcome::Done
    }

    /// Checks a transaction's watches, and writes the array header or the refusal. Returns true if
    /// its commands must run.
    fn begin_exec(&mut self, steps: u32, watches: Option<&'a [u8]>) -> bool {
        if let Point::Failed(failure) = self.point {
            self.gateway.stats.count_failure(failure);
            let reply = match watches {
                None => failure.of_write(),
                Some(_) => failure.of_read(),
            };
            self.encoder().error(reply);
            return false;
        }
        let record = match watches {
            None => self.batch.as_mut().map(BatchReader::next),
            Some(watches) => Some(BatchReader::at_record(watches).next()),
        };
        self.begin_record();
        let (holds, writes) = match record {
            Some(Ok(Some(Record::Transaction { watches, writes }))) => {
                (watches_hold(self.group, &watches), writes)
            }
            _ => (false, 0),
        };
        let batch = self.batch.as_mut();
        let is_refused = batch.is_some_and(|batch| exceeds_memory(self.group, batch, writes));
        if holds && !is_refused {
            self.encoder().array(steps as usize);
            return true;
        }
        if let Some(batch) = &mut self.batch {
            for _ in 0..writes {
                let _ = batch.next_command();
            }
        }
        match is_refused {
            true => self
                .encoder()
                .error(refused_exec(kv::OUT_OF_MEMORY.as_bytes())),
            false => self.encoder().null_array(),
        }
        false
    }

    fn skip(&mut self, steps: u32) {
        for _ in 0..steps {
            self.byte += self.plan.steps[self.step].length();
            self.step += 1;
        }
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

fn watches_hold(group: &Group, watches: &[(u8, &[u8], u64)]) -> bool {
    let store = &group.machine.store;
    watches
        .iter()
        .all(|(db, key, version)| store.version(*db, key) == *version)
}
