//! FT.SEARCH, FT.AGGREGATE and FT.INFO, which need a [`Share`] of each shard.
//!
//! The relay names the slots that it wants of each shard, and the share names those that it covers. The relay asks again
//! until each slot is covered once. A share lacks the lent keys, and names them. The relay then asks the first shard and
//! the homes in turn, until each of those is covered once too. Its reply is the shares, one after the other, and the
//! client's node joins them.

use std::collections::BTreeSet;

use bytes::Bytes;
use kv::{Extent, Share};
use shards::{ShardId, SlotRange, SlotSet};
use smallvec::SmallVec;

use crate::channel::Control;
use crate::replies::{self, contents};
use crate::routes::Routes;

use super::join::failure;
use super::{Part, Stage, Target};

const UNREADABLE: &str = "ERR a shard has answered the search in an unknown form, nothing was read; upgrade all \
    nodes to one release";

#[derive(Debug)]
pub(crate) struct Gather {
    args: Vec<Vec<u8>>,
    /// True in databases 1 to 15. The first shard then covers all slots.
    is_of_first: bool,
    uncovered: SlotSet,
    /// The keys that were lent when their slots were covered, and that no share has covered since.
    lent: BTreeSet<Vec<u8>>,
    /// The rounds that have asked for such keys.
    key_round_count: u32,
    /// The keys that each part of the current round wants.
    wanted: Vec<Extent>,
    /// The definition of the index that all shares come from.
    definition: Vec<u8>,
    shares: Vec<(ShardId, Bytes)>,
}

impl Gather {
    pub(super) fn new(args: &[&[u8]], is_of_first: bool) -> Gather {
        Gather {
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            is_of_first,
            uncovered: SlotRange::ALL.into(),
            lent: BTreeSet::new(),
            key_round_count: 0,
            wanted: Vec::new(),
            definition: Vec::new(),
            shares: Vec::new(),
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.shares.iter().map(|(_, share)| share.len()).sum()
    }

    pub(crate) fn next_round(&mut self, routes: &Routes) -> SmallVec<[Part; 1]> {
        let wishes = match self.uncovered.is_empty() {
            false => self.wish_slots(routes),
            true => self.wish_keys(routes),
        };
        let parts = (wishes.iter()).map(|(shard, _)| Part::new(Target::Shard(*shard), &self.args));
        let parts = parts.collect();
        self.wanted = wishes.into_iter().map(|(_, wanted)| wanted).collect();
        parts
    }

    fn wish_slots(&self, routes: &Routes) -> Vec<(ShardId, Extent)> {
        let wishes = match self.is_of_first {
            true => vec![(ShardId::FIRST, self.uncovered.clone())],
            false => routes.divide(&self.uncovered),
        };
        Vec::from_iter((wishes.into_iter()).map(|(shard, slots)| (shard, Extent::Slots(slots))))
    }

    fn wish_keys(&mut self, routes: &Routes) -> Vec<(ShardId, Extent)> {
        self.key_round_count += 1;
        let wanted = Extent::Keys(self.lent.iter().cloned().collect());
        let shards = routes
            .divide(&SlotRange::ALL.into())
            .into_iter()
            .map(|it| it.0);
        let shards = BTreeSet::from_iter(shards.chain([ShardId::FIRST]));
        Vec::from_iter(shards.into_iter().map(|it| (it, wanted.clone())))
    }

    /// Returns true if this round seeks keys that the first shard has just lacked. It should not pause, so that it
    /// misses only those that are on their way.
    pub(crate) fn asks_homes(&self) -> bool {
        self.key_round_count > 0 && self.key_round_count.is_multiple_of(2)
    }

    /// Returns the control that precedes a part of the current round.
    pub(crate) fn control(&self, part: usize) -> Control {
        Control::Share(self.wanted[part].clone())
    }

    /// Takes the replies of a round. Returns the shares or an error, or `None` if another round is needed.
    pub(crate) fn end_round(&mut self, parts: &[Part]) -> Option<Vec<u8>> {
        if let Some(error) = failure(parts, false, false) {
            return Some(error);
        }
        for part in parts {
            // A shard that has left has no reply.
            if let (Stage::Done(reply), Target::Shard(shard)) = (&part.stage, part.target)
                && !reply.is_empty()
            {
                let bytes = reply.slice_ref(contents(reply));
                let Some(share) = Share::read(&mut &bytes[..]) else {
                    return Some(replies::error(UNREADABLE));
                };
                self.take(shard, share, &bytes);
            }
        }
        let shares = || Vec::from_iter(self.shares.iter().map(|(_, share)| &share[..]));
        (self.uncovered.is_empty() && self.lent.is_empty()).then(|| shares().concat())
    }

    fn take(&mut self, shard: ShardId, share: Share<'_>, bytes: &Bytes) {
        if share.covered.is_empty() {
            return;
        }
        if share.definition != self.definition {
            // A change of the index is on its way to the shards. The later rounds end when all have it.
            (self.uncovered, self.definition) = (SlotRange::ALL.into(), share.definition.to_vec());
            (self.lent, self.key_round_count) = (BTreeSet::new(), 0);
            self.shares.clear();
        }
        match &share.covered {
            Extent::Slots(slots) => self.uncovered = self.uncovered.without(slots),
            // The query has begun again, so the shares of the slots will have these keys.
            Extent::Keys(keys) if !keys.iter().all(|it| self.lent.contains(it)) => return,
            Extent::Keys(_) if !self.uncovered.is_empty() => return,
            Extent::Keys(keys) => keys.iter().for_each(|key| _ = self.lent.remove(key)),
        }
        self.lent.extend(share.lent);
        if share.describes_shard {
            self.shares.retain(|(other, _)| *other != shard);
        }
        self.shares.push((shard, bytes.clone()));
    }
}
