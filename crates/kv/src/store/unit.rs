//! Runs the writes of a unit under its budget, and ends the unit: keeps or undoes its changes,
//! serves waiting clients, and evicts. Each of these steps can pause.

use resp::Encoder;

use crate::budget::{Budget, Estimate, Limit, argument_steps};
use crate::command::{Bound, CommandSpec, WriteHandler};
use crate::context::{Effects, WriteContext, WriteOutcome};
use crate::functions::Catalogue;
use crate::journal::Journal;
use crate::meter::{self, Meter};
use crate::settings::SettingValues;
use crate::task::steps;
use crate::users::Users;

use super::{SYSTEM_DATABASE, Store};

/// The command, transaction or script that is being applied. Not part of the state.
#[derive(Debug, Default)]
pub(crate) struct Unit {
    /// `None` if no limit can stop the unit.
    pub(crate) budget: Option<Budget>,
    /// Invariant: a unit with a budget has a journal. Below the budget's feature level, only a
    /// script has one.
    pub(crate) journal: Option<Box<Journal>>,
    /// The journal's count of changes when the running script began.
    pub(crate) script_start: Option<u64>,
    /// The number of keys that already waited to be served when the unit began.
    changed_count: usize,
    /// The step at which the end of the unit has paused.
    pub(super) ending: Option<Ending>,
}

/// A step of the end of a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Commit,
    Undo,
    Serve,
}

impl Store {
    /// Begins a transaction whose writes may do anything.
    pub fn begin_transaction(&mut self) {
        self.begin_transaction_of(&Estimate::UNKNOWN);
    }

    /// Begins a transaction. Its writes share one budget. Until its end no command waits, and no
    /// client that waits is served.
    pub fn begin_transaction_of(&mut self, estimate: &Estimate) {
        self.waits.is_in_transaction = true;
        self.begin_unit(estimate, self.current_version() + 1);
    }

    /// Ends a transaction, and serves the clients that wait for its keys. Call it again in the next
    /// turn if it pauses.
    pub fn end_transaction(&mut self, effects: &mut dyn Effects) -> WriteOutcome {
        self.waits.is_in_transaction = false;
        if self.unit.ending.take() != Some(Ending::Serve) {
            if !self.commit(effects, true) {
                return self.pause_at(Ending::Commit);
            }
            effects.command_done();
        }
        self.settle(effects)
    }

    /// Gives a write its budget and its journal, unless it cannot reach any limit.
    #[inline(always)]
    pub(crate) fn begin_unit(&mut self, estimate: &Estimate, first_version: u64) {
        if let Some(budget) = Budget::of_write(self, estimate, first_version) {
            self.unit.budget = Some(budget);
            self.begin_journal();
        }
    }

    /// Begins a script. Below the budget's feature level, it needs a journal of its own.
    pub(crate) fn begin_script(&mut self) {
        if self.unit.journal.is_none() {
            self.begin_journal();
        }
        self.unit.script_start = self.unit.journal.as_ref().map(|it| it.change_count());
    }

    #[inline(never)]
    fn begin_journal(&mut self) {
        self.unit.journal = Some(Box::new(Journal::new()));
        self.unit.changed_count = self.waits.changed_count();
    }

    /// Runs or continues a handler under the unit's budget. Returns false if it was stopped.
    #[inline(always)]
    pub(crate) fn run_handler(
        &mut self,
        (spec, handler): (&CommandSpec, WriteHandler),
        database: u8,
        args: &[&[u8]],
        may_pause: bool,
        effects: &mut dyn Effects,
        out: &mut Encoder<'_>,
    ) -> bool {
        // A script meters its commands one by one.
        let is_metered = self.unit.budget.is_some() && !matches!(spec.bound, Bound::Script);
        let (start, version) = (self.start_meter(is_metered), self.current_version());
        // The code before the paused loop was charged in its first turn.
        let resumed = self.work.has_task().then_some(Meter::UNLIMITED);
        let ended = meter::run(resumed.unwrap_or(start), || {
            meter::charge(argument_steps(args));
            let context = WriteContext::new(self, database, version, effects);
            handler(&mut context.pausable(may_pause), args, out);
        });
        if self.unit.budget.is_none() {
            let end = ended.expect("no limit stops an unlimited meter");
            if !self.work.is_paused() {
                self.work.finish_write(end.steps_since(start));
            }
            return true;
        }
        self.end_limited(is_metered.then_some(start), ended)
    }

    /// Returns the meter at the start of the current command.
    #[inline]
    fn start_meter(&self, is_metered: bool) -> Meter {
        match &self.unit.budget {
            Some(budget) if is_metered && !self.work.has_task() => budget.begin_command(),
            Some(budget) if is_metered => budget.command_start(),
            _ => Meter::UNLIMITED,
        }
    }

    /// Counts a handler's turn against the budget. Returns false if the unit must be stopped.
    #[inline(never)]
    fn end_limited(&mut self, start: Option<Meter>, ended: Result<Meter, meter::Resource>) -> bool {
        let Some(budget) = &self.unit.budget else {
            return true;
        };
        let Some(start) = start else {
            return !self.work.take_stop();
        };
        let steps = match ended {
            Ok(_) if self.work.is_paused() => return true,
            Ok(end) => {
                budget.spend_bytes(end);
                self.work.count_bytes(budget.command_bytes(end));
                end.steps_since(start)
            }
            Err(_) => budget.steps_left(),
        };
        budget.spend(steps);
        self.work.finish_write(steps);
        let checked = match ended {
            Ok(_) => self.check_bytes(!self.waits.is_in_transaction),
            Err(resource) => Err(budget.limit(resource)),
        };
        if let Err(limit) = checked {
            self.work
                .stop(limit.error(match self.waits.is_in_transaction {
                    true => "the transaction",
                    false => "the command",
                }));
        }
        !self.work.take_stop()
    }

    /// Checks the bytes of the unit after one of its commands: see [`Budget::check`].
    pub(crate) fn check_bytes(&self, is_single: bool) -> Result<(), Limit> {
        match (&self.unit.budget, &self.unit.journal) {
            (Some(budget), Some(journal)) => budget.check(self.data_bytes(), journal, is_single),
            _ => Ok(()),
        }
    }

    /// Keeps the unit's changes and delivers its effects. Returns false if that takes another turn.
    #[inline(always)]
    pub(crate) fn commit(&mut self, effects: &mut dyn Effects, may_pause: bool) -> bool {
        let Some(journal) = &mut self.unit.journal else {
            return true;
        };
        let count = self.work.elements_left(steps::LOOKUP, may_pause);
        let is_done = journal.commit(&mut self.databases, effects, count);
        if is_done {
            (self.unit.budget, self.unit.journal) = (None, None);
        }
        is_done
    }

    /// Puts back what the unit has changed. Returns false if that takes another turn.
    pub(crate) fn undo(&mut self, may_pause: bool) -> bool {
        let Some(journal) = &mut self.unit.journal else {
            return true;
        };
        let count = self.work.elements_left(steps::CHANGE, may_pause);
        if !journal.undo(&mut self.databases, count) {
            return false;
        }
        if journal.has_system_changes() {
            let system = &self.databases[usize::from(SYSTEM_DATABASE)];
            self.users = Users::of(self.commands, system);
            self.settings = SettingValues::of(system);
            *self.functions.get_mut() = Catalogue::default();
        }
        // Without a budget, a stopped script wakes the clients that wait for its keys.
        if self.unit.budget.take().is_some() {
            self.waits.forget_command(self.unit.changed_count);
        }
        self.unit.journal = None;
        true
    }

    /// Undoes a unit that a limit has stopped.
    pub(super) fn end_stopped(&mut self) -> WriteOutcome {
        if !self.undo(true) {
            return self.pause_at(Ending::Undo);
        }
        self.waits.is_in_transaction = false;
        self.memory.end_unit();
        WriteOutcome::Stopped
    }

    /// Serves the clients that wait for the unit's keys, and evicts.
    #[inline(always)]
    pub(super) fn settle(&mut self, effects: &mut dyn Effects) -> WriteOutcome {
        if self.serve_waits_in_turn(effects) {
            self.evict_after_unit(effects);
            if self.serve_waits_in_turn(effects) {
                return WriteOutcome::Done;
            }
        }
        self.pause_at(Ending::Serve)
    }

    pub(super) fn pause_at(&mut self, ending: Ending) -> WriteOutcome {
        self.unit.ending = Some(ending);
        WriteOutcome::Paused
    }
}
