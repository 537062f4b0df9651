//! Sends the keys of MIGRATE to another server.
//!
//! Each request gets a thread and a connection of its own, so no client inherits another's login.
//! The gateway limits the number of requests at a time. When a client leaves, the reactor shuts
//! the socket down, which ends any wait of its thread.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write};
use std::net::Shutdown;
use std::ops::ControlFlow;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use gateway::{ClientId, MigrateAnswer, MigrateError, MigrateRequest};
use group::Now;
use kv::export::Payload;
use mio::Waker;
use replica::Replica;
use socket2::Socket;

use crate::config::Address;
use crate::net::blocking::BlockingStream;

/// The commands that are sent before their replies are read. Those replies fit into a socket's buffer.
const PIPELINED_MAX: usize = 256;

/// The longest reply that a target may give.
const REPLY_BYTES_MAX: u64 = 4 << 10;

/// The threads that run MIGRATE requests.
#[derive(Debug)]
pub(crate) struct Migrations {
    waker: Arc<Waker>,
    sender: Sender<(ClientId, MigrateAnswer)>,
    answers: Receiver<(ClientId, MigrateAnswer)>,
    running: BTreeMap<ClientId, Arc<Cancellation>>,
}

/// The means by which the reactor ends a transfer.
#[derive(Debug, Default)]
struct Cancellation {
    /// True once the client has left, and a second handle of the thread's current socket.
    state: Mutex<(bool, Option<Socket>)>,
}

impl Migrations {
    pub(crate) fn new(waker: Arc<Waker>) -> Self {
        let (sender, answers) = channel();
        Migrations {
            waker,
            sender,
            answers,
            running: BTreeMap::new(),
        }
    }

    pub(crate) fn start(&mut self, request: MigrateRequest) {
        let cancellation = Arc::<Cancellation>::default();
        self.running
            .insert(request.client, Arc::clone(&cancellation));
        let (client, sender, waker) = (request.client, self.sender.clone(), self.waker.clone());
        let spawned = thread::Builder::new()
            .name("migrate".into())
            .spawn(move || {
                let answer = run(request, &cancellation);
                // Both fail only if the node has stopped.
                let _ = sender.send((client, answer));
                let _ = waker.wake();
            });
        if let Err(error) = spawned {
            let answer = MigrateAnswer {
                restored: Vec::new(),
                error: Some(MigrateError::Connect(format!("no thread: {error}"))),
            };
            let _ = self.sender.send((client, answer));
        }
    }

    /// Passes the outcomes of finished requests to the replica, and ends those whose client has left.
    pub(crate) fn complete(&mut self, replica: &mut Replica, now: Now) {
        while !self.running.is_empty()
            && let Ok((client, answer)) = self.answers.try_recv()
        {
            self.running.remove(&client);
            replica.at(now).gateway.answer_migration(client, answer);
        }
        for (client, cancellation) in &self.running {
            if !replica.gateway.wants_migration(*client) {
                cancellation.cancel();
            }
        }
    }
}

impl Cancellation {
    /// Ends the transfer. A socket that has not begun to connect misses this, so each turn repeats it.
    fn cancel(&self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.0 = true;
        if let Some(socket) = &state.1 {
            // A reset frees the unsent bytes too. A socket that refuses either call is closed already.
            let _ = socket.set_linger(Some(Duration::ZERO));
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// Registers the socket that the thread is about to use.
    fn watch(&self, socket: &Socket) -> io::Result<()> {
        let handle = socket.try_clone()?;
        self.state.lock().unwrap_or_else(PoisonError::into_inner).1 = Some(handle);
        self.check()
    }

    fn check(&self) -> io::Result<()> {
        match self.state.lock().unwrap_or_else(PoisonError::into_inner).0 {
            true => Err(io::Error::other("the client has left")),
            false => Ok(()),
        }
    }
}

fn run(request: MigrateRequest, cancellation: &Cancellation) -> MigrateAnswer {
    let mut answer = MigrateAnswer::default();
    if let Err(error) = transfer(&request, cancellation, &mut answer) {
        answer.error = Some(error);
    }
    answer
}

fn transfer(
    request: &MigrateRequest,
    cancellation: &Cancellation,
    answer: &mut MigrateAnswer,
) -> Result<(), MigrateError> {
    let stream =
        connect(request, cancellation).map_err(|error| MigrateError::Connect(error.to_string()))?;
    let mut stream = BufReader::new(stream);
    send(stream.get_mut(), &request.preparations, &[], cancellation)?;
    for _ in &request.preparations {
        if let Some(error) = read_reply(&mut stream)? {
            return Err(MigrateError::Refused(error));
        }
    }
    let payloads = request.payloads.chunks(PIPELINED_MAX);
    for (commands, payloads) in request.restores.chunks(PIPELINED_MAX).zip(payloads) {
        send(stream.get_mut(), commands, payloads, cancellation)?;
        for _ in commands {
            let error = read_reply(&mut stream)?.map(MigrateError::Refused);
            answer.restored.push(error.is_none());
            answer.error = answer.error.take().or(error);
        }
    }
    // All is answered. A reset frees the local port at once, for clients that move keys one by one.
    let _ = stream.get_ref().socket().set_linger(Some(Duration::ZERO));
    Ok(())
}

fn connect(request: &MigrateRequest, cancellation: &Cancellation) -> io::Result<BlockingStream> {
    // Sockets refuse absurdly long timeouts.
    let timeout = Duration::from_millis(request.timeout_ms.min(i32::MAX as u64));
    let addresses = Address::new(&request.host, request.port).resolve()?;
    let watch = |socket: &Socket| cancellation.watch(socket);
    BlockingStream::dial_watched(&addresses, None, &request.host, timeout, watch)
}

fn send(
    stream: &mut BlockingStream,
    commands: &[Vec<Bytes>],
    payloads: &[Option<Payload>],
    cancellation: &Cancellation,
) -> Result<(), MigrateError> {
    let mut out = BufWriter::new(stream);
    let written = commands
        .iter()
        .enumerate()
        .try_for_each(|(index, command)| -> io::Result<()> {
            write!(out, "*{}\r\n", command.len())?;
            for (place, argument) in command.iter().enumerate() {
                match payloads.get(index) {
                    Some(Some(payload)) if place == MigrateRequest::PAYLOAD_PLACE => {
                        send_payload(&mut out, payload, cancellation)?;
                    }
                    _ => {
                        write!(out, "${}\r\n", argument.len())?;
                        out.write_all(argument)?;
                    }
                }
                out.write_all(b"\r\n")?;
            }
            Ok(())
        });
    let written = written.and_then(|()| out.flush());
    // Dropping the writer would try a failed write again.
    let _ = out.into_parts();
    written.map_err(|error| MigrateError::Write(error.to_string()))
}

/// Encodes a large value twice, because its length comes first.
fn send_payload(
    out: &mut impl Write,
    payload: &Payload,
    cancellation: &Cancellation,
) -> io::Result<()> {
    let mut length = 0;
    for_each_piece(payload, |piece| {
        length += piece.len();
        cancellation.check()
    })?;
    write!(out, "${length}\r\n")?;
    for_each_piece(payload, |piece| out.write_all(piece))
}

fn for_each_piece(
    payload: &Payload,
    mut each: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut result = Ok(());
    let _ = payload.write(&mut |piece| {
        result = each(piece);
        match result {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    });
    result
}

/// Reads OK, or returns the text of an error. Any other bytes are not shown to the client.
fn read_reply(replies: &mut BufReader<BlockingStream>) -> Result<Option<String>, MigrateError> {
    let mut line = Vec::new();
    let mut limited = replies.by_ref().take(REPLY_BYTES_MAX);
    let read = limited.read_until(b'\n', &mut line);
    read.map_err(|error| MigrateError::Read(error.to_string()))?;
    match &line[..] {
        b"+OK\r\n" => Ok(None),
        [b'-', error @ .., b'\r', b'\n'] => Ok(Some(String::from_utf8_lossy(error).into_owned())),
        [] => Err(MigrateError::Read("it closed the connection".into())),
        _ => Err(MigrateError::Read("it does not answer like Redis".into())),
    }
}
