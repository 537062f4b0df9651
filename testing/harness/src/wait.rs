//! Waits for conditions, with a timeout.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// The timeout for every wait.
pub const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs the tests that call it one at a time, because they are sensitive to CPU contention.
pub fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Calls `check` until it returns true. Panics on timeout.
#[track_caller]
pub fn wait_until(what: &str, mut check: impl FnMut() -> bool) {
    poll(what, || check().then_some(()));
}

/// Calls `check` until it returns a value. Panics on timeout.
#[track_caller]
pub fn poll<T>(what: &str, check: impl FnMut() -> Option<T>) -> T {
    let Some(value) = try_poll(check) else {
        panic!("waited {PATIENCE:?} for: {what}");
    };
    value
}

/// Calls `check` until it returns a value. Returns `None` on timeout.
pub(crate) fn try_poll<T>(mut check: impl FnMut() -> Option<T>) -> Option<T> {
    let started = Instant::now();
    loop {
        let value = check();
        if value.is_some() || started.elapsed() > PATIENCE {
            return value;
        }
        thread::sleep(POLL_INTERVAL);
    }
}
