//! A standby region of real nodes. The simulator has the races of a failover.

mod slow_seeds;
mod unequal_lag;

use harness::{Cluster, Node, Output, Plan, Shards, output, quorate, text, wait_until};
use serde_json::Value;

const WEST: (&str, &str) = ("region", "west");

fn address(node: &Node) -> String {
    format!("127.0.0.1:{}", node.port)
}

fn tool(node: &Node, line: &str) -> Output {
    output(
        quorate()
            .args(line.split(' '))
            .args(["--cluster", &address(node)]),
    )
}

#[track_caller]
fn json(node: &Node, line: &str) -> Value {
    let result = tool(node, &format!("{line} --json"));
    assert_eq!(result.code, 0, "{result:?}");
    serde_json::from_str(&result.stdout).expect("JSON")
}

#[track_caller]
fn assert_refused(node: &Node, line: &str, reason: &str) {
    let result = tool(node, line);
    assert!(
        result.code != 0 && result.stderr.contains(reason),
        "{result:?}"
    );
}

fn ask(node: &Node, line: &str) -> String {
    let reply = node
        .connect()
        .ask(&Vec::from_iter(line.split(' ')))
        .expect("a reply");
    reply
        .as_integer()
        .map_or_else(|| text(&reply), |it| it.to_string())
}

fn add_standby(cluster: &mut Cluster, settings: &[(&'static str, &str)]) {
    let id = cluster.join(1, settings);
    cluster.await_ready(&[id]);
    json(cluster.node(1), "status --wait standby");
}

#[test]
fn a_failover_loses_only_what_the_old_region_lists() {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = folder.path().to_str().expect("a plain path");
    let peer = format!("127.0.0.1:{}", harness::free_ports(1)[0]);
    let plan = Plan::of(1).set("peer-bind", &peer).set("region", "east");
    let mut cluster = Cluster::start(&plan.set("archive", archive).set("redis-mode", "cluster"));
    for _ in 0..3 {
        add_standby(&mut cluster, &[WEST, ("archive", archive)]);
    }
    for line in ["QUORATE FEED CREATE changes", "SET kept 1"] {
        assert_eq!(ask(cluster.node(1), line), "OK");
    }
    assert_eq!(
        json(cluster.node(1), "status --wait standby")["standby"]["nodes_up"],
        3
    );
    assert_eq!(
        ask(cluster.node(1), "CLUSTER NODES")
            .matches("127.0.0.1")
            .count(),
        1
    );
    assert_eq!(
        json(cluster.node(2), "failover west --dry-run")["failures_tolerated"],
        1
    );
    assert_eq!(
        tool(cluster.node(1), "status")
            .stdout
            .matches("  standby ")
            .count(),
        3
    );
    let rejoin = format!("rejoin {} --yes", address(cluster.node(1)));
    assert_refused(cluster.node(2), &rejoin, "neither superseded nor sealed");
    assert_refused(cluster.node(1), "promote 2", "is a standby");
    let placeless = cluster.join(1, &[]);
    wait_until("the refusal", || {
        cluster
            .node(placeless)
            .log()
            .contains("needs the setting region")
    });

    (2..=4).for_each(|id| cluster.node_mut(id).kill());
    assert_eq!(ask(cluster.node(1), "SET stranded 1"), "OK");
    assert_ne!(
        json(cluster.node(1), "status --wait caught-up")["standby"]["lag_entries"],
        0
    );
    cluster.node_mut(1).kill();
    cluster.node_mut(2).start();
    wait_until("a minority", || {
        tool(cluster.node(2), "failover west --yes")
            .stderr
            .contains("only 1 of 3")
    });
    cluster.node_mut(3).start();
    wait_until("a majority", || {
        tool(cluster.node(2), "failover west --dry-run").code == 0
    });
    assert!(
        tool(cluster.node(2), "failover west --dry-run")
            .stderr
            .contains("node 4 takes no part")
    );
    let [first, second] = [(); 2].map(|()| json(cluster.node(2), "failover west --yes"));
    assert_eq!([&first["changed"], &second["changed"]], [true, false]);
    assert_eq!(first["kept_index"], second["kept_index"]);
    cluster.node_mut(4).start();
    cluster.await_ready(&[4]);
    assert_eq!(ask(cluster.node(4), "EXISTS kept kept stranded"), "2");
    let events = "local all = redis.call('XRANGE', KEYS[1], '-', '+') return cjson.encode(all)";
    let events = cluster
        .node(4)
        .connect()
        .ask(&["EVAL", events, "1", "changes"]);
    assert_eq!(text(&events.expect("a reply")).matches("lost").count(), 1);

    cluster.node_mut(1).start();
    let lost = || {
        output(
            quorate()
                .args(["wal", "dump", "--lost"])
                .arg(cluster.node(1).data_dir()),
        )
    };
    wait_until("the list of lost writes", || lost().code == 0);
    let list = lost().stdout;
    assert!(
        list.contains("SET stranded") && !list.contains("SET kept"),
        "{list}"
    );
    for line in ["GET kept", "CLUSTER SLOTS"] {
        assert!(ask(cluster.node(1), line).contains("NOQUORUM this region was superseded"));
    }
    for is_changed in [true, false] {
        assert_eq!(
            json(cluster.node(2), &rejoin)["nodes"][0]["changed"],
            is_changed
        );
        json(cluster.node(2), "status --wait standby");
    }
    assert!(cluster.node(1).data_dir().join("superseded-1/wal").is_dir());
    assert_eq!(ask(cluster.node(1), "EXISTS kept kept stranded"), "2");
    let names = |path: &std::path::Path| {
        Vec::from_iter(
            path.read_dir()
                .into_iter()
                .flatten()
                .flatten()
                .map(|it| it.path()),
        )
    };
    wait_until("a second timeline", || {
        names(folder.path())
            .iter()
            .any(|it| names(&it.join("shard-1")).len() >= 2)
    });
}

/// Node 1 is the east, and has the key `kept`, as have its standbys.
fn east_with_standbys(count: usize) -> Cluster {
    let peer = format!("127.0.0.1:{}", harness::free_ports(1)[0]);
    let mut cluster = Cluster::start(&Plan::of(1).set("peer-bind", &peer).set("region", "east"));
    assert_eq!(ask(cluster.node(1), "SET kept 1"), "OK");
    (0..count).for_each(|_| add_standby(&mut cluster, &[WEST]));
    cluster
}

#[test]
fn rejoin_takes_back_a_fork_that_has_not_committed() {
    let mut cluster = east_with_standbys(3);
    let state = |node: &Node| ask(node, "QUORATE REGION STATE");
    cluster.node_mut(1).kill();
    wait_until("a seal", || {
        ask(cluster.node(2), "QUORATE REGION SEAL 1").contains("role:sealed")
    });
    (3..=4).for_each(|id| cluster.node_mut(id).kill());
    assert!(ask(cluster.node(2), "QUORATE REGION FORK 1 0 0").contains("role:active"));
    for id in [1, 3, 4] {
        cluster.node_mut(id).start();
    }
    cluster.await_ready(&[1, 3, 4]);
    assert_eq!(ask(cluster.node(1), "SET later 1"), "OK");
    wait_until("the old leader", || {
        state(cluster.node(2)).contains("old_leader:1")
    });
    let status = tool(cluster.node(1), "status").stdout;
    assert!(status.contains("has sealed node 2"), "{status}");

    let rejoin = format!("rejoin {} --yes", address(cluster.node(2)));
    assert_eq!(json(cluster.node(1), &rejoin)["nodes"][0]["changed"], true);
    json(cluster.node(1), "status --wait standby");
    assert_eq!(ask(cluster.node(2), "EXISTS kept later"), "2");
}

#[test]
fn standbys_fail_over_at_new_addresses() {
    let mut cluster = east_with_standbys(3);
    (1..=4).for_each(|id| cluster.node_mut(id).kill());
    for (id, port) in (2..=4).zip(harness::free_ports(3)) {
        let node = cluster.node_mut(id);
        node.set("peer-bind", &format!("127.0.0.1:{port}"));
        node.start();
        wait_until("the standby", || node.info().is_some());
    }
    let others = [3, 4].map(|id| address(cluster.node(id))).join(",");
    let line = format!("failover west --cluster {others}");
    let drill = json(cluster.node(2), &format!("{line} --dry-run"));
    assert_eq!(drill["failures_tolerated"], 1);
    json(cluster.node(2), &format!("{line} --yes"));
    // The log now has the new addresses, so a restart needs no tool.
    json(cluster.node(2), "status --wait caught-up");
    wait_until("the new addresses", || {
        (2..=4).all(|id| !ask(cluster.node(id), "QUORATE REGION STATE").contains("new_address"))
    });
    (2..=4).for_each(|id| cluster.node_mut(id).kill());
    (2..=4).for_each(|id| cluster.node_mut(id).start());
    cluster.await_ready(&[2, 3, 4]);
    assert_eq!(ask(cluster.node(4), "GET kept"), "1");
}

#[test]
fn a_removed_region_lists_its_lost_writes_and_rejoins() {
    let mut cluster = east_with_standbys(1);
    cluster.node_mut(2).kill();
    assert_eq!(ask(cluster.node(1), "SET stranded 1"), "OK");
    cluster.node_mut(1).kill();
    cluster.node_mut(2).start();
    wait_until("the failover", || {
        tool(cluster.node(2), "failover west --yes").code == 0
    });
    let status = tool(cluster.node(2), "status").stdout;
    assert!(
        status.contains("remove-node 1") && !status.contains("replace-node"),
        "{status}"
    );
    json(cluster.node(2), "remove-node 1");

    cluster.node_mut(1).start();
    wait_until("the list of lost writes", || {
        let dir = cluster.node(1).data_dir();
        let list = output(quorate().args(["wal", "dump", "--lost"]).arg(dir));
        list.code == 0 && list.stdout.contains("SET stranded")
    });
    json(
        cluster.node(2),
        &format!("rejoin {} --yes", address(cluster.node(1))),
    );
    json(cluster.node(2), "status --wait standby");
    assert_eq!(ask(cluster.node(1), "EXISTS kept kept stranded"), "2");
}

#[test]
fn a_node_with_a_region_cannot_join_voters_without_one() {
    let mut cluster = Cluster::start(&Plan::of(1));
    let id = cluster.join(1, &[WEST]);
    wait_until("the refusal", || {
        cluster
            .node(id)
            .log()
            .contains("first set region on all members")
    });
    assert_eq!(
        json(cluster.node(1), "status")["nodes"]
            .as_array()
            .map(Vec::len),
        Some(1)
    );
}

fn shards_with_standbys() -> Shards {
    let mut shards = Shards::of(2, &Plan::of(1).set("region", "east"));
    for (group, port) in (1..).zip(harness::free_ports(2)) {
        assert_refused(
            shards.node((1, 1)),
            "status --wait standby --timeout 1ms",
            "gave up",
        );
        let cluster = shards.group_mut(group);
        let id = cluster.join(1, &[WEST, ("direct-bind", &format!("127.0.0.1:{port}"))]);
        cluster.await_ready(&[id]);
    }
    json(shards.node((1, 1)), "status --wait standby");
    shards
}

/// Sets keys in all parts of the slots, and returns a command that counts them.
fn fill(shards: &Shards) -> String {
    let keys = Vec::from_iter((0..40).map(|it| format!("key{it}")));
    for key in &keys {
        assert_eq!(ask(shards.node((1, 1)), &format!("SET {key} 1")), "OK");
    }
    for group in 1..=2 {
        assert_eq!(ask(shards.node((group, 2)), "DBSIZE"), "40");
    }
    format!("EXISTS {}", keys.join(" "))
}

fn fail_over(shards: &Shards) -> Value {
    let other = address(shards.node((2, 2)));
    json(
        shards.node((1, 2)),
        &format!("failover west --yes --accept-loss --cluster {other}"),
    )
}

#[test]
fn the_status_and_the_drill_name_a_shard_without_standbys() {
    let mut shards = Shards::of(2, &Plan::of(1).set("region", "east"));
    let add_standby = |shards: &mut Shards, group| {
        let direct = format!("127.0.0.1:{}", harness::free_ports(1)[0]);
        let cluster = shards.group_mut(group);
        let id = cluster.join(1, &[WEST, ("direct-bind", &direct)]);
        cluster.await_ready(&[id]);
    };
    let warns = |node: &Node| {
        tool(node, "status")
            .stdout
            .contains("WARNING: shard 2 has no standby")
    };
    assert!(!warns(shards.node((1, 1))));
    add_standby(&mut shards, 1);
    for group in 1..=2 {
        wait_until("the warning", || warns(shards.node((group, 1))));
    }
    let drill = "failover west --dry-run";
    assert_refused(shards.node((1, 2)), drill, "shard 2 has no standby in west");
    add_standby(&mut shards, 2);
    wait_until("the end of the warning", || !warns(shards.node((1, 1))));
    let advice = format!("so add {}", address(shards.node((2, 2))));
    assert_refused(shards.node((1, 2)), drill, &advice);
}

#[test]
fn no_shard_moves_while_a_standby_of_another_lacks_its_direct_port() {
    let mut shards = shards_with_standbys();
    let standby = shards.node_mut((1, 2));
    standby.kill();
    standby.unset("direct-bind");
    standby.start();
    wait_until("the standby", || standby.is_ready());
    let drill = format!(
        "failover west --dry-run --cluster {}",
        address(shards.node((2, 2)))
    );
    assert_refused(shards.node((1, 2)), &drill, "--direct-bind");
    assert_refused(shards.node((1, 1)), "switchover west", "--direct-bind");
    for group in 1..=2 {
        assert!(ask(shards.node((group, 1)), "QUORATE REGION STATE").contains("active:east"));
    }
}

#[test]
fn a_shard_that_only_its_standby_has_lost_does_not_fail_over() {
    let mut shards = shards_with_standbys();
    // The voter dials an address at which nothing listens.
    let [bound, advertised] = [0; 2].map(|_| format!("127.0.0.1:{}", harness::free_ports(1)[0]));
    let standby = shards.node_mut((2, 2));
    standby.kill();
    standby.set("peer-bind", &bound);
    standby.set("advertise-peer", &advertised);
    standby.start();
    wait_until("the standby", || standby.info().is_some());
    let other = address(shards.node((2, 2)));
    let line = format!("failover west --yes --accept-loss --cluster {other}");
    assert_refused(shards.node((1, 2)), &line, "shard 2 still has a leader");
    assert!(ask(shards.node((2, 2)), "QUORATE REGION STATE").contains("role:standby"));
}

#[test]
fn shards_fail_over_one_by_one() {
    let mut shards = shards_with_standbys();
    let count = fill(&shards);
    assert_refused(
        shards.node((1, 2)),
        "failover west --dry-run",
        "no running node of shard 2",
    );
    assert_refused(
        shards.node((1, 2)),
        "failover west --yes",
        "add --accept-loss",
    );
    for group in 1..=2 {
        shards.node_mut((group, 1)).kill();
        let report = fail_over(&shards);
        assert_eq!(
            [0, 1].map(|at| report["shards"][at]["changed"] == true),
            [group == 1, group == 2]
        );
        assert_eq!(ask(shards.node((group, 2)), &count), "40");
    }
}

#[test]
fn a_drill_names_the_shards_that_an_unfinished_failover_has_closed() {
    let mut shards = shards_with_standbys();
    let count = fill(&shards);
    (1..=2).for_each(|group| shards.node_mut((group, 1)).kill());
    let first = shards.node((1, 2));
    wait_until("the first fork", || {
        let outcome = tool(first, "failover west --yes --accept-loss");
        outcome.stderr.contains("are still closed")
    });
    let other = address(shards.node((2, 2)));
    let drill = || tool(first, &format!("failover west --dry-run --cluster {other}")).stdout;
    wait_until("the advice", || {
        drill().matches("It is still closed").count() == 1
    });
    assert!(ask(first, &count).contains("quorate status"));
    fail_over(&shards);
    assert_eq!(ask(first, &count), "40");
    assert!(!drill().contains("closed"));
}

#[test]
fn a_failover_keeps_the_slots_that_moved_while_the_standby_of_their_target_was_down() {
    let mut shards = shards_with_standbys();
    let count = fill(&shards);
    assert_eq!(
        ask(shards.node((1, 1)), "CONFIG SET redis-mode cluster"),
        "OK"
    );
    let slots = |shards: &Shards| ask(shards.node((2, 2)), "CLUSTER SLOTS");
    let before = slots(&shards);
    shards.node_mut((1, 2)).kill();
    json(shards.node((1, 1)), "remove-shard 2 --no-wait");
    wait_until("a move", || slots(&shards) != before);
    assert_eq!(ask(shards.node((2, 2)), &count), "40");
    (1..=2).for_each(|group| shards.node_mut((group, 1)).kill());
    shards.node_mut((1, 2)).start();
    wait_until("the standby", || {
        tool(shards.node((1, 2)), "failover west --dry-run")
            .stderr
            .contains("shard 2")
    });
    for is_changed in [true, false] {
        assert_eq!(fail_over(&shards)["changed"], is_changed);
        assert_eq!(ask(shards.node((1, 2)), &count), "40");
    }
}

#[test]
fn shards_switch_over_and_go_on_without_the_old_region() {
    let mut shards = shards_with_standbys();
    let count_up = |node: &Node, count: &str| {
        for key in ["a", "b", "c", "d"] {
            assert_eq!(ask(node, &format!("INCR {key}")), count);
        }
    };
    count_up(shards.node((2, 2)), "1");
    let measures_silence = |node: &Node| ask(node, "INFO status").contains("silent_ms");
    wait_until("reports", || measures_silence(shards.node((1, 1))));
    assert_eq!(
        json(shards.node((1, 1)), "switchover west")["changed"],
        true
    );
    count_up(shards.node((1, 1)), "2");
    wait_until("the end of old reports", || {
        !measures_silence(shards.node((1, 1)))
    });
    (1..=2).for_each(|group| shards.node_mut((group, 1)).kill());
    count_up(shards.node((1, 2)), "3");
    count_up(shards.node((2, 2)), "4");
}

#[test]
fn a_failover_opens_a_shard_whose_standby_has_missed_the_return_of_a_loan() {
    let mut shards = shards_with_standbys();
    let exists = fill(&shards);
    let count = ask(shards.node((1, 1)), &exists);
    let pairs = Vec::from_iter(exists.split(' ').skip(1).map(|it| format!("{it} lent"))).join(" ");
    assert_eq!(ask(shards.node((1, 1)), &format!("MSET {pairs}")), "OK");
    json(shards.node((1, 1)), "status --wait standby");
    shards.node_mut((2, 2)).kill();
    ask(shards.node((1, 1)), "QUORATE SHARD RECALL");
    wait_until("the alarm at the other shard", || {
        tool(shards.node((1, 1)), "status")
            .stdout
            .contains("shard 2 reports \"standby in west")
    });
    shards.node_mut((2, 1)).kill();
    shards.node_mut((2, 2)).start();
    wait_until("the standby", || shards.node((2, 2)).info().is_some());
    fail_over(&shards);
    assert_eq!(ask(shards.node((2, 2)), &exists), count);
}
