//! Members with little free memory.

use crate::common::{TICK_MS, World};
use replica::{FeatureLevels, MemorySample};

const MIB: u64 = 1 << 20;

/// A cluster whose nodes need one byte of memory for each byte of data, and keep 1 MiB free.
struct Machines {
    world: World,
    /// The memory of each node.
    total_bytes: Vec<u64>,
    /// The memory of each process, if it does not follow the data.
    resident_bytes: Option<u64>,
    reserve_bytes: u64,
}

impl Machines {
    fn new(world: World) -> Self {
        let mut machines = Machines {
            world,
            total_bytes: vec![100 * MIB; 3],
            resident_bytes: None,
            reserve_bytes: MIB,
        };
        machines.run_ms(100);
        machines
    }

    fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms / TICK_MS {
            for (id, &total_bytes) in (1..).zip(&self.total_bytes) {
                let now = self.world.local_now(id);
                let Some(replica) = &mut self.world.node(id).replica else {
                    continue;
                };
                let resident_bytes = self.resident_bytes.unwrap_or(replica.metrics().data_bytes);
                replica.sample_memory(now, || MemorySample {
                    total_bytes,
                    free_bytes: total_bytes.saturating_sub(resident_bytes),
                    resident_bytes,
                    reserve_bytes: Some(self.reserve_bytes),
                });
            }
            self.world.run_ms(TICK_MS);
        }
    }

    /// Gives a node this much memory, and lets the cluster notice.
    fn resize(&mut self, id: u64, total_bytes: u64) {
        self.total_bytes[id as usize - 1] = total_bytes;
        self.run_ms(1_100);
    }

    fn ask(&mut self, id: u64, request: &[&str]) -> String {
        let client = self.world.client(id);
        self.world.show(client, request)
    }

    fn room(&mut self) -> Option<u64> {
        let leader = self.world.leader();
        self.world.replica(leader).metrics().memory_room_bytes
    }

    fn last_index(&mut self) -> u64 {
        let leader = self.world.leader();
        self.world.replica(leader).raft().last_index().0
    }
}

fn no_room() -> String {
    format!("-{}", kv::OUT_OF_ROOM)
}

#[test]
fn one_full_member_stops_growth_everywhere_until_it_has_memory_again() {
    for is_leader in [true, false] {
        let mut machines = Machines::new(World::ready(3));
        let full = if is_leader {
            machines.world.leader()
        } else {
            machines.world.follower()
        };
        assert_eq!(machines.room(), Some(99 * MIB / 2));
        machines.ask(1, &["MSET", "a", "1", "b", "2"]);
        machines.resize(full, MIB);
        let last_index = machines.last_index();
        for id in 1..=3 {
            assert_eq!(machines.ask(id, &["SET", "k", "v"]), no_room());
            assert_eq!(machines.ask(id, &["GET", "a"]), "1");
            assert_eq!(machines.world.replica(id).metrics().memory_full, id == full);
        }
        assert_eq!(
            machines.last_index(),
            last_index,
            "refused writes stay out of the log"
        );
        assert_eq!(machines.ask(1, &["DEL", "b"]), "1");
        machines.resize(full, 10 * MIB);
        assert_eq!(machines.ask(2, &["SET", "k", "v"]), "OK");
    }
}

#[test]
fn a_steady_cluster_writes_no_rooms() {
    let mut machines = Machines::new(World::ready(3));
    let last_index = machines.last_index();
    for step in 0..30 {
        machines.resize(1 + step % 3, (90 + step % 4 * 7) * MIB);
    }
    assert_eq!(machines.last_index(), last_index);
    machines.resize(2, 50 * MIB);
    assert_eq!(machines.last_index(), last_index + 1);
}

#[test]
fn a_load_fills_the_memory_up_to_the_reserve_without_an_earlier_refusal() {
    let mut machines = Machines::new(World::ready(3));
    let follower = machines.world.follower();
    machines.resize(follower, 5 * MIB);
    let (value, last_index) = ("v".repeat(20_000), machines.last_index());
    let mut count = 0;
    while machines.ask(1, &["SET", &count.to_string(), &value]) == "OK" {
        machines.run_ms(TICK_MS);
        count += 1;
    }
    assert!((190..=208).contains(&count), "{count}");
    let room_count = machines.last_index() - last_index - count;
    assert!(room_count < 20, "{room_count}");
}

#[test]
fn a_pipeline_cannot_outrun_the_reports() {
    let mut machines = Machines::new(World::ready(3));
    let keys = Vec::from_iter((0..200).map(|number| number.to_string()));
    let writes = Vec::from_iter(keys.iter().map(|key| ["SETRANGE", key, "1048575", "x"]));
    let mut requests = Vec::from_iter(writes.iter().map(|write| &write[..]));
    requests.extend([&["MULTI"][..], &["SET", "k", "v"], &["EXEC"]]);
    let client = machines.world.client(2);
    let replies = machines.world.pipeline(client, &requests);
    let replies = Vec::from_iter(replies.iter().map(crate::common::show));
    assert_eq!(replies.iter().position(|it| *it == no_room()), Some(50));
    assert!(
        replies[202].starts_with("-EXECABORT") && replies[202].contains("too little free memory")
    );
}

#[test]
fn writes_are_paced_while_they_can_fill_more_zeros_than_there_is_room() {
    let mut machines = Machines::new(World::ready(3));
    machines.resident_bytes = Some(MIB);
    let leader = machines.world.leader();
    let offsets = Vec::from_iter((0..4_000).map(|number| number.to_string()));
    let writes = Vec::from_iter(offsets.iter().map(|offset| ["SETBIT", "k", offset, "1"]));
    let requests = Vec::from_iter(writes.iter().map(|write| &write[..]));
    let mut entry_counts = Vec::new();
    for last_bit in ["8", "4294967295"] {
        machines.ask(leader, &["SETBIT", "k", last_bit, "1"]);
        machines.run_ms(100);
        let (client, last_index) = (machines.world.client(leader), machines.last_index());
        let replies = machines.world.pipeline(client, &requests);
        assert!(replies.iter().all(|reply| reply.as_error().is_none()));
        entry_counts.push(machines.last_index() - last_index);
    }
    assert_eq!(entry_counts, [1, 9]);
}

#[test]
fn a_full_member_that_dies_does_not_lock_the_cluster() {
    for is_reachable in [true, false] {
        let mut machines = Machines::new(World::ready(3));
        let (leader, full) = (machines.world.leader(), machines.world.follower());
        machines.resize(full, MIB);
        assert_eq!(machines.room(), Some(0));
        match is_reachable {
            true => machines.world.kill(full),
            false => machines.world.isolate(full),
        }
        machines.run_ms(3_000);
        assert_eq!(machines.ask(leader, &["SET", "k", "v"]), "OK");
    }
}

#[test]
fn a_new_leader_keeps_the_room_of_a_full_member() {
    let mut machines = Machines::new(World::ready(3));
    let (leader, full) = (machines.world.leader(), machines.world.follower());
    let other = 6 - leader - full;
    machines.resize(full, MIB);
    let reply = machines.ask(leader, &["QUORATE", "TRANSFER", &other.to_string()]);
    assert_eq!(reply, "OK");
    for _ in 0..400 {
        machines.run_ms(TICK_MS);
        let room = machines.world.replica(other).metrics().memory_room_bytes;
        assert_eq!(room, Some(0));
    }
    assert_eq!(machines.world.leader(), other);
}

#[test]
fn a_restart_with_more_memory_or_without_the_check_ends_the_refusals() {
    for (total_bytes, reserve_bytes, room) in [(9 * MIB, MIB, Some(4 * MIB)), (MIB, 0, None)] {
        let mut machines = Machines::new(World::ready(3));
        machines.resize(1, MIB);
        assert_eq!(machines.room(), Some(0));
        (1..=3).for_each(|id| machines.world.kill(id));
        (1..=3).for_each(|id| machines.world.start(id));
        machines.world.await_ready();
        (machines.total_bytes[0], machines.reserve_bytes) = (total_bytes, reserve_bytes);
        machines.run_ms(100);
        assert_eq!(machines.room(), room);
        assert_eq!(machines.ask(1, &["SET", "k", "v"]), "OK");
    }
}

#[test]
fn a_cluster_below_level_5_has_no_room() {
    let levels = FeatureLevels {
        least: 1,
        newest: 4,
    };
    let mut world = World::of_release(levels, 3, |_| {});
    world.await_ready();
    let mut machines = Machines::new(world);
    let (leader, last_index) = (machines.world.leader(), machines.last_index());
    machines.resize(leader, MIB);
    assert_eq!((machines.room(), machines.last_index()), (None, last_index));
    assert!(!machines.world.replica(leader).metrics().memory_full);
    assert_eq!(machines.ask(1, &["SET", "k", "v"]), "OK");
}
