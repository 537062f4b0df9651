//! Keys expire on time even if the wall clocks of real processes are wrong.
//!
//! Each node preloads a library that shifts its wall clock by an offset read from a file.

#![cfg(target_os = "linux")]

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    process::Command,
    time::{SystemTime, UNIX_EPOCH},
};

use harness::{Cluster, Plan, poll, text};
use resp::Value;
use tempfile::TempDir;

const HOUR: i64 = 3_600;

/// The source of the library. `AHEAD` names the file with the offset.
const SHIM: &str = r#"
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t which, struct timespec *now) {
    long failed = syscall(SYS_clock_gettime, which, now);
    char text[24] = {0};
    int file = which == CLOCK_REALTIME ? open(getenv("AHEAD"), O_RDONLY) : -1;
    if (file >= 0) {
        if (read(file, text, 23) > 0) now->tv_sec += atol(text);
        close(file);
    }
    return failed;
}
"#;

/// The wall clocks of nodes, which a test can set.
struct Clocks {
    directory: TempDir,
}

impl Clocks {
    fn new() -> Clocks {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let source = directory.path().join("clock.c");
        fs::write(&source, SHIM).expect("written");
        let built = Command::new("cc")
            .args(["-shared", "-fPIC", "-o"])
            .arg(directory.path().join("clock.so"))
            .arg(&source)
            .status();
        assert!(built.expect("the linker that Rust uses").success());
        Clocks { directory }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// A program that runs a node with a clock of its own.
    fn program(&self, node: usize) -> PathBuf {
        self.set(node, 0);
        let path = self.path(&format!("node-{node}.sh"));
        let script = format!(
            "#!/bin/sh\nAHEAD={} LD_PRELOAD={} exec {} \"$@\"\n",
            self.path(&node.to_string()).display(),
            self.path("clock.so").display(),
            harness::program().display()
        );
        fs::write(&path, script).expect("written");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("allowed");
        path
    }

    /// Sets a node's clock `ahead` seconds ahead.
    fn set(&self, node: usize, ahead: i64) {
        // Replace the file atomically, because the node may read it at any time.
        let new = self.path("new");
        fs::write(&new, ahead.to_string()).expect("written");
        fs::rename(new, self.path(&node.to_string())).expect("renamed");
    }
}

/// Returns the output of `quorate status`.
fn status(port: u16) -> String {
    let address = format!("127.0.0.1:{port}");
    let output = harness::quorate()
        .args(["status", "--cluster", &address])
        .output();
    String::from_utf8_lossy(&output.expect("it runs").stdout).into_owned()
}

fn unix_ms() -> u128 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.expect("after 1970").as_millis()
}

#[test]
fn a_jump_of_the_only_clock_neither_ends_times_to_live_nor_stops_them() {
    let clocks = Clocks::new();
    let mut plan = Plan::of(1);
    plan.program = Some(clocks.program(1));
    let cluster = Cluster::start(&plan);
    let node = &cluster.nodes[0];
    let ask = |command: &[&str]| text(&node.ask(command));
    assert_eq!(ask(&["SET", "long", "it lasts", "EX", "1800"]), "OK");
    clocks.set(1, HOUR);
    poll("the node's clock has jumped", || {
        let shown_ms: u128 = ask(&["INFO", "server"])
            .lines()
            .find_map(|line| line.strip_prefix("server_time_usec:"))
            .and_then(|us| us.parse().ok())?;
        (shown_ms / 1_000 > unix_ms() + 1_800_000).then_some(())
    });
    assert_eq!(ask(&["SET", "during", "the jump"]), "OK");
    assert_eq!(ask(&["GET", "long"]), "it lasts");
    clocks.set(1, 0);
    assert_eq!(ask(&["SET", "lock", "mine", "PX", "200"]), "OK");
    poll("a lock of 200 ms ends", || {
        (node.ask(&["EXISTS", "lock"]) == Value::Integer(0)).then_some(())
    });
}

#[test]
fn one_wrong_clock_of_three_is_named_and_decides_nothing() {
    let clocks = Clocks::new();
    let mut cluster = Cluster::of_three();
    for (id, node) in (1..).zip(&mut cluster.nodes) {
        node.kill();
        node.set_program(&clocks.program(id));
        node.start();
    }
    let leader = cluster.leader();
    let ask = |command: &[&str]| text(&cluster.nodes[leader - 1].ask(command));
    clocks.set(leader, HOUR);
    let name = format!("ALARM: the clock of node {leader} is");
    let port = cluster.nodes[leader % 3].port;
    poll("its clock is named", || {
        status(port).contains(&name).then_some(())
    });
    let at = |ms: u128| (unix_ms() + ms).to_string();
    assert_eq!(
        ask(&["SET", "later", "not yet", "PXAT", &at(1_800_000)]),
        "OK"
    );
    assert_eq!(
        ask(&["SET", "soon", "for a moment", "PXAT", &at(200)]),
        "OK"
    );
    poll("a key with an absolute expiry expires", || {
        let reply = cluster.node(leader).ask(&["EXISTS", "soon"]);
        (reply == Value::Integer(0)).then_some(())
    });
    assert_eq!(ask(&["GET", "later"]), "not yet");
    clocks.set(leader, 0);
    poll("it is right again", || {
        (!status(port).contains("the clock of node")).then_some(())
    });
}
