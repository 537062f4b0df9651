//! Runs that spill: data reaches the disk and comes back, and a seed repeats.

use sim::features::Feature;
use sim::profile::Profile;
use sim::report::{FaultClass, RunOptions, SpillCounts};
use sim::world;
use sim::world::condition::{Condition, all_hold};

#[test]
fn nodes_write_and_read_their_spill_disks() {
    let conditions = [
        Condition::Has(Feature::Spilling),
        Condition::Nodes(3),
        Condition::BusyClients,
        Condition::Without(FaultClass::Buggify),
    ];
    let mut counts = SpillCounts::default();
    for seed in (1..)
        .filter(|it| all_hold(&conditions, *it, Profile::Default))
        .take(40)
    {
        let options = RunOptions {
            duration_us: 2_000_000,
            ..RunOptions::new(seed, Profile::Default)
        };
        let report = world::run(&options);
        assert_eq!(report.failure, None, "seed {seed}");
        counts.merge(report.spill);
        if counts.reads >= 10 && counts.writes >= 10 {
            assert_eq!(world::run(&options).fingerprint, report.fingerprint);
            return;
        }
    }
    panic!("too little happened: {counts:?}");
}
