//! Frozen views on nodes whose memory runs short.

use group::GAVE_WAY;

use super::{Machines, full_cache};
use crate::common::{TICK_MS, World};

/// The copies that bring a node of a [`full_cache`] to the last steps before a refusal, and those that reach its reserve.
const CROWDING_BYTES: u64 = 550 << 10;
const FILLING_BYTES: u64 = 900 << 10;

/// A full cache on equal machines. A view costs `copied_bytes` for as long as it keeps old values.
struct Cache {
    machines: Machines,
    copied_bytes: u64,
    /// The blocks that each node's snapshot passes in ten ticks. They do not bring its end nearer.
    paces: [usize; 3],
    tick_count: usize,
    has_held_producers: bool,
}

impl Cache {
    fn new(copied_bytes: u64) -> Cache {
        let (mut machines, small) = full_cache();
        machines.total_bytes = vec![machines.total_bytes[small as usize - 1]; 3];
        machines.run_ms(8_000);
        Cache {
            machines,
            copied_bytes,
            paces: [0; 3],
            tick_count: 0,
            has_held_producers: false,
        }
    }

    fn world(&mut self) -> &mut World {
        &mut self.machines.world
    }

    /// Begins a snapshot that does not end by itself.
    fn begin_snapshot(&mut self, id: u64, pace: usize) {
        self.paces[id as usize - 1] = pace;
        self.world().node(id).snapshots_stalled = true;
        self.machines.ask(id, &["DEL", "none"]);
        self.machines.ask(id, &["BGSAVE"]);
        assert!(self.world().node(id).writing.is_some());
    }

    /// Runs until `is_done`, and returns false if that takes longer than `ms`. No write is refused meanwhile.
    fn run(&mut self, ms: u64, is_done: impl Fn(&mut World) -> bool) -> bool {
        (0..ms / TICK_MS).any(|_| {
            self.tick_count += 1;
            for id in 1..=3 {
                let (node, at) = (self.machines.world.node(id), id as usize - 1);
                if let Some(it) = node
                    .writing
                    .as_ref()
                    .filter(|_| self.tick_count.is_multiple_of(10))
                {
                    (0..self.paces[at]).for_each(|_| _ = it.frozen.clone().blocks().next());
                }
                let group = self.machines.world.replica(id).group();
                self.has_held_producers |= group.holds_producers();
                assert_ne!(group.store().state().memory_room(), Some(0));
                let has_copies = group.store().keeps_old_values();
                self.machines.other_bytes[at] = self.copied_bytes * u64::from(has_copies);
            }
            self.machines.run_ms(TICK_MS);
            is_done(self.world())
        })
    }
}

fn has_given_way(world: &mut World, id: u64) -> bool {
    !world.replica(id).store().keeps_old_values()
}

#[test]
fn a_snapshot_that_hangs_gives_way_and_costs_the_cluster_nothing() {
    for copied_bytes in [CROWDING_BYTES, FILLING_BYTES] {
        let mut cache = Cache::new(copied_bytes);
        let (sick, key_count) = (cache.world().follower(), cache.machines.ask(1, &["DBSIZE"]));
        cache.begin_snapshot(sick, 0);
        assert!(cache.run(7_000, |world| has_given_way(world, sick)));
        cache.run(8_000, |_| false);
        assert!(!cache.has_held_producers);
        assert_eq!(cache.machines.ask(sick, &["DBSIZE"]), key_count);

        cache.world().node(sick).snapshots_stalled = false;
        cache.run(TICK_MS, |_| false);
        let outcome = cache.world().replica(sick).group().compaction().outcome();
        assert_eq!(outcome, Some(&Err(GAVE_WAY.to_owned())));
    }
}

#[test]
fn a_reader_gives_way_after_a_short_wait_although_it_advances() {
    let mut cache = Cache::new(FILLING_BYTES);
    let id = cache.world().leader();
    let frozen = cache.world().replica(id).store().freeze();
    let has_ended = cache.run(2_500, |world| {
        frozen.clone().blocks().next();
        has_given_way(world, id)
    });
    assert!(has_ended && frozen.lease().is_revoked() && !cache.has_held_producers);
    assert_eq!(cache.world().leader(), id);
}

#[test]
fn a_leader_that_needs_its_snapshot_hands_over_and_waits_alone() {
    let mut cache = Cache::new(FILLING_BYTES);
    let first = cache.world().leader();
    cache.begin_snapshot(first, 1);
    assert!(cache.run(3_000, |world| !world.replica(first).raft().is_leader()));
    cache.run(500, |_| false);
    let (second, client) = (cache.world().leader(), cache.world().client(first));
    cache
        .world()
        .send(client, &[&["SETRANGE", "399", "0", "x"]]);
    assert!(!cache.run(8_000, |world| has_given_way(world, first)));
    assert_eq!(
        cache.machines.ask(second, &["SETRANGE", "399", "0", "y"]),
        "20000"
    );
    assert!(!cache.has_held_producers && cache.world().replies(client).is_empty());

    cache.world().node(first).snapshots_stalled = false;
    cache.run(500, |_| false);
    assert_eq!(cache.world().replies(client), ["20000"]);
    let outcome = cache.world().replica(first).group().compaction().outcome();
    assert_eq!(outcome, Some(&Ok(())));
}

#[test]
fn producers_are_slowed_only_for_a_majority_of_like_snapshots() {
    for (paces, is_slowed) in [([8, 8], true), ([1, 8], false)] {
        let mut cache = Cache::new(CROWDING_BYTES);
        cache.begin_snapshot(2, paces[1]);
        cache.run(2_000, |_| false);
        cache.world().node(2).snapshots_stalled = false;
        cache.run(2_000, |_| false);
        assert!(!cache.has_held_producers, "one node has slowed the cluster");

        // The second node must first learn its pace.
        cache.begin_snapshot(1, paces[0]);
        cache.run(3_000, |_| false);
        cache.has_held_producers = false;
        cache.run(1_000, |_| false);
        assert_eq!(cache.has_held_producers, is_slowed, "{paces:?}");
        assert!(!has_given_way(cache.world(), 1));
    }
}
