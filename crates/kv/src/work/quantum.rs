//! Pauses for work that is no loop over a range, such as a search through a document.
//!
//! Such work keeps its position in a state of its own, and returns when its [`Quantum`] is used up.
//! It must charge nothing to find that position again, so that its total does not depend on the cuts.

use std::cell::RefCell;

use super::meter::Meter;
use super::task::Task;
use crate::spill::Fetch;

/// The steps that count as one element of the task's loop.
const ELEMENT_STEPS: u64 = 64;

/// A number of steps, counted from its creation.
#[derive(Debug)]
pub(crate) struct Quantum {
    start: Meter,
    steps: u64,
    may_wait: bool,
    awaited: RefCell<Option<Box<Fetch>>>,
}

impl Quantum {
    pub(crate) fn new(steps: u64) -> Quantum {
        Quantum {
            start: Meter::current(),
            steps,
            may_wait: false,
            awaited: RefCell::default(),
        }
    }

    /// Interrupts the quantum until the bales of `request` are read. Returns true if the work must return for that,
    /// as if the quantum were used up.
    pub(crate) fn wait_for(&self, request: impl FnOnce(&mut Fetch)) -> bool {
        if self.may_wait {
            request(self.awaited.borrow_mut().insert(Box::default()));
        }
        self.may_wait
    }

    /// Returns the steps that the meter has not counted yet.
    #[inline]
    pub(crate) fn steps_left(&self) -> u64 {
        let taken = Meter::current().steps_since(self.start);
        self.steps.saturating_sub(taken)
    }
}

impl Task {
    /// Calls `advance` until it returns a result, as one loop. It may return `None` only when its
    /// quantum is used up or [interrupted](Quantum::wait_for).
    pub(crate) fn drive<T>(&mut self, mut advance: impl FnMut(&Quantum) -> Option<T>) -> Option<T> {
        let (mut result, may_wait) = (None, self.may_pause());
        self.repeat_parts(0..usize::MAX, ELEMENT_STEPS, |part, start| {
            let quantum = Quantum {
                start,
                may_wait,
                ..Quantum::new(part.len() as u64 * ELEMENT_STEPS)
            };
            result = advance(&quantum);
            quantum
                .awaited
                .into_inner()
                .map_or(Ok(result.is_some()), Err)
        });
        result
    }
}
