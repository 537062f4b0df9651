//! Runs with shards: slots move, keys are lent, clients follow them, and nothing breaks.

use sim::profile::Profile;
use sim::report::{RunOptions, ShardCounts};
use sim::{runner, world};

fn options(seed: u64) -> RunOptions {
    RunOptions {
        duration_us: 4_000_000,
        ..RunOptions::new(seed, Profile::Shards)
    }
}

#[test]
fn ranges_move_and_keys_are_lent_while_clients_follow() {
    let mut counts = ShardCounts::default();
    for seed in 45..65 {
        let report = world::run(&options(seed));
        assert_eq!(
            (report.failure, report.inconclusive),
            (None, 0),
            "seed {seed}"
        );
        counts.merge(report.shards);
        let has_moved = counts.moves >= 20 && counts.items >= 200 && counts.redirects >= 20;
        let has_lent = counts.loans >= 50 && counts.crossings >= 50 && counts.cuts >= 50;
        let was_full = counts.evicted > 0 && counts.refused > 0;
        if has_moved && has_lent && was_full && counts.fed >= 20 && counts.contests > 0 {
            return;
        }
    }
    panic!("too little happened: {counts:?}");
}

#[test]
fn a_tape_of_all_choices_repeats_the_run() {
    let recorded = world::run(&RunOptions {
        record: true,
        ..options(1)
    });
    let replayed = world::run(&RunOptions {
        only: Some(recorded.choices.iter().copied().collect()),
        trace: true,
        ..options(1)
    });
    assert_eq!(runner::difference(&recorded, &replayed), None);
}
