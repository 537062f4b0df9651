//! Runs whose links stay narrow and whose disks stay slow make progress.

use sim::profile::Profile;
use sim::report::RunOptions;
use sim::world;

#[test]
fn slowness_causes_no_election_and_no_copies() {
    for profile in [Profile::Slow, Profile::SlowShards] {
        for seed in 1..=3 {
            let report = world::run(&RunOptions::new(seed, profile));
            assert_eq!(report.failure, None, "seed {seed} of {profile:?}");
        }
    }
}
