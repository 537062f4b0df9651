//! A relayed client sees only pauses while its own node lives, and each shard has its majority.

use super::Shards;
use super::plain::{Plain, key_of, lines};
use crate::common::TICK_MS;

/// Returns two shards of three nodes, a client of the first, and a key of the second that the client has written.
fn started() -> (Shards, Plain, String) {
    let mut shards = Shards::resting(2, 3);
    let (plain, key) = (Plain::new(&mut shards, 1), key_of(&mut shards, 2));
    assert_eq!(plain.ask(&mut shards, &format!("DEL {key}")), "0");
    (shards, plain, key)
}

/// Kills the leader of shard 2 after some ticks, and starts it again once another node leads.
fn strike(shards: &mut Shards, tick_count: u64) {
    let leader = shards.leader(2);
    shards.run_ms(tick_count * TICK_MS);
    shards.group(2).crash(leader);
    shards.leader(2);
    shards.group(2).start(leader);
}

/// Lets the nodes of shard 2 restart from snapshots, one after the other, while shard 1 hears nothing of them.
fn restart_from_snapshots(shards: &mut Shards, nodes: &[u64]) {
    for &id in nodes {
        let (now, world) = (shards.group(2).now, shards.group(2));
        let taken = world.node(id).snapshots_taken;
        world.replica(id).at(now).group_mut().request_snapshot();
        shards.run_until("a snapshot", |it| {
            it.group(2).node(id).snapshots_taken > taken
        });
    }
    for &id in nodes {
        shards.group(2).kill(id);
        shards.group(2).start(id);
    }
}

fn has_waits(shards: &mut Shards) -> bool {
    let leader = shards.leader(2);
    let replica = shards.group(2).replica(leader);
    let gateways = Vec::from_iter(replica.group().waiting_gateways());
    gateways
        .into_iter()
        .any(|it| replica.store().waits_of(it.0).next().is_some())
}

#[test]
fn a_pipeline_runs_once_wherever_its_far_node_dies() {
    let (mut shards, plain, key) = started();
    let pipeline = format!("INCR {key};GET {key};MULTI;INCR {key};ECHO x;GET {key};EXEC");
    for tick_count in 0..6 {
        plain.send(&mut shards, &pipeline);
        strike(&mut shards, tick_count);
        let (one, two) = (2 * tick_count + 1, 2 * tick_count + 2);
        assert_eq!(
            [(); 7].map(|()| plain.reply(&mut shards)).join(";"),
            format!("{one};{one};OK;QUEUED;QUEUED;QUEUED;[{two} x {two}]")
        );
    }
    assert!(!plain.is_closed(&mut shards));
    let metrics = shards.group(1).replica(1).metrics();
    assert!(metrics.relay_failovers > 0 && metrics.relay_batches_resent > 0);
}

#[test]
fn a_frozen_leader_is_a_pause() {
    let (mut shards, plain, key) = started();
    let leader = shards.leader(2);
    plain.send(&mut shards, &lines(3, |_| format!("INCR {key}")));
    shards.run_ms(TICK_MS);
    shards.group(2).frozen.insert(leader);
    assert_eq!([(); 3].map(|()| plain.reply(&mut shards)), ["1", "2", "3"]);
    shards.group(2).frozen.clear();
    shards.run_ms(1_000);
    assert_eq!(plain.ask(&mut shards, &format!("GET {key}")), "3");
}

#[test]
fn workers_keep_their_turns_and_their_jobs_while_far_nodes_die() {
    let (mut shards, plain, key) = started();
    let workers = [(); 6].map(|()| Plain::new(&mut shards, 1));
    for worker in workers.iter().rev() {
        worker.send(&mut shards, &format!("BLPOP {key} 0"));
        shards.run_ms(100);
    }
    for (tick_count, worker) in workers.iter().rev().enumerate() {
        plain.send(&mut shards, &format!("RPUSH {key} job{tick_count}"));
        strike(&mut shards, tick_count as u64);
        assert_eq!(plain.reply(&mut shards), "1");
        assert_eq!(
            worker.reply(&mut shards),
            format!("[{key} job{tick_count}]")
        );
    }
}

#[test]
fn the_workers_of_one_node_keep_their_turns_when_their_slot_moves() {
    let mut shards = Shards::resting(2, 1);
    let key = key_of(&mut shards, 2);
    let [a, b, c, d] = [(); 4].map(|()| Plain::new(&mut shards, 1));
    for worker in [c, a, d, b] {
        worker.send(&mut shards, &format!("BLPOP {key} 0"));
        shards.run_ms(100);
    }
    shards.show(1, "QUORATE SHARD REMOVE 2");
    shards.run_until("the key moves", |it| it.owner(&key) == 1);
    shards.run_ms(200);
    shards.show(1, &format!("RPUSH {key} 1 2 3 4"));
    let jobs = [c, a, d, b].map(|it| it.reply(&mut shards));
    assert_eq!(jobs, [1, 2, 3, 4].map(|job| format!("[{key} {job}]")));
}

#[test]
fn a_watch_outlives_every_far_node() {
    let (mut shards, plain, key) = started();
    for (is_changed, reply) in [(false, "[1]"), (true, "nil")] {
        plain.ask(&mut shards, &format!("WATCH {key}"));
        for id in 1..=3 {
            shards.group(2).crash(id);
            shards.run_ms(100);
            shards.group(2).start(id);
            shards.leader(2);
        }
        if is_changed {
            shards.show(2, &format!("SET {key} 5"));
        }
        let replies = plain.ask(&mut shards, &format!("MULTI;INCR {key};EXEC"));
        assert_eq!(replies, format!("OK;QUEUED;{reply}"));
    }
}

#[test]
fn a_wait_is_answered_in_its_protocol_by_nodes_that_never_saw_it_begin() {
    let (mut shards, plain, key) = started();
    let workers = [(); 2].map(|()| Plain::new(&mut shards, 1));
    workers[1].ask(&mut shards, "HELLO 3");
    for worker in workers {
        worker.send(&mut shards, &format!("BZPOPMIN {key} 0"));
        shards.run_ms(100);
    }
    restart_from_snapshots(&mut shards, &[1, 2, 3]);
    plain.ask(&mut shards, &format!("ZADD {key} 1.5 a 2.5 b"));
    let scores = workers.map(|it| it.value(&mut shards).as_slice().expect("an array")[2].clone());
    assert_eq!(
        scores,
        [resp::Value::Bulk(b"1.5".to_vec()), resp::Value::Double(2.5)]
    );
}

#[test]
fn a_reply_is_found_at_the_last_node_that_has_it() {
    for survivor in [Some(1), Some(2), Some(3), None] {
        let (mut shards, plain, key) = started();
        shards.cut.insert((2, 1));
        plain.send(&mut shards, &format!("INCR {key}"));
        shards.run_ms(100);
        let others = Vec::from_iter((1..=3).filter(|id| Some(*id) != survivor));
        restart_from_snapshots(&mut shards, &others);
        shards.run_ms(1_200);
        shards.cut.clear();
        let reply = plain.reply(&mut shards);
        match survivor {
            Some(_) => assert_eq!(reply, "1"),
            None => assert!(reply.starts_with("-UNCERTAIN no running node"), "{reply}"),
        }
        assert_eq!(plain.ask(&mut shards, &format!("INCR {key}")), "2");
    }
}

#[test]
fn a_write_of_unknown_outcome_is_never_overtaken() {
    let (mut shards, plain, key) = started();
    shards.cut.insert((2, 1));
    let reply = plain.ask(&mut shards, &format!("SET {key} first"));
    assert!(
        reply.starts_with("-UNCERTAIN shard 2 did not confirm"),
        "{reply}"
    );
    let reply = plain.ask(&mut shards, &format!("SET {key} second"));
    assert!(
        reply.starts_with("-CLUSTERDOWN shard 2 did not take"),
        "{reply}"
    );
    shards.cut.clear();
    let replies = plain.ask(&mut shards, &format!("SET {key} third GET;GET {key}"));
    assert_eq!(replies, "first;third");
}

#[test]
fn a_relayed_write_that_arrives_after_its_answer_does_not_run() {
    let (mut shards, plain, key) = started();
    shards.cut.insert((1, 2));
    let reply = plain.ask(&mut shards, &format!("SET {key} old"));
    assert!(reply.starts_with("-UNCERTAIN shard 2"), "{reply}");
    assert_eq!(shards.show(2, &format!("SET {key} new")), "OK");
    // The channel repeats its unacknowledged bytes.
    shards.cut.clear();
    shards.run_ms(2_000);
    assert_eq!(
        plain.ask(&mut shards, &format!("SET {key} last GET")),
        "new"
    );
}

#[test]
fn a_relay_that_is_cut_off_swallows_no_element_and_waits_on() {
    let (mut shards, plain, key) = started();
    plain.send(&mut shards, &format!("BLPOP {key} 0"));
    shards.run_ms(200);
    shards.cut.extend([(1, 2), (2, 1)]);
    assert_eq!(shards.show(2, &format!("RPUSH {key} job")), "1");
    assert_eq!(
        shards.show(2, &format!("BLPOP {key} 0")),
        format!("[{key} job]")
    );
    shards.cut.clear();
    shards.show(2, &format!("RPUSH {key} next"));
    assert_eq!(plain.reply(&mut shards), format!("[{key} next]"));
}

#[test]
fn an_element_goes_back_if_its_client_leaves_or_its_node_is_killed() {
    for (is_killed, waits) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut shards, worker, key) = started();
        shards.show(2, &format!("RPUSH {key} sent"));
        worker.ask(&mut shards, &format!("BLPOP {key} 0"));
        shards.group(1).node(1).full_sockets.insert(worker.1.id);
        let push = format!("RPUSH {key} unsent");
        if !waits {
            shards.show(2, &push);
        }
        worker.send(&mut shards, &format!("BLPOP {key} 0"));
        if waits {
            shards.run_until("the wait", has_waits);
            shards.show(2, &push);
        }
        shards.run_until("the reply waits", |it| {
            !it.group(1)
                .replica(1)
                .gateway
                .client_output(worker.1.id)
                .is_empty()
        });
        // A later batch confirms the reply.
        Plain::new(&mut shards, 1).ask(&mut shards, &format!("SET {{{key}}}other 1"));
        for _ in 0..2 {
            match is_killed {
                true => {
                    shards.group(1).kill(1);
                    shards.group(1).start(1);
                }
                false => shards
                    .group(1)
                    .replica(1)
                    .gateway
                    .client_disconnected(worker.1.id),
            }
            shards.run_ms(2_000);
            assert_eq!(shards.show(2, &format!("LRANGE {key} 0 -1")), "[unsent]");
        }
    }
}

#[test]
fn a_restarted_relay_returns_no_element_again_that_a_lagging_node_reports() {
    for lagging in 1..=3 {
        let (mut shards, worker, key) = started();
        shards.group(1).node(1).full_sockets.insert(worker.1.id);
        shards.show(2, &format!("RPUSH {key} unsent"));
        worker.send(&mut shards, &format!("BLPOP {key} 0"));
        shards.run_until("the reply waits", |it| {
            !it.group(1)
                .replica(1)
                .gateway
                .client_output(worker.1.id)
                .is_empty()
        });
        shards.run_ms(100);
        shards.group(2).isolate(lagging);
        shards.leader(2);
        shards
            .group(1)
            .replica(1)
            .gateway
            .client_disconnected(worker.1.id);
        // Later batches free the reports of the pop and of its return.
        let writer = Plain::new(&mut shards, 1);
        for _ in 0..3 {
            assert_eq!(
                writer.ask(&mut shards, &format!("SET {{{key}}}other 1")),
                "OK"
            );
        }
        shards.group(1).kill(1);
        shards.group(1).start(1);
        shards.run_ms(5_000);
        shards.group(2).heal();
        shards.run_ms(2_000);
        assert_eq!(shards.show(2, &format!("LRANGE {key} 0 -1")), "[unsent]");
    }
}

#[test]
fn an_element_goes_to_the_new_owner_if_its_shard_is_gone() {
    let mut shards = Shards::resting(2, 1);
    let (worker, key) = (Plain::new(&mut shards, 1), key_of(&mut shards, 2));
    shards.show(2, &format!("RPUSH {key} job"));
    shards.group(1).node(1).full_sockets.insert(worker.1.id);
    worker.send(&mut shards, &format!("BLPOP {key} 0"));
    shards.run_ms(200);
    shards.show(1, "QUORATE SHARD REMOVE 2");
    shards.run_until("it retires", |it| {
        it.state(2).standing() == shards::Standing::Retired
    });
    shards.group(2).crash(1);
    shards.run_ms(2_000);
    shards
        .group(1)
        .replica(1)
        .gateway
        .client_disconnected(worker.1.id);
    assert_eq!(
        shards.show(1, &format!("BLPOP {key} 10")),
        format!("[{key} job]")
    );
}

#[test]
fn client_unblock_ends_a_relayed_wait() {
    let (mut shards, plain, key) = started();
    let blocked = Plain::new(&mut shards, 1);
    let id = blocked.ask(&mut shards, "CLIENT ID");
    for request in [
        format!("BLPOP {key} 0"),
        format!("XREAD BLOCK 0 STREAMS {key} $"),
    ] {
        for (option, reply) in [("TIMEOUT", "nil"), ("ERROR", "-UNBLOCKED")] {
            blocked.send(&mut shards, &request);
            shards.run_ms(200);
            let unblock = format!("CLIENT UNBLOCK {id} {option}");
            assert_eq!(plain.ask(&mut shards, &unblock), "1");
            assert!(blocked.reply(&mut shards).starts_with(reply));
            assert_eq!(plain.ask(&mut shards, &unblock), "0");
        }
    }
    assert!(!has_waits(&mut shards));
}

#[test]
fn a_client_counts_as_blocked_only_when_its_shard_has_the_wait() {
    let (mut shards, plain, key) = started();
    let is_blocked = |shards: &mut Shards| {
        let info = plain.ask(shards, "INFO clients");
        info.contains("blocked_clients:1")
    };
    for (request, write) in [
        (format!("BLPOP {key} 0"), format!("RPUSH {key} news")),
        (
            format!("XREAD BLOCK 0 STREAMS {key} $"),
            format!("XADD {key} * news 1"),
        ),
    ] {
        let waiting = Plain::new(&mut shards, 1);
        (1..=3).for_each(|id| shards.group(2).kill(id));
        waiting.send(&mut shards, &request);
        shards.run_ms(200);
        assert!(!is_blocked(&mut shards), "{request}");
        (1..=3).for_each(|id| shards.group(2).start(id));
        shards.run_until("the wait", is_blocked);
        plain.ask(&mut shards, &write);
        assert!(waiting.reply(&mut shards).contains("news"));
        assert!(!is_blocked(&mut shards), "{request}");
    }
}

#[test]
fn a_blocked_reader_counts_once_and_at_its_own_node() {
    let mut shards = Shards::resting(2, 1);
    for group in [1, 2] {
        let (reader, key) = (Plain::new(&mut shards, 1), key_of(&mut shards, group));
        reader.send(&mut shards, &format!("XREAD BLOCK 0 STREAMS {key} $"));
    }
    shards.run_ms(200);
    for (group, count) in [(1, 2), (2, 0)] {
        let info = Plain::new(&mut shards, group).ask(&mut shards, "INFO clients");
        assert!(
            info.contains(&format!("blocked_clients:{count}\r")),
            "{info}"
        );
    }
}

#[test]
fn a_revoked_right_ends_a_relayed_wait() {
    let (mut shards, plain, key) = started();
    shards.show(1, "ACL SETUSER app on nopass ~* +@all");
    plain.ask(&mut shards, "AUTH app any");
    plain.send(&mut shards, &format!("BLPOP {key} 0"));
    shards.run_until("the wait", has_waits);
    shards.show(1, "ACL SETUSER app resetkeys");
    shards.run_until("the end", |it| plain.is_closed(it));
}

#[test]
fn a_reader_of_new_entries_misses_none_when_its_far_node_goes() {
    for is_moved in [false, true] {
        let mut shards = Shards::resting(2, 1);
        let (reader, key) = (Plain::new(&mut shards, 1), key_of(&mut shards, 2));
        shards.show(2, &format!("XADD {key} 1-1 old 1"));
        reader.send(&mut shards, &format!("XREAD BLOCK 0 STREAMS {key} $"));
        shards.run_ms(200);
        let owner = if is_moved {
            shards.show(1, "QUORATE SHARD REMOVE 2");
            shards.run_until("the key moves", |it| it.owner(&key) == 1);
            1
        } else {
            shards.cut.insert((1, 2));
            shards.group(2).kill(1);
            shards.group(2).start(1);
            2
        };
        shards.show(owner, &format!("XADD {key} 2-1 new 1"));
        shards.cut.clear();
        assert_eq!(
            reader.reply(&mut shards),
            format!("[[{key} [[2-1 [new 1]]]]]")
        );
    }
}

#[test]
fn wait_counts_the_copies_of_a_relayed_write() {
    let (mut shards, plain, key) = started();
    let (leader, world) = (shards.leader(2), shards.group(2));
    let slow = (1..=3).find(|id| *id != leader).expect("a follower");
    world.node(slow).disk_stalled = true;
    let replies = plain.ask(&mut shards, &format!("SET {key} 1;WAITAOF 0 2 300"));
    shards.group(2).node(slow).disk_stalled = false;
    // The node that answers may be the slow one.
    assert!(["OK;[1 1]", "OK;[0 2]"].contains(&&*replies), "{replies}");
    assert_eq!(plain.ask(&mut shards, "WAITAOF 1 2 0"), "[1 2]");
}

#[test]
fn a_shard_refuses_a_write_that_exceeds_its_own_limit_and_takes_the_others() {
    let mut shards = Shards::resting(2, 1);
    shards.group(2).config = |config| config.entry_bytes_max = 64 << 10;
    shards.group(2).kill(1);
    shards.group(2).start(1);
    let (plain, key) = (Plain::new(&mut shards, 1), key_of(&mut shards, 2));
    let large = "x".repeat(70_000);
    let replies = plain.ask(
        &mut shards,
        &format!("INCR {key};SET {key} {large};INCR {key}"),
    );
    let replies = Vec::from_iter(replies.split(';'));
    assert!(replies[1].contains("max-entry-size (65536), nothing was written"));
    // The error has a semicolon of its own.
    assert_eq!([replies[0], replies[3]], ["1", "2"]);
}

#[test]
fn every_replica_frees_the_replies_that_the_relay_has() {
    let (mut shards, plain, key) = started();
    let kept_bytes = |shards: &mut Shards| {
        [1, 2, 3].map(|id| shards.group(2).replica(id).metrics().client_output_bytes)
    };
    shards.cut.insert((2, 1));
    plain.send(&mut shards, &format!("SETRANGE {key} 999999 x;GET {key}"));
    shards.run_ms(200);
    assert!(kept_bytes(&mut shards).iter().all(|it| *it > 900_000));
    shards.cut.clear();
    assert_eq!(
        [(); 2].map(|()| plain.reply(&mut shards).len()),
        [7, 1_000_000]
    );
    shards.run_until("they are freed", |it| kept_bytes(it) == [0; 3]);
}
