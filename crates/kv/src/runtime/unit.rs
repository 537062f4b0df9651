//! The *unit* that is being applied: a command, a transaction or a script. It is kept or undone whole.

use std::cell::RefCell;

use super::budget::{Budget, Estimate, Limit, only_removes};
use super::command::CommandSpec;
use super::context::Effects;
use super::feeds;
use super::journal::Journal;
use super::loans;
use super::memory::{Guard, Guards, Step};
use super::rejection::Rejection;
use super::state::State;
use crate::work::steps;

/// The command, transaction or script that is being applied. Not part of the state.
#[derive(Debug, Default)]
pub(crate) struct Unit {
    /// `None` if no limit can stop the unit.
    budget: Option<Budget>,
    /// Invariant: a unit with a budget has a journal. Below the budget's feature level, only a
    /// script has one.
    journal: Option<Box<Journal>>,
    /// The journal's count of changes when the running script began.
    script_start: Option<u64>,
    /// The number of keys that already waited to be served when the unit began.
    changed_count: usize,
    /// True during a transaction. Nothing waits, and nobody is served before its end.
    is_transaction: bool,
    /// True if the running command only removes data. It is set only while there is a journal.
    only_removes: bool,
    /// The reason of a stop, until the store reports it.
    rejection: RefCell<Option<Rejection>>,
}

impl Unit {
    /// Returns the journal, if the unit can be undone.
    #[inline]
    pub(super) fn journal(&mut self) -> Option<&mut Journal> {
        self.journal.as_deref_mut()
    }

    /// Returns true if the unit runs to its end, so that its journal needs no old values.
    fn is_final(&self) -> bool {
        self.budget.as_ref().is_some_and(Budget::is_lifted)
    }

    /// Returns true during a transaction, and while the unit can be undone.
    pub(super) fn is_open(&self) -> bool {
        self.is_transaction || self.journal.is_some()
    }
}

impl State {
    /// Ends the current command or read, which is then undone.
    pub(crate) fn stop(&self, rejection: Rejection) {
        self.work().stop();
        self.unit.rejection.replace(Some(rejection));
    }

    /// Does the same for a command that has exceeded a limit, or has failed by itself.
    pub(crate) fn fail(&self, error: String) {
        self.stop(Rejection::Failed(error));
    }

    /// Takes the reason of the command that was just stopped.
    #[cold]
    pub(crate) fn take_rejection(&self) -> Box<Rejection> {
        let rejection = self.unit.rejection.take();
        Box::new(rejection.unwrap_or(Rejection::Failed(String::new())))
    }

    /// Gives a write its budget and its journal, unless no limit can stop it.
    #[inline(always)]
    pub(crate) fn begin_unit(&mut self, estimate: &Estimate, first_version: u64) {
        let estimate = match self.feeds.is_empty() {
            true => *estimate,
            false => self.feeds.add_to(estimate),
        };
        if let Some(budget) = Budget::of_write(self, &estimate, first_version) {
            self.unit.budget = Some(budget);
            self.begin_journal();
        } else if loans::has_growth_cap(self) {
            self.unit.budget = Some(Budget::of_small_write(self));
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

    /// Ends a script. Without a budget, the journal is the script's own, and `keeps` decides its changes.
    pub(super) fn end_script(&mut self, keeps: bool, effects: &mut dyn Effects) {
        self.unit.script_start = None;
        if self.unit.budget.is_none() {
            match keeps {
                true => self.commit(effects, false),
                false => self.undo(false),
            };
        }
    }

    pub(crate) fn set_transaction(&mut self, is_transaction: bool) {
        self.unit.is_transaction = is_transaction;
    }

    /// Keeps the unit's changes, delivers its effects, and fills the feeds. Returns false if that
    /// takes another turn.
    #[inline(always)]
    pub(crate) fn commit(&mut self, effects: &mut dyn Effects, may_pause: bool) -> bool {
        if let Some(journal) = &mut self.unit.journal {
            let count = self.work.elements_left(steps::LOOKUP, may_pause);
            if !journal.commit(&mut self.databases, effects, count) {
                return false;
            }
            (self.unit.budget, self.unit.journal) = (None, None);
            self.absence.commit();
            self.release_changes();
        }
        feeds::append(self, effects, may_pause)
    }

    /// Puts back what the unit has changed. Returns false if that takes another turn.
    pub(crate) fn undo(&mut self, may_pause: bool) -> bool {
        assert!(!self.unit.is_final(), "a final removal was stopped");
        let Some(journal) = &mut self.unit.journal else {
            return true;
        };
        let count = self.work.elements_left(steps::CHANGE, may_pause);
        if !journal.undo(&mut self.databases, count) {
            return false;
        }
        self.recorder.undo_flushes(journal.flush_count);
        if journal.has_system_changes() && self.feature_level() >= levels::UNDO_RELOADS {
            self.reload_caches();
        }
        // Without a budget, a stopped script wakes the clients that wait for its keys.
        if self.unit.budget.take().is_some() {
            self.waits.forget_command(self.unit.changed_count);
        }
        self.unit.journal = None;
        self.absence.undo();
        self.changes.undo();
        self.feeds.forget_staged();
        true
    }

    /// Checks the bytes of the unit after one of its commands: see [`Budget::check`].
    pub(crate) fn check_bytes(&self, spec: &CommandSpec, is_single: bool) -> Result<(), Limit> {
        let (Some(budget), Some(journal)) = (&self.unit.budget, &self.unit.journal) else {
            return Ok(());
        };
        if budget.is_lifted() {
            return Ok(());
        }
        let feeds_give_way = feeds::give_way(self.feature_level());
        let sizes = (self.data_bytes(), self.feeds.staged_bytes(), feeds_give_way);
        budget.check(sizes, journal, is_single)?;
        let step = Step {
            spec,
            is_single,
            data_bytes: sizes.0,
            budget,
            journal,
        };
        Guards::check(self, &step)
    }

    /// Notes a key that is about to change, if the write can be undone.
    #[inline]
    pub(crate) fn note_change(&mut self, number: u8, key: &[u8]) {
        if self.unit.journal.is_some()
            && !self.unit.is_final()
            && let Some(journal) = &mut self.unit.journal
            && let Some(entry) = journal.note(number, &self.databases[usize::from(number)], key)
            && let Some(budget) = &self.unit.budget
        {
            budget.credit(number, entry);
        }
    }

    /// Notes a key whose value is about to change in place, after [`State::note_change`].
    #[inline]
    pub(crate) fn note_update(&mut self, number: u8, key: &[u8]) {
        if self.unit.journal.is_some()
            && self.feature_level() >= levels::JOURNAL_COPIES
            && !self.unit.is_final()
            && let Some(journal) = &mut self.unit.journal
        {
            journal.note_update(number, &self.databases[usize::from(number)], key);
        }
    }

    /// Tells the journal of the command that begins or continues.
    #[inline]
    pub(crate) fn begin_command(&mut self, spec: &CommandSpec, args: &[&[u8]]) {
        if let Some(journal) = self.unit.journal() {
            journal.copies.begin_command(spec, args.len());
            self.unit.only_removes = only_removes(spec);
        }
    }

    /// Announces that the running command changes only this key, and takes about `steps` for that. It must be
    /// called within a loop of the command's task. See [`Budget::lift_for_removal`].
    #[inline]
    pub(crate) fn expect_steps(&self, number: u8, key: &[u8], steps: u64) {
        let unit = &self.unit;
        if let (Some(budget), Some(journal)) = (&unit.budget, &unit.journal)
            && unit.only_removes
            && journal.change_count() == 0
            && !unit.is_transaction
            && !self.is_in_script()
            && self.feature_level() >= levels::FINAL_REMOVALS
            && !loans::has_growth_cap(self)
            && let Some(entry) = self.database(number).raw(key)
        {
            budget.lift_for_removal(steps, entry.value.data_bytes() as u64);
        }
    }

    /// Tells the journal that the running command changes at least this many elements of a value.
    #[inline]
    pub(crate) fn expect_elements(&mut self, count: usize) {
        if let Some(journal) = self.unit.journal() {
            journal.copies.expect_elements(count);
        }
    }

    /// Returns true if the running script has changed anything.
    pub(crate) fn has_changes(&self) -> bool {
        let counts = self.unit.journal.as_ref().zip(self.unit.script_start);
        counts.is_some_and(|(journal, start)| journal.change_count() > start)
    }

    pub(crate) fn is_in_script(&self) -> bool {
        self.unit.script_start.is_some()
    }

    #[inline]
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.unit.is_transaction
    }

    #[inline]
    pub(crate) fn budget(&self) -> Option<&Budget> {
        self.unit.budget.as_ref()
    }

    #[inline(never)]
    fn begin_journal(&mut self) {
        self.unit.journal = Some(Box::new(Journal::new()));
        self.unit.changed_count = self.waits.changed_count();
        self.changes.begin_journal();
    }
}
