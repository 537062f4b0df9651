//! Runs the writes of a unit under its budget, and ends the unit: keeps or undoes its changes,
//! serves waiting clients, and evicts. Each of these steps can pause.

use resp::Encoder;

use super::Store;
use crate::commands::applied_form;
use crate::runtime::{
    Bound, CommandSpec, Effects, Estimate, WriteContext, WriteHandler, WriteOutcome, argument_steps,
};
use crate::work::{Meter, meter};

/// A step of the end of a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Commit,
    Undo,
    Serve,
    /// A step of sharding moves keys between two databases.
    Move,
}

impl Store {
    /// Begins a transaction whose writes may do anything.
    pub fn begin_transaction(&mut self) {
        self.begin_transaction_of(&Estimate::UNKNOWN);
    }

    /// Begins a transaction. Its writes share one budget. Until its end no command waits, and no
    /// client that waits is served.
    pub fn begin_transaction_of(&mut self, estimate: &Estimate) {
        self.has_transaction_write = estimate.has_write;
        self.state.set_transaction(true);
        self.state
            .begin_unit(estimate, self.state.current_version() + 1);
    }

    /// Returns true if a read must take [`Store::write`], because it can find keys of other shards while it runs.
    ///
    /// Such a miss must undo the writes of a relayed transaction. So every replica, and every replay, must find it.
    #[inline]
    pub fn applies_read(&self, spec: &CommandSpec) -> bool {
        self.applied_read(spec).is_some()
    }

    pub(super) fn applied_read(&self, spec: &CommandSpec) -> Option<WriteHandler> {
        let may_undo = self.state.is_in_transaction()
            && self.has_transaction_write
            && self.is_batch_relayed()
            && self.feature_level() >= levels::APPLIED_READS;
        may_undo.then(|| applied_form(spec))?
    }

    /// Ends a transaction, and serves the clients that wait for its keys. Call it again in the next
    /// turn if it pauses.
    pub fn end_transaction(&mut self, effects: &mut dyn Effects) -> WriteOutcome {
        self.state.set_transaction(false);
        self.state.end_step(None);
        if self.ending.take() != Some(Ending::Serve) {
            if !self.state.commit(effects, true) {
                return self.pause_at(Ending::Commit);
            }
            self.state.release_changes();
            effects.command_done();
        }
        self.settle(effects)
    }

    /// Runs or continues a handler under the unit's budget. Returns false if it was stopped.
    #[inline(always)]
    pub(super) fn run_handler(
        &mut self,
        (spec, handler): (&CommandSpec, WriteHandler),
        database: u8,
        args: &[&[u8]],
        may_pause: bool,
        effects: &mut dyn Effects,
        out: &mut Encoder<'_>,
    ) -> bool {
        // A script meters its commands one by one.
        let is_metered = self.state.budget().is_some() && !matches!(spec.bound, Bound::Script);
        let (start, version) = (self.start_meter(is_metered), self.state.current_version());
        // The code before the paused loop was charged in its first turn.
        let resumed = self.state.work().has_task().then_some(Meter::UNLIMITED);
        let ended = meter::run(resumed.unwrap_or(start), || {
            meter::charge(argument_steps(args));
            let context = WriteContext::new(&mut self.state, database, version, effects);
            context.pausable(may_pause).call((spec, handler), args, out);
        });
        if self.state.budget().is_none() {
            let end = ended.expect("no limit stops an unlimited meter");
            if !self.state.is_paused() {
                self.state.work().finish_write(end.steps_since(start));
            }
            return true;
        }
        self.end_limited(spec, is_metered, ended)
    }

    /// Returns the meter at the start of the current command.
    #[inline]
    fn start_meter(&self, is_metered: bool) -> Meter {
        match self.state.budget() {
            Some(budget) if is_metered && !self.state.work().has_task() => budget.begin_command(),
            Some(budget) if is_metered => budget.command_start(),
            _ => Meter::UNLIMITED,
        }
    }

    /// Counts a handler's turn against the budget. Returns false if the unit must be stopped.
    #[inline(never)]
    fn end_limited(
        &mut self,
        spec: &CommandSpec,
        is_metered: bool,
        ended: Result<Meter, meter::Resource>,
    ) -> bool {
        let Some(budget) = self.state.budget() else {
            return true;
        };
        if !is_metered {
            return !self.state.work().take_stop();
        }
        let steps = match ended {
            Ok(_) if self.state.is_paused() => return true,
            Ok(end) => {
                budget.spend_bytes(end);
                self.state.work().count_bytes(budget.command_bytes(end));
                end.steps_since(budget.command_start())
            }
            Err(_) => budget.steps_left(),
        };
        budget.spend(steps);
        self.state.work().finish_write(steps);
        let checked = match ended {
            Ok(_) => self
                .state
                .check_bytes(spec, !self.state.is_in_transaction()),
            Err(resource) => Err(budget.limit(resource)),
        };
        if let Err(limit) = checked {
            self.state
                .fail(limit.error(match self.state.is_in_transaction() {
                    true => "the transaction",
                    false => "the command",
                }));
        }
        !self.state.work().take_stop()
    }

    /// Undoes a unit that a limit has stopped.
    pub(super) fn end_stopped(&mut self) -> WriteOutcome {
        if !self.state.undo(true) {
            return self.pause_at(Ending::Undo);
        }
        self.state.set_transaction(false);
        self.state.skip_eviction();
        WriteOutcome::Stopped(self.state.take_rejection())
    }

    /// Serves the clients that wait for the unit's keys, and evicts.
    #[inline(always)]
    pub(super) fn settle(&mut self, effects: &mut dyn Effects) -> WriteOutcome {
        if self.serve_waits_in_turn(effects) {
            self.state.evict_after_unit(effects);
            if self.serve_waits_in_turn(effects) {
                return WriteOutcome::Done;
            }
        }
        self.pause_at(Ending::Serve)
    }

    pub(super) fn pause_at(&mut self, ending: Ending) -> WriteOutcome {
        self.ending = Some(ending);
        WriteOutcome::Paused
    }
}
