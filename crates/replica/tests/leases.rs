//! With `read-lease`, every node answers reads by itself, and never with stale data.

use crate::common::{Client, Fate, TICK_MS, World};

const LEASE_MS: u64 = 1_000;
const BOUND_MS: u64 = LEASE_MS * 5 / 4;

fn ask(world: &mut World, node: u64, line: &str) -> String {
    let client = world.client(node);
    world.show(client, &Vec::from_iter(line.split(' ')))
}

fn send(world: &mut World, node: u64, line: &str) -> Client {
    let client = world.client(node);
    world.send(client, &[&Vec::from_iter(line.split(' '))]);
    client
}

/// Returns the reply if the node gives it without a message from another.
fn local(world: &mut World, node: u64, line: &str) -> Option<String> {
    let latency_ms = std::mem::replace(&mut world.latency_ms, TICK_MS);
    let client = send(world, node, line);
    world.settle();
    world.latency_ms = latency_ms;
    world.replies(client).pop()
}

fn holds_lease(world: &mut World, node: u64) -> bool {
    let now_us = world.now.mono_us;
    world.replica(node).raft().leased_index(now_us).is_some()
}

fn await_leases(world: &mut World, nodes: &[u64]) {
    world.run_until("all hold leases", |world| {
        nodes.iter().all(|it| holds_lease(world, *it))
    });
}

/// Returns a cluster with leases and the key `a`, its leader and a follower.
fn leased(count: u64) -> (World, u64, u64) {
    let mut world = World::ready(count);
    let (leader, follower) = (world.leader(), world.follower());
    assert_eq!(ask(&mut world, follower, "CONFIG SET read-lease 1s"), "OK");
    assert_eq!(ask(&mut world, leader, "MSET a 1 b 1"), "OK");
    await_leases(&mut world, &Vec::from_iter(1..=count));
    (world, leader, follower)
}

fn stall_disks(world: &mut World, is_stalled: bool) {
    (world.nodes.iter_mut()).for_each(|it| it.disk_stalled = is_stalled);
}

/// Brings a write into every log, where no disk stores it.
fn begin_write(world: &mut World, leader: u64, line: &str) -> Client {
    stall_disks(world, true);
    let writer = send(world, leader, line);
    world.settle();
    assert_eq!(world.replies(writer), [""; 0]);
    writer
}

fn write_ms(world: &mut World, node: u64) -> u64 {
    let began_us = world.now.mono_us;
    assert_eq!(ask(world, node, "SET a 2"), "OK");
    (world.now.mono_us - began_us) / 1_000
}

#[test]
fn every_member_reads_by_itself_while_leases_are_on() {
    for count in [3, 5] {
        let (mut world, leader, _) = leased(count);
        for round in 0..20 {
            assert_eq!(ask(&mut world, leader, &format!("SET a {round}")), "OK");
            for node in 1..=count {
                assert_eq!(local(&mut world, node, "GET a"), Some(round.to_string()));
                assert_eq!(local(&mut world, node, "DBSIZE").as_deref(), Some("2"));
            }
            world.run_ms(170);
        }
        let metrics = world.replica(leader).metrics();
        assert_eq!((metrics.reads_leased, metrics.reads_unleased), (40, 0));
        assert_eq!(ask(&mut world, 1, "CONFIG SET read-lease off"), "OK");
        world.run_ms(2 * TICK_MS);
        for node in 1..=count {
            assert_eq!(local(&mut world, node, "GET a"), None);
        }
    }
}

#[test]
fn the_setting_takes_times_within_its_range() {
    let mut world = World::ready(1);
    for (text, shown) in [
        ("200ms", "200ms"),
        ("2S", "2000ms"),
        ("0.25s", "250ms"),
        ("50", "50ms"),
        ("0", "off"),
    ] {
        assert_eq!(
            ask(&mut world, 1, &format!("CONFIG SET read-lease {text}")),
            "OK"
        );
        let reply = ask(&mut world, 1, "CONFIG GET read-lease");
        assert_eq!(reply, format!("[read-lease {shown}]"));
    }
    for text in [
        "49ms",
        "3s",
        "0.0500s",
        "-1",
        "s",
        "ms",
        "1m",
        "yes",
        "9223372036854775807s",
    ] {
        let reply = ask(&mut world, 1, &format!("CONFIG SET read-lease {text}"));
        assert!(reply.contains("from 50ms to 2000ms"), "{text}: {reply}");
    }
}

#[test]
fn a_follower_reads_only_the_keys_that_its_uncommitted_entries_cannot_change() {
    let (mut world, leader, follower) = leased(3);
    begin_write(&mut world, leader, "SET a 2");
    assert_eq!(local(&mut world, follower, "GET b").as_deref(), Some("1"));
    for read in ["GET a", "MGET b a", "DBSIZE", "EVAL_RO return 0"] {
        assert_eq!(local(&mut world, follower, read), None, "{read}");
        assert!(local(&mut world, leader, read).is_some(), "{read}");
    }
    assert_eq!(ask(&mut world, follower, "GET a"), "1");
    begin_write(&mut world, leader, "EVAL return 0");
    assert_eq!(local(&mut world, follower, "GET b"), None);
}

#[test]
fn waiting_clients_matter_only_to_the_writes_that_can_serve_them() {
    let (mut world, leader, follower) = leased(3);
    send(&mut world, leader, "BLMOVE jobs taken LEFT LEFT 0");
    world.settle();
    begin_write(&mut world, leader, "SET a 2");
    assert_eq!(
        local(&mut world, follower, "LLEN taken").as_deref(),
        Some("0")
    );
    begin_write(&mut world, leader, "RPUSH jobs x");
    assert_eq!(local(&mut world, follower, "LLEN taken"), None);
}

#[test]
fn a_key_that_is_due_is_not_read_by_a_lease() {
    let (mut world, leader, follower) = leased(3);
    assert_eq!(ask(&mut world, leader, "SET soon 1 PX 30"), "OK");
    begin_write(&mut world, leader, "SET a 2");
    assert_eq!(
        local(&mut world, follower, "GET soon").as_deref(),
        Some("1")
    );
    world.run_ms(40);
    assert_eq!(local(&mut world, follower, "GET soon"), None);
    assert_eq!(local(&mut world, follower, "GET b").as_deref(), Some("1"));
}

#[test]
fn a_full_cache_reads_all_keys_but_its_next_victims() {
    let (mut world, leader, follower) = leased(3);
    let value = "v".repeat(500);
    let keys = Vec::from_iter((0..400).map(|it| format!("key{it}")));
    for key in &keys {
        assert_eq!(ask(&mut world, leader, &format!("SET {key} {value}")), "OK");
    }
    let bytes = world.replica(leader).store().data_bytes();
    let limit = format!(
        "CONFIG SET maxmemory-policy allkeys-lru maxmemory {}",
        bytes + 500
    );
    assert_eq!(ask(&mut world, leader, &limit), "OK");
    world.run_ms(500);
    let writer = begin_write(
        &mut world,
        leader,
        &format!("SET new {}", "v".repeat(3_000)),
    );
    let is_local = |key: &&String| local(&mut world, follower, &format!("EXISTS {key}")).is_some();
    let kept = Vec::from_iter(keys.iter().filter(is_local));
    assert!(kept.len() > 370, "{}", kept.len());
    stall_disks(&mut world, false);
    world.settle();
    assert_eq!(world.replies(writer), ["OK"]);
    assert!(world.replica(leader).metrics().keys_evicted > 0);
    for key in kept {
        assert_eq!(ask(&mut world, leader, &format!("EXISTS {key}")), "1");
    }
    // The list of victims cannot pay for this write.
    begin_write(
        &mut world,
        leader,
        &format!("SET new {}", "v".repeat(120_000)),
    );
    assert_eq!(local(&mut world, follower, "EXISTS absent"), None);
}

#[test]
fn a_holder_that_is_cut_off_pauses_writes_once_and_reads_nothing_stale() {
    let (mut world, leader, follower) = leased(3);
    world.isolate(follower);
    assert!((LEASE_MS..=BOUND_MS + TICK_MS).contains(&write_ms(&mut world, leader)));
    assert_eq!(local(&mut world, follower, "GET a"), None);
    assert_eq!(write_ms(&mut world, leader), 0);
    world.heal();
    await_leases(&mut world, &[follower]);
    assert_eq!(local(&mut world, follower, "GET a").as_deref(), Some("2"));
}

#[test]
fn a_compaction_ends_no_bound() {
    let mut world = World::ready_with(3, |config| config.log_tail_bytes = 0);
    let (leader, follower) = (world.leader(), world.follower());
    assert_eq!(ask(&mut world, leader, "CONFIG SET read-lease 1s"), "OK");
    await_leases(&mut world, &[1, 2, 3]);
    for line in ["SET a 1", "SAVE"] {
        assert_eq!(ask(&mut world, leader, line), "OK");
    }
    let raft = world.replica(leader).raft();
    assert_eq!(raft.base(), raft.last());
    world.isolate(follower);
    write_ms(&mut world, leader);
    assert!(!holds_lease(&mut world, follower));
}

#[test]
fn a_new_leader_outwaits_the_lease_of_a_silent_one() {
    let (mut world, leader, follower) = leased(3);
    world.frozen.insert(leader);
    world.isolate(leader);
    assert!(write_ms(&mut world, follower) >= BOUND_MS);
    assert!(!holds_lease(&mut world, leader));
}

#[test]
fn a_leader_that_has_not_read_its_log_outwaits_leases_too() {
    let mut world = World::ready(3);
    let leader = world.leader();
    assert_eq!(ask(&mut world, leader, "CONFIG SET read-lease 2s"), "OK");
    await_leases(&mut world, &[1, 2, 3]);
    let (holder, others) = (world.follower(), [1, 2, 3]);
    world.frozen.insert(holder);
    world.isolate(holder);
    for node in others.into_iter().filter(|it| *it != holder) {
        world.crash(node);
        world.start(node);
    }
    write_ms(&mut world, leader);
    assert!(!holds_lease(&mut world, holder));
}

#[test]
fn a_transfer_a_change_of_members_and_a_stop_pause_nothing() {
    let (mut world, leader, follower) = leased(3);
    assert_eq!(
        ask(&mut world, leader, &format!("QUORATE TRANSFER {follower}")),
        "OK"
    );
    assert_eq!(write_ms(&mut world, leader), 0);
    await_leases(&mut world, &[1, 2, 3]);
    assert_eq!(
        ask(&mut world, follower, "QUORATE ADD-NODE 127.0.0.1:8004"),
        "4"
    );
    assert_eq!(write_ms(&mut world, leader), 0);
    world.join();
    await_leases(&mut world, &[1, 2, 3, 4]);
    let (now, idle) = (world.now, world.client(leader));
    world.replica(leader).begin_shutdown(now);
    world.run_until("the client is closed", |it| {
        it.node(leader).closed.contains(&idle.id)
    });
    assert!(!world.replica(leader).shutdown_finished());
    world.run_until("the stop ends", |it| it.replica(leader).shutdown_finished());
    world.crash(leader);
    assert_eq!(write_ms(&mut world, follower), 0);
}

#[test]
fn a_handover_waits_only_for_an_absent_member_that_can_hold_a_lease() {
    for cause in [
        "QUORATE TRANSFER 2",
        "QUORATE DEMOTE 1 FORCE",
        "QUORATE REMOVE-NODE 1 FORCE",
        "stop",
    ] {
        for absent_ms in [0, 2 * LEASE_MS] {
            let (mut world, leader, _) = leased(5);
            assert_eq!(ask(&mut world, leader, "QUORATE TRANSFER 1"), "OK");
            world.run_ms(LEASE_MS);
            await_leases(&mut world, &[1, 2, 3, 4, 5]);
            world.isolate(5);
            world.run_ms(absent_ms);
            let now = world.now;
            match cause {
                "stop" => world.replica(1).begin_shutdown(now),
                _ => _ = send(&mut world, 1, cause),
            }
            world.run_until("node 1 has handed over", |it| it.leader() != 1);
            let paused_ms = write_ms(&mut world, 3);
            assert!(!holds_lease(&mut world, 5), "{cause}");
            assert!(absent_ms == 0 || paused_ms == 0, "{cause}: {paused_ms} ms");
        }
    }
}

#[test]
fn a_removed_holder_pauses_no_later_change_of_members() {
    let (mut world, leader, follower) = leased(4);
    let removal = format!("QUORATE REMOVE-NODE {follower}");
    assert_eq!(ask(&mut world, leader, &removal), "OK");
    world.retire(follower);
    assert_eq!(ask(&mut world, leader, "CONFIG SET read-lease 2s"), "OK");
    world.run_ms(5 * TICK_MS);
    assert_eq!(write_ms(&mut world, leader), 0);
}

#[test]
fn a_member_keeps_its_lease_after_single_slow_receipts() {
    let (mut world, leader, follower) = leased(3);
    for _ in 0..10 {
        world.fate = Box::new(move |_, to, _| match to == follower {
            true => Fate::IsLate { ms: 150 },
            false => Fate::Arrives,
        });
        assert_eq!(write_ms(&mut world, leader), 150);
        world.fate = Box::new(|_, _, _| Fate::Arrives);
        world.run_ms(160);
        assert_eq!(write_ms(&mut world, leader), 0);
        world.run_ms(160);
        assert!(holds_lease(&mut world, follower));
    }
}

#[test]
fn a_member_that_is_slow_again_and_again_stops_pausing_writes() {
    let (mut world, leader, follower) = leased(3);
    let pauses = [(); 6].map(|()| {
        world.fate = Box::new(move |_, to, _| match to == follower {
            true => Fate::IsLate { ms: 400 },
            false => Fate::Arrives,
        });
        let pause_ms = write_ms(&mut world, leader);
        world.run_ms(400 - pause_ms);
        world.fate = Box::new(|_, _, _| Fate::Arrives);
        world.run_ms(3_000);
        pause_ms
    });
    assert_eq!(pauses, [400, 400, 400, 0, 0, 0]);
    world.run_ms(2_000);
    assert!(holds_lease(&mut world, follower));
}

#[test]
fn a_far_member_loses_its_lease_and_slows_no_write() {
    let (mut world, leader, far) = leased(3);
    world.fate = Box::new(move |_, to, _| match to == far {
        true => Fate::IsLate { ms: 120 },
        false => Fate::Arrives,
    });
    world.run_until("a write is quick", |world| write_ms(world, leader) == 0);
    for _ in 0..30 {
        world.run_ms(100);
        assert_eq!(write_ms(&mut world, leader), 0);
    }
    assert_eq!(ask(&mut world, far, "GET a"), "2");
}
