//! The options of sockets.

use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use socket2::SockRef;

/// Ends a TCP connection whose sent bytes stay unacknowledged for this long. `None` leaves that to TCP.
pub fn limit_unacknowledged(socket: BorrowedFd<'_>, limit: Option<Duration>) -> io::Result<()> {
    SockRef::from(&socket).set_tcp_user_timeout(limit)
}
