//! A bank keeps its total, for its clients and in its backups.
//!
//! All accounts begin absent, and clients only transfer amounts between them. So the total is always 0.
//! A backup and a restore to a time *cut* the logs of all shards at one log time. Each account is then in one
//! shard, in a range that has departed, or on its way in the pieces of a loan.

use std::ops::ControlFlow;

use kv::export::{Contents, Export, InFlight, Survey, Target};
use kv::{Store, key_slot};
use rdb::Element;
use rdb::reader::{Item, RdbError, Reader};
use shards::{SlotRange, Standing, State};

use crate::history::{History, Outcome, Reply};
use crate::judges::Violation;
use crate::judges::shadow::Ledger;
use crate::judges::shards::contents::{ask, serves};
use crate::judges::shards::follower::Follower;
use crate::judges::shards::{broken, spans_loss};

/// Checks the operations that read accounts. Each reads all of them. The loss of a shard may change the total once.
///
/// # Errors
/// If one has found another total.
pub fn check_audits(history: &History, lost_us: Option<u64>) -> Result<(), Violation> {
    let mut later_total = None;
    for (op, operation) in history.operations.iter().enumerate() {
        let is_audit =
            operation.commands[0][0].ends_with(b"GET") && operation.commands[0][1].ends_with(b"}b");
        let (true, Outcome::Done(replies)) = (is_audit, &operation.outcome) else {
            continue;
        };
        let texts = replies
            .iter()
            .flat_map(|it| it.text().into_iter().chain(it.texts()));
        let has_error = replies.iter().any(|it| matches!(it, Reply::Error(_)));
        let total = texts.map(balance).sum::<i64>();
        let due = if spans_loss(
            lost_us,
            operation.invoked_us,
            operation.completed_us.unwrap_or(u64::MAX),
        ) {
            total
        } else if spans_loss(lost_us, 0, operation.invoked_us) {
            *later_total.get_or_insert(total)
        } else {
            0
        };
        if has_error || total != due {
            return Err(broken(
                "bank",
                &format!("the total is not {due}"),
                history,
                op,
            ));
        }
    }
    Ok(())
}

/// Checks every cut of logs that began empty, and returns their number.
///
/// # Errors
/// If one has another total, or lacks a shard that holds slots.
pub fn check_cuts(ledgers: &[&Ledger], accounts: &[String]) -> Result<u64, Violation> {
    let mut followers = Vec::from_iter(ledgers.iter().map(|_| Follower::new(None)));
    let (mut sums, mut count) = (vec![0; ledgers.len()], 0);
    // The states of the loans at the last cut, and the sum that has travelled then.
    let mut known = (Vec::new(), 0);
    // The same for the shards' states, and the sum in departed ranges.
    let mut departed = (Vec::new(), 0);
    loop {
        let next = followers
            .iter()
            .zip(ledgers)
            .filter_map(|(it, ledger)| it.next(ledger));
        let Some(time_ms) = next.map(|it| it.time_ms).min() else {
            return Ok(count);
        };
        for ((follower, ledger), sum) in followers.iter_mut().zip(ledgers).zip(&mut sums) {
            let before = follower.index();
            while let Some(entry) = follower.next(ledger).filter(|it| it.time_ms <= time_ms) {
                follower.apply(entry);
            }
            if follower.index() != before {
                let has = |it: &Store, key: &[u8]| !it.shards().is_sharded() || serves(it, key);
                *sum = sum_of(follower.store(), accounts, has);
            }
        }
        let stores = followers.iter().map(Follower::store);
        let stores = Vec::from_iter(stores.filter(|it| it.shards().standing() == Standing::Open));
        let violation = |what: String| Violation {
            property: "bank at a cut",
            detail: format!("at the log time {time_ms}, {what}"),
        };
        let versions = Vec::from_iter(followers.iter().map(|it| it.store().shards().version()));
        if versions != departed.0 {
            let sum = departed_sum(followers[0].store().shards(), &stores, accounts);
            departed = (versions, sum.map_err(violation)?);
        }
        let loans = stores.iter().map(|it| {
            (
                it.state().loans.stamp(),
                it.loan_figures().unconfirmed_bytes,
            )
        });
        let loans = Vec::from_iter(loans);
        if loans != known.0 {
            let new = followers.iter().map(Follower::store);
            let all = stores
                .into_iter()
                .chain(new.filter(|it| it.shards().number().is_none()));
            let in_flight = InFlight::of(all).map_err(|it| violation(it.to_string()))?;
            known = (loans, travelling_sum(&in_flight, accounts));
        }
        if sums.iter().sum::<i64>() + departed.1 + known.1 != 0 {
            return Err(violation(format!(
                "the groups have {sums:?}, {} have departed, and {} travel",
                departed.1, known.1
            )));
        }
        count += 1;
    }
}

/// Returns the sum in the ranges that have departed from some open shards, and that no other has opened.
fn departed_sum(first: &State, stores: &[&Store], accounts: &[String]) -> Result<i64, String> {
    let states = || stores.iter().map(|it| it.shards());
    for (number, _) in first.roster().removed() {
        let has_slots = |it: &State| !it.slots().is_empty() || departed_range(it).is_some();
        if states().any(|it| it.number() == Some(number) && has_slots(it)) {
            return Err(format!("shard {number} is removed, but holds slots"));
        }
    }
    let listed = first.roster().shards();
    let listed = listed.filter_map(|(number, _)| states().find(|it| it.number() == Some(number)));
    let shares = match shards::shares(&Vec::from_iter(listed.cloned())) {
        // A backup and an import refuse a cut while a change of the roster spreads. A restore takes each shard alone.
        Err(reason) if !first.is_sharded() || reason.contains("different lists") => Vec::new(),
        shares => shares?,
    };
    let mut sum = 0;
    for (store, state) in stores.iter().zip(states()) {
        let Some(range) = departed_range(state) else {
            continue;
        };
        // After a restore, the holder with the highest epoch gets a slot.
        let is_newest = !states().any(|it| it.epoch() > state.epoch() && holds_part(it, range));
        let share = shares.iter().find(|it| Some(it.number) == state.number());
        if share.is_some_and(|it| it.has_departed_keys != is_newest) {
            return Err(format!(
                "a backup takes the slots {range} from the wrong shard"
            ));
        }
        let names = accounts.iter().map(|it| it.as_bytes().to_vec());
        let names = Vec::from_iter(names.filter(|it| range.contains(key_slot(it))));
        if is_newest && !names.is_empty() {
            sum += exported_sum(store, names);
        }
    }
    Ok(sum)
}

fn departed_range(state: &State) -> Option<SlotRange> {
    state.transfer()?.departed()
}

fn holds_part(state: &State, range: SlotRange) -> bool {
    let mut held = state.slots().clone();
    held.extend(departed_range(state));
    !held.within(&range.into()).is_empty()
}

/// Returns the sum of some accounts in an export of a shard with its departed keys. No command reads those.
fn exported_sum(store: &Store, names: Vec<Vec<u8>>) -> i64 {
    let (frozen, mut file) = (store.freeze(), Vec::new());
    let mut survey = Survey::new(Contents::ALL, store.time_ms()).matching(names);
    survey.begin_part(Some(true));
    survey.add_frozen(&frozen).unwrap();
    let mut sink = |piece: &[u8]| {
        file.extend_from_slice(piece);
        ControlFlow::Continue(())
    };
    let mut export = Export::new(&survey, Target::Redis74, &mut sink);
    export.begin_part();
    assert!(export.add_frozen(frozen).unwrap().is_continue() && export.finish().is_continue());
    let (mut reader, mut sum) = (Reader::new(&file[..], None).expect("an RDB file"), 0);
    let mut add = |element: Element<'_>| {
        if let Element::String(text) = element {
            sum += balance(text);
        }
        Ok::<_, RdbError>(())
    };
    while let Some(item) = reader.next_item().expect("an item") {
        if let Item::Key(key) = item {
            let _ = reader.value(&key, &mut add).expect("a value");
        }
    }
    sum
}

fn travelling_sum(in_flight: &InFlight, accounts: &[String]) -> i64 {
    match in_flight.keys().next() {
        None => 0,
        Some(_) => sum_of(&in_flight.to_store(), accounts, |_, _| true),
    }
}

fn sum_of(store: &Store, accounts: &[String], has: fn(&Store, &[u8]) -> bool) -> i64 {
    let own = accounts
        .iter()
        .map(String::as_bytes)
        .filter(|key| has(store, key));
    own.filter_map(|key| ask(store, &[b"GET", key]).as_bytes().map(balance))
        .sum()
}

fn balance(text: &[u8]) -> i64 {
    resp::parse_i64(text).expect("an account has a number")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judges::samples::history;

    #[test]
    fn the_total_changes_only_with_the_loss_of_a_shard() {
        let passes = |totals: [i64; 3], lost_us| {
            let lines = [0, 1, 2].map(|at| format!("1 {at}1 {at}2 GET }}b => [{}]", totals[at]));
            check_audits(&history(&lines.each_ref().map(String::as_str)), lost_us).is_ok()
        };
        assert!(passes([0, 7, 7], Some(5)) && !passes([0, 7, 7], None));
        assert!(!passes([0, 7, 0], Some(5)) && !passes([7, 7, 7], Some(5)));
    }
}
