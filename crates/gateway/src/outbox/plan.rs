//! The steps that answer clients when a batch is applied or a read is confirmed.
//!
//! A connection's commands are grouped into *runs*. A run without a write waits for a read index. A
//! run with a write goes through the log: its writes enter the batch, and its other commands stay
//! in the gateway's plan. Running the plan produces the replies in order.

use group::entry::batch::{Watch, push_transaction};
use group::entry::command::{encoded_length, push_command};
use kv::CommandId;
use raft::LogIndex;

use crate::client::ClientId;

/// One step of a plan. Its data, of `length` bytes, is in the plan's buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The steps that follow are this client's.
    Client(ClientId),
    /// The next command of the batch.
    Write,
    /// A read of the keyspace: an encoded command. A session's read is *logged*: it is the next command of the batch too.
    Read { length: u32, is_logged: bool },
    /// A session command: an encoded command.
    Session { length: u32 },
    /// A reply that was known when the command arrived: its bytes.
    Literal { length: u32 },
    /// An EXEC with writes. The batch's next record holds its watches and writes, and the next
    /// `steps` steps are its commands.
    LoggedExec { steps: u32 },
    /// An EXEC without writes. Its data holds the watches, encoded as in a batch, and the next
    /// `steps` steps are its commands.
    ///
    /// The watches are copied from the connection, because later pipelined commands may clear them
    /// while this step waits.
    ReadExec { steps: u32, length: u32 },
    /// The client's run ends here.
    EndRun,
    /// Disconnects the client.
    Close,
}

/// Steps in order, for any number of clients.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    pub(crate) steps: Vec<Step>,
    /// The steps' bytes, one after the other.
    pub(crate) buffer: Vec<u8>,
    /// The arrival time of the first run.
    pub(crate) arrived_us: Option<u64>,
    /// The read index, and the time of its confirmation.
    pub(crate) confirmed: (LogIndex, u64),
    /// The index that the reads must see, if they were begun before it was applied.
    pub(crate) early_index: Option<LogIndex>,
    /// True if that index comes from a lease, and may never be committed.
    pub(crate) is_leased: bool,
    /// The client of the last step, so that a run names it only once.
    client: Option<ClientId>,
}

/// A position in a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    /// The next step.
    pub(crate) step: usize,
    /// The next byte of the buffer.
    pub(crate) byte: usize,
}

impl Plan {
    pub(crate) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Returns the plan's approximate size in memory.
    pub(crate) fn memory(&self) -> usize {
        self.buffer.len() + self.steps.len() * size_of::<Step>()
    }

    pub(crate) fn read_count(&self) -> u64 {
        let reads = self
            .steps
            .iter()
            .filter(|it| matches!(it, Step::Read { .. }));
        reads.count() as u64
    }

    /// Returns an empty plan for the steps of this one that must wait.
    pub(crate) fn sequel(&self) -> Plan {
        Plan {
            arrived_us: self.arrived_us,
            confirmed: self.confirmed,
            early_index: self.early_index,
            is_leased: self.is_leased,
            ..Plan::default()
        }
    }

    /// The end of the plan as it is now.
    pub(crate) fn mark(&self) -> Mark {
        Mark {
            step: self.steps.len(),
            byte: self.buffer.len(),
        }
    }

    fn push(&mut self, client: ClientId, step: Step) {
        if self.client != Some(client) {
            self.client = Some(client);
            self.steps.push(Step::Client(client));
        }
        self.steps.push(step);
    }

    /// Makes this the plan of a relayed batch. It names the connection of its lane, and has no other step.
    pub(crate) fn name(&mut self, connection: ClientId, arrived_us: u64) {
        self.steps.push(Step::Client(connection));
        self.arrived_us = Some(arrived_us);
    }

    /// Returns the number of commands in the run that has just ended.
    pub(crate) fn last_run_length(&self) -> u64 {
        let steps = self.steps.iter().rev().skip(1);
        steps
            .take_while(|step| !matches!(step, Step::Client(_) | Step::EndRun))
            .count() as u64
    }

    pub(crate) fn first_client(&self) -> Option<ClientId> {
        match self.steps.first()? {
            Step::Client(client) => Some(*client),
            _ => None,
        }
    }

    /// Returns the client of each record of the plan's batch.
    pub(crate) fn writers(&self) -> impl Iterator<Item = ClientId> {
        let (mut client, mut inner_count) = (None, 0);
        self.steps.iter().filter_map(move |step| {
            match *step {
                _ if inner_count > 0 => inner_count -= 1,
                Step::Client(next) => client = Some(next),
                Step::Write => return client,
                Step::LoggedExec { steps } => {
                    inner_count = steps;
                    return client;
                }
                _ => {}
            }
            None
        })
    }

    pub(crate) fn write(&mut self, client: ClientId) {
        self.push(client, Step::Write);
    }

    #[inline]
    pub(crate) fn read(&mut self, client: ClientId, id: CommandId, db: u8, args: &[&[u8]]) {
        self.push_read(client, (id, db, args), false);
    }

    pub(crate) fn logged_read(&mut self, client: ClientId, id: CommandId, db: u8, args: &[&[u8]]) {
        self.push_read(client, (id, db, args), true);
    }

    fn push_read(
        &mut self,
        client: ClientId,
        (id, db, args): (CommandId, u8, &[&[u8]]),
        is_logged: bool,
    ) {
        let length = encoded_length(args.iter().copied()) as u32;
        self.push(client, Step::Read { length, is_logged });
        self.buffer.reserve(length as usize);
        push_command(&mut self.buffer, id, db, args.iter().copied());
    }

    pub(crate) fn connection(&mut self, client: ClientId, id: CommandId, db: u8, args: &[&[u8]]) {
        let length = encoded_length(args.iter().copied()) as u32;
        self.push(client, Step::Session { length });
        push_command(&mut self.buffer, id, db, args.iter().copied());
    }

    /// A read or session command that is encoded already.
    pub(crate) fn encoded(&mut self, client: ClientId, step: Step, command: &[u8]) {
        self.push(client, step);
        self.buffer.extend_from_slice(command);
    }

    pub(crate) fn literal(&mut self, client: ClientId, reply: &[u8]) {
        self.push(
            client,
            Step::Literal {
                length: reply.len() as u32,
            },
        );
        self.buffer.extend_from_slice(reply);
    }

    pub(crate) fn logged_exec(&mut self, client: ClientId, steps: u32) {
        self.push(client, Step::LoggedExec { steps });
    }

    pub(crate) fn read_exec(&mut self, client: ClientId, steps: u32, watches: &[Watch]) {
        let before = self.buffer.len();
        push_transaction(&mut self.buffer, watches, 0);
        let length = (self.buffer.len() - before) as u32;
        self.push(client, Step::ReadExec { steps, length });
    }

    pub(crate) fn end_run(&mut self, client: ClientId) {
        self.push(client, Step::EndRun);
        // The next run of the same client names it again, so that runs can be moved one by one.
        self.client = None;
    }

    pub(crate) fn close(&mut self, client: ClientId) {
        self.push(client, Step::Close);
    }

    /// Moves everything after `mark` to the end of `other`.
    pub(crate) fn move_tail(&mut self, mark: Mark, other: &mut Plan) {
        other.steps.extend(self.steps.drain(mark.step..));
        other.buffer.extend(self.buffer.drain(mark.byte..));
        other.client = self.client.take();
    }

    /// Adds steps of one client from another plan.
    pub(crate) fn copy_steps(&mut self, client: ClientId, steps: &[Step], buffer: &[u8]) {
        self.client = None;
        for step in steps {
            self.push(client, *step);
        }
        self.buffer.extend_from_slice(buffer);
        self.client = None;
    }

    /// Removes and returns the runs that `selects` accepts by their steps and bytes.
    pub(crate) fn take_runs(&mut self, mut selects: impl FnMut(&[Step], &[u8]) -> bool) -> Plan {
        let mut taken = self.sequel();
        let all = std::mem::replace(self, taken.clone());
        let mut rest = &all.buffer[..];
        for steps in all.steps.split_inclusive(|step| *step == Step::EndRun) {
            let bytes;
            (bytes, rest) = rest.split_at(steps.iter().map(|step| step.length()).sum());
            let target = if selects(steps, bytes) {
                &mut taken
            } else {
                &mut *self
            };
            target.steps.extend_from_slice(steps);
            target.buffer.extend_from_slice(bytes);
        }
        taken
    }

    /// Appends another plan.
    pub(crate) fn append(&mut self, other: Plan) {
        self.steps.extend(other.steps);
        self.buffer.extend(other.buffer);
        self.client = other.client;
        self.arrived_us = self.arrived_us.or(other.arrived_us);
    }
}

impl Step {
    /// Returns the number of the step's bytes in the plan's buffer.
    pub(crate) fn length(self) -> usize {
        match self {
            Step::Read { length, .. }
            | Step::Session { length }
            | Step::Literal { length }
            | Step::ReadExec { length, .. } => length as usize,
            Step::Client(_)
            | Step::Write
            | Step::LoggedExec { .. }
            | Step::EndRun
            | Step::Close => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ClientId = ClientId {
        slot: 0,
        generation: 1,
    };
    const B: ClientId = ClientId {
        slot: 1,
        generation: 1,
    };

    /// Describes a plan as text.
    fn told(plan: &Plan) -> String {
        let mut byte = 0;
        let mut words = Vec::new();
        for step in &plan.steps {
            let bytes = &plan.buffer[byte..byte + step.length()];
            byte += step.length();
            words.push(match step {
                Step::Client(client) => format!("{}:", if *client == A { 'a' } else { 'b' }),
                Step::Literal { .. } => String::from_utf8_lossy(bytes).into_owned(),
                Step::Write => "write".into(),
                Step::EndRun => "end".into(),
                Step::LoggedExec { steps } | Step::ReadExec { steps, .. } => format!("exec{steps}"),
                Step::Read { .. } => "read".into(),
                Step::Session { .. } => "session".into(),
                Step::Close => "close".into(),
            });
        }
        assert_eq!(byte, plan.buffer.len(), "no bytes without a step");
        words.join(" ")
    }

    fn run(plan: &mut Plan, client: ClientId, replies: &[&str]) {
        for reply in replies {
            plan.literal(client, reply.as_bytes());
        }
        plan.end_run(client);
    }

    #[test]
    fn a_client_is_named_once_a_run() {
        let mut plan = Plan::default();
        run(&mut plan, A, &["1", "2"]);
        run(&mut plan, A, &["3"]);
        run(&mut plan, B, &["4"]);
        assert_eq!(told(&plan), "a: 1 2 end a: 3 end b: 4 end");
    }

    #[test]
    fn a_run_that_meets_a_write_takes_its_reads_along() {
        let (mut reads, mut log) = (Plan::default(), Plan::default());
        run(&mut reads, A, &["other"]);
        run(&mut log, B, &["before"]);
        let mark = reads.mark();
        reads.literal(A, b"x");
        reads.read(A, CommandId(1), 0, &[b"GET", b"k"]);
        reads.move_tail(mark, &mut log);
        log.write(A);
        log.end_run(A);
        run(&mut reads, A, &["behind"]);
        assert_eq!(told(&reads), "a: other end a: behind end");
        assert_eq!(told(&log), "b: before end a: x read write end");
    }

    #[test]
    fn plans_are_joined_and_their_parts_copied() {
        let mut plan = Plan::default();
        run(&mut plan, A, &["1"]);
        let mut other = Plan::default();
        run(&mut other, A, &["2"]);
        other.arrived_us = Some(5);
        plan.append(other);
        assert_eq!(told(&plan), "a: 1 end a: 2 end");
        assert_eq!(plan.arrived_us, Some(5));
        let mut deferred = Plan::default();
        deferred.copy_steps(A, &plan.steps[4..], b"2");
        deferred.copy_steps(B, &[Step::EndRun], b"");
        assert_eq!(told(&deferred), "a: 2 end b: end");
    }
}
