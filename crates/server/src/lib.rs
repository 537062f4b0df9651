//! The I/O layer of a node: sockets, peers, disk, timers, admin HTTP, configuration and TLS.
//!
//! Consensus and command logic live in `replica` and below, which use no sockets, clocks or
//! threads. This crate turns socket events, time and disk completions into calls to the replica. It
//! turns the replica's output into system calls.
//!
//! # Threads
//! - The **reactor** (`reactor`) owns the replica and all client and peer sockets, so commands
//!   execute without locks.
//! - The **disk thread** (`disk`) owns the log and batches the writes that arrive during a sync.
//! - The **snapshot threads** (`snapshots`) write, send and receive snapshots.
//! - The **admin thread** (`admin`) serves the status page, /metrics, /healthz and /readyz.
//! - The **crash marker** (`crash_marker`) records which entry the replica is applying.
//! - A **resolver thread** runs if peers have host names, and a **certificate thread** if TLS is
//!   on.
//!
//! # Guarantees
//! - Frame sizes, reads per turn, unread client output and peer queues are all bounded.
//! - A write is reported as durable only after its sync has returned.
//! - A disk failure ends the process at once. A full disk does not.
//! - Peers refuse a node whose data directory is lost or outdated, and that node stops
//!   (`replica::admission`).
//! - A node that cannot start changes nothing, says why in one line and exits with code 2.

pub mod config;
pub mod inspect;
pub mod peer;
pub mod status;

mod admin;
mod clock;
mod crash_marker;
mod descriptors;
mod disaster_recovery;
mod disk;
mod error;
mod founding;
mod host;
mod identity;
mod listener;
mod logging;
mod memory_warning;
mod metrics;
mod ownership;
mod reactor;
mod receipt;
mod release;
mod reload;
mod server;
mod signals;
mod snapshots;
mod supervisor;
mod tls;
mod tokens;
mod transport;
mod user_files;

pub use config::Config;
pub use disaster_recovery::{Kept, RecoverError, SurvivingData};
pub use disk::{DiskError, OnFailure};
pub use error::ServeError;
pub use founding::{Start, StartOptions, found, has_data, prepare};
pub use identity::{begin_charter, read_charter, write_charter};
pub use ownership::check_ownership;
pub use reactor::Stopper;
pub use release::set_commit;
pub use reload::Loader;
pub use server::{Options, Server, check, check_certificate_files, is_running};
pub use snapshots::SnapshotStartError;
pub use tls::{chain_end, server_verifier, tls_error_in_words, vouches_for};

/// Runs a node until SIGTERM, SIGINT or SHUTDOWN. SIGHUP reloads the certificates, and the settings
/// through `loader`.
///
/// Also sets up logging to standard error, signal handlers, and a panic hook that ends the process.
///
/// # Errors
/// If the node cannot start or continue. Print the error and exit with [`ServeError::exit_code`].
pub fn serve(config: &Config, loader: Loader) -> Result<(), ServeError> {
    logging::init(config);
    if let Some(warning) = config.password_warning() {
        tracing::warn!("{warning}");
    }
    signals::survive_sighup().map_err(ServeError::system("handle signals"))?;
    let options = Options {
        loader: Some(loader),
        ..Options::default()
    };
    Server::start(config, options)?.run()
}
