//! The shards that this node's own shard hears from.

use std::collections::BTreeSet;

use shards::{ShardId, ShardView};

/// It is empty while this node knows nothing about them.
#[derive(Debug, Default)]
pub(crate) struct HeardShards(BTreeSet<ShardId>);

impl HeardShards {
    pub(crate) fn of(views: &[ShardView]) -> HeardShards {
        let heard = views.iter().filter(|it| it.is_heard());
        HeardShards(heard.map(|it| it.number).collect())
    }

    pub(crate) fn is_silent(&self, shard: ShardId) -> bool {
        !self.0.is_empty() && !self.0.contains(&shard)
    }
}
