//! The leader's part of an LRU, LFU or LRM policy: keeps the [queue](super::queue) full of cold keys.
//!
//! The leader replaces the list when half of it is gone. In between, it spares the victims that
//! clients have read. Its choice depends on this node's marks, and takes effect only through the log.

use std::cell::RefCell;

use super::candidates::{Candidate, Keys, Listed};
use super::sample::has_rare_candidates;
use super::survey::Survey;
use super::usage::Usage;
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

/// The samples that a tick draws ahead for the next list, and those of them that it keeps.
const SLICE_SAMPLES: usize = 512;
const SLICE_KEPT: usize = 2 * SLICE_SAMPLES / SAMPLES_PER_VICTIM;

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
    listed: Listed,
    /// The colder ones of the samples for the next list, and the number of all.
    pool: Vec<Candidate>,
    sample_count: usize,
    /// The samples have filled less than half of the list, because most keys were in use.
    is_short: bool,
    at_ms: u64,
    evicted_count: u64,
}

/// The inputs of one decision.
struct Round<'a> {
    keys: Keys<'a>,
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
        let mut usage = state.memory.usage.as_deref().map(RefCell::borrow_mut);
        let changes = Some((
            state.applied(),
            usage.as_deref().map_or(0, Usage::change_count),
        ));
        let keys = Keys {
            state,
            usage: usage.as_deref_mut(),
            policy,
            now_ms,
        };
        let round = &mut Round {
            keys,
            evicted_count,
        };
        let wanted = round.wanted_count(self.chosen.as_ref());
        let wanted = wanted.min(bytes_max / size_of::<Victim>());
        let Some(chosen) = self.chosen.as_mut().filter(|it| round.is_in_force(it)) else {
            let samples = round
                .keys
                .draw(SAMPLES_MAX.min(wanted * SAMPLES_PER_VICTIM), 0);
            let coldest = round.keys.coldest(&samples, wanted);
            return self.replace(round, &coldest, wanted);
        };
        round.draw_ahead(chosen);
        let is_paid = round.has_paid_for(chosen);
        let left = chosen
            .listed
            .len()
            .saturating_sub(state.memory.queue.next());
        let is_due = now_ms.abs_diff(self.checked_ms) >= check_interval_ms(state);
        // Keys cool without any change, and may then fill a short list.
        let is_settled = self.settled == changes && !(chosen.is_short && is_paid);
        if is_settled || !(is_due || (is_paid && 2 * left < wanted)) {
            return None;
        }
        self.checked_ms = now_ms;
        let used = chosen.listed.review(&mut round.keys);
        let unused_count = chosen.listed.unused(state).count();
        let is_low = 2 * unused_count < wanted;
        // Each change stores the whole list, so the long list of a burst must not outlast it.
        let is_long = unused_count > 2 * wanted.max(VICTIMS_MIN);
        if is_paid && (is_low || is_long) {
            let coldest = round.next_list(chosen, wanted);
            if is_long || coldest.len() > unused_count {
                return self.replace(round, &coldest, wanted);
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
        round: &mut Round<'_>,
        coldest: &[Candidate],
        wanted: usize,
    ) -> Option<VictimChange> {
        let (state, queued) = (round.keys.state, round.keys.state.memory.queue.victims());
        let list = Vec::from_iter(coldest.iter().map(|it| it.victim));
        let is_change = !(list.is_empty() && queued.list.is_empty());
        let version = match is_change {
            true => state.current_version(),
            false => queued.version,
        };
        self.chosen = Some(Chosen {
            policy: round.keys.policy,
            version,
            listed: Listed::new(coldest, &mut round.keys),
            pool: Vec::new(),
            sample_count: 0,
            is_short: 2 * list.len() < wanted,
            at_ms: round.keys.now_ms,
            evicted_count: round.evicted_count,
        });
        is_change.then_some(VictimChange::Replace(Victims { version, list }))
    }
}

impl Round<'_> {
    /// Returns the length for a new list. It leaves out at least half of the keys.
    fn wanted_count(&self, last: Option<&Chosen>) -> usize {
        let demand = match last.map(|last| self.since(last)) {
            _ if self.keys.state.exceeds_eviction_limit() => VICTIMS_MAX,
            Some((elapsed_ms, evictions)) => {
                (evictions * SUPPLY_MS / elapsed_ms.max(SUPPLY_MS / 4)) as usize
            }
            None => 0,
        };
        (demand.clamp(VICTIMS_MIN, VICTIMS_MAX)).min(self.candidate_count().div_ceil(2))
    }

    fn candidate_count(&self) -> usize {
        (0..DATABASE_COUNT)
            .map(|number| self.keys.state.candidate_count(number))
            .sum()
    }

    /// Returns the milliseconds and the evictions since a list was chosen.
    fn since(&self, chosen: &Chosen) -> (u64, u64) {
        let evictions = self.evicted_count.abs_diff(chosen.evicted_count);
        (self.keys.now_ms.abs_diff(chosen.at_ms), evictions)
    }

    /// Returns true if the queue holds this list, and the policy has not changed.
    fn is_in_force(&self, chosen: &Chosen) -> bool {
        let victims = self.keys.state.memory.queue.victims();
        (victims.version, victims.list.len(), self.keys.policy)
            == (chosen.version, chosen.listed.len(), chosen.policy)
    }

    fn has_paid_for(&self, chosen: &Chosen) -> bool {
        let (elapsed_ms, evictions) = self.since(chosen);
        if chosen.is_short {
            return elapsed_ms >= SHORT_PAUSE_MS;
        }
        elapsed_ms * VICTIMS_PER_MS + evictions * VICTIMS_PER_EVICTION >= chosen.listed.len() as u64
    }

    /// Draws a slice of the samples that will replace the evicted victims. Only marks show which samples get outdated,
    /// and among few keys, many would be victims already.
    fn draw_ahead(&self, chosen: &mut Chosen) {
        let (keys, state) = (&self.keys, self.keys.state);
        let evicted_count = state.memory.queue.next().min(chosen.listed.len() / 2);
        if chosen.sample_count < evicted_count * SAMPLES_PER_VICTIM
            && keys.usage.is_some()
            && self.candidate_count() >= SAMPLES_MAX
            && !(0..DATABASE_COUNT).any(|it| has_rare_candidates(state, it))
        {
            chosen
                .pool
                .extend(keys.coldest(&keys.draw(SLICE_SAMPLES, chosen.sample_count), SLICE_KEPT));
            chosen.sample_count += SLICE_SAMPLES;
        }
    }

    /// Returns up to `wanted` of the remaining victims and new samples.
    fn next_list(&mut self, chosen: &mut Chosen, wanted: usize) -> Vec<Candidate> {
        if self.keys.usage.is_none() {
            // The new list's version would hide a write that no review has seen.
            chosen.listed.look_up_all(&mut self.keys);
        }
        let mut candidates = Vec::from_iter(chosen.listed.unused(self.keys.state));
        let count = SAMPLES_MAX.min(wanted.saturating_sub(candidates.len()) * SAMPLES_PER_VICTIM);
        let drawn_count = std::mem::take(&mut chosen.sample_count);
        candidates.append(&mut chosen.pool);
        candidates.extend(
            self.keys
                .draw(count.saturating_sub(drawn_count), drawn_count),
        );
        self.keys.coldest(&candidates, wanted)
    }
}

/// Returns the time between two comparisons of the log's state with the marks.
pub(super) fn check_interval_ms(state: &State) -> u64 {
    let is_near = |limit| state.data_bytes() + NEAR_BYTES.max(limit / 4) >= limit;
    // The members' memory sets a limit only when it is short, and the end of the room foretells that.
    let room_end = (state.memory_room()).map(|it| it.saturating_add(state.data_bytes()));
    match state
        .eviction_limit()
        .into_iter()
        .chain(room_end)
        .any(is_near)
    {
        true => NEAR_CHECK_MS,
        false => FAR_CHECK_MS,
    }
}
