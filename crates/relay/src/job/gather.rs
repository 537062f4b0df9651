//! FT.SEARCH, FT.AGGREGATE, FT.HYBRID and FT.INFO, which need a [`Share`] of each shard.
//!
//! The relay asks until the shares [cover](super::coverage) each slot and each lent key once. Its reply is the shares,
//! one after the other, and the client's node joins them.

use bytes::Bytes;
use kv::{Extent, Share};
use shards::{ShardId, SlotRange, State};
use smallvec::SmallVec;

use crate::replies::{self, contents};
use crate::routes::Routes;

use super::coverage::Coverage;
use super::{Part, Stage, Target};

const UNREADABLE: &str = "ERR a shard has answered the search in an unknown form, nothing was read; upgrade all \
    nodes to one release";

#[derive(Debug)]
pub(crate) struct Gather {
    args: Vec<Vec<u8>>,
    /// True in databases 1 to 15. The first shard then covers all slots.
    is_of_first: bool,
    coverage: Coverage,
    /// The definition of the index that all shares come from.
    definition: Vec<u8>,
    shares: Vec<(ShardId, Bytes)>,
}

impl Gather {
    pub(super) fn new(args: &[&[u8]], is_of_first: bool) -> Gather {
        Gather {
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            is_of_first,
            coverage: Coverage::new(SlotRange::ALL),
            definition: Vec::new(),
            shares: Vec::new(),
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.shares.iter().map(|(_, share)| share.len()).sum()
    }

    pub(crate) fn next_round(&self, places: (&Routes, &State)) -> SmallVec<Part, 1> {
        let all = || Extent::Slots(SlotRange::ALL.into());
        match self.is_of_first {
            true => SmallVec::from([Part::wanting(ShardId::FIRST, all(), &self.args)]),
            false => self.coverage.round(places, &self.args),
        }
    }

    /// Takes the replies of a round. Returns the shares or an error, or `None` if another round is needed.
    pub(crate) fn end_round(&mut self, parts: &[Part]) -> Option<Vec<u8>> {
        if let Some(error) = self.coverage.failure(parts) {
            return Some(error);
        }
        for part in parts {
            // A shard that has left has no reply.
            if let (Stage::Done(reply), Target::Shard(shard)) = (&part.stage, part.target)
                && !reply.is_empty()
                && !replies::is_error(reply)
            {
                let bytes = reply.slice_ref(contents(reply));
                let Some(share) = Share::read(&mut &bytes[..]) else {
                    return Some(replies::error(UNREADABLE));
                };
                self.take(shard, share, &bytes);
            }
        }
        let shares = || Vec::from_iter(self.shares.iter().map(|(_, share)| &share[..]));
        self.coverage.is_complete().then(|| shares().concat())
    }

    fn take(&mut self, shard: ShardId, share: Share<'_>, bytes: &Bytes) {
        if share.covered.is_empty() {
            return;
        }
        if share.definition != self.definition {
            // A change of the index is on its way to the shards. The later rounds end when all have it.
            self.coverage = Coverage::new(SlotRange::ALL);
            self.definition = share.definition.to_vec();
            self.shares.clear();
        }
        if !self.coverage.take(&share.covered, share.lent) {
            return;
        }
        if share.describes_shard {
            self.shares.retain(|(other, _)| *other != shard);
        }
        self.shares.push((shard, bytes.clone()));
    }
}
