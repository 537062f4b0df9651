//! Clusters of mixed releases. The feature level rises only when all members support it, and nodes
//! that do not are excluded.

use crate::common::{World, show};
use crate::floor::{are_at, ask, await_level, level, of_release, up_to};
use group::{Config, StartError};

/// The highest levels of the last release and of this one.
const LAST: u32 = levels::NEWEST - 1;
const NEW: u32 = levels::NEWEST;

fn of_last_release(count: u64, config: fn(&mut Config)) -> World {
    of_release(LAST, count, config)
}

/// Returns the error of the last release's program at the new level.
fn too_old() -> String {
    format!(
        "this cluster runs at feature level {NEW}, this program knows {LAST}: install a newer Quorate"
    )
}

/// Installs a program that knows these levels, and starts it.
fn upgrade(world: &mut World, id: u64, newest: u32) {
    world.crash(id);
    world.node(id).levels = up_to(newest);
    world.start(id);
    world.await_ready();
}

/// Lets enough time pass for a leader to raise the level if it would.
fn give_time(world: &mut World) {
    world.run_ms(2_000);
}

#[test]
fn the_level_rises_with_the_last_node_and_clients_do_not_notice() {
    let mut world = of_last_release(3, |_| {});
    let mut count = 0;
    for id in 1..=3 {
        upgrade(&mut world, id, NEW);
        for node in 1..=3 {
            count += 1;
            assert_eq!(ask(&mut world, node, &["INCR", "n"]), count.to_string());
        }
        if id < 3 {
            give_time(&mut world);
            assert!(are_at(&mut world, &[1, 2, 3], LAST), "after node {id}");
        }
    }
    await_level(&mut world, &[1, 2, 3], NEW);
    let info = ask(&mut world, 2, &["INFO", "raft"]);
    assert!(info.contains(&format!(
        "feature_level:{NEW}\r\nfeature_level_known:{NEW}\r\nfeature_level_max:0"
    )));
    let leader = world.leader();
    let members = ask(&mut world, leader, &["QUORATE", "MEMBERS"]);
    assert_eq!(
        members.matches(&format!("feature-level {NEW}")).count(),
        4,
        "{members}"
    );
    let hashes = [1, 2, 3].map(|id| world.replica(id).group().machine().state_hash());
    assert!(hashes.iter().all(|hash| *hash == hashes[0]));
}

#[test]
fn a_node_that_is_away_holds_the_level_back_until_it_is_back_or_removed() {
    let mut world = of_last_release(3, |_| {});
    let away = world.follower();
    for id in (1..=3).filter(|id| *id != away) {
        upgrade(&mut world, id, NEW);
    }
    world.crash(away);
    world.node(away).levels = up_to(NEW);
    give_time(&mut world);
    let others: Vec<u64> = (1..=3).filter(|id| *id != away).collect();
    assert!(are_at(&mut world, &others, LAST));
    world.start(away);
    await_level(&mut world, &[1, 2, 3], NEW);

    let mut world = of_last_release(3, |_| {});
    let away = world.follower();
    for id in (1..=3).filter(|id| *id != away) {
        upgrade(&mut world, id, NEW);
    }
    let others: Vec<u64> = (1..=3).filter(|id| *id != away).collect();
    world.crash(away);
    let leader = world.leader();
    world.run_until("it is removed", |world| {
        let id = away.to_string();
        ask(world, leader, &["QUORATE", "REMOVE-NODE", &id, "FORCE"]) == "OK"
    });
    await_level(&mut world, &others, NEW);
}

#[test]
fn learners_count_too() {
    let mut world = of_last_release(1, |_| {});
    let added = ask(&mut world, 1, &["QUORATE", "ADD-NODE", "h:8002", "LEARNER"]);
    assert_eq!(added, "2");
    world.join();
    await_level(&mut world, &[2], LAST);
    upgrade(&mut world, 1, NEW);
    give_time(&mut world);
    assert!(are_at(&mut world, &[1, 2], LAST));
    upgrade(&mut world, 2, NEW);
    await_level(&mut world, &[1, 2], NEW);
}

#[test]
fn an_operator_holds_the_level_back_and_lets_it_rise() {
    let mut world = of_last_release(3, |config| config.feature_level_max = LAST);
    for id in 1..=3 {
        upgrade(&mut world, id, NEW);
    }
    give_time(&mut world);
    assert!(are_at(&mut world, &[1, 2, 3], LAST));
    // A downgrade is still possible.
    upgrade(&mut world, 1, LAST);
    assert_eq!(ask(&mut world, 1, &["SET", "k", "v"]), "OK");
    upgrade(&mut world, 1, NEW);
    for id in 1..=3 {
        let set = ask(&mut world, id, &["CONFIG", "SET", "feature-level-max", "0"]);
        assert_eq!(set, "OK");
    }
    await_level(&mut world, &[1, 2, 3], NEW);
    // The level does not fall.
    for id in 1..=3 {
        ask(&mut world, id, &["CONFIG", "SET", "feature-level-max", "1"]);
    }
    give_time(&mut world);
    assert!(are_at(&mut world, &[1, 2, 3], NEW));
}

#[test]
fn a_program_that_does_not_know_the_level_does_not_start_on_its_log_or_its_snapshot() {
    for has_snapshot in [false, true] {
        let mut world = of_last_release(3, |_| {});
        for id in 1..=3 {
            upgrade(&mut world, id, NEW);
        }
        await_level(&mut world, &[1, 2, 3], NEW);
        if has_snapshot {
            let now = world.now;
            for id in 1..=3 {
                world.replica(id).at(now).group_mut().request_snapshot();
            }
            world.run_until("snapshots", |world| {
                world.nodes.iter().all(|node| node.stored.is_some())
            });
        }
        let node = world.follower();
        world.crash(node);
        world.node(node).levels = up_to(LAST);
        let error = world.try_start(node).expect_err("it knows too little");
        assert!(matches!(error, StartError::FeatureLevel(_)), "{error}");
        assert_eq!(error.to_string(), too_old());
        world.node(node).levels = up_to(NEW);
        world.start(node);
        await_level(&mut world, &[node], NEW);
    }
}

#[test]
fn a_snapshot_of_a_level_that_is_not_known_is_not_installed() {
    let mut world = of_last_release(3, |_| {});
    for id in 1..=3 {
        upgrade(&mut world, id, NEW);
    }
    await_level(&mut world, &[1, 2, 3], NEW);
    let now = world.now;
    world.replica(1).at(now).group_mut().request_snapshot();
    world.run_until("a snapshot", |world| world.nodes[0].stored.is_some());
    let stored = world.nodes[0].stored.clone().expect("a snapshot");

    let mut other = of_last_release(1, |_| {});
    other.node(1).may_fail = true;
    other.install(1, stored);
    other.run_until("it stops", |other| other.nodes[0].fatal.is_some());
    let reason = other.nodes[0].fatal.clone().unwrap_or_default();
    assert!(reason.contains(&too_old()), "{reason}");
}

#[test]
fn a_node_that_is_sent_a_level_that_it_does_not_know_stops_before_it_acknowledges() {
    let mut world = of_last_release(3, |_| {});
    let old = 3;
    for id in [1, 2] {
        upgrade(&mut world, id, NEW);
    }
    world.run_until("a node that was upgraded leads", |world| {
        let leader = world.leader();
        leader != old || ask(world, leader, &["QUORATE", "TRANSFER", "1"]) == "OK"
    });
    // The others believe that it runs the newer release, as if it had been downgraded unnoticed.
    world.node(old).levels = up_to(NEW);
    world.heal();
    world.node(old).may_fail = true;
    world.run_until("the old program stops", |world| {
        world.nodes[old as usize - 1].fatal.is_some()
    });
    let reason = world.node(old).fatal.take().unwrap_or_default();
    assert_eq!(reason, too_old());
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    await_level(&mut world, &others, NEW);
    // The node neither stored nor acknowledged the entry.
    world.node(old).levels = up_to(LAST);
    assert!(world.try_start(old).is_ok());
}

#[test]
fn a_program_that_does_not_know_the_level_may_not_join() {
    let mut world = of_release(NEW, 1, |_| {});
    let mut join = |least: u32, newest: u32| {
        let line = format!("QUORATE JOIN 127.0.0.1:8002 ff LEVELS {least} {newest}");
        ask(&mut world, 1, &Vec::from_iter(line.split(' ')))
    };
    assert!(join(1, LAST).starts_with(&format!("-ERR {}", too_old())));
    assert!(join(NEW + 1, NEW + 2).contains(&format!("this program needs {}", NEW + 1)));
    let joined = join(2, NEW);
    assert!(joined.starts_with("[2 "), "{joined}");
}

#[test]
fn a_level_survives_a_restart_of_all_and_a_snapshot_tells_it() {
    let mut world = of_last_release(3, |_| {});
    for id in 1..=3 {
        upgrade(&mut world, id, NEW);
    }
    await_level(&mut world, &[1, 2, 3], NEW);
    let now = world.now;
    world.replica(2).at(now).group_mut().request_snapshot();
    world.run_until("a snapshot", |world| world.nodes[1].stored.is_some());
    for id in 1..=3 {
        world.crash(id);
    }
    for id in 1..=3 {
        world.start(id);
    }
    assert_eq!(level(&mut world, 2), NEW, "before it has heard of anybody");
    world.await_ready();
    await_level(&mut world, &[1, 2, 3], NEW);
    let client = world.client(1);
    let set = world.call(client, &["SET", "k", "v"]);
    assert_eq!(show(&set), "OK");
}
