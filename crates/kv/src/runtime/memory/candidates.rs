//! The keys that the leader has chosen as victims, or may choose.
//!
//! All clients wait while the leader looks a key up. So it looks up only the victims that may have been used, and draws
//! the samples for the next list in slices.

use super::sample::{Sample, sample};
use super::usage::{KeyHash, Mark, Usage};
use crate::data::Random;
use crate::runtime::State;
use crate::system::{Policy, Victim};

/// The victims that each review looks up in turn. They reveal changes that leave no mark, such as a flush.
const PROBE_COUNT: usize = 32;

/// A key as it was when it was drawn. Under LRM, all have the same hash and mark.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) victim: Victim,
    version: u64,
    hash: KeyHash,
    mark: Mark,
}

/// The leader's view of the queue.
#[derive(Debug)]
pub(super) struct Listed {
    victims: Vec<(Candidate, Status)>,
    probe_count: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Unused,
    /// A client has read it, so it must be spared.
    Read,
    /// It was spared, written or removed.
    Gone,
}

/// The keys of a store, and their use.
pub(super) struct Keys<'a> {
    pub(super) state: &'a State,
    /// `None` under LRM.
    pub(super) usage: Option<&'a mut Usage>,
    pub(super) policy: Policy,
    pub(super) now_ms: u64,
}

impl Listed {
    pub(super) fn new(victims: &[Candidate], keys: &mut Keys<'_>) -> Listed {
        victims.iter().for_each(|it| keys.watch(it));
        Listed {
            victims: victims.iter().map(|it| (*it, Status::Unused)).collect(),
            probe_count: 0,
        }
    }

    /// Updates the remaining victims, and returns the indexes of those that were read.
    pub(super) fn review(&mut self, keys: &mut Keys<'_>) -> Vec<u16> {
        let rest = keys.state.memory.queue.next()..self.len();
        let is_suspect = |index: &usize| match self.victims[*index] {
            (candidate, Status::Unused) => keys.is_disturbed(&candidate),
            (_, status) => status == Status::Read,
        };
        // Two victims can share a bit, so all bits are read before any is set again.
        for index in Vec::from_iter(rest.clone().filter(is_suspect)) {
            self.look_up(index, keys);
        }
        let has_missed = (0..PROBE_COUNT.min(rest.len())).any(|_| {
            self.probe_count += 1;
            self.look_up(rest.start + self.probe_count % rest.len(), keys)
        });
        if has_missed {
            self.look_up_all(keys);
        }
        let read = rest.filter(|index| self.victims[*index].1 == Status::Read);
        read.map(|index| index as u16).collect()
    }

    pub(super) fn look_up_all(&mut self, keys: &mut Keys<'_>) {
        for index in keys.state.memory.queue.next()..self.len() {
            self.look_up(index, keys);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.victims.len()
    }

    /// Returns the remaining victims that were unused at the last review.
    pub(super) fn unused(&self, state: &State) -> impl Iterator<Item = Candidate> {
        let rest = self.victims.iter().skip(state.memory.queue.next());
        rest.filter(|it| it.1 == Status::Unused).map(|it| it.0)
    }

    /// Returns true if the victim's status has changed.
    fn look_up(&mut self, index: usize, keys: &mut Keys<'_>) -> bool {
        let (candidate, status) = &mut self.victims[index];
        let queued = keys.state.memory.queue.victims().list[index];
        let found = match keys.state.queued_entry(queued, keys.policy) {
            Some(_) if keys.has_kept_mark(candidate) => Status::Unused,
            Some(_) => Status::Read,
            None => Status::Gone,
        };
        keys.watch(candidate);
        std::mem::replace(status, found) != found
    }
}

impl Keys<'_> {
    /// Draws about `count` keys. Two draws of one moment need different salts.
    pub(super) fn draw(&self, count: usize, salt: usize) -> Vec<Candidate> {
        let (state, usage) = (self.state, self.usage.as_deref());
        let random =
            &mut Random(state.seed(state.current_version(), self.now_ms ^ (salt as u64) << 44));
        let samples = sample(state, self.policy, count, random).into_iter();
        Vec::from_iter(samples.map(|Sample { victim, entry }| {
            let hash = usage
                .map(|it| it.hash(victim.database(), entry.key))
                .unwrap_or_default();
            let mark = usage.map(|it| it.mark_of(hash)).unwrap_or_default();
            Candidate {
                victim,
                version: entry.version,
                hash,
                mark,
            }
        }))
    }

    /// Returns up to `wanted` candidates that were not used since their draw, the coldest first. Among equal marks, the
    /// key with the oldest write comes first.
    #[expect(clippy::disallowed_methods, reason = "the log holds the choice")]
    pub(super) fn coldest(&self, candidates: &[Candidate], wanted: usize) -> Vec<Candidate> {
        // A burst evicts the whole list before its own keys. So the list omits keys in use, if the
        // fallback can choose among them.
        let has_fallback = self.state.feature_level() >= levels::HEAT;
        let scale = self.state.heat_scale(self.now_ms);
        let idle = candidates
            .iter()
            .filter(|it| !(has_fallback && scale.is_in_use(it.mark)));
        let mut ranked =
            Vec::from_iter(idle.map(|it| ((scale.rank(it.mark), it.version, it.victim), it)));
        ranked.sort_unstable_by_key(|(rank, _)| *rank);
        ranked.dedup_by_key(|(rank, _)| *rank);
        let ranked = ranked.into_iter().map(|(_, it)| *it);
        ranked
            .filter(|it| self.has_kept_mark(it))
            .take(wanted)
            .collect()
    }

    fn watch(&mut self, candidate: &Candidate) {
        if let Some(usage) = &mut self.usage {
            usage.watch.begin(candidate.hash);
        }
    }

    fn is_disturbed(&self, candidate: &Candidate) -> bool {
        self.usage
            .as_ref()
            .is_some_and(|it| it.watch.is_disturbed(candidate.hash))
    }

    fn has_kept_mark(&self, candidate: &Candidate) -> bool {
        self.usage
            .as_ref()
            .is_none_or(|it| it.mark_of(candidate.hash) == candidate.mark)
    }
}
