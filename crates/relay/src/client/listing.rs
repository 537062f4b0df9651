//! Finds the keys that a KEYS or SCAN within a script or transaction may return.
//!
//! The relay runs KEYS in all shards, and adds the names to the part's span. The part then borrows them, and its record
//! names them, and tells the first shard that the pattern is *listed*. So it sees every key that has existed since its start.

use group::entry::command::push_command;
use shards::{ShardId, SlotSet};

use crate::channel::Place;
use crate::lane::{Demands, Ticket};
use crate::replies::{self, contents};

use super::pipeline::At;
use super::{Client, Shared};

/// The most keys of a listing.
const KEYS_MAX: usize = 100_000;

impl<K: Copy + Ord> Client<K> {
    /// Asks the owners of some slots for their keys that match a pattern. The part stays unsent.
    pub(super) fn list(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        at: At,
        (pattern, slots): (Vec<u8>, SlotSet),
    ) {
        // The list must have the keys that the client's earlier requests create.
        if self.jobs.iter().take(at.0).any(|it| it.open_count > 0) {
            return;
        }
        self.span_of(ShardId::FIRST, at).is_loan_optional = false;
        self.pace.note_attempt(place.now_us);
        let ticket = Ticket::Listing(self.key, self.jobs.id(at));
        let (args, spec) = ([&b"KEYS"[..], &pattern], kv::lookup(b"keys"));
        let id = spec.expect("KEYS has a row").id;
        for (shard, _) in shared.routes.divide(&slots) {
            if !shared.lanes.try_open(place, &mut shared.gateways, shard) {
                continue;
            }
            let lane = shared.lanes.open.get_mut(&shard).expect("the lane is open");
            let bytes = self.caller.len() + pattern.len() + 64;
            let records = lane.add(ticket, Demands::default(), bytes, place.now_us);
            records.extend_from_slice(&self.caller);
            push_command(records, id, 0, args.into_iter());
            self.jobs.ask(at);
        }
    }

    /// Takes a shard's reply to KEYS, and the [note](kv::routing::Listing) behind it.
    pub(super) fn take_listing(&mut self, shard: ShardId, at: At, reply: &[u8]) {
        let mut both = replies::split(reply);
        let (Some(list), Some(note)) = (both.next(), both.next()) else {
            return;
        };
        let Ok(listing) = borsh::from_slice::<kv::routing::Listing>(contents(note)) else {
            return;
        };
        let span = self.span_of(shard, at);
        let listed = replies::elements(list).map(|it| contents(it).to_vec());
        let keys = listed.chain(listing.lent).take(KEYS_MAX + 1);
        span.learn_listing(&listing.pattern, &listing.slots, keys);
        if span.key_count() > KEYS_MAX {
            span.refusal = Some(too_many_keys_error());
        }
        // After a list with a gap, the part waits for the range that is moving.
        if span.refusal.is_some() || span.is_listed(&listing.pattern) {
            self.hurry();
        }
    }
}

fn too_many_keys_error() -> Vec<u8> {
    replies::error(format_args!(
        "CROSSSLOT an operation may use {KEYS_MAX} keys of several shards, nothing was read or written; \
         use fewer at a time, or set split-commands"
    ))
}
