//! Panics of the script engine.
//!
//! A panic normally ends the process. A script that made the engine panic would then end every
//! node, again after each restart. The engine has its own memory and a script can be undone, so
//! such a panic becomes an error reply. A panic in a command that the script calls is not caught.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

thread_local! {
    static IS_CAUGHT: Cell<bool> = const { Cell::new(false) };
}

/// Returns true while a panic of this thread would be caught. A panic hook must not end the process
/// then.
#[must_use]
pub fn is_panic_caught() -> bool {
    IS_CAUGHT.get()
}

/// Runs the engine. Returns the payload of a panic as an error.
pub(crate) fn catch<T>(run: impl FnOnce() -> T) -> Result<T, Box<dyn Any + Send>> {
    IS_CAUGHT.set(true);
    let result = catch_unwind(AssertUnwindSafe(run));
    IS_CAUGHT.set(false);
    result
}

/// Executes a command that the engine has called.
pub(crate) fn without_catch<T>(execute: impl FnOnce() -> T) -> T {
    let before = IS_CAUGHT.replace(false);
    let result = execute();
    IS_CAUGHT.set(before);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panics_are_caught_except_in_commands() {
        assert!(!is_panic_caught());
        let caught = catch(|| {
            assert!(is_panic_caught());
            assert!(!without_catch(is_panic_caught));
            assert!(is_panic_caught());
            panic!("of the engine")
        });
        let payload: Box<dyn Any + Send> = match caught {
            Ok(()) => panic!("it has not panicked"),
            Err(payload) => payload,
        };
        assert_eq!(payload.downcast_ref(), Some(&"of the engine"));
        assert!(!is_panic_caught());
    }
}
