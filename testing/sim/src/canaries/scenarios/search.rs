//! Mistakes that the exhaustive search of Raft must find.

use crate::model::{Found, Limits, Scope, explore};

pub(super) fn vote_is_given_twice() {
    let scope = Scope {
        crashes: 1,
        ..narrow("votes")
    };
    let found = breaks(scope, "one-vote");
    assert!(found.steps <= 6, "{:?}", found.trace);
    assert_shows(&found, "crashes");
}

pub(super) fn false_claim_is_caught_before_its_consequence() {
    let scope = Scope {
        check_claims: true,
        ..narrow("votes")
    };
    breaks(scope, "durable-claims");
}

pub(super) fn entry_on_one_disk_is_committed() {
    breaks(narrow("commit"), "durable-quorum");
}

pub(super) fn replaced_entry_on_one_disk_is_committed() {
    breaks(narrow("slow-disks"), "durable-quorum");
}

pub(super) fn leader_counts_its_unwritten_entry() {
    breaks(narrow("commit"), "sound-inputs");
}

pub(super) fn demoted_leader_counts_itself() {
    breaks(narrow("demotion"), "sound-inputs");
}

pub(super) fn figure_8_loses_an_entry() {
    let found = breaks(narrow("figure-8"), "leader-completeness");
    assert!(found.steps <= 15, "{:?}", found.trace);
    let last = found.trace.iter().rev().find(|line| line.contains(". "));
    assert!(last.is_some_and(|line| line.contains("RequestVoteResponse t4 granted")));
}

/// The follower sees that the index is of an earlier term, before any read is stale.
pub(super) fn follower_refuses_a_stale_read_index() {
    let found = breaks(narrow("reads"), "sound-inputs");
    assert_shows(&found, "ReadIndexResponse");
}

pub(super) fn read_is_stale_within_eight_steps() {
    let found = breaks(narrow("reads"), "read-safety");
    assert!(found.steps <= 8, "{:?}", found.trace);
}

pub(super) fn conflicting_log_survives_a_snapshot() {
    let found = breaks(narrow("installation"), "sound-inputs");
    assert_shows(&found, "has received a snapshot");
}

/// Returns a small form of a scope. It does not check claims, so that the search goes on to the
/// mistake's consequence.
fn narrow(name: &str) -> Scope {
    Scope {
        messages_max: 2,
        crashes: 0,
        check_claims: false,
        ..Scope::named(name).expect("a scope of that name")
    }
}

fn breaks(scope: Scope, property: &str) -> Found {
    let violation = explore(scope, Limits::NONE).violation;
    let found = violation.expect("the search must find a violation");
    assert_eq!(found.violation.property, property, "{}", found.violation);
    found
}

fn assert_shows(found: &Found, event: &str) {
    let is_shown = found.trace.iter().any(|line| line.contains(event));
    assert!(is_shown, "{:?}", found.trace);
}
