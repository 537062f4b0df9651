//! The pace at which a cluster removes expired keys.

use crate::common::{TICK_MS, World};

/// Makes `ARGV[2]` keys with the prefix `ARGV[1]`, which live for a millisecond.
const FILL: &str = "for n = 1, ARGV[2] do redis.call('PSETEX', ARGV[1] .. ':' .. n, 1, '') end";

fn expiring(world: &mut World) -> usize {
    let leader = world.leader();
    world.replica(leader).store().expires_count(0)
}

/// Sends requests to the leader, after some time without a tick.
fn write_after(world: &mut World, ms: u64, requests: &[&[&str]]) {
    world.now.wall_ms += ms;
    world.now.mono_us += ms * 1_000;
    let leader = world.leader();
    let client = world.client(leader);
    for reply in world.pipeline(client, requests) {
        assert!(reply.as_error().is_none(), "{reply:?}");
    }
}

/// Returns the number of expired keys that one SET removes.
fn removed_by_set(world: &mut World, after_ms: u64) -> usize {
    let before = expiring(world);
    write_after(world, after_ms, &[&["SET", "key", "value"]]);
    before - expiring(world)
}

/// Returns a cluster in which 4,000 keys have expired, and a time entry has removed 1,000.
fn with_backlog() -> World {
    let mut world = World::ready(3);
    let names = Vec::from_iter((0..4_000).map(|number| number.to_string()));
    let pairs = Vec::from_iter(names.iter().flat_map(|name| [name.as_str(), ""]));
    let request = [&["MSETEX", "4000"], &pairs[..], &["PX", "555"]].concat();
    write_after(&mut world, 0, &[&request]);
    assert_eq!(expiring(&mut world), 4_000);
    world.run_until("keys expire", |world| expiring(world) < 4_000);
    assert_eq!(expiring(&mut world), 3_000);
    world
}

#[test]
fn a_batch_removes_few_keys() {
    let mut world = with_backlog();
    assert_eq!([2, 0].map(|ms| removed_by_set(&mut world, ms)), [100, 0]);
}

#[test]
fn the_leader_adds_no_time_entry_between_small_batches() {
    let mut world = with_backlog();
    // This batch has the time of the last time entry, as it often has on a busy machine.
    assert_eq!(removed_by_set(&mut world, 0), 0);
    for (batches, left) in [(0, 3_000), (1, 2_900), (0, 2_900), (0, 2_900), (0, 1_900)] {
        for _ in 0..batches {
            assert_eq!(removed_by_set(&mut world, 2), 100);
        }
        world.run_ms(TICK_MS);
        assert_eq!(expiring(&mut world), left);
    }
    world.run_ms(100);
    assert_eq!(expiring(&mut world), 0);
    let hashes = [1, 2, 3].map(|id| world.replica(id).group().machine().state_hash());
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[test]
fn expiry_keeps_up_with_thousands_of_new_keys_in_each_tick() {
    for command in ["PSETEX", "MSETEX", "HSETEX", "EVAL"] {
        let mut world = World::ready(1);
        for round in ["a", "b"] {
            let names = Vec::from_iter((0..4_000).map(|number| format!("{round}{number}")));
            let pairs = Vec::from_iter(names.iter().flat_map(|name| [name.as_str(), ""]));
            let requests = match command {
                "PSETEX" => Vec::from_iter(names.iter().map(|it| vec![command, it, "1", ""])),
                "MSETEX" => vec![[&[command, "4000"], &pairs[..], &["PX", "1"]].concat()],
                "HSETEX" => vec![
                    // Without a lasting field, the hash would go as one key.
                    vec!["HSET", round, "lasting", ""],
                    [&[command, round, "PX", "1", "FIELDS", "4000"], &pairs[..]].concat(),
                ],
                _ => vec![vec![command, FILL, "0", round, "4000"]],
            };
            let requests = Vec::from_iter(requests.iter().map(Vec::as_slice));
            write_after(&mut world, 0, &requests);
            removed_by_set(&mut world, 2);
            assert_ne!(expiring(&mut world), 0, "{command}");
            world.run_ms(TICK_MS);
            assert_eq!(expiring(&mut world), 0, "{command}");
        }
    }
}
