//! Runs with searchers: queries find documents, the model agrees, and a seed repeats.

use sim::features::Feature;
use sim::profile::Profile;
use sim::report::{RunOptions, SearchCounts};
use sim::world;
use sim::world::condition::{Condition, all_hold};

#[test]
fn queries_get_the_answers_of_the_model() {
    let mut counts = SearchCounts::default();
    let seeds =
        (1..).filter(|it| all_hold(&[Condition::Has(Feature::Indexes)], *it, Profile::Default));
    for seed in seeds.take(30) {
        let options = RunOptions {
            duration_us: 10_000_000,
            ..RunOptions::new(seed, Profile::Default)
        };
        let report = world::run(&options);
        assert_eq!(report.failure, None, "seed {seed}");
        counts.merge(report.searches);
        if counts.queries >= 200 && counts.rows >= 100 {
            assert_eq!(world::run(&options).fingerprint, report.fingerprint);
            return;
        }
    }
    panic!("too little happened: {counts:?}");
}
