//! The sockets of clients that the sidecar has closed, but that may still send.
//!
//! A request that reaches a closed socket causes a reset, which destroys the replies on their way.
//! So these sockets are only shut down, and their input is dropped until the client closes too.

use std::collections::BTreeMap;
use std::net::Shutdown;

use mio::net::TcpStream;
use mio::{Interest, Registry, Token};

use crate::net::transport::discard_input;

/// The tokens from this one on belong to lingering sockets.
pub(super) const FIRST_TOKEN: usize = usize::MAX / 2;

/// The time for which a socket lingers.
const LINGERING_US: u64 = 10_000_000;

/// A stop waits until a socket has been quiet for this long. A pool closes only at its next request.
const QUIET_US: u64 = 500_000;

/// The most input that one event drops. A client that sends more than that finds the socket full.
const DISCARDED_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Default)]
pub(super) struct Lingering {
    /// The sockets by their tokens, so the oldest comes first.
    sockets: BTreeMap<usize, Entry>,
    pushed_count: usize,
}

#[derive(Debug)]
struct Entry {
    socket: TcpStream,
    closed_us: u64,
    /// The time of its last output or input.
    active_us: u64,
}

impl Lingering {
    /// Takes a socket that is registered.
    pub(super) fn push(
        &mut self,
        mut socket: TcpStream,
        registry: &Registry,
        active_us: u64,
        closed_us: u64,
    ) {
        let token = FIRST_TOKEN + self.pushed_count % FIRST_TOKEN;
        self.pushed_count = self.pushed_count.wrapping_add(1);
        let watched = registry.reregister(&mut socket, Token(token), Interest::READABLE);
        if watched.and(socket.shutdown(Shutdown::Write)).is_ok() {
            let entry = Entry {
                socket,
                closed_us,
                active_us,
            };
            self.sockets.insert(token, entry);
        }
    }

    /// Drops a socket's input, and the socket if its client has closed.
    pub(super) fn discard_input(&mut self, token: usize, now_us: u64) {
        let Some(entry) = self.sockets.get_mut(&token) else {
            return;
        };
        entry.active_us = now_us;
        if discard_input(&entry.socket, DISCARDED_BYTES_MAX) {
            self.sockets.remove(&token);
        }
    }

    /// Closes the sockets whose time is over, and the oldest ones beyond a count.
    pub(super) fn trim(&mut self, count_max: usize, now_us: u64) {
        while let Some((_, oldest)) = self.sockets.first_key_value()
            && (self.sockets.len() > count_max || now_us >= oldest.closed_us + LINGERING_US)
        {
            self.sockets.pop_first();
        }
    }

    /// Returns true if a client may still lack replies.
    pub(super) fn awaits_clients(&self, now_us: u64) -> bool {
        (self.sockets.values()).any(|it| now_us < it.active_us + QUIET_US)
    }
}
