//! Writes the copies for Redis replicas and `redis-cli --rdb`, each on a thread of its own.
//!
//! A copy reads a frozen view, which keeps old values alive. So its thread waits only briefly for a
//! slow reader, and then puts the rest into a temporary file. The reactor takes pieces from a
//! channel, and never touches that file.
//!
//! | module | job |
//! |---|---|
//! | `outlet` | the thread's side: sends a piece, waits, or puts it into the file |
//! | `spool` | the file |

mod outlet;
mod spool;

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread;

use gateway::{ClientId, FullCopy};
use group::{Now, Pressure};
use mio::Waker;
use replica::Replica;
use tracing::error;

use self::outlet::Outlet;
use crate::space::Space;

/// The copies that are being written or sent.
#[derive(Debug)]
pub(crate) struct Copies {
    waker: Arc<Waker>,
    space: Arc<Space>,
    running: Vec<Running>,
}

/// The reactor's side of a copy. The thread ends when this is dropped.
#[derive(Debug)]
struct Running {
    client: ClientId,
    messages: Receiver<Message>,
    answers: Sender<Answer>,
    signals: Arc<Signals>,
}

/// The facts that must not wait behind the pieces of a slow reader.
#[derive(Debug, Default)]
struct Signals {
    /// The thread waits for [`Answer::Input`].
    wants_input: AtomicBool,
    /// The thread has read all keys, so the other shards can drop their views.
    has_read_all: AtomicBool,
    /// The copy has broken off.
    has_failed: AtomicBool,
    /// Set by the reactor while the view should end as soon as it can.
    is_memory_short: AtomicBool,
}

#[derive(Debug)]
enum Message {
    Piece(Vec<u8>),
    End { is_whole: bool },
}

#[derive(Debug)]
enum Answer {
    /// The reactor has taken a piece.
    Taken,
    /// The next bytes of all shards.
    Input(Result<Vec<u8>, String>),
}

impl Copies {
    pub(crate) fn new(waker: Arc<Waker>, space: Arc<Space>) -> Copies {
        Copies {
            waker,
            space,
            running: Vec::new(),
        }
    }

    /// Starts the thread of a copy.
    pub(super) fn start(&mut self, copy: FullCopy) {
        let waker = Arc::clone(&self.waker);
        // Without the wake-up, the next tick finds the message.
        let wake = Box::new(move || _ = waker.wake());
        let (running, outlet) = connect(copy.client(), copy.address(), &self.space, wake);
        self.running.push(running);
        let started = thread::Builder::new().name("rdb".into()).spawn(move || {
            crate::os::lower_priority();
            let outlet = RefCell::new(outlet);
            let written = copy.write_buffered(
                &mut |piece| outlet.borrow_mut().put(piece),
                &mut || outlet.borrow_mut().fetch(),
                &mut || outlet.borrow_mut().flush(),
            );
            outlet.into_inner().end(written.is_continue());
        });
        if let Err(error) = started {
            error!(%error, "cannot start a thread for an RDB file; its client is disconnected");
        }
    }

    /// Passes the threads' pieces to the clients that have room, and the shards' bytes to the threads.
    #[inline]
    pub(super) fn receive(&mut self, replica: &mut Replica, now: Now) {
        (self.running).retain(|running| running.exchange(replica, now));
    }
}

impl Running {
    /// Returns false if the copy has ended.
    fn exchange(&self, replica: &mut Replica, now: Now) -> bool {
        let (client, signals) = (self.client, &self.signals);
        let is_short = replica.group().pressure() >= Pressure::Compact;
        signals.is_memory_short.store(is_short, Ordering::Relaxed);
        if signals.wants_input.load(Ordering::Acquire)
            && let Some(input) = replica.gateway.take_copy_input(client)
        {
            signals.wants_input.store(false, Ordering::Release);
            // A thread that has ended says so below.
            let _ = self.answers.send(Answer::Input(input));
        }
        if signals.has_read_all.swap(false, Ordering::Relaxed) {
            replica.gateway.end_copy_input(client);
        }
        // The last pieces of a failed copy are few, and may hold the error.
        let has_failed = signals.has_failed.load(Ordering::Acquire);
        loop {
            match replica.gateway.copy_wants_piece(client) {
                None => return false,
                Some(false) if !has_failed => return true,
                Some(_) => {}
            }
            let is_whole = match self.messages.try_recv() {
                Ok(Message::Piece(piece)) => {
                    replica.at(now).gateway.copy_produced(client, &piece);
                    let _ = self.answers.send(Answer::Taken);
                    continue;
                }
                Err(TryRecvError::Empty) => return true,
                Ok(Message::End { is_whole }) => is_whole,
                Err(TryRecvError::Disconnected) => false,
            };
            replica.gateway.copy_ended(client, is_whole);
            return false;
        }
    }
}

/// Returns the two sides of a copy.
fn connect(
    client: ClientId,
    address: &str,
    space: &Arc<Space>,
    wake: Box<dyn Fn() + Send>,
) -> (Running, Outlet) {
    let ((to_reactor, messages), (answers, from_reactor)) = (channel(), channel());
    let signals = Arc::<Signals>::default();
    let link = outlet::Link {
        messages: to_reactor,
        answers: from_reactor,
        signals: Arc::clone(&signals),
        wake,
    };
    let running = Running {
        client,
        messages,
        answers,
        signals,
    };
    (running, Outlet::new(link, address, space))
}
