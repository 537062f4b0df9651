//! Diagnostic logging to standard error, as text or JSON.
//!
//! A node logs its start and stop, role changes, peer connections and refusals, slow or full disks,
//! and fatal errors.

use std::panic;
use std::sync::{Once, OnceLock};

use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::time::SystemTime;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Registry, reload};

use crate::config::{Config, LogFormat, LogLevel};
use crate::os::stderr::{self, Stderr};

static FILTER: OnceLock<reload::Handle<LevelFilter, Registry>> = OnceLock::new();

/// Installs the global subscriber and the panic hook. Keeps a subscriber that an embedding process
/// has installed.
pub(crate) fn init(config: &Config) {
    let (filter, handle) = reload::Layer::new(filter_of(config.log_level));
    let lines = tracing_subscriber::fmt::layer()
        .with_timer(SystemTime)
        .with_target(false)
        // The report of a lost line would panic if standard error is a file on a full disk.
        .log_internal_errors(false)
        .with_writer(|| Stderr);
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

/// Changes the log level, if the subscriber is ours.
pub(crate) fn set_level(level: LogLevel) {
    if let Some(filter) = FILTER.get() {
        // This fails only when the subscriber is gone.
        let _ = filter.reload(filter_of(level));
    }
}

fn filter_of(level: LogLevel) -> LevelFilter {
    level
        .word()
        .parse()
        .expect("our levels are those of tracing")
}

/// Makes a panic in any thread end the process. A node that has lost a thread would neither serve
/// nor fail over. After an exit, its peers see reset connections and take over within milliseconds.
fn abort_on_panic() {
    let default_hook = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let thread = std::thread::current();
        tracing::error!(
            thread = thread.name().unwrap_or("unnamed"),
            "internal error: {info}"
        );
        // A blocked standard error must not keep the process alive.
        if stderr::flush() {
            default_hook(info);
        }
        if !replica::is_panic_caught() {
            std::process::abort();
        }
    }));
}

fn stderr_is_terminal() -> bool {
    std::io::IsTerminal::is_terminal(&std::io::stderr())
}
