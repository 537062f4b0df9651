//! Makes the reply to EXEC from the replies of its commands.

use group::entry::batch::{BatchReader, Record};
use group::entry::command::{Command, Reader};
use group::{Group, Start, misrouted_for, watches_hold};
use kv::Rejection;

use crate::errors::refused_exec;
use crate::outbox::plan::Step;
use crate::recorder::begin_exec_reply;

use super::overtaken::OVERTAKEN;
use super::{PartialReply, Point, Runner};

/// A transaction whose commands are being run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transaction {
    pub(super) steps_left: u32,
    /// True if the transaction is a record of the batch.
    pub(super) is_logged: bool,
    /// The steps of its reads so far. Only this node runs them, so they have a budget of their own.
    pub(super) read_steps: u64,
    pub(super) has_read_cursor: bool,
    /// The client's database at its start.
    database: u8,
    /// False if it only sends a relay elsewhere, so that monitors must not see it.
    is_shown: bool,
}

impl Runner<'_> {
    /// Begins a transaction that no entry decides: it has no writes, or its batch has failed.
    pub(super) fn begin_local_exec(&mut self, group: &Group, step: Step) {
        let step_bytes = self.step_bytes(step);
        let start = match BatchReader::at_record(step_bytes).next_record() {
            Ok(Some(Record::Transaction { watches, .. })) => {
                match misrouted_for(
                    self.is_relayed(),
                    group.store(),
                    &watches,
                    self.queued_reads(step),
                ) {
                    Some(start) => start,
                    None if watches_hold(group.store(), &watches) => Start::Runs,
                    None => Start::Overtaken,
                }
            }
            _ => Start::Overtaken,
        };
        let has_failed = matches!(self.point, Point::Failed(_));
        self.begin_exec(start, has_failed.then(|| group.cause()).flatten());
    }

    /// Returns the reads of the transaction without writes that begins at the current step.
    fn queued_reads(&self, exec: Step) -> impl Iterator<Item = Command<'_>> {
        let count = match exec {
            Step::ReadExec { steps, .. } => steps as usize,
            _ => 0,
        };
        let mut end = self.byte + exec.length();
        let steps = self.plan.steps[self.step + 1..][..count].iter();
        steps.filter_map(move |step| {
            let bytes = &self.plan.buffer[end..];
            end += step.length();
            let is_read = matches!(step, Step::Read { .. });
            is_read.then(|| Reader::new(bytes).command().ok())?
        })
    }

    /// Writes the header of the transaction at the current step. If the transaction does not run,
    /// writes the reason and skips its commands. A failure names the `cause`, if there is one.
    pub(super) fn begin_exec(&mut self, start: Start, cause: Option<&str>) {
        let (steps_left, is_logged) = match self.plan.steps[self.step] {
            Step::LoggedExec { steps } => (steps, true),
            Step::ReadExec { steps, .. } => (steps, false),
            step => unreachable!("{step:?} begins no transaction"),
        };
        self.skip(1);
        let is_shown = !matches!(&start, Start::Refused(it) if self.sends_relay_elsewhere(it));
        if let Some(client) = self.client
            && is_shown
        {
            self.gateway.watchers.watch_transaction(
                &mut self.gateway.connections,
                self.gateway.now,
                client,
            );
        }
        let length = self.out.len();
        match (self.point, &start) {
            (Point::Failed(failure), _) => {
                self.gateway.stats.count_failure(failure);
                self.encoder().error(match is_logged {
                    true => failure.of_write(cause),
                    false => failure.of_read(cause),
                });
            }
            (_, Start::Refused(Rejection::Moved { .. })) if self.is_plain_client() => {
                self.encoder().error(OVERTAKEN);
            }
            _ => begin_exec_reply(&mut self.encoder(), &start, steps_left),
        }
        self.silence(length);
        let runs = matches!(start, Start::Runs) && !matches!(self.point, Point::Failed(_));
        if !runs {
            self.skip(steps_left);
        }
        let connection = self.connection();
        self.transaction = Some(Transaction {
            steps_left: if runs { steps_left } else { 0 },
            is_logged: is_logged && runs,
            read_steps: 0,
            has_read_cursor: false,
            is_shown,
            database: connection.map_or(0, |connection| connection.db()),
        });
    }

    /// Replaces the reply of a transaction that a limit has stopped, and skips its remaining steps.
    pub(super) fn stop_exec(&mut self, transaction: Transaction, error: &str, group: &Group) {
        let start = self.begun.length;
        self.out.truncate(start);
        self.partial = PartialReply::default();
        self.encoder().error(refused_exec(error.as_bytes()));
        self.silence(start);
        self.skip(transaction.steps_left);
        if let Some(connection) = self.connection_mut() {
            connection.select(transaction.database.into());
        }
        self.end_exec(group);
    }

    /// Ends a transaction whose steps have all run or were skipped.
    pub(super) fn end_exec(&mut self, group: &Group) {
        if self.transaction.take().is_some_and(|it| !it.is_shown) {
            self.end_caching();
        } else if let Some(client) = self.client {
            self.gateway.watchers.watch_transaction_end(
                &mut self.gateway.connections,
                self.gateway.now,
                client,
            );
        }
        self.note_executed();
        self.end_reply(group);
    }
}
