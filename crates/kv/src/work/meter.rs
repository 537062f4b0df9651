//! Counts the work of the running command, and stops the command when its budget is used up.
//!
//! The structures that do the work call [`charge`] and [`charge_bytes`]: trees, strings, scratch
//! rows, patterns and the loops of a task. So a handler is bounded without knowing of the budget.
//! A charge that exceeds the budget unwinds to [`run`], and the store undoes the command.
//! Unwinding keeps the checks out of every handler.
//!
//! # Rules for charges
//! Replicas must reach the same totals, or one would keep a write that another undoes.
//!
//! - A charge depends only on the arguments and on the contents of values. It never depends on a
//!   layout, on sharing, on a cache, or on whether this node makes the reply.
//! - Code whose path depends on such things runs within [`free`].
//! - Charges are part of the log's meaning. A change needs a new feature level. `tests/budget`
//!   checks these rules, and pins the totals.
//!
//! The counters belong to the thread, so that no structure needs a reference to them. [`run`] sets
//! them for each command, and nothing carries over to the next.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// The bytes that a step reads or compares. A step takes about thirty nanoseconds.
pub(crate) const READ_BYTES_PER_STEP: usize = 128;

/// The bytes that a step stores, which includes hashing them and fresh memory.
pub(crate) const STORED_BYTES_PER_STEP: usize = 64;

thread_local! {
    static STEPS_LEFT: Cell<i64> = const { Cell::new(i64::MAX) };
    static BYTES_LEFT: Cell<i64> = const { Cell::new(i64::MAX) };
}

/// The steps and bytes that a command has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meter {
    steps: i64,
    bytes: i64,
}

/// The part of a budget that a command has used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    Steps,
    Bytes,
}

impl Meter {
    /// Counts, but never stops a command.
    pub(crate) const UNLIMITED: Meter = Meter {
        steps: i64::MAX,
        bytes: i64::MAX,
    };

    /// Any limit is below this, and no command takes enough to bring [`Meter::UNLIMITED`] down to it.
    const LIMIT_MAX: i64 = 1 << 61;

    /// A lifted meter has this much more. That is above any limit, and far below [`Meter::UNLIMITED`].
    const LIFT: i64 = 2 * Self::LIMIT_MAX;

    pub(crate) fn new(steps: u64, bytes: u64) -> Meter {
        let [steps, bytes] = [steps, bytes].map(|it| it.min(Self::LIMIT_MAX as u64) as i64);
        Meter { steps, bytes }
    }

    /// Replaces the steps.
    pub(crate) fn with_steps(self, steps: u64) -> Meter {
        Meter::new(steps, self.bytes as u64)
    }

    /// Returns a meter that goes on counting from this limited one, but never stops its command.
    pub(crate) fn lifted(self) -> Meter {
        Meter {
            steps: self.steps + Self::LIFT,
            bytes: self.bytes + Self::LIFT,
        }
    }

    pub(crate) fn is_lifted(self) -> bool {
        (Self::LIMIT_MAX + 1..=Self::LIMIT_MAX + Self::LIFT).contains(&self.bytes)
    }

    pub(crate) fn has_steps(self, steps: u64) -> bool {
        u64::try_from(self.steps).is_ok_and(|left| left >= steps)
    }

    pub(crate) fn has_bytes(self, bytes: u64) -> bool {
        u64::try_from(self.bytes).is_ok_and(|left| left >= bytes)
    }

    /// Returns the meter of the running command.
    #[inline]
    pub(crate) fn current() -> Meter {
        Meter {
            steps: STEPS_LEFT.get(),
            bytes: BYTES_LEFT.get(),
        }
    }

    /// Makes this the meter of the running command.
    #[inline]
    pub(crate) fn install(self) {
        STEPS_LEFT.set(self.steps);
        BYTES_LEFT.set(self.bytes);
    }

    /// Returns the steps between an earlier reading and this one.
    #[inline]
    pub(crate) fn steps_since(self, earlier: Meter) -> u64 {
        earlier.steps.saturating_sub(self.steps).max(0) as u64
    }

    /// Returns the bytes between an earlier reading and this one. Credit can make them negative.
    pub(crate) fn bytes_since(self, earlier: Meter) -> i64 {
        earlier.bytes - self.bytes
    }
}

/// Runs a command from the meter `start`. Returns the meter at its end, or the resource that has
/// stopped it.
#[inline]
pub(crate) fn run(start: Meter, command: impl FnOnce()) -> Result<Meter, Resource> {
    start.install();
    let result = catch_unwind(AssertUnwindSafe(command));
    let end = Meter::current();
    Meter::UNLIMITED.install();
    match result {
        Ok(()) => Ok(end),
        Err(payload) => match payload.downcast::<Resource>() {
            Ok(resource) => Err(*resource),
            Err(panic) => resume_unwind(panic),
        },
    }
}

/// Runs code without charges.
#[inline]
pub(crate) fn free<T>(code: impl FnOnce() -> T) -> T {
    let outer = Meter::current();
    Meter::UNLIMITED.install();
    let result = code();
    outer.install();
    result
}

/// Charges steps. Stops the command if it has too few left.
#[inline]
pub(crate) fn charge(steps: usize) {
    STEPS_LEFT.set(STEPS_LEFT.get() - steps as i64);
    if STEPS_LEFT.get() < 0 {
        stop(Resource::Steps);
    }
}

/// Charges memory that the command is about to allocate. Stops the command if it has too little left.
#[inline]
pub(crate) fn charge_bytes(bytes: usize) {
    BYTES_LEFT.set(BYTES_LEFT.get() - bytes as i64);
    if BYTES_LEFT.get() < 0 {
        stop(Resource::Bytes);
    }
}

/// Stops the command if it has too little left for memory that it will be charged for later.
pub(crate) fn require_bytes(bytes: usize) {
    if BYTES_LEFT.get() < bytes as i64 {
        stop(Resource::Bytes);
    }
}

/// Charges for one element or string that is read.
#[inline]
pub(crate) fn charge_read(bytes: usize) {
    charge(1 + bytes / READ_BYTES_PER_STEP);
}

/// Charges the steps and the memory of one element or string that is stored.
#[inline]
pub(crate) fn charge_stored(bytes: usize) {
    charge(1 + bytes / STORED_BYTES_PER_STEP);
    charge_bytes(bytes);
}

/// Charges for finding a place among `count` elements.
#[inline]
pub(crate) fn charge_search(count: usize) {
    charge(2 + (count | 1).ilog2() as usize / 2);
}

/// Gives the running command more bytes.
pub(crate) fn allow_bytes(bytes: u64) {
    let left = BYTES_LEFT.get().saturating_add_unsigned(bytes);
    BYTES_LEFT.set(left.min(Meter::LIMIT_MAX));
}

/// Returns true if a charge can stop the running command.
#[inline]
pub(crate) fn is_limited() -> bool {
    BYTES_LEFT.get() <= Meter::LIMIT_MAX
}

/// Unwinds to [`run`]. This is no panic: it calls no hook and prints nothing.
#[cold]
fn stop(resource: Resource) -> ! {
    Meter::UNLIMITED.install();
    resume_unwind(Box::new(resource))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_stops_at_the_first_charge_beyond_its_meter() {
        let start = Meter::new(10, 100);
        let spends_all = || {
            charge(10);
            free(|| charge_stored(1 << 30));
            charge_bytes(100);
        };
        assert_eq!(run(start, spends_all), Ok(Meter::new(0, 0)));
        let mut rounds = 0;
        let endless = || {
            loop {
                charge(3);
                rounds += 1;
            }
        };
        assert_eq!((run(start, endless), rounds), (Err(Resource::Steps), 3));
        assert_eq!(run(start, || charge_bytes(101)), Err(Resource::Bytes));
        assert!(!is_limited());
    }

    #[test]
    #[should_panic(expected = "a bug")]
    fn a_panic_is_not_taken_for_a_stop() {
        let _ = run(Meter::UNLIMITED, || panic!("a bug"));
    }
}
