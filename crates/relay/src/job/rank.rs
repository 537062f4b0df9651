//! Tells which other requests of its pipeline a request must not change places with.

use kv::routing::Reach;
use kv::{AclCategories, Bound, CommandFlags, CommandSpec, KeyFlags, ShardRule, key_slot};

/// The requests of a connection whose effects keep their order, although they run in different shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum PipelineOrder {
    /// Requests keep their order if their declared keys share a slot.
    Slots,
    /// Commands over several slots, and scripts that may write, also keep their place among all. Other
    /// scripts, and writes that can wake another client, follow all earlier writes. Only a cluster below
    /// [`levels::FULL_ORDER`] has this order.
    Wakes,
    /// All requests.
    #[default]
    Full,
}

/// The earlier requests that a job *follows*: it takes effect after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rank {
    /// The requests that share a slot with it.
    InSlots,
    /// The requests of its slots, and all writes.
    AfterWrites,
    /// All. Every later request follows it too.
    Barrier,
}

impl Rank {
    /// Ranks a command of database 0 that need not run alone. It `crosses` if it may use any keys.
    #[inline]
    pub(crate) fn of(spec: &CommandSpec, crosses: bool, order: PipelineOrder) -> Rank {
        let is_script = matches!(spec.bound, Bound::Script);
        match order {
            PipelineOrder::Full => Rank::Barrier,
            // These compute their keys.
            _ if crosses && (is_script || spec.shard_rule == ShardRule::Sort) => Rank::Barrier,
            PipelineOrder::Wakes if crosses || (is_script && spec.is_write()) => Rank::Barrier,
            PipelineOrder::Wakes if is_script || may_wake(spec) => Rank::AfterWrites,
            PipelineOrder::Wakes | PipelineOrder::Slots => Rank::InSlots,
        }
    }
}

/// Returns true if a command publishes, or may bring elements to a key for which clients wait.
#[inline]
fn may_wake(spec: &CommandSpec) -> bool {
    const AWAITED: AclCategories = AclCategories::LIST
        .union(AclCategories::SORTEDSET)
        .union(AclCategories::GEO)
        .union(AclCategories::STREAM);
    let has_key = |flags: KeyFlags| spec.key_specs.iter().any(|it| it.flags.intersects(flags));
    if !spec.is_write() {
        false
    } else if spec.acl.intersects(AWAITED) {
        has_key(KeyFlags::INSERT | KeyFlags::UPDATE)
    } else if spec.acl.contains(AclCategories::KEYSPACE) {
        has_key(KeyFlags::OW) || spec.shard_rule == ShardRule::MoveToDatabase
    } else {
        spec.flags.contains(CommandFlags::PUBSUB)
    }
}

/// Returns the slots of a command's keys. They may repeat.
pub(crate) fn slots_of(spec: &CommandSpec, args: &[&[u8]]) -> Box<[u16]> {
    let mut reach = Reach::default();
    // The shard words a refusal.
    _ = reach.add(spec, 0, args);
    reach.keys().iter().map(|key| key_slot(key)).collect()
}
