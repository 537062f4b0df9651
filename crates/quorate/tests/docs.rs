//! Tests the manual: its list of commands matches the command table, and its `sh` blocks run.
//!
//! A page marks steps that it describes only in prose, such as the loss of a node, with
//! `<!-- test: … -->`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const BEGIN: &str = "<!-- commands: written from the command table; QUORATE_REWRITE=1 cargo test -p quorate --test docs -->\n";
const END: &str = "<!-- /commands -->";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .expect("the repository")
}

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).expect(path)
}

#[test]
fn the_manual_lists_the_commands_of_the_table() {
    let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    let mut refused = String::new();
    for spec in replica::COMMANDS.all() {
        let name = spec.name.to_uppercase();
        match spec.refusal {
            Some(reason) => refused.push_str(&format!("| {name} | {reason} |\n")),
            None => groups
                .entry(spec.group.redis_name())
                .or_default()
                .push(name),
        }
    }
    let mut tables = String::from("## Supported\n\n| family | commands |\n|---|---|\n");
    for (group, commands) in groups {
        tables.push_str(&format!("| {group} | {} |\n", commands.join(" ")));
    }
    tables.push_str("\n## Refused\n\n| command | reason |\n|---|---|\n");
    tables.push_str(&refused);

    let text = read("docs/commands.md");
    let start = text.find(BEGIN).expect("the mark") + BEGIN.len();
    let end = text.find(END).expect("the end mark");
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        let text = format!("{}{tables}{}", &text[..start], &text[end..]);
        std::fs::write(root().join("docs/commands.md"), text).expect("written");
        return;
    }
    assert_eq!(
        &text[start..end],
        tables,
        "QUORATE_REWRITE=1 updates the page"
    );
}

#[test]
fn every_command_that_the_manual_shows_runs() {
    // The README starts `quorate dev`, and the other pages use that cluster.
    follow(&[
        "README.md",
        "docs/backup.md",
        "docs/certificates.md",
        "docs/coming-from-redis.md",
        "docs/commands.md",
        "docs/production.md",
        "docs/scripts.md",
        "docs/sizes.md",
        "docs/troubleshooting.md",
        "docs/upgrading.md",
    ]);
    follow(&["docs/cluster.md"]);
}

/// Follows the pages from top to bottom, in one new directory.
fn follow(pages: &[&str]) {
    let dir = tempfile::tempdir().expect("a folder");
    let mut terminal = Terminal {
        dir: dir.path(),
        redis: Redis::start(dir.path()),
        base_port: free_ports(),
        servers: Vec::new(),
        starting: Vec::new(),
    };
    for page in pages {
        let text = read(page);
        assert!(text.contains("```sh\n"), "{page} shows no commands");
        let mut is_shell = false;
        for line in text.lines() {
            if let Some(language) = line.strip_prefix("```") {
                is_shell = language == "sh";
                terminal.await_servers();
            } else if let Some(step) = line.strip_prefix("<!-- test: ") {
                terminal.hidden_step(step.trim_end_matches(" -->"));
            } else if is_shell {
                terminal.enter(line);
            }
        }
    }
}

/// Runs the manual's commands, and owns the servers that they start.
struct Terminal<'a> {
    dir: &'a Path,
    redis: Option<Redis>,
    /// The port that stands in for 7001.
    base_port: u16,
    /// Running servers with their command lines.
    servers: Vec<(String, Running)>,
    /// Client addresses of the servers that the current block has started.
    starting: Vec<String>,
}

impl Terminal<'_> {
    fn enter(&mut self, shown: &str) {
        let command = self.with_free_ports(shown);
        let words: Vec<&str> = command.split_whitespace().collect();
        match words[..] {
            // Cargo has already built this crate's binary for the test.
            ["cargo", "install", "--locked", "--path", "crates/quorate"] => {}
            ["cargo" | "tests/real/run" | "tests/upgrade/run", ..] => {
                assert!(read(".ci/run").contains(shown), "CI does not run {shown:?}");
            }
            // The full benchmark needs minutes on a quiet machine.
            ["bench/run", ..] => assert!(read(".ci/run").contains("bench/run --smoke")),
            [tool @ ("redis-cli" | "curl"), ..] if !is_installed(tool) => {
                eprintln!("skipped, {tool} is not installed: {shown}");
            }
            _ if self.redis.is_none() && (shown.contains("import") || shown.contains("6379")) => {
                eprintln!("skipped, Redis is not installed: {shown}");
            }
            ["quorate", "dev"] => {
                let dev = Running::start(self.dir, &format!("{command} --port {}", self.base_port));
                dev.wait_for("Ctrl-C stops");
                self.servers.push((command, dev));
            }
            [
                "quorate",
                "serve",
                "--help" | "--print-config" | "--check",
                ..,
            ] => run(self.dir, &command),
            ["quorate", "serve", ..] => {
                let bind = words.iter().position(|word| *word == "--bind");
                self.starting
                    .push(words[bind.expect("--bind") + 1].to_owned());
                let server = Running::start(self.dir, &command);
                self.servers.push((command, server));
            }
            _ => run(self.dir, &command),
        }
    }

    fn hidden_step(&mut self, step: &str) {
        match step.rsplit_once(' ') {
            Some(("stop", data_dir)) => self
                .servers
                .retain(|(command, _)| !command.contains(data_dir)),
            Some(("delete", data_dir)) => {
                std::fs::remove_dir_all(self.dir.join(data_dir)).expect("deleted")
            }
            Some(("await voters", ids)) => {
                let cluster = format!("--cluster 127.0.0.1:{}", self.base_port);
                let info = format!("quorate cli {cluster} info raft | tr -d '\\r'");
                self.await_success(&format!("{info} | grep -x raft_voters:{ids}"));
                self.await_success(&format!("{info} | grep -x raft_learners:"));
                // A write commits only after the last membership change has.
                run(self.dir, &format!("quorate cli {cluster} incr changes"));
                self.await_success(&format!("quorate status {cluster}"));
            }
            _ => panic!("unknown step {step:?}"),
        }
    }

    /// Waits until each newly started server answers a read.
    fn await_servers(&mut self) {
        for address in std::mem::take(&mut self.starting) {
            self.await_success(&format!("quorate cli --cluster {address} exists greeting"));
        }
    }

    fn await_success(&self, command: &str) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !succeeds(self.dir, command) {
            assert!(Instant::now() < deadline, "never succeeded: {command}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Replaces the manual's ports with those of this test.
    fn with_free_ports(&self, command: &str) -> String {
        let is_separator = |letter: char| !letter.is_ascii_alphanumeric();
        let replace = |piece: &str| {
            let word = piece.trim_end_matches(is_separator);
            let port = match (word.parse::<u16>(), &self.redis) {
                (Ok(shown @ (7001..=7005 | 8001..=8005 | 9001..=9005)), _) => {
                    self.base_port + (shown - 7001)
                }
                (Ok(6379), Some(redis)) => redis.port,
                _ => return piece.to_owned(),
            };
            format!("{port}{}", &piece[word.len()..])
        };
        command.split_inclusive(is_separator).map(replace).collect()
    }
}

/// Returns the first of five free ports. The ports 1,000 and 2,000 above them are free too.
///
/// All lie below the ephemeral range, where closed connections hold their ports for a minute.
fn free_ports() -> u16 {
    const PORTS: std::ops::Range<u16> = 12_000..30_000;
    let begin = PORTS.start + (std::process::id() % 17_000) as u16;
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    (begin..PORTS.end)
        .chain(PORTS.start..begin)
        .step_by(5)
        .find(|base| (0..5).all(|node| (0..3).all(|above| is_free(base + node + above * 1000))))
        .expect("free ports")
}

/// Prepares a shell that finds the built binary first.
fn shell(dir: &Path, command: &str) -> Command {
    let binary = Path::new(env!("CARGO_BIN_EXE_quorate"));
    let path = std::env::var("PATH").unwrap_or_default();
    let mut shell = Command::new("sh");
    shell
        .args(["-c", command])
        .env(
            "PATH",
            format!("{}:{path}", binary.parent().expect("a folder").display()),
        )
        .env("HOME", dir)
        .current_dir(dir)
        .stdin(Stdio::null());
    shell
}

fn run(dir: &Path, command: &str) {
    let output = shell(dir, command).output().expect("a shell");
    assert!(
        output.status.success(),
        "{command}: {}\n{}{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}

fn succeeds(dir: &Path, command: &str) -> bool {
    shell(dir, command)
        .output()
        .expect("a shell")
        .status
        .success()
}

/// The Redis that the manual imports from.
struct Redis {
    port: u16,
    _process: Running,
}

impl Redis {
    /// Returns `None` if Redis is not installed.
    fn start(dir: &Path) -> Option<Redis> {
        if !is_installed("redis-server") || !is_installed("redis-cli") {
            return None;
        }
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        drop(listener);
        let process = Running::start(
            dir,
            &format!("redis-server --bind 127.0.0.1 --port {port} --save ''"),
        );
        process.wait_for("Ready to accept connections");
        run(
            dir,
            &format!("redis-cli -p {port} mset greeting hi visitor you"),
        );
        Some(Redis {
            port,
            _process: process,
        })
    }
}

fn is_installed(tool: &str) -> bool {
    let found = Command::new("sh")
        .args(["-c", &format!("command -v {tool}")])
        .output();
    found.is_ok_and(|output| output.status.success())
}

/// A background process that stops when dropped.
struct Running {
    child: Child,
}

impl Running {
    fn start(dir: &Path, command: &str) -> Running {
        let child = shell(dir, &format!("exec {command}"))
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("a shell");
        Running { child }
    }

    /// Reads its output up to a line with this text.
    fn wait_for(&self, text: &str) {
        let stdout = self.child.stdout.as_ref().expect("piped");
        let handle = std::os::fd::AsFd::as_fd(stdout)
            .try_clone_to_owned()
            .expect("a handle");
        let mut lines = BufReader::new(std::fs::File::from(handle)).lines();
        assert!(
            lines.any(|line| line.is_ok_and(|line| line.contains(text))),
            "it ended without saying {text:?}"
        );
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // SIGTERM lets `dev` stop its children.
        let pid = self.child.id().to_string();
        let _ = Command::new("kill").args(["-TERM", &pid]).status();
        let _ = self.child.wait();
    }
}
