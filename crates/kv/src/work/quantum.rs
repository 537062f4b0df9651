//! Pauses for work that is no loop over a range, such as a search through a document.
//!
//! Such work keeps its position in a state of its own, and returns when its [`Quantum`] is used up.
//! It must charge nothing to find that position again, so that its total does not depend on the cuts.

use super::meter::Meter;
use super::task::Task;

/// The steps that count as one element of the task's loop.
const ELEMENT_STEPS: u64 = 64;

/// A number of steps, counted from its creation.
#[derive(Debug)]
pub(crate) struct Quantum {
    start: Meter,
    steps: u64,
}

impl Quantum {
    pub(crate) fn new(steps: u64) -> Quantum {
        let start = Meter::current();
        Quantum { start, steps }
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
    /// quantum is used up.
    pub(crate) fn drive<T>(&mut self, mut advance: impl FnMut(&Quantum) -> Option<T>) -> Option<T> {
        let mut result = None;
        self.repeat_until(0..usize::MAX, ELEMENT_STEPS, |part| {
            result = advance(&Quantum::new(part.len() as u64 * ELEMENT_STEPS));
            result.is_some()
        });
        result
    }
}
