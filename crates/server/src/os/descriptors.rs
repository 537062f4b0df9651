//! The budget of file descriptors: connections never take those that the log needs.
//!
//! The system hands out the lowest free number. Closing every connection whose number is near the
//! limit therefore keeps the highest numbers free. This works regardless of other open files, and
//! even if the limit changes.

use std::os::fd::AsRawFd;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors that `max-clients` leaves for files, peers, listeners and admin requests.
const BESIDE_CLIENTS: u64 = 128;

/// Descriptors that accepted peers leave for files and for dialling.
const LEFT_BY_PEERS: u64 = 16;

/// Descriptors that clients and admin requests leave, for peers as well.
const LEFT_BY_CLIENTS: u64 = 32;

/// macOS reports no maximum, but can refuse more than this.
const OPEN_MAX: u64 = 10_240;

/// Raises the limit of open files as far as the system allows.
pub(crate) fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit });
    if raise(limit.maximum).is_err() && limit.current.is_some_and(|it| it < OPEN_MAX) {
        // If this is refused too, the old limit stays and bounds the clients.
        let _ = raise(Some(OPEN_MAX));
    }
}

/// Returns the number of clients that the limit of open files allows.
pub(crate) fn clients_possible() -> usize {
    usize::try_from(limit().saturating_sub(BESIDE_CLIENTS).max(1)).unwrap_or(usize::MAX)
}

/// Returns true if a client may keep this socket.
pub(crate) fn admits_client(socket: &impl AsRawFd) -> bool {
    leaves(socket, LEFT_BY_CLIENTS)
}

/// Returns true if a connection at the peer port may keep this socket.
pub(crate) fn admits_peer(socket: &impl AsRawFd) -> bool {
    leaves(socket, LEFT_BY_PEERS)
}

fn leaves(socket: &impl AsRawFd, count: u64) -> bool {
    u64::from(socket.as_raw_fd().unsigned_abs()) + count < limit()
}

fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
