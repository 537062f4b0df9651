//! The tools on a member's machine, and the faults that only the status can show in time.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::PathBuf,
    process::{Command, Stdio},
};

use harness::{Cluster, Node, Output, Plan, S3, free_ports, output, poll, quorate, wait_until};

use crate::tls::Pki;

/// Writes the settings that the tools on a node's machine find, and returns their path.
fn settings_of(cluster: &Cluster, id: usize, more: &str) -> PathBuf {
    let (node, path) = (cluster.node(id), cluster.directory().join("quorate.toml"));
    let (port, data_dir) = (node.port, node.data_dir().display());
    let text = format!("bind = '127.0.0.1:{port}'\ndata-dir = '{data_dir}'\n{more}");
    fs::write(&path, text).expect("written");
    path
}

/// Returns the program as it runs on a node's machine, in a shell without variables for S3.
fn on_machine(cluster: &Cluster, id: usize, more: &str) -> Command {
    let mut command = quorate();
    for (name, _) in std::env::vars().filter(|it| it.0.starts_with("AWS_")) {
        command.env_remove(name);
    }
    command.env("AWS_EC2_METADATA_DISABLED", "true");
    command.env("QUORATE_CONFIG", settings_of(cluster, id, more));
    command.current_dir(cluster.directory());
    command
}

fn run_at(cluster: &Cluster, id: usize, line: &str) -> Output {
    output(on_machine(cluster, id, "").args(line.split(' ')))
}

fn status(node: &Node) -> Output {
    output(quorate().args(["status", "-p", &node.port.to_string()]))
}

fn await_known(node: &Node, count: usize) {
    wait_until("the node has stored the members", || {
        server::KnownMembers::read(node.data_dir()).is_some_and(|it| it.others.len() == count)
    });
}

#[test]
fn the_tools_use_another_member_unless_they_concern_the_local_node() {
    let mut cluster = Cluster::of_three();
    let id = cluster.join(1, &[]);
    cluster.await_ready(&[id]);
    await_known(cluster.node(id), 3);
    assert_eq!(run_at(&cluster, id, "cli set k v").stderr, "");
    let other = format!("127.0.0.1:{}", cluster.node(1).port);
    let mut save = on_machine(&cluster, id, "");
    let saved = output(save.arg("save").env("QUORATE_CLUSTER_ADDRESSES", other));
    assert!(
        saved.stdout.starts_with(&format!("node {id} ")),
        "{saved:?}"
    );

    cluster.node(id).freeze();
    assert_eq!(run_at(&cluster, id, "cli get k").stdout, "v\n");
    cluster.node_mut(id).kill();
    for line in [
        "status",
        "backup . --keep 7",
        "export k.rdb",
        "largest",
        "cli acl users",
    ] {
        let run = run_at(&cluster, id, line);
        let is_told = run
            .stderr
            .contains("the node of this machine does not answer");
        assert!(run.code == 0 && is_told, "{line}: {run:?}");
    }
    let named = format!("status -p {}", cluster.node(id).port);
    for line in [
        "status --wait caught-up --timeout 1ms",
        "status --wait ready --timeout 1ms",
        "cli ping",
        "cli shutdown",
        "save",
        &named,
    ] {
        assert_eq!(run_at(&cluster, id, line).code, 1, "{line}");
    }
    let removal = run_at(&cluster, id, &format!("remove-node {id}"));
    assert_eq!(removal.code, 0, "{removal:?}");
    assert_eq!(
        run_at(&cluster, id, "status --wait caught-up --timeout 1ms").code,
        1
    );

    // Another cluster has got the addresses.
    let path = cluster.node(id).data_dir().join("MEMBERS");
    fs::write(
        &path,
        format!("f{}", fs::read_to_string(&path).expect("read")),
    )
    .expect("written");
    assert_eq!(run_at(&cluster, id, "cli del k").code, 1);
    assert_eq!(run_at(&cluster, 1, "cli get k").stdout, "v\n");
}

#[test]
fn the_status_counts_the_voters_that_only_the_cluster_reaches() {
    let closed = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut cluster = Cluster::start(&Plan::of(3).set("advertise-client", &closed));
    let follower = cluster.others(cluster.leader())[0];
    let run = poll("the follower hears both others", || {
        Some(status(cluster.node(follower))).filter(|it| it.stdout.contains("3 of 3 voters"))
    });
    assert!(
        run.code == 0 && run.stdout.contains("this machine cannot reach nodes"),
        "{run:?}"
    );
    assert!(
        !run.stdout.contains("recover") && !run.stdout.contains("replace-node"),
        "{run:?}"
    );

    for id in cluster.others(follower) {
        cluster.node_mut(id).kill();
    }
    let run = status(cluster.node(follower));
    assert!(
        run.code == 1 && run.stdout.contains("Not serving, no quorum"),
        "{run:?}"
    );
}

#[test]
fn keys_come_back_by_the_settings_of_the_node_and_a_follower_tries_its_credentials() {
    let Some(s3) = S3::start() else { return };
    let address = s3.address("orders");
    let mut plan = Plan::of(3)
        .set("archive", &address)
        .set("archive-lag", "250ms");
    plan.variables = s3.variables();
    let mut cluster = Cluster::start(&plan);
    let lines = s3
        .variables()
        .into_iter()
        .map(|(name, value)| format!("{name}=\"{value}\"\n"));
    fs::write(
        cluster.directory().join("environment"),
        String::from_iter(lines),
    )
    .expect("written");
    let archive = format!("archive = '{address}'");
    let tool = |line: &str| output(on_machine(&cluster, 1, &archive).args(line.split(' ')));
    wait_until("the first snapshot", || tool("archive list").code == 0);
    tool("cli set k v");
    tool("cli flushall");
    let found = poll("the flush is archived", || {
        Some(tool("archive find --command flushall")).filter(|it| it.code == 0)
    });
    let position = found.stdout.split(' ').nth(1).expect("a position");
    let imported = tool(&format!("import --before {position} --match k --keep"));
    assert_eq!(
        (imported.code, &*tool("cli get k").stdout),
        (0, "v\n"),
        "{imported:?}"
    );
    let unset = run_at(&cluster, 1, "archive list");
    assert!(
        unset.code == 2 && unset.stderr.contains("has no setting `archive`"),
        "{unset:?}"
    );

    let id = cluster.others(cluster.leader())[0];
    let mut wrong = s3.variables();
    wrong.push(("AWS_SECRET_ACCESS_KEY".into(), "wrong".into()));
    let node = cluster.node_mut(id);
    node.kill();
    node.set_variables(&wrong);
    node.start();
    let warning = format!("WARNING: node {id} could not write the archive if it led");
    let run = poll("the warning", || {
        Some(status(node)).filter(|it| it.stdout.contains(&warning))
    });
    assert_eq!(run.stdout.matches("could not write").count(), 1, "{run:?}");
}

#[test]
fn the_status_names_a_peer_whose_certificate_is_not_allowed() {
    let directory = tempfile::tempdir().expect("a directory");
    let pki = Pki::new(directory.path(), "peer");
    let [ca, cert, key] = [&pki.ca, &pki.cert, &pki.key].map(|it| it.to_str().expect("a path"));
    let plan = Plan::of(3)
        .set("peer-tls-ca", ca)
        .set("peer-tls-cert", cert);
    let mut cluster = Cluster::start(&plan.set("peer-tls-key", key));
    assert!(!status(cluster.node(1)).stdout.contains("refuses the peer"));
    let node = cluster.node_mut(3);
    node.kill();
    node.set("peer-tls-allowed-names", "other.example");
    node.start();
    let warning = "node 3 refuses the peer at 127.0.0.1: the certificate has none of the names";
    wait_until("the warning", || status(node).stdout.contains(warning));
}

#[test]
fn only_the_journal_gets_priorities() {
    for (format, is_journal, beginnings) in [
        ("text", true, ["<4>2", "<6>2", "<3>quorate: "]),
        ("json", true, ["<4>{", "<6>{", "<3>quorate: "]),
        ("text", false, ["2", "2", "quorate: "]),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let (log, port) = (directory.path().join("log"), free_ports(1)[0]);
        let file = fs::File::create(&log).expect("created");
        let stream = file.metadata().expect("a file");
        let inode = stream.ino() + u64::from(!is_journal);
        let flags = format!(
            "serve --exit-with-parent --log-format={format} --bind=127.0.0.1:{port} \
             --archive=a --archive-keep=6m --audit-log=-"
        );
        let mut command = quorate();
        command.current_dir(directory.path()).args(flags.split(' '));
        command.env("JOURNAL_STREAM", format!("{}:{inode}", stream.dev()));
        command
            .stdout(file.try_clone().expect("a handle"))
            .stderr(file);
        let mut node = command
            .stdin(Stdio::piped())
            .spawn()
            .expect("the program runs");
        let line_with = |words: &str| {
            poll(words, || {
                let text = fs::read_to_string(&log).expect("read");
                text.lines().find(|it| it.contains(words)).map(String::from)
            })
        };
        line_with("ready");
        output(quorate().args(["cli", "-p", &port.to_string(), "flushall"]));
        assert!(line_with(r#""command":"flushall""#).starts_with('{'));
        // A second node fails beside the first.
        let mut second = command.spawn().expect("the program runs");
        let _input = second.stdin.take();
        assert!(!second.wait().expect("a child").success());
        for (words, beginning) in ["m means minutes", "started", "quorate: "]
            .iter()
            .zip(beginnings)
        {
            assert!(
                line_with(words).starts_with(beginning),
                "{}",
                line_with(words)
            );
        }
        node.wait().expect("the node stops when its input ends");
    }
}

/// Starts three nodes, each with its own copy of a file of users.
fn with_users(text: &str) -> (Cluster, tempfile::TempDir) {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |id: usize| directory.path().join(id.to_string()).display().to_string();
    (1..=3).for_each(|id| fs::write(path(id), text).expect("written"));
    let mut cluster = Cluster::start(&Plan::of(3).set("acl-file", &path(1)));
    for id in 2..=3 {
        let node = cluster.node_mut(id);
        node.kill();
        node.set("acl-file", &path(id));
        node.start();
        cluster.await_ready(&[id]);
    }
    (cluster, directory)
}

#[test]
fn a_password_that_the_manual_retires_stays_retired() {
    let line = "user app on >old ~* +get\n";
    let (mut cluster, files) = with_users(line);
    let works = |node: &Node, user, password: &str| {
        node.connect()
            .ask(&["AUTH", user, password])
            .expect("a reply")
            .as_error()
            .is_none()
    };
    wait_until("the first password", || {
        works(cluster.node(1), "app", "old")
    });
    let page = include_str!("../../../docs/operating/users.md");
    let steps = page
        .lines()
        .filter(|it| it.contains("quorate cli acl setuser app"));
    let script = String::from_iter(steps.map(|it| format!("{it}\n")));
    let script = script
        .replace("quorate ", "\"$0\" ")
        .replace(" cli ", " cli -p $1 ");
    let mut shell = Command::new("sh");
    shell.args(["-ec", &script]).arg(harness::program());
    let run = output(shell.arg(cluster.node(1).port.to_string()));
    let new = run
        .stdout
        .lines()
        .nth(1)
        .unwrap_or_else(|| panic!("{run:?}"));

    // A node is edited while it is down, and a machine joins with a copy that no node has applied.
    cluster.node_mut(2).kill();
    let edited = "user app on >old ~* +get +set\nuser reports on >secret\n";
    fs::write(files.path().join("2"), edited).expect("written");
    cluster.node_mut(2).start();
    wait_until("the edit", || works(cluster.node(1), "reports", "secret"));
    let copy = files.path().join("4");
    fs::write(&copy, format!("# A copy\n{line}")).expect("written");
    let id = cluster.join(1, &[("acl-file", copy.to_str().expect("a path"))]);
    wait_until("the new node has judged its file", || {
        cluster
            .node(id)
            .log()
            .contains("only later edits of it take effect")
    });
    fs::write(&copy, format!("{line}user late on >secret\n")).expect("written");
    wait_until("the later edit", || {
        works(cluster.node(1), "late", "secret")
    });

    let node = cluster.node(1);
    assert!(works(node, "app", new) && !works(node, "app", "old"));
    assert!(works(node, "reports", "secret"));
    assert_eq!(
        harness::text(&node.ask(&["ACL", "DRYRUN", "app", "SET", "k", "v"])),
        "OK"
    );
}
