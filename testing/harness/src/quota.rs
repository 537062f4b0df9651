//! Bounds a test by its number of operations instead of by time.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use super::PATIENCE;

/// A budget of operations. The test grants them, and its clients run them.
#[derive(Default)]
pub struct Quota {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    granted: u64,
    begun: u64,
    ended: u64,
    is_over: bool,
}

/// Stops the clients on drop, even if the test panics.
pub struct OverWhenDropped<'a>(&'a Quota);

impl Quota {
    /// Waits for a granted operation and returns its number, or `None` when the test is over.
    pub fn begin(&self) -> Option<u64> {
        let state = self.changed.wait_while(self.lock(), |state| {
            !state.is_over && state.begun == state.granted
        });
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        if state.is_over {
            return None;
        }
        state.begun += 1;
        Some(state.begun - 1)
    }

    pub fn end(&self) {
        self.lock().ended += 1;
        self.changed.notify_all();
    }

    /// Grants operations, calls `act` after some have finished, and waits for the rest.
    pub fn during(&self, operations: u64, act: impl FnOnce()) {
        let goal = {
            let mut state = self.lock();
            state.granted += operations;
            state.granted
        };
        self.changed.notify_all();
        self.await_ended(goal - operations * 2 / 3);
        act();
        self.await_ended(goal);
    }

    /// Ends the clients when the guard is dropped.
    pub fn over_when_dropped(&self) -> OverWhenDropped<'_> {
        OverWhenDropped(self)
    }

    fn await_ended(&self, goal: u64) {
        let waited = self
            .changed
            .wait_timeout_while(self.lock(), PATIENCE, |state| state.ended < goal);
        let (state, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
        assert!(
            !timeout.timed_out(),
            "waited {PATIENCE:?} for {goal} operations, {} have ended",
            state.ended
        );
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for OverWhenDropped<'_> {
    fn drop(&mut self) {
        self.0.lock().is_over = true;
        self.0.changed.notify_all();
    }
}
