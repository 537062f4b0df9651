//! Checks every row of the command table where features meet.
//!
//! The requests come from each row's syntax, so a new row needs no work here. They run on large,
//! shared and odd values. Each check must also find the mistake that `planted` holds for it.
//!
//! `QUORATE_TEST_COMMANDS=sadd,json.set` selects commands, and `QUORATE_TEST_SEEDS` searches further.
//! `quorate-work` in `bench/micro` searches for the worst steps. `differential::matrix` of crate
//! `quorate` sends the same writes through exports, backups and the archive.

mod bytes;
mod copies;
mod long_elements;
mod planted;

use kv::{CommandSpec, Group};
use kv_testing::plan::Plan;
use kv_testing::steps;

use self::copies::Target;
use crate::allocations::Meter;

/// This build has assertions and few optimizations. A step takes about 350 instructions, but 3,000 in LCS.
const STEP_LIMITS: steps::Limits = steps::Limits {
    per_step: 4_000,
    free: 200_000,
    per_compiled_byte: 2_000,
};

#[test]
fn real_memory_stays_within_a_multiple_of_the_charge() {
    assert_none(&bytes::check(&Plan::new(320, 3)));
}

#[test]
fn no_write_makes_a_feed_store_values_in_a_full_store() {
    let passes = |spec: &CommandSpec| spec.is_write() && !spec.needs_memory(kv::FEATURE_LEVEL);
    let plan = Plan::new(160, 1).only(|spec| passes(spec) && !spec.key_specs.is_empty());
    assert_none(&bytes::check_full(&plan));
}

#[test]
fn no_write_adds_more_than_a_lease_foresees() {
    let plan = Plan::new(160, 2).only(|spec| spec.is_write());
    assert_none(&bytes::check_foreseen(&plan));
}

#[test]
fn a_full_node_copies_a_long_element_at_most_twice_and_can_remove_it() {
    assert_none(&long_elements::check(&Plan::new(16, 3)));
}

#[test]
fn memory_without_a_charge_is_found() {
    let found = bytes::check(&planted::plan("lpush"));
    assert_found(&found, "lpush", "a charge of");
}

#[test]
fn instructions_stay_within_a_multiple_of_the_steps() {
    let name = "instructions_stay_within_a_multiple_of_the_steps";
    if let Some(found) = check_steps(name, &Plan::new(192, 2)) {
        assert_none(&found);
    }
}

#[test]
fn work_without_steps_is_found() {
    if let Some(found) = check_steps("work_without_steps_is_found", &planted::plan("llen")) {
        assert_found(&found, "llen", "instructions in");
    }
}

#[test]
fn a_redis_that_gets_the_changes_ends_equal() {
    let plan = Plan::new(80, 2)
        .without_modules()
        .only(|spec| spec.is_write());
    if let Some(redis) = harness::Redis::start(&[]) {
        assert_none(&copies::check(&plan, Target::of_redis(&redis)));
    }
}

#[test]
fn a_redis_with_the_times_of_fields_ends_equal() {
    let has_hashes = |group| matches!(group, Group::Hash | Group::Generic);
    let plan = Plan::new(80, 1).without_modules();
    let plan = plan.only(|spec| spec.is_write() && has_hashes(spec.group));
    if let Some(redis) = harness::Redis::reference(&[]) {
        assert_none(&copies::check(&plan, Target::of_redis(&redis)));
    }
}

/// No test has a Redis with modules.
#[test]
fn a_store_that_gets_the_changes_of_modules_ends_equal() {
    let has_modules = |group| matches!(group, Group::Json | Group::Bloom | Group::Generic);
    let plan = Plan::new(80, 2).only(|spec| spec.is_write() && has_modules(spec.group));
    assert_none(&copies::check(&plan, Target::of_store()));
}

#[test]
fn a_change_that_a_copy_makes_differently_is_found() {
    let (plan, redis) = (planted::plan("spop"), harness::Redis::start(&[]));
    for copy in redis
        .iter()
        .map(Target::of_redis)
        .chain([Target::of_store()])
    {
        assert_found(&copies::check(&plan, copy), "spop", "replica");
    }
}

/// Runs the test `name` again under Valgrind. Returns `None` in that process, and without Valgrind.
fn check_steps(name: &str, plan: &Plan) -> Option<Vec<String>> {
    if steps::is_counted() {
        steps::run_counted(plan, steps::prepare);
        return None;
    }
    if harness::lacks(harness::Need::Program("valgrind")) {
        return None;
    }
    let requests = steps::worst(plan, &STEP_LIMITS, 2, allocations);
    let arguments = [&format!("matrix::{name}"), "--exact", "--nocapture"];
    Some(steps::check(&requests, &STEP_LIMITS, &arguments))
}

/// Estimates instructions from allocations. Unlike time, they choose the same requests in every run.
fn allocations(turn: &mut dyn FnMut()) -> f64 {
    let meter = Meter::start();
    turn();
    (4_000 + 500 * meter.allocation_count() as u64 + meter.peak_bytes()) as f64
}

#[track_caller]
fn assert_none(complaints: &[String]) {
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

#[track_caller]
fn assert_found(complaints: &[String], command: &str, words: &str) {
    let is_it = |it: &String| it.starts_with(command) && it.contains(words);
    assert!(complaints.iter().any(is_it), "only {complaints:?}");
}
