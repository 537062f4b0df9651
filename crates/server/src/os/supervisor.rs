//! Notifications to the service manager, if there is one (systemd's `Type=notify`).
//!
//! A node counts as started when its ports are open and its log is read. Waiting for a leader would
//! block the first node of a cluster whose nodes start one by one.

use std::io;
use std::os::fd::{BorrowedFd, FromRawFd as _, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use sd_notify::NotifyState;
use tracing::debug;

/// The timeout extension requested while the node loads its data, and the interval between
/// requests.
const EXTENSION: Duration = Duration::from_secs(60);
const EXTENSION_INTERVAL: Duration = Duration::from_secs(10);

/// Reports that the node has started.
pub(crate) fn ready(status: &str) {
    tell(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// Reports that the node will stop within this time.
pub(crate) fn stopping(patience: Duration) {
    let extension = NotifyState::ExtendTimeoutUsec(micros(patience + EXTENSION_INTERVAL));
    tell(&[NotifyState::Stopping, extension]);
}

/// Extends the start timeout until it is dropped, so that loading a large data set does not fail
/// the start.
#[derive(Debug)]
pub(crate) struct Loading {
    _end: Option<Sender<()>>,
}

impl Loading {
    pub(crate) fn begin() -> Loading {
        if std::env::var_os("NOTIFY_SOCKET").is_none() {
            return Loading { _end: None };
        }
        let extension = || NotifyState::ExtendTimeoutUsec(micros(EXTENSION));
        // The start timeout may be shorter than the interval.
        tell(&[
            extension(),
            NotifyState::Status("reading the data directory"),
        ]);
        let (end, ended) = channel::<()>();
        thread::spawn(move || {
            while ended.recv_timeout(EXTENSION_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                tell(&[extension()]);
            }
        });
        Loading { _end: Some(end) }
    }
}

/// Sets the line that `systemctl status` shows.
pub(crate) fn progress(status: &str) {
    tell(&[NotifyState::Status(status)]);
}

/// Asks the service manager to keep a descriptor across restarts. Returns true if it has got the request.
pub(crate) fn store(name: &str, descriptor: BorrowedFd<'_>) -> bool {
    let state = [NotifyState::FdStore, NotifyState::FdName(name)];
    let sent = sd_notify::notify_with_fds(&state, &[descriptor]);
    let sent = sent.inspect_err(|error| debug!(%error, "cannot notify the service manager"));
    sent.is_ok() && std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Takes the descriptors that the service manager has passed, with their names. Later calls get none.
pub(crate) fn take_descriptors() -> io::Result<Vec<(OwnedFd, String)>> {
    static IS_TAKEN: AtomicBool = AtomicBool::new(false);
    if IS_TAKEN.swap(true, Ordering::Relaxed) {
        return Ok(Vec::new());
    }
    let passed = sd_notify::listen_fds_with_names()?;
    // SAFETY: The library has checked that these descriptors are open and meant for this process. They were open
    // before it started, so nothing else in it owns them, and the flag hands them out only once.
    Ok(Vec::from_iter(passed.map(|(it, name)| {
        (unsafe { OwnedFd::from_raw_fd(it) }, name)
    })))
}

fn micros(duration: Duration) -> u32 {
    u32::try_from(duration.as_micros()).unwrap_or(u32::MAX)
}

fn tell(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        debug!(%error, "cannot notify the service manager");
    }
}
