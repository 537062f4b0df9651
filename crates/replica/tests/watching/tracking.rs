//! CLIENT TRACKING at a follower, with the writer at the leader.

use super::{cluster, received, run};
use crate::common::{Client, World};

fn tracked(options: &str) -> (World, Client, Client) {
    let (mut world, writer, reader) = cluster();
    run(&mut world, reader, "HELLO 3");
    assert_eq!(
        run(&mut world, reader, &format!("CLIENT TRACKING ON {options}")),
        "OK"
    );
    (world, writer, reader)
}

#[test]
fn every_kind_of_change_invalidates_a_key_once() {
    let (mut world, writer, reader) = tracked("");
    for (change, expected) in [
        ("SET other 1", ""),
        ("INCR k; INCR k", "[invalidate [k]]"),
        ("EVAL \"redis.call('del', 'k')\" 0", "[invalidate [k]]"),
        ("EVAL \"redis.call('flushall')\" 0", "[invalidate nil]"),
        ("SWAPDB 0 1", "[invalidate nil]"),
        (
            "CONFIG SET maxmemory 1 maxmemory-policy allkeys-random",
            "[invalidate [k]]",
        ),
    ] {
        run(&mut world, writer, "SET k 1");
        run(&mut world, reader, "GET k");
        run(&mut world, writer, change);
        assert_eq!(received(&mut world, reader), expected, "{change}");
    }
}

#[test]
fn an_invalidation_follows_the_reply_with_the_old_value() {
    let (mut world, _, reader) = tracked("");
    assert_eq!(
        run(&mut world, reader, "GET k; INCR k; GET k"),
        "nil 1 [invalidate [k]] 1"
    );
    assert_eq!(
        run(&mut world, reader, "MULTI; GET k; INCR k; EXEC"),
        "OK QUEUED QUEUED [1 2] [invalidate [k]]"
    );
}

#[test]
fn caching_covers_the_next_command_or_transaction() {
    for (mode, word, expected) in [("OPTIN", "YES", ["a", "c"]), ("OPTOUT", "NO", ["b", "d"])] {
        let (mut world, writer, reader) = tracked(mode);
        let reads = format!(
            "CLIENT CACHING {word}; GET a; GET b; CLIENT CACHING {word}; MULTI; PING; GET c; EXEC; GET d"
        );
        run(&mut world, reader, &reads);
        run(&mut world, writer, "MSET a 1 b 1 c 1 d 1");
        assert_eq!(
            received(&mut world, reader),
            expected
                .map(|key| format!("[invalidate [{key}]]"))
                .join(" ")
        );
    }
}

#[test]
fn noloop_hides_own_writes_but_not_expiry_or_the_writes_of_woken_clients() {
    let (mut world, writer, reader) = tracked("BCAST PREFIX p: NOLOOP");
    assert_eq!(run(&mut world, reader, "SET p:k 1 PX 200"), "OK");
    world.run_ms(200);
    assert_eq!(received(&mut world, reader), "[invalidate [p:k]]");
    run(&mut world, writer, "BLMOVE from p:to LEFT LEFT 0");
    assert_eq!(
        run(&mut world, reader, "RPUSH from x"),
        "1 [invalidate [p:to]]"
    );
}

#[test]
fn a_resp2_subscriber_receives_redirected_invalidations_for_the_reads_of_a_script() {
    let (mut world, writer, reader) = cluster();
    let listener = world.client(reader.node);
    let id = run(&mut world, listener, "CLIENT ID");
    run(&mut world, listener, "SUBSCRIBE __redis__:invalidate");
    let requests =
        format!("CLIENT TRACKING ON REDIRECT {id}; EVAL_RO \"redis.call('get', 'k')\" 0");
    assert_eq!(run(&mut world, reader, &requests), "OK nil");
    run(&mut world, writer, "SET k 1");
    assert_eq!(
        received(&mut world, listener),
        "[message __redis__:invalidate [k]]"
    );
}

#[test]
fn a_node_that_is_cut_off_empties_the_caches_of_its_clients() {
    let (mut world, at_leader, at_follower) = tracked("");
    run(&mut world, at_leader, "HELLO 3; CLIENT TRACKING ON");
    for reader in [at_follower, at_leader] {
        run(&mut world, reader, "GET k");
        world.run_ms(3_000);
        assert_eq!(received(&mut world, reader), "");
        world.isolate(reader.node);
        world.run_ms(1_000);
        assert_eq!(received(&mut world, reader), "[invalidate nil]");
    }
}

#[test]
fn a_snapshot_empties_the_caches() {
    let (mut world, writer, reader) = tracked("");
    run(&mut world, reader, "GET k");
    world.isolate(reader.node);
    run(&mut world, writer, "SET k 1; SAVE");
    let snapshot = world.node(writer.node).stored.clone().expect("a snapshot");
    assert_eq!(received(&mut world, reader), "");
    world.install(reader.node, snapshot);
    assert_eq!(received(&mut world, reader), "[invalidate nil]");
}
