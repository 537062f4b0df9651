//! Delivers SIGTERM, SIGINT and SIGHUP to the reactor through a self-pipe.
//!
//! The first SIGTERM or SIGINT requests a graceful stop. The second exits from within the handler,
//! so it works even if the reactor is stuck.
//!
//! SIGHUP only reloads settings and certificates. It may come from `systemctl reload`, log rotation
//! or a closed terminal.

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

/// The process's signal handlers. Dropping this unregisters them.
#[derive(Debug)]
pub(crate) struct Signals {
    receiver: mio::net::UnixStream,
    handlers: Vec<SigId>,
    wants_stop: Arc<AtomicBool>,
    wants_reload: Arc<AtomicBool>,
}

/// The requests made by signals.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Asked {
    pub(crate) stop: bool,
    pub(crate) reload: bool,
}

/// From now on SIGHUP does not end the process, not even while the node starts.
pub(crate) fn survive_sighup() -> io::Result<()> {
    flag::register(SIGHUP, Arc::default()).map(drop)
}

impl Signals {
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
            // Register the exit check before the handler that sets the flag, so only the second
            // signal exits.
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

    /// Returns the pending requests. A stop stays pending; a reload is returned once.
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

/// Ends the process at SIGTERM or SIGINT, until it is dropped. A starting node has nothing to finish.
///
/// The default action is not enough: it does not apply to the first process of a container, nor
/// after [`Signals`] was dropped.
pub(crate) struct ExitOnStop([SigId; 2]);

impl ExitOnStop {
    pub(crate) fn install() -> io::Result<ExitOnStop> {
        let exit_on = |signal| {
            flag::register_conditional_shutdown(signal, 0, Arc::new(AtomicBool::new(true)))
        };
        Ok(ExitOnStop([exit_on(SIGTERM)?, exit_on(SIGINT)?]))
    }
}

impl Drop for ExitOnStop {
    fn drop(&mut self) {
        for handler in self.0 {
            low_level::unregister(handler);
        }
    }
}
