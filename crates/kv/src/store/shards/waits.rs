//! The blocked clients of slots that leave this shard, and their elements.
//!
//! Such a wait is *dropped*, like that of a silent node, and its parcel goes back before the keys leave. Its
//! node then renews it, and gets `MOVED`. An answer at once would be wrong: a node that catches up from a
//! snapshot takes a vanished wait for a successful claim, and would hand out the returned element.
//!
//! An element can also return after its slot has left. It then travels to the owner as a notice, and from there
//! after its key if that is lent.

use shards::{Effect, SlotRange, SlotSet};

use crate::data::key_slot;
use crate::runtime::Effects;
use crate::runtime::loans::{self, Item, Loan};
use crate::store::Store;
use crate::system::Record;

impl Store {
    /// Follows a step that the state of the shard has applied. No key has moved yet.
    pub(super) fn adapt_waits(&mut self, effect: &Effect, effects: &mut dyn Effects) {
        let (lost, keeps_parcels) = match effect {
            Effect::Found => {
                self.index_keys_of_waits();
                (SlotSet::default(), true)
            }
            Effect::Depart(range) => (SlotSet::from(*range), true),
            // Another shard has a newer copy of these keys, and may have handed the elements out.
            Effect::Grant { lost, .. } => (lost.clone(), false),
            Effect::Retire => (SlotRange::ALL.into(), false),
            Effect::Notice(record) => return self.return_parcel(record, effects),
            Effect::None | Effect::Discard | Effect::Patch(_) | Effect::Open(_) => return,
        };
        let waits = self.waiting_gateways().flat_map(|it| self.waits_of(it));
        let mut refused: Vec<_> = waits.map(|(wait, _)| wait).collect();
        refused.retain(|wait| self.rejection_of_wait(*wait).is_some());
        refused.sort_unstable();
        for record in self.drop_waits(refused, effects) {
            if keeps_parcels {
                self.put_back(&record, effects);
            }
        }
        effects.slots_lost(&lost);
    }

    /// Puts a record's elements back, or keeps them for the shard that has their key.
    pub(in crate::store) fn return_parcel(&mut self, bytes: &[u8], effects: &mut dyn Effects) {
        let record = self.shards().is_sharded().then(|| Record::decode(bytes));
        let record = record.flatten().filter(|record| record.database == 0);
        let Some(parcel) = record.and_then(|record| record.parcel) else {
            return self.put_back(bytes, effects);
        };
        let (keys, state) = (parcel.keys(), &mut self.state);
        let [slot, other] = keys.map(key_slot);
        let [borrower, other_borrower] =
            keys.map(|it| state.loans.lent.get(it).map(Loan::borrower));
        if keys.iter().all(|key| loans::takes_elements(state, key)) {
            self.put_back(bytes, effects);
        } else if let Some(borrower) = borrower
            && Some(borrower) == other_borrower
        {
            loans::tell(state, borrower, Item::Parcel(bytes.to_vec()));
        } else if slot == other && !state.shards().slots().contains(slot) {
            state.change_shards(|shards| shards.keep_for_owner(slot, bytes.to_vec()));
        }
        // Otherwise the two keys of a BLMOVE are apart by now. Its element stays in the destination.
    }
}
