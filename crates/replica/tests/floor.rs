//! Data of an old release serves only after it has risen to the floor of the feature levels.

use group::entry::features::FeatureLevels;
use group::{Condition, Config, PeerMessage, RegionRole};
use levels::OLDEST_SERVED;
use raft::{EntryKind, Message};

use crate::common::{Fate, World};
use crate::regions;

/// Returns the levels of a release that knows all up to this one.
pub(crate) fn up_to(newest: u32) -> FeatureLevels {
    FeatureLevels { least: 1, newest }
}

/// Returns a ready cluster that poses as the release of a level.
pub(crate) fn of_release(level: u32, count: u64, config: fn(&mut Config)) -> World {
    let mut world = World::of_release(up_to(level), count, config);
    world.await_ready();
    world
}

/// Stops all nodes, and starts these with this release.
pub(crate) fn upgrade_together(world: &mut World, ids: &[u64]) {
    world.settle();
    for id in 1..=world.nodes.len() as u64 {
        world.crash(id);
        world.node(id).levels = FeatureLevels::OF_THIS_RELEASE;
    }
    ids.iter().for_each(|id| world.start(*id));
}

pub(crate) fn level(world: &mut World, id: u64) -> u32 {
    world.replica(id).group().machine().feature_level()
}

/// Returns true if all these nodes have applied the level.
pub(crate) fn are_at(world: &mut World, ids: &[u64], wanted: u32) -> bool {
    ids.iter().all(|id| level(world, *id) == wanted)
}

pub(crate) fn await_level(world: &mut World, ids: &[u64], wanted: u32) {
    world.run_until("the level is reached", |world| are_at(world, ids, wanted));
}

pub(crate) fn ask(world: &mut World, id: u64, request: &[&str]) -> String {
    let client = world.client(id);
    world.show(client, request)
}

/// Returns three nodes of level 4 whose key `n` is 2. Each knows that its first write is committed.
fn with_old_data(config: fn(&mut Config)) -> World {
    let mut world = of_release(4, 3, config);
    for count in ["1", "2"] {
        assert_eq!(ask(&mut world, 1, &["INCR", "n"]), count);
        world.run_ms(100);
    }
    world
}

/// Returns a cluster, a node of it that is below the floor and gets no rise, and a node that serves.
pub(crate) fn with_node_below() -> (World, u64, u64) {
    let mut world = with_old_data(|_| {});
    upgrade_together(&mut world, &[1, 2]);
    await_level(&mut world, &[1, 2], OLDEST_SERVED);
    world.fate = Box::new(|_, to, message| match message {
        PeerMessage::Raft(Message::AppendEntries(append))
            if to == 3 && (append.entries.iter()).any(|it| it.kind == EntryKind::FeatureLevel) =>
        {
            Fate::IsLost
        }
        _ => Fate::Arrives,
    });
    world.start(3);
    world.run_ms(100);
    (world, 3, 1)
}

#[test]
fn a_majority_raises_old_data_to_the_floor_whatever_its_operator_holds() {
    let holds: [fn(&mut Config); 2] = [|_| {}, |it| it.feature_level_max = 4];
    for (config, last) in holds.into_iter().zip([levels::NEWEST, OLDEST_SERVED]) {
        let mut world = with_old_data(config);
        upgrade_together(&mut world, &[1, 2]);
        await_level(&mut world, &[1, 2], OLDEST_SERVED);
        assert_eq!(ask(&mut world, 2, &["INCR", "n"]), "3");
        world.run_ms(2_000);
        assert!(are_at(&mut world, &[1, 2], OLDEST_SERVED), "node 3 is away");

        world.start(3);
        world.await_ready();
        world.run_ms(2_000);
        assert!(are_at(&mut world, &[1, 2, 3], last));
        assert_eq!(ask(&mut world, 3, &["GET", "n"]), "3");
    }
}

#[test]
fn a_minority_with_old_data_says_why_it_does_not_serve() {
    let mut world = with_old_data(|_| {});
    upgrade_together(&mut world, &[1]);
    world.run_ms(2_000);
    let condition = world.replica(1).group().condition();
    assert_eq!(condition, Some(Condition::BelowFloor));
    assert!(!world.replica(1).is_ready());
    for request in [["GET", "n"], ["INCR", "n"]] {
        let reply = ask(&mut world, 1, &request);
        assert!(reply.starts_with("-LOADING ") && reply.contains("majority"));
    }
    assert!(ask(&mut world, 1, &["INFO", "raft"]).contains("feature_level:4"));
}

#[test]
fn an_operator_logs_in_below_the_floor() {
    let mut world = with_old_data(|_| {});
    let new_password = ["CONFIG", "SET", "requirepass", "hunter2"];
    assert_eq!(ask(&mut world, 1, &new_password), "OK");
    let admin = world.client(1);
    assert_eq!(world.show(admin, &["AUTH", "hunter2"]), "OK");
    assert_eq!(world.show(admin, &["INCR", "n"]), "3");
    world.run_ms(100);
    upgrade_together(&mut world, &[1]);
    world.run_ms(2_000);
    let client = world.client(1);
    for (request, part) in [
        (&["INFO", "raft"], "-NOAUTH"),
        (&["AUTH", "wrong"], "-WRONGPASS"),
        (&["AUTH", "hunter2"], "OK"),
        (&["INFO", "raft"], "feature_level:4"),
    ] {
        let reply = world.show(client, request);
        assert!(reply.contains(part), "{request:?}: {reply}");
    }
}

#[test]
fn old_data_rises_in_the_middle_of_a_replacement_and_ends_it() {
    let mut world = with_old_data(|_| {});
    world.crash(3);
    world.run_ms(500);
    let leader = world.leader();
    let replace = ["QUORATE", "REPLACE", "3", "127.0.0.1:8004"];
    assert_eq!(ask(&mut world, leader, &replace), "4");
    world.run_ms(100);
    // The next change of members is the joint one. It reaches every log, and stays uncommitted.
    let mut is_joint = false;
    world.fate = Box::new(move |_, to, message| match message {
        PeerMessage::Raft(Message::AppendEntries(append)) if to < 3 => {
            is_joint |= (append.entries.iter()).any(|it| it.kind == EntryKind::Membership);
            Fate::Arrives
        }
        PeerMessage::Raft(Message::AppendEntriesResponse(_)) if is_joint => Fate::IsLost,
        _ => Fate::Arrives,
    });
    world.join();
    let ids = [1, 2, 4];
    world.run_until("all are in the joint membership", |world| {
        (ids.iter()).all(|id| world.replica(*id).raft().conf().is_joint())
    });

    upgrade_together(&mut world, &ids);
    world.fate = Box::new(|_, _, _| Fate::Arrives);
    world.run_until("the replacement has ended", |world| {
        (ids.iter()).all(|id| {
            let replica = world.replica(*id);
            let conf = replica.raft().conf();
            !conf.is_joint() && conf.voters.iter().map(|it| it.0).eq(ids) && replica.is_ready()
        })
    });
    assert!(level(&mut world, 4) >= OLDEST_SERVED);
    assert_eq!(ask(&mut world, 4, &["INCR", "n"]), "3");
}

#[test]
fn no_batch_precedes_the_rise() {
    let mut world = with_old_data(|_| {});
    let old_end = world.replica(1).raft().last_index();
    upgrade_together(&mut world, &[1, 2, 3]);
    // A node that has applied nothing yet knows no level, so it takes these requests.
    for id in 1..=3 {
        let client = world.client(id);
        world.send(client, &[&["SET", "early", "1"]]);
    }
    world.await_ready();
    assert_eq!(ask(&mut world, 1, &["INCR", "n"]), "3");
    let raft = world.replica(1).raft();
    let entries = raft.entries_between(old_end, raft.last_index(), usize::MAX);
    let kinds = Vec::from_iter(entries.expect("in memory").iter().map(|it| it.kind));
    let first = |kind| kinds.iter().position(|it| *it == kind).expect("an entry");
    assert!(first(EntryKind::FeatureLevel) < first(EntryKind::Batch));
}

#[test]
fn old_data_rises_on_full_disks() {
    let mut world = with_old_data(|_| {});
    upgrade_together(&mut world, &[1, 2, 3]);
    for id in 1..=3 {
        let now = world.now;
        world.replica(id).at(now).group_mut().set_disk_full(true);
    }
    world.run_until("all serve", |it| {
        (1..=3).all(|id| level(it, id) >= OLDEST_SERVED)
    });
    assert_eq!(ask(&mut world, 3, &["GET", "n"]), "2");
}

#[test]
fn stored_standbys_below_the_floor_take_over_and_rise() {
    let mut world = regions::two_regions_of(up_to(levels::REGIONS));
    upgrade_together(&mut world, &regions::WEST);
    world.run_ms(2_000);
    assert!(!world.replica(2).group().has_reached_floor());
    assert_eq!(world.replica(2).group().region_role(), RegionRole::Standby);
    regions::take_over(&mut world);
    world.run_until("the west serves", |it| {
        regions::WEST.iter().all(|id| it.replica(*id).is_ready())
    });
    assert!(level(&mut world, 2) >= OLDEST_SERVED);
    assert_eq!(ask(&mut world, 3, &["GET", "kept"]), "1");
}

#[test]
fn a_program_that_does_not_know_the_floor_may_not_join() {
    let mut world = with_old_data(|_| {});
    upgrade_together(&mut world, &[1, 2]);
    let leader = world.leader();
    let join = [
        "QUORATE",
        "JOIN",
        "127.0.0.1:8004",
        "ff",
        "LEVELS",
        "1",
        "9",
    ];
    let reply = ask(&mut world, leader, &join);
    assert!(reply.contains("this program knows 9"), "{reply}");
}
