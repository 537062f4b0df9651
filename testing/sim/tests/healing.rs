//! Runs with damaged logs: some nodes heal, and the judges find that they have lost nothing.

use sim::profile::Profile;
use sim::report::{FaultClass, RunOptions};
use sim::world;
use sim::world::condition::{Condition, all_hold};

#[test]
fn nodes_start_on_damage_that_their_own_or_fetched_snapshots_cover() {
    for class in [FaultClass::BitFlip, FaultClass::ZeroedSector] {
        let conditions = [Condition::Every(8, class), Condition::ShortLogs];
        let seeds = (1..).filter(|&seed| all_hold(&conditions, seed, Profile::Default));
        let (mut healed, mut fetched) = (0, 0);
        let has_healed = seeds.take(40).any(|seed| {
            let mut options = RunOptions::new(seed, Profile::Default);
            options.duration_us = 20_000_000;
            let report = world::run(&options);
            assert!(
                report.failure.is_none(),
                "seed {seed}: {:?}",
                report.failure
            );
            healed += report.healed_starts;
            fetched += report.fetched_snapshots;
            healed >= 3 && fetched >= 1
        });
        assert!(
            has_healed,
            "{class:?}: only {healed} starts, {fetched} snapshots"
        );
    }
}
