//! The memory that clients take apart from their output has a limit, and INFO measures it.

use crate::common::{Client, TICK_MS, World};

const MIB: usize = 1 << 20;

/// Returns one node with the least room for holdings, a client, and that room in MiB.
fn tight_world() -> (World, Client, usize) {
    let mut world = World::ready_for_large_entries(1);
    let client = world.client(1);
    world.call(client, &["CONFIG", "SET", "maxmemory-clients", "8mb"]);
    world.run_ms(200);
    let room = (2 * world.replica(1).config().entry_bytes_max / MIB).max(32);
    (world, client, room)
}

fn field(world: &mut World, client: Client, start: &str) -> usize {
    let info = world.show(client, &["INFO"]);
    let value = info.lines().find_map(|it| it.strip_prefix(start));
    value.and_then(|it| it.parse().ok()).expect(&info)
}

#[test]
fn the_largest_holder_is_disconnected_when_all_exceed_their_room() {
    for (first, command) in [
        ("PING", &["WATCH"][..]),
        ("PING", &["SUBSCRIBE"]),
        ("PING", &["CLIENT", "SETNAME"]),
        ("PING", &["CLIENT", "TRACKING", "ON", "BCAST", "PREFIX"]),
        ("MULTI", &["GET"]),
    ] {
        let (mut world, observer, room) = tight_world();
        let holders = Vec::from_iter((0..room).map(|at| {
            let (client, name) = (
                world.client(1),
                "x".repeat(if at == 3 { 2 * MIB } else { MIB }),
            );
            assert!(world.node(1).closed.is_empty(), "{command:?}");
            world.send(client, &[&[first], &[command, &[&name]].concat()]);
            world.run_ms(100);
            client
        }));
        assert!(world.node(1).closed.contains(&holders[3].id), "{command:?}");
        assert_eq!(field(&mut world, observer, "evicted_clients:"), 1);
        let advice = world.show(observer, &["MEMORY", "DOCTOR"]);
        assert!(advice.contains("disconnected 1 of its clients"), "{advice}");
    }
}

#[test]
fn large_requests_take_turns_and_a_silent_client_loses_its_own() {
    let value = "v".repeat(MIB);
    let set = &["MSET", "a", &value, "b", &value][..];
    let exists = &["EXISTS", &value][..];
    for requests in [&[set][..], &[&["MULTI"], exists, exists, &["EXEC"]]] {
        let (mut world, observer, room) = tight_world();
        let mut bytes = Vec::new();
        requests
            .iter()
            .for_each(|it| resp::encode_request(&mut bytes, it));
        let is_silent = |at: usize| at.is_multiple_of(4);
        let mut senders = Vec::from_iter((0..2 * room).map(|at| {
            let length = if is_silent(at) { MIB / 2 } else { bytes.len() };
            (world.client(1), bytes[..length].chunks(MIB / 4), true)
        }));
        for _ in 0..5_000 {
            for (client, pieces, is_read) in &mut senders {
                if pieces.len() > 0 && (*is_read || world.node(1).resumed.contains(&client.id)) {
                    *is_read = world.wants_input(*client);
                    if *is_read {
                        world.receive(*client, pieces.next().expect("a piece"));
                    }
                }
            }
            world.run_ms(TICK_MS);
        }
        assert_eq!(field(&mut world, observer, "evicted_clients:"), 0);
        for (_, (client, ..)) in senders.iter().enumerate().filter(|it| !is_silent(it.0)) {
            let replies = world.replies(*client);
            assert_eq!(replies.len(), requests.len());
            assert!(!replies.concat().contains('-'), "{replies:?}");
        }
    }
}

#[test]
fn tracked_keys_are_invalidated_when_their_names_exceed_the_room() {
    let (mut world, observer, room) = tight_world();
    let client = world.client(1);
    world.call(client, &["CLIENT", "TRACKING", "ON"]);
    for at in 0..room + 4 {
        world.call(client, &["GET", &format!("{at}{}", "x".repeat(MIB))]);
    }
    assert_eq!(
        field(&mut world, observer, "tracking_total_keys:"),
        room - 1
    );
    world.call(client, &["CLIENT", "TRACKING", "OFF"]);
    world.run_ms(100);
    assert!(field(&mut world, observer, "mem_clients:") < MIB);
}

#[test]
fn info_measures_times_to_live_and_copies_for_replicas() {
    let (mut world, client, _) = tight_world();
    world.call(client, &["SET", "a", "1", "EX", "1000"]);
    world.call(client, &["SET", "b", "1", "EX", "3000"]);
    let mean_ms = field(&mut world, client, "db0:keys=2,expires=2,avg_ttl=");
    assert!((1_990_000..=2_000_000).contains(&mean_ms), "{mean_ms}");
    let replica = world.client(1);
    world.node(1).full_sockets.insert(replica.id);
    world.send(replica, &[&["PSYNC", "old", "7"]]);
    world.run_ms(100);
    assert_eq!(field(&mut world, client, "sync_full:"), 1);
    assert_eq!(field(&mut world, client, "sync_partial_err:"), 1);
    assert!(field(&mut world, client, "mem_clients_slaves:") > 0);
}
