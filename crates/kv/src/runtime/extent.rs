//! The slots or keys that a shard's answer covers, and the lent keys that it lacks.

use shards::{SlotRange, SlotSet, Standing};

use super::State;
use super::indexes::Extent;

impl State {
    /// Returns the part of an extent for which database 0 answers now. A stub answers for its key.
    pub(crate) fn covered(&self, wanted: &Extent) -> Extent {
        match wanted {
            _ if self.shards().standing() != Standing::Open || self.loans.is_in_doubt() => {
                Extent::Slots(SlotSet::default())
            }
            Extent::Slots(slots) => Extent::Slots(slots.within(self.shards().slots())),
            Extent::Keys(keys) => Extent::Keys(
                keys.iter()
                    .filter(|it| self.loans.has_place_for(self.shards(), it))
                    .cloned()
                    .collect(),
            ),
        }
    }

    /// Returns the keys of some slots that this shard has lent. They may be absent.
    pub(crate) fn lent_keys<'a>(
        &'a self,
        slots: &'a [SlotRange],
    ) -> impl Iterator<Item = &'a [u8]> {
        self.loans.lent.within(slots).map(|(key, ..)| &key[..])
    }

    /// Returns the keys that this shard has borrowed. They are no part of its slots.
    pub(crate) fn borrowed_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.loans.borrowed.all().map(|(key, ..)| &key[..])
    }
}
