//! Sends the keys of MIGRATE to another server.
//!
//! Each request gets a thread and a connection of its own, so no client inherits another's login.
//! The gateway limits the number of requests at a time.

use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use mio::Waker;
use replica::{ClientId, MigrateAnswer, MigrateError, MigrateRequest, Now, Replica};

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
    running_count: usize,
}

impl Migrations {
    pub(crate) fn new(waker: Arc<Waker>) -> Self {
        let (sender, answers) = channel();
        Migrations {
            waker,
            sender,
            answers,
            running_count: 0,
        }
    }

    pub(crate) fn start(&mut self, request: MigrateRequest) {
        self.running_count += 1;
        let (client, sender, waker) = (request.client, self.sender.clone(), self.waker.clone());
        let spawned = thread::Builder::new()
            .name("migrate".into())
            .spawn(move || {
                // Both fail only if the node has stopped.
                let _ = sender.send((client, run(&request)));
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

    /// Passes the outcomes of finished requests to the replica.
    pub(crate) fn complete(&mut self, replica: &mut Replica, now: Now) {
        while self.running_count > 0
            && let Ok((client, answer)) = self.answers.try_recv()
        {
            self.running_count -= 1;
            replica.answer_migration(now, client, answer);
        }
    }
}

fn run(request: &MigrateRequest) -> MigrateAnswer {
    let mut answer = MigrateAnswer::default();
    if let Err(error) = transfer(request, &mut answer) {
        answer.error = Some(error);
    }
    answer
}

fn transfer(request: &MigrateRequest, answer: &mut MigrateAnswer) -> Result<(), MigrateError> {
    let stream = connect(request).map_err(|error| MigrateError::Connect(error.to_string()))?;
    let mut stream = BufReader::new(stream);
    send(stream.get_mut(), &request.preparations)?;
    for _ in &request.preparations {
        if let Some(error) = read_reply(&mut stream)? {
            return Err(MigrateError::Refused(error));
        }
    }
    for commands in request.restores.chunks(PIPELINED_MAX) {
        send(stream.get_mut(), commands)?;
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

fn connect(request: &MigrateRequest) -> io::Result<BlockingStream> {
    // Sockets refuse absurdly long timeouts.
    let timeout = Duration::from_millis(request.timeout_ms.min(i32::MAX as u64));
    let addresses = Address::new(&request.host, request.port).resolve()?;
    BlockingStream::dial(&addresses, None, &request.host, timeout)
}

fn send(stream: &mut BlockingStream, commands: &[Vec<Bytes>]) -> Result<(), MigrateError> {
    let mut out = BufWriter::new(stream);
    let written = commands.iter().try_for_each(|command| -> io::Result<()> {
        write!(out, "*{}\r\n", command.len())?;
        for argument in command {
            write!(out, "${}\r\n", argument.len())?;
            out.write_all(argument)?;
            out.write_all(b"\r\n")?;
        }
        Ok(())
    });
    let written = written.and_then(|()| out.flush());
    // Dropping the writer would try a failed write again.
    let _ = out.into_parts();
    written.map_err(|error| MigrateError::Write(error.to_string()))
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
