//! Loops that can pause, for native commands on many elements.
//!
//! A paused command is executed again in the next turn, and nothing else runs in between. So its handler finds the
//! same keys and reaches the same loops in the same order. A [`Task`] counts these loops. It skips the finished
//! ones and continues the one that was interrupted. Once the turn is used up, it skips all others.
//!
//! ```text
//! let (mut task, mut removed) = context.task::<i64>();
//! task.repeat(0..keys.len(), steps::CHANGE, |part| {
//!     for key in &keys[part] {
//!         removed += i64::from(context.remove(KeyEvent::DEL, key));
//!     }
//! });
//! if let Some(removed) = task.finish(context.work(), removed) {
//!     out.integer(removed);
//! }
//! ```
//!
//! A handler follows three rules:
//!
//! 1. Code outside of the loops runs in every turn. Before `finish`, it must be quick, change nothing and reply nothing.
//! 2. Every turn reaches the finished loops again, in the same order.
//! 3. The result must not depend on how a loop is cut into parts, because each node cuts it differently.
//!
//! A command that fits into its turn runs each loop as one part, and allocates nothing for its task.

mod rows;

use std::any::Any;
use std::ops::Range;

use crate::job::{PausedTask, Position, Work};

pub(crate) use rows::{Row, Rows};

/// The cost of one element of a loop, in steps. These estimates only decide where a command pauses.
pub(crate) mod steps {
    /// Reading the next element of a collection, and comparing or copying it.
    pub(crate) const VISIT: u64 = 2;
    /// Writing an element to the reply.
    pub(crate) const REPLY: u64 = 4;
    /// Finding a key or a member.
    pub(crate) const LOOKUP: u64 = 10;
    /// Inserting or removing a key or a member.
    pub(crate) const CHANGE: u64 = 25;
}

/// The number of bytes that a loop handles in one step.
const BYTES_PER_STEP: usize = 64;

/// The loops of one command in one turn.
#[derive(Debug)]
pub(crate) struct Task {
    position: Position,
    /// The number of loops that the handler has reached in this turn.
    loops_reached: usize,
    /// The steps that the command may take in this turn. `None`: it may not pause.
    steps_max: Option<u64>,
    steps_taken: u64,
    is_paused: bool,
}

impl Task {
    /// Continues the paused task with its state, or begins one with the default state.
    pub(crate) fn resume<S: Any + Default>(work: &Work, may_pause: bool) -> (Task, S) {
        let (position, state) = match work.take_task() {
            None => (Position::default(), S::default()),
            Some(paused) => {
                let state = paused.state.downcast::<S>();
                (
                    paused.position,
                    *state.expect("the paused command runs before any other"),
                )
            }
        };
        let task = Task {
            position,
            loops_reached: 0,
            steps_max: may_pause.then(|| work.task_steps()),
            steps_taken: 0,
            is_paused: false,
        };
        (task, state)
    }

    /// Runs `action` exactly once, after the loops before it.
    pub(crate) fn once(&mut self, action: impl FnOnce()) {
        if self.reach_loop() {
            action();
            self.end_loop();
        }
    }

    /// Calls `body` with consecutive parts of `range`.
    pub(crate) fn repeat(
        &mut self,
        range: Range<usize>,
        steps_each: u64,
        mut body: impl FnMut(Range<usize>),
    ) {
        self.repeat_until(range, steps_each, |part| {
            body(part);
            false
        });
    }

    /// Calls `body` with consecutive parts of `range`, until it returns true.
    pub(crate) fn repeat_until(
        &mut self,
        range: Range<usize>,
        steps_each: u64,
        mut body: impl FnMut(Range<usize>) -> bool,
    ) {
        if !self.reach_loop() {
            return;
        }
        while self.position.elements_done < range.len() {
            let start = range.start + self.position.elements_done;
            let mut count = (range.end - start) as u64;
            if let Some(steps_max) = self.steps_max {
                let steps_left = steps_max.saturating_sub(self.steps_taken);
                if steps_left == 0 {
                    self.is_paused = true;
                    return;
                }
                if count.saturating_mul(steps_each) > steps_left {
                    count = steps_left.div_ceil(steps_each);
                }
            }
            if body(start..start + count as usize) {
                break;
            }
            self.position.elements_done += count as usize;
            self.steps_taken = self
                .steps_taken
                .saturating_add(count.saturating_mul(steps_each));
        }
        self.end_loop();
    }

    /// Calls `body` with consecutive parts of a range of bytes, until it returns true. `passes` is
    /// the cost of `body`, as a multiple of copying its part.
    pub(crate) fn repeat_bytes(
        &mut self,
        range: Range<usize>,
        passes: u64,
        mut body: impl FnMut(Range<usize>) -> bool,
    ) {
        let offset = |block: usize| range.end.min(range.start + block * BYTES_PER_STEP);
        self.repeat_until(0..range.len().div_ceil(BYTES_PER_STEP), passes, |blocks| {
            body(offset(blocks.start)..offset(blocks.end))
        });
    }

    /// Calls `visit` for each item until it fails. After an error, the handler must reply and return.
    pub(crate) fn try_each<T, E>(
        &mut self,
        items: &[T],
        steps_each: u64,
        mut visit: impl FnMut(&T) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut result = Ok(());
        self.repeat_until(0..items.len(), steps_each, |part| {
            result = items[part].iter().try_for_each(&mut visit);
            result.is_err()
        });
        result
    }

    /// Calls `visit` for the elements at `range`, in either direction. `elements` returns those of a part.
    pub(crate) fn walk<I: DoubleEndedIterator>(
        &mut self,
        range: Range<usize>,
        is_reverse: bool,
        elements: impl Fn(Range<usize>) -> I,
        mut visit: impl FnMut(I::Item),
    ) {
        self.repeat(range.clone(), steps::REPLY, |part| match is_reverse {
            false => elements(part).for_each(&mut visit),
            true => elements(mirror(part, &range)).rev().for_each(&mut visit),
        });
    }

    /// Returns the state if all loops are done. Otherwise keeps it for the next turn, and the handler must return.
    pub(crate) fn finish<S: Any + Send>(self, work: &Work, state: S) -> Option<S> {
        if self.steps_max.is_some() {
            work.spend(self.steps_taken);
        }
        if !self.is_paused {
            return Some(state);
        }
        work.pause_task(PausedTask {
            position: self.position,
            state: Box::new(state),
        });
        None
    }

    /// Returns true if the loop that the handler has reached must run.
    fn reach_loop(&mut self) -> bool {
        self.loops_reached += 1;
        !self.is_paused && self.loops_reached > self.position.loops_done
    }

    fn end_loop(&mut self) {
        self.position = Position {
            loops_done: self.loops_reached,
            elements_done: 0,
        };
    }
}

/// Returns the part that is as far from the end of `range` as `part` is from its start.
pub(crate) fn mirror(part: Range<usize>, range: &Range<usize>) -> Range<usize> {
    let sum = range.start + range.end;
    sum - part.end..sum - part.start
}
