//! The turns of a node, and the commands that outlast one.
//!
//! A node must send heartbeats and answer its peers while it executes a long command. So the command
//! does as much work as its turn has left, and returns. The caller executes the same command again
//! in its next turn. Only reads of other keys run meanwhile, because no command may see half of the
//! effects.
//!
//! Work is counted in steps of about thirty nanoseconds. Nodes pause at different points, but must
//! reach the same result. So a limit applies to all steps of a command, never to those of a turn.

use std::any::Any;
use std::cell::{Cell, RefCell};

use super::meter::Meter;
use crate::spill::{self, Fetch};

/// A native command may always take this fraction of a turn, so short commands never pause.
const TASK_SHARE_MIN: u64 = 16;

/// Commands that do not pause by themselves may overdraw a turn this many times. So a pipeline of
/// small writes rarely pauses.
const OVERDRAWN_TURNS_MAX: i64 = 4;

/// The place at which a native command continues.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    pub(crate) loops_done: usize,
    /// The finished elements of the next loop.
    pub(crate) elements_done: usize,
    /// The number of elements in its next part, or 0 before its first.
    pub(crate) part_length: usize,
    /// The meter at the start of that part, if it has begun and waits for a bale.
    pub(crate) part_start: Option<Meter>,
}

/// A task between two turns, with its handler's variables.
#[derive(Debug)]
pub(crate) struct PausedTask {
    pub(crate) position: Position,
    pub(crate) meter: Meter,
    pub(crate) state: Box<dyn Any + Send>,
    /// The bales of its next part.
    pub(crate) fetch: Option<Box<Fetch>>,
}

/// The bales for which the current command has asked before its handler runs.
#[derive(Debug, Default)]
pub(crate) struct Held {
    pub(crate) fetch: Fetch,
    is_at_gate: bool,
}

/// The steps that the current turn has left, and the task that has paused.
#[derive(Debug)]
pub struct Work {
    /// Negative if the turn is overdrawn.
    steps_left: Cell<i64>,
    steps_per_turn: Cell<i64>,
    task: RefCell<Option<PausedTask>>,
    /// The fields of [`Held`]. A command is at the gate while it has paused for those bales.
    fetch: RefCell<Fetch>,
    is_at_gate: Cell<bool>,
    /// The time for which writes have waited there, in steps.
    waited_steps: Cell<u64>,
    /// The steps of all writes since the store was created. A replay of the log would repeat them.
    applied_steps: Cell<u64>,
    /// The bytes that were charged to all writes with a budget.
    charged_bytes: Cell<u64>,
    /// True from the stop of a handler until the store has noticed it.
    is_stopped: Cell<bool>,
}

impl Work {
    /// Begins a turn with a budget of `steps`.
    pub(crate) fn begin_turn(&self, steps: u64) {
        spill::take_uncharged_steps();
        let steps = steps.min(i64::MAX as u64 / 8) as i64;
        self.steps_left.set(steps);
        self.steps_per_turn.set(steps);
    }

    /// The steps that the turn has left.
    pub(crate) fn steps_left(&self) -> u64 {
        self.steps_left.get().max(0) as u64
    }

    /// Counts steps of the turn.
    #[inline]
    pub(crate) fn spend(&self, steps: u64) {
        self.steps_left
            .update(|left| left.saturating_sub_unsigned(steps));
    }

    /// Counts the steps of a write that has ended.
    #[inline]
    pub(crate) fn finish_write(&self, steps: u64) {
        self.spend(steps);
        self.count_applied(steps);
    }

    #[inline]
    pub(crate) fn count_applied(&self, steps: u64) {
        self.applied_steps.update(|sum| sum.wrapping_add(steps));
    }

    pub(crate) fn applied_steps(&self) -> u64 {
        self.applied_steps.get()
    }

    pub(crate) fn count_bytes(&self, bytes: u64) {
        self.charged_bytes.update(|sum| sum.wrapping_add(bytes));
    }

    /// Returns the bytes that were charged to all writes with a budget. Tests compare them between replicas.
    pub fn charged_bytes(&self) -> u64 {
        self.charged_bytes.get()
    }

    /// Returns true if the next command must wait for another turn.
    #[inline]
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.steps_left.get() < -OVERDRAWN_TURNS_MAX * self.steps_per_turn.get()
    }

    /// Returns the number of elements of this cost that a turn has room for.
    pub(crate) fn elements_left(&self, steps_each: u64, may_pause: bool) -> usize {
        // A unit of a few changes always ends in its own turn.
        const ELEMENTS_MIN: usize = 64;
        match may_pause {
            true => ELEMENTS_MIN.max((self.task_steps() / steps_each) as usize),
            false => usize::MAX,
        }
    }

    /// Ends the current command, which is then undone.
    pub(crate) fn stop(&self) {
        self.take_task();
        self.is_stopped.set(true);
    }

    /// Returns true, once, if a limit has stopped the handler.
    #[inline]
    pub(crate) fn take_stop(&self) -> bool {
        self.is_stopped.take()
    }

    /// Returns the steps that a native command may take now.
    pub(crate) fn task_steps(&self) -> u64 {
        self.steps_left()
            .max(self.steps_per_turn.get() as u64 / TASK_SHARE_MIN)
            .max(1)
    }

    pub(crate) fn pause_task(&self, task: PausedTask) {
        self.steps_left.update(|left| left.min(0));
        self.task.replace(Some(task));
    }

    /// Keeps the bales of the current command. Returns false if it must pause for them.
    ///
    /// Bales that need no disk end a turn too. Otherwise one script could open any number of them before the node
    /// samples its memory.
    pub(crate) fn hold(&self, fetch: Fetch, is_applied: bool) -> bool {
        self.spend(spill::take_uncharged_steps());
        let awaits_disk = !fetch.is_ready();
        if awaits_disk && fetch.count_wait() && is_applied {
            self.waited_steps.update(|sum| sum + spill::READ_STEPS);
        }
        let is_at_gate = awaits_disk || (is_applied && fetch.bytes() > 0 && self.is_overdrawn());
        self.put_held(Held { fetch, is_at_gate });
        !is_at_gate
    }

    pub(crate) fn take_held(&self) -> Held {
        Held {
            fetch: self.fetch.take(),
            is_at_gate: self.is_at_gate.take(),
        }
    }

    pub(crate) fn put_held(&self, held: Held) {
        self.fetch.replace(held.fetch);
        self.is_at_gate.set(held.is_at_gate);
    }

    #[inline]
    pub(crate) fn is_at_gate(&self) -> bool {
        self.is_at_gate.get()
    }

    /// Returns true if the paused command lacks a bale.
    pub(crate) fn awaits_bales(&self) -> bool {
        let task = self.task.borrow();
        (self.is_at_gate() && !self.fetch.borrow().is_ready())
            || task
                .iter()
                .flat_map(|it| &it.fetch)
                .any(|it| !it.is_ready())
    }

    /// Returns the time for which writes have waited for bales, in steps. A replay would wait again.
    pub fn waited_steps(&self) -> u64 {
        self.waited_steps.get()
    }

    /// Ends the pause of the current command.
    pub(crate) fn take_task(&self) -> Option<PausedTask> {
        self.is_at_gate.set(false);
        self.task.take()
    }

    pub(crate) fn has_task(&self) -> bool {
        self.task.borrow().is_some()
    }
}

impl Default for Work {
    /// Without a limit, until a turn is begun.
    fn default() -> Self {
        Work {
            steps_left: Cell::new(i64::MAX / 8),
            steps_per_turn: Cell::new(i64::MAX / 8),
            task: RefCell::default(),
            fetch: RefCell::default(),
            is_at_gate: Cell::new(false),
            waited_steps: Cell::new(0),
            applied_steps: Cell::new(0),
            charged_bytes: Cell::new(0),
            is_stopped: Cell::new(false),
        }
    }
}
