//! `quorate shard-check` beside the clients of real nodes.

use harness::{Cluster, Connection, Plan, Running, Signal, output, poll, quorate, signal};
use serde_json::{Value, json};

fn start(cluster: &Cluster, flags: &[&str]) -> Running {
    let address = format!("127.0.0.1:{}", cluster.node(1).port);
    let mut command = quorate();
    command.args(["shard-check", "--for", "1h", "--cluster", &address]);
    let mut check = Running::start(command.args(flags));
    check.wait_for("watching the commands");
    check
}

/// Presses Ctrl-C, and returns the exit code.
fn interrupt(check: &mut Running) -> i32 {
    signal(check.child.id(), Signal::INT);
    check.wait()
}

fn send(client: &mut Connection, commands: &str) {
    for command in commands.split("; ") {
        let reply = client.call(&Vec::from_iter(command.split(' ')));
        assert_eq!(reply.as_error(), None, "{command}");
    }
}

/// Returns "count reason client database subject: example" for each finding.
fn findings(report: &Value) -> Vec<String> {
    let findings = report["findings"].as_array().expect("a list").iter();
    let line = |it: &Value| {
        let [reason, client, subject, example] = ["reason", "client", "subject", "example"]
            .map(|name| it[name].as_str().expect("a text"));
        let (count, database) = (&it["count"], &it["database"]);
        format!("{count} {reason} {client} {database} {subject}: {example}")
    };
    findings.map(line).collect()
}

#[test]
fn the_check_tells_who_would_cross_shards_and_still_succeeds() {
    let cluster = Cluster::start(&Plan::of(1));
    let [mut web, mut jobs] = [1, 1].map(|id| cluster.node(id).connect());
    send(
        &mut web,
        "ACL SETUSER ann on >word ~* +@all; AUTH ann word; CLIENT SETNAME web",
    );
    send(&mut web, "CLIENT SETINFO LIB-NAME redis-py");
    let [mut check, mut text] = [&["--json"][..], &[]].map(|flags| start(&cluster, flags));

    send(
        &mut web,
        "MSET page:1 secret page:2 secret; MGET page:1 page:2; GET a; GET b",
    );
    send(&mut web, "MULTI; SET a 1; PING; INCR user:17:visits; EXEC");
    send(
        &mut web,
        "RENAME a session:9f8e7d6c5b4a; MOVE page:2 1; SORT l BY w*",
    );
    send(
        &mut jobs,
        "CLIENT SETINFO LIB-NAME bull; WATCH w; MULTI; SET a 1; SET b 1; EXEC",
    );
    send(
        &mut jobs,
        "MULTI; INCR {t}a; INCR {t}b; EXEC; SELECT 1; MSET a 1 b 2; SELECT 0",
    );
    let script = "return(redis.call('get',ARGV[1]))";
    send(
        &mut jobs,
        &format!("MULTI; INCR n; EVAL {script} 0 job:7; EXEC; EVAL {script} 2 a b job:8"),
    );
    send(&mut jobs, &format!("GET a; EVAL {script} 1 a job:9"));

    assert_eq!([&mut check, &mut text].map(interrupt), [0, 0]);
    let line = check.wait_for("\"findings\"");
    assert!(!line.contains("secret") && !line.contains("9f8e"), "{line}");
    let report: Value = serde_json::from_str(&line).expect("JSON");
    let digest = harness::text(&web.call(&["SCRIPT", "LOAD", script]));
    let (web, jobs) = ("127.0.0.1 (web) 0", "127.0.0.1 (bull) 0");
    assert_eq!(
        findings(&report),
        [
            format!("1 cross-slot {jobs} script {digest}: EVAL a b"),
            format!("1 cross-slot {jobs} transaction with WATCH and SET: WATCH w; SET a"),
            format!("1 cross-slot {web} RENAME: RENAME a session:*"),
            format!("2 undeclared-key {jobs} script {digest}: EVAL, which calls GET job:7"),
            format!("1 two-databases {web} MOVE: MOVE page:2"),
            format!("1 sort-pattern {web} SORT: SORT l"),
            format!("1 splittable {web} MSET: MSET page:1 page:2"),
            format!("1 splittable {web} transaction with SET and INCR: SET a; INCR user:17:visits"),
            format!("1 gathered {web} MGET: MGET page:1 page:2"),
        ]
    );
    let totals =
        ["fit", "refused", "commands", "crossing", "crossing_percent"].map(|name| &report[name]);
    assert_eq!(json!(totals), json!([true, 0, 20, 13, 65.0]));
    assert_eq!(report["findings"][7]["prefixes"], json!(["a*", "user:*"]));
    let sender = json!({
        "client": "127.0.0.1 (web)", "library": "redis-py", "user": "ann", "crossing": 6, "crossing_percent": 30.0
    });
    assert_eq!(report["senders"][1], sender);
    for part in [
        "keys: page:*",
        "set split-commands",
        "30.0 %  127.0.0.1 (web), library redis-py, user ann",
        "65.0 % of the commands with keys can cross shards",
        "would serve all these commands",
    ] {
        text.wait_for(part);
    }
}

#[test]
fn the_check_names_the_pipelines_that_would_borrow() {
    let cluster = Cluster::start(&Plan::of(1));
    let mut client = cluster.node(1).connect();
    for (order, expected) in [("full", &["pipeline with SET"][..]), ("slots", &[])] {
        send(&mut client, &format!("CONFIG SET pipeline-order {order}"));
        let mut check = start(&cluster, &["--json"]);
        for template in ["GET feed:#", "SET page:# x", "LPUSH {queue}# job"] {
            let lines = (0..100).map(|at| template.replace('#', &at.to_string()) + "\r\n");
            let text = String::from_iter(lines);
            client.send(text.as_bytes()).expect("a connection");
            for _ in 0..100 {
                assert_eq!(client.receive().expect("a reply").as_error(), None);
            }
        }
        assert_eq!(interrupt(&mut check), 0);
        let report: Value = serde_json::from_str(&check.wait_for("\"findings\"")).expect("JSON");
        let findings = report["findings"].as_array().expect("a list").iter();
        assert_eq!(Vec::from_iter(findings.map(|it| &it["subject"])), expected);
    }
}

#[test]
fn the_check_follows_split_commands() {
    let cluster = Cluster::start(&Plan::of(1));
    let mut client = cluster.node(1).connect();
    for (setting, expected) in [
        ("no", ["cross-slot", "splittable", "splittable", "gathered"]),
        (
            "outside-multi",
            ["cross-slot", "splittable", "gathered", "split"],
        ),
        ("yes", ["cross-slot", "split", "split", "split"]),
    ] {
        send(&mut client, &format!("CONFIG SET split-commands {setting}"));
        let mut check = start(&cluster, &["--json"]);
        send(
            &mut client,
            "DEL a b; MULTI; INCR a; INCR b; EXEC; MULTI; GET a; GET b; EXEC",
        );
        send(&mut client, "MULTI; DECR a; DECR b; PUBLISH news 1; EXEC");
        assert_eq!(interrupt(&mut check), 0);
        let report: Value = serde_json::from_str(&check.wait_for("\"findings\"")).expect("JSON");
        let findings = findings(&report);
        let reasons = Vec::from_iter(findings.iter().filter_map(|it| it.split(' ').nth(1)));
        assert_eq!(reasons, expected, "{findings:?}");
    }
}

#[test]
fn the_check_finds_a_refusal_behind_a_crossing() {
    let cluster = Cluster::start(&Plan::of(1));
    let (mut client, mut check) = (cluster.node(1).connect(), start(&cluster, &["--json"]));
    let scripts = [
        "return{redis.call('keys','*'),redis.call('randomkey'),redis.call('flushdb')}",
        "return{redis.call('select',0),redis.call('get','c')}",
    ];
    send(
        &mut client,
        "MULTI; SET a 1; SET b 1; DBSIZE; FLUSHDB; EXEC; SWAPDB 0 1; SWAPDB 1 2",
    );
    send(
        &mut client,
        &format!("EVAL {} 2 a b; SELECT 1; EVAL {} 0", scripts[0], scripts[1]),
    );

    assert_eq!(interrupt(&mut check), 1);
    let report: Value = serde_json::from_str(&check.wait_for("\"findings\"")).expect("JSON");
    let [keys, select] = scripts.map(|it| harness::text(&client.call(&["SCRIPT", "LOAD", it])));
    assert_eq!(
        findings(&report),
        [
            format!("1 whole-keyspace 127.0.0.1 0 script {keys}: EVAL a b, which calls FLUSHDB"),
            "1 whole-keyspace 127.0.0.1 0 transaction with FLUSHDB: FLUSHDB".to_owned(),
            "1 two-databases 127.0.0.1 0 SWAPDB: SWAPDB".to_owned(),
            format!("1 undeclared-key 127.0.0.1 1 script {select}: EVAL, which calls GET c"),
        ]
    );
    assert_eq!(
        json!([report["refused"], report["crossing"]]),
        json!([3, 1])
    );
}

#[test]
fn the_check_lists_what_would_get_only_one_shard() {
    let cluster = Cluster::start(&Plan::of(2));
    let [mut client, mut replica] = [1, 2].map(|id| cluster.node(id).connect());
    send(&mut replica, "PSYNC ? -1");
    let mut check = start(&cluster, &["--json"]);
    send(&mut client, "MULTI; SET a 1; PUBSUB NUMPAT; EXEC");
    send(&mut client, "MULTI; FLUSHDB; EXEC; MULTI; DBSIZE; EXEC");
    send(&mut client, "MULTI; SCRIPT FLUSH; EXEC");
    send(&mut client, "MULTI; SCRIPT LOAD return; EXEC; SCRIPT FLUSH");
    send(&mut client, "MULTI; FT.CREATE idx SCHEMA n TAG; EXEC");
    send(&mut client, "MULTI; FT.SEARCH idx *; EXEC; FT.SEARCH idx *");
    send(&mut client, "MULTI; SSUBSCRIBE a; SUNSUBSCRIBE a; EXEC");
    send(&mut client, "MULTI; SET a 1; SUBSCRIBE news; EXEC");

    assert_eq!(interrupt(&mut check), 1);
    let report: Value = serde_json::from_str(&check.wait_for("\"findings\"")).expect("JSON");
    assert_eq!(
        findings(&report),
        [
            "1 whole-keyspace 127.0.0.1 0 transaction with FT.SEARCH: FT.SEARCH",
            "1 all-shards 127.0.0.1 0 transaction with FT.CREATE: FT.CREATE",
            "1 subscription 127.0.0.1 0 transaction with SUBSCRIBE: SUBSCRIBE",
            "1 replica 127.0.0.1 0 PSYNC: PSYNC",
        ]
    );
}

#[test]
fn the_exit_code_is_zero_only_for_a_clean_and_complete_check() {
    let mut cluster = Cluster::start(&Plan::of(1));
    let mut client = cluster.node(1).connect();
    let mut check = start(&cluster, &[]);
    send(&mut client, "MSET a 1 b 2; SCAN 0");
    assert_eq!(interrupt(&mut check), 0);
    check.wait_for("A sharded cluster would serve all these commands.");

    send(&mut client, "ACL SETUSER reader on >word +info");
    let address = format!("127.0.0.1:{}", cluster.node(1).port);
    let login = ["--user", "reader", "-a", "word"];
    let refused = output(
        quorate()
            .args(["shard-check", "--cluster", &address])
            .args(login),
    );
    let error = &refused.stderr;
    assert!(error.contains("a user with +monitor"), "{error}");
    assert_eq!(refused.code, 2);

    let mut check = start(&cluster, &[]);
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start();
    cluster.await_ready(&[1]);
    poll("the check is back", || {
        let clients = harness::text(&cluster.node(1).ask(&["CLIENT", "LIST"]));
        clients.contains("flags=O").then_some(())
    });
    assert_eq!(interrupt(&mut check), 1);
    check.wait_for("node 1 was not watched all the time");
}
