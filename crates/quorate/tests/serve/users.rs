//! Tests user files, password resets and users in backups.

use std::{fs, path::Path};

use super::{contents, free_port, serve, stop};
use harness::{Running, output, quorate, wait_until};

/// Runs `quorate cli` over the node's Unix socket, and returns its output.
fn cli(directory: &Path, line: &str) -> String {
    let run = output(
        quorate()
            .current_dir(directory)
            .args(["cli", "-s", "socket"])
            .args(line.split(' ')),
    );
    run.stdout + &run.stderr
}

fn await_reply(directory: &Path, line: &str, reply: &str) {
    wait_until(line, || cli(directory, line) == reply);
}

fn start(directory: &Path, port: u16, flags: &[&str]) -> Running {
    Running::start(serve(directory, port, flags).args(["--unixsocket", "socket"]))
}

#[test]
fn users_follow_their_file_and_the_owner_gets_back_in() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port) = (directory.path(), free_port());
    let write = |name: &str, text: &str| fs::write(here.join(name), text).expect("written");
    let flags = ["--acl-file", "users.acl"];
    write("users.acl", "user default off\nuser ann +nope\n");
    let refused = output(&mut serve(here, port, &flags));
    assert!(
        refused.code == 2 && refused.stderr.contains("users.acl: line 2, rule 1"),
        "{refused:?}"
    );

    write("users.acl", "user default off\nuser ann on >hunter1 +acl\n");
    let mut node = start(here, port, &flags);
    await_reply(here, "--user ann -a hunter1 acl whoami", "ann\n");
    assert!(cli(here, "ping").starts_with("NOAUTH"));
    write("users.acl", "nonsense");
    assert!(cli(here, "--user ann -a hunter1 acl load").contains("line 1 must begin"));
    write("users.acl", "u\0s\0e\0r\0");
    assert!(cli(here, "--user ann -a hunter1 acl load").contains("is in UTF-16"));
    write("users.acl", "\u{feff}user ann on +acl +ping >hunter1\r\n");
    assert_eq!(cli(here, "--user ann -a hunter1 acl load"), "OK\n");
    assert_eq!(cli(here, "--user ann -a hunter1 ping"), "PONG\n");
    write("users.acl", "user ann on >hunter2 +ping\n");
    await_reply(here, "--user ann -a hunter2 ping", "PONG\n");
    node.wait_for("no user may run ACL SETUSER");

    write("quorate-data/RESET-PASSWORD", "\u{feff}hunter3\r\n");
    node.wait_for("the default user was reset");
    assert!(cli(here, "-a hunter3 acl setuser bob hunter4").contains("Syntax error"));
    for line in [
        "acl setuser bob >hunter4",
        "save",
        "config set requirepass hunter5",
    ] {
        assert_eq!(cli(here, &format!("-a hunter3 {line}")), "OK\n");
    }
    assert!(!node.lines().concat().contains("hunter"));
    stop(node);
    for (path, bytes) in contents(&here.join("quorate-data")) {
        assert!(
            !String::from_utf8_lossy(&bytes).contains("hunter"),
            "{}",
            path.display()
        );
    }
}

#[test]
fn the_documented_users_can_do_their_work_and_a_restore_may_leave_them_out() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port) = (directory.path(), free_port());
    let tool = |line: &str| {
        let run = output(quorate().current_dir(here).args(line.split(' ')));
        assert_eq!(run.code, 0, "{line}: {run:?}");
    };
    fs::write(here.join("password"), "first\n").expect("written");
    let node = start(here, port, &["--requirepass-file", "password"]);
    await_reply(here, "-a first dbsize", "0\n");
    fs::write(here.join("password"), "root\n").expect("written");
    await_reply(here, "-a root dbsize", "0\n");
    let page = include_str!("../../../../docs/operating/users.md");
    for user in page.lines().filter_map(|line| line.strip_prefix("user ")) {
        assert_eq!(
            cli(here, &format!("-a root acl setuser {user} >root")),
            "OK\n"
        );
    }
    assert_eq!(cli(here, "--user shop -a root set shop:k v"), "OK\n");
    assert_eq!(cli(here, "--user reader -a root get shop:k"), "v\n");
    tool(&format!(
        "status --cluster 127.0.0.1:{port} --user monitoring -a root"
    ));
    tool(&format!(
        "backup saved --cluster 127.0.0.1:{port} --user backup -a root"
    ));
    stop(node);

    tool("restore saved --data-dir with");
    let node = start(here, port, &["--data-dir", "with"]);
    await_reply(here, "--user reader -a root get shop:k", "v\n");
    assert!(cli(here, "ping").starts_with("NOAUTH"));
    stop(node);
    tool("restore saved --data-dir without --without-users");
    let _node = start(here, port, &["--data-dir", "without"]);
    await_reply(here, "get shop:k", "v\n");
    assert_eq!(
        cli(here, "acl list"),
        "user default on nopass ~* &* +@all\n"
    );
}

#[test]
fn a_needless_password_is_a_warning_and_an_empty_one_is_none() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let _node = start(here, free_port(), &[]);
    await_reply(here, "ping", "PONG\n");
    // The two spaces enclose an empty password.
    assert_eq!(cli(here, "-a  ping"), "PONG\n");
    assert!(cli(here, "-a x ping").starts_with("PONG\nquorate: warning: "));
    for line in ["--user ann -a x ping", "--user ann -a  ping"] {
        assert!(
            cli(here, line).contains("refused AUTH: WRONGPASS"),
            "{line}"
        );
    }
}
