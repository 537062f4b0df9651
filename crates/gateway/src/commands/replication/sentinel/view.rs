//! A Sentinel's view of the cluster: the master, and the nodes that serve.

use raft::NodeId;

use crate::commands::facts::is_plain;
use crate::node::Node;

/// A question about the master waits this many election timeouts for a new one.
const ELECTIONS_AWAITED: u64 = 3;

/// Returns true if a question about the master must wait, because an election is probably under
/// way. Many clients sleep for a second after an answer without a master.
pub(crate) fn awaits_master(node: &Node) -> bool {
    let gateway = &node.gateway;
    let since_us = gateway.watchers.masters.known_us();
    let patience_us = ELECTIONS_AWAITED * gateway.config.election_timeout_ms * 1_000;
    current_master(node).is_none()
        && gateway.now.since_us(since_us.max(gateway.started.mono_us)) < patience_us
}

/// Returns the leader, unless it is gone, not ready, or about to stop.
pub(crate) fn current_master(node: &Node) -> Option<NodeId> {
    let leader = node.group.consensus().leader;
    leader.filter(|id| serves_clients(node, *id))
}

/// Returns true if a member takes clients, as far as this node knows.
pub(super) fn serves_clients(node: &Node, id: NodeId) -> bool {
    match id == node.gateway.config.node {
        true => node.group.serves(id) && !node.gateway.drain.is_leaving(),
        false => node.group.stays(id),
    }
}

/// Returns true if Sentinels describe the followers. Clients check a replica's role, and a plain node says `master`.
pub(super) fn lists_replicas(node: &Node) -> bool {
    !is_plain(node, false)
}

pub(super) fn master_name<'a>(node: &'a Node) -> &'a str {
    &node.gateway.config.sentinel.master_name
}

pub(super) fn majority(node: &Node) -> usize {
    node.group.ids(true).count() / 2 + 1
}
