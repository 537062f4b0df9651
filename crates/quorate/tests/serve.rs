//! Startup refusals and shutdown of `quorate serve`.

mod by_hand;
mod first_start;
mod new_users;
mod tools;
mod users;

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::fs::PermissionsExt as _,
    os::unix::net::{UnixDatagram, UnixStream},
    path::Path,
    process::Command,
};

use harness::{Output, Running, output, quorate, wait_until};

fn free_port() -> u16 {
    harness::free_ports(1)[0]
}

fn serve(directory: &Path, port: u16, flags: &[&str]) -> Command {
    let mut command = quorate();
    command
        .current_dir(directory)
        .args(["serve", "--bind", &format!("127.0.0.1:{port}")])
        .args(flags);
    command
}

/// Returns true if the node serves reads.
fn is_serving(port: u16) -> bool {
    let Ok(mut stream) = TcpStream::connect(("127.0.0.1", port)) else {
        return false;
    };
    let mut reply = [0; 5];
    stream.write_all(b"GET k\r\n").is_ok()
        && stream.read_exact(&mut reply).is_ok()
        && reply == *b"$-1\r\n"
}

fn start(directory: &Path, port: u16) -> Running {
    let node = Running::start(&mut serve(directory, port, &[]));
    wait_until("the node serves", || is_serving(port));
    node
}

fn stop(mut node: Running) {
    harness::signal(node.child.id(), harness::Signal::TERM);
    assert_eq!(node.wait(), 0, "{:#?}", node.lines());
}

/// Every file below a directory with its bytes.
fn contents(directory: &Path) -> BTreeMap<std::path::PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory).expect("a directory").flatten() {
        let path = entry.path();
        if path.is_dir() {
            files.extend(contents(&path));
        } else {
            files.insert(path.clone(), std::fs::read(&path).expect("readable"));
        }
    }
    files
}

/// Asserts a one-line refusal with this prefix.
fn assert_refused(run: &Output, beginning: &str) {
    assert_eq!((run.code, run.stdout.as_str()), (2, ""), "{run:?}");
    assert_eq!(run.stderr.lines().count(), 1, "{run:?}");
    assert!(run.stderr.starts_with(beginning), "{run:?}");
}

#[test]
fn a_port_in_use_is_refused_and_nothing_is_created() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("bound").port();
    let run = output(&mut serve(directory.path(), port, &[]));
    assert_refused(
        &run,
        &format!("quorate: cannot listen on 127.0.0.1:{port} (bind): "),
    );
    assert!(contents(directory.path()).is_empty());
}

#[test]
fn a_check_names_a_mistake_and_starts_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let port = free_port();
    let check = |flags: &[&str]| output(serve(directory.path(), port, flags).arg("--check"));
    let good = check(&[]);
    assert_eq!(good.code, 0, "{good:?}");
    assert_eq!(good.stdout, "the configuration is good\n");
    assert!(contents(directory.path()).is_empty());
    assert_refused(
        &check(&["--tls-cert", "absent.pem", "--tls-key", "absent.pem"]),
        "quorate: tls-cert: absent.pem: ",
    );
    let taken = TcpListener::bind(("127.0.0.1", port)).expect("free until now");
    assert_refused(&check(&[]), "quorate: cannot listen on ");
    drop(taken);
}

#[test]
fn a_check_accepts_an_interrupted_join_that_the_start_would_finish() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [peer, member] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    server::begin_charter(directory.path(), &peer).expect("written");
    let flags = [
        "--check",
        "--data-dir=.",
        "--peer-bind",
        &peer,
        "--join",
        &member,
    ];
    let check = |flags| output(&mut serve(directory.path(), free_port(), flags));
    let run = check(&flags[..]);
    assert_eq!(run.code, 0, "{run:?}");
    assert_eq!(check(&flags[..4]).code, 2);
}

#[test]
fn a_check_accepts_an_audit_log_in_the_data_directory_that_the_start_would_create() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    for (log, code) in [("data/audit", 0), ("./data/audit", 0), ("other/audit", 2)] {
        let flags = ["--check", "--data-dir=./data", "--audit-log", log];
        let run = output(&mut serve(directory.path(), free_port(), &flags));
        assert_eq!(run.code, code, "{log}: {run:?}");
    }
}

#[test]
fn a_check_and_a_start_refuse_the_same_paths_in_the_same_words() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let taken = directory.path().join("taken");
    let mut node = serve(directory.path(), free_port(), &["--spill-dir", "taken"]);
    let mut node = Running::start(&mut node);
    node.wait_for("started");
    assert!(taken.is_dir());
    for flags in [
        ["--data-dir=new", "--spill-dir=/dev/null/spill"],
        ["--data-dir=new", "--spill-dir=taken"],
        ["--data-dir=new", "--audit-log=taken"],
        ["--data-dir=new", "--audit-log=absent/audit"],
        ["--data-dir=/dev/null/data", "--audit-log=-"],
    ] {
        let command = || serve(directory.path(), free_port(), &flags);
        let (check, start) = (output(command().arg("--check")), output(&mut command()));
        assert_refused(&check, "quorate: cannot ");
        assert!(start.code != 0 && start.stderr == check.stderr, "{start:?}");
        assert!(!directory.path().join("new").exists(), "{flags:?}");
    }
}

#[test]
fn a_check_names_all_mistakes_at_once() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let flags = "--check --tick 5s --max-clients 0 --max-batch-size 1gb --tls-cert no --tls-key no";
    for (more, count) in [("", 4), (" --log-level loud", 5)] {
        let flags = format!("{flags}{more}");
        let flags: Vec<&str> = flags.split(' ').collect();
        let run = output(&mut serve(directory.path(), 0, &flags));
        assert_eq!(
            (run.code, run.stderr.lines().count()),
            (2, count),
            "{run:?}"
        );
    }
}

#[test]
fn a_check_skips_the_ports_only_while_its_node_runs() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let port = free_port();
    let check = |port| output(&mut serve(directory.path(), port, &["--check"]));
    let node = start(directory.path(), port);
    let run = check(port);
    assert!(run.code == 0 && run.stderr.contains("not tried"), "{run:?}");
    stop(node);
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("bound").port();
    assert_refused(&check(port), "quorate: cannot listen on ");
}

#[test]
fn a_directory_in_use_by_another_process_is_refused() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = start(directory.path(), free_port());
    let run = output(&mut serve(directory.path(), free_port(), &[]));
    assert_refused(&run, "quorate: quorate-data: in use by another process");
    stop(node);
}

#[test]
fn a_directory_of_another_cluster_or_node_is_refused_and_not_touched() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    stop(start(directory.path(), free_port()));
    let before = contents(directory.path());
    let other_cluster = output(&mut serve(
        directory.path(),
        free_port(),
        &["--cluster-name", "other"],
    ));
    assert_refused(&other_cluster, "quorate: quorate-data: belongs to cluster ");
    let other_node = output(&mut serve(
        directory.path(),
        free_port(),
        &["--node-id", "2"],
    ));
    assert_refused(&other_node, "quorate: quorate-data: belongs to node 1");
    assert!(before == contents(directory.path()), "nothing was touched");
    // A cluster of one may move to another address.
    stop(start(directory.path(), free_port()));
}

#[test]
fn a_stopped_node_leaves_a_log_that_verifies() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    stop(start(directory.path(), free_port()));
    let data = directory.path().join("quorate-data");
    let verify = output(quorate().args(["wal", "verify"]).arg(&data));
    assert_eq!(verify.code, 0, "{verify:?}");
    assert!(verify.stdout.ends_with("intact\n"), "{verify:?}");
    let dump = output(quorate().args(["wal", "dump"]).arg(&data));
    assert_eq!(dump.code, 0, "{dump:?}");
    assert!(dump.stdout.contains("# bootstrap"), "{dump:?}");
    let nowhere = output(
        quorate()
            .args(["wal", "verify"])
            .arg(directory.path().join("nowhere")),
    );
    assert_refused(&nowhere, "quorate: ");
}

#[test]
fn the_service_manager_hears_of_start_and_stop_and_a_hangup_ends_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let ear = directory.path().join("notify");
    let socket = UnixDatagram::bind(&ear).expect("bound");
    socket
        .set_read_timeout(Some(harness::PATIENCE))
        .expect("set");
    let hear = |word: &str| {
        let mut buffer = [0; 4_096];
        loop {
            let length = socket
                .recv(&mut buffer)
                .expect("a notification before the timeout");
            let heard = String::from_utf8_lossy(&buffer[..length]).into_owned();
            if heard.contains(word) {
                return;
            }
        }
    };
    let port = free_port();
    let mut command = serve(directory.path(), port, &[]);
    let node = Running::start(command.env("NOTIFY_SOCKET", &ear));
    hear("EXTEND_TIMEOUT_USEC=60000000\nSTATUS=reading");
    hear("READY=1");
    wait_until("the node serves", || is_serving(port));
    harness::signal(node.child.id(), harness::Signal::HUP);
    let lines = || node.lines().join("\n");
    wait_until("the node logs SIGHUP", || lines().contains("SIGHUP"));
    assert!(is_serving(port));
    stop(node);
    hear("STOPPING=1\nEXTEND_TIMEOUT_USEC=");
}

#[test]
fn clients_of_the_machine_may_use_a_unix_socket() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("quorate.sock");
    let flags = ["--unixsocket", "quorate.sock", "--unixsocketperm", "700"];
    let port = free_port();
    let node = Running::start(&mut serve(directory.path(), port, &flags));
    wait_until("the node serves", || is_serving(port));
    let mut client = UnixStream::connect(&path).expect("connected");
    client
        .write_all(b"SET k v\r\nCLIENT LIST\r\n")
        .expect("written");
    let mut replies = BufReader::new(client);
    let mut line = String::new();
    replies.read_line(&mut line).expect("a reply");
    assert_eq!(line, "+OK\r\n");
    for _ in 0..2 {
        line.clear();
        replies.read_line(&mut line).expect("a reply");
    }
    assert!(line.contains(" addr=quorate.sock:0 "), "{line}");
    stop(node);
    assert!(!path.exists());
}

fn ask(port: u16, command: &[&str]) -> String {
    let address = format!("127.0.0.1:{port}");
    let run = output(quorate().args(["cli", "--cluster", &address]).args(command));
    run.stdout + &run.stderr
}

#[test]
fn a_check_names_each_mistake_with_its_line() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(
        directory.path().join("q.toml"),
        "tick = 5\nbnid = 1\nlog-level = 'loud'\n",
    )
    .expect("written");
    let run = output(&mut serve(
        directory.path(),
        0,
        &["--config", "q.toml", "--check"],
    ));
    assert_eq!((run.code, run.stderr.lines().count()), (2, 3), "{run:?}");
    for (number, line) in (1..).zip(run.stderr.lines()) {
        assert!(
            line.starts_with(&format!("quorate: q.toml:{number}: ")),
            "{line}"
        );
    }
}

#[test]
fn a_start_that_may_succeed_later_can_have_its_own_exit_code() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let flags = [
        "--tls-cert",
        "c.pem",
        "--tls-key",
        "c.pem",
        "--retry-exit-code",
        "75",
    ];
    let code = |flags: &[&str]| output(&mut serve(directory.path(), 0, flags)).code;
    assert_eq!((code(&flags[..4]), code(&flags)), (2, 75));
    std::fs::write(directory.path().join("c.pem"), "no certificate").expect("written");
    assert_eq!(code(&flags), 2);
}

#[test]
fn data_files_are_for_their_owner_only_also_those_of_an_earlier_release() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    for _ in 0..2 {
        let port = free_port();
        let node = start(directory.path(), port);
        assert_eq!(ask(port, &["save"]), "OK\n");
        stop(node);
        for path in contents(directory.path()).into_keys() {
            let mode = path.metadata().expect("a file").permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{path:?}");
            if !path.iter().any(|part| part == "reserve") {
                std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o644))
                    .expect("ours");
            }
        }
    }
}

#[test]
fn a_directory_of_another_owner_is_refused_with_the_command_that_helps() {
    use std::os::unix::process::CommandExt as _;
    if harness::lacks(harness::Need::Root) {
        return;
    }
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).expect("ours");
    // The other user may not reach the build directory.
    let copy = Command::new("install")
        .arg(env!("CARGO_BIN_EXE_quorate"))
        .arg(path)
        .status();
    assert!(copy.expect("install runs").success());
    let mut command = Command::new(path.join("quorate"));
    command.args(["serve", "--bind", "127.0.0.1:0", "--data-dir", "."]);
    assert_refused(
        &output(command.current_dir(path).uid(65534).gid(65534)),
        "quorate: cannot use the data directory: . belongs to user 0, and this process of user 65534 is \
         denied access; run `chown -R 65534:65534 .`",
    );
}

#[test]
fn help_that_cannot_be_written_is_a_failure() {
    for words in ["--help", "--version", "serve -h", "help status"] {
        let line = format!("exec \"$0\" {words} >/dev/full");
        let run = output(Command::new("sh").args(["-c", &line, env!("CARGO_BIN_EXE_quorate")]));
        assert_eq!(run.code, 1, "{words}: {run:?}");
        assert!(run.stderr.contains("cannot write the output"), "{run:?}");
    }
}

#[test]
fn a_node_serves_although_its_own_log_has_no_space() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let port = free_port();
    let mut shell = Command::new("sh");
    shell.args([
        "-c",
        "exec \"$0\" serve --bind $1 2>/dev/full",
        env!("CARGO_BIN_EXE_quorate"),
    ]);
    let node = Running::start(
        shell
            .arg(format!("127.0.0.1:{port}"))
            .current_dir(directory.path()),
    );
    wait_until("the node serves", || is_serving(port));
    stop(node);
}

#[test]
fn sighup_takes_new_settings_names_those_that_need_a_restart_and_ignores_a_bad_file() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let write = |name, text| std::fs::write(directory.path().join(name), text).expect("written");
    write("q.toml", "log-level = 'warn'");
    let port = free_port();
    let flags = ["--config", "q.toml"];
    let mut node = Running::start(&mut serve(directory.path(), port, &flags));
    let process = rustix::process::Pid::from_child(&node.child);
    let hang_up =
        || rustix::process::kill_process(process, rustix::process::Signal::HUP).expect("our child");
    wait_until("the node serves", || is_serving(port));

    write("q.toml", "log-level = 'loud'");
    hang_up();
    node.wait_for("the old settings stay in force: q.toml:1");

    write("q.toml", "log-level = 'info'\ntick = '5ms'");
    hang_up();
    node.wait_for("tick has changed and needs a restart");
    node.wait_for("the settings were read again");
}

#[test]
fn a_byte_order_mark_stays_in_the_password_with_a_warning() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(directory.path().join("password"), "\u{feff}secret\n").expect("written");
    let port = free_port();
    let command = || serve(directory.path(), port, &["--requirepass-file", "password"]);
    let run = output(command().arg("--check"));
    assert!(
        run.code == 0 && run.stderr.contains("byte order mark"),
        "{run:?}"
    );
    let mut node = Running::start(&mut command());
    node.wait_for("byte order mark");
    node.wait_for("started");
    assert_eq!(ask(port, &["-a", "\u{feff}secret", "ping"]), "PONG\n");
}

#[test]
fn config_get_shows_the_settings_of_the_node() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let users = "user default on nopass ~* &* +@all\n";
    std::fs::write(directory.path().join("users"), users).expect("written");
    let flags = "--unixsocket q.sock --unixsocketperm 770 --protected-mode no --acl-file users \
                 --log-level warn --client-output-soft-limit 1MiB --redis-mode standalone";
    let (port, flags) = (free_port(), flags.split(' ').collect::<Vec<_>>());
    let _node = Running::start(&mut serve(directory.path(), port, &flags));
    let get = |name| ask(port, &["config", "get", name]);
    wait_until("the mode is in the log", || {
        get("redis-mode").contains("standalone")
    });
    let limits = "normal 0 1048576 60 slave 268435456 67108864 60 pubsub 67108864 1048576 60";
    for (name, value) in [
        ("unixsocket", "q.sock"),
        ("unixsocketperm", "770"),
        ("protected-mode", "no"),
        ("aclfile", "users"),
        ("loglevel", "warning"),
        ("cluster-enabled", "no"),
        ("tls-auth-clients", "no"),
        ("client-output-buffer-limit", limits),
    ] {
        assert_eq!(get(name), format!("{name}\n{value}\n"));
    }
}
