//! FT.SEARCH, FT.AGGREGATE and FT.INFO, which need a [`Share`] of each shard.
//!
//! The relay names the slots that it wants of each shard, and the share names those that it covers. The relay asks again
//! until each slot is covered once. Its reply is the shares, one after the other, and the client's node joins them.

use bytes::Bytes;
use kv::Share;
use shards::{ShardId, SlotRange, SlotSet};
use smallvec::SmallVec;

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
            definition: Vec::new(),
            shares: Vec::new(),
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.shares.iter().map(|(_, share)| share.len()).sum()
    }

    pub(crate) fn next_round(&self, routes: &Routes) -> SmallVec<[Part; 1]> {
        let wishes = match self.is_of_first {
            true => vec![(ShardId::FIRST, self.uncovered.clone())],
            false => routes.divide(&self.uncovered),
        };
        let parts = wishes.into_iter().map(|(shard, wanted)| Part {
            wanted: Some(Box::new(wanted)),
            ..Part::new(Target::Shard(shard), &self.args)
        });
        parts.collect()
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
                self.take(shard, &share, &bytes);
            }
        }
        let shares = || Vec::from_iter(self.shares.iter().map(|(_, share)| &share[..]));
        self.uncovered.is_empty().then(|| shares().concat())
    }

    fn take(&mut self, shard: ShardId, share: &Share<'_>, bytes: &Bytes) {
        if share.covered.is_empty() {
            return;
        }
        if share.definition != self.definition {
            // A change of the index is on its way to the shards. The later rounds end when all have it.
            (self.uncovered, self.definition) = (SlotRange::ALL.into(), share.definition.to_vec());
            self.shares.clear();
        }
        if share.describes_shard {
            self.shares.retain(|(other, _)| *other != shard);
        }
        self.shares.push((shard, bytes.clone()));
        self.uncovered = self.uncovered.without(&share.covered);
    }
}
