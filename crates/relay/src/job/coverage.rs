//! The rounds of a read that must see each key of some slots once, while slots move and keys are lent.
//!
//! The relay first wants the slots of their owners. An answer covers those that its shard serves, and names their lent
//! keys. Any shard may hold such a key by now. So the relay then wants the keys of all shards, and each covers those
//! that it holds. A slot or key on its way is covered by none, and waits for the next round.

use std::collections::BTreeSet;

use kv::Extent;
use shards::{SlotRange, SlotSet, State, Status};
use smallvec::SmallVec;

use crate::replies::is_error;
use crate::routes::Routes;

use super::{Part, join};

/// The slots and keys that no answer has covered yet.
#[derive(Debug)]
pub(super) struct Coverage {
    slots: SlotSet,
    /// The keys that were lent when their slots were covered.
    keys: BTreeSet<Vec<u8>>,
    /// The first error in the rounds for those keys.
    error: Option<Vec<u8>>,
}

impl Coverage {
    pub(super) fn new(slots: SlotRange) -> Coverage {
        Coverage {
            slots: slots.into(),
            keys: BTreeSet::new(),
            error: None,
        }
    }

    /// Takes the extent that an answer covers, and the lent keys that it lacks. Returns false if the answer must be
    /// dropped, because another one has covered one of its keys.
    pub(super) fn take(&mut self, covered: &Extent, lent: Vec<Vec<u8>>) -> bool {
        match covered {
            Extent::Slots(slots) => self.slots = self.slots.without(slots),
            Extent::Keys(keys) if keys.iter().all(|key| self.keys.contains(key)) => {
                keys.iter().for_each(|key| _ = self.keys.remove(key));
            }
            Extent::Keys(_) => return false,
        }
        self.keys.extend(lent);
        true
    }

    /// Returns the error that ends the job. Call it before taking the answers of a round.
    ///
    /// A shard that fails may hold none of the lent keys. So their rounds go on until all parts fail, as they do at
    /// the deadline.
    pub(super) fn failure(&mut self, parts: &[Part]) -> Option<Vec<u8>> {
        let error = join::failure(parts, false, false)?;
        if !self.has_slots() {
            return Some(error);
        }
        let first = self.error.get_or_insert(error);
        (parts.iter().all(|it| is_error(it.reply()))).then(|| first.clone())
    }

    /// Returns true if all slots are covered, although their lent keys may not be.
    pub(super) fn has_slots(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.slots.is_empty() && self.keys.is_empty()
    }

    /// Returns the parts of the next round, which all have the same request.
    pub(super) fn round(
        &self,
        (routes, state): (&Routes, &State),
        args: &[Vec<u8>],
    ) -> SmallVec<Part, 1> {
        if self.has_slots() && !self.keys.is_empty() {
            let keys = || Extent::Keys(self.keys.iter().cloned().collect());
            // A drained shard has no loans, and may have retired already.
            let shards = state
                .roster()
                .shards()
                .filter(|it| it.1.status < Status::Drained);
            return (shards.map(|(shard, _)| Part::wanting(shard, keys(), args))).collect();
        }
        let owners = routes.divide(&self.slots).into_iter();
        (owners.map(|(shard, slots)| Part::wanting(shard, Extent::Slots(slots), args))).collect()
    }
}

#[cfg(test)]
mod tests {
    use shards::ShardId;

    use super::super::{Stage, Target};
    use super::*;

    fn names(letters: &str) -> Vec<Vec<u8>> {
        letters.bytes().map(|letter| vec![letter]).collect()
    }

    fn lacking(letters: &str) -> Coverage {
        let mut coverage = Coverage::new(SlotRange::ALL);
        assert!(coverage.take(&Extent::Slots(SlotRange::ALL.into()), names(letters)));
        coverage
    }

    #[test]
    fn an_answer_that_covers_a_key_twice_is_dropped_whole() {
        let mut coverage = lacking("abc");
        for (keys, is_taken) in [("ab", true), ("bc", false), ("", true), ("c", true)] {
            assert!(!coverage.is_complete());
            let covered = Extent::Keys(names(keys));
            assert_eq!(coverage.take(&covered, Vec::new()), is_taken, "{keys}");
        }
        assert!(coverage.is_complete());
    }

    #[test]
    fn one_shard_fails_a_round_for_slots_and_only_all_fail_one_for_keys() {
        let round = |replies: [&'static str; 2]| {
            replies.map(|reply| Part {
                stage: Stage::Done(reply.into()),
                ..Part::new(Target::Shard(ShardId::FIRST), &["DBSIZE"])
            })
        };
        let (one, all) = (round([":1\r\n", "-A\r\n"]), round(["-B\r\n", "-C\r\n"]));
        let first = Some(b"-A\r\n".to_vec());
        assert_eq!(Coverage::new(SlotRange::ALL).failure(&one), first);
        let mut coverage = lacking("a");
        assert_eq!(coverage.failure(&one), None);
        assert_eq!(coverage.failure(&all), first);
    }
}
