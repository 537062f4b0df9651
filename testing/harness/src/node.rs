//! A node that runs as a child process.

use std::{
    collections::BTreeMap,
    fs::{self, OpenOptions},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::{Child, Stdio},
    time::Duration,
};

use resp::Value;
use rustix::process::Signal;

use crate::connection::{Connection, text};
use crate::machine::Machine;
use crate::process::{program, without_settings};

/// Lines of a node's log that a failed test prints.
const LOG_LINES_MAX: usize = 60;

/// The timeout for INFO. A frozen node never answers.
const INFO_PATIENCE: Duration = Duration::from_millis(500);

/// The timeout for one readiness check.
const READ_PATIENCE: Duration = Duration::from_secs(2);

/// Applies unless a test sets one of these. With the defaults, each new node writes 128 MiB of zeros.
const SMALL_LOG: [(&str, &str); 2] = [("max-entry-size", "2MiB"), ("wal-segment-size", "4MiB")];

/// A node, running or not.
pub struct Node {
    pub id: usize,
    /// The client port.
    pub port: u16,
    program: PathBuf,
    settings: Vec<(&'static str, String)>,
    variables: Vec<(String, String)>,
    data_dir: PathBuf,
    log: PathBuf,
    child: Option<Child>,
    machine: Option<Machine>,
}

/// The result of a node that exited.
#[derive(Debug, Clone)]
pub struct Exit {
    pub code: Option<i32>,
    /// The log output of all its runs.
    pub stderr: String,
}

/// The node's Raft state from INFO.
#[derive(Debug, Clone)]
pub struct Info {
    pub node: usize,
    pub role: String,
    pub leader: Option<usize>,
    pub term: u64,
    pub commit: u64,
    pub applied: u64,
    pub fields: BTreeMap<String, String>,
}

impl Node {
    /// Creates a node without starting it.
    pub fn new(
        id: usize,
        port: u16,
        directory: &Path,
        settings: Vec<(&'static str, String)>,
    ) -> Node {
        Node {
            id,
            port,
            program: program(),
            settings,
            variables: Vec::new(),
            data_dir: directory.join(format!("node-{id}")),
            log: directory.join(format!("node-{id}.log")),
            child: None,
            machine: None,
        }
    }

    pub fn start(&mut self) {
        assert!(self.child.is_none(), "node {} is already running", self.id);
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.expect("the log of a node can be written");
        let mut command = match &self.machine {
            None => without_settings(&self.program),
            Some(machine) => {
                let [launcher, words @ ..] = machine.launcher(&self.data_dir);
                let mut command = without_settings(Path::new(&launcher));
                command.args(words).arg(&self.program);
                command
            }
        };
        command
            .arg("serve")
            .arg("--exit-with-parent")
            .arg("--data-dir")
            .arg(&self.data_dir);
        command.args(["--bind", &format!("127.0.0.1:{}", self.port)]);
        for (key, value) in &self.settings {
            command.arg(format!("--{key}")).arg(value);
        }
        let is_set = |key| self.settings.iter().any(|(other, _)| *other == key);
        if !SMALL_LOG.iter().any(|(key, _)| is_set(*key)) {
            command.args(SMALL_LOG.map(|(key, value)| format!("--{key}={value}")));
        }
        let command = command
            .envs(self.variables.iter().cloned())
            .stdin(Stdio::piped())
            .stdout(log.try_clone().expect("a second handle to a file"))
            .stderr(log);
        self.child = Some(command.spawn().expect("the binary starts"));
    }

    /// Runs the node on a machine from its next start.
    pub fn put_on_machine(&mut self) -> &Machine {
        self.machine.get_or_insert_with(Machine::healthy)
    }

    pub fn machine(&self) -> &Machine {
        self.machine.as_ref().expect("the node is on the bed")
    }

    /// Flips a bit where the log first holds `marker`. Returns false if it does not hold it.
    pub fn flip_bit_in_log(&self, marker: &[u8]) -> bool {
        let files = fs::read_dir(self.data_dir.join("wal")).expect("the node has a log");
        let mut paths: Vec<PathBuf> = files.flatten().map(|file| file.path()).collect();
        paths.sort();
        // A running node may remove a segment at any time.
        let flip = |path: &PathBuf| {
            let bytes = fs::read(path).ok()?;
            let offset = bytes.windows(marker.len()).position(|it| it == marker)?;
            let file = OpenOptions::new().write(true).open(path).ok()?;
            file.write_all_at(&[marker[0] ^ 0x10], offset as u64).ok()?;
            file.sync_data().ok()
        };
        paths.iter().find_map(flip).is_some()
    }

    /// Changes a setting for the next start.
    pub fn set(&mut self, key: &'static str, value: &str) {
        self.settings.retain(|(other, _)| *other != key);
        self.settings.push((key, value.to_owned()));
    }

    /// Leaves a setting out at the next start.
    pub fn unset(&mut self, key: &str) {
        self.settings.retain(|(other, _)| *other != key);
    }

    /// Sets the environment variables for the next start.
    pub fn set_variables(&mut self, variables: &[(String, String)]) {
        self.variables = variables.to_vec();
    }

    /// Changes the program for the next start.
    pub fn set_program(&mut self, path: &Path) {
        self.program = path.to_owned();
    }

    /// Changes the data directory for the next start.
    pub fn set_data_dir(&mut self, path: &Path) {
        self.data_dir = path.to_owned();
    }

    /// Returns the settings, except for the address and directory.
    pub fn settings(&self) -> &[(&'static str, String)] {
        &self.settings
    }

    /// Returns the port of `direct-bind`.
    pub fn direct_port(&self) -> u16 {
        let port = self.setting("direct-bind").rsplit_once(':');
        port.and_then(|(_, port)| port.parse().ok())
            .expect("HOST:PORT")
    }

    /// Returns the address at which other nodes reach this one.
    pub fn peer_address(&self) -> &str {
        self.setting("advertise-peer")
    }

    fn setting(&self, key: &str) -> &str {
        let found = self.settings.iter().find(|(other, _)| *other == key);
        &found
            .unwrap_or_else(|| panic!("node {} has no {key}", self.id))
            .1
    }

    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Sends SIGKILL, and does not wait.
    pub fn kill_begin(&mut self) {
        self.signal(Signal::KILL);
    }

    /// Sends SIGKILL and waits until the process is gone.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // It may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Suspends the process, as if the machine had frozen.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
    }

    /// Resumes a frozen process.
    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends SIGTERM, and does not wait.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    fn signal(&self, signal: Signal) {
        crate::signal(self.process_id(), signal);
    }

    /// Returns `None` unless the process has exited.
    pub fn exit(&mut self) -> Option<Exit> {
        let status = self
            .child
            .as_mut()?
            .try_wait()
            .expect("a child can be waited for")?;
        self.child = None;
        Some(Exit {
            code: status.code(),
            stderr: self.log(),
        })
    }

    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    pub fn process_id(&self) -> u32 {
        self.child.as_ref().expect("the node runs").id()
    }

    /// Opens a new connection.
    pub fn connect(&self) -> Connection {
        let connection = Connection::open(self.port);
        connection.unwrap_or_else(|error| panic!("cannot connect to node {}: {error}", self.id))
    }

    /// Sends one command on a new connection.
    pub fn ask(&self, command: &[&str]) -> Value {
        let reply = self.connect().ask(command);
        reply.unwrap_or_else(|error| panic!("node {}: {command:?}: {error}", self.id))
    }

    /// Counts the keys of the node's own shard. The ordinary port would count those of all shards.
    pub fn own_key_count(&self) -> usize {
        let count = Connection::open(self.direct_port()).and_then(|mut it| it.ask(&["DBSIZE"]));
        let count = count.unwrap_or_else(|error| panic!("node {}: DBSIZE: {error}", self.id));
        count.as_integer().expect("a count") as usize
    }

    /// Returns true if the node serves reads. A shard without the key's slot only needs a leader.
    pub fn is_ready(&self) -> bool {
        let read = || {
            let mut connection = Connection::open(self.port)?;
            connection.set_patience(READ_PATIENCE);
            connection.ask(&["EXISTS", "nothing"])
        };
        match read() {
            Ok(Value::Integer(_)) => true,
            Ok(Value::Error(error))
                if error.starts_with(b"MOVED") || error.starts_with(b"CLUSTERDOWN") =>
            {
                self.info().is_some_and(|info| info.leader.is_some())
            }
            _ => false,
        }
    }

    /// Returns `None` if the node does not answer.
    pub fn info(&self) -> Option<Info> {
        let mut connection = Connection::open(self.port).ok()?;
        connection.set_patience(INFO_PATIENCE);
        let reply = connection.ask(&["INFO", "everything"]).ok()?;
        Info::parse(&text(&reply))
    }

    /// Returns the log output of all its runs.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Shows the end of its log.
    pub fn print_log(&self) {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let shown = &lines[lines.len().saturating_sub(LOG_LINES_MAX)..];
        eprintln!(
            "---- log of node {}, last {} of {} lines",
            self.id,
            shown.len(),
            lines.len()
        );
        for line in shown {
            eprintln!("{line}");
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Info {
    fn parse(text: &str) -> Option<Info> {
        let fields: BTreeMap<String, String> = text
            .lines()
            .filter_map(|line| line.split_once(':'))
            .map(|(name, value)| (name.to_owned(), value.trim_end().to_owned()))
            .collect();
        let number = |name: &str| fields.get(name)?.parse::<u64>().ok();
        let leader = number("raft_leader_id").unwrap_or(0);
        Some(Info {
            node: number("raft_node_id")? as usize,
            role: fields.get("raft_role")?.clone(),
            leader: (leader != 0).then_some(leader as usize),
            term: number("raft_term")?,
            commit: number("raft_commit_index")?,
            applied: number("raft_applied_index")?,
            fields,
        })
    }
}
