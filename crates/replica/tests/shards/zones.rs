//! The relay reads in its own zone.

use group::Placement;

use super::Shards;
use super::plain::{Plain, key_of};

/// Returns two shards whose node `n` is in zone `n`, except that node 1 of the first shard is in `own`.
fn placed(own: &str) -> Shards {
    let mut shards = Shards::new(3, |_| {});
    shards.start_group();
    for (group, id) in [1, 2]
        .into_iter()
        .flat_map(|group| [1, 2, 3].map(|id| (group, id)))
    {
        let zone = if (group, id) == (1, 1) {
            own.to_owned()
        } else {
            id.to_string()
        };
        let placement = Placement::new(&zone, 0).expect("valid");
        shards
            .group(group)
            .replica(id)
            .group_mut()
            .set_placement(placement);
    }
    shards.enrol(2);
    shards.rest();
    shards
}

/// Returns the reads that each node of the second shard has served for one client, after some time.
fn served(shards: &mut Shards) -> [u64; 3] {
    let read = format!("EXISTS {}", key_of(shards, 2));
    let reader = Plain::new(shards, 1);
    let mut count = |reads: usize| {
        (0..reads).for_each(|_| assert_eq!(reader.ask(shards, &read), "0"));
        [1, 2, 3].map(|id| shards.group(2).replica(id).metrics().keyspace_misses)
    };
    let (before, after) = (count(100), count(50));
    [0, 1, 2].map(|at| after[at] - before[at])
}

#[test]
fn reads_go_to_the_node_in_the_zone_of_the_relay() {
    for (own, expected) in [("1", [50, 0, 0]), ("2", [0, 50, 0]), ("3", [0, 0, 50])] {
        assert_eq!(served(&mut placed(own)), expected);
    }
}

#[test]
fn reads_stay_at_one_node_if_the_zone_has_none() {
    assert_eq!(served(&mut placed("4")).into_iter().max(), Some(50));
}

#[test]
fn every_shard_takes_leases() {
    let mut shards = Shards::resting(2, 3);
    let (key, client) = (key_of(&mut shards, 2), Plain::new(&mut shards, 1));
    assert_eq!(client.ask(&mut shards, "CONFIG SET read-lease 200ms"), "OK");
    shards.run_ms(500);
    for count in 1..=20 {
        assert_eq!(
            client.ask(&mut shards, &format!("INCR {key}")),
            count.to_string()
        );
        assert_eq!(
            client.ask(&mut shards, &format!("GET {key}")),
            count.to_string()
        );
    }
    let leased = [1, 2, 3].map(|id| shards.group(2).replica(id).metrics().reads_leased);
    assert!(leased.iter().sum::<u64>() >= 20, "{leased:?}");
}
