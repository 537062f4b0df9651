//! The balancer levels the shards, and comes to rest.

use shards::{Request, ShardId};

use crate::model::{Counters, Model, spread};

/// Returns the weight of each open shard, as the balancer counts it.
fn weights(model: &Model) -> Vec<u64> {
    let weights = model.open_groups().map(|group| {
        let bytes: u64 = group.disk.keys.values().sum();
        bytes + u64::from(group.disk.state.slots().count()) * 1_024
    });
    weights.collect()
}

#[track_caller]
fn assert_level(weights: &[u64]) {
    let (least, most) = (weights.iter().min(), weights.iter().max());
    let (least, most) = (least.expect("a shard"), most.expect("a shard"));
    assert!(most * 10 <= least * 11, "{weights:?}");
}

#[test]
fn shards_get_equal_weights_in_few_ranges() {
    let mut model = Model::new(1, spread(256, 1 << 20));
    (0..3).for_each(|_| _ = model.add());
    model.rest();
    assert_level(&weights(&model));
    let ranges = model.groups[0].disk.state.map().ranges();
    assert!(
        ranges.len() <= 10,
        "{ranges:?} after {} moves",
        model.opened_count
    );
    let opened_count = model.opened_count;
    model.run_ms(60_000);
    assert_eq!(model.opened_count, opened_count);
}

#[test]
fn a_slot_that_outweighs_all_others_stays_and_the_rest_is_level() {
    let mut keys = spread(64, 10_000);
    keys.insert(9_000, 1 << 30);
    let mut model = Model::new(1, keys);
    (0..3).for_each(|_| _ = model.add());
    model.rest();
    assert!(model.groups[0].disk.keys.contains_key(&9_000));
    assert_level(&weights(&model)[1..]);
}

#[test]
fn a_leaving_shard_gives_away_a_slot_of_any_size() {
    let mut model = Model::new(1, Counters::new());
    model.add();
    model.rest();
    let slot = model.groups[1].disk.state.home().expect("it has slots");
    model.groups[1].disk.keys.insert(slot, 1 << 30);
    model.truth.insert(slot, 1 << 30);
    model
        .request(0, &Request::Remove(ShardId(2)))
        .expect("it leaves");
    model.rest();
    assert_eq!(model.open_groups().count(), 1);
}

#[test]
fn data_that_cannot_move_costs_the_first_shard_at_most_half_of_its_share() {
    for (fixed_mib, first_mib) in [(0, 128), (32, 112), (10_000, 64)] {
        let mut model = Model::new(1, spread(256, 1 << 20));
        model.groups[0].fixed_bytes = fixed_mib << 20;
        model.add();
        model.rest();
        let mib = model.groups[0].disk.keys.values().sum::<u64>() >> 20;
        assert!(
            mib.abs_diff(first_mib) <= 12,
            "{mib} MiB stay beside {fixed_mib}"
        );
    }
}

#[test]
fn a_full_shard_gets_nothing() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.add();
    model.groups[1].room_bytes = 0;
    model.run_ms(5_000);
    assert!(model.groups[1].disk.state.slots().is_empty());
    assert!(
        model
            .overview(0)
            .is_some_and(|it| !it.is_resting && !it.shards[1].has_room)
    );
    model.groups[1].room_bytes = 1 << 30;
    model.rest();
    assert_level(&weights(&model));
}

#[test]
fn a_large_slot_of_a_leaving_shard_goes_to_the_shard_that_has_room_for_it() {
    for roomy in [0, 2] {
        let mut model = Model::new(1, Counters::new());
        model.add();
        model.add();
        model.rest();
        let slot = model.groups[1].disk.state.home().expect("it has slots");
        model.groups[1].disk.keys.insert(slot, 1 << 30);
        model.truth.insert(slot, 1 << 30);
        model.groups[2 - roomy].room_bytes = 3 << 28;
        model.groups[roomy].room_bytes = 5 << 28;
        model
            .request(0, &Request::Remove(ShardId(2)))
            .expect("it leaves");
        model.rest();
        assert!(model.groups[roomy].disk.keys.contains_key(&slot));
    }
}

#[test]
fn a_removal_that_runs_out_of_room_says_so_and_goes_on_when_there_is_more() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.add();
    model.rest();
    model
        .request(0, &Request::Remove(ShardId(2)))
        .expect("it leaves");
    model.groups[0].room_bytes = 1_000;
    model.run_until("the first shard counts as full", |model| {
        let overview = model.overview(0);
        overview.is_some_and(|it| !it.is_resting && !it.shards[0].has_room)
    });
    model.groups[0].room_bytes = 1 << 30;
    model.run_ms(5_000);
    assert!(model.groups[1].disk.keys.is_empty());
}

/// The simulator's profile `many-shards` does this with a hundred.
#[test]
fn many_shards_rest_after_growth_and_after_shrinking() {
    let (count, kept) = (20, 8);
    let mut model = Model::new(1, Counters::new());
    (1..count).for_each(|_| _ = model.add());
    model.rest();
    assert_level(&weights(&model));
    for shard in (2..2 + count - kept).map(ShardId) {
        model
            .request(0, &Request::Remove(shard))
            .expect("it leaves");
    }
    model.rest();
    assert_level(&weights(&model));
    // A removed shard asks for news while it runs. Once it has stopped, nobody dials it.
    model.run_ms(2_000);
    for group in &mut model.groups {
        group.is_down = !group.disk.state.is_member();
    }
    let message_count = model.message_count;
    model.run_ms(10_000);
    let pair_count = u64::from(kept * (kept - 1));
    assert_eq!(model.message_count - message_count, 10 * pair_count);
}
