//! The last known owner of each slot.
//!
//! Each shard has an *epoch*. A shard that opens a range raises its epoch above that of the range's source.
//! So the later owner of a slot always has the higher epoch, and claims can merge in any order.

use std::collections::BTreeMap;
use std::io::{self, Read};

use borsh::{BorshDeserialize, BorshSerialize};

use crate::roster::ShardId;
use crate::slots::{SLOT_COUNT, SlotRange, SlotSet};

/// The statement that a shard has served a slot at an epoch. The greater claim wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, BorshSerialize, BorshDeserialize)]
pub(crate) struct Claim {
    pub(crate) epoch: u64,
    pub(crate) owner: ShardId,
}

/// An owner for every slot. It may be outdated, but it never has a hole.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize)]
pub struct SlotMap {
    /// Each claim by its first slot. Invariant: slot 0 has one.
    claims: BTreeMap<u16, Claim>,
}

impl SlotMap {
    pub fn owner(&self, slot: u16) -> ShardId {
        self.claim_of(slot).owner
    }

    /// Returns all slots in ascending ranges, each with its owner.
    pub fn ranges(&self) -> Vec<(SlotRange, ShardId)> {
        let mut ranges: Vec<(SlotRange, ShardId)> = Vec::new();
        for (range, claim) in self.claims() {
            match ranges.last_mut().filter(|(_, owner)| *owner == claim.owner) {
                Some((last, _)) => *last = SlotRange::new(last.first(), range.last()),
                None => ranges.push((range, claim.owner)),
            }
        }
        ranges
    }

    pub fn slots_of(&self, shard: ShardId) -> SlotSet {
        let claims = self.claims().filter(|(_, claim)| claim.owner == shard);
        claims.map(|(range, _)| range).collect()
    }

    /// Returns the highest epoch among a shard's slots, or 0 if it has none.
    pub fn epoch_of(&self, shard: ShardId) -> u64 {
        let claims = self.claims.values().filter(|claim| claim.owner == shard);
        claims.map(|claim| claim.epoch).max().unwrap_or(0)
    }

    pub fn epoch_max(&self) -> u64 {
        self.claims.values().map(|it| it.epoch).max().unwrap_or(0)
    }

    /// Returns true if the claim would change nothing.
    pub(crate) fn knows(&self, slots: &SlotSet, claim: Claim) -> bool {
        slots.ranges().iter().all(|range| {
            let mut inner = self.claims.range(range.slots());
            self.claim_of(range.first()) >= claim && inner.all(|(_, known)| *known >= claim)
        })
    }

    pub(crate) fn claim(&mut self, slots: &SlotSet, claim: Claim) {
        for range in slots.ranges() {
            self.raise(*range, claim);
        }
        self.join();
    }

    pub(crate) fn merge(&mut self, other: &SlotMap) {
        for (range, claim) in other.claims() {
            self.raise(range, claim);
        }
        self.join();
    }

    fn raise(&mut self, range: SlotRange, claim: Claim) {
        for start in [range.first(), range.last() + 1] {
            if start < SLOT_COUNT {
                self.claims.insert(start, self.claim_of(start));
            }
        }
        for (_, known) in self.claims.range_mut(range.slots()) {
            *known = claim.max(*known);
        }
    }

    /// Joins neighbours with equal claims.
    fn join(&mut self) {
        let mut before = None;
        self.claims
            .retain(|_, claim| before.replace(*claim) != Some(*claim));
    }

    fn claim_of(&self, slot: u16) -> Claim {
        let found = self.claims.range(..=slot).next_back();
        *found.expect("slot 0 has a claim").1
    }

    fn claims(&self) -> impl Iterator<Item = (SlotRange, Claim)> + '_ {
        let ends = self.claims.keys().skip(1).chain([&SLOT_COUNT]);
        let claims = self.claims.iter().zip(ends);
        claims.map(|((first, claim), end)| (SlotRange::new(*first, end - 1), *claim))
    }

    pub(crate) fn check_invariants(&self) {
        assert!(self.claims.contains_key(&0), "slot 0 has no claim");
    }
}

/// The first shard owns all slots.
impl Default for SlotMap {
    fn default() -> Self {
        let (epoch, owner) = (0, ShardId::FIRST);
        let claims = BTreeMap::from([(0, Claim { epoch, owner })]);
        SlotMap { claims }
    }
}

impl BorshDeserialize for SlotMap {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        let claims = BTreeMap::<u16, Claim>::deserialize_reader(reader)?;
        match claims.contains_key(&0) && claims.keys().all(|slot| *slot < SLOT_COUNT) {
            true => Ok(SlotMap { claims }),
            false => Err(crate::malformed("not a map of all slots")),
        }
    }
}
