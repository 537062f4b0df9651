//! Settings of the cluster, and `maxmemory` as clients see it.

use group::ClusterSetting;

use super::{cluster, received, run};
use crate::common::{Fate, World, show};

const OOM: &str = kv::OUT_OF_MEMORY;

fn assert_equal_states(world: &mut World) {
    let hashes = [1, 2, 3].map(|id| world.replica(id).group().machine().state_hash());
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[test]
fn refused_writes_stay_out_of_the_log_and_a_delete_makes_room() {
    let (mut world, admin, client) = cluster();
    run(
        &mut world,
        admin,
        "CONFIG SET maxmemory 1kb; SETRANGE big 2000 x",
    );
    let last = world.replica(admin.node).raft().last_index();
    assert_eq!(
        run(&mut world, client, "SET a 1; GET a; INCR a"),
        format!("-{OOM} nil -{OOM}")
    );
    let replies = run(&mut world, client, "MULTI; SET a 1; EXEC");
    assert!(
        replies.starts_with(&format!("OK -{OOM} -EXECABORT")),
        "{replies}"
    );
    assert_eq!(world.replica(admin.node).raft().last_index(), last);
    assert_eq!(
        run(&mut world, client, "SET a 1; DEL big; SET a 1"),
        format!("-{OOM} 1 OK")
    );
}

#[test]
fn a_lagging_node_does_not_refuse_after_room_was_made() {
    let (mut world, admin, client) = cluster();
    run(&mut world, admin, "CONFIG SET maxmemory 1");
    world.isolate(client.node);
    run(&mut world, admin, "CONFIG SET maxmemory 0");
    world.heal();
    assert_eq!(world.show(client, &["SET", "a", "1"]), "OK");
}

#[test]
fn a_node_that_is_cut_off_does_not_claim_that_the_store_is_full() {
    let (mut world, admin, client) = cluster();
    run(&mut world, admin, "CONFIG SET maxmemory 1");
    world.isolate(client.node);
    run(&mut world, admin, "CONFIG SET maxmemory 0");
    let reply = world.show(client, &["SET", "a", "1"]);
    assert!(reply.starts_with("-NOQUORUM"), "{reply}");
    assert!(reply.ends_with("nothing was written"), "{reply}");
}

#[test]
fn a_read_index_refuses_no_write_that_arrived_after_it_was_requested() {
    let (mut world, admin, client) = cluster();
    run(&mut world, admin, "CONFIG SET maxmemory 1");
    world.run_ms(100);
    world.fate = Box::new(move |_, to, _| match to == client.node {
        true => Fate::IsLate { ms: 100 },
        false => Fate::Arrives,
    });
    world.send(client, &[&["SET", "before", "1"]]);
    world.run_ms(30);
    assert_eq!(
        world.show(admin, &["CONFIG", "SET", "maxmemory", "0"]),
        "OK"
    );
    world.send(client, &[&["SET", "after", "1"]]);
    let replies: Vec<String> = world.pipeline_rest(client, 2).iter().map(show).collect();
    assert_eq!(replies, [&format!("-{OOM}"), "OK"]);
}

#[test]
fn a_transaction_runs_completely_or_not_at_all() {
    let (mut world, first, second) = cluster();
    run(&mut world, first, "CONFIG SET maxmemory 1kb");
    run(&mut world, second, "MULTI; DEL a; SET b 1");
    assert_eq!(
        run(
            &mut world,
            first,
            "MULTI; SETRANGE big 2000 x; SET a 1; EXEC"
        ),
        "OK QUEUED QUEUED [2001 OK]"
    );
    assert_eq!(
        run(&mut world, second, "EXEC; MGET a b; MULTI; DEL big; EXEC"),
        format!("-EXECABORT Transaction discarded because of: {OOM} [1 nil] OK QUEUED [1]")
    );
    assert_equal_states(&mut world);
}

#[test]
fn an_idle_cluster_evicts_down_to_a_lowered_limit_and_watch_sees_it() {
    let (mut world, admin, client) = cluster();
    run(
        &mut world,
        admin,
        "EVAL \"for i = 1, 3000 do redis.call('setex', i, 99 + i, 1) end\" 0",
    );
    assert_eq!(world.show(client, &["WATCH", "1"]), "OK");
    run(
        &mut world,
        admin,
        "CONFIG SET maxmemory 10000 maxmemory-policy volatile-ttl",
    );
    world.run_until("eviction", |world| {
        world.replica(client.node).metrics().data_bytes <= 10_000
    });
    assert_eq!(
        run(&mut world, client, "MULTI; SET a 1; EXEC"),
        "OK QUEUED nil"
    );
    assert_equal_states(&mut world);
}

#[test]
fn a_configured_value_takes_effect_only_when_it_changes() {
    let (mut world, admin, client) = cluster();
    for (configured, expected) in [("5000", 5_000), ("5000", 7), ("6000", 6_000)] {
        let setting = ClusterSetting::parse("maxmemory", configured).expect("a size");
        world.replica(admin.node).gateway.duties.configured.values = vec![setting];
        assert_eq!(received(&mut world, admin), "");
        assert_eq!(
            run(
                &mut world,
                client,
                "CONFIG GET maxmemory; CONFIG SET maxmemory 7"
            ),
            format!("[maxmemory {expected}] OK")
        );
    }
}

#[test]
fn shares_of_nearly_equal_machines_count_as_one_value() {
    let (mut world, admin, client) = cluster();
    for (configured, expected) in [("6400", 6_400), ("6300", 7), ("6500", 7), ("9600", 9_600)] {
        let setting = ClusterSetting::parse("maxmemory", configured).expect("a size");
        let replica = world.replica(admin.node);
        replica.gateway.duties.configured.values = vec![setting.approximate()];
        assert_eq!(received(&mut world, admin), "");
        let line = "CONFIG GET maxmemory; CONFIG SET maxmemory 7";
        let replies = run(&mut world, client, line);
        assert_eq!(replies, format!("[maxmemory {expected}] OK"));
    }
}

#[test]
fn a_configured_value_needs_no_rights_of_the_default_user() {
    let (mut world, admin, _) = cluster();
    assert_eq!(run(&mut world, admin, "ACL SETUSER default -@all"), "OK");
    let setting = ClusterSetting::parse("maxmemory", "5000").expect("a size");
    world.replica(admin.node).gateway.duties.configured.values = vec![setting];
    world.run_ms(50);
    assert_eq!(world.replica(1).metrics().max_memory_bytes, 5_000);
}

#[test]
fn one_config_set_changes_the_cluster_and_the_node_or_neither() {
    let (mut world, other, client) = cluster();
    let get = "CONFIG GET maxmemory; CONFIG GET timeout";
    for request in [
        "CONFIG SET maxmemory 5 timeout x",
        "CONFIG SET maxmemory x timeout 9",
    ] {
        assert!(run(&mut world, client, request).starts_with("-ERR CONFIG SET failed"));
        assert_eq!(run(&mut world, client, get), "[maxmemory 0] [timeout 0]");
    }
    assert_eq!(
        run(
            &mut world,
            client,
            &format!("CONFIG SET maxmemory 5 timeout 9; {get}")
        ),
        "OK [maxmemory 5] [timeout 9]"
    );
    assert_eq!(run(&mut world, other, get), "[maxmemory 5] [timeout 0]");
}

#[test]
fn parameters_without_effect_are_accepted_and_named() {
    let (mut world, client, _) = cluster();
    assert_eq!(
        run(
            &mut world,
            client,
            "CONFIG SET appendonly no save '60 1'; CONFIG GET appendonly"
        ),
        "OK [appendonly yes]"
    );
    assert!(
        run(&mut world, client, "INFO server")
            .contains("config_without_effect:appendonly,save\r\n")
    );
    assert!(run(&mut world, client, "CONFIG SET min-replicas-to-write 2").contains("use WAIT"));
}

#[test]
fn a_limit_that_would_not_be_enforced_is_refused() {
    let (mut world, client, _) = cluster();
    for (name, present, other) in [
        ("proto-max-bulk-len", "512mb", "max-entry-size"),
        ("client-query-buffer-limit", "1gb", "maxmemory-clients"),
    ] {
        for size in ["1mb", "2gb"] {
            let reply = run(&mut world, client, &format!("CONFIG SET {name} {size}"));
            assert!(
                reply.starts_with("-ERR") && reply.ends_with(other),
                "{reply}"
            );
        }
        let request = format!("CONFIG SET {name} {present}");
        assert_eq!(run(&mut world, client, &request), "OK");
    }
}

#[test]
fn in_standalone_mode_a_follower_reports_a_primary() {
    let (mut world, admin, client) = cluster();
    run(&mut world, admin, "CONFIG SET redis-mode standalone");
    let text = run(&mut world, client, "INFO; HELLO");
    for part in [
        "redis_mode:standalone",
        "cluster_enabled:0",
        "\nrole:master",
        "mode standalone role master",
    ] {
        assert!(text.contains(part), "{part}");
    }
}

#[test]
fn a_pause_of_writes_lets_scripts_run_that_declare_no_writes() {
    let (mut world, client, _) = cluster();
    let eval = r##"EVAL "#!lua flags=no-writes\nreturn 1" 0"##;
    let requests =
        format!("CLIENT PAUSE 60000 WRITE; {eval}; MULTI; {eval}; EXEC; EVAL 'return 2' 0");
    assert_eq!(run(&mut world, client, &requests), "OK 1 OK QUEUED [1]");
}
