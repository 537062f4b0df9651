//! The sockets that a drain has shut down, but not yet closed.
//!
//! A request that reaches a closed socket causes a reset. That destroys the replies that are still on their way, and
//! their client would then repeat a write. So these sockets stay open until the drain ends.

use super::socket::Socket;

#[derive(Debug, Default)]
pub(super) struct Lingering {
    /// The sockets of clients that were busy. The drain waits until those clients close them.
    awaited: Vec<Socket>,
    /// The sockets of idle clients. A pool notices the end only at its next request, so the drain does not wait.
    idle: Vec<Socket>,
}

impl Lingering {
    pub(super) fn push(&mut self, socket: Socket, was_busy: bool) {
        match was_busy {
            true => self.awaited.push(socket),
            false => self.idle.push(socket),
        }
    }

    /// Returns true if a busy client may still lack replies. It stops reading at the first such socket.
    pub(super) fn awaits_clients(&mut self) -> bool {
        while self.awaited.pop_if(|it| it.discard_input()).is_some() {}
        !self.awaited.is_empty()
    }
}
