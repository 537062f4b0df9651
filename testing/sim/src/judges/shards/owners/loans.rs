//! Each key has one server, and a loan hands it over unchanged.
//!
//! - **One server.** No two shards answer for a key, also if it is absent or a shard was lost. Only if none
//!   takes a write may several answer reads, and all with the same value.
//! - **Hand-over.** A key reaches its borrower, and its home again, with the value and the expiries with which it
//!   left. As with a move, keys that clients change in those two entries are left to the history's judges.
//! - **Log time.** A key arrives no earlier than it left. After a loss, it does not wait for a time that is far ahead.
//! - **Stranded wait.** No client goes on waiting at the shard that its key has left, where no push would wake it.

use std::collections::BTreeSet;

use kv::{Rejection, Store, key_slot};
use shards::Standing;
use shards::loans::{BEHIND_MS_MAX, Stored as _};

use crate::judges::Violation;
use crate::judges::shards::contents::{self, Contents};
use crate::judges::shards::follower::Summary;
use crate::judges::shards::owners::{
    HAND_OVER_PROPERTY, ONE_OWNER_PROPERTY, Owners, between, require,
};

const ONE_SERVER_PROPERTY: &str = "one server";
const LOG_TIME_PROPERTY: &str = "log time of a loan";
const STRANDED_WAIT_PROPERTY: &str = "stranded wait";

pub(super) type Keys = BTreeSet<Vec<u8>>;

/// A key that has left a shard.
#[derive(Debug)]
pub(super) struct Journey {
    left_ms: u64,
    /// `None` if a client may have changed it in an entry that has moved it.
    contents: Option<Contents>,
}

/// The loans of a group before an entry.
pub(super) struct Before {
    stamp: u64,
    is_in_doubt: bool,
    is_reconciling: bool,
    borrowed: Keys,
    /// The keys that the entry may send away, and their contents.
    leaving: Keys,
    contents: Contents,
}

impl Owners {
    /// Returns a key that the last entry has sent away or taken, once.
    pub fn take_travelled(&mut self) -> Option<Vec<u8>> {
        self.travelled.take()
    }

    /// Returns the number of times that a key has reached a borrower.
    pub fn loan_count(&self, key: &[u8]) -> u64 {
        self.loan_counts.get(key).copied().unwrap_or(0)
    }

    /// Returns true if a group has lent or borrowed a key at some moment between two true times.
    pub fn has_loaned_between(&self, group: usize, key: &[u8], times_us: (u64, u64)) -> bool {
        let sets = between(&self.groups[group].loaned, times_us);
        sets.iter().any(|it| it.contains(key))
    }

    /// Follows the loss of a group. It takes the changes of its borrowed keys with it, and its borrowers save theirs.
    pub(super) fn lose_loans(&mut self, group: usize) {
        let number = self.state(group).number();
        let loans = || self.live_groups().flat_map(|it| self.store(it).loans());
        let lost = loans().filter(|it| Some(it.borrower) == number && it.may_change);
        let saved = loans().filter(|it| Some(it.home) == number && it.is_changed);
        (self.lost_loans, self.saved_loans) = (
            lost.map(|it| it.key.to_vec()).collect(),
            saved.map(|it| it.key.to_vec()).collect(),
        );
        self.journeys.clear();
    }

    pub(super) fn loans_before(&self, group: usize, summary: &Summary) -> Before {
        let (store, mut leaving) = (self.store(group), summary.leaving.clone());
        let borrowed = borrowed_keys(store);
        if summary.has_take {
            // The pieces may recall any key.
            leaving.extend(borrowed.iter().cloned());
        }
        leaving.retain(|key| contents::serves(store, key));
        Before {
            stamp: store.state().loans.stamp(),
            is_in_doubt: is_in_doubt(store),
            is_reconciling: (store.shards().roster().shards()).any(|(peer, _)| {
                Some(peer) != store.shards().number() && store.is_reconciling(peer)
            }),
            borrowed,
            contents: read(store, &leaving),
            leaving,
        }
    }

    /// Judges the loans of a group after an entry. Returns the keys that have arrived.
    pub(super) fn check_loans(
        &mut self,
        group: usize,
        mut before: Before,
        summary: &Summary,
        now_us: u64,
    ) -> Result<Keys, Violation> {
        let store = self.store(group);
        if store.state().loans.stamp() == before.stamp {
            return Ok(Keys::new());
        }
        let (loaned, time_ms) = (keys_of(store), store.time_ms());
        let (begun, ended) = (&loaned - self.loaned(group), self.loaned(group) - &loaned);
        let borrowed = borrowed_keys(store);
        let (taken, returned) = (&begun & &borrowed, &ended & &before.borrowed);
        let (left, arrived) = (
            &(&begun - &taken) | &returned,
            &(&ended - &returned) | &taken,
        );
        self.groups[group].loaned.push((now_us, loaned));
        self.counts.loans += taken.len() as u64;
        (taken.iter()).for_each(|key| *self.loan_counts.entry(key.clone()).or_default() += 1);
        self.travelled = left.first().or(arrived.first()).cloned();
        self.check_one_server(group)?;
        check_waits(self.store(group), &left)?;
        for key in left.intersection(&before.leaving) {
            let (left_ms, contents) = (time_ms, Some(before.contents.take(key)));
            self.journeys
                .insert(key.clone(), Journey { left_ms, contents });
        }
        for key in &summary.arguments {
            self.journeys
                .entry(key.clone())
                .and_modify(|it| it.contents = None);
        }
        for key in &arrived {
            // A restored home has the marks of older loans.
            if let Some(journey) = self.journeys.remove(key).filter(|_| !before.is_in_doubt) {
                self.check_arrival(group, key, journey, before.is_reconciling)?;
            }
        }
        Ok(arrived)
    }

    /// Checks the servers of all lent keys, and the keys in a group's database.
    pub(super) fn check_one_server(&self, group: usize) -> Result<(), Violation> {
        let open = |it: &usize| self.state(*it).standing() == Standing::Open;
        let groups = Vec::from_iter(self.live_groups().filter(open));
        for key in BTreeSet::from_iter(groups.iter().flat_map(|it| self.loaned(*it))) {
            let serves = |it: &&usize| contents::answers_for(self.store(**it), key);
            let servers = Vec::from_iter(groups.iter().filter(serves));
            let stores = Vec::from_iter(servers.iter().map(|it| self.store(**it)));
            require(
                stores.len() <= 1 || contents::only_read_alike(&stores, key),
                ONE_SERVER_PROPERTY,
                || format!("the groups {servers:?} serve {}", key.escape_ascii()),
            )?;
        }
        let state = self.state(group);
        if !open(&group) {
            return Ok(());
        }
        let borrowed = borrowed_keys(self.store(group));
        // A home in doubt serves no key. It keeps the mark of each return beside the returned value.
        let keeps_marks = is_in_doubt(self.store(group));
        for key in contents::keys(self.store(group)) {
            let (is_due, what) = match self.loaned(group).contains(&key) {
                true => (
                    borrowed.contains(&key) || keeps_marks,
                    "although it is lent",
                ),
                false => (state.slots().contains(key_slot(&key)), "of a foreign slot"),
            };
            require(is_due, ONE_OWNER_PROPERTY, || {
                format!("database 0 has {} {what}", key.escape_ascii())
            })?;
        }
        Ok(())
    }

    fn check_arrival(
        &mut self,
        group: usize,
        key: &[u8],
        journey: Journey,
        is_reconciling: bool,
    ) -> Result<(), Violation> {
        let (store, left_ms) = (self.store(group), journey.left_ms);
        let time_ms = store.time_ms();
        let is_far_ahead = is_reconciling && left_ms > time_ms + BEHIND_MS_MAX.unsigned_abs();
        require(
            time_ms >= left_ms || is_far_ahead,
            LOG_TIME_PROPERTY,
            || {
                format!(
                    "{} arrives at {time_ms}, but left at {left_ms}",
                    key.escape_ascii()
                )
            },
        )?;
        // The key's range may have departed in the same entry, or its value may have stayed at home.
        let Some(mut left) = journey.contents.filter(|_| contents::serves(store, key)) else {
            return Ok(());
        };
        let mut arrived = Contents::read(store, |it| it == key);
        left.leave_out(time_ms, &Keys::new());
        arrived.leave_out(time_ms, &Keys::new());
        self.counts.items += arrived.len() as u64;
        left.difference(&arrived)
            .map_or(Ok(()), |it| require(false, HAND_OVER_PROPERTY, || it))
    }

    fn loaned(&self, group: usize) -> &Keys {
        &self.groups[group].loaned.last().expect("it has a first").1
    }
}

pub(super) fn keys_of(store: &Store) -> Keys {
    store.loaned_keys().map(Vec::from).collect()
}

fn borrowed_keys(store: &Store) -> Keys {
    let own = store.shards().number();
    let loans = store.loans().filter(|it| Some(it.home) != own);
    loans.map(|it| it.key.to_vec()).collect()
}

/// Returns true for a restored or replaced home that does not know yet which of its keys are lent.
pub(super) fn is_in_doubt(store: &Store) -> bool {
    (store.peers().into_iter()).any(|peer| store.pair(peer).is_some_and(|it| it.is_in_doubt))
}

fn read(store: &Store, keys: &Keys) -> Contents {
    match keys.is_empty() {
        true => Contents::default(),
        false => Contents::read(store, |key| keys.contains(key)),
    }
}

/// Checks that no wait is left behind by keys that have just gone.
fn check_waits(store: &Store, left: &Keys) -> Result<(), Violation> {
    let waits = store.waiting_gateways().flat_map(|it| store.waits_of(it));
    for rejection in waits.filter_map(|(wait, _)| store.rejection_of_wait(wait)) {
        let is_stranded = left.iter().any(|key| match &rejection {
            Rejection::Moved { slot, .. } => *slot == key_slot(key),
            Rejection::Missed(misses) => misses.keys.contains_key(key),
            _ => false,
        });
        require(!is_stranded, STRANDED_WAIT_PROPERTY, || {
            format!("a client still waits, although its command would get {rejection}")
        })?;
    }
    Ok(())
}
