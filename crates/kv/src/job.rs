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

use crate::scripts::Run;
use crate::trace::Trace;
use crate::tree::Garbage;

/// A native command may always take this fraction of a turn, so short commands never pause.
const TASK_SHARE_MIN: u64 = 16;

/// The place at which a native command continues.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    pub(crate) loops_done: usize,
    /// The finished elements of the next loop.
    pub(crate) elements_done: usize,
}

/// A task between two turns, with its handler's variables.
#[derive(Debug)]
pub(crate) struct PausedTask {
    pub(crate) position: Position,
    pub(crate) state: Box<dyn Any + Send>,
}

/// A paused native command, set aside while independent reads run.
#[derive(Debug)]
#[must_use]
pub struct Suspended {
    pub(crate) task: Option<PausedTask>,
    pub(crate) env: Option<ReadEnv>,
    pub(crate) trace: Option<Trace>,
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
    steps_left: Cell<u64>,
    steps_per_turn: Cell<u64>,
    job: RefCell<Option<Job>>,
    task: RefCell<Option<PausedTask>>,
    /// Intermediate results of reads that are not freed yet.
    garbage: RefCell<Garbage>,
    /// The number of commands that have ever paused.
    paused_count: Cell<u64>,
    /// The steps of scripts that reached a limit and were undone.
    pub(crate) undone_steps: Cell<u64>,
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
        self.steps_left.set(steps);
        self.steps_per_turn.set(steps);
    }

    /// The steps that the turn has left.
    pub(crate) fn steps_left(&self) -> u64 {
        self.steps_left.get()
    }

    /// Counts steps of the turn.
    pub(crate) fn spend(&self, steps: u64) {
        let left = self.steps_left.get().saturating_sub(steps);
        self.steps_left.set(left);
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
            .max(self.steps_per_turn.get() / TASK_SHARE_MIN)
            .max(1)
    }

    /// Lengthens the turn of a paused native command with very many arguments. Its caller decodes them
    /// in every turn, which must not take longer than the work itself.
    pub(crate) fn extend_turn(&self, argument_count: usize) {
        const ARGUMENTS_PER_STEP: u64 = 4;
        if self.has_task() {
            let steps_min = argument_count as u64 / ARGUMENTS_PER_STEP;
            self.steps_left.set(self.steps_left().max(steps_min));
        }
    }

    pub(crate) fn pause_task(&self, task: PausedTask) {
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
            steps_left: Cell::new(u64::MAX),
            steps_per_turn: Cell::new(u64::MAX),
            job: RefCell::default(),
            task: RefCell::default(),
            garbage: RefCell::default(),
            paused_count: Cell::new(0),
            undone_steps: Cell::new(0),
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
