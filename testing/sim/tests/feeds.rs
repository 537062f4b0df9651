//! Runs with change feeds: followers read entries and fall behind the bound, and nothing breaks.

use sim::profile::Profile;
use sim::report::{FeedCounts, RunOptions};
use sim::world;

#[test]
fn followers_read_feeds_and_notice_gaps() {
    let mut counts = FeedCounts::default();
    for seed in 1..=30 {
        let report = world::run(&RunOptions {
            duration_us: 10_000_000,
            ..RunOptions::new(seed, Profile::Feeds)
        });
        assert_eq!(report.failure, None, "seed {seed}");
        counts.merge(report.feeds);
        if counts.entries >= 500 && counts.gaps > 0 {
            return;
        }
    }
    panic!("too little happened: {counts:?}");
}
