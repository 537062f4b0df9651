//! Gives each node its own range of client ids, so that an id names one client of the whole cluster.
//!
//! All ids are below 2^53, where JavaScript's numbers are exact. The first shard keeps the ids from before the
//! first `add-shard`. Later shards divide the upper two thirds into smaller ranges.

use raft::NodeId;
use shards::ShardId;

/// The ranges of a cluster without shards, and those that the first shard keeps.
const WIDE_SIZE: u64 = 1_000_000_000_000;
const WIDE_COUNT: u64 = 9_000;
const FIRST_SHARD_COUNT: u64 = 3_000;

/// The ranges of later shards.
const NARROW_SIZE: u64 = 10_000_000_000;
const NARROW_COUNT_PER_SHARD: u64 = 1_000;
const SHARD_COUNT: u64 = 600;

/// Each start of a node begins this much later in its range, so an old id names no new client.
const IDS_PER_START: u64 = 1_000_000_000;

/// Stands for the number of a shard that is not enrolled yet. No enrolled shard has its ids.
pub(crate) const UNNUMBERED: ShardId = ShardId(0);

/// The client ids of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IdRange {
    first: u64,
    size: u64,
}

impl IdRange {
    /// `shard` is `None` in a cluster without shards.
    pub(crate) fn new(shard: Option<ShardId>, node: NodeId) -> IdRange {
        let node = node.0.saturating_sub(1);
        let (below, size) = match shard {
            None => (node % WIDE_COUNT * WIDE_SIZE, WIDE_SIZE),
            Some(ShardId::FIRST) => (node % FIRST_SHARD_COUNT * WIDE_SIZE, WIDE_SIZE),
            Some(shard) => {
                let shard = u64::from(shard.0) % SHARD_COUNT;
                let index = shard * NARROW_COUNT_PER_SHARD + node % NARROW_COUNT_PER_SHARD;
                let below = FIRST_SHARD_COUNT * WIDE_SIZE + index * NARROW_SIZE;
                (below, NARROW_SIZE)
            }
        };
        let first = below + 1;
        IdRange { first, size }
    }

    pub(crate) fn contains(self, id: u64) -> bool {
        (self.first..self.first + self.size).contains(&id)
    }
}

/// Hands out the ids of one process.
#[derive(Debug, Default)]
pub(super) struct Ids {
    pub(super) shard: Option<ShardId>,
    node: u64,
    incarnation: u64,
    used_count: u64,
}

impl Ids {
    pub(super) fn new(shard: Option<ShardId>, node: NodeId, incarnation: u64) -> Ids {
        Ids {
            shard,
            node: node.0,
            incarnation,
            used_count: 0,
        }
    }

    pub(super) fn take(&mut self) -> u64 {
        let IdRange { first, size } = self.range();
        let start = self.incarnation.saturating_sub(1) % (size / IDS_PER_START);
        self.used_count += 1;
        first + (start * IDS_PER_START + self.used_count - 1) % size
    }

    pub(super) fn range(&self) -> IdRange {
        IdRange::new(self.shard, NodeId(self.node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ranges_of_a_sharded_cluster_are_apart_and_exact_in_javascript() {
        let mut end = 0;
        for shard in [1, 0, 2, 3, 599] {
            for node in [1, 2, 1_000] {
                let range = IdRange::new(Some(ShardId(shard)), NodeId(node));
                assert!(range.first >= end, "shard {shard}, node {node}");
                end = range.first + range.size;
            }
        }
        assert!(end < 1 << 53);
    }
}
