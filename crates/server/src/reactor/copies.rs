//! Writes the copies for Redis replicas and `redis-cli --rdb`, each on a thread of its own.
//!
//! A thread hands over one piece at a time, and waits while its client does not read. So a slow reader
//! holds back only its own thread, and a copy needs neither a file nor much memory.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel, sync_channel};
use std::thread;

use mio::Waker;
use replica::{ClientId, FullCopy, Now, Replica};
use tracing::error;

/// The copies that are being written.
#[derive(Debug)]
pub(crate) struct Copies {
    waker: Arc<Waker>,
    running: Vec<Running>,
}

/// A thread ends when this is dropped.
#[derive(Debug)]
struct Running {
    client: ClientId,
    messages: Receiver<Message>,
    /// Takes the bytes of all shards to the thread.
    input: Sender<Result<Vec<u8>, String>>,
    wants_input: bool,
}

#[derive(Debug)]
enum Message {
    Piece(Vec<u8>),
    WantsInput,
    End { is_whole: bool },
}

impl Copies {
    pub(crate) fn new(waker: Arc<Waker>) -> Copies {
        Copies {
            waker,
            running: Vec::new(),
        }
    }

    /// Starts the thread of a copy.
    pub(super) fn start(&mut self, copy: FullCopy) {
        let (sender, receiver) = sync_channel(1);
        let (input, fetched) = channel();
        self.running.push(Running {
            client: copy.client(),
            messages: receiver,
            input,
            wants_input: false,
        });
        let waker = Arc::clone(&self.waker);
        let send = move |message| {
            if sender.send(message).is_err() {
                return ControlFlow::Break(());
            }
            // Without the wake-up, the next tick finds the message.
            let _ = waker.wake();
            ControlFlow::Continue(())
        };
        let started = thread::Builder::new().name("rdb".into()).spawn(move || {
            crate::os::lower_priority();
            let mut fetch = || {
                let _ = send(Message::WantsInput);
                (fetched.recv()).unwrap_or_else(|_| Err("its client has left".to_owned()))
            };
            let mut sink = |piece: &[u8]| send(Message::Piece(piece.to_vec()));
            let written = copy.write_fetching(&mut sink, &mut fetch);
            let is_whole = written.is_continue();
            let _ = send(Message::End { is_whole });
        });
        if let Err(error) = started {
            error!(%error, "cannot start a thread for an RDB file; its client is disconnected");
        }
    }

    /// Passes one message of each thread to the replica, if its client has room.
    #[inline]
    pub(super) fn receive(&mut self, replica: &mut Replica, now: Now) {
        self.running.retain_mut(|running| {
            let client = running.client;
            match replica.copy_wants_piece(client) {
                None => return false,
                Some(false) => return true,
                Some(true) => {}
            }
            match running.messages.try_recv() {
                Ok(Message::WantsInput) => running.wants_input = true,
                Ok(Message::Piece(piece)) => replica.copy_produced(now, client, &piece),
                Err(TryRecvError::Empty) => {}
                Ok(Message::End { is_whole }) => {
                    replica.copy_ended(client, is_whole);
                    return false;
                }
                Err(TryRecvError::Disconnected) => {
                    replica.copy_ended(client, false);
                    return false;
                }
            }
            if running.wants_input
                && let Some(input) = replica.take_copy_input(client)
            {
                running.wants_input = false;
                // A thread that has ended says so in the next turn.
                let _ = running.input.send(input);
            }
            true
        });
    }
}
