//! The ways back to the last release: before `finish-upgrade`, and after it.

use harness::{Cluster, Node, Output, Plan, Shards, output, quorate, text, wait_until};
use kv::FEATURE_LEVEL;

use super::{level, make_new, make_old, old_plan, restart};

pub(super) fn tool(node: &Node, arguments: &[&str]) -> Output {
    let address = format!("127.0.0.1:{}", node.port);
    output(quorate().args(arguments).args(["--cluster", &address]))
}

fn last_release() -> Plan {
    old_plan(Plan::of(1))
}

fn upgrade(node: &mut Node) {
    make_new(node);
    node.set_variables(&[("QUORATE_FEATURE_LEVEL_HOLD".into(), "yes".into())]);
}

fn can_roll_back(node: &Node) -> Option<bool> {
    let status = tool(node, &["status", "--json"]).stdout;
    serde_json::from_str::<serde_json::Value>(&status).expect("JSON")["can_roll_back"].as_bool()
}

#[test]
fn a_held_level_keeps_the_way_back_until_one_command_raises_all_shards() {
    let mut shards = Shards::of(2, &last_release());
    restart(shards.group_mut(2), 1, upgrade);
    let early = tool(shards.node((2, 1)), &["finish-upgrade"]);
    assert!(
        early.code == 1 && early.stderr.contains("still runs an older release"),
        "{early:?}"
    );
    assert_eq!(can_roll_back(shards.node((1, 1))), Some(true));
    restart(shards.group_mut(2), 1, make_old);

    for group in [2, 1] {
        restart(shards.group_mut(group), 1, upgrade);
    }
    assert_eq!(can_roll_back(shards.node((1, 1))), Some(true));
    for word in ["now", "already"] {
        let said = tool(shards.node((1, 1)), &["finish-upgrade"]);
        assert_eq!(
            said.stdout,
            format!("the cluster {word} runs at feature level {FEATURE_LEVEL}\n"),
            "{said:?}"
        );
    }
    assert_eq!(level(shards.group(2), 1), Some(FEATURE_LEVEL.to_string()));
    assert_eq!(can_roll_back(shards.node((1, 1))), Some(false));
}

#[test]
fn a_held_cluster_replaces_a_lost_shard_and_keeps_the_way_back() {
    let mut shards = Shards::of(2, &last_release());
    restart(shards.group_mut(1), 1, upgrade);
    shards.node_mut((2, 1)).kill();
    let refused = tool(shards.node((1, 1)), &["finish-upgrade"]);
    assert!(
        refused.code == 1 && refused.stderr.contains("--replace 2"),
        "{refused:?}"
    );

    let heir = shards.new_group(&Plan::of(1).set("shard-of", &shards.peer_address(1)));
    shards.group_mut(heir).start_all();
    wait_until("the shard is replaced", || {
        let address = shards.peer_address(heir);
        tool(
            shards.node((1, 1)),
            &["add-shard", &address, "--replace", "2", "--accept-loss"],
        )
        .code
            == 0
    });
    assert_eq!(can_roll_back(shards.node((1, 1))), Some(true));
    restart(shards.group_mut(heir), 1, make_old);
    assert_eq!(text(&shards.node((1, 1)).ask(&["SET", "a", "1"])), "OK");

    restart(shards.group_mut(heir), 1, make_new);
    assert_eq!(tool(shards.node((1, 1)), &["finish-upgrade"]).code, 0);
    assert_eq!(
        level(shards.group(heir), 1),
        Some(FEATURE_LEVEL.to_string())
    );
}

#[test]
fn after_the_level_has_risen_an_import_leads_back() {
    let new = Cluster::start(
        &Plan::of(1)
            .set("feature-level-hold", "yes")
            .set("spill", "yes"),
    );
    assert_eq!(
        level(&new, 1),
        Some(FEATURE_LEVEL.to_string()),
        "a new cluster is not held"
    );
    let ask = |node: &Node, line: &str| node.ask(&Vec::from_iter(line.split(' ')));
    for line in [
        "HSET user:1 name Ann",
        "FT.CREATE names SCHEMA name TEXT",
        "JSON.SET cart $ [1]",
        "QUORATE FEED CREATE changes",
    ] {
        ask(new.node(1), line);
    }
    let backlog = "for n = 1, 3000 do redis.call('rpush', 'jobs', n .. string.rep('x', 500)) end";
    new.node(1).ask(&["EVAL", backlog, "0"]);
    let file = new.directory().join("last.backup").display().to_string();
    assert_eq!(tool(new.node(1), &["backup", &file]).code, 0);

    let old = Cluster::start(&last_release());
    let said = tool(old.node(1), &["import", &file]);
    assert!(
        said.code == 0 && said.stdout.contains("left out  the setting spill"),
        "{said:?}"
    );
    for line in ["LRANGE jobs 0 -1", "FT.SEARCH names ann", "JSON.GET cart"] {
        assert_eq!(ask(old.node(1), line), ask(new.node(1), line));
    }
    assert_eq!(text(&ask(old.node(1), "TYPE changes")), "stream");
}
