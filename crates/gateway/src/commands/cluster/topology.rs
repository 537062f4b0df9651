//! The shards and nodes that CLUSTER shows to a client.
//!
//! An unsharded cluster shows its members with the kind of port that the client has dialled. A sharded cluster shows the
//! roster and the map of its log, with direct addresses. Every slot always has an owner, because
//! clients reject incomplete maps.

use raft::NodeId;
use shards::{Contact, ShardId, SlotRange, Standing};

use crate::client::ClientId;
use crate::commands::facts::{name, node_name, same_port, shard_name, slot_owner};
use crate::commands::reply::host_and_port;
use crate::node::Node;

const NOT_SHARDED: &str = "CLUSTERDOWN the direct port serves keys only in a sharded cluster, nothing was read or \
     written; use the ordinary port, run \"quorate add-shard\", or start the nodes with --redis-mode cluster";

/// Distinguishes the names of a shard's nodes from other hashes.
const NODE_OF_SHARD: &[u8] = b"node of shard";

pub(super) struct Shard<'a> {
    /// The name of the node that is shown as the master.
    pub(super) master: String,
    pub(super) epoch: u64,
    pub(super) ranges: Vec<SlotRange>,
    /// Ascending by id.
    pub(super) nodes: Vec<Listed<'a>>,
}

/// A node of a shard. Its host is empty if its address is unknown.
pub(super) struct Listed<'a> {
    pub(super) name: String,
    pub(super) host: &'a str,
    pub(super) port: u16,
    pub(super) peer_port: u16,
    pub(super) is_myself: bool,
    pub(super) is_reachable: bool,
    pub(super) offset: u64,
}

impl<'a> Shard<'a> {
    pub(super) fn is_master(&self, node: &Listed<'_>) -> bool {
        node.name == self.master
    }

    pub(super) fn is_own(&self) -> bool {
        self.nodes.iter().any(|it| it.is_myself)
    }

    pub(super) fn master_first(&self) -> Vec<&Listed<'a>> {
        let mut nodes = Vec::from_iter(&self.nodes);
        nodes.sort_by_key(|it| !self.is_master(it));
        nodes
    }
}

/// Returns the reason why an unsharded group serves no keys to a client, if there is one.
///
/// A new shard must be empty when it is added. And a first shard that was founded again on empty disks
/// is unsharded, but cluster clients still know its direct port. So without shards, that port serves only if the
/// node's own configuration asks for a cluster.
pub(crate) fn unsharded_error(node: &Node, client: ClientId) -> Option<String> {
    let store = node.group.store();
    let is_empty = || (0..kv::DATABASE_COUNT).all(|database| store.key_count(database) == 0);
    if node.gateway.config.shard_of.is_some() && is_empty() {
        return Some(store.state().down_error());
    }
    let is_direct = node.gateway.connections.find(client)?.is_direct();
    let is_wanted =
        node.gateway.duties.configured.value(&kv::REDIS_MODE) == Some(kv::REDIS_MODE.default);
    (is_direct && !is_wanted).then(|| NOT_SHARDED.to_owned())
}

/// Returns the shards, or the error of a node that has no valid map. A client then asks another node.
pub(super) fn of<'a>(node: &'a Node<'_>, client: ClientId) -> Result<Vec<Shard<'a>>, String> {
    let store = node.group.store();
    match store.shards().standing() {
        Standing::Unsharded => match unsharded_error(node, client) {
            None => Ok(vec![only_shard(node, client)]),
            Some(error) => Err(error),
        },
        // A restored shard may remember the addresses of a cluster that still runs.
        Standing::Closed => Err(store.state().down_error()),
        Standing::Open | Standing::Retired => {
            all_shards(node).ok_or_else(|| store.state().down_error())
        }
    }
}

/// Returns the name under which a member of this node's group is listed.
pub(super) fn member_name(node: &Node, id: NodeId) -> String {
    let state = node.group.store().shards();
    match state.is_sharded() {
        true => name(NODE_OF_SHARD, state.identity(), id.0),
        false => node_name(node, id),
    }
}

/// Returns the name of this node's shard.
pub(super) fn own_shard_name(node: &Node) -> String {
    let state = node.group.store().shards();
    match state.is_sharded() {
        true => name(b"shard", state.identity(), 0),
        false => shard_name(node),
    }
}

/// Shows an unsharded cluster. Without a leader, the slots stay with the last one.
fn only_shard<'a>(node: &'a Node<'_>, client: ClientId) -> Shard<'a> {
    let nodes = node.group.listed_members().map(|(id, member)| {
        let (host, port) = same_port(node, client, *id);
        let listed = Listed {
            name: node_name(node, *id),
            host,
            port,
            peer_port: host_and_port(&member.peer_addr).1,
            is_myself: false,
            is_reachable: false,
            offset: 0,
        };
        with_local_facts(node, *id, listed)
    });
    let master = Some(slot_owner(node)).filter(|id| !same_port(node, client, *id).0.is_empty());
    Shard {
        master: node_name(node, master.unwrap_or(node.gateway.config.node)),
        epoch: node.group.consensus().term.0,
        ranges: vec![SlotRange::ALL],
        nodes: nodes.collect(),
    }
}

/// Shows the shards that have a direct address. Returns `None` if there is none.
fn all_shards<'a>(node: &'a Node<'_>) -> Option<Vec<Shard<'a>>> {
    let state = node.group.store().shards();
    let listed = state.roster().shards().filter_map(|(number, it)| {
        let epoch = state.map().epoch_of(number);
        Some((number, shard(node, it.identity, &it.contact, epoch)?))
    });
    let (numbers, mut shards): (Vec<ShardId>, Vec<Shard<'_>>) = listed.unzip();
    // This shard stands in for an owner without an address. It tells clients more when they ask.
    let stand_in = shards.iter().position(Shard::is_own).unwrap_or(0);
    for (range, owner) in state.map().ranges() {
        let at = numbers.binary_search(&owner).unwrap_or(stand_in);
        shards.get_mut(at)?.ranges.push(range);
    }
    Some(shards)
}

fn shard<'a>(
    node: &'a Node<'_>,
    identity: u64,
    contact: &'a Contact,
    epoch: u64,
) -> Option<Shard<'a>> {
    let is_own = identity == node.group.store().shards().identity();
    let listed = |id: u64, direct_address: &'a str, peer_address: &str, is_reachable: bool| {
        let (host, port) = host_and_port(direct_address);
        let listed = Listed {
            name: name(NODE_OF_SHARD, identity, id),
            host,
            port,
            peer_port: host_and_port(peer_address).1,
            is_myself: false,
            is_reachable,
            offset: 0,
        };
        match is_own {
            true => with_local_facts(node, NodeId(id), listed),
            false => listed,
        }
    };
    let members = contact.members.iter();
    let nodes = members.map(|it| listed(it.id, &it.direct_address, &it.peer_address, !it.is_down));
    let mut nodes = Vec::from_iter(nodes);
    if is_own && !nodes.iter().any(|it| it.is_myself) {
        // The log has not recorded this new member yet.
        let config = &node.gateway.config;
        nodes.push(listed(config.node.0, &config.direct_addr, "", true));
    }
    Some(Shard {
        master: name(NODE_OF_SHARD, identity, contact.direct_leader()?.id),
        epoch,
        ranges: Vec::new(),
        nodes,
    })
}

/// Adds the facts that only a node of the same group knows.
fn with_local_facts<'a>(node: &Node, id: NodeId, listed: Listed<'a>) -> Listed<'a> {
    let is_myself = id == node.gateway.config.node;
    let member = node.group.members().get(&id);
    let is_leaving = match is_myself {
        true => node.gateway.drain.is_leaving(),
        false => member.is_some_and(|it| it.stopping.is_some()),
    };
    Listed {
        is_myself,
        // Some clients reject a map whose master has failed.
        is_reachable: node.group.serves(id) && (!is_leaving || id == slot_owner(node)),
        offset: match is_myself {
            true => node.group.consensus().applied.0,
            false => member.map_or(0, |it| it.matched),
        },
        ..listed
    }
}
