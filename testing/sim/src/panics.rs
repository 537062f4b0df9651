//! Captures panics inside a run. The report gives their message and location, and nothing is
//! printed.

use std::cell::{Cell, RefCell};
use std::panic;

thread_local! {
    static RUNNING: Cell<u32> = const { Cell::new(0) };
    static PLACE: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// While this lives, panics of its thread print nothing.
#[derive(Debug)]
#[must_use = "panics are loud again when this is dropped"]
pub struct Quiet(());

/// Silences this thread's panics until the guard is dropped.
pub fn while_running() -> Quiet {
    RUNNING.set(RUNNING.get() + 1);
    Quiet(())
}

impl Drop for Quiet {
    fn drop(&mut self) {
        RUNNING.set(RUNNING.get() - 1);
    }
}

/// Installs the hook, for the whole process.
pub fn install() {
    let usual = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if RUNNING.get() == 0 {
            usual(info);
            return;
        }
        PLACE.set(info.location().map(|place| place.to_string()));
    }));
}

/// Takes the location of this thread's last panic, if the hook saw it.
pub fn take_place() -> Option<String> {
    PLACE.take()
}

/// Returns the location and message of a caught panic.
pub fn describe(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied());
    let text = text.unwrap_or("without a message");
    match take_place() {
        Some(place) => format!("{place}: {text}"),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn the_place_of_a_panic_is_kept_for_the_report() {
        install();
        let place = thread::spawn(|| {
            let quiet = while_running();
            let caught = panic::catch_unwind(|| panic!("on purpose"));
            drop(quiet);
            assert!(caught.is_err());
            (take_place(), take_place())
        });
        let (place, again) = place.join().unwrap();
        assert!(place.is_some_and(|place| place.contains("panics.rs:")));
        assert_eq!(again, None);
    }
}
