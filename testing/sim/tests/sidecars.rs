//! Runs with sidecars: sessions resume, requests are repeated, and a seed repeats.

use sim::features::Feature;
use sim::profile::Profile;
use sim::report::RunOptions;
use sim::world;
use sim::world::condition::{Condition, all_hold};

#[test]
fn applications_outlast_the_deaths_of_their_nodes() {
    let conditions = [Feature::Held, Feature::Shards].map(Condition::Lacks);
    let seeds = (1..).filter(|it| all_hold(&conditions, *it, Profile::Sidecars));
    for seed in seeds.take(10) {
        let options = RunOptions {
            duration_us: 3_000_000,
            ..RunOptions::new(seed, Profile::Sidecars)
        };
        let report = world::run(&options);
        assert_eq!(report.failure, None, "seed {seed}");
        if report.sidecars.resumed > 0 && report.sidecars.repeated > 0 && report.elections > 1 {
            return assert_eq!(world::run(&options).fingerprint, report.fingerprint);
        }
    }
    panic!("no session was resumed at a new leader");
}
