//! The shell of a Quorate node: sockets, peers, disk thread, timers, admin HTTP, configuration,
//! TLS.
//!
//! Everything that decides anything is in `replica` and below, which see no socket, no clock and no
//! thread. This crate is the outside that they lack: it turns readiness, time and finished disk
//! work into calls of the replica, and what the replica wants into system calls.
//!
//! # Threads
//! - The **reactor** (`reactor`) owns all sockets of clients and peers and the replica. No lock is
//!   on a command's way.
//! - The **disk thread** (`disk`) owns the log: it gathers what comes while it syncs, and never
//!   makes the reactor wait.
//! - The **snapshot threads** (`snapshots`) write snapshots, send them to peers that are too far
//!   behind, and take them from peers.
//! - The **admin thread** (`admin`) serves the status page, /metrics, /healthz and /readyz from
//!   what the reactor publishes.
//! - A **resolver thread** exists only where peers are given by name, a **certificate thread** only with TLS.
//!
//! # What is promised here
//! - Bytes from clients and peers are bounded before they are believed: the largest frame, the
//!   share of a turn, the output of a client that does not read, the queue of a peer that does not.
//! - A write is reported to the replica as durable only after the sync that covers it has returned.
//! - A disk that fails ends the process at once (`disk`); a disk that is full does not.
//! - A node that forgot what it promised, because its data directory was lost or is an old copy, is not
//!   let in by its peers and stops (`replica::admission`).
//! - A node that cannot start has changed nothing, says why in one line, and exits with code 2.
//!
//! # What is left out
//! Rules of consensus and of commands. More reactors: they come with more groups, each with its
//! own.

pub mod config;
pub mod peer;
pub mod status;

mod admin;
mod clock;
mod descriptors;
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
mod rebirth;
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
pub use disk::{DiskError, OnFailure};
pub use error::ServeError;
pub use founding::{Start, Wishes, found, has_data, prepare};
pub use identity::{begin_charter, read_charter, write_charter};
pub use ownership::check_ownership;
pub use reactor::Stopper;
pub use rebirth::{RebirthError, Remains};
pub use reload::Loader;
pub use server::{Options, Server, check};
pub use snapshots::SnapshotStartError;
pub use tls::server_verifier;

/// Runs a node until SIGTERM, SIGINT or a SHUTDOWN command stops it. SIGHUP renews its certificates,
/// and reads its settings again through `loader`.
///
/// Sets up the process: its log on standard error, its signals, and a panic hook that ends it.
///
/// # Errors
/// Every reason why the node did not start, or could not go on. The text is one line for the person
/// who started it; [`ServeError::exit_code`] is the process's exit code.
pub fn serve(config: &Config, loader: Loader) -> Result<(), ServeError> {
    logging::init(config);
    signals::outlive_hangups().map_err(ServeError::system("handle signals"))?;
    let options = Options {
        loader: Some(loader),
        ..Options::default()
    };
    Server::start(config, options)?.run()
}
