//! The part that this node's group has in the [common state](shards::common) of a sharded cluster.

use group::Group;
use shards::Standing;

/// Returns true if the group is a shard, or is about to become one. A group with keys cannot become one.
pub(crate) fn is_shard(group: &Group) -> bool {
    let store = group.store();
    store.shards().is_sharded() || (group.config().shard_of.is_some() && store.client_data().0 == 0)
}

/// Returns true if this node's files and configuration may change the users and the settings.
pub(crate) fn owns_common_state(group: &Group) -> bool {
    !is_shard(group) || group.store().shards().orders_changes()
}

/// Returns true on a new shard that has not got the cluster's users yet.
pub(crate) fn lacks_users(group: &Group) -> bool {
    is_shard(group) && group.store().state().common_version() == 0
}

/// Returns true if no read index shows that the users are current, because other shards may have newer ones.
pub(crate) fn doubts_users(group: &Group) -> bool {
    lacks_users(group) || group.store().shards().standing() == Standing::Closed
}
