//! Tells the shards that wait to be added from those that were added a moment ago.
//!
//! A node lists a waiting shard for some seconds after its last message. The roster's addresses alone do not show
//! that it was added since, because a restored shard may wait at the addresses of the lost one.

use std::collections::BTreeMap;

use shards::{ShardId, ShardView, State};

/// Follows the enrolments in this node's roster.
#[derive(Debug, Default)]
pub(in crate::status) struct Newcomers {
    /// The identity of each shard, and the time until which it counts as new. `None` before the first look.
    known: Option<BTreeMap<ShardId, (u64, u64)>>,
    /// The peer addresses of the shards that count as new.
    addresses: Vec<String>,
}

impl Newcomers {
    pub(in crate::status) fn observe(&mut self, state: &State, now_us: u64) {
        let (before, mut known) = (self.known.take(), BTreeMap::new());
        self.addresses.clear();
        for (number, shard) in state.roster().shards() {
            let until_us = match before.as_ref().map(|it| it.get(&number)) {
                None => 0,
                Some(Some(&(identity, until_us))) if identity == shard.identity => until_us,
                Some(_) => now_us + ShardView::SILENT_MS_MAX * 1_000,
            };
            known.insert(number, (shard.identity, until_us));
            if now_us < until_us {
                let members = shard.contact.members.iter();
                self.addresses
                    .extend(members.map(|it| it.peer_address.clone()));
            }
        }
        self.known = Some(known);
    }

    /// Returns true if a shard with this peer address has just been added.
    pub(in crate::status) fn contains(&self, address: &str) -> bool {
        self.addresses.iter().any(|it| it == address)
    }
}
