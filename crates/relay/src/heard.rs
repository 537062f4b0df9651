//! The shards that this node's own shard hears from, and their feature levels.

use std::collections::BTreeMap;

use shards::{ShardId, ShardView};

/// It is empty while this node knows nothing about them.
#[derive(Debug, Default)]
pub(crate) struct HeardShards(BTreeMap<ShardId, u32>);

impl HeardShards {
    pub(crate) fn of(views: &[ShardView]) -> HeardShards {
        let heard = views.iter().filter(|it| it.is_heard());
        HeardShards(heard.map(|it| (it.number, it.level)).collect())
    }

    pub(crate) fn is_silent(&self, shard: ShardId) -> bool {
        !self.0.is_empty() && !self.0.contains_key(&shard)
    }

    /// Returns true if a shard is known to be below a level.
    pub(crate) fn lacks_level(&self, shard: ShardId, level: u32) -> bool {
        self.0.get(&shard).is_some_and(|it| *it < level)
    }

    pub(crate) fn has_level(&self, shard: ShardId, level: u32) -> bool {
        self.0.get(&shard).is_some_and(|it| *it >= level)
    }
}
