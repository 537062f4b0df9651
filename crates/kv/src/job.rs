//! Commands that take longer than a turn of their node.
//!
//! A node has to send heartbeats and to answer its peers while it executes a long command. So a command that may
//! take long does as much work as its turn has left. It leaves the rest in the store and returns: a script as a
//! [`Job`], a native command as a [`PausedTask`]. The caller executes the same command again in its next turn.
//! Only reads of other keys run meanwhile, since no command may see half of the effects.
//!
//! Work is counted in steps of some thirty nanoseconds. Where a command pauses differs between nodes. Its effects must
//! not: a limit applies to all steps of a command, never to those of a turn.

use std::any::Any;
use std::cell::{Cell, RefCell, RefMut};

use crate::budget::Budget;
use crate::meter::Meter;
use crate::scripts::Run;
use crate::trace::Trace;
use crate::tree::Garbage;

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
}

/// A task between two turns, with its handler's variables.
#[derive(Debug)]
pub(crate) struct PausedTask {
    pub(crate) position: Position,
    pub(crate) meter: Meter,
    pub(crate) state: Box<dyn Any + Send>,
}

/// A paused native command, set aside while independent reads run.
#[derive(Debug)]
#[must_use]
pub struct Suspended {
    pub(crate) task: Option<PausedTask>,
    pub(crate) read: Option<Box<PausedRead>>,
    pub(crate) trace: Option<Trace>,
}

/// The inputs and the budget that a paused read keeps in all its turns.
#[derive(Debug)]
pub(crate) struct PausedRead {
    pub(crate) env: ReadEnv,
    pub(crate) budget: Option<Budget>,
}

/// The work that a paused script has left.
#[derive(Debug)]
pub(crate) enum Job {
    /// A script, between two of its steps.
    Script(Box<Run>),
}

/// The job of a store, if there is one, and the steps that the present turn has left.
#[derive(Debug)]
pub(crate) struct Work {
    /// Negative if the turn is overdrawn.
    steps_left: Cell<i64>,
    steps_per_turn: Cell<i64>,
    job: RefCell<Option<Job>>,
    task: RefCell<Option<PausedTask>>,
    /// Intermediate results of reads that are not freed yet.
    garbage: RefCell<Garbage>,
    /// The number of commands that have ever paused.
    paused_count: Cell<u64>,
    /// The steps of all writes since the store was created. A replay of the log would repeat them.
    applied_steps: Cell<u64>,
    /// The bytes that were charged to all writes with a budget.
    charged_bytes: Cell<u64>,
    /// True from the stop of a handler until the store has noticed it.
    is_stopped: Cell<bool>,
    /// The error of the last command that a limit has stopped.
    stop_error: RefCell<String>,
}

/// A command that is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PausedCommand {
    /// A number that no other command of this process has.
    pub number: u64,
    /// It runs a function of a library, not a script.
    pub is_function: bool,
}

impl Work {
    /// Begins a turn with a budget of `steps`.
    pub(crate) fn begin_turn(&self, steps: u64) {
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

    pub(crate) fn charged_bytes(&self) -> u64 {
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

    /// Ends the current command with an error, because it has exceeded a limit.
    pub(crate) fn stop(&self, error: String) {
        self.take_task();
        self.is_stopped.set(true);
        self.stop_error.replace(error);
    }

    /// Returns true, once, if a limit has stopped the handler.
    #[inline]
    pub(crate) fn take_stop(&self) -> bool {
        self.is_stopped.take()
    }

    pub(crate) fn take_stop_error(&self) -> String {
        self.stop_error.take()
    }

    /// Leaves the rest of a command to a later turn. `is_first`: the command has not paused before.
    pub(crate) fn pause(&self, job: Job, is_first: bool) {
        let count = self.paused_count.get();
        self.paused_count.set(count + u64::from(is_first));
        self.job.replace(Some(job));
    }

    pub(crate) fn paused_count(&self) -> u64 {
        self.paused_count.get()
    }

    pub(crate) fn job(&self) -> RefMut<'_, Option<Job>> {
        self.job.borrow_mut()
    }

    /// Takes the job, so that its command can resume it.
    pub(crate) fn take(&self) -> Option<Job> {
        self.job.take()
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.job.borrow().is_some() || self.has_task()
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

    pub(crate) fn take_task(&self) -> Option<PausedTask> {
        self.task.take()
    }

    pub(crate) fn has_task(&self) -> bool {
        self.task.borrow().is_some()
    }

    /// Keeps an intermediate result until [`Work::free_garbage`] has freed it.
    pub(crate) fn discard(&self, garbage: Garbage) {
        self.garbage.borrow_mut().append(garbage);
    }

    /// See [`Garbage::free`].
    pub(crate) fn free_garbage(&mut self, nodes_max: &mut usize) -> bool {
        self.garbage.get_mut().free(nodes_max)
    }
}

impl Default for Work {
    /// Without a limit, until a turn is begun.
    fn default() -> Self {
        Work {
            steps_left: Cell::new(i64::MAX / 8),
            steps_per_turn: Cell::new(i64::MAX / 8),
            job: RefCell::default(),
            task: RefCell::default(),
            garbage: RefCell::default(),
            paused_count: Cell::new(0),
            applied_steps: Cell::new(0),
            charged_bytes: Cell::new(0),
            is_stopped: Cell::new(false),
            stop_error: RefCell::default(),
        }
    }
}

/// The node-local inputs of a read.
#[derive(Clone, Copy, Debug)]
pub struct ReadEnv {
    /// The serving node's estimate of the current log time, in milliseconds since the epoch.
    pub wall_ms: u64,
    /// A seed that differs for each read, for commands such as RANDOMKEY.
    pub seed: u64,
}
