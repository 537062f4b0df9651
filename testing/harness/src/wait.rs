//! Waits for conditions, with a timeout.

use std::{
    thread,
    time::{Duration, Instant},
};

/// The timeout for every wait.
pub const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(50);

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
        // Frequent checks of a slow condition would take the processor from other tests.
        thread::sleep((started.elapsed() / 8).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX));
    }
}
