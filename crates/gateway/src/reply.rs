//! Runs plans: makes the replies to this node's clients, in the order of their requests.
//!
//! A [`Runner`] executes reads and session commands itself. It stops at each step that the log
//! decides, and the group reports that step's outcome to it, as to a [`group::Sink`].

mod access;
mod cover;
mod effects;
mod keeper;
mod overtaken;
mod pause;
mod queries;
mod reads;
mod relayed;
mod reporter;
mod transaction;
mod writes;

use group::Group;
use group::entry::command::Command;
use kv::{ReadOutcome, WAIT_NOTE, WriteOutcome};
use raft::LogIndex;
use resp::{Encoder, Protocol};

use crate::client::{AFTER_ENTRY, ClientId, Witness};
use crate::commands::{COMMANDS, log_late_denials};
use crate::connection::Connection;
use crate::connection::blocked::Blocked;
use crate::errors::Failure;
use crate::node::{Gateway, Node};
use crate::outbox::plan::{Plan, Step};

use self::pause::PartialReply;
use self::transaction::Transaction;

pub use self::keeper::{Answerer, Keeper};
pub use self::pause::PausedPlan;
pub(crate) use self::reads::run_independent;
pub use self::reporter::Reporter;

impl Node<'_> {
    /// Answers the remaining steps of a plan whose batch or reads have failed.
    pub fn fail(&mut self, plan: &Plan, paused: Option<PausedPlan>, failure: Failure) {
        Runner::new(self.gateway, plan, Point::Failed(failure), paused).run(self.group);
    }
}

/// The beginning of the reply that is being made.
#[derive(Clone, Copy, Debug, Default)]
struct Begun {
    /// The step that makes it.
    step: usize,
    /// The offset of that step in the plan's buffer.
    byte: usize,
    /// The offset in the client's output of the reply, or of its part of this turn.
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
pub struct Runner<'a> {
    gateway: &'a mut Gateway,
    plan: &'a Plan,
    point: Point,
    /// Takes the runs that cannot be answered at this point.
    postponed: Option<&'a mut Plan>,
    /// The next step.
    step: usize,
    /// The offset of the next step in the plan's buffer.
    byte: usize,
    /// The steps before this one no longer wait for the log. See [`Runner::release_read`].
    released: usize,
    /// The first step whose keys are not prefetched.
    prefetched: usize,
    /// The client whose steps are being run, if it is still connected.
    client: Option<ClientId>,
    /// The protocol that client speaks.
    protocol: Protocol,
    /// The client's output, taken out of its connection while its steps run.
    out: Vec<u8>,
    /// The length of the output before the client's steps began.
    out_start: usize,
    /// The current reply, or the last one.
    begun: Begun,
    is_in_reply: bool,
    /// The length of the output before the current write.
    write_start: usize,
    /// CLIENT REPLY silences the client now.
    is_silent: bool,
    /// The arrival time of the plan's commands.
    arrived_us: u64,
    /// The number of records of the batch that have ended.
    records: u32,
    /// The [`Witness::order`] of the current reply, once its command has been executed.
    executed: Option<u32>,
    transaction: Option<Transaction>,
    partial: PartialReply,
    /// True if the current reply must wait for room in the account.
    is_starved: bool,
    /// The bales for which the current reply must wait.
    fetch: Option<kv::Fetch>,
    /// The wait that the current reply has asked for.
    wait: Option<Box<kv::ReadWait>>,
}

impl<'a> Runner<'a> {
    fn new(
        gateway: &'a mut Gateway,
        plan: &'a Plan,
        point: Point,
        paused: Option<PausedPlan>,
    ) -> Self {
        let arrived_us = plan.arrived_us.unwrap_or(gateway.now.mono_us);
        let mut runner = Runner {
            gateway,
            plan,
            point,
            postponed: None,
            step: 0,
            byte: 0,
            released: 0,
            prefetched: 0,
            client: None,
            protocol: Protocol::Resp2,
            out: Vec::new(),
            out_start: 0,
            begun: Begun::default(),
            is_in_reply: false,
            write_start: 0,
            is_silent: false,
            arrived_us,
            records: 0,
            executed: None,
            transaction: None,
            partial: PartialReply::default(),
            is_starved: false,
            fetch: None,
            wait: None,
        };
        if let Some(paused) = paused {
            runner.resume(paused);
        }
        runner
    }

    /// Runs a plan that has no batch, until it ends or a command outlasts this turn.
    fn run(mut self, group: &Group) -> Option<PausedPlan> {
        if !self.run_local_steps(group) {
            return Some(self.pause());
        }
        self.leave();
        None
    }

    /// Runs steps until the plan ends or the log decides the next one. Returns false if that takes
    /// another turn.
    #[inline(always)]
    fn run_local_steps(&mut self, group: &Group) -> bool {
        let has_batch = self.point == Point::Log;
        while self.is_in_reply || self.begin_reply(group) {
            if let Some(transaction) = self.transaction.filter(|it| it.steps_left == 0) {
                if has_batch && transaction.is_logged {
                    // The store may have held the events until now.
                    self.gateway
                        .watchers
                        .note_writer(&self.gateway.connections, self.client);
                    break;
                }
                self.end_exec(group);
                continue;
            }
            match self.plan.steps[self.step] {
                Step::Write | Step::LoggedExec { .. } if has_batch => break,
                Step::Read { is_logged, .. }
                    if is_logged && has_batch && self.step >= self.released =>
                {
                    break;
                }
                step @ (Step::LoggedExec { .. } | Step::ReadExec { .. }) => {
                    self.begin_local_exec(group, step);
                }
                step => {
                    if !self.run_command(group, step) {
                        return false;
                    }
                }
            }
        }
        true
    }

    /// Runs or continues a command that is not in the log. Returns false if the turn is used up.
    fn run_command(&mut self, group: &Group, step: Step) -> bool {
        let start = self.out.len();
        let (mut outcome, mut is_push) = (ReadOutcome::Done, false);
        match (step, self.point) {
            (Step::Read { .. }, _) => outcome = self.read(group, step),
            (Step::Session { .. }, _) => is_push = self.run_session(group, step),
            (Step::Literal { .. }, _) if self.client.is_some() => {
                self.out.extend_from_slice(self.step_bytes(step));
            }
            (Step::Write, Point::Failed(failure)) => {
                self.gateway.stats.count_failure(failure);
                self.encoder().error(failure.of_write(group.cause()));
            }
            _ => {}
        }
        if !is_push {
            self.silence(start);
        }
        match outcome {
            ReadOutcome::Done | ReadOutcome::Stopped => self.end_command(group),
            ReadOutcome::DueByClock => self.postpone_reply(),
            ReadOutcome::Paused => {
                self.partial.command_bytes += self.out.len() - start;
                return false;
            }
        }
        let may_pause = matches!(self.point, Point::Log | Point::Confirmed);
        !(may_pause && group.store().is_turn_over())
    }

    /// Moves past a command that has its reply.
    #[inline]
    fn end_command(&mut self, group: &Group) {
        self.skip(1);
        self.partial.command_bytes = 0;
        match &mut self.transaction {
            Some(transaction) => transaction.steps_left -= 1,
            None => self.end_reply(group),
        }
    }

    /// Moves on to the next step that makes a reply, and prepares its connection. Returns false at the
    /// end of the plan.
    fn begin_reply(&mut self, group: &Group) -> bool {
        loop {
            match self.plan.steps.get(self.step) {
                None => return false,
                Some(&Step::Client(client)) => {
                    self.leave();
                    self.enter(client);
                }
                Some(Step::EndRun) => self.end_run(group),
                Some(Step::Close) => {
                    if let Some(client) = self.client {
                        self.gateway.connections.quit(client);
                    }
                }
                Some(_) if self.must_wait_for_client() => {
                    self.put_aside();
                    continue;
                }
                Some(_) => break,
            }
            self.step += 1;
        }
        self.limit_output();
        if let Some(client) = self.client {
            self.gateway
                .watchers
                .send_invalidations_to(&mut self.gateway.connections, client);
            if let Some(connection) = self.gateway.connections.find_mut(client) {
                connection.reply_mode.begin();
                self.is_silent = connection.reply_mode.is_silent();
                if group.store().index_count() > 0 {
                    connection.load.begin_command(group.store().noted_count());
                }
            }
        }
        self.begun = Begun {
            step: self.step,
            byte: self.byte,
            length: self.out.len(),
        };
        (self.is_in_reply, self.executed) = (true, None);
        true
    }

    /// Disconnects a client whose pipeline produces too much output. The check runs before each
    /// reply, so a single reply may be larger.
    fn limit_output(&mut self) {
        let Some(client) = self.client else { return };
        let made_bytes = self.out.len() - self.out_start;
        if self.gateway.room.limits.ends_pipeline(made_bytes)
            || made_bytes > self.gateway.connections.account.bytes_max
        {
            tracing::warn!(
                bytes = made_bytes,
                "a pipeline asks for more than client-output-limit or maxmemory-clients at once, its client is disconnected"
            );
            self.gateway.connections.close(client);
            self.leave();
        }
    }

    /// Drops the output from `start` on if CLIENT REPLY silences the client.
    fn silence(&mut self, start: usize) {
        if self.is_silent {
            self.out.truncate(start);
        }
    }

    fn enter(&mut self, client: ClientId) {
        self.client = None;
        if let Some(connection) = self.gateway.connections.find_mut(client) {
            self.client = Some(client);
            self.protocol = connection.protocol;
            self.out = connection.output.lend();
            self.out_start = self.out.len();
        }
    }

    /// Returns the output to the connection. Messages that arrived for this client meanwhile follow
    /// its replies.
    fn leave(&mut self) {
        let out_start = std::mem::take(&mut self.out_start);
        let Some(client) = self.client.take() else {
            self.out.clear();
            return;
        };
        let out = std::mem::take(&mut self.out);
        if let Some(connection) = self.gateway.connections.find_mut(client) {
            connection.output.give_back(out);
            if connection.output.buffer.len() > out_start {
                self.gateway.connections.flush(client);
            }
        }
    }

    fn end_run(&mut self, group: &Group) {
        let Some(client) = self.client else { return };
        let Some(connection) = self.gateway.connections.find_mut(client) else {
            return;
        };
        if connection.waits_for_data()
            || matches!(connection.wait.blocked, Some(Blocked::Queries(_)))
        {
            // The run ends with its wait.
            return;
        }
        connection.end_run();
        match (self.point, &mut connection.wait.catch_up) {
            (Point::Log, _) => connection.last_logged = LogIndex(group.store().applied()),
            (Point::Failed(failure), Some(catch_up)) => catch_up.failure = Some(failure),
            _ => {}
        }
        if !connection.input.pending().is_empty() {
            self.gateway.connections.wake(client);
        }
    }

    /// Ends the current reply. A RESP3 client that published to itself gets the message before the
    /// reply, as in Redis.
    fn end_reply(&mut self, group: &Group) {
        self.is_in_reply = false;
        if !self.partial.is_plain() {
            self.complete_reply(group);
        }
        if let Some(wait) = self.wait.take() {
            self.begin_read_wait(*wait);
        }
        let client = self.client;
        let Some(connection) = client.and_then(|client| self.gateway.connections.find_mut(client))
        else {
            // The client has disconnected, so its output is dropped.
            self.out.clear();
            self.out_start = 0;
            return;
        };
        connection.reply_mode.end();
        if group.store().index_count() > 0 {
            (connection.load).end_command(group.store().noted_count(), self.gateway.now.mono_us);
        }
        let mut start = self.begun.length;
        if let Some(capture) = &mut connection.capture {
            capture.take_reply(&mut self.out, start);
        }
        let is_sent = self.out.len() > start;
        if !connection.output.buffer.is_empty() {
            let reply = self.out.split_off(start);
            self.out.append(&mut connection.output.buffer);
            start = self.out.len();
            self.out.extend(reply);
        }
        self.begun.length = start;
        if connection.audited.is_some()
            && connection.capture.is_none()
            && let Some(client) = client
        {
            self.gateway
                .auditor()
                .record_reply(client, self.out.get(start..));
        }
        if buggify::ENABLED && is_sent {
            self.record_witness(group, start);
        }
        if let Some(client) = client {
            self.gateway.watchers.watch_reply(
                &mut self.gateway.connections,
                client,
                self.out.get(start..).unwrap_or_default(),
            );
        }
    }

    /// Reports the log position of the reply at `start` to the simulator.
    fn record_witness(&mut self, group: &Group, start: usize) {
        let (Some(client), Some(order)) = (self.client, self.executed) else {
            return;
        };
        if let Some(connection) = self.gateway.connections.find(client) {
            let applied = LogIndex(group.store().applied());
            self.gateway.connections.add_witness(Witness {
                client,
                offset: connection.output.position_of(start),
                index: self
                    .plan
                    .early_index
                    .map_or(applied, |index| index.max(applied)),
                order,
            });
        }
    }

    /// Notes that the command of the current reply has been executed.
    fn note_executed(&mut self) {
        self.executed = match self.point {
            Point::Log => Some(self.records),
            Point::Confirmed | Point::Early { .. } => Some(AFTER_ENTRY),
            Point::Failed(_) => None,
        };
        self.records += u32::from(self.is_record());
    }

    /// Returns true if the current reply belongs to a record of the batch.
    fn is_record(&self) -> bool {
        matches!(
            self.plan.steps[self.begun.step],
            Step::Write | Step::LoggedExec { .. }
        )
    }

    fn skip(&mut self, steps: u32) {
        for _ in 0..steps {
            self.byte += self.plan.steps[self.step].length();
            self.step += 1;
        }
    }

    /// Returns the bytes of the next step.
    fn step_bytes(&self, step: Step) -> &'a [u8] {
        &self.plan.buffer[self.byte..self.byte + step.length()]
    }

    #[inline]
    fn connection(&self) -> Option<&Connection> {
        self.gateway.connections.find(self.client?)
    }

    fn connection_mut(&mut self) -> Option<&mut Connection> {
        self.gateway.connections.find_mut(self.client?)
    }

    fn encoder(&mut self) -> Encoder<'_> {
        match self.client {
            Some(_) => Encoder::new(&mut self.out, self.protocol),
            None => Encoder::discard(self.protocol),
        }
    }

    /// Counts a command in the statistics, if its client is connected here. Returns false if monitors must not see it.
    /// A read or a session command gives its end as the `outcome` of a write.
    #[inline(always)]
    fn count(
        &mut self,
        group: &Group,
        command: &Command<'_>,
        length: usize,
        outcome: &WriteOutcome,
    ) -> bool {
        let Some(client) = self.client else {
            return false;
        };
        let is_error = self.out.get(length) == Some(&b'-');
        let duration_us = self.gateway.now.since_us(self.arrived_us);
        let is_in_transaction = self.transaction.is_some();
        if log_late_denials(
            self.gateway,
            client,
            (group.store(), command.id),
            is_in_transaction,
        ) {
            return false;
        }
        if is_error
            && let Some(rejection) = outcome.rejection()
            && (self.hides(rejection)
                || self.repeats_overtaken(group.store(), command, length, outcome))
        {
            return false;
        }
        let reply = &self.out[length..];
        if command.id == WAIT_NOTE {
            // The other notes that have a client are controls of sidecars.
            if kv::WaitNote::of_args(&command.args).is_some()
                && let Some(spec) = COMMANDS.lookup_full_name(b"client|unblock")
            {
                self.gateway.stats.count_call(spec.id, reply, false);
            }
            return true;
        }
        let execution_us = self.gateway.timing.count_request();
        self.gateway.note_call(
            client,
            access::counted_id(command),
            &command.args,
            reply,
            (duration_us, execution_us),
        );
        if is_error {
            self.mark_script_error(group.store(), command, length, outcome.rejection());
        }
        true
    }
}
