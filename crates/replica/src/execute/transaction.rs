//! Runs EXEC: checks the watched keys, then executes the queued commands.

use kv::ReadOutcome;
use kv::users::Context;

use crate::batch::{BatchReader, Record};
use crate::effects::end_transaction;
use crate::group::Group;
use crate::transaction::{exceeds_memory, refused_exec};

use super::{Point, Runner};

/// A transaction whose commands are being run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transaction {
    steps_left: u32,
    /// Its place among the records of the batch.
    order: u32,
}

impl<'a> Runner<'a> {
    /// Runs or resumes a transaction that has writes.
    pub(super) fn logged_exec(&mut self, steps: u32) -> ReadOutcome {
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
        outcome
    }

    /// Runs or resumes a transaction without writes.
    pub(super) fn read_exec(&mut self, steps: u32, length: u32) -> ReadOutcome {
        let outcome = self.exec(steps, Some(length as usize));
        if outcome != ReadOutcome::Paused {
            self.note_exec(outcome, self.order_of_read());
        }
        outcome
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

    /// Records the log position of an EXEC, replacing that of its last command.
    fn note_exec(&mut self, outcome: ReadOutcome, order: u32) {
        if let Some(client) = self.client
            && outcome == ReadOutcome::Done
        {
            self.gateway.watch_transaction_end(client);
        }
        let failed = matches!(self.point, Point::Failed(_));
        self.executed = (!failed).then_some(order);
    }
}

pub(super) fn watches_hold(group: &Group, watches: &[(u8, &[u8], u64)]) -> bool {
    let store = &group.machine.store;
    watches
        .iter()
        .all(|(db, key, version)| store.version(*db, key) == *version)
}
