//! Metrics of a sharded cluster. They agree with the status page.
//!
//! No label names another shard, so a node's series do not grow with the cluster.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use super::gauge;
use crate::status::{NodeInfo, ShardInfo, ShardTable};

/// Writes nothing for a node of an unsharded cluster.
pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, own: &NodeInfo) -> fmt::Result {
    let Some(membership) = own.shell.membership else {
        return Ok(());
    };
    let mut shards = own
        .shell
        .shard_table
        .iter()
        .flat_map(|table| table.shards.values());
    let shard = shards.find(|it| Some(it.number) == membership.number);
    let figures = shard.and_then(|it| it.figures);
    for (name, help, value) in figures! {
        /// Number of this node's shard, 0 for a new one
        shard_number: membership.number.map_or(0, |it| u64::from(it.0)),
        /// 1 while this node's shard may serve slots, 0 while it is closed or removed
        shard_open: membership.is_open().into(),
        /// Slots of this node's shard
        shard_slots: shard.map_or(0, |it| it.slots.count().into()),
    } {
        gauge(encoder, name, help, value)?;
    }
    if let Some(figures) = figures {
        let help = "Keys of this node's shard, without those in transit";
        gauge(encoder, "shard_keys", help, figures.key_count)?;
        let help = "Size of those keys, which the balancer levels";
        gauge(encoder, "shard_bytes", help, figures.bytes)?;
    }
    match &own.shell.shard_table {
        Some(table) if table.is_current() => all_shards(encoder, table),
        _ => Ok(()),
    }
}

fn all_shards(encoder: &mut DescriptorEncoder<'_>, table: &ShardTable) -> fmt::Result {
    let count = |has: fn(&ShardInfo) -> bool| table.shards.values().filter(|it| has(it)).count();
    for (name, help, value) in figures! {
        /// Shards of the cluster
        shards: table.shards.len(),
        /// Shards that this shard has not heard for three seconds
        shards_silent: count(ShardInfo::is_silent),
        /// Shards that replace a lost one and wait for their slots
        shards_pending: count(|it| it.status == ::shards::Status::Pending),
        /// Shards without room for more slots
        shards_full: count(ShardInfo::is_full),
        /// Shards that lack a change of the users, functions or settings
        shards_outdated: count(ShardInfo::has_old_users),
        /// Shards with a node that has no direct port
        shards_without_direct_port: count(|it| !it.without_direct.is_empty()),
        /// 1 while all shards are active and no slot has to move
        shards_balanced: table.is_balanced().into(),
        /// Slots of silent or pending shards
        slots_down: table.slots_down().into(),
        /// Slots whose data no shard has
        slots_lacking: table.lacking().count().into(),
    } {
        gauge(encoder, name, help, value)?;
    }
    let help = "Largest difference between the clocks of two shards; above 0.25 it blocks moves";
    let spread_ms = table.clock_spread().map_or(0, |(_, _, spread)| spread);
    encoder
        .encode_descriptor("shards_clock_spread_seconds", help, None, MetricType::Gauge)?
        .encode_gauge(&(spread_ms as f64 / 1e3))?;
    let help = "Moves in the cluster: copying, or departed and not yet finished";
    let mut family = encoder.encode_descriptor("slot_moves", help, None, MetricType::Gauge)?;
    for (state, has_departed) in [("copying", false), ("departed", true)] {
        let moves = table.moves.values();
        let count = moves.filter(|it| it.has_departed == has_departed).count();
        family
            .encode_family(&[("state", state)])?
            .encode_gauge(&i64::try_from(count).unwrap_or(i64::MAX))?;
    }
    Ok(())
}
