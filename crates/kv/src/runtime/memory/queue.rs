//! The replicated queue of victims, from which an LRU, LFU or LRM policy evicts.
//!
//! The leader fills the queue ahead of need, so eviction never waits for it. If a burst of writes
//! empties the queue, the [fallback](super::fallback) chooses until the next list arrives. Below its
//! feature level, the policy evicts random keys.

use crate::data::{EntryRef, Key, entry_bytes_at_level};
use crate::runtime::{Footprint, State};
use crate::system::{Policy, System, Victim, VictimChange, Victims, tables};
use crate::work::meter;

/// The most victims that [`State::add_victims`] visits. More would take longer than a read index.
const FORESEEN_VICTIMS_MAX: usize = 1_024;

/// A copy of the queue in the system database.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Invariant: the records exist if and only if the list is not empty.
    victims: Victims,
    /// The index of the next victim.
    next: usize,
}

impl Queue {
    pub(super) fn of(system: System<'_>) -> Queue {
        Queue {
            victims: tables::VICTIMS.get(system, &()).unwrap_or_default(),
            next: tables::NEXT_VICTIM.get(system, &()).unwrap_or(0) as usize,
        }
    }

    pub(super) fn record_count(&self) -> usize {
        2 * usize::from(!self.victims.list.is_empty())
    }

    pub(super) fn victims(&self) -> &Victims {
        &self.victims
    }

    pub(super) fn next(&self) -> usize {
        self.next
    }

    /// Returns true if there is a list, and the key was written after it was chosen. A snapshot does
    /// not keep the version of an empty list.
    pub(super) fn predates(&self, entry: EntryRef<'_>) -> bool {
        !self.victims.list.is_empty() && entry.version > self.victims.version
    }
}

impl State {
    /// Returns true under an LRU, LFU or LRM policy. Otherwise the other methods here do nothing.
    #[inline]
    pub fn lists_victims(&self) -> bool {
        self.policy().is_some_and(Policy::lists_victims)
    }

    /// Applies the change of [`VictimChange::to_args`]. Returns false for any other QUORATE SET.
    pub(crate) fn change_victims(&mut self, args: &[&[u8]]) -> bool {
        let change = VictimChange::of_args(args);
        let Some(change) = change.filter(|_| self.feature_level() >= levels::USE_POLICIES) else {
            return false;
        };
        // The policy may have changed while the entry was on its way.
        if !self.lists_victims() {
            return true;
        }
        let queue = &mut self.memory.queue;
        match change {
            VictimChange::Replace(victims) => *queue = Queue { victims, next: 0 },
            VictimChange::Spare(indexes) => {
                for index in indexes {
                    if let Some(victim) = queue.victims.list.get_mut(usize::from(index)) {
                        *victim = Victim::SPARED;
                    }
                }
            }
        }
        self.store_queue();
        true
    }

    /// Removes the queue if the policy has no use for it.
    pub(crate) fn drop_unused_victims(&mut self) {
        if self.memory.queue.record_count() > 0 && !self.lists_victims() {
            self.memory.queue = Queue::default();
            meter::free(|| self.store_queue());
        }
    }

    /// Takes the next victim that may still be evicted.
    pub(super) fn pop_victim(&mut self, policy: Policy) -> Option<(u8, Key)> {
        let Queue { victims, next } = &self.memory.queue;
        let mut rest = (*next..).zip(victims.list.get(*next..).filter(|it| !it.is_empty())?);
        let found = rest.find_map(|(index, victim)| {
            let entry = self.queued_entry(*victim, policy)?;
            Some((index, (victim.database(), Key::new(entry.key))))
        });
        let (index, victim) = found.unzip();
        let next = index.map_or(victims.list.len(), |index| index + 1);
        self.memory.queue.next = next;
        self.set_record(&tables::NEXT_VICTIM, &(), Some(&(next as u64)));
        victim
    }

    /// Adds the keys that later writes can evict, if they add at most `growth_bytes`. The footprint has the keys that
    /// they name, and `spared` the sorted places that they spare. Returns `None` if the queue may not suffice.
    pub(crate) fn add_victims(
        &self,
        growth_bytes: u64,
        spared: &[u16],
        footprint: &mut Footprint,
    ) -> Option<()> {
        let (Some(policy), Some(limit)) = (self.policy(), self.eviction_limit()) else {
            return Some(());
        };
        // A feed also stores the old values and the evictions.
        self.feeds.all().is_empty().then_some(())?;
        let mut excess = (self.data_bytes().saturating_add(growth_bytes)).saturating_sub(limit);
        let Queue { victims, next } = &self.memory.queue;
        let rest = (0..).zip(&victims.list).skip(*next);
        let (mut rest, mut keys) = (rest.take(FORESEEN_VICTIMS_MAX), Vec::new());
        while excess > 0 {
            let (place, victim) = rest.next()?;
            let Some(entry) = self.queued_entry(*victim, policy) else {
                continue;
            };
            // A victim that is written or spared in time stays.
            if !footprint.contains(entry.key) && spared.binary_search(&place).is_err() {
                excess = excess.saturating_sub(entry_bytes_at_level(entry, self.feature_level()));
            }
            keys.push(entry.key);
        }
        footprint.add_keys(&keys);
        Some(())
    }

    /// Returns the entry of a victim in the queue, unless it was spared, written or removed.
    pub(super) fn queued_entry(&self, victim: Victim, policy: Policy) -> Option<EntryRef<'_>> {
        if victim == Victim::SPARED {
            return None;
        }
        let keys = self.database(victim.database()).keys();
        let (position, entry) = keys.entries_from(victim.position()).next()?;
        let is_victim = Victim::new(victim.database(), position) == victim
            && entry.version <= self.memory.queue.victims.version
            && self.may_evict(policy, victim.database(), entry);
        is_victim.then_some(entry)
    }

    fn store_queue(&mut self) {
        let queue = std::mem::take(&mut self.memory.queue);
        let exists = queue.record_count() > 0;
        let next = queue.next as u64;
        self.set_record(&tables::VICTIMS, &(), exists.then_some(&queue.victims));
        self.set_record(&tables::NEXT_VICTIM, &(), exists.then_some(&next));
        self.memory.queue = queue;
    }
}
