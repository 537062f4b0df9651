//! The short report by which sidecars choose a node. They ask for it several times a second.

use std::collections::BTreeMap;

use crate::client::ClientId;
use crate::commands::facts::{endpoint, is_plain};
use crate::node::Node;
use crate::record;
use crate::resumption::Obstacle;

/// A node is slow if its requests wait for this long.
const SLOW_US: u64 = 1_000_000;

record! {
    /// The reply to the control `@state`.
    #[derive(Default)]
    pub struct NodeState;
    pub(crate) fn of(node: &Node, client: ClientId);
    "id" pub id: u64 = node.gateway.config.node.0;
    /// The leader that the node knows, or 0.
    "leader" pub leader: u64 = node.group.consensus().leader.map_or(0, |it| it.0);
    "term" pub term: u64 = node.group.consensus().term.0;
    "era" pub era: u64 = node.group.consensus().term.era().into();
    /// Two numbers that tell clusters apart, and a restored cluster from its original.
    "cluster" pub cluster: u64 = node.gateway.config.cluster.0;
    "history" pub history: u64 = node.group.machine().history();
    /// The number of the node's shard, or 0 in a cluster without shards.
    "shard" pub shard: u64 = node.group.store().shards().number().map_or(0, |it| it.0.into());
    "zone" pub zone: String = node.group.zone(node.gateway.config.node).into();
    "plain" pub is_plain: bool = is_plain(node, false);
    /// True while the cluster is a read-only replica of a Redis.
    "following" pub is_following: bool = !node.group.store().sources().is_empty();
    "voter" pub is_voter: bool = node.group.is_voter();
    /// True if the node serves, or runs a long command as all others do.
    "available" pub is_available: bool = node.group.is_available() && node.group.refusal().is_none();
    "leaving" pub is_leaving: bool = node.gateway.drain.is_leaving();
    "slow" pub is_slow: bool =
        node.group.request_delay_us() >= SLOW_US && node.group.store().paused_command().is_none();
    /// A reading of the node's monotonic clock, for the deadlines of requests.
    "clock" pub clock_us: Option<u64> = Some(node.gateway.now.mono_us);
    /// The reason why the cluster opens no sessions.
    "obstacle" pub obstacle: Option<Obstacle> = node.gateway.sidecars.obstacle(node.group);
    /// The number of shards, if sessions have branches.
    "shards" pub shard_count: Option<u64> = shard_count(node.group.store());
    /// The members' addresses for clients. Only a client that has logged in gets them.
    "member_" pub members: BTreeMap<u64, String> = members(node, client);
}

fn shard_count(store: &kv::Store) -> Option<u64> {
    (store.has_branches()).then(|| store.shards().roster().shards().count() as u64)
}

fn members(node: &Node, client: ClientId) -> BTreeMap<u64, String> {
    let connection = node.gateway.connections.find(client);
    let is_shown = connection.is_some_and(|it| it.is_authenticated());
    let ids = node.group.members().keys().filter(|_| is_shown);
    let addresses = ids.filter_map(|id| match endpoint(node, client, *id) {
        ("", _) | (_, 0) => None,
        (host, port) if host.contains(':') => Some((id.0, format!("[{host}]:{port}"))),
        (host, port) => Some((id.0, format!("{host}:{port}"))),
    });
    addresses.collect()
}
