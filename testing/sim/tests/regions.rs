//! Switchovers lose nothing, and failovers lose only what the old region lists.

use sim::profile::Profile;
use sim::report::RunOptions;
use sim::world;

#[test]
fn regions_switch_over_and_fail_over() {
    for (profile, seeds) in [(Profile::Switchover, 1..=2), (Profile::Failover, 1..=4)] {
        for seed in seeds {
            let report = world::run(&RunOptions::new(seed, profile));
            assert_eq!(report.failure, None, "seed {seed} of {profile:?}");
            assert!(
                report.answered > 0 && report.elections > 1,
                "seed {seed} of {profile:?}"
            );
        }
    }
}
