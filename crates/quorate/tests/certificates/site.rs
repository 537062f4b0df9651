//! Nodes with TLS, each with a folder of its own as on a machine, and an application that writes.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::mpsc::{RecvTimeoutError, Sender, channel},
    thread::{self, JoinHandle},
    time::Duration,
};

use harness::{Output, PATIENCE, Running, encode, output, quorate, wait_until};
use serde_json::Value;
use server::{BlockingStream, Certificate, ClientTlsNames};
use tempfile::TempDir;

/// The name by which the application reaches every node.
pub(super) const BALANCER: &str = "lb.test";

/// The common name of the peers.
pub(super) const PEERS: &str = "peers.test";

/// The operator's folder. Machine N has its files in the folder `N`, and they are numbered from 1.
pub(super) struct Site {
    nodes: Vec<Option<Running>>,
    /// The client port, the peer port and the direct port of each machine.
    ports: Vec<u16>,
    folder: TempDir,
}

impl Site {
    /// Makes the authority, and certificates whose files bear no node's id. The second machine has
    /// a name of its own.
    fn new(count: usize) -> Site {
        let site = Site {
            nodes: Vec::from_iter((0..count).map(|_| None)),
            ports: harness::free_ports(3 * count),
            folder: tempfile::tempdir().expect("a folder"),
        };
        for machine in 1..=count {
            let own = if machine == 2 { ",db2.test" } else { "" };
            site.must(&format!(
                "cert --dir authority --cluster {machine}0=127.0.0.1:1 --host {BALANCER},{PEERS}{own}"
            ));
            fs::create_dir(site.path(&machine.to_string())).expect("a folder");
            for name in [
                "ca.crt",
                &format!("node-{machine}0.crt"),
                &format!("node-{machine}0.key"),
            ] {
                site.copy(&format!("authority/{name}"), &format!("{machine}/{name}"));
            }
        }
        site.copy("authority/ca.crt", "application.crt");
        site
    }

    /// Starts a cluster of voters.
    pub(super) fn of_voters(count: usize, settings: &str) -> Site {
        let mut site = Site::new(count);
        let members = Vec::from_iter((1..=count).map(|it| format!("{it}={}", site.peer(it))));
        for id in 1..=count {
            let members = members.join(",");
            site.configure(
                id,
                &format!("node-id = {id}\ncluster = '{members}'\n{settings}"),
            );
            site.start(id);
        }
        site.await_status(1, "caught-up");
        site
    }

    /// Starts a first shard on machine 1, its standby on machine 2, and a second shard on machine 3.
    pub(super) fn of_shards_and_standby() -> Site {
        let mut site = Site::new(3);
        site.configure(1, "region = 'east'");
        site.configure(2, "region = 'west'");
        site.configure(
            3,
            &format!("region = 'east'\nshard-of = '{}'", site.peer(1)),
        );
        site.start(1);
        site.start(3);
        site.await_status(1, "ready");
        let serve = format!("serve --config 2/quorate.toml --join {}", site.client(1));
        site.nodes[1] = Some(Running::start(&mut site.command(&serve)));
        site.await_status(1, "standby");
        let new = site.peer(3);
        site.must(&format!("add-shard {new} --force --config 1/quorate.toml"));
        site
    }

    fn configure(&self, machine: usize, more: &str) {
        let dir = self.path(&machine.to_string());
        let (dir, direct) = (dir.display(), self.ports[3 * machine - 1]);
        let (client, peer) = (self.client(machine), self.peer(machine));
        let settings = format!(
            "bind = '{client}'\npeer-bind = '{peer}'\ndirect-bind = '127.0.0.1:{direct}'\n\
             data-dir = '{dir}/data'\nwal-segment-size = '18MiB'\nrequirepass = 'secret'\n\
             certs-dir = '{dir}'\npeer-tls-allowed-names = '{PEERS}'\n{more}\n"
        );
        fs::write(self.path(&format!("{machine}/quorate.toml")), settings).expect("written");
    }

    pub(super) fn start(&mut self, machine: usize) {
        let mut serve = self.command(&format!("serve --config {machine}/quorate.toml"));
        self.nodes[machine - 1] = Some(Running::start(&mut serve));
    }

    pub(super) fn kill(&mut self, machine: usize) {
        self.nodes[machine - 1] = None;
    }

    pub(super) fn node(&mut self, machine: usize) -> &mut Running {
        self.nodes[machine - 1].as_mut().expect("the node runs")
    }

    pub(super) fn await_status(&self, machine: usize, condition: &str) {
        self.must(&format!(
            "status --config {machine}/quorate.toml --wait {condition}"
        ));
    }

    /// Runs `quorate cert` at machine 1, and returns its JSON.
    #[track_caller]
    pub(super) fn cert(&self, flags: &str) -> Value {
        let done = self.must(&format!("cert --json --config 1/quorate.toml {flags}"));
        serde_json::from_str(&done.stdout).expect("JSON")
    }

    /// Installs the files of these machines, all at once.
    pub(super) fn join(&self, machines: &[usize]) {
        thread::scope(|scope| {
            for machine in machines {
                let line = format!("join {} --config-dir {machine}", self.file(*machine));
                scope.spawn(move || self.must(&line));
            }
        });
    }

    /// Asserts that a machine refuses a file, and keeps its own files.
    #[track_caller]
    pub(super) fn assert_join_refused(&self, file: &str, machine: usize, words: &str) {
        let line = format!("join {file} --config-dir {machine}");
        self.assert_refused_in(&machine.to_string(), &line, 2, words);
    }

    /// Asserts that `quorate cert` fails at machine 1, and writes nothing.
    #[track_caller]
    pub(super) fn assert_cert_refused(&self, flags: &str, code: i32, words: &str) {
        let line = format!("cert --config 1/quorate.toml {flags}");
        self.assert_refused_in(".", &line, code, words);
    }

    #[track_caller]
    fn assert_refused_in(&self, dir: &str, line: &str, code: i32, words: &str) {
        let before = self.contents(dir);
        let done = self.run(line);
        let is_refused = done.code == code && done.stderr.contains(words);
        assert!(
            is_refused && done.stderr.lines().count() == 1,
            "{line}: {done:?}"
        );
        assert!(self.contents(dir) == before, "{line} has changed a file");
    }

    /// Returns the entries of a folder, with the bytes of those that are files.
    pub(super) fn contents(&self, dir: &str) -> Vec<(PathBuf, Option<Vec<u8>>)> {
        let entries = fs::read_dir(self.path(dir)).expect("a folder").flatten();
        let mut all = Vec::from_iter(entries.map(|it| (it.path(), fs::read(it.path()).ok())));
        all.sort();
        all
    }

    #[track_caller]
    pub(super) fn must(&self, line: &str) -> Output {
        let done = self.run(line);
        assert_eq!(done.code, 0, "{line}: {done:?}");
        done
    }

    pub(super) fn run(&self, line: &str) -> Output {
        output(&mut self.command(line))
    }

    pub(super) fn command(&self, line: &str) -> std::process::Command {
        let mut command = quorate();
        command.current_dir(self.folder.path());
        command.args(line.split_whitespace());
        command
    }

    /// Replaces a file in one step.
    pub(super) fn copy(&self, from: &str, to: &str) {
        fs::copy(self.path(from), self.path("copy")).expect(from);
        fs::rename(self.path("copy"), self.path(to)).expect(to);
    }

    pub(super) fn certificate(&self, machine: usize) -> Certificate {
        let path = self.path(&format!("{machine}/node-{machine}0.crt"));
        Certificate::read(&path).expect("a certificate")
    }

    /// Returns the name of a machine's file from `quorate cert`.
    pub(super) fn file(&self, machine: usize) -> String {
        match self.nodes.len() {
            1 => "127.0.0.1.invite".to_owned(),
            _ => format!("{}.invite", self.peer(machine).replace(':', "-")),
        }
    }

    /// Returns the machines for which a run has written files.
    pub(super) fn machines_in(&self, result: &Value) -> Vec<usize> {
        let files = result["files"].as_array().expect("files");
        let is_listed = |machine: &usize| files.iter().any(|it| it["file"] == self.file(*machine));
        let machines = Vec::from_iter((1..=self.nodes.len()).filter(is_listed));
        assert_eq!(machines.len(), files.len(), "{result}");
        machines
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn peer(&self, machine: usize) -> String {
        format!("127.0.0.1:{}", self.ports[3 * machine - 2])
    }

    pub(super) fn client(&self, machine: usize) -> SocketAddr {
        ([127, 0, 0, 1], self.ports[3 * machine - 3]).into()
    }

    /// Returns true if the application can write at a machine, by this name.
    pub(super) fn serves(&self, machine: usize, name: &str) -> bool {
        write(self.client(machine), name, &self.path("application.crt")).is_ok()
    }

    /// Starts an application that opens a new connection to one of these machines for each write.
    pub(super) fn application(&self, machines: &[usize]) -> Application {
        for machine in machines {
            wait_until("a first write", || self.serves(*machine, BALANCER));
        }
        let addresses = Vec::from_iter(machines.iter().map(|it| self.client(*it)));
        let (ca, (stop, stopped)) = (self.path("application.crt"), channel());
        let thread = thread::spawn(move || {
            let mut counts = Vec::new();
            for address in addresses.iter().cycle() {
                counts.push(write(*address, BALANCER, &ca));
                if stopped.recv_timeout(Duration::from_millis(20)) != Err(RecvTimeoutError::Timeout)
                {
                    break;
                }
            }
            counts
        });
        Application { stop, thread }
    }
}

pub(super) struct Application {
    stop: Sender<()>,
    thread: JoinHandle<Vec<Result<u64, String>>>,
}

impl Application {
    /// Stops the application, and asserts that each of its writes took effect once.
    pub(super) fn finish(self) {
        drop(self.stop);
        let counts = self.thread.join().expect("no panic").into_iter();
        let counts = Vec::from_iter(counts.map(|it| it.expect("a write")));
        assert!(
            counts.len() > 1 && counts.windows(2).all(|it| it[1] == it[0] + 1),
            "{counts:?}"
        );
    }
}

/// Increments a counter on a new connection, and returns its value.
fn write(address: SocketAddr, name: &str, ca: &Path) -> Result<u64, String> {
    let names = ClientTlsNames {
        ca: "ca",
        cert: "cert",
        key: "key",
    };
    let tls = names.load(Some(ca), None).map_err(|it| it.to_string())?;
    let exchange = || {
        let mut stream = BlockingStream::dial(&[address], Some(&tls), name, PATIENCE)?;
        stream.send(&[encode(&["AUTH", "secret"]), encode(&["INCR", "writes"])].concat())?;
        let lines = BufReader::new(stream).lines().take(2);
        lines.collect::<std::io::Result<String>>()
    };
    let replies = exchange().map_err(|it| it.to_string())?;
    let count = replies.strip_prefix("+OK:").and_then(|it| it.parse().ok());
    count.ok_or(replies)
}
