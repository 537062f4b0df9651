//! Runs with membership changes: the changes happen, and each seed gives the same run every time.

use sim::profile::Profile;
use sim::report::{FaultClass, FaultCounts, RunOptions};
use sim::world;
use sim::world::condition::{Condition, all_hold};

/// Short runs: members change within seconds.
const DURATION_US: u64 = 25_000_000;

fn run(seed: u64) -> sim::report::RunReport {
    let mut options = RunOptions::new(seed, Profile::Default);
    options.duration_us = DURATION_US;
    world::run(&options)
}

/// Returns the seeds in which operators add nodes.
fn seeds() -> impl Iterator<Item = u64> {
    (1..).filter(|&seed| {
        all_hold(
            &[Condition::Every(10, FaultClass::NodeAdded)],
            seed,
            Profile::Default,
        )
    })
}

#[test]
fn members_come_and_go_in_many_runs_and_nothing_breaks() {
    let (mut faults, mut changes, mut runs_with_changes) = (FaultCounts::default(), 0, 0);
    for seed in seeds().take(24) {
        let report = run(seed);
        assert!(
            report.failure.is_none(),
            "seed {seed}: {:?}",
            report.failure
        );
        faults.merge(&report.faults);
        changes += report.changes;
        runs_with_changes += u64::from(report.changes > 0);
        let of_members = FaultClass::ALL.iter().filter(|class| class.is_of_members());
        let seen = of_members.filter(|class| faults.of(**class) > 0).count();
        if changes > 10 && runs_with_changes > 2 && seen > 6 {
            return;
        }
    }
    panic!("too little happened: {changes} changes in {runs_with_changes} runs, {faults:?}");
}

#[test]
fn a_seed_with_changes_makes_the_same_run_again() {
    let changing = seeds().take(10).map(run).find(|report| report.changes > 0);
    let one = changing.expect("a run with a change");
    let other = run(one.seed);
    assert_eq!(one.fingerprint, other.fingerprint);
    assert_eq!((one.events, one.changes), (other.events, other.changes));
}
