//! Scripts that the budget stops, in the log, the status and the metrics of real nodes.

use harness::{Cluster, Node, Plan, Shards, free_ports, output, poll, quorate, text, wait_until};

use crate::shard_loans::get;

/// Counts up to its argument, and then sets its key.
const COUNT: &str = "for _ = 1, ARGV[1] do end return redis.call('set', KEYS[1], 1)";

/// A key that would break INFO, a terminal or a page, and the form in which the status shows it.
const KEY: &str = "private:<b>,x=\"\r\n\x1b[2J";
const SHOWN_KEY: &str = r"private:<b>\x2cx\x3d\x22\x0d\x0a\x1b[2J";

const STOPPED: &str = "has stopped";

fn status(node: &Node, flags: &[&str]) -> String {
    let address = format!("127.0.0.1:{}", node.port);
    let mut command = quorate();
    output(command.args(["status", "--cluster", &address]).args(flags)).stdout
}

fn await_status(node: &Node, part: &str) -> String {
    poll(part, || {
        Some(status(node, &[])).filter(|it| it.contains(part))
    })
}

fn assert_stopped(node: &Node, request: &[&str]) {
    let reply = node.connect().ask(request).expect("a reply");
    let error = String::from_utf8_lossy(reply.as_error().expect("an error"));
    assert!(error.contains("was stopped"), "{error}");
}

/// Stops a node, and gives it an admin port for its next start.
fn with_admin_port(node: &mut Node) -> u16 {
    let port = free_ports(1)[0];
    node.kill();
    node.set("admin-bind", &format!("127.0.0.1:{port}"));
    port
}

#[test]
fn a_stopped_script_is_named_until_it_succeeds_and_a_replay_is_silent() {
    let mut cluster = Cluster::of_three();
    let admin = with_admin_port(cluster.node_mut(3));
    cluster.start_all();
    let client = cluster.node(1);
    client.ask(&["CONFIG", "SET", "command-steps-max", "1000000"]);
    let sha = text(&client.ask(&["SCRIPT", "LOAD", COUNT]));
    for _ in 0..5 {
        assert_stopped(client, &["EVALSHA", &sha, "1", KEY, "1e9"]);
    }
    // BullMQ answers each stop with a call that succeeds, and its other queues use the same script.
    for key in [KEY, "another queue"].repeat(5) {
        client.ask(&["EVALSHA", &sha, "1", key, "1"]);
    }

    let named = format!("(command-steps-max) has stopped 5 calls of the script {sha}");
    let remedy = "config set command-steps-max";
    let terminal = await_status(cluster.node(2), &named);
    assert!(terminal.contains(SHOWN_KEY) && terminal.contains(remedy));
    let json = status(cluster.node(2), &["--json"]);
    assert!(json.contains(&named) && json.contains("private:"), "{json}");
    let series = format!("quorate_script_stops{{script=\"{sha}\",limit=\"command-steps-max\"}} 5");
    for (path, part) in [
        ("/", &named),
        ("/status.json", &named),
        ("/metrics", &series),
    ] {
        let body = poll(path, || {
            Some(get(admin, path)).filter(|it| it.contains(part))
        });
        assert!(!body.contains("private"), "{body}");
    }
    let line_count = |node: &Node| node.log().matches(STOPPED).count();
    let log = cluster.node(3).log();
    assert!([&sha, SHOWN_KEY, remedy].iter().all(|it| log.contains(it)));
    assert_eq!(line_count(cluster.node(3)), 1, "{log}");

    // A user who may not list the keys does not get this one either.
    client.ask(&["ACL", "SETUSER", "watch", "on", ">word", "+info"]);
    let mut watcher = client.connect();
    watcher.call(&["AUTH", "watch", "word"]);
    let info = poll("INFO names the script", || {
        Some(text(&watcher.call(&["INFO", "status"]))).filter(|it| it.contains(&sha))
    });
    assert!(!info.contains("private"), "{info}");

    // The report of a new key proves that the node has looked at its replayed stops.
    cluster.node_mut(3).kill();
    cluster.start_all();
    cluster.node(3).ask(&["SET", "marker", "1"]);
    let metrics = poll("the restarted node reports", || {
        Some(get(admin, "/metrics")).filter(|it| it.contains("quorate_keys 3\n"))
    });
    assert!(!metrics.contains(&sha) && line_count(cluster.node(3)) == 1);

    cluster.node(1).ask(&["EVALSHA", &sha, "1", KEY, "1"]);
    wait_until("the status clears", || {
        let status = status(cluster.node(2), &[]);
        status.contains("leads") && !status.contains(STOPPED)
    });
}

#[test]
fn functions_reads_transactions_and_the_memory_count_too() {
    let cluster = Cluster::start(&Plan::of(1));
    let node = cluster.node(1);
    let library = "#!lua name=jobs
        redis.register_function{function_name='walk', flags={'no-writes'},
            callback=function() while true do end end}
        redis.register_function('grow', function(keys) redis.call('setrange', keys[1], 1e8, 'x') end)";
    node.ask(&["FUNCTION", "LOAD", library]);
    node.ask(&["CONFIG", "SET", "command-bytes-max", "16mb"]);
    let mut client = node.connect();
    for request in ["SELECT 2", "MULTI", "FCALL grow 1 big"] {
        client.call(&Vec::from_iter(request.split(' ')));
    }
    assert!(client.ask(&["EXEC"]).expect("a reply").as_error().is_some());
    await_status(
        node,
        "(command-bytes-max) has stopped 1 call of the function grow; its first key is \"big\" in database 2",
    );
    node.ask(&["CONFIG", "SET", "script-steps-max", "1000000"]);
    assert_stopped(node, &["FCALL_RO", "walk", "0", "no key"]);
    await_status(
        node,
        "(script-steps-max) has stopped 1 call of the function walk\n",
    );
}

#[test]
fn every_shard_names_the_stopped_scripts_of_the_others() {
    let mut shards = Shards::start(&Plan::of(1));
    let admin = with_admin_port(shards.node_mut((1, 1)));
    shards.group_mut(1).start_all();
    (shards.node((1, 1))).ask(&["CONFIG", "SET", "command-steps-max", "1000000"]);
    let second = shards.start_group();
    shards.add(second);
    shards.await_rest();
    // Some of these keys belong to each shard.
    let (first, second) = (shards.node((1, 1)), shards.node((second, 1)));
    for number in 0..12 {
        assert_stopped(
            first,
            &["EVAL", COUNT, "1", &format!("private:{number}"), "1e9"],
        );
    }
    for node in [first, second] {
        await_status(node, "in shard 1; its first key is \"private:");
        await_status(node, "in shard 2; its first key is \"private:");
    }
    let page = poll("the page names the other shard", || {
        Some(get(admin, "/")).filter(|it| it.contains("in shard 2; the log has its first key"))
    });
    assert!(!page.contains("private"), "{page}");
}
