//! Runs with JSON documents, under feeds and limits: clients change them, and nothing breaks.

use sim::features::Feature;
use sim::history::{Outcome, Reply};
use sim::profile::Profile;
use sim::report::RunOptions;
use sim::world;
use sim::world::condition::{Condition, all_hold};

#[test]
fn json_commands_succeed_and_fit_the_model() {
    let mut missing = vec![
        "JSON.SET",
        "JSON.GET",
        "JSON.DEL",
        "JSON.ARRAPPEND",
        "JSON.ARRPOP",
        "JSON.NUMINCRBY",
    ];
    let others = [Condition::Has(Feature::Feeds), Condition::FewSteps];
    let mut seeds = 1..;
    for (count, other) in (1..=30).zip(others.into_iter().cycle()) {
        let conditions = [Condition::Keys(b'J'), other];
        let seed = seeds.find(|&seed| all_hold(&conditions, seed, Profile::Default));
        let report = world::run(&RunOptions {
            duration_us: 8_000_000,
            keep_history: true,
            ..RunOptions::new(seed.expect("a seed"), Profile::Default)
        });
        assert_eq!(report.failure, None, "seed {seed:?}");
        for operation in report.history.expect("it was kept").operations {
            let Outcome::Done(replies) = operation.outcome else {
                continue;
            };
            for (command, reply) in operation.commands.iter().zip(replies) {
                let has_failed = matches!(reply, Reply::Error(_) | Reply::Null);
                missing.retain(|name| has_failed || name.as_bytes() != command[0]);
            }
        }
        if count >= others.len() && missing.is_empty() {
            return;
        }
    }
    panic!("these never succeeded: {missing:?}");
}
