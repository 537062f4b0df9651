//! The believed owner of each slot: the shard's map, corrected by the redirects since its last change.

use shards::{SLOT_COUNT, ShardId, SlotMap, SlotRange, SlotSet, State};

#[derive(Debug)]
pub(crate) struct Routes {
    owners: Vec<ShardId>,
    /// Rises when an owner changes.
    version: u64,
    /// The map that `owners` comes from, and the version of the state that was last compared with it.
    map: SlotMap,
    state_version: u64,
}

impl Default for Routes {
    fn default() -> Self {
        Routes {
            owners: vec![ShardId::FIRST; SLOT_COUNT.into()],
            version: 0,
            map: SlotMap::default(),
            state_version: 0,
        }
    }
}

impl Routes {
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    #[inline]
    pub(crate) fn owner(&self, slot: u16) -> ShardId {
        self.owners[usize::from(slot)]
    }

    #[inline]
    pub(crate) fn follow(&mut self, state: &State) {
        let is_new = std::mem::replace(&mut self.state_version, state.version()) != state.version();
        if is_new && self.map != *state.map() {
            self.map = state.map().clone();
            for (range, owner) in self.map.ranges() {
                self.owners[range.first().into()..=range.last().into()].fill(owner);
            }
            self.version += 1;
        }
    }

    /// Takes the address of a `MOVED`.
    pub(crate) fn redirect(&mut self, state: &State, slot: u16, address: &str) {
        // A redirect writes an IPv6 host without brackets.
        let is_it = |known: &str| known.replace(['[', ']'], "") == address;
        let mut shards = state.roster().shards();
        let owner = shards.find(|(_, shard)| {
            let mut members = shard.contact.members.iter();
            members.any(|member| is_it(&member.direct_address))
        });
        self.set_owner(
            slot,
            owner.map_or(self.map.owner(slot), |(number, _)| number),
        );
    }

    pub(crate) fn set_owner(&mut self, slot: u16, owner: ShardId) {
        self.version += u64::from(owner != self.owner(slot));
        self.owners[usize::from(slot)] = owner;
    }

    /// Divides slots among their owners.
    pub(crate) fn divide(&self, slots: &SlotSet) -> Vec<(ShardId, SlotSet)> {
        let mut shares: Vec<(ShardId, SlotSet)> = Vec::new();
        for range in slots.ranges() {
            let mut first = range.first();
            while first <= range.last() {
                let run = self.run_from(first);
                let run = SlotRange::new(first, run.last().min(range.last()));
                match shares.iter_mut().find(|it| it.0 == self.owner(first)) {
                    Some((_, share)) => share.insert(run),
                    None => shares.push((self.owner(first), run.into())),
                }
                first = run.last() + 1;
            }
        }
        shares
    }

    /// Returns a slot with the following ones that have the same owner.
    pub(crate) fn run_from(&self, slot: u16) -> SlotRange {
        let following = self.owners[usize::from(slot) + 1..].iter();
        let count = following.take_while(|it| **it == self.owner(slot)).count();
        SlotRange::new(slot, slot + count as u16)
    }
}
