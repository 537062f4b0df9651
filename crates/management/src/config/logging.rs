//! Diagnostic logging to standard error, as text or JSON.
//!
//! A node logs its start and stop, role changes, peer connections and refusals, slow or full disks,
//! and fatal errors.

use std::io::Write;
use std::sync::OnceLock;

use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::time::SystemTime;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Registry, reload};

use crate::config::journal::Prioritized;
use crate::config::{Config, LogFormat, LogLevel};

static FILTER: OnceLock<reload::Handle<LevelFilter, Registry>> = OnceLock::new();

/// Installs the global subscriber. Keeps a subscriber that an embedding process has installed.
pub fn init(config: &Config, stderr: fn() -> Box<dyn Write>) {
    let (filter, handle) = reload::Layer::new(filter_of(config.log_level));
    let lines = tracing_subscriber::fmt::layer()
        .with_timer(SystemTime)
        .with_target(false)
        // The report of a lost line would panic if standard error is a file on a full disk.
        .log_internal_errors(false)
        .with_writer(Prioritized(stderr));
    let lines = match config.log_format {
        LogFormat::Text => lines.with_ansi(stderr_is_terminal()).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let subscriber = tracing_subscriber::registry().with(filter).with(lines);
    if subscriber.try_init().is_ok() {
        FILTER.get_or_init(|| handle);
    }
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

fn stderr_is_terminal() -> bool {
    std::io::IsTerminal::is_terminal(&std::io::stderr())
}
