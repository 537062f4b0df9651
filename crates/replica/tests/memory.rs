//! Members with little free memory.

pub(crate) mod disks;
mod shares;
mod stalled_views;
pub(crate) mod standbys;
mod views;

use crate::common::{TICK_MS, World};
use group::MemorySample;

const MIB: u64 = 1 << 20;

/// A cluster whose nodes need one byte of memory for each byte of data, and keep 1 MiB free.
struct Machines {
    world: World,
    /// The memory of each node.
    total_bytes: Vec<u64>,
    /// The memory of each process, if it does not follow the data.
    resident_bytes: Option<u64>,
    /// The memory that each process takes beside its data.
    other_bytes: [u64; 3],
    reserve_bytes: u64,
}

impl Machines {
    fn new(world: World) -> Self {
        let mut machines = Machines {
            world,
            total_bytes: vec![100 * MIB; 3],
            resident_bytes: None,
            other_bytes: [0; 3],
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
                let store = replica.store();
                while store.spill().read_next() || store.spill().write_next() {}
                let data_bytes = store.data_bytes() - store.spilled_bytes();
                let resident_bytes = self
                    .resident_bytes
                    .unwrap_or(data_bytes + self.other_bytes[id as usize - 1]);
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
fn every_node_of_a_full_cluster_lets_workers_move_jobs() {
    let mut machines = Machines::new(World::ready(3));
    machines.ask(1, &["RPUSH", "wait", "1", "2", "3"]);
    machines.resize(2, MIB);
    for id in 1..=3 {
        let job = machines.ask(id, &["BLMOVE", "wait", "active", "LEFT", "LEFT", "0"]);
        assert_eq!(job, id.to_string());
        assert_eq!(machines.ask(id, &["RPUSH", "wait", "4"]), no_room());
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
fn zeros_use_up_the_room_although_they_take_no_memory_yet() {
    let mut machines = Machines::new(World::ready(3));
    machines.resident_bytes = Some(MIB);
    let accepted = (0..20).take_while(|number| {
        machines.run_ms(100);
        machines.ask(1, &["SETRANGE", &number.to_string(), "10485759", "x"]) != no_room()
    });
    assert_eq!(accepted.count(), 10);
    machines.ask(1, &["DEL", "0"]);
    machines.run_ms(100);
    assert_eq!(machines.ask(1, &["SETBIT", "1", "0", "1"]), "0");
}

/// Returns a cache without `maxmemory` that has filled the 5 MiB of one follower, and that follower.
fn full_cache() -> (Machines, u64) {
    let mut machines = Machines::new(World::ready(3));
    let small = machines.world.follower();
    machines.ask(1, &["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    machines.resize(small, 5 * MIB);
    for number in 0..400 {
        let reply = machines.ask(1, &["SETRANGE", &number.to_string(), "19999", "x"]);
        assert_eq!(reply, "20000", "write {number}");
        machines.run_ms(TICK_MS);
    }
    (machines, small)
}

#[test]
fn a_cache_takes_every_write_and_follows_the_memory_of_its_smallest_member() {
    let (mut machines, small) = full_cache();
    let assert_size = |machines: &mut Machines, kib: std::ops::Range<u64>| {
        machines.run_ms(8_000);
        let sizes = [1, 2, 3].map(|id| machines.world.replica(id).metrics().data_bytes >> 10);
        assert!(
            kib.contains(&sizes[0]) && sizes == [sizes[0]; 3],
            "{sizes:?}"
        );
        let last_index = machines.last_index();
        machines.run_ms(3_000);
        assert_eq!(
            machines.last_index(),
            last_index,
            "an idle cache writes nothing"
        );
    };
    assert_size(&mut machines, 3_250..3_350);
    machines.resize(small, 4 * MIB);
    assert_size(&mut machines, 2_200..2_320);
    assert_eq!(machines.ask(1, &["SET", "k", "v"]), "OK");
}

#[test]
fn a_cache_stays_small_enough_for_a_member_that_is_down() {
    let (mut machines, small) = full_cache();
    let leader = machines.world.leader();
    let other = 6 - leader - small;
    let fill_kib = |machines: &mut Machines| {
        machines.run_ms(3_000);
        for number in 400..800 {
            let request = ["SETRANGE", &number.to_string(), "19999", "x"];
            assert_eq!(machines.ask(other, &request), "20000");
            machines.run_ms(TICK_MS);
        }
        machines.world.replica(other).metrics().data_bytes >> 10
    };
    machines.world.kill(small);
    let before = fill_kib(&mut machines);
    assert_eq!(
        machines.ask(leader, &["QUORATE", "TRANSFER", &other.to_string()]),
        "OK"
    );
    let sizes = [before, fill_kib(&mut machines)];
    assert!(
        sizes.iter().all(|it| (3_200..3_400).contains(it)),
        "{sizes:?}"
    );
    machines.world.start(small);
    machines.resize(small, 100 * MIB);
    assert!(fill_kib(&mut machines) > 7_500);
}

#[test]
fn a_leader_under_pressure_keeps_no_entries_for_a_slow_follower() {
    let mut machines = Machines::new(World::ready_for_large_entries(3));
    let (leader, slow) = (machines.world.leader(), machines.world.follower());
    machines.world.isolate(slow);
    let cached_bytes = [100 * MIB, MIB].map(|total_bytes| {
        for _ in 0..12 {
            assert_eq!(
                machines.ask(leader, &["SET", "k", &"v".repeat(500_000)]),
                "OK"
            );
        }
        machines.total_bytes[leader as usize - 1] = total_bytes;
        machines.run_ms(50);
        machines
            .world
            .replica(leader)
            .raft()
            .status()
            .log_cache_bytes
    });
    assert!(
        cached_bytes[0] > 6_000_000 && cached_bytes[1] <= 4 << 20,
        "{cached_bytes:?}"
    );
}

#[test]
fn producers_wait_while_a_member_frees_memory_and_deletions_do_not() {
    let (mut machines, small) = full_cache();
    machines.total_bytes[small as usize - 1] -= 600 << 10;
    let leader = machines.world.leader();
    let is_held = (0..200).any(|_| {
        machines.run_ms(TICK_MS);
        machines.world.replica(leader).group().holds_producers()
    });
    assert!(is_held);
    let mut waited_ms = |request: &[&str], reply: &str| {
        let began_us = machines.world.local_now(leader).mono_us;
        assert_eq!(machines.ask(leader, request), reply);
        (machines.world.local_now(leader).mono_us - began_us) / 1_000
    };
    assert_eq!(waited_ms(&["DEL", "none"], "0"), 0);
    assert!((TICK_MS..=100).contains(&waited_ms(&["SET", "k", "v"], "OK")));
    machines.run_ms(3_000);
    assert!(
        !machines
            .world
            .replica(leader)
            .group()
            .store()
            .state()
            .relief()
            .holds_producers
    );
}

#[test]
fn a_passing_shortage_stops_all_producers_and_only_a_lasting_one_evicts() {
    let (mut machines, small) = full_cache();
    let (leader, write) = (machines.world.leader(), ["SETRANGE", "399", "0", "x"]);
    machines.run_ms(8_000);
    let key_count = machines.ask(1, &["DBSIZE"]);
    machines.other_bytes[small as usize - 1] = 750 << 10;
    let is_stopped = (0..110).any(|_| {
        machines.run_ms(TICK_MS);
        machines.world.replica(leader).group().holds_producers()
    });
    assert!(is_stopped);
    let client = machines.world.client(6 - leader - small);
    machines.world.send(client, &[&write]);
    machines.run_ms(500);
    assert_eq!(machines.world.replies(client), [""; 0]);
    machines.other_bytes = [0; 3];
    machines.run_ms(200);
    assert_eq!(machines.world.replies(client), ["20000"]);
    assert_eq!(machines.ask(1, &["DBSIZE"]), key_count);

    machines.other_bytes[small as usize - 1] = 750 << 10;
    machines.run_ms(10_000);
    assert_ne!(machines.ask(1, &["DBSIZE"]), key_count);
    assert_eq!(machines.ask(1, &["SET", "k", "v"]), "OK");
}

#[test]
fn a_member_that_dies_stops_no_producer() {
    let (mut machines, small) = full_cache();
    let leader = machines.world.leader();
    machines.run_ms(8_000);
    machines.other_bytes[small as usize - 1] = 750 << 10;
    let holds = |machines: &mut Machines| {
        machines.run_ms(TICK_MS);
        machines.world.replica(leader).group().holds_producers()
    };
    assert!((0..110).any(|_| holds(&mut machines)));
    machines.world.kill(small);
    assert!((0..10).any(|_| !holds(&mut machines)));
}

#[test]
fn held_producers_get_a_small_part_of_the_room() {
    let mut machines = Machines::new(World::ready(3));
    machines.ask(1, &["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    for number in 0..20 {
        machines.ask(1, &["SETRANGE", &number.to_string(), "1048575", "x"]);
    }
    (machines.total_bytes, machines.reserve_bytes) = (vec![247 * MIB; 3], 200 * MIB);
    let window_bytes =
        |machines: &mut Machines| machines.world.replica(1).group().write_window_bytes();
    let is_narrowed = (0..200).any(|_| {
        machines.run_ms(TICK_MS);
        window_bytes(&mut machines) == Some(1 << 20)
    });
    assert!(is_narrowed && machines.room() > Some(12 * MIB));
    machines.run_ms(8_000);
    assert!(window_bytes(&mut machines) > Some(2 << 20));
}

#[test]
fn the_writes_of_a_cache_without_room_wait_for_eviction() {
    let (mut machines, small) = full_cache();
    machines.total_bytes[small as usize - 1] -= 800 << 10;
    let is_full = (0..200).any(|_| {
        machines.run_ms(TICK_MS);
        machines.room() == Some(0)
    });
    assert!(is_full);
    machines.run_ms(TICK_MS);
    let client = machines.world.client(small);
    machines.world.send(client, &[&["SET", "k", "v"]]);
    machines.run_ms(3_000);
    let reply = machines.world.reply(client).expect("a reply");
    assert_eq!(crate::common::show(&reply), "OK");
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
fn a_new_leader_enlarges_the_room_without_waiting_for_the_dead_one() {
    let (mut machines, _) = full_cache();
    let old = machines.world.leader();
    machines.world.kill(old);
    machines.total_bytes = vec![100 * MIB; 3];
    let leader = machines.world.leader();
    machines.run_ms(1_100);
    let room = machines.world.replica(leader).metrics().memory_room_bytes;
    assert!(room > Some(40 * MIB), "{room:?}");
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
