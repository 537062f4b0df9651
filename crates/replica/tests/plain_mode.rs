//! `redis-mode plain`, and the libraries that need it.

use replica::{ClientPort, FeatureLevels};

use crate::common::{Client, World};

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
fn all_answers_agree_that_each_node_is_an_ordinary_master() {
    let mut world = World::ready(3);
    set_plain(&mut world);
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
    }
}

#[test]
fn the_mode_needs_its_feature_level() {
    let levels = FeatureLevels {
        newest: 7,
        ..FeatureLevels::OF_THIS_RELEASE
    };
    let mut world = World::of_release(levels, 1, |_| {});
    world.await_ready();
    let client = world.client(1);
    let reply = ask(&mut world, client, "CONFIG SET redis-mode plain");
    assert!(reply.contains("feature level 8"), "{reply}");
    assert_eq!(
        ask(&mut world, client, "CONFIG GET redis-mode"),
        "[redis-mode cluster]"
    );
}

#[test]
fn the_status_names_a_library_that_has_detected_a_cluster_until_the_mode_is_plain() {
    let named = |world: &mut World| {
        let report = world.replica(1).status_report();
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
