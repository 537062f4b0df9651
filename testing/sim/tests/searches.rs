//! Runs with searchers: queries find documents, the model agrees, and a seed repeats.

use sim::profile::Profile;
use sim::report::{RunOptions, SearchCounts};
use sim::world;

#[test]
fn queries_get_the_answers_of_the_model() {
    let mut counts = SearchCounts::default();
    for seed in 1..=30 {
        let options = RunOptions {
            duration_us: 10_000_000,
            ..RunOptions::new(seed, Profile::Search)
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
