//! The leader's part of an LRU or LFU policy: keeps the [queue](super::queue) full of cold keys.
//!
//! The leader replaces the list when half of it is gone. In between, it spares the victims that
//! clients have read. Its choice depends on this node's marks, and takes effect only through the log.

use super::sample::{Sample, sample};
use super::usage::{Mark, Usage};
use crate::data::Random;
use crate::runtime::State;
use crate::system::{
    DATABASE_COUNT, MAXMEMORY, Policy, VICTIMS_MAX, Victim, VictimChange, Victims,
};

/// The usual length of the list. Fast eviction raises it up to [`VICTIMS_MAX`].
const VICTIMS_MIN: usize = 4_096;

/// The time for which a new list should last. Half of it remains for the next list's way through the log.
const SUPPLY_MS: u64 = 400;

/// The keys that are compared for each new victim.
const SAMPLES_PER_VICTIM: usize = 8;

/// The most samples for one list. They take some milliseconds.
const SAMPLES_MAX: usize = 1 << 16;

/// The time between two searches for used victims, when the data is near the limit or far below it.
const NEAR_CHECK_MS: u64 = 50;
const FAR_CHECK_MS: u64 = 1_000;

/// A list is replaced only after time or evictions have paid for its victims. So reads of the victims
/// add at most 32 KB a second to the log.
const VICTIMS_PER_MS: u64 = 4;
const VICTIMS_PER_EVICTION: u64 = 16;

/// The leader's memory of the victims that it has chosen. A node that begins to lead needs a new one.
#[derive(Debug, Default)]
pub struct VictimChooser {
    chosen: Option<Chosen>,
    /// The time of the last search for used victims.
    checked_ms: u64,
    /// The applied index and the count of changed marks when a search last found nothing to do.
    settled: Option<(u64, u64)>,
}

/// The circumstances of the last list.
#[derive(Debug)]
struct Chosen {
    policy: Policy,
    version: u64,
    /// The mark of each victim. Another mark means that the key has been used since.
    marks: Vec<Mark>,
    at_ms: u64,
    evicted_count: u64,
}

/// The inputs of one decision.
struct Round<'a> {
    state: &'a State,
    usage: &'a Usage,
    policy: Policy,
    now_ms: u64,
}

impl VictimChooser {
    /// See [`Store::choose_victims`](crate::Store::choose_victims).
    pub(crate) fn choose(
        &mut self,
        state: &State,
        now_ms: u64,
        bytes_max: usize,
    ) -> Option<VictimChange> {
        // A cluster that follows another server evicts nothing.
        let usage = state.memory.usage.as_deref().filter(|_| !state.follows())?;
        let usage = usage.borrow();
        let round = Round {
            state,
            usage: &usage,
            policy: state.policy()?,
            now_ms,
        };
        let wanted = round.wanted_count(self.chosen.as_ref());
        let wanted = wanted.min(bytes_max / size_of::<Victim>());
        let Some(chosen) = self.chosen.as_ref().filter(|it| round.is_in_force(it)) else {
            return self.replace(&round, Vec::new(), wanted);
        };
        let is_paid = round.has_paid_for(chosen);
        let left = chosen.marks.len().saturating_sub(state.memory.queue.next());
        let is_due = now_ms.abs_diff(self.checked_ms) >= round.check_interval_ms();
        let changes = Some((state.applied(), usage.change_count()));
        if self.settled == changes || !(is_due || (is_paid && 2 * left < wanted)) {
            return None;
        }
        self.checked_ms = now_ms;
        let (unused, used) = round.check(chosen);
        let is_low = 2 * unused.len() < wanted;
        if is_low && is_paid {
            return self.replace(&round, unused, wanted);
        }
        self.settled = changes.filter(|_| !is_low && used.is_empty());
        (!used.is_empty()).then_some(VictimChange::Spare(used))
    }

    /// Chooses the coldest keys among the remaining victims and new samples.
    fn replace<'a>(
        &mut self,
        round: &Round<'a>,
        mut samples: Vec<Sample<'a>>,
        wanted: usize,
    ) -> Option<VictimChange> {
        let (state, version) = (round.state, round.state.current_version());
        let count = wanted.saturating_sub(samples.len()) * SAMPLES_PER_VICTIM;
        let random = &mut Random(state.seed(version, round.now_ms));
        samples.extend(sample(state, round.policy, count.min(SAMPLES_MAX), random));
        let (list, marks): (Vec<_>, _) = round.coldest(samples, wanted).unzip();
        if list.is_empty() {
            return None;
        }
        self.chosen = Some(Chosen {
            policy: round.policy,
            version,
            marks,
            at_ms: round.now_ms,
            evicted_count: state.evicted_count().get(),
        });
        Some(VictimChange::Replace(Victims { version, list }))
    }
}

impl<'a> Round<'a> {
    /// Returns the length for a new list. It leaves out at least half of the keys.
    fn wanted_count(&self, last: Option<&Chosen>) -> usize {
        let demand = match last.map(|last| self.since(last)) {
            _ if self.state.exceeds_maxmemory() => VICTIMS_MAX,
            Some((elapsed_ms, evictions)) => {
                (evictions * SUPPLY_MS / elapsed_ms.max(SUPPLY_MS / 4)) as usize
            }
            None => 0,
        };
        let counts = (0..DATABASE_COUNT).map(|number| self.state.candidate_count(number));
        let candidates: usize = counts.sum();
        (demand.clamp(VICTIMS_MIN, VICTIMS_MAX)).min(candidates.div_ceil(2))
    }

    /// Returns the milliseconds and the evictions since a list was chosen.
    fn since(&self, chosen: &Chosen) -> (u64, u64) {
        let evictions = (self.state.evicted_count().get()).abs_diff(chosen.evicted_count);
        (self.now_ms.abs_diff(chosen.at_ms), evictions)
    }

    /// Returns true if the queue holds this list, and the policy has not changed.
    fn is_in_force(&self, chosen: &Chosen) -> bool {
        let victims = self.state.memory.queue.victims();
        (victims.version, victims.list.len(), self.policy)
            == (chosen.version, chosen.marks.len(), chosen.policy)
    }

    fn has_paid_for(&self, chosen: &Chosen) -> bool {
        let (elapsed_ms, evictions) = self.since(chosen);
        elapsed_ms * VICTIMS_PER_MS + evictions * VICTIMS_PER_EVICTION >= chosen.marks.len() as u64
    }

    fn check_interval_ms(&self) -> u64 {
        let limit = self.state.setting(&MAXMEMORY);
        match limit != 0 && self.state.data_bytes() >= limit / 4 * 3 {
            true => NEAR_CHECK_MS,
            false => FAR_CHECK_MS,
        }
    }

    /// Returns the remaining victims that are still unused, and the indexes of those that were read.
    fn check(&self, chosen: &Chosen) -> (Vec<Sample<'a>>, Vec<u16>) {
        let (state, mut unused, mut used) = (self.state, Vec::new(), Vec::new());
        let queue = &state.memory.queue;
        let victims = queue.victims().list.iter().zip(&chosen.marks);
        for (index, (&victim, &mark)) in (0..).zip(victims).skip(queue.next()) {
            match state.queued_entry(victim, self.policy) {
                Some(entry) if self.usage.mark(victim.database(), entry.key) == mark => {
                    unused.push(Sample { victim, entry })
                }
                Some(_) => used.push(index),
                None => {}
            }
        }
        (unused, used)
    }

    /// Returns up to `count` different samples with their marks, the coldest first. Among equal
    /// marks, the key with the oldest write comes first.
    fn coldest(
        &self,
        samples: Vec<Sample<'_>>,
        count: usize,
    ) -> impl Iterator<Item = (Victim, Mark)> {
        let ranked = samples.into_iter().map(|Sample { victim, entry }| {
            let mark = self.usage.mark(victim.database(), entry.key);
            let rank = (self.state.rank_at(mark, self.now_ms), entry.version);
            (rank, victim, mark)
        });
        let mut ranked = Vec::from_iter(ranked);
        ranked.sort_unstable_by_key(|(rank, victim, _)| (*rank, *victim));
        ranked.dedup_by_key(|(_, victim, _)| *victim);
        let coldest = ranked.into_iter().take(count);
        coldest.map(|(_, victim, mark)| (victim, mark))
    }
}
