//! Clients that record a history for the checkers of `sim`.

use std::{
    io,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use checkers::{
    history::replies::{command_outcome, exec_outcome},
    history::{History, Outcome},
};
use harness::{Connection, encode, poll};
use resp::Value;

/// A command, in words.
pub(crate) type Command = Vec<String>;

/// A history that is being written, on one clock.
pub(crate) struct Recorder {
    started: Instant,
    written: Mutex<Written>,
}

#[derive(Default)]
struct Written {
    history: History,
    processes: u32,
}

impl Default for Recorder {
    fn default() -> Recorder {
        Recorder::new()
    }
}

impl Recorder {
    pub(crate) fn new() -> Recorder {
        Recorder {
            started: Instant::now(),
            written: Mutex::default(),
        }
    }

    /// Returns the history so far.
    pub(crate) fn history(&self) -> History {
        self.write().history.clone()
    }

    fn write(&self) -> MutexGuard<'_, Written> {
        self.written.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Call this with the lock held, so that timestamps are ordered.
    fn now_us(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_micros()).expect("the duration fits")
    }

    fn process(&self) -> u32 {
        let mut written = self.write();
        written.processes += 1;
        written.processes
    }

    fn invoke(&self, process: u32, node: usize, commands: &[Command]) -> usize {
        let bytes = |command: &Command| command.iter().map(|word| word.clone().into()).collect();
        let commands = commands.iter().map(bytes).collect();
        let mut written = self.write();
        let now_us = self.now_us();
        written
            .history
            .invoke(now_us, process, node as u64, commands)
    }

    fn complete(&self, op: usize, outcome: Outcome) {
        let mut written = self.write();
        let now_us = self.now_us();
        written.history.complete(now_us, op, outcome, None);
    }
}

/// A client of one node at a time. It moves to the next node after a timeout or refusal.
pub(crate) struct RecordedClient<'a> {
    recorder: &'a Recorder,
    ports: &'a [u16],
    patience: Duration,
    /// An index into `ports`: the node's id minus one.
    place: usize,
    /// The connection and its process number in the history. Each connection is a new process,
    /// because a command on a broken connection may take effect after later ones.
    connection: Option<(u32, Connection)>,
}

impl<'a> RecordedClient<'a> {
    /// Creates a client that starts at `ports[place]`, with a reply timeout of `patience`.
    pub(crate) fn new(
        recorder: &'a Recorder,
        ports: &'a [u16],
        place: usize,
        patience: Duration,
    ) -> RecordedClient<'a> {
        RecordedClient {
            recorder,
            ports,
            patience,
            place: place % ports.len(),
            connection: None,
        }
    }

    /// One operation: a command, or several in a transaction.
    pub(crate) fn run(&mut self, commands: &[Command]) {
        let (process, mut connection) = self.connected();
        let op = self.recorder.invoke(process, self.place + 1, commands);
        let outcome = ask(&mut connection, commands);
        let (outcome, is_alive) = match outcome {
            Ok(outcome) => (outcome, true),
            Err(error) => (Outcome::Unknown(error.to_string()), false),
        };
        if is_alive && matches!(outcome, Outcome::Done(_)) {
            self.connection = Some((process, connection));
        } else {
            self.place = (self.place + 1) % self.ports.len();
        }
        self.recorder.complete(op, outcome);
    }

    /// Returns the current connection, or connects to the first node that accepts.
    fn connected(&mut self) -> (u32, Connection) {
        if let Some(connection) = self.connection.take() {
            return connection;
        }
        let mut connection = poll("a node takes connections", || {
            let opened = Connection::open(self.ports[self.place]).ok();
            if opened.is_none() {
                self.place = (self.place + 1) % self.ports.len();
            }
            opened
        });
        connection.set_patience(self.patience);
        (self.recorder.process(), connection)
    }
}

/// Sends commands and reads the result. Panics on an impossible reply.
fn ask(connection: &mut Connection, commands: &[Command]) -> io::Result<Outcome> {
    let told = match commands {
        [command] => {
            connection.send(&encode(command))?;
            command_outcome(connection.receive()?)
        }
        _ => {
            let mut bytes = encode(&["MULTI"]);
            commands.iter().for_each(|it| bytes.extend(encode(it)));
            bytes.extend(encode(&["EXEC"]));
            connection.send(&bytes)?;
            for _ in 0..=commands.len() {
                let queued = connection.receive()?;
                assert!(
                    matches!(queued, Value::Simple(_)),
                    "{queued:?} to {commands:?}"
                );
            }
            exec_outcome(connection.receive()?, commands.len(), 0)
        }
    };
    Ok(told.unwrap_or_else(|reply| panic!("{reply:?} is no reply to {commands:?}")))
}
