//! Runs with an archive: its rare paths are reached, and the judges find nothing wrong.

use sim::profile::Profile;
use sim::report::{ArchiveCounts, FaultClass, RunOptions};
use sim::world;
use sim::world::condition::Condition::{self, *};
use sim::world::condition::all_hold;

#[test]
fn a_failing_store_leads_to_gaps_deletions_and_late_requests() {
    let conditions: &[Condition] = &[
        Nodes(3),
        ShortLogs,
        ShortKeep,
        ShortHold,
        Every(5, FaultClass::StoreAbsent),
        Every(5, FaultClass::StoreLate),
    ];
    let seeds = (1..).filter(|&seed| all_hold(conditions, seed, Profile::Default));
    let mut counts = ArchiveCounts::default();
    let is_reached = seeds.take(30).any(|seed| {
        let report = world::run(&RunOptions {
            duration_us: 15_000_000,
            ..RunOptions::new(seed, Profile::Default)
        });
        assert_eq!(report.failure, None, "seed {seed}");
        counts.merge(report.archive);
        let it = counts;
        ![
            it.gaps,
            it.deleted,
            it.late,
            it.restores,
            it.replayed,
            it.idle,
        ]
        .contains(&0)
    });
    assert!(is_reached, "too little happened: {counts:?}");
}
