//! Runs with small limits: clients meet each limit in each way, and nothing breaks.

use sim::features::Feature;
use sim::history::Outcome;
use sim::profile::Profile;
use sim::report::{FaultClass, LimitCounts, RunOptions};
use sim::world;
use sim::world::condition::{Condition, all_hold};

/// Runs suitable seeds until clients have got an error with each of these beginnings and parts, and
/// the counts suffice.
fn meet(conditions: &[Condition], errors: &[(&str, &str)], suffice: fn(LimitCounts) -> bool) {
    let (mut missing, mut counts) = (errors.to_vec(), LimitCounts::default());
    let seeds = (1..).filter(|&seed| all_hold(conditions, seed, Profile::Default));
    for seed in seeds.take(30) {
        let report = world::run(&RunOptions {
            duration_us: 15_000_000,
            keep_history: true,
            ..RunOptions::new(seed, Profile::Default)
        });
        assert_eq!(report.failure, None, "seed {seed}");
        counts.merge(report.limits);
        for operation in report.history.expect("it was kept").operations {
            // Only an error from the log has a position.
            if let (Outcome::Failed(error), Some(_)) = (operation.outcome, operation.position) {
                missing.retain(|(start, part)| !(error.starts_with(start) && error.contains(part)));
            }
        }
        if missing.is_empty() && suffice(counts) {
            return;
        }
    }
    panic!("too little happened: {counts:?}, and never {missing:?}");
}

#[test]
fn commands_transactions_and_scripts_exceed_their_steps_and_their_bytes() {
    for (condition, limit) in [
        (Condition::FewSteps, "(command-steps-max)"),
        (Condition::FewBytes, "(command-bytes-max)"),
    ] {
        let errors = ["ERR the command", "EXECABORT", "ERR the script"].map(|it| (it, limit));
        meet(&[condition], &errors, |counts| counts.stopped > 0);
    }
}

#[test]
fn maxmemory_refuses_writes_and_evicts_keys() {
    let errors = [("OOM", "'maxmemory'"), ("EXECABORT", "'maxmemory'")];
    meet(&[Condition::Maxmemory], &errors, |counts| {
        counts.refused > 0 && counts.evicted > 0
    });
}

/// The clients of these runs switch between all volatile policies, including LRU, LFU and LRM.
#[test]
fn evictions_follow_changing_policies() {
    meet(&[Condition::Has(Feature::Eviction)], &[], |counts| {
        counts.evicted > 0
    });
}

#[test]
fn a_node_without_free_memory_makes_the_cluster_refuse_writes() {
    let conditions = [Condition::Every(8, FaultClass::MemoryShort)];
    let errors = [("OOM", "too little free memory")];
    meet(&conditions, &errors, |counts| counts.refused > 0);
}
