//! The reactor's side of the I/O threads.
//!
//! The reactor gathers its orders during a turn, and posts one batch to each thread at the end.
//!
//! - **Input.** A thread reads at most a window of each client ahead of the replica. The window
//!   reopens as the replica takes the bytes or lets them be read ahead, so backpressure reaches
//!   the socket.
//! - **Output.** A thread gets a copy of a client's output, one write at a time. The bytes stay in
//!   the session until the thread reports them as written, so all limits keep counting them.
//! - **Wake-ups.** The report of a complete write usually waits for the reactor's next turn. If
//!   anything depends on it, the reactor adds [`Order::Wake`].

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use gateway::ClientId;
use mio::{Poll, Waker};
use replica::Replica;
use tracing::error;

use super::io_thread::{Channel, IoThread, Order, Report, TRANSIT_BYTES_MAX, WINDOW_BYTES};
use super::mailbox::{Batch, Bell, Mailbox};
use super::socket::Socket;
use crate::net::tokens::Source;

/// The bounds on one write. A slow reader gets small ones, because a refused copy is wasted.
const OFFER_BYTES_MIN: usize = 64 << 10;
const OFFER_BYTES_MAX: usize = 1 << 20;

/// The I/O threads of a node. There are none with `io-threads 1`.
#[derive(Debug)]
pub(crate) struct IoThreads {
    threads: Vec<Handle>,
    reactor_bell: Arc<Bell>,
}

#[derive(Debug)]
struct Handle {
    channel: Arc<Channel>,
    /// `None` once the thread has ended.
    thread: Option<JoinHandle<()>>,
    orders: Batch<Order>,
    /// True if the next batch needs [`Order::Wake`].
    is_awaited: bool,
    socket_count: usize,
    /// The bytes of the writes that are not reported yet.
    offered_bytes: usize,
    /// The clients whose output waits until `offered_bytes` has fallen.
    queued: VecDeque<ClientId>,
}

/// The reactor's knowledge of a socket that a thread owns.
#[derive(Debug)]
pub(super) struct Remote {
    thread: usize,
    writing: Writing,
    offer_bytes_max: usize,
    /// The bytes that have arrived, and for which the window has not reopened.
    pub(super) received_bytes: usize,
    /// True once the thread is asked for the socket. It gets no more writes.
    is_recalled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writing {
    Ready,
    /// The client is in its thread's `queued`.
    Queued,
    /// The thread has a write, and has not reported it.
    Offered,
    /// The socket is full.
    Full,
}

impl IoThreads {
    /// Starts the threads beside the reactor, which counts as one of `count`.
    pub(crate) fn start(count: u32, reactor_waker: Arc<Waker>) -> io::Result<IoThreads> {
        let mut threads = IoThreads {
            threads: Vec::new(),
            reactor_bell: Arc::new(Bell::new(reactor_waker)),
        };
        for number in 1..count {
            let poll = Poll::new()?;
            let waker = Waker::new(poll.registry(), Source::Waker.token())?;
            let channel = Arc::new(Channel {
                orders: Mailbox::new(),
                reports: Mailbox::new(),
                thread_bell: Bell::new(Arc::new(waker)),
            });
            let work = IoThread::new(poll, channel.clone(), threads.reactor_bell.clone());
            let thread = thread::Builder::new().name(format!("io-{number}"));
            threads.threads.push(Handle {
                channel,
                thread: Some(thread.spawn(move || work.run())?),
                orders: Batch::default(),
                is_awaited: false,
                socket_count: 0,
                offered_bytes: 0,
                queued: VecDeque::new(),
            });
        }
        Ok(threads)
    }

    /// Gives a new socket to the thread that has the fewest. Returns it if there is no thread.
    pub(super) fn assign(&mut self, id: ClientId, socket: Socket) -> Result<Remote, Socket> {
        let threads = self.threads.iter_mut().enumerate();
        let Some((thread, handle)) = threads.min_by_key(|(_, it)| it.socket_count) else {
            return Err(socket);
        };
        handle.socket_count += 1;
        handle.orders.items.push(Order::Take(id, socket));
        Ok(Remote {
            thread,
            writing: Writing::Ready,
            offer_bytes_max: OFFER_BYTES_MAX,
            received_bytes: 0,
            is_recalled: false,
        })
    }

    /// Reopens a client's window, except for the last `kept_bytes`. Small requests share one order.
    pub(super) fn reopen_window(
        &mut self,
        replica: &Replica,
        id: ClientId,
        remote: &mut Remote,
        kept_bytes: usize,
    ) {
        let count = remote.received_bytes.saturating_sub(kept_bytes);
        if !self.recall_if_needed(replica, id, remote) && count >= WINDOW_BYTES / 2 {
            remote.received_bytes -= count;
            self.threads[remote.thread]
                .orders
                .items
                .push(Order::Read(id, count));
        }
    }

    /// Offers a client's output to its thread. Returns true if a report will follow. Otherwise
    /// the socket is full, or there is no output.
    pub(super) fn offer(
        &mut self,
        replica: &Replica,
        id: ClientId,
        remote: &mut Remote,
        is_closing: bool,
    ) -> bool {
        if self.recall_if_needed(replica, id, remote) {
            return true;
        }
        let handle = &mut self.threads[remote.thread];
        match remote.writing {
            Writing::Full => return false,
            Writing::Queued => {}
            Writing::Offered => handle.is_awaited = true,
            Writing::Ready if replica.gateway.client_output_bytes(id) == 0 => return false,
            Writing::Ready if handle.queued.is_empty() && handle.has_room() => {
                handle.offer(replica, id, remote, is_closing);
            }
            Writing::Ready => {
                remote.writing = Writing::Queued;
                handle.queued.push_back(id);
            }
        }
        true
    }

    /// Takes the next client that waits for room at a thread, if there is room.
    pub(super) fn next_queued(&mut self, thread: usize) -> Option<ClientId> {
        let handle = &mut self.threads[thread];
        handle.has_room().then(|| handle.queued.pop_front())?
    }

    /// Offers the output of a client from [`Self::next_queued`].
    pub(super) fn offer_queued(&mut self, replica: &Replica, id: ClientId, remote: &mut Remote) {
        if !self.recall_if_needed(replica, id, remote) {
            self.threads[remote.thread].offer(replica, id, remote, true);
        }
    }

    /// Notes that a thread has dropped its copy of a write.
    pub(super) fn write_ended(&mut self, thread: usize, offered_bytes: usize) {
        self.threads[thread].offered_bytes -= offered_bytes;
    }

    pub(super) fn close(&mut self, id: ClientId, remote: &Remote) {
        self.forget(remote);
        let orders = &mut self.threads[remote.thread].orders;
        orders.items.push(Order::Close(id));
    }

    /// Notes that a socket has left its thread.
    pub(super) fn forget(&mut self, remote: &Remote) {
        self.threads[remote.thread].socket_count -= 1;
    }

    /// Exchanges an empty batch for the reports of one thread.
    pub(super) fn take_reports(&mut self, thread: usize, batch: &mut Batch<(ClientId, Report)>) {
        let handle = &mut self.threads[thread];
        handle.channel.reports.take(batch);
        // The thread has stopped reading, and any order makes it go on.
        handle.is_awaited |= batch.bytes.len() >= TRANSIT_BYTES_MAX;
    }

    /// Sends the orders of this turn.
    pub(super) fn post(&mut self) {
        self.threads.iter_mut().for_each(Handle::post);
    }

    /// Ends the threads after their remaining orders. Their last reports return all sockets.
    pub(super) fn stop(&mut self) {
        for handle in self.threads.iter_mut().filter(|it| it.thread.is_some()) {
            handle.orders.items.push(Order::Stop);
            handle.post();
        }
        for thread in self.threads.iter_mut().filter_map(|it| it.thread.take()) {
            if thread.join().is_err() {
                error!("an I/O thread ended with an internal error");
            }
        }
    }

    pub(super) fn count(&self) -> usize {
        self.threads.len()
    }

    /// Returns false if the reactor must not sleep, because reports wait for it.
    #[inline]
    pub(super) fn before_sleep(&self) -> bool {
        self.threads.is_empty() || self.reactor_bell.before_sleep()
    }

    /// Call it before taking the reports.
    #[inline]
    pub(super) fn after_sleep(&self) {
        if !self.threads.is_empty() {
            self.reactor_bell.reset();
        }
    }

    /// Asks for a socket that the reactor must write itself. Returns true if it is on its way.
    fn recall_if_needed(&mut self, replica: &Replica, id: ClientId, remote: &mut Remote) -> bool {
        if !remote.is_recalled && replica.gateway.client_needs_direct_writes(id) {
            remote.is_recalled = true;
            let orders = &mut self.threads[remote.thread].orders;
            orders.items.push(Order::Return(id));
        }
        remote.is_recalled
    }
}

impl Drop for IoThreads {
    /// After a failure, no output of the last turn may leave the node.
    fn drop(&mut self) {
        self.threads.iter_mut().for_each(|it| it.orders.clear());
        self.stop();
    }
}

impl Handle {
    fn offer(&mut self, replica: &Replica, id: ClientId, remote: &mut Remote, is_awaited: bool) {
        let output = replica.gateway.client_output(id);
        let offered = &output[..output.len().min(remote.offer_bytes_max)];
        self.orders.bytes.extend_from_slice(offered);
        self.orders.items.push(Order::Write(id, offered.len()));
        self.offered_bytes += offered.len();
        self.is_awaited |= is_awaited || replica.gateway.client_awaits_write(id);
        remote.writing = Writing::Offered;
    }

    fn post(&mut self) {
        if std::mem::take(&mut self.is_awaited) || !self.queued.is_empty() {
            self.orders.items.push(Order::Wake);
        }
        if !self.orders.items.is_empty() {
            self.channel.orders.post(&mut self.orders);
            self.channel.thread_bell.ring();
        }
    }

    fn has_room(&self) -> bool {
        self.offered_bytes < TRANSIT_BYTES_MAX
    }
}

impl Remote {
    /// Records the result of the offered write.
    pub(super) fn written(&mut self, written_bytes: usize, is_full: bool) {
        let (writing, next_bytes) = match is_full {
            true => (Writing::Full, written_bytes),
            false => (Writing::Ready, 2 * self.offer_bytes_max),
        };
        self.writing = writing;
        self.offer_bytes_max = next_bytes.clamp(OFFER_BYTES_MIN, OFFER_BYTES_MAX);
    }

    /// Records that the socket has room. Returns true if it was full.
    pub(super) fn set_writable(&mut self) -> bool {
        let was_full = self.is_full();
        if was_full {
            self.writing = Writing::Ready;
        }
        was_full
    }

    pub(super) fn is_full(&self) -> bool {
        self.writing == Writing::Full
    }

    /// Returns true if the socket has all bytes that were reported as written.
    pub(super) fn is_flushed(&self) -> bool {
        self.writing == Writing::Ready
    }
}
