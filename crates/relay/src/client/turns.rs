//! Claims a [`Turn`] for a part that keeps losing a small key to the large keys of other shards.
//!
//! All parts that wait at the same anchor run during that turn. So a journey of the key serves many of them, and no
//! large key has to move.

use std::collections::BTreeSet;

use kv::key_slot;
use shards::ShardId;
use shards::loans::{Directive, Turn};

use crate::channel::Place;
use crate::job::Kind;
use crate::lane::Ticket;

use super::loans::in_requests;
use super::pipeline::At;
use super::rounds::RETRY_US;
use super::{Client, Shared};

/// A turn outlasts two pauses between rounds, and this many passes through a log.
const TURN_DELAYS: u64 = 4;

/// A turn takes this share of the timeout at most, because a part may wait for one turn of each other shard.
const TURN_PERCENT_MAX: u64 = 5;

/// A part claims a turn once it has waited for so many of them. An uncontested key arrives sooner.
const WAITED_TURNS: u64 = 2;

/// A part with more keys claims none. Each key would need a record.
const KEYS_MAX: usize = 64;

impl<K: Copy + Ord> Client<K> {
    /// Tells the anchor and the homes of a part's keys, if the part has waited long enough.
    pub(super) fn claim_turn(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        at: At,
        anchor: ShardId,
    ) {
        let length_us = (2 * RETRY_US + TURN_DELAYS * shared.lent.delay_us)
            .min(place.timeout_us / 100 * TURN_PERCENT_MAX);
        let has_waited = |since_us: u64| place.now_us >= since_us + WAITED_TURNS * length_us;
        let is_blocking = matches!(self.jobs[at.0].kind, Kind::Blocking(..));
        let Some(span) = self.jobs.span_mut(at).filter(|it| {
            it.asking_since_us.is_some_and(has_waited)
                && place.now_us >= it.claimed_until_us
                && it.has_heavy_anchor()
                && it.key_count() <= KEYS_MAX
                && !is_blocking
        }) else {
            return;
        };
        span.claimed_until_us = place.now_us + WAITED_TURNS * length_us;
        let turn = Turn {
            shard: anchor,
            length_ms: u32::try_from(length_us / 1_000).unwrap_or(u32::MAX),
        };
        let home = |key: &[u8]| shared.routes.owner(key_slot(key));
        for shard in BTreeSet::from_iter(span.keys().map(|key| home(key)).chain([anchor])) {
            if shared.heard.is_silent(shard)
                || !shared.lanes.try_open(place, &mut shared.gateways, shard)
            {
                continue;
            }
            let keys = span
                .keys()
                .filter(|key| shard == anchor || shard == home(key));
            for keys in in_requests(keys.cloned().collect(), Vec::len) {
                let entry = Directive::Claim(turn, keys).encode();
                (shared.lanes).push_loan_entry(shard, Ticket::Note(self.key), &entry, place.now_us);
            }
        }
    }
}
