//! The tools on a node's own machine, as a script uses them.

use std::{fs, io::Write, net::TcpStream, path::Path};

use harness::{Output, Running, output, quorate, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::{free_port, serve, stop};

fn run(directory: &Path, line: &str) -> Output {
    let mut command = quorate();
    command.current_dir(directory).args(line.split(' '));
    // Empty variables count as not set.
    command.envs([("QUORATE_CLUSTER_ADDRESSES", ""), ("REDISCLI_AUTH", "")]);
    output(command.env("QUORATE_CONFIG", "node.toml"))
}

/// Runs a tool with `--json`, and returns its last object.
fn result(directory: &Path, line: &str) -> Value {
    let run = run(directory, &format!("{line} --json"));
    assert_eq!(run.code, 0, "{line}: {run:?}");
    let objects = serde_json::Deserializer::from_str(&run.stdout).into_iter();
    let objects: Result<Vec<Value>, _> = objects.collect();
    objects.expect("only JSON").pop().expect("a result")
}

#[test]
fn tools_find_the_local_node_and_print_json() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port) = (directory.path(), free_port());
    let made = result(here, "cert --dir . --with-password");
    assert_eq!(made["nodes"][0]["kept"], false);
    let settings = format!(
        "bind = '127.0.0.1:{port}'\npeer-bind = '127.0.0.1:{}'\nrequirepass-file = 'password'\n\
         tls-cert = 'node.crt'\ntls-key = 'node.key'",
        free_port()
    );
    fs::write(here.join("node.toml"), settings).expect("written");
    let mut node = Running::start(&mut serve(here, port, &["--config", "node.toml"]));
    result(here, "status --wait ready");
    assert_eq!(run(here, "cli set k v").stdout, "OK\n");
    run(here, r"cli eval redis.log(redis.LOG_WARNING,'a\nb',7) 0");
    node.wait_for(r#"script: "a\nb 7""#);

    // A node that is named by its address does not get the local password.
    let named = |rest| run(here, &format!("cli -p {port} --cacert ca.crt {rest}"));
    assert_eq!(named("get k").code, 1);
    assert_eq!(named("--pass-file password get k").stdout, "v\n");
    assert_eq!(named("--pass-file missing get k").code, 2);

    let add = format!("add-node 127.0.0.1:{} --learner --no-wait", free_port());
    let added = result(here, &add);
    assert_eq!(
        [&added["voters"], &added["learners"]],
        [&json!([1]), &json!([2])]
    );
    assert_eq!(result(here, "remove-node 2")["learners"], json!([]));
    let backup = result(here, "backup copy");
    assert_eq!(backup, result(here, "backup verify copy"));
    let [first, second] = ["backup ."; 2].map(|line| result(here, line));
    assert_ne!(first["file"], second["file"]);
    stop(node);

    let restored = result(here, "restore copy --data-dir restored");
    assert_eq!(restored["index"], backup["index"]);
    assert_ne!(restored["cluster"], backup["cluster"]);
    let noted = run(here, "restore copy --data-dir spilling --spill yes").stderr;
    assert!(noted.contains("does not store --spill"), "{noted}");
    assert_eq!(result(here, "wal verify quorate-data")["intact"], true);
    assert!(result(here, "wal dump quorate-data")["text"].is_string());
    let recover = "recover --force-new-cluster --data-dir quorate-data --to new --yes";
    assert_eq!(result(here, recover)["node"], 1);
}

#[test]
fn the_sample_configuration_has_groups() {
    let sample = output(quorate().args(["generate", "config"])).stdout;
    let groups: Vec<&str> = sample.split("\n#### ").skip(1).collect();
    assert_eq!(groups.len(), 12);
    assert!(groups[2].starts_with("TLS") && groups[2].contains("# peer-tls-ca ="));
}

#[test]
fn the_program_and_its_node_name_the_release_and_the_commit() {
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("BUILD_COMMIT"));
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port, admin) = (directory.path(), free_port(), free_port());
    let settings = format!("bind = '127.0.0.1:{port}'\nadmin-bind = '127.0.0.1:{admin}'\n");
    fs::write(here.join("node.toml"), settings).expect("written");
    for line in ["--version", "cli --version"] {
        let expected = format!("quorate {version} (commit {commit})\n");
        assert_eq!(run(here, line).stdout, expected);
    }
    let node = Running::start(&mut serve(here, port, &["--config", "node.toml"]));
    result(here, "status --wait ready");
    let info = run(here, "cli info server").stdout;
    for field in [
        format!("quorate_version:{version}"),
        format!("quorate_commit:{commit}"),
    ] {
        assert!(info.lines().any(|line| line == field), "{info}");
    }
    let series = format!("quorate_build_info{{version=\"{version}\",commit=\"{commit}\"}} 1");
    wait_until(&series, || metrics(admin).contains(&series));
    stop(node);
}

#[test]
fn a_reload_turns_scrubbing_on() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port, admin) = (directory.path(), free_port(), free_port());
    let settings = format!("bind = '127.0.0.1:{port}'\nadmin-bind = '127.0.0.1:{admin}'\n");
    let write = |rate| {
        let text = format!("{settings}scrub-bytes-per-second = '{rate}'");
        fs::write(here.join("node.toml"), text).expect("written");
    };
    let count_idle_scrubs = || {
        let metrics = metrics(admin);
        let counters = metrics.lines().filter(|line| line.contains("_scrubbed_"));
        counters.filter(|line| line.ends_with(" 0")).count()
    };
    write("0");
    let node = Running::start(&mut serve(here, port, &["--config", "node.toml"]));
    result(here, "status --wait ready");
    for line in ["cli set k v", "cli save"] {
        assert_eq!(run(here, line).stdout, "OK\n");
    }
    wait_until("both counters are published", || count_idle_scrubs() == 2);
    write("64MiB");
    kill_process(Pid::from_child(&node.child), Signal::HUP).expect("our child");
    wait_until("the log and the snapshot are read", || {
        count_idle_scrubs() == 0
    });
}

#[test]
fn failed_reloads_and_snapshots_are_problems_until_they_succeed() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port, admin) = (directory.path(), free_port(), free_port());
    let write = |name: &str, text: &str| fs::write(here.join(name), text).expect("written");
    let settings = format!(
        "bind = '127.0.0.1:{port}'\nadmin-bind = '127.0.0.1:{admin}'\nacl-file = 'users'\n\
         requirepass-file = 'password'\ntls-cert = 'node.crt'\ntls-key = 'node.key'"
    );
    result(here, "cert --dir .");
    write("node.toml", &settings);
    write("users", "user ann on\n");
    write("password", "secret\n");
    let node = Running::start(&mut serve(here, port, &["--config", "node.toml"]));
    // Files of users need no signal. With one, their mistakes would also fail the settings.
    let reload = |kind: &str| {
        if kind != "users" {
            kill_process(Pid::from_child(&node.child), Signal::HUP).expect("our child");
        }
    };
    let login = format!("--cluster 127.0.0.1:{port} --cacert ca.crt -a secret");
    let tool =
        |name: &str, rest: &str| run(here, format!("{name} {login} {rest}").trim_end()).stdout;
    let await_problems = |count: usize, part: &str| {
        wait_until(part, || {
            let status = tool("status", "");
            status.contains(part) && status.matches("WARNING").count() == count
        });
    };
    wait_until("the node serves", || tool("cli", "set k v") == "OK\n");

    let snapshots = here.join("quorate-data/snapshots");
    fs::rename(&snapshots, here.join("aside")).expect("moved");
    fs::write(&snapshots, "").expect("written");
    assert!(tool("cli", "save").starts_with("ERR"));
    await_problems(1, "the last snapshot of node 1 failed");
    fs::remove_file(&snapshots).expect("removed");
    fs::rename(here.join("aside"), &snapshots).expect("moved");
    assert_eq!(tool("cli", "save"), "OK\n");

    for (name, kind) in [
        ("node.key", "certificates"),
        ("node.toml", "settings"),
        ("users", "users"),
        ("password", "users"),
    ] {
        let good = fs::read_to_string(here.join(name)).expect("read");
        write(name, "\nuser x +nope");
        reload(kind);
        await_problems(1, &format!("node 1 cannot use its new {kind}"));
        let series = format!("quorate_reload_failed{{kind=\"{kind}\"}} 1");
        wait_until(&series, || metrics(admin).contains(&series));
        write(name, &good);
        reload(kind);
        await_problems(0, "Serving");
    }
}

fn metrics(admin: u16) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", admin)).expect("the admin port");
    stream
        .write_all(b"GET /metrics HTTP/1.0\r\n\r\n")
        .expect("sent");
    std::io::read_to_string(stream).expect("text")
}
