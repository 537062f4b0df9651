//! Runs of the profile `all`: features meet, the tools run, and a seed repeats.

use sim::features::Feature::{self, *};
use sim::profile::Profile;
use sim::report::RunOptions;
use sim::world;
use sim::world::condition::{Condition, all_hold};

#[test]
fn keys_spill_while_they_are_lent() {
    let (options, fingerprint) = meet(
        [Loans, Spilling],
        &[Shards],
        &[Regions, Failover, Eviction, Held, Sidecars],
    );
    assert_eq!(world::run(&options).fingerprint, fingerprint);
}

#[test]
fn shards_fail_over_and_the_old_region_rejoins() {
    meet(
        [Shards, Failover],
        &[Regions],
        &[Loans, Feeds, Spilling, Eviction, Held, Sidecars],
    );
}

/// Runs seeds until two features were at work together. Returns that run, with its fingerprint.
fn meet(pair: [Feature; 2], with: &[Feature], without: &[Feature]) -> (RunOptions, u64) {
    let with = with.iter().chain(&pair).copied().map(Condition::Has);
    let conditions = Vec::from_iter(with.chain(without.iter().copied().map(Condition::Lacks)));
    for seed in (1..)
        .filter(|it| all_hold(&conditions, *it, Profile::All))
        .take(20)
    {
        let options = RunOptions {
            duration_us: 5_000_000,
            ..RunOptions::new(seed, Profile::All)
        };
        let report = world::run(&options);
        assert_eq!(report.failure, None, "seed {seed}");
        if report.pairs.of(pair[0], pair[1]) > 0 {
            return (options, report.fingerprint);
        }
    }
    panic!("{pair:?} never met");
}
