//! CLUSTER, INFO and HELLO describe a sharded cluster as cluster clients expect.

use std::collections::BTreeSet;

use resp::Value;

use super::Shards;
use crate::common::show;

fn ask(shards: &mut Shards, group: usize, node: u64, line: &str) -> Value {
    let client = shards.client(group, node);
    shards.call(group, client, &Vec::from_iter(line.split(' ')))
}

/// Returns the addresses that CLUSTER SLOTS lists for each range, and checks that it has no hole.
#[track_caller]
fn listed_addresses(slots: &Value) -> Vec<Vec<String>> {
    let (mut next, mut listed) = (0, Vec::new());
    for range in slots.as_slice().expect("ranges") {
        let Some([Value::Integer(first), Value::Integer(last), nodes @ ..]) = range.as_slice()
        else {
            panic!("no range: {range:?}");
        };
        assert!(*first == next && !nodes.is_empty(), "{}", show(slots));
        next = last + 1;
        let nodes = nodes.iter().map(|it| it.as_slice().expect("a node"));
        let addresses = nodes.map(|it| format!("{}:{}", show(&it[0]), show(&it[1])));
        listed.push(addresses.collect());
    }
    assert_eq!(next, 16_384);
    listed
}

#[test]
fn all_nodes_show_the_same_shards_on_both_ports() {
    let mut shards = Shards::resting(2, 3);
    let slots = ask(&mut shards, 1, 1, "CLUSTER SLOTS");
    for addresses in listed_addresses(&slots) {
        let group = 1 + usize::from(addresses[0].starts_with("127.0.0.2"));
        let leader = shards.leader(group);
        assert_eq!(addresses[0], format!("127.0.0.{group}:900{leader}"));
        assert_eq!(addresses.len(), 3);
    }
    assert_eq!(shards.show(2, "CLUSTER SLOTS"), show(&slots));
    let lines = shards.show(1, "CLUSTER NODES").replace("myself,", "");
    let (mut ids, mut shard_ids) = (BTreeSet::new(), BTreeSet::new());
    for (group, node) in [1, 2]
        .into_iter()
        .flat_map(|it| [(it, 1), (it, 2), (it, 3)])
    {
        let mut ask = |line| show(&ask(&mut shards, group, node, line));
        let (id, own_lines) = (ask("CLUSTER MYID"), ask("CLUSTER NODES"));
        let myself = format!("{id} 127.0.0.{group}:900{node}@800{node} myself,");
        assert!(own_lines.contains(&myself), "{own_lines}");
        assert_eq!(own_lines.replace("myself,", ""), lines);
        assert_eq!(ask("CLUSTER SLOTS"), show(&slots));
        assert_eq!(ask("CLUSTER SHARDS").matches("role master").count(), 2);
        let info = ask("CLUSTER INFO");
        for field in ["state:ok", "known_nodes:6", "size:2"] {
            assert!(info.contains(field), "{info}");
        }
        shard_ids.insert(ask("CLUSTER MYSHARDID"));
        ids.insert(id);
    }
    assert_eq!((ids.len(), shard_ids.len()), (6, 2));
    let master = shards.show(2, "CLUSTER MYID");
    let replicas = shards.show(1, &format!("CLUSTER REPLICAS {master}"));
    assert_eq!(replicas.matches(&format!("slave {master}")).count(), 2);
}

#[test]
fn the_map_has_no_hole_while_shards_come_and_go() {
    let mut shards = Shards::new(1, |_| {});
    shards.add();
    assert!(shards.show(1, "CLUSTER SHARDS").contains("[slots [] nodes"));
    let run_until = |shards: &mut Shards, done: fn(&Shards) -> bool| {
        shards.run_until("the moves end", |shards| {
            listed_addresses(&ask(shards, 1, 1, "CLUSTER SLOTS"));
            if shards.state(2).cluster() != 0 {
                listed_addresses(&ask(shards, 2, 1, "CLUSTER SLOTS"));
            }
            done(shards)
        });
    };
    run_until(&mut shards, |it| !it.state(2).slots().is_empty());
    assert_eq!(shards.show(1, "QUORATE SHARD REMOVE 2"), "2");
    run_until(&mut shards, |it| it.state(1).roster().shards().count() == 1);
}

#[test]
fn other_shards_list_the_new_leader_and_no_dead_node() {
    let mut shards = Shards::resting(2, 3);
    let old = shards.leader(2);
    shards.group(2).crash(old);
    let new = shards.leader(2);
    let expected = [new, 6 - old - new].map(|id| format!("127.0.0.2:900{id}"));
    shards.run_until("the first shard knows", |shards| {
        listed_addresses(&ask(shards, 1, 1, "CLUSTER SLOTS")).contains(&expected.to_vec())
    });
    let lines = shards.show(1, "CLUSTER NODES");
    let dead = format!("127.0.0.2:900{old}@800{old} slave,fail?");
    assert!(lines.contains(&dead), "{lines}");
}

#[test]
fn the_direct_port_is_a_cluster_in_every_redis_mode() {
    let mut shards = Shards::resting(2, 1);
    for mode in ["standalone", "plain"] {
        assert_eq!(
            shards.show(1, &format!("CONFIG SET redis-mode {mode}")),
            "OK"
        );
        for group in [1, 2] {
            let plain = shards.group(group).client(1);
            assert!(show(&shards.call(group, plain, &["INFO"])).contains("cluster_enabled:0"));
            let slots = shards.call(group, plain, &["CLUSTER", "SLOTS"]);
            assert_eq!(slots.as_error().is_some(), mode == "plain");
            let info = show(&ask(&mut shards, group, 1, "INFO"));
            assert!(info.contains("cluster_enabled:1") && info.contains("redis_mode:cluster"));
            assert!(show(&ask(&mut shards, group, 1, "HELLO")).contains("mode cluster"));
            assert!(show(&ask(&mut shards, group, 1, "CLUSTER SLOTS")).starts_with("[[0 "));
        }
    }
}

#[test]
fn the_ordinary_port_promises_no_more_replicas_than_any_shard_has() {
    let mut shards = Shards::resting(2, 3);
    shards.set_cluster_mode();
    let (home, other) = (shards.leader(1), shards.leader(2));
    let plain = shards.group(1).client(home);
    let info = |shards: &mut Shards| show(&shards.call(1, plain, &["INFO", "replication"]));
    assert!(info(&mut shards).contains("connected_slaves:2"));
    shards.group(2).crash(other % 3 + 1);
    shards.run_until("the promise falls", |it| {
        info(it).contains("connected_slaves:1")
    });
    for key in ["a", "b", "c", "d"] {
        shards.call(1, plain, &["INCR", key]);
        assert_eq!(show(&shards.call(1, plain, &["WAIT", "1", "0"])), "1");
    }
    assert!(
        shards
            .show(1, "INFO replication")
            .contains("connected_slaves:2")
    );
}

#[test]
fn a_stopping_node_sends_cluster_clients_on_and_relays_for_the_others() {
    let mut shards = Shards::resting(2, 3);
    crate::drain::set_times(shards.group(2));
    let old = shards.leader(2);
    let [own, foreign] = [2, 1].map(|it| super::plain::key_of(&mut shards, it));
    let (direct, plain) = (shards.client(2, old), shards.group(2).client(old));
    let now = shards.group(2).now;
    shards.group(2).replica(old).begin_shutdown(now);
    shards.run_ms(crate::drain::NOTICE_MS / 2);
    for (group, key) in [(2, own), (1, foreign)] {
        let (slot, leader) = (kv::key_slot(key.as_bytes()), shards.leader(group));
        assert_eq!(
            show(&shards.call(2, direct, &["INCR", &key])),
            format!("-MOVED {slot} 127.0.0.{group}:{}", 9000 + leader)
        );
        assert_eq!(show(&shards.call(2, plain, &["INCR", &key])), "1");
    }
    assert!(
        !shards
            .show(1, "CLUSTER SLOTS")
            .contains(&format!("127.0.0.2 {}", 9000 + old))
    );
}
