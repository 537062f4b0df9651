//! Executes reads. All that concerns the client goes in and comes out as a value.

use std::sync::Arc;

use resp::Encoder;

use super::Store;
use super::export::Payload;
use crate::runtime::indexes::{Extent, QueryTicket};
use crate::runtime::{
    Bound, Budget, CommandFlags, CommandSpec, Handler, LOADING, ReadContext, ReadEnv, ReadHandler,
    ReadOutcome, ReadWait, Rejection, Remainder, argument_steps, gate,
};
use crate::syntax::errors;
use crate::system::DATABASE_COUNT;
use crate::work::{Meter, meter};

/// A command that only reads, with the properties of its client.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Read<'a> {
    pub spec: &'a CommandSpec,
    pub database: u8,
    pub args: &'a [&'a [u8]],
    pub env: ReadEnv,
    /// True if the read does not count as a use of its keys, as after CLIENT NO-TOUCH.
    pub is_no_touch: bool,
    /// True if a relay has sent it. Only a relay understands a miss, and only its scripts may leave their slot.
    pub is_relayed: bool,
    /// The keys of which a search returns a [`Share`](crate::Share), instead of its whole reply.
    pub wanted_share: Option<&'a Arc<Extent>>,
}

/// The end of a read, with the work that it leaves to its caller.
#[derive(Debug)]
#[must_use]
#[non_exhaustive]
pub struct ReadResult {
    pub outcome: ReadOutcome,
    pub sequel: Option<Box<Sequel>>,
}

/// The part of a reply that a read could not write, or the reason why it has not run.
#[derive(Debug)]
pub enum Sequel {
    /// This error replaces the reply of a read that was [stopped](ReadOutcome::Stopped).
    Error(Box<Rejection>),
    /// This shard does not serve the read, and the reply says so.
    Rejected(Box<Rejection>),
    /// The read asks to wait. It has replied as if it had timed out.
    Wait(ReadWait),
    /// The answer to this query replaces the reply. An index drops a query that no client waits for.
    Query(QueryTicket),
    /// [`MIGRATE_READ`](crate::MIGRATE_READ) has left this large value out of its reply.
    Payload(Payload),
}

/// The inputs and the budget that a paused read keeps in all its turns.
#[derive(Debug)]
pub(super) struct PausedRead {
    env: ReadEnv,
    budget: Option<Budget>,
}

impl<'a> Read<'a> {
    /// Returns the read of an ordinary client.
    #[inline]
    pub fn new(spec: &'a CommandSpec, database: u8, args: &'a [&'a [u8]], env: ReadEnv) -> Self {
        Read {
            spec,
            database,
            args,
            env,
            is_no_touch: false,
            is_relayed: false,
            wanted_share: None,
        }
    }
}

impl From<ReadOutcome> for ReadResult {
    fn from(outcome: ReadOutcome) -> ReadResult {
        ReadResult {
            outcome,
            sequel: None,
        }
    }
}

impl Store {
    /// Executes or continues a read. `steps` holds the steps of the earlier reads of its transaction, which share
    /// one budget.
    #[inline]
    pub fn answer(&self, read: &Read<'_>, steps: &mut u64, out: &mut Encoder<'_>) -> ReadResult {
        let (outcome, remainder) = self.execute_read(read, steps, out);
        let sequel = match (outcome, remainder) {
            (ReadOutcome::Stopped, _) => Some(Box::new(Sequel::Error(self.state.take_rejection()))),
            (ReadOutcome::Done, Some(remainder)) => self.sequel_of(*remainder).map(Box::new),
            _ => None,
        };
        ReadResult { outcome, sequel }
    }

    /// Executes a read, and drops its [`Sequel`]. It is the short form of [`Store::answer`], for a caller without clients.
    pub fn read(
        &self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        env: &ReadEnv,
        out: &mut Encoder<'_>,
    ) -> ReadOutcome {
        let read = Read::new(spec, database, args, *env);
        self.execute_read(&read, &mut 0, out).0
    }

    #[cold]
    fn sequel_of(&self, remainder: Remainder) -> Option<Sequel> {
        match remainder {
            Remainder::Rejected(rejection) => Some(Sequel::Rejected(Box::new(rejection))),
            Remainder::Wait(wait) => Some(Sequel::Wait(wait)),
            Remainder::Value(value) => Some(Sequel::Payload(Payload(value, self.state.skew()))),
            Remainder::Query(asked) => {
                let mut workers = self.local.workers.borrow_mut();
                workers
                    .queue_asked(asked, self.time_ms())
                    .map(Sequel::Query)
            }
        }
    }

    fn execute_read(
        &self,
        read: &Read<'_>,
        steps: &mut u64,
        out: &mut Encoder<'_>,
    ) -> (ReadOutcome, Option<Box<Remainder>>) {
        let (spec, database) = (read.spec, read.database);
        let Handler::Read(handler) = spec.handler else {
            out.error(format!("ERR '{}' is not a command that reads", spec.name));
            return (ReadOutcome::Done, None);
        };
        if database >= DATABASE_COUNT {
            out.error(errors::DATABASE_OUT_OF_RANGE);
            return (ReadOutcome::Done, None);
        }
        if self.state.is_loading() && !spec.flags.contains(CommandFlags::LOADING) {
            out.error(LOADING);
            return (ReadOutcome::Done, None);
        }
        if let Some(rejection) = self.route_error_for(read.is_relayed, spec, database, read.args) {
            rejection.write(out);
            return (
                ReadOutcome::Done,
                Some(Box::new(Remainder::Rejected(rejection))),
            );
        }
        if !gate::admits(&self.state, (spec, database, read.args)) {
            return (ReadOutcome::Paused, None);
        }
        let (env, is_script) = (read.env, matches!(spec.bound, Bound::Script));
        let kept = match self.paused_read.take() {
            // A script sees the clock of each turn.
            Some(kept) if is_script => PausedRead { env, ..*kept },
            Some(kept) => *kept,
            None => {
                let budget = Budget::of_read(&self.state, is_script);
                if let Some(budget) = &budget {
                    budget.spend(*steps);
                    budget.begin_command();
                }
                PausedRead { env, budget }
            }
        };
        let mut context =
            ReadContext::new(&self.state, database, kept.env, kept.budget.as_ref(), true);
        (context.is_no_touch, context.wanted_share) = (read.is_no_touch, read.wanted_share);
        context.local = Some(&self.local);
        let outcome = self.run_read(&context, is_script, (handler, read.args), out);
        let remainder = context.into_remainder();
        if outcome == ReadOutcome::Paused {
            self.paused_read.replace(Some(Box::new(kept)));
        } else if let Some(budget) = &kept.budget {
            *steps = budget.steps_taken();
        }
        (outcome, remainder)
    }

    /// Runs or continues a read under its budget.
    #[inline]
    fn run_read(
        &self,
        context: &ReadContext<'_>,
        is_script: bool,
        (handler, args): (ReadHandler, &[&[u8]]),
        out: &mut Encoder<'_>,
    ) -> ReadOutcome {
        // A script meters its commands one by one.
        let budget = context.budget().filter(|_| !is_script);
        let start = budget.map_or(Meter::UNLIMITED, Budget::command_start);
        let resumed = self.state.work().has_task().then_some(Meter::UNLIMITED);
        let ended = meter::run(resumed.unwrap_or(start), || {
            meter::charge(argument_steps(args));
            handler(context, args, out);
        });
        if context.is_due() {
            // The read starts again in the log.
            self.state.work().take_task();
            self.state.work().take_stop();
            return ReadOutcome::DueByClock;
        }
        let steps = match (ended, budget) {
            (Err(resource), Some(budget)) => {
                self.state.fail(budget.limit(resource).error("the command"));
                budget.steps_left()
            }
            _ if self.state.is_paused() => return ReadOutcome::Paused,
            _ => ended.map_or(0, |end| end.steps_since(start)),
        };
        self.state.work().spend(steps);
        if let Some(budget) = budget {
            budget.spend(steps);
        }
        match self.state.work().take_stop() {
            true => ReadOutcome::Stopped,
            false => ReadOutcome::Done,
        }
    }
}
