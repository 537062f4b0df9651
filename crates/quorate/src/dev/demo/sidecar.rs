//! The demo's sidecar, and its three clients: a producer, a worker and a subscriber.
//!
//! Each client keeps one connection and repeats no request. The producer counts with `INCR`, and
//! sends each number as a job and as a message. So any doubled or missing effect breaks a sequence.

use std::{
    fs::{self, File},
    os::unix::process::CommandExt as _,
    process::{Child, Command, Stdio},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use resp::Value;
use server::config::Address;

use super::writes::{REPLY_TIMEOUT, WRITE_DELAY};
use crate::{
    client::{CONNECT_TIMEOUT, ClientError, Connection},
    dev::{POLL, START_TIMEOUT, complaint, plan::Plan},
    failure::Failure,
};

const COUNTER: &str = "demo:counter";
const JOBS: &str = "demo:jobs";
const NEWS: &str = "demo:news";

/// A running sidecar with its clients. Dropping it kills the sidecar, which ends the clients.
pub(super) struct Sidecar {
    child: Child,
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    tally: Mutex<Tally>,
    /// Tells the producer to send its last number.
    is_over: AtomicBool,
    has_failed: AtomicBool,
}

/// The results of the three clients.
#[derive(Clone, Default)]
pub(super) struct Tally {
    pub(super) increments: u64,
    pub(super) jobs: u64,
    pub(super) messages: u64,
    /// The longest time that one request of the producer took.
    pub(super) wait_max: Duration,
    /// The first error or wrong reply. It ends all three clients.
    pub(super) fault: Option<String>,
}

impl Sidecar {
    /// Starts a sidecar for the nodes of `plan`, and then its clients.
    pub(super) fn start(plan: &Plan, address: &Address) -> Result<Sidecar, Failure> {
        let child = spawn(plan, address)
            .map_err(|error| Failure::running(format!("cannot start the sidecar: {error}")))?;
        let mut sidecar = Sidecar {
            child,
            shared: Arc::default(),
            clients: Vec::new(),
        };
        let mut subscriber = sidecar.connect(plan, address)?;
        checked(subscriber.call(&["SUBSCRIBE", NEWS], REPLY_TIMEOUT)).map_err(Failure::running)?;
        let (worker, producer) = (
            sidecar.connect(plan, address)?,
            sidecar.connect(plan, address)?,
        );
        sidecar.run("the subscriber", subscriber, listen);
        sidecar.run("the worker", worker, work);
        sidecar.run("the producer", producer, produce);
        Ok(sidecar)
    }

    /// Waits until the last job and the last message have arrived.
    pub(super) fn finish(mut self) -> Tally {
        self.shared.is_over.store(true, Ordering::Relaxed);
        for client in self.clients.drain(..) {
            client.join().expect("a panic ends the process");
        }
        self.tally()
    }

    pub(super) fn tally(&self) -> Tally {
        self.shared.tally().clone()
    }

    fn connect(&mut self, plan: &Plan, address: &Address) -> Result<Connection, Failure> {
        let started = Instant::now();
        loop {
            let error = match Connection::open(address, &plan.login, CONNECT_TIMEOUT) {
                Ok(connection) => return Ok(connection),
                Err(error) => error,
            };
            if started.elapsed() > START_TIMEOUT || !matches!(self.child.try_wait(), Ok(None)) {
                let log = fs::read_to_string(log_path(plan)).unwrap_or_default();
                let words = complaint(&Vec::from_iter(log.lines().map(str::to_owned)));
                return Err(Failure::running(format!(
                    "the demo's sidecar does not serve ({error}): {words}"
                )));
            }
            std::thread::sleep(POLL);
        }
    }

    fn run(
        &mut self,
        name: &'static str,
        mut connection: Connection,
        client: fn(&mut Connection, &Shared) -> Result<(), String>,
    ) {
        let shared = Arc::clone(&self.shared);
        self.clients.push(std::thread::spawn(move || {
            if let Err(fault) = client(&mut connection, &shared) {
                (shared.tally().fault).get_or_insert(format!("{name}: {fault}"));
                shared.has_failed.store(true, Ordering::Relaxed);
            }
        }));
    }
}

impl Drop for Sidecar {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Shared {
    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().expect("a panic ends the process")
    }
}

/// Like a node, the sidecar gets no Ctrl-C, and notices its parent's death by its standard input.
fn spawn(plan: &Plan, address: &Address) -> std::io::Result<Child> {
    let nodes = Vec::from_iter(plan.nodes.iter().map(|it| it.client.to_string()));
    let log = File::create(log_path(plan))?;
    let mut command = Command::new(std::env::current_exe()?);
    let names = std::env::vars_os().map(|(name, _)| name);
    for name in names.filter(|it| it.as_encoded_bytes().starts_with(b"QUORATE_SIDECAR_")) {
        command.env_remove(name);
    }
    command
        .args(["sidecar", "--exit-with-parent"])
        .args(["--cluster", &nodes.join(",")])
        .args(["--bind", &address.to_string()])
        .stdin(Stdio::piped())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0)
        .spawn()
}

fn log_path(plan: &Plan) -> std::path::PathBuf {
    plan.directory.join("sidecar.log")
}

/// Sends the numbers 1, 2 and so on. The last one is negative, which ends the other clients.
fn produce(connection: &mut Connection, shared: &Shared) -> Result<(), String> {
    let mut call = |request: &[&str]| {
        let started = Instant::now();
        let reply = checked(connection.call(request, REPLY_TIMEOUT));
        let mut tally = shared.tally();
        tally.wait_max = tally.wait_max.max(started.elapsed());
        reply
    };
    for number in 1_i64.. {
        let is_last = shared.is_over.load(Ordering::Relaxed);
        match call(&["INCR", COUNTER])? {
            Value::Integer(count) if count == number => shared.tally().increments += 1,
            Value::Integer(count) => return Err(format!("INCR gave {count} instead of {number}")),
            _ => return Err("INCR gave no number".to_owned()),
        }
        let text = if is_last { -number } else { number }.to_string();
        call(&["RPUSH", JOBS, &text])?;
        call(&["PUBLISH", NEWS, &text])?;
        if is_last || shared.has_failed.load(Ordering::Relaxed) {
            break;
        }
        std::thread::sleep(WRITE_DELAY);
    }
    Ok(())
}

fn work(connection: &mut Connection, shared: &Shared) -> Result<(), String> {
    let mut request = Vec::new();
    resp::encode_request(&mut request, &["BLPOP", JOBS, "0"]);
    loop {
        connection.send(&request).map_err(|it| it.to_string())?;
        if take_number(connection, shared, |it| &mut it.jobs)? {
            return Ok(());
        }
    }
}

fn listen(connection: &mut Connection, shared: &Shared) -> Result<(), String> {
    while !take_number(connection, shared, |it| &mut it.messages)? {}
    Ok(())
}

/// Receives a job or a message, which must have the next number. Returns true for the last one.
fn take_number(
    connection: &mut Connection,
    shared: &Shared,
    count: fn(&mut Tally) -> &mut u64,
) -> Result<bool, String> {
    let reply = checked(connection.receive(Some(REPLY_TIMEOUT), Some(&shared.has_failed)))?;
    let text = reply.as_slice().and_then(|it| it.last()?.as_bytes());
    let text = String::from_utf8_lossy(text.unwrap_or(b"no number"));
    let mut tally = shared.tally();
    let (count, number) = (count(&mut tally), text.trim_start_matches('-'));
    if number.parse() != Ok(*count + 1) {
        return Err(format!("got {number} instead of {}", *count + 1));
    }
    *count += 1;
    Ok(text.starts_with('-'))
}

fn checked(reply: Result<Value, ClientError>) -> Result<Value, String> {
    let reply = reply.map_err(|error| error.to_string())?;
    match reply.as_error() {
        Some(error) => Err(String::from_utf8_lossy(error).into_owned()),
        None => Ok(reply),
    }
}
