//! A bank keeps its total, for its clients and in its backups.
//!
//! All accounts begin absent, and clients only transfer amounts between them. So the total is always 0.
//! A backup and a restore to a time *cut* the logs of all shards at one log time. Each account is then in one
//! shard, or on its way in the pieces of a loan.

use kv::export::InFlight;
use kv::{Store, key_slot};
use shards::Standing;
use shards::loans::Lives;

use crate::history::{History, Outcome, Reply};
use crate::judges::Violation;
use crate::judges::shadow::Ledger;
use crate::judges::shards::broken;
use crate::judges::shards::contents::{ask, serves};
use crate::judges::shards::follower::Follower;

/// Checks the operations that read accounts. Each reads all of them.
///
/// # Errors
/// If one has found another total.
pub fn check_audits(history: &History) -> Result<(), Violation> {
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
        if has_error || texts.map(balance).sum::<i64>() != 0 {
            return Err(broken("bank", "the total is not 0", history, op));
        }
    }
    Ok(())
}

/// Checks every cut of logs that began empty, and returns their number.
///
/// It skips the cuts at which the slot of an account has departed and not opened. The judges of moves cover those.
/// It also skips those at which a shard has slots, but the first does not list it. [`shards::shares`] refuses them.
///
/// # Errors
/// If one has another total.
pub fn check_cuts(ledgers: &[&Ledger], accounts: &[String]) -> Result<u64, Violation> {
    let mut followers = Vec::from_iter(ledgers.iter().map(|_| Follower::new(None)));
    let (mut sums, mut count) = (vec![0; ledgers.len()], 0);
    // The states of the loans at the last cut, and the sum that has travelled then.
    let mut known = (Vec::new(), 0);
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
                *sum = sum_of(follower.store(), accounts, serves);
            }
        }
        let stores = followers.iter().map(Follower::store);
        let stores = Vec::from_iter(stores.filter(|it| it.shards().standing() == Standing::Open));
        let mut slots = accounts.iter().map(|it| key_slot(it.as_bytes()));
        if !slots.all(|slot| stores.iter().any(|it| it.shards().slots().contains(slot))) {
            continue;
        }
        let first = followers[0].store().shards();
        let is_unlisted = |it: &shards::State| {
            !it.slots().is_empty() && it.number().and_then(|it| Lives::of(first, it)).is_none()
        };
        if stores.iter().any(|it| is_unlisted(it.shards())) {
            continue;
        }
        let violation = |what: String| Violation {
            property: "bank at a cut",
            detail: format!("at the log time {time_ms}, {what}"),
        };
        let loans = stores
            .iter()
            .map(|it| (it.loan_stamp(), it.loan_figures().unconfirmed_bytes));
        let loans = Vec::from_iter(loans);
        if loans != known.0 {
            let in_flight = InFlight::of(stores).map_err(|it| violation(it.to_string()))?;
            known = (loans, travelling_sum(&in_flight, accounts));
        }
        if sums.iter().sum::<i64>() + known.1 != 0 {
            return Err(violation(format!(
                "the groups have {sums:?}, and {} travel",
                known.1
            )));
        }
        count += 1;
    }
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
