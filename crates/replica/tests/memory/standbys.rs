//! Standbys with less memory than the voters.

use super::{MIB, Machines};
use crate::common::{TICK_MS, World};

const STANDBYS: [u64; 2] = [2, 3];

/// Keys of this number take 5 MiB, and a standby has room for 3.5 MiB.
const KEY_COUNT: usize = 50;

/// Returns a voter and two standbys.
pub(super) fn two_regions() -> World {
    let mut world = World::ready(1);
    world.region = |id| if id == 1 { "east" } else { "west" };
    world.kill(1);
    world.start(1);
    world.await_ready();
    for id in STANDBYS {
        let (client, address) = (world.client(1), format!("127.0.0.1:{}", 8000 + id));
        world.run_until("the node is added", |world| {
            world.show(client, &["QUORATE", "ADD-NODE", &address]) == id.to_string()
        });
        world.join();
        world.run_until("the node is a standby", |world| {
            world.replica(id).group().is_standby(raft::NodeId(id))
        });
    }
    world
}

/// Returns a voter, and two standbys that its data has filled.
fn overfull() -> Machines {
    let mut machines = Machines::new(two_regions());
    for id in STANDBYS {
        machines.resize(id, 4 * MIB);
    }
    let value = "v".repeat(100 << 10);
    for key in 0..KEY_COUNT {
        assert_eq!(machines.ask(1, &["SET", &key.to_string(), &value]), "OK");
        machines.run_ms(5 * TICK_MS);
    }
    machines.run_ms(5_000);
    assert_eq!(stopped(&mut machines), STANDBYS);
    machines
}

/// Returns that cluster with its last samples of memory.
pub(crate) fn with_overfull() -> World {
    overfull().world
}

fn stopped(machines: &mut Machines) -> Vec<u64> {
    let is_stopped = |id: &u64| machines.world.replica(*id).group().is_overfull_standby();
    STANDBYS.into_iter().filter(is_stopped).collect()
}

fn installed(machines: &mut Machines) -> [u32; 2] {
    STANDBYS.map(|id| machines.world.node(id).snapshots_installed)
}

fn assert_follow(machines: &mut Machines) {
    machines.run_ms(8_000);
    assert_eq!(stopped(machines), [0; 0]);
    assert_eq!(machines.ask(1, &["SET", "later", "1"]), "OK");
    for id in STANDBYS {
        assert_eq!(machines.ask(id, &["GET", "later"]), "1");
    }
}

#[test]
fn a_standby_follows_again_after_a_flush_also_if_it_has_restarted() {
    let mut machines = overfull();
    machines.world.kill(3);
    assert_eq!(machines.ask(1, &["FLUSHALL"]), "OK");
    machines.world.start(3);
    assert_follow(&mut machines);
}

#[test]
fn a_standby_gets_one_snapshot_and_only_when_the_data_fits() {
    let mut machines = overfull();
    let delete = |machines: &mut Machines, keys: std::ops::Range<usize>| {
        keys.for_each(|key| assert_eq!(machines.ask(1, &["DEL", &key.to_string()]), "1"));
    };
    delete(&mut machines, 0..10);
    machines.run_ms(8_000);
    assert_eq!(installed(&mut machines), [0, 0]);
    assert_eq!(machines.world.node(1).snapshots_taken, 0);

    // One standby stays able to fail over while the other gets its snapshot.
    machines.world.transfers_stalled = true;
    delete(&mut machines, 10..25);
    machines.run_ms(8_000);
    assert_eq!(machines.world.transfers.len(), 1);
    machines.world.transfers_stalled = false;
    assert_follow(&mut machines);
    assert_eq!(installed(&mut machines), [1, 1]);
}
