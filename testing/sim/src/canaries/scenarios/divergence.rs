//! A replica whose state differs from that of the others.
//!
//! The replicas' own comparison stops it, unless the state judge reaches the same entry first.

use buggify::Canary;

use crate::profile::Profile;
use crate::report::RunOptions;
use crate::world;

const BY_COMPARISON: &str = "differs from that of a majority";

pub(super) fn replicas_detect_it() {
    assert!(failures(Canary::EffectsSkipped).any(|detail| detail.contains(BY_COMPARISON)));
}

pub(super) fn only_the_judge_detects_it() {
    let details: Vec<String> = failures(Canary::DifferenceUnseen).collect();
    let is_compared = details.iter().any(|detail| detail.contains(BY_COMPARISON));
    assert!(!details.is_empty() && !is_compared, "{details:?}");
}

fn failures(canary: Canary) -> impl Iterator<Item = String> {
    (1..=8).filter_map(move |seed| {
        let options = RunOptions {
            canary: Some(canary),
            duration_us: 10_000_000,
            ..RunOptions::new(seed, Profile::Calm)
        };
        Some(world::run(&options).failure?.violation.detail)
    })
}
