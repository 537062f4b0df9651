//! Members that spill, with bad or small disks.

use std::sync::Arc;

use group::DiskSample;
use kv::SpillState;

use super::{MIB, Machines};
use crate::common::spill_disk::Disk;
use crate::common::{TICK_MS, World};

/// Sessions of this number fill a node three times.
const SESSION_COUNT: usize = 600;
const SESSION_BYTES: usize = 30_000;

/// Returns three nodes of 6 MiB that spill and may evict, and their spill disks.
fn spilling() -> (Machines, [Arc<Disk>; 3]) {
    spilling_in(World::new(3))
}

fn spilling_in(mut world: World) -> (Machines, [Arc<Disk>; 3]) {
    let disks = [1, 2, 3].map(|id| {
        let disk = Arc::<Disk>::default();
        disk.set(SpillState::Ok, 1_000 * MIB);
        world.kill(id);
        world.node(id).spill_disk = Some(disk.clone());
        world.start(id);
        disk
    });
    world.await_ready();
    let mut machines = Machines::new(world);
    let request = [
        "CONFIG",
        "SET",
        "spill",
        "yes",
        "maxmemory-policy",
        "volatile-lru",
    ];
    assert_eq!(machines.ask(1, &request), "OK");
    machines.total_bytes = vec![6 * MIB; 3];
    machines.run_ms(1_100);
    (machines, disks)
}

/// Writes sessions that do not compress. Returns the number of evicted ones.
fn fill(machines: &mut Machines, through: u64) -> usize {
    let mut random = 1_u32;
    for number in 0..SESSION_COUNT {
        let value = String::from_iter((0..SESSION_BYTES).map(|_| {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            char::from(b'0' + (random >> 26) as u8)
        }));
        let client = machines.world.client(through);
        (machines.world).send(
            client,
            &[&["SET", &number.to_string(), &value, "EX", "9999"]],
        );
        let reply = (0..500).find_map(|_| {
            machines.run_ms(TICK_MS);
            machines.world.reply(client)
        });
        assert_eq!(
            reply.as_ref().map(crate::common::show).as_deref(),
            Some("OK"),
            "session {number}"
        );
    }
    SESSION_COUNT
        - machines
            .ask(through, &["DBSIZE"])
            .parse::<usize>()
            .expect("a number")
}

fn aside(machines: &mut Machines) -> Vec<u64> {
    let is_aside = |id: &u64| {
        machines
            .world
            .node(*id)
            .replica
            .as_ref()
            .is_some_and(|it| it.group().is_aside())
    };
    (1..=3).filter(is_aside).collect()
}

/// Returns a cluster with its last samples of memory, a node that has stepped aside, and the leader.
pub(crate) fn with_node_aside() -> (World, u64, u64) {
    let (mut machines, disks) = spilling();
    let (leader, bad) = (machines.world.leader(), machines.world.follower());
    disks[bad as usize - 1].set(SpillState::Failing, 0);
    machines.other_bytes[bad as usize - 1] = 5 * MIB - MIB / 4;
    let value = "v".repeat(SESSION_BYTES);
    for number in 0..SESSION_COUNT {
        if aside(&mut machines) == [bad] && machines.world.replica(bad).group().pauses_apply() {
            return (machines.world, bad, leader);
        }
        let client = machines.world.client(leader);
        (machines.world).send(client, &[&["SET", &number.to_string(), &value]]);
        machines.run_ms(100);
    }
    panic!("no node steps aside");
}

#[test]
fn a_node_with_a_bad_spill_disk_steps_aside_and_returns_with_all_keys() {
    for (state, is_leader) in [(SpillState::Failing, false), (SpillState::Full, true)] {
        let (mut machines, disks) = spilling();
        let (leader, follower) = (machines.world.leader(), machines.world.follower());
        let (bad, other) = (
            if is_leader { leader } else { follower },
            6 - leader - follower,
        );
        disks[bad as usize - 1].set(state, 0);
        assert_eq!(fill(&mut machines, other), 0);
        assert_eq!(aside(&mut machines), [bad]);
        assert_ne!(machines.world.leader(), bad);
        assert!(
            !machines
                .world
                .replica(other)
                .group()
                .serves(raft::NodeId(bad))
        );
        for request in [&["GET", "0"][..], &["DEL", "0"]] {
            let reply = machines.ask(bad, request);
            assert!(
                reply.starts_with("-DISKFULL") && reply.contains("spill disk"),
                "{reply}"
            );
        }
        let group = machines.world.replica(bad).group();
        assert!(!group.is_ready() && !group.is_memory_full());
        assert!(group.memory_sample().is_some_and(|it| it.free_bytes > MIB));

        disks[bad as usize - 1].set(SpillState::Ok, 1_000 * MIB);
        machines.run_ms(5_000);
        assert_eq!(aside(&mut machines), []);
        assert_eq!(machines.ask(bad, &["DBSIZE"]), SESSION_COUNT.to_string());
    }
}

#[test]
fn the_restart_of_a_healthy_node_does_not_let_a_bad_disk_evict() {
    let (mut machines, disks) = spilling();
    let (leader, bad) = (machines.world.leader(), machines.world.follower());
    machines.world.kill(6 - leader - bad);
    disks[bad as usize - 1].set(SpillState::Failing, 0);
    assert_eq!(fill(&mut machines, leader), 0);
    assert_eq!(aside(&mut machines), [bad]);
}

#[test]
fn a_node_that_restarts_with_a_bad_disk_evicts_nothing_before_it_knows_the_other_disks() {
    let (mut machines, disks) = spilling();
    let (leader, bad) = (machines.world.leader(), machines.world.follower());
    disks[bad as usize - 1].set(SpillState::Failing, 0);
    machines.world.kill(bad);
    machines.world.start(bad);
    machines.other_bytes[bad as usize - 1] = 4 * MIB + MIB / 2;
    assert_eq!(fill(&mut machines, leader), 0);
    assert_eq!(aside(&mut machines), [bad]);
}

#[test]
fn a_standby_that_has_stepped_aside_tells_the_check_of_a_failover() {
    let (mut machines, disks) = spilling_in(super::standbys::two_regions());
    disks[1].set(SpillState::Failing, 0);
    assert_eq!(fill(&mut machines, 1), 0);
    assert_eq!(aside(&mut machines), [2]);
    let reports = [2, 3].map(|id| machines.ask(id, &["QUORATE", "REGION", "STATE"]));
    assert_eq!(reports.map(|it| it.contains("overfull:1")), [true, false]);
}

#[test]
fn disks_that_fill_together_limit_the_data_and_leave_no_node_behind() {
    for (second_state, free_bytes) in [(SpillState::Full, 1_000 * MIB), (SpillState::Ok, MIB / 2)] {
        let (mut machines, disks) = spilling();
        disks[0].set(SpillState::Full, 0);
        disks[1].set(second_state, free_bytes);
        disks[2].set(SpillState::Ok, free_bytes);
        machines.run_ms(1_100);
        assert!(fill(&mut machines, 1) > SESSION_COUNT / 2);
        assert_eq!(aside(&mut machines), []);
    }
}

/// Gives the nodes data disks with this much free space, and lets that last.
fn set_data_disks(machines: &mut Machines, free_mib: [u64; 3]) {
    for (id, mib) in (1..).zip(free_mib) {
        machines
            .world
            .replica(id)
            .group_mut()
            .set_disk_sample(DiskSample {
                free_bytes: mib * MIB,
                ..DiskSample::default()
            });
    }
    machines.run_ms(23_000);
}

#[test]
fn the_data_disks_of_a_majority_refuse_producers_and_no_worker() {
    let (mut machines, _) = spilling();
    assert_eq!(machines.ask(1, &["RPUSH", "jobs", "1", "2"]), "2");
    set_data_disks(&mut machines, [0, 500, 500]);
    assert_eq!(machines.ask(2, &["RPUSH", "jobs", "3"]), "3");

    set_data_disks(&mut machines, [0, 0, 500]);
    let refusal = machines.ask(3, &["RPUSH", "jobs", "4"]);
    assert!(
        refusal.starts_with("-OOM") && refusal.contains("disk space"),
        "{refusal}"
    );
    assert_eq!(
        machines.ask(3, &["LMOVE", "jobs", "taken", "LEFT", "LEFT"]),
        "1"
    );
    let lacks_space = [1, 2, 3].map(|id| machines.world.replica(id).group().lacks_snapshot_space());
    assert_eq!(lacks_space, [true, true, false]);

    set_data_disks(&mut machines, [500; 3]);
    assert_eq!(machines.ask(1, &["RPUSH", "jobs", "4"]), "3");
}

#[test]
fn a_cache_that_spills_stays_within_its_data_disks() {
    let (mut machines, _) = spilling();
    set_data_disks(&mut machines, [40; 3]);
    let kept_bytes = (SESSION_COUNT - fill(&mut machines, 1)) * SESSION_BYTES;
    assert!((9 << 20..12 << 20).contains(&kept_bytes), "{kept_bytes}");

    let key_count = machines.ask(1, &["DBSIZE"]);
    set_data_disks(&mut machines, [20; 3]);
    assert_eq!(
        machines.ask(1, &["DBSIZE"]),
        key_count,
        "other files cost no key"
    );
    assert!(machines.ask(1, &["SET", "k", "v"]).starts_with("-OOM"));
}
