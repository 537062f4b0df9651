//! `redis-mode plain`, and the libraries that need it.

use gateway::ClientPort;
use group::ClusterSetting;

use crate::common::{Client, World, show};

const DISABLED: &str = "-ERR This instance has cluster support disabled";

fn ask(world: &mut World, client: Client, request: &str) -> String {
    world.show(client, &Vec::from_iter(request.split(' ')))
}

fn set_plain(world: &mut World) {
    let admin = world.client(1);
    assert_eq!(ask(world, admin, "CONFIG SET redis-mode plain"), "OK");
    world.run_ms(100);
}

#[test]
fn all_answers_agree_that_each_node_of_a_new_cluster_is_an_ordinary_master() {
    let mut world = World::ready(3);
    let leader = world.leader();
    for node in 1..=3 {
        let client = world.client(node);
        let info = ask(&mut world, client, "INFO");
        for line in [
            "redis_mode:standalone",
            "cluster_enabled:0",
            "role:master",
            "connected_slaves:0",
        ] {
            assert!(info.lines().any(|it| it == line), "{line}");
        }
        assert!(!info.contains("slave0:"));
        assert!(ask(&mut world, client, "HELLO").contains("mode standalone role master"));
        let role = ask(&mut world, client, "ROLE");
        assert!(
            role.starts_with("[master ") && role.ends_with(" []]"),
            "{role}"
        );
        for words in [
            "INFO",
            "NODES",
            "SHARDS",
            "SLOTS",
            "KEYSLOT k",
            "COUNTKEYSINSLOT 0",
        ] {
            assert_eq!(
                ask(&mut world, client, &format!("CLUSTER {words}")),
                DISABLED
            );
        }
        assert_eq!(ask(&mut world, client, "ASKING"), DISABLED);
        assert_eq!(ask(&mut world, client, "READONLY"), "OK");
        assert_eq!(ask(&mut world, client, "READWRITE"), "OK");
        let enabled = ask(&mut world, client, "CONFIG GET cluster-enabled");
        assert_eq!(enabled, "[cluster-enabled no]");
        let script = world.show(client, &["EVAL", "return redis.call('info')", "0"]);
        assert!(script.contains("redis_mode:standalone") && script.contains("cluster_enabled:0"));
        assert_eq!(
            ask(
                &mut world,
                client,
                "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"
            ),
            format!("[127.0.0.1 {}]", 7000 + leader)
        );
        assert_eq!(ask(&mut world, client, "SENTINEL REPLICAS mymaster"), "[]");
        assert!(ask(&mut world, client, "SENTINEL MASTER mymaster").contains(" num-slaves 0 "));
    }
}

#[test]
fn a_founder_shows_no_other_mode_before_the_log_has_its_own() {
    for (line, is_enabled) in [(None, "no"), (Some("cluster"), "yes")] {
        let mut world = World::new(3);
        let line = line.map(|it| ClusterSetting::parse("redis-mode", it).expect("a mode"));
        (1..=3).for_each(|id| {
            world.replica(id).gateway.duties.configured.values = Vec::from_iter(line.clone())
        });
        let client = world.client(1);
        world.run_until("the log has the mode", |world| {
            let reply = ask(world, client, "CONFIG GET cluster-enabled");
            assert_eq!(reply, format!("[cluster-enabled {is_enabled}]"));
            world.replica(1).metrics().has_current_settings
        });
    }
}

#[test]
fn a_new_shard_gets_the_mode_of_its_cluster() {
    let new = crate::shards::Shards::new(1, |_| {});
    let old = crate::shards::Shards::new(1, |config| config.feature_level_max = 10);
    for (mut shards, mode) in [(new, "plain"), (old, "cluster")] {
        shards.add();
        shards.rest();
        let reply = shards.show(2, "CONFIG GET redis-mode");
        assert_eq!(reply, format!("[redis-mode {mode}]"));
    }
}

#[test]
fn the_status_names_a_library_that_has_detected_a_cluster_until_the_mode_is_plain() {
    let named = |world: &mut World| {
        let report = world.replica(1).node().status_report();
        let line = report
            .lines()
            .find_map(|it| it.strip_prefix("needs_plain_mode:"));
        line.filter(|it| !it.is_empty()).map(str::to_owned)
    };
    for (name, library) in [
        ("rueidis", "rueidis"),
        ("SE.Redis(shop)", "StackExchange.Redis"),
    ] {
        let mut world = World::ready(1);
        world.set_cluster_mode();
        for (name, port, request) in [
            ("go-redis(,go1.24)", ClientPort::Data, "CLUSTER SLOTS"),
            (name, ClientPort::Data, "MGET a b"),
            (name, ClientPort::Direct, "CLUSTER SLOTS"),
            (name, ClientPort::Data, "CLUSTER NODES"),
        ] {
            assert_eq!(named(&mut world), None);
            let client = world.client_at(1, port);
            ask(
                &mut world,
                client,
                &format!("CLIENT SETINFO LIB-NAME {name}"),
            );
            ask(&mut world, client, request);
        }
        assert_eq!(named(&mut world).as_deref(), Some(library));
        set_plain(&mut world);
        assert_eq!(named(&mut world), None);
    }
}

/// Sends the requests as one pipeline. Each reply must contain all the parts that are listed for it.
fn converse(world: &mut World, client: Client, conversation: &[(&str, &[&str])]) {
    let requests = Vec::from_iter(
        conversation
            .iter()
            .map(|it| Vec::from_iter(it.0.split(' '))),
    );
    let requests = Vec::from_iter(requests.iter().map(Vec::as_slice));
    for (reply, (request, parts)) in world.pipeline(client, &requests).iter().zip(conversation) {
        let reply = show(reply);
        assert_eq!(
            reply.starts_with('-'),
            parts.contains(&DISABLED),
            "{request}: {reply}"
        );
        assert!(
            parts.iter().all(|it| reply.contains(it)),
            "{request}: {reply}"
        );
    }
}

/// The requests were recorded from StackExchange.Redis 3.1.31. Here they use RESP2, as under `protocol=resp2`.
#[test]
fn stack_exchange_redis_finds_an_ordinary_master_at_a_follower_and_by_sentinel() {
    let mut world = World::ready(3);
    set_plain(&mut world);
    let (leader, follower) = (world.leader(), world.follower());
    let client = world.client(follower);
    let handshake: &[(&str, &[&str])] = &[
        ("HELLO 2", &["mode standalone", "role master"]),
        ("CLIENT SETNAME vm(SE.Redis-v3.1.31.0)", &["OK"]),
        ("CLIENT SETINFO lib-name SE.Redis", &["OK"]),
        ("CLIENT SETINFO lib-ver 3.1.31.0", &["OK"]),
        ("CLIENT ID", &[]),
        ("CONFIG GET replica-read-only", &["[replica-read-only "]),
        ("CONFIG GET databases", &["[databases 16]"]),
        ("SENTINEL MASTERS", &["[["]),
        ("INFO replication", &["role:master"]),
        (
            "INFO server",
            &["redis_mode:standalone", "redis_version:8.8", "run_id:"],
        ),
        ("CLUSTER NODES", &[DISABLED]),
        ("GET __Booksleeve_TieBreak", &["nil"]),
        ("ECHO tracer", &["tracer"]),
    ];
    converse(&mut world, client, handshake);
    let uses: &[(&str, &[&str])] = &[
        ("MSET a 1 b 2", &["OK"]),
        ("MGET a b", &["[1 2]"]),
        ("WATCH a", &["OK"]),
        ("MULTI", &["OK"]),
        ("INCR a", &["QUEUED"]),
        ("INCR b", &["QUEUED"]),
        ("EXEC", &["[2 3]"]),
        ("SELECT 1", &["OK"]),
        ("SET lock me EX 10 NX", &["OK"]),
        ("SET lock you EX 10 NX", &["nil"]),
        ("SET lock me EX 10 IFEQ me", &["OK"]),
        ("DELEX lock IFEQ you", &["0"]),
        ("DELEX lock IFEQ me", &["1"]),
        ("ROLE", &["[master "]),
    ];
    converse(&mut world, client, uses);

    let sentinel = world.client_at(follower, ClientPort::Sentinel);
    let master = format!("[127.0.0.1 {}]", 7000 + leader);
    let discovery: &[(&str, &[&str])] = &[
        ("HELLO 2", &["mode sentinel"]),
        ("SENTINEL MASTERS", &["name mymaster"]),
        ("INFO replication", &[]),
        ("INFO server", &["redis_mode:sentinel"]),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", &[&master]),
        // It would take a listed follower for a second master, and stay with it after a switch.
        ("SENTINEL REPLICAS mymaster", &["[]"]),
        (
            "SENTINEL SENTINELS mymaster",
            &[&format!("port {}", 26_000 + leader)],
        ),
    ];
    converse(&mut world, sentinel, discovery);
}
