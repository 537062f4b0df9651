//! Each slot has one owner, and a move hands its keys over unchanged.
//!
//! - **One owner.** No two shards serve a slot. A slot that nobody serves has departed, and its source still
//!   holds it. Apart from loans, database 0 of a shard has the keys of its own slots.
//! - **Hand-over.** The target opens a range with the keys that the source had when it departed. Keys that
//!   clients change in those two entries are left to the history's judges. No copy fails its digest.
//! - **Log time.** A range opens no earlier than it departed, and its source finishes no earlier than that.

mod loans;

use std::collections::{BTreeMap, BTreeSet};

use group::LoadedSnapshot;
use kv::key_slot;
use raft::{Entry, LogIndex};
use shards::{SlotRange, SlotSet, Standing, State, Transfer};

use crate::judges::Violation;
use crate::judges::shadow::Ledger;
use crate::judges::shards::contents::{self, Contents};
use crate::judges::shards::follower::{Follower, Summary};
use crate::report::ShardCounts;

use self::loans::{Journey, Keys};

const ONE_OWNER_PROPERTY: &str = "one owner";
const HAND_OVER_PROPERTY: &str = "hand-over";
const LOG_TIME_PROPERTY: &str = "log time of a move";

/// The committed states of all groups.
#[derive(Debug, Default)]
pub struct Owners {
    groups: Vec<Group>,
    /// The ranges that their sources still hold.
    departures: Vec<Departure>,
    /// The slots of lost shards that no other has got yet.
    orphans: SlotSet,
    /// The slots that a lost shard has held. They may have lost writes.
    ever_lost: SlotSet,
    /// The keys that a lost shard had borrowed for a change. They may have lost writes too.
    lost_loans: Keys,
    /// The keys that borrowers had changed when their home was lost. They have lost nothing.
    saved_loans: Keys,
    /// The keys between their home and their borrower.
    journeys: BTreeMap<Vec<u8>, Journey>,
    /// A key that the last entry has sent away or taken.
    travelled: Option<Vec<u8>>,
    loan_counts: BTreeMap<Vec<u8>, u64>,
    counts: ShardCounts,
}

#[derive(Debug)]
struct Group {
    follower: Follower,
    is_lost: bool,
    /// Each set of slots that it has served, with the true time at which that began.
    served: Vec<(u64, SlotSet)>,
    /// The same for the number of its keys.
    key_counts: Vec<(u64, usize)>,
    /// The same for the keys that it has lent or borrowed.
    loaned: Vec<(u64, Keys)>,
}

#[derive(Debug)]
struct Departure {
    source: usize,
    range: SlotRange,
    contents: Contents,
    /// The keys that the contents do not show as they departed.
    unsettled: BTreeSet<Vec<u8>>,
    departed_ms: u64,
    opened_ms: Option<u64>,
}

impl Owners {
    /// Adds a group that is empty or restored. The very first serves all slots.
    pub fn add(&mut self, snapshot: Option<LoadedSnapshot>) {
        let slots = SlotSet::from_iter(self.groups.is_empty().then_some(SlotRange::ALL));
        let follower = Follower::new(snapshot);
        self.groups.push(Group {
            key_counts: vec![(0, follower.store().key_count(0))],
            loaned: vec![(0, loans::keys_of(follower.store()))],
            follower,
            is_lost: false,
            served: vec![(0, slots)],
        });
    }

    /// Notes that a group has stopped for good, with all its disks.
    pub fn lose(&mut self, group: usize) {
        self.groups[group].is_lost = true;
        self.lose_loans(group);
        let mut held = self.served(group).clone();
        let own = self.departures.extract_if(.., |it| it.source == group);
        held.extend(own.filter(|it| it.opened_ms.is_none()).map(|it| it.range));
        self.orphans.extend(held.ranges().iter().copied());
        self.ever_lost.extend(held.ranges().iter().copied());
    }

    /// Judges a group's next committed entry. Returns false if there is none.
    ///
    /// # Errors
    /// If a property is broken.
    pub fn follow(
        &mut self,
        group: usize,
        ledger: &Ledger,
        now_us: u64,
    ) -> Result<bool, Violation> {
        let Some(entry) = self.groups[group].follower.next(ledger) else {
            return Ok(false);
        };
        let index = entry.id.index;
        let judged = self.apply(group, entry, now_us);
        judged.map(|()| true).map_err(|violation| Violation {
            detail: format!("entry {index} of group {group}: {}", violation.detail),
            ..violation
        })
    }

    /// Returns the state of a group after its last committed entry.
    pub fn state(&self, group: usize) -> &State {
        self.store(group).shards()
    }

    pub fn store(&self, group: usize) -> &kv::Store {
        self.groups[group].follower.store()
    }

    pub fn served(&self, group: usize) -> &SlotSet {
        &self.groups[group].served.last().expect("it has a first").1
    }

    /// Returns the sets of slots that a group has served between two true times.
    pub fn served_between(&self, group: usize, times_us: (u64, u64)) -> Vec<&SlotSet> {
        between(&self.groups[group].served, times_us)
    }

    pub fn key_counts_between(&self, group: usize, times_us: (u64, u64)) -> Vec<&usize> {
        between(&self.groups[group].key_counts, times_us)
    }

    /// Returns true if a key may have lost writes with a shard.
    pub fn may_be_lost(&self, key: &[u8]) -> bool {
        (self.ever_lost.contains(key_slot(key)) && !self.saved_loans.contains(key))
            || self.lost_loans.contains(key)
    }

    pub fn counts(&self) -> ShardCounts {
        self.counts
    }

    /// Returns the state after an entry of a log that began empty, as a backup would have it.
    pub fn state_at(ledger: &Ledger, index: LogIndex) -> LoadedSnapshot {
        let mut follower = Follower::new(None);
        while let Some(entry) = follower.next(ledger).filter(|it| it.id.index <= index) {
            follower.apply(entry);
        }
        follower.finish()
    }

    fn apply(&mut self, group: usize, entry: Entry, now_us: u64) -> Result<(), Violation> {
        let state = self.state(group);
        let (version, before) = (state.version(), state.transfer().copied());
        let notice_count = state.notice_count();
        let mut summary = Summary::of(&entry);
        let leaving = state.outgoing().filter(|_| summary.has_depart);
        let contents = leaving.map(|it| self.contents_of(group, it.range));
        let loans = self.loans_before(group, &summary);
        let of = &mut self.groups[group];
        of.follower.apply(entry);
        let key_count = of.follower.store().key_count(0);
        if of.key_counts.last().is_none_or(|it| it.1 != key_count) {
            of.key_counts.push((now_us, key_count));
        }
        // A key can return in the entry in which its range departs.
        let returned = self.check_loans(group, loans, &summary, now_us)?;
        summary.arguments.extend(returned);
        let state = self.state(group);
        if state.version() == version {
            return Ok(());
        }
        let is_spoiled = state.incoming().is_some_and(|it| it.is_spoiled);
        require(!is_spoiled, HAND_OVER_PROPERTY, || {
            "a copy fails its digest".into()
        })?;
        let slots = match state.standing() {
            Standing::Open => state.slots().clone(),
            _ => SlotSet::default(),
        };
        self.counts.notices += state.notice_count().saturating_sub(notice_count) as u64;
        self.count_attempts(group, before);
        let gained = slots.without(self.served(group));
        let has_changed = slots != *self.served(group);
        if has_changed {
            self.groups[group].served.push((now_us, slots));
            self.check_one_owner(group)?;
        }
        self.note_departure(group, contents, &summary);
        self.check_gain(group, &gained, &summary)?;
        self.check_finish(group, before)?;
        match has_changed {
            true => self.check_none_lost(),
            false => Ok(()),
        }
    }

    /// Reads the keys of a range that a group serves.
    fn contents_of(&self, group: usize, range: SlotRange) -> Contents {
        let store = self.store(group);
        Contents::read(store, |key| {
            range.contains(key_slot(key)) && contents::serves(store, key)
        })
    }

    fn count_attempts(&mut self, group: usize, before: Option<Transfer>) {
        match (before, self.state(group).transfer().copied()) {
            (Some(Transfer::Outgoing(it)), None) if it.departed_ms.is_none() => {
                self.counts.aborted += 1;
            }
            (Some(Transfer::Incoming(old)), Some(Transfer::Incoming(new))) => {
                let has_departed = self.departures.iter().any(|it| it.range == new.range);
                self.counts.resumed += u64::from(old.attempt != new.attempt && has_departed);
            }
            _ => {}
        }
    }

    fn live_groups(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.groups.len()).filter(|group| !self.groups[*group].is_lost)
    }

    fn check_one_owner(&self, group: usize) -> Result<(), Violation> {
        let slots = self.served(group);
        for other in self.live_groups().filter(|other| *other != group) {
            let both = slots.within(self.served(other));
            require(both.is_empty(), ONE_OWNER_PROPERTY, || {
                format!("group {other} serves the slots {both} too")
            })?;
        }
        self.check_one_server(group)
    }

    fn check_none_lost(&self) -> Result<(), Violation> {
        let mut free = SlotSet::from(SlotRange::ALL).without(&self.orphans);
        for group in self.live_groups() {
            free = free.without(self.served(group));
        }
        let waiting = self.departures.iter().filter(|it| it.opened_ms.is_none());
        free = free.without(&waiting.map(|it| it.range).collect());
        require(free.is_empty(), ONE_OWNER_PROPERTY, || {
            format!("no shard holds the slots {free}")
        })
    }

    /// Records the keys of a range, if the entry has given it away.
    fn note_departure(&mut self, source: usize, contents: Option<Contents>, summary: &Summary) {
        let is_known = self.departures.iter().any(|it| it.source == source);
        if let Some((outgoing, contents)) = self.state(source).outgoing().copied().zip(contents)
            && let Some(departed_ms) = outgoing.departed_ms.filter(|_| !is_known)
        {
            self.departures.push(Departure {
                source,
                range: outgoing.range,
                contents,
                unsettled: summary.arguments.clone(),
                departed_ms,
                opened_ms: None,
            });
        }
    }

    /// Judges the slots that a group has opened, reclaimed or inherited.
    fn check_gain(
        &mut self,
        group: usize,
        gained: &SlotSet,
        summary: &Summary,
    ) -> Result<(), Violation> {
        let store = self.groups[group].follower.store();
        let time_ms = store.time_ms();
        let waiting = self.departures.iter_mut();
        for departure in waiting.filter(|it| it.opened_ms.is_none() && gained.covers(it.range)) {
            departure.opened_ms = Some(time_ms);
            let (range, departed_ms) = (departure.range, departure.departed_ms);
            require(time_ms >= departed_ms, LOG_TIME_PROPERTY, || {
                format!("the slots {range} open at {time_ms}, but departed at {departed_ms}")
            })?;
            if loans::is_in_doubt(store) {
                // It serves no key yet.
                continue;
            }
            let mut arrived = Contents::read(store, |key| range.contains(key_slot(key)));
            let unsettled = &mut departure.unsettled;
            unsettled.extend(summary.arguments.iter().cloned());
            departure.contents.leave_out(time_ms, unsettled);
            arrived.leave_out(time_ms, unsettled);
            self.counts.moves += 1;
            self.counts.items += arrived.len() as u64;
            if let Some(detail) = departure.contents.difference(&arrived) {
                return require(false, HAND_OVER_PROPERTY, || detail);
            }
        }
        self.orphans = self.orphans.without(gained);
        Ok(())
    }

    /// Judges a source that has dropped the keys of its departed range.
    fn check_finish(&mut self, group: usize, before: Option<Transfer>) -> Result<(), Violation> {
        let holds = self.state(group).transfer().and_then(Transfer::departed);
        let place = self.departures.iter().position(|it| it.source == group);
        let Some(place) = place.filter(|_| holds.is_none() && before.is_some()) else {
            return Ok(());
        };
        let Departure {
            range, opened_ms, ..
        } = self.departures.remove(place);
        let Some(opened_ms) = opened_ms else {
            return require(false, ONE_OWNER_PROPERTY, || {
                format!("the source drops the slots {range}, which no shard has opened")
            });
        };
        // A grant ends a move without the target's word.
        let is_granted = self.groups.iter().any(|it| it.is_lost);
        let time_ms = self.store(group).time_ms();
        require(
            time_ms >= opened_ms || is_granted,
            LOG_TIME_PROPERTY,
            || {
                format!(
                    "the source drops the slots {range} at {time_ms}, but they opened at {opened_ms}"
                )
            },
        )
    }
}

fn require(
    holds: bool,
    property: &'static str,
    detail: impl FnOnce() -> String,
) -> Result<(), Violation> {
    match holds {
        true => Ok(()),
        false => Err(Violation {
            property,
            detail: detail(),
        }),
    }
}

/// Returns the values of a timeline that held at some moment between two times.
fn between<T>(timeline: &[(u64, T)], (from_us, to_us): (u64, u64)) -> Vec<&T> {
    let first = timeline.partition_point(|(at_us, _)| *at_us < from_us);
    let held = timeline[first.saturating_sub(1)..].iter();
    held.take_while(|(at_us, _)| *at_us <= to_us)
        .map(|(_, value)| value)
        .collect()
}
