//! Members that are far apart: the round trips of a request, and the place of the leader.

use group::{PeerMessage, Placement};

use crate::common::{Fate, TICK_MS, World};

/// A message takes two ticks.
const ROUND_TRIP_MS: u64 = 4 * TICK_MS;

/// Returns a cluster whose nodes know that they are far apart, with its leader and a follower.
fn far() -> (World, u64, u64) {
    let mut world = World::with(3, |config| config.election_timeout_ms = 500);
    world.await_ready();
    world.latency_ms = ROUND_TRIP_MS / 2;
    world.run_ms(10_000);
    let (leader, follower) = (world.leader(), world.follower());
    wait_ms(&mut world, leader, &["SET", "written", "1"]);
    world.run_ms(ROUND_TRIP_MS);
    (world, leader, follower)
}

fn wait_ms(world: &mut World, node: u64, request: &[&str]) -> u64 {
    let (client, began_us) = (world.client(node), world.now.mono_us);
    assert!(!world.show(client, request).starts_with('-'));
    (world.now.mono_us - began_us) / 1_000
}

fn placed(placements: [(&str, u32); 3]) -> World {
    let mut world = World::new(3);
    for (id, (zone, priority)) in (1..).zip(placements) {
        let placement = Placement::new(zone, priority).expect("valid");
        world.replica(id).group_mut().set_placement(placement);
    }
    world.await_ready();
    world
}

fn make_leader(world: &mut World, id: u64) {
    let leader = world.leader();
    let client = world.client(leader);
    let reply = world.show(client, &["QUORATE", "TRANSFER", &id.to_string()]);
    assert_eq!((reply.as_str(), world.leader()), ("OK", id));
}

#[test]
fn a_write_takes_one_round_trip_at_every_node() {
    let (mut world, leader, follower) = far();
    for node in [leader, follower] {
        assert_eq!(wait_ms(&mut world, node, &["SET", "a", "1"]), ROUND_TRIP_MS);
    }
}

#[test]
fn a_read_at_the_leader_sees_the_write_that_a_follower_has_committed() {
    let (mut world, leader, follower) = far();
    // The leader hears of no sync for a while, but its rounds go on.
    world.fate = Box::new(|_, _, message| match message {
        PeerMessage::Raft(raft::Message::AppendEntriesResponse(_)) => Fate::IsLate { ms: 200 },
        _ => Fate::Arrives,
    });
    assert_eq!(
        wait_ms(&mut world, follower, &["SET", "a", "1"]),
        ROUND_TRIP_MS
    );
    let reader = world.client(leader);
    assert_eq!(world.show(reader, &["GET", "a"]), "1");
}

#[test]
fn a_read_outlives_an_announced_entry_that_is_lost_with_its_leader() {
    let (mut world, leader, follower) = far();
    let other = 6 - leader - follower;
    world.fate = Box::new(|_, _, message| match message {
        PeerMessage::Raft(raft::Message::AppendEntries(it)) if !it.entries.is_empty() => {
            Fate::IsLost
        }
        PeerMessage::Notice(_) => Fate::IsLost,
        _ => Fate::Arrives,
    });
    for _ in 0..5 {
        let writer = world.client(follower);
        world.send(writer, &[&["SET", "a", "1"]]);
        world.run_ms(TICK_MS);
    }
    world.run_ms(ROUND_TRIP_MS);
    let reader = world.client(other);
    world.send(reader, &[&["EXISTS", "b"]]);
    world.run_ms(2 * ROUND_TRIP_MS);
    assert_eq!(world.replies(reader), [""; 0]);
    world.fate = Box::new(|_, _, _| Fate::Arrives);
    world.crash(leader);
    world.crash(follower);
    world.start(follower);
    assert_eq!(crate::common::show(&world.pipeline_rest(reader, 1)[0]), "0");
}

/// Hangs both followers' disks, and sends a script that can change any key through one of them.
fn write_to_hung_disks(world: &mut World, leader: u64, follower: u64) {
    for id in (1..=3).filter(|it| *it != leader) {
        world.node(id).disk_stalled = true;
    }
    let writer = world.client(follower);
    world.send(writer, &[&["EVAL", "redis.call('INCR', 'written')", "0"]]);
}

#[test]
fn a_read_waits_for_no_disk_of_a_follower() {
    // The grace and the repeated request each take a tick here.
    let wait_ms_max = 2 * ROUND_TRIP_MS + 2 * TICK_MS;
    for (node, after_ms) in (1..=3).flat_map(|it| [2, 5].map(|ticks| (it, ticks * TICK_MS))) {
        let (mut world, leader, follower) = far();
        write_to_hung_disks(&mut world, leader, follower);
        world.run_ms(after_ms);
        let first_ms = wait_ms(&mut world, node, &["GET", "written"]);
        assert!(
            first_ms <= wait_ms_max,
            "{first_ms} ms at node {node}, after {after_ms} ms"
        );
        world.run_ms(2 * ROUND_TRIP_MS);
        assert_eq!(
            wait_ms(&mut world, node, &["GET", "written"]),
            ROUND_TRIP_MS
        );
    }
}

#[test]
fn reads_go_on_after_the_follower_with_the_hung_write_has_died() {
    let (mut world, leader, follower) = far();
    write_to_hung_disks(&mut world, leader, follower);
    world.run_ms(2 * ROUND_TRIP_MS);
    world.crash(follower);
    world.run_ms(2 * ROUND_TRIP_MS);
    for node in [leader, 6 - leader - follower] {
        let reader = world.client(node);
        assert_eq!(world.show(reader, &["GET", "written"]), "1");
    }
}

#[test]
fn a_writers_death_stops_no_read_while_the_other_followers_disk_hangs() {
    let (mut world, leader, follower) = far();
    world.node(6 - leader - follower).disk_stalled = true;
    wait_ms(&mut world, follower, &["SET", "a", "1"]);
    world.run_ms(1_000);
    let writer = world.client(follower);
    world.send(writer, &[&["SET", "a", "2"]]);
    world.settle();
    world.run_ms(ROUND_TRIP_MS / 2);
    world.crash(follower);
    let reader = world.client(leader);
    assert_eq!(world.show(reader, &["GET", "a"]), "1");
}

#[test]
fn other_keys_are_read_if_a_disk_hangs_just_as_the_writers_node_dies() {
    let (mut world, leader, follower) = far();
    let other = 6 - leader - follower;
    wait_ms(&mut world, follower, &["SET", "a", "1"]);
    world.run_ms(2 * ROUND_TRIP_MS);
    world.node(other).disk_stalled = true;
    wait_ms(&mut world, follower, &["SET", "a", "2"]);
    world.crash(follower);
    let doubtful = [leader, other].map(|node| {
        let reader = world.client(node);
        assert_eq!(world.show(reader, &["GET", "written"]), "1");
        world.send(reader, &[&["GET", "a"]]);
        reader
    });
    world.run_ms(1_000);
    assert!(doubtful.iter().all(|it| world.replies(*it).is_empty()));
    world.node(other).disk_stalled = false;
    for reader in doubtful {
        assert_eq!(crate::common::show(&world.pipeline_rest(reader, 1)[0]), "2");
    }
}

#[test]
fn a_follower_commits_by_itself_again_after_hangs_and_after_a_restart() {
    let (mut world, leader, follower) = far();
    for _ in 0..5 {
        write_to_hung_disks(&mut world, leader, follower);
        world.run_ms(2 * ROUND_TRIP_MS);
        (1..=3).for_each(|id| world.node(id).disk_stalled = false);
        world.run_ms(1_000);
    }
    assert_eq!(
        wait_ms(&mut world, follower, &["SET", "a", "1"]),
        ROUND_TRIP_MS
    );
    world.crash(follower);
    world.start(follower);
    world.run_ms(1_000);
    assert_eq!(
        wait_ms(&mut world, follower, &["SET", "a", "1"]),
        ROUND_TRIP_MS
    );
}

#[test]
fn a_read_does_not_wait_for_the_round_of_another() {
    let (mut world, leader, follower) = far();
    for node in [leader, follower] {
        for _ in 0..3 {
            let other = world.client(node);
            world.send(other, &[&["GET", "a"]]);
            world.settle();
        }
        assert_eq!(wait_ms(&mut world, node, &["GET", "a"]), ROUND_TRIP_MS);
    }
}

#[test]
fn the_leadership_goes_to_the_highest_priority_that_keeps_up() {
    let mut world = placed([("a", 1), ("b", 3), ("c", 2)]);
    make_leader(&mut world, 1);
    world.node(2).disk_stalled = true;
    let client = world.client(1);
    assert_eq!(world.show(client, &["SET", "a", "1"]), "OK");
    world.run_ms(9_000);
    assert_eq!(world.leader(), 1);
    world.run_until("node 3 leads", |it| it.leader() == 3);
    world.node(2).disk_stalled = false;
    world.run_until("node 2 leads", |it| it.leader() == 2);
    let term = world.replica(2).raft().term();
    world.run_ms(60_000);
    assert_eq!(world.replica(2).raft().term(), term);
}

#[test]
fn a_voter_whose_syncs_outlast_an_election_gets_no_leadership() {
    let mut world = placed([("", 0), ("", 1), ("", 0)]);
    make_leader(&mut world, 1);
    let (client, term) = (world.client(1), world.replica(1).raft().term());
    for _ in 0..50 {
        world.node(2).disk_stalled = true;
        assert_eq!(world.show(client, &["SET", "a", "1"]), "OK");
        world.run_ms(400);
        world.node(2).disk_stalled = false;
        world.run_ms(TICK_MS);
    }
    assert_eq!(world.replica(1).raft().term(), term);
}

#[test]
fn a_voter_that_lacks_a_link_gets_no_leadership() {
    let mut world = placed([("", 0), ("", 1), ("", 0)]);
    make_leader(&mut world, 1);
    let now = world.now;
    for (node, peer) in [(2, 3), (3, 2)] {
        world.cut.insert((node, peer));
        (world.replica(node))
            .at(now)
            .group_mut()
            .peer_disconnected(raft::NodeId(peer), group::Disconnect::Reset);
    }
    world.run_ms(30_000);
    assert_eq!(world.leader(), 1);
    world.crash(3);
    world.run_until("node 2 leads", |it| it.leader() == 2);
}

/// Returns the seconds that node 2 waits for the leadership, each time after `depose` has taken it away.
fn trials(depose: fn(&mut World)) -> [u64; 3] {
    let mut world = placed([("", 0), ("", 1), ("", 0)]);
    make_leader(&mut world, 1);
    [(); 3].map(|()| {
        let began_us = world.now.mono_us;
        world.run_until("node 2 leads", |it| it.leader() == 2);
        let seconds = (world.now.mono_us - began_us) / 1_000_000;
        depose(&mut world);
        assert_eq!(world.leader(), 1);
        seconds
    })
}

fn restart_node_2(world: &mut World) {
    world.crash(2);
    world.leader();
    world.start(2);
    let placement = Placement::new("", 1).expect("valid");
    world.replica(2).group_mut().set_placement(placement);
}

#[test]
fn only_a_failed_handover_lengthens_the_next_wait() {
    assert_eq!(trials(restart_node_2), [10, 20, 40]);
    assert_eq!(trials(|it| make_leader(it, 1)), [10; 3]);
    let fails_later = |world: &mut World| {
        world.run_ms(11_000);
        restart_node_2(world);
    };
    assert_eq!(trials(fails_later), [10; 3]);
}

#[test]
fn every_handover_goes_to_the_highest_priority_that_keeps_up() {
    let causes: [fn(&mut World); 5] = [
        |world| {
            let now = world.now;
            world.replica(2).begin_shutdown(now);
        },
        |world| {
            let now = world.now;
            world.replica(2).at(now).group_mut().set_disk_full(true);
        },
        |world| send(world, 2, &["QUORATE", "DEMOTE", "2", "FORCE"]),
        |world| send(world, 2, &["QUORATE", "REMOVE-NODE", "2", "FORCE"]),
        |world| send(world, 2, &["SENTINEL", "FAILOVER", "mymaster"]),
    ];
    fn send(world: &mut World, node: u64, request: &[&str]) {
        let client = world.client(node);
        world.send(client, &[request]);
    }
    for (at, cause) in causes.into_iter().enumerate() {
        for (preferred, other) in [(1, 3), (3, 1)] {
            let mut priorities = [("", 0), ("", 2), ("", 0)];
            priorities[preferred as usize - 1].1 = 1;
            let mut world = placed(priorities);
            make_leader(&mut world, 2);
            world.run_ms(2_000);
            cause(&mut world);
            world.run_ms(1_000);
            assert_eq!(world.leader(), preferred, "cause {at}, beside {other}");
        }
    }
    let mut world = placed([("", 0), ("", 2), ("", 1)]);
    make_leader(&mut world, 2);
    world.node(3).disk_stalled = true;
    send(&mut world, 2, &["SET", "a", "1"]);
    world.run_ms(2_000);
    causes[0](&mut world);
    world.run_ms(TICK_MS);
    assert!(world.replica(1).raft().is_leader());
}

#[test]
fn a_failover_through_a_follower_passes_over_a_preferred_voter_that_lags() {
    let mut world = placed([("", 0), ("", 2), ("", 1)]);
    make_leader(&mut world, 2);
    world.node(3).disk_stalled = true;
    let client = world.client(1);
    assert_eq!(world.show(client, &["SET", "a", "1"]), "OK");
    world.run_ms(1_500);
    assert_eq!(
        world.show(client, &["SENTINEL", "FAILOVER", "mymaster"]),
        "OK"
    );
    assert_eq!(world.leader(), 1);
}

#[test]
fn clients_and_peers_learn_the_zone() {
    let mut world = placed([("eu-1a", 0), ("eu-1b", 0), ("", 0)]);
    let [named, plain] = [1, 3].map(|id| world.client(id));
    assert!(
        world
            .show(named, &["INFO", "server"])
            .contains("availability_zone:eu-1a\r\n")
    );
    assert!(
        world
            .show(named, &["HELLO"])
            .ends_with("availability_zone eu-1a]")
    );
    assert!(!world.show(plain, &["HELLO"]).contains("availability_zone"));
    let reply = world.show(named, &["CONFIG", "GET", "availability-zone"]);
    assert_eq!(reply, "[availability-zone eu-1a]");
    assert!(
        world
            .show(plain, &["INFO", "status"])
            .contains("zone=eu-1b")
    );
}
