//! The node's own log: lines on standard error, for people or for machines.
//!
//! Not to be confused with the replicated log. What is worth a line: starting and stopping, role
//! changes, peers that come, go or are refused, disks that are slow or full, and whatever ends the
//! process.

use std::panic;
use std::sync::{Once, OnceLock};

use tracing_subscriber::fmt::time::SystemTime;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, Registry, reload};

use crate::config::{Config, LogFormat, LogLevel};

static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// Sets up the process-wide subscriber and the panic hook. A subscriber that is already there
/// stays: a process that embeds a node has its own.
pub(crate) fn init(config: &Config) {
    let (filter, handle) = reload::Layer::new(EnvFilter::new(config.log_level.word()));
    let lines = tracing_subscriber::fmt::layer()
        .with_timer(SystemTime)
        .with_target(false)
        // The report of a lost line would panic if standard error is a file on a full disk.
        .log_internal_errors(false)
        .with_writer(std::io::stderr);
    let lines = match config.log_format {
        LogFormat::Text => lines.with_ansi(stderr_is_terminal()).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let subscriber = tracing_subscriber::registry().with(filter).with(lines);
    if subscriber.try_init().is_ok() {
        FILTER.get_or_init(|| handle);
    }
    static HOOK: Once = Once::new();
    HOOK.call_once(abort_on_panic);
}

/// Changes the least severity of lines, if the subscriber is ours.
pub(crate) fn set_level(level: LogLevel) {
    if let Some(filter) = FILTER.get() {
        // This fails only when the subscriber is gone.
        let _ = filter.reload(EnvFilter::new(level.word()));
    }
}

/// A panic anywhere ends the process: a reactor without its disk thread, or a disk thread without
/// its reactor, is a node that neither serves nor fails over. The other nodes see the connections
/// reset and go on within milliseconds.
fn abort_on_panic() {
    let default_hook = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let thread = std::thread::current();
        tracing::error!(
            thread = thread.name().unwrap_or("unnamed"),
            "internal error: {info}"
        );
        default_hook(info);
        if !replica::is_panic_caught() {
            std::process::abort();
        }
    }));
}

fn stderr_is_terminal() -> bool {
    std::io::IsTerminal::is_terminal(&std::io::stderr())
}
