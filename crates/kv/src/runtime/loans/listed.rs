//! KEYS and SCAN within a script or transaction run on the first shard, after their relay has *listed* the pattern in all
//! shards and borrowed the matching keys.

use std::collections::BTreeSet;

use borsh::{BorshDeserialize, BorshSerialize};
use shards::{SLOT_COUNT, SlotSet, Standing};

use crate::runtime::State;
use crate::syntax::glob;

/// The note behind a shard's reply to a relay's KEYS.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Listing {
    pub pattern: Vec<u8>,
    /// The slots that the reply covers, together with `lent`.
    pub slots: SlotSet,
    /// The lent keys that match. They may be absent.
    pub lent: Vec<Vec<u8>>,
}

/// The listed patterns of the last record that had a chain.
#[derive(Debug, Default)]
pub(super) struct Listed(BTreeSet<Vec<u8>>);

impl Listed {
    #[inline]
    pub(super) fn set(&mut self, encoded: &[u8]) {
        if !(encoded.is_empty() && self.0.is_empty()) {
            let patterns = borsh::from_slice::<Vec<Vec<u8>>>(encoded);
            self.0 = patterns.into_iter().flatten().collect();
        }
    }
}

impl State {
    pub(crate) fn listing(&self, pattern: &[u8]) -> Listing {
        let is_serving = self.shards.standing() == Standing::Open && !self.loans.is_in_doubt;
        let loans = self.loans.all().filter(|_| !self.shards.is_first());
        let lent = loans.filter(|(key, ..)| glob::matches(pattern, key));
        Listing {
            pattern: pattern.to_vec(),
            slots: match is_serving {
                true => self.shards.slots().clone(),
                false => SlotSet::default(),
            },
            lent: lent.map(|(key, ..)| key.to_vec()).collect(),
        }
    }

    /// Returns true if the current operation may take this shard's matching keys for all.
    pub(super) fn has_listed(&self, pattern: &[u8]) -> bool {
        let is_listed = self.is_in_chain() && self.loans.listed.0.contains(pattern);
        self.shards.is_first() && (is_listed || self.shards.slots().count() == SLOT_COUNT)
    }
}
