//! The log's time, as each node of a cluster knows it.

use crate::common::{Fate, World};
use group::PeerMessage;

#[test]
fn a_node_that_does_not_hear_the_leader_goes_on_with_its_time() {
    let mut world = World::ready(3);
    let (leader, deaf) = (world.leader(), world.follower());
    let third = 6 - leader - deaf;
    world.run_ms(2_000);
    // The leader steers the log's time towards two clocks that have jumped, one of which the deaf node cannot see.
    for id in [leader, third] {
        world.nodes[id as usize - 1].clock_offset_ms = -3_600_000;
    }
    world.cut.extend([(third, deaf), (deaf, third)]);
    world.fate = Box::new(move |from, to, message| match message {
        PeerMessage::Raft(_) if (from, to) == (leader, deaf) => Fate::IsLost,
        _ => Fate::Arrives,
    });
    world.run_ms(60_000);
    assert_eq!(world.replica(deaf).raft().leader(), None);
    let time_ms = |id| {
        let replica = world.nodes[id as usize - 1].replica.as_ref();
        replica
            .and_then(|it| it.group().log_clock().time_ms())
            .expect("it knows")
    };
    let apart_ms = time_ms(leader).abs_diff(time_ms(deaf));
    assert!(apart_ms <= 20, "{apart_ms} ms apart");
    let steered_ms = world.now.wall_ms.abs_diff(time_ms(leader));
    assert!((450..=550).contains(&steered_ms), "{steered_ms} ms");
}

#[test]
fn a_node_that_returns_takes_the_time_of_the_new_leader_at_once() {
    // The node also asks once a second, so it returns at two points of that period.
    for away_ms in [30_000, 30_500] {
        let mut world = World::ready(3);
        let away = world.leader();
        world.run_ms(2_000);
        for id in (1..=3).filter(|id| *id != away) {
            world.nodes[id as usize - 1].clock_offset_ms = -3_600_000;
            world.cut.extend([(id, away), (away, id)]);
        }
        world.run_ms(away_ms);
        let apart_ms = |world: &World| {
            let times = (world.nodes.iter())
                .filter_map(|it| it.replica.as_ref()?.group().log_clock().time_ms());
            times
                .clone()
                .max()
                .zip(times.min())
                .map(|(late, early)| late - early)
        };
        assert!(apart_ms(&world) > Some(200));
        world.cut.clear();
        while world.replica(away).raft().leader().is_none() {
            world.run_ms(10);
        }
        world.run_ms(30);
        assert!(
            apart_ms(&world) <= Some(20),
            "{:?} ms apart",
            apart_ms(&world)
        );
    }
}

const HOUR_MS: i64 = 3_600_000;

fn ask(world: &mut World, id: u64, line: &str) -> String {
    let client = world.client(id);
    world.show(client, &Vec::from_iter(line.split(' ')))
}

/// Sets all clocks, and lets the nodes hear of it.
fn set_clocks(world: &mut World, offset_ms: i64) {
    (world.nodes.iter_mut()).for_each(|it| it.clock_offset_ms = offset_ms);
    world.run_ms(1_200);
}

fn restart(world: &mut World, ids: &[u64], down_ms: u64) {
    ids.iter().for_each(|id| world.crash(*id));
    world.run_ms(down_ms);
    ids.iter().for_each(|id| world.start(*id));
    world.await_ready();
}

/// Returns the lead of the log's time over the clocks in whole minutes, and true if the log allows for it.
fn reported(world: &mut World) -> (i64, bool) {
    let info = ask(world, 1, "INFO raft");
    let off = info
        .lines()
        .find_map(|it| it.strip_prefix("log_time_off_ms:"));
    let off_ms: f64 = off.and_then(|it| it.parse().ok()).expect("a number");
    let minutes = (off_ms / 60_000.0).round() as i64;
    (minutes, info.contains("log_time_meets_ms:"))
}

#[test]
fn a_lock_lasts_for_its_time_when_the_clocks_are_set_and_nodes_restart() {
    let restarts: [(u64, &[u64]); 4] = [(1, &[1]), (3, &[1]), (3, &[1, 2]), (3, &[1, 2, 3])];
    for (count, ids) in restarts {
        for (step_ms, has_snapshot) in [(HOUR_MS, false), (HOUR_MS, true), (-HOUR_MS, false)] {
            let mut world = World::ready(count);
            let begun_us = world.now.mono_us;
            assert_eq!(ask(&mut world, 1, "SET before 1 PX 9000"), "OK");
            set_clocks(&mut world, step_ms);
            assert_eq!(ask(&mut world, 1, "SET after 1 PX 7800"), "OK");
            for id in (1..=count).filter(|_| has_snapshot) {
                assert_eq!(ask(&mut world, id, "SAVE"), "OK");
            }
            restart(&mut world, ids, 3_000);
            world.run_ms(8_800 - (world.now.mono_us - begun_us) / 1_000);
            let case = format!("{step_ms} ms, nodes {ids:?} of {count}");
            assert_eq!(ask(&mut world, 1, "EXISTS before after"), "2", "{case}");
            world.run_ms(400);
            assert_eq!(ask(&mut world, 1, "EXISTS before after"), "0", "{case}");
        }
    }
}

#[test]
fn absolute_times_follow_clocks_that_were_set_and_the_status_shows_the_difference() {
    for (step_ms, is_down) in [(HOUR_MS, false), (-HOUR_MS, false), (-HOUR_MS, true)] {
        let mut world = World::ready(3);
        assert_eq!(ask(&mut world, 1, "SET any 1"), "OK");
        assert_eq!(reported(&mut world), (0, false));
        if is_down {
            (1..=3).for_each(|id| world.crash(id));
            set_clocks(&mut world, step_ms);
            (1..=3).for_each(|id| world.start(id));
        } else {
            set_clocks(&mut world, step_ms);
        }
        // After a start, this is the first command.
        let seconds = world.local_now(1).wall_ms / 1_000 + 5;
        assert_eq!(ask(&mut world, 1, &format!("SET k 1 EXAT {seconds}")), "OK");
        assert_eq!(ask(&mut world, 2, "EXPIRETIME k"), seconds.to_string());
        world.run_ms(200);
        assert_eq!(reported(&mut world), (-step_ms / 60_000, true));
        world.run_until("the key expires", |it| ask(it, 3, "EXISTS k") == "0");
        let off_ms = world.local_now(1).wall_ms.abs_diff(seconds * 1_000);
        assert!(off_ms <= 20, "{off_ms} ms");

        set_clocks(&mut world, 0);
        assert_eq!(reported(&mut world).0, 0);
        let hashes = [1, 2, 3].map(|id| world.replica(id).group().machine().state_hash());
        assert_eq!(hashes, [hashes[0]; 3]);
    }
}

#[test]
fn one_wrong_clock_adds_no_entry_frees_no_lock_and_is_not_shown_to_clients() {
    let mut world = World::ready(3);
    let leader = world.leader();
    assert_eq!(ask(&mut world, leader, "SET lock 1 EX 60"), "OK");
    world.run_ms(1_000);
    let last = world.replica(leader).raft().last_index();
    world.node(leader).clock_offset_ms = HOUR_MS;
    world.run_ms(3_000);
    assert_eq!(world.replica(leader).raft().last_index(), last);
    let (time, seconds) = (ask(&mut world, leader, "TIME"), world.now.wall_ms / 1_000);
    let shown: u64 = time[1..11].parse().expect("seconds");
    assert!(shown.abs_diff(seconds) <= 1, "{time}");
    restart(&mut world, &[1, 2, 3], 1_000);
    assert_eq!(ask(&mut world, leader, "SET lock 2 NX"), "nil");
}

#[test]
fn an_abandoned_entry_does_not_advance_the_time() {
    let mut world = World::ready(3);
    let old = world.leader();
    ask(&mut world, old, "SET kept 1");
    world.run_ms(30_000);
    world.isolate(old);
    let client = world.client(old);
    world.send(client, &[&["SET", "abandoned", "1"]]);
    world.run_ms(20);
    (1..=3).for_each(|id| world.crash(id));
    world.heal();
    set_clocks(&mut world, -HOUR_MS);
    world.fate = Box::new(move |from, to, message| match message {
        PeerMessage::Raft(_) if from == old || to == old => Fate::IsLost,
        _ => Fate::Arrives,
    });
    (1..=3).for_each(|id| world.start(id));
    world.run_ms(5_000);
    for _ in 0..20 {
        world.run_ms(10);
        let [own_ms, other_ms] = [old, old % 3 + 1].map(|id| {
            world
                .replica(id)
                .group()
                .log_clock()
                .time_ms()
                .expect("a time")
        });
        assert!(world.replica(old).raft().last_time_ms() > other_ms + 10_000);
        assert!(own_ms.abs_diff(other_ms) <= 200, "{own_ms}, {other_ms}");
    }
}

#[test]
fn a_wrong_wall_clock_fails_no_wait_before_its_node_knows_the_time() {
    let mut world = World::ready(3);
    let follower = world.follower();
    world.kill(follower);
    world.node(follower).clock_offset_ms = 3_600_000;
    world.fate = Box::new(|_, _, message| match message {
        PeerMessage::ClockResponse(_) => Fate::IsLost,
        _ => Fate::Arrives,
    });
    world.start(follower);
    let client = world.client(follower);
    assert_eq!(world.show(client, &["SET", "k", "v"]), "OK");
    assert_eq!(world.replica(follower).group().log_clock().time_ms(), None);
    assert_eq!(world.show(client, &["BLPOP", "queue", "0.3"]), "nil");
}
