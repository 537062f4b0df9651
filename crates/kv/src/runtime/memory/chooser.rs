//! The leader's part of an LRU, LFU or LRM policy: keeps the [queue](super::queue) full of cold keys.
//!
//! The leader replaces the list when half of it is gone. In between, it spares the victims that
//! clients have read. Its choice depends on this node's marks, and takes effect only through the log.

use std::cell::RefCell;

use super::sample::{Sample, sample};
use super::survey::Survey;
use super::usage::{Mark, Usage};
use crate::data::{EntryRef, Random};
use crate::runtime::State;
use crate::system::{
    DATABASE_COUNT, HeatChange, Policy, VICTIMS_MAX, Victim, VictimChange, Victims,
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

/// The data is near the limit within a quarter of it, or within the bytes that a short burst adds.
const NEAR_BYTES: u64 = 64 << 20;

/// The time until the next samples, after the last have found too few cold keys.
const SHORT_PAUSE_MS: u64 = 1_000;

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
    survey: Survey,
}

/// The circumstances of the last list.
#[derive(Debug)]
struct Chosen {
    policy: Policy,
    version: u64,
    /// The mark of each victim. Another mark means that the key has been used since.
    marks: Vec<Mark>,
    /// The samples have filled less than half of the list, because most keys were in use.
    is_short: bool,
    at_ms: u64,
    evicted_count: u64,
}

/// The inputs of one decision.
struct Round<'a> {
    state: &'a State,
    /// `None` under LRM.
    usage: Option<&'a Usage>,
    policy: Policy,
    now_ms: u64,
    evicted_count: u64,
}

impl VictimChooser {
    /// See [`Store::choose_victims`](crate::Store::choose_victims).
    pub(crate) fn choose(
        &mut self,
        state: &State,
        evicted_count: u64,
        now_ms: u64,
        bytes_max: usize,
    ) -> Option<VictimChange> {
        // A cluster that follows another server evicts nothing.
        let policy = (state.policy()).filter(|it| it.lists_victims() && !state.follows())?;
        let usage = state.memory.usage.as_deref().map(RefCell::borrow);
        let round = Round {
            state,
            usage: usage.as_deref(),
            policy,
            now_ms,
            evicted_count,
        };
        let wanted = round.wanted_count(self.chosen.as_ref());
        let wanted = wanted.min(bytes_max / size_of::<Victim>());
        let Some(chosen) = self.chosen.as_mut().filter(|it| round.is_in_force(it)) else {
            return self.replace(&round, round.coldest(Vec::new(), wanted), wanted);
        };
        let is_paid = round.has_paid_for(chosen);
        let left = chosen.marks.len().saturating_sub(state.memory.queue.next());
        let is_due = now_ms.abs_diff(self.checked_ms) >= check_interval_ms(state);
        let changes = Some((state.applied(), round.usage.map_or(0, Usage::change_count)));
        // Keys cool without any change, and may then fill a short list.
        let is_settled = self.settled == changes && !(chosen.is_short && is_paid);
        if is_settled || !(is_due || (is_paid && 2 * left < wanted)) {
            return None;
        }
        self.checked_ms = now_ms;
        let (unused, used) = round.check(chosen);
        let (unused_count, is_low) = (unused.len(), 2 * unused.len() < wanted);
        // Each search visits the whole list, so the long list of a burst must not outlast it.
        if is_paid && unused_count > 2 * wanted.max(VICTIMS_MIN) {
            return self.replace(&round, round.coldest(unused, wanted), wanted);
        }
        if is_low && is_paid {
            let coldest = round.coldest(unused, wanted);
            if coldest.len() > unused_count {
                return self.replace(&round, coldest, wanted);
            }
            (chosen.is_short, chosen.at_ms) = (true, now_ms);
            chosen.evicted_count = round.evicted_count;
        }
        self.settled = changes.filter(|_| (!is_low || chosen.is_short) && used.is_empty());
        (!used.is_empty()).then_some(VictimChange::Spare(used))
    }

    /// See [`Store::survey_heat`](crate::Store::survey_heat).
    pub(crate) fn survey_heat(
        &mut self,
        state: &State,
        evicted_count: u64,
        now_ms: u64,
        bytes_max: usize,
    ) -> Option<HeatChange> {
        self.survey.step(state, evicted_count, now_ms, bytes_max)
    }

    /// Makes these victims the new list. An empty list needs no entry if the queue has none either.
    fn replace(
        &mut self,
        round: &Round<'_>,
        coldest: Vec<(Victim, Mark)>,
        wanted: usize,
    ) -> Option<VictimChange> {
        let (state, queued) = (round.state, round.state.memory.queue.victims());
        let (list, marks): (Vec<_>, _) = coldest.into_iter().unzip();
        let is_change = !(list.is_empty() && queued.list.is_empty());
        let version = match is_change {
            true => state.current_version(),
            false => queued.version,
        };
        self.chosen = Some(Chosen {
            policy: round.policy,
            version,
            marks,
            is_short: 2 * list.len() < wanted,
            at_ms: round.now_ms,
            evicted_count: round.evicted_count,
        });
        is_change.then_some(VictimChange::Replace(Victims { version, list }))
    }
}

impl<'a> Round<'a> {
    /// Returns the length for a new list. It leaves out at least half of the keys.
    fn wanted_count(&self, last: Option<&Chosen>) -> usize {
        let demand = match last.map(|last| self.since(last)) {
            _ if self.state.exceeds_eviction_limit() => VICTIMS_MAX,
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
        let evictions = self.evicted_count.abs_diff(chosen.evicted_count);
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
        if chosen.is_short {
            return elapsed_ms >= SHORT_PAUSE_MS;
        }
        elapsed_ms * VICTIMS_PER_MS + evictions * VICTIMS_PER_EVICTION >= chosen.marks.len() as u64
    }

    /// Returns the remaining victims that are still unused, and the indexes of those that were read.
    fn check(&self, chosen: &Chosen) -> (Vec<Sample<'a>>, Vec<u16>) {
        let (state, mut unused, mut used) = (self.state, Vec::new(), Vec::new());
        let queue = &state.memory.queue;
        let victims = queue.victims().list.iter().zip(&chosen.marks);
        for (index, (&victim, &mark)) in (0..).zip(victims).skip(queue.next()) {
            match state.queued_entry(victim, self.policy) {
                Some(entry) if self.mark(victim, entry) == mark => {
                    unused.push(Sample { victim, entry })
                }
                Some(_) => used.push(index),
                None => {}
            }
        }
        (unused, used)
    }

    /// Returns up to `wanted` of the remaining victims and new samples with their marks, the coldest
    /// first. Among equal marks, the key with the oldest write comes first.
    #[expect(clippy::disallowed_methods, reason = "the log holds the choice")]
    fn coldest(&self, mut samples: Vec<Sample<'a>>, wanted: usize) -> Vec<(Victim, Mark)> {
        let (state, now_ms) = (self.state, self.now_ms);
        let count = wanted.saturating_sub(samples.len()) * SAMPLES_PER_VICTIM;
        let random = &mut Random(state.seed(state.current_version(), now_ms));
        samples.extend(sample(state, self.policy, count.min(SAMPLES_MAX), random));
        let ranked = samples.into_iter().map(|Sample { victim, entry }| {
            let mark = self.mark(victim, entry);
            ((state.rank_at(mark, now_ms), entry.version), victim, mark)
        });
        // A burst evicts the whole list before its own keys. So the list omits keys in use, if the
        // fallback can choose among them.
        let has_fallback = state.feature_level() >= levels::HEAT;
        let scale = state.heat_scale(now_ms);
        let ranked = ranked.filter(|(.., mark)| !(has_fallback && scale.is_in_use(*mark)));
        let mut ranked = Vec::from_iter(ranked);
        ranked.sort_unstable_by_key(|(rank, victim, _)| (*rank, *victim));
        ranked.dedup_by_key(|(_, victim, _)| *victim);
        let coldest = ranked.into_iter().take(wanted);
        coldest.map(|(_, victim, mark)| (victim, mark)).collect()
    }

    /// Returns a key's mark. Under LRM, all keys have the same.
    fn mark(&self, victim: Victim, entry: EntryRef<'_>) -> Mark {
        let mark = |usage: &Usage| usage.mark(victim.database(), entry.key);
        self.usage.map(mark).unwrap_or_default()
    }
}

/// Returns the time between two comparisons of the log's state with the marks.
pub(super) fn check_interval_ms(state: &State) -> u64 {
    let is_near = |limit| state.data_bytes() + NEAR_BYTES.max(limit / 4) >= limit;
    match state.eviction_limit().is_some_and(is_near) {
        true => NEAR_CHECK_MS,
        false => FAR_CHECK_MS,
    }
}
