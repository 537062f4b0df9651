//! Runs every row of the command table with all data on disk, beside a store without bales.

use std::collections::BTreeSet;

use kv::Group;
use kv_testing::execution::{Mode, execute};
use kv_testing::fixture::Fixture;
use kv_testing::plan::Plan;
use kv_testing::requests::Request;
use kv_testing::support::Replica;

use super::node::{Disk, idle_spill, outcome, request};
use crate::support::spec_of;

/// Outside of scripts, these show the allocations of one node.
const LOCAL: &[&str] = &["memory|usage", "debug|object"];

/// The most bytes of a tree with two levels.
const TWO_LEVELS_BYTES: usize = 31 * 2_048;

#[test]
fn rows_of_backlogs_do_not_depend_on_bales() {
    check(&Plan::new(360, 2).only(|it| matches!(it.group, Group::List | Group::Stream)));
}

#[test]
fn rows_of_other_values_do_not_depend_on_bales() {
    check(&Plan::new(48, 1).only(|it| !matches!(it.group, Group::List | Group::Stream)));
}

#[test]
fn rows_do_not_depend_on_the_bales_of_a_store_that_overflows() {
    compare_all(
        &Plan::new(360, 1).only(|it| matches!(it.group, Group::List | Group::Stream)),
        true,
    );
    compare_all(
        &Plan::new(48, 1).only(|it| !matches!(it.group, Group::List | Group::Stream)),
        true,
    );
}

fn check(plan: &Plan) {
    compare_all(plan, false);
}

fn compare_all(plan: &Plan, overflows: bool) {
    let mut complaints = Vec::new();
    for (group, requests) in plan.requests() {
        let (disk, spill) = Disk::with_spill(0);
        let mut fixtures = [spill, idle_spill()].map(|spill| {
            let mut fixture = Fixture::in_replica(Replica::with_spill(spill), group, plan);
            fixture.set("spill", if overflows { "no" } else { "yes" });
            fixture
        });
        fixtures[0].store().state_mut().set_overflow(overflows);
        for (at, request) in requests.iter().enumerate() {
            let mut modes = Mode::all_of(request);
            modes.retain(|it| *it != Mode::InTransaction || at % 4 == 0);
            for mode in modes {
                let found = compare(&disk, &mut fixtures, request, mode, at % 3 == 0);
                complaints.extend(found.map(|it| format!("{request}{mode:?}: {it}")));
            }
        }
        assert_on_disk(&disk, &mut fixtures[0], group);
        assert_eq!(fixtures[1].store().baled_bytes(), 0);
    }
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

/// Returns a complaint if the stores differ, or if the first stalls. Both record changes for Redis replicas.
fn compare(
    disk: &Disk,
    fixtures: &mut [Fixture; 2],
    request: &Request,
    mode: Mode,
    has_feed: bool,
) -> Option<String> {
    let spec = spec_of(&request.args());
    let (name, has_feed) = (spec.full_name(), has_feed && spec.is_write());
    let [cold, resident] = fixtures.each_mut().map(|fixture| {
        fixture.reset_for(request);
        if has_feed {
            fixture.add_feed();
        }
        fixture.store().state_mut().changes.set_recording(true);
        &mut fixture.world.replica
    });
    disk.cool(cold);
    let (found, expected) = (
        disk.execute(cold, request, mode),
        execute(resident, request, mode),
    );
    let (_, stall_count) = disk.take_counts();
    let outcomes = [
        outcome(&found, &cold.store),
        outcome(&expected, &resident.store),
    ];
    let changes = [cold, resident].map(|replica| {
        let changes = replica.store.take_changes().expect("they fit");
        replica.store.state_mut().changes.set_recording(false);
        changes
    });
    let is_local = mode != Mode::InScript && LOCAL.contains(&&*name);
    if outcomes[0] != outcomes[1] {
        Some(format!("{outcomes:?}"))
    } else if found.reply != expected.reply && found.stop.is_none() && !is_local {
        Some("the replies differ".into())
    } else if changes[0] != changes[1] {
        Some("the changes differ".into())
    } else {
        (stall_count > 0 && !may_stall(request, has_feed)).then(|| format!("{stall_count} stalls"))
    }
}

/// Returns true if a request may open a bale that the gate has not requested.
pub(super) fn may_stall(request: &Request, has_feed: bool) -> bool {
    let (spec, words) = (spec_of(&request.args()), &request.words);
    match spec.name {
        // These are for tests, and read whole values without a pause.
        "digest" | "digest-value" => true,
        // It relies on the cache for the bale of its pivot.
        "linsert" => true,
        // Once the first entry of a bale is gone, a repetition of its id leads to the bale before.
        "xdel" | "xdelex" | "xackdel" if BTreeSet::from_iter(words).len() < words.len() => true,
        // The pop can expose a bale to the push.
        "lmove" | "blmove" if words[1] == words[2] && words[3] == words[4] => true,
        // The trim goes further for each pending entry that it keeps.
        "xadd" | "xtrim" if words.iter().any(|it| it == b"ACKED") => true,
        // A feed with VALUES copies whole backlogs, and the documents of a dropped index.
        _ => {
            has_feed
                && matches!(
                    spec.group,
                    Group::List | Group::Stream | Group::Generic | Group::Search
                )
        }
    }
}

/// Checks that the wide values are on the disk, and that the backlogs have three levels.
fn assert_on_disk(disk: &Disk, fixture: &mut Fixture, group: Group) {
    fixture.reset_for(&request("DBSIZE"));
    fixture.reset();
    for key in [
        "text-wide",
        "hash-wide",
        "json-wide",
        "json-shared",
        "list-wide",
        "stream-wide",
    ] {
        if fixture.values.iter().any(|it| it.key == key.as_bytes()) {
            let replica = &mut fixture.world.replica;
            disk.cool(replica);
            let dump = disk.execute(replica, &request(&format!("DUMP {key}")), Mode::Alone);
            assert!(disk.take_counts().0 > 0, "{key} of {group:?} is in memory");
            let is_deep = dump.reply.len() > TWO_LEVELS_BYTES;
            assert!(is_deep || !matches!(group, Group::List | Group::Stream));
        }
    }
}
