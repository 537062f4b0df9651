//! SIGTERM, SIGINT and SIGHUP, turned into a readable socket for the reactor's poll.
//!
//! A handler may do next to nothing, so it only writes one byte to a socket pair (signal-hook's
//! "self-pipe"). The first signal asks for an orderly stop; a second one ends the process from
//! within the handler, so that it works even if the reactor is stuck.
//!
//! SIGHUP comes from `systemctl reload`, from log rotation, and when a terminal is closed. It asks for nothing but to
//! read the settings and certificates again.

use std::io;
use std::io::Read as _;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use signal_hook::SigId;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::{flag, low_level};

/// The exit code of a stop that a second signal forced.
const FORCED_EXIT_CODE: i32 = 1;

/// The process's signal handlers; dropping it takes them away.
#[derive(Debug)]
pub(crate) struct Signals {
    receiver: mio::net::UnixStream,
    handlers: Vec<SigId>,
    wants_stop: Arc<AtomicBool>,
    wants_reload: Arc<AtomicBool>,
}

/// What signals have asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Asked {
    pub(crate) stop: bool,
    pub(crate) reload: bool,
}

/// From now on SIGHUP does not end the process, not even while the node starts.
pub(crate) fn outlive_hangups() -> io::Result<()> {
    flag::register(SIGHUP, Arc::default()).map(drop)
}

impl Signals {
    /// Installs the handlers.
    pub(crate) fn install() -> io::Result<Signals> {
        let (receiver, sender) = UnixStream::pair()?;
        receiver.set_nonblocking(true)?;
        sender.set_nonblocking(true)?;
        let seen_once = Arc::new(AtomicBool::new(false));
        let mut signals = Signals {
            receiver: mio::net::UnixStream::from_std(receiver),
            handlers: Vec::new(),
            wants_stop: Arc::clone(&seen_once),
            wants_reload: Arc::default(),
        };
        for signal in [SIGTERM, SIGINT] {
            // Order matters: the first signal finds the flag down, then raises it; the second finds
            // it up and ends the process.
            signals.handlers.push(flag::register_conditional_shutdown(
                signal,
                FORCED_EXIT_CODE,
                Arc::clone(&seen_once),
            )?);
            signals
                .handlers
                .push(flag::register(signal, Arc::clone(&seen_once))?);
            signals
                .handlers
                .push(low_level::pipe::register(signal, sender.try_clone()?)?);
        }
        let wants_reload = Arc::clone(&signals.wants_reload);
        signals.handlers.push(flag::register(SIGHUP, wants_reload)?);
        signals
            .handlers
            .push(low_level::pipe::register(SIGHUP, sender)?);
        Ok(signals)
    }

    /// The socket to register with the poll.
    pub(crate) fn source(&mut self) -> &mut mio::net::UnixStream {
        &mut self.receiver
    }

    /// Returns what has been asked for: a stop for ever, a reload since the last call.
    pub(crate) fn take(&mut self) -> Asked {
        let mut buffer = [0; 16];
        while self.receiver.read(&mut buffer).is_ok_and(|count| count > 0) {}
        Asked {
            stop: self.wants_stop.load(Ordering::Relaxed),
            reload: self.wants_reload.swap(false, Ordering::Relaxed),
        }
    }
}

impl Drop for Signals {
    fn drop(&mut self) {
        for handler in self.handlers.drain(..) {
            low_level::unregister(handler);
        }
    }
}
