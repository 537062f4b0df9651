//! Runs with change feeds: followers read entries and fall behind the bound, and nothing breaks.

use sim::features::Feature;
use sim::profile::Profile;
use sim::report::{FeedCounts, RunOptions};
use sim::world;
use sim::world::condition::{Condition, all_hold};

#[test]
fn followers_read_feeds_and_notice_gaps() {
    let mut counts = FeedCounts::default();
    let seeds =
        (1..).filter(|it| all_hold(&[Condition::Has(Feature::Feeds)], *it, Profile::Default));
    for seed in seeds.take(30) {
        let report = world::run(&RunOptions {
            duration_us: 10_000_000,
            ..RunOptions::new(seed, Profile::Default)
        });
        assert_eq!(report.failure, None, "seed {seed}");
        counts.merge(report.feeds);
        if counts.entries >= 500 && counts.gaps > 0 {
            return;
        }
    }
    panic!("too little happened: {counts:?}");
}
