//! Ends a stopping process whose disk hangs, and would hold up the stop for ever.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use super::{EXIT_FAILURE, stderr};

/// Ends the process after a time, unless it is dropped first.
#[derive(Debug)]
pub(crate) struct ExitTimer {
    _cancel: Sender<()>,
}

impl ExitTimer {
    pub(crate) fn start(patience: Duration) -> ExitTimer {
        let (_cancel, cancelled) = channel();
        let wait = move || {
            if cancelled.recv_timeout(patience) == Err(RecvTimeoutError::Timeout) {
                exit_without_disk();
            }
        };
        // Without the thread, the stop only has no limit.
        let _ = std::thread::Builder::new().spawn(wait);
        ExitTimer { _cancel }
    }
}

pub(crate) fn exit_without_disk() -> ! {
    tracing::error!(
        "the disk hangs, so this node stops without waiting for it; no acknowledged write is lost"
    );
    stderr::flush_and_exit(EXIT_FAILURE)
}
