//! Ends a node or a sidecar whose parent has died.

use std::{io::Read, time::Duration};

use rustix::process::{Signal, getpid, kill_process};

/// Stops this process when standard input closes, which happens however the parent dies. Tries a
/// graceful stop first.
pub(crate) fn stop_when_input_ends(deadline: Duration) {
    let mut input = std::io::stdin().lock();
    let mut ignored = [0; 64];
    while !matches!(input.read(&mut ignored), Ok(0) | Err(_)) {}
    if kill_process(getpid(), Signal::TERM).is_ok() {
        std::thread::sleep(deadline);
    }
    std::process::exit(1);
}
