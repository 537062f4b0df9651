//! Resolves host names. Each lookup has its own thread, because the system's resolver can block for
//! seconds. So a slow name delays neither the reactor nor another name.

use std::cell::Cell;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use mio::Waker;

use crate::net::tokens::Source;

/// The number of running lookups at which links must wait, because strangers can name their
/// addresses. Members never wait, and each has at most one lookup.
const LOOKUPS_MAX: usize = 16;

/// The socket addresses of a host.
pub(super) type Lookup = io::Result<Vec<SocketAddr>>;

#[derive(Debug)]
pub(super) struct Resolver {
    waker: Arc<Waker>,
    sender: Sender<(Source, Lookup)>,
    answers: Receiver<(Source, Lookup)>,
    running_count: Cell<usize>,
}

impl Resolver {
    pub(super) fn new(waker: Arc<Waker>) -> Resolver {
        let (sender, answers) = channel();
        Resolver {
            waker,
            sender,
            answers,
            running_count: Cell::new(0),
        }
    }

    /// Starts resolving `host:port` for a connection. Returns false if it must ask again later.
    pub(super) fn ask(&self, source: Source, address: &str) -> io::Result<bool> {
        if self.running_count.get() >= LOOKUPS_MAX && !matches!(source, Source::Outbound(_)) {
            return Ok(false);
        }
        let (address, sender, waker) =
            (address.to_owned(), self.sender.clone(), self.waker.clone());
        let thread = thread::Builder::new().name("resolver".into());
        thread.spawn(move || {
            // Both fail only if the node has stopped.
            let _ = sender.send((source, address.to_socket_addrs().map(Iterator::collect)));
            let _ = waker.wake();
        })?;
        self.running_count.update(|count| count + 1);
        Ok(true)
    }

    /// Returns the next answer, with the connection that has asked for it.
    pub(super) fn answer(&self) -> Option<(Source, Lookup)> {
        if self.running_count.get() == 0 {
            return None;
        }
        let answer = self.answers.try_recv().ok()?;
        self.running_count.update(|count| count - 1);
        Some(answer)
    }
}
