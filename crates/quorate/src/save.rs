//! `quorate save`: makes one node write a snapshot, so that its next start replays little.
//!
//! `SAVE` fails while another snapshot runs, and that one may have begun long ago. So this module asks again until
//! the node has a snapshot that is fresh enough. A backup does the same.

use std::{
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use resp::Value;
use serde_json::json;

use crate::{
    client::{CONNECT_TIMEOUT, ClientError, Connection, Info},
    failure::Failure,
    login::Login,
    outcome::Format,
    progress::{Progress, bytes_text},
    target::ClusterArguments,
};

/// The timeout for short requests.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// The delay when the node is busy with a script or another snapshot.
pub(crate) const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// The interval between progress updates while the node writes the snapshot.
pub(crate) const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// The interval between two checks that a saving node lives, and the time in which it must answer one.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
const SILENCE_MAX: Duration = Duration::from_secs(10);

const SAVING: Purpose = Purpose {
    action: "write a snapshot",
    rights: "+info +save",
};

/// The flags of `quorate save`.
#[derive(Debug, Args)]
#[command(
    after_help = "The snapshot holds every write that the node had applied when this command began. If an \
     older snapshot is being written, the command waits for it and asks again. The node keeps serving.\n\n\
     Afterwards, this node's log can no longer undo those writes.\n\n\
     The command concerns one node, also with shards, and never turns to another member.",
    mut_arg("cluster", |it| it.value_name("NODE").help(
        "Client address of the node, as HOST:PORT or as a URL [default: the node of --config, else 127.0.0.1:6379]"
    ))
)]
pub(crate) struct SaveArguments {
    #[command(flatten)]
    node: ClusterArguments,
    #[command(flatten)]
    format: Format,
}

/// The reason for a tool's requests, for the error that a missing right causes.
pub(crate) struct Purpose {
    pub(crate) action: &'static str,
    /// The ACL rules that the tool needs.
    pub(crate) rights: &'static str,
}

/// The positions of a node's log and snapshot.
pub(crate) struct State {
    node: u64,
    applied: u64,
    pub(crate) snapshot_index: u64,
    /// The size before compression.
    snapshot_bytes: u64,
}

pub(crate) fn run(arguments: &SaveArguments) -> Result<ExitCode, Failure> {
    let (address, login) = arguments.node.resolve_one()?;
    let mut progress = Progress::new();
    let saved = loop {
        let connection = Connection::open(&address, &login, CONNECT_TIMEOUT);
        let saved = connection
            .map_err(Failure::running)
            .and_then(|mut it| obtain(&mut it, &login, &SAVING));
        match saved {
            Err(failure) if is_busy(&failure) => {
                progress.show(|| format!("waiting, because {address} runs a script"));
                thread::sleep(BUSY_PAUSE);
            }
            saved => break saved?,
        }
    };
    progress.clear();
    let (node, index, bytes) = (saved.node, saved.snapshot_index, saved.snapshot_bytes);
    let size = bytes_text(bytes);
    arguments.format.print(
        format!("node {node} at {address} has a snapshot of {size} at entry {index}"),
        json!({"node": node, "index": index, "bytes": bytes}),
    )
}

/// Returns true if a node has refused a request because it runs a script.
pub(crate) fn is_busy(failure: &Failure) -> bool {
    matches!(failure, Failure::Running(line) if line.contains(": BUSY "))
}

/// Returns once the node has a durable snapshot of all that it has applied so far.
pub(crate) fn obtain(
    connection: &mut Connection,
    login: &Login,
    purpose: &Purpose,
) -> Result<State, Failure> {
    let applied = State::ask(connection, purpose)?.applied;
    let (started, mut progress) = (Instant::now(), Progress::new());
    let address = connection.address().clone();
    let mut show = |activity| {
        progress.show(|| format!("{address} {activity}: {} s", started.elapsed().as_secs()));
    };
    loop {
        let reply = save(connection, login, || show("is writing a snapshot"));
        if !matches!(&reply, Ok(Value::Error(error)) if error.ends_with(b"already in progress")) {
            purpose.accepted(connection, "SAVE", reply)?;
        }
        // Under load, the node may begin each snapshot before SAVE gets its turn. The second one is fresh enough.
        let state = State::ask(connection, purpose)?;
        if state.snapshot_index >= applied.max(1) {
            return Ok(state);
        }
        show("is finishing an earlier snapshot");
        thread::sleep(BUSY_PAUSE);
    }
}

/// Sends SAVE, and calls `on_wait` regularly until the reply comes.
///
/// A snapshot may take any time, so a second connection checks that the node still answers.
fn save(
    connection: &mut Connection,
    login: &Login,
    mut on_wait: impl FnMut(),
) -> Result<Value, ClientError> {
    let mut request = Vec::new();
    resp::encode_request(&mut request, &["SAVE"]);
    connection.send(&request)?;
    let mut checked = Instant::now();
    loop {
        if checked.elapsed() >= CHECK_INTERVAL {
            // A refusal is an answer too.
            let (began, opened) = (
                Instant::now(),
                Connection::open(connection.address(), login, SILENCE_MAX),
            );
            match opened.and_then(|mut it| it.call(&["PING"], SILENCE_MAX)) {
                Err(error) if began.elapsed() >= SILENCE_MAX => return Err(error),
                _ => checked = Instant::now(),
            }
        }
        match connection.receive(Some(LOOK_INTERVAL), None) {
            Ok(Value::Push(_)) => {}
            Err(ClientError::TimedOut { .. }) => on_wait(),
            reply => return reply,
        }
    }
}

impl State {
    fn ask(connection: &mut Connection, purpose: &Purpose) -> Result<State, Failure> {
        let reply = connection.call(&["INFO", "raft", "persistence"], PATIENCE);
        let info = Info::of(&purpose.accepted(connection, "INFO", reply)?);
        let read = || {
            Some(State {
                node: info.number("raft_node_id")?,
                applied: info.number("raft_applied_index")?,
                snapshot_index: info.number("snapshot_index")?,
                snapshot_bytes: info.number("snapshot_bytes")?,
            })
        };
        let address = connection.address();
        read().ok_or_else(|| Failure::running(format!("{address} is not a Quorate node")))
    }
}

impl Purpose {
    /// Converts an error reply into a failure.
    pub(crate) fn accepted(
        &self,
        connection: &Connection,
        what: &str,
        reply: Result<Value, ClientError>,
    ) -> Result<Value, Failure> {
        let (reply, address) = (reply.map_err(Failure::running)?, connection.address());
        let Purpose { action, rights } = self;
        match reply.as_error() {
            None => Ok(reply),
            Some(error) if error.starts_with(b"NOAUTH") => {
                Err(Failure::running(ClientError::NeedsPassword {
                    address: address.clone(),
                }))
            }
            Some(error) if error.starts_with(b"NOPERM") => Err(Failure::running(format!(
                "{address} does not let this user {action}: choose another --user, or allow it with \
                 ACL SETUSER NAME {rights}"
            ))),
            Some(error) => Err(Failure::running(format!(
                "{address} refused {what}: {}",
                String::from_utf8_lossy(error)
            ))),
        }
    }
}
