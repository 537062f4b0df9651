//! Publishes a Sentinel's events: a new master, and followers that go or return.
//!
//! Jedis's pool moves only on `+switch-master`, and ioredis drops its connection on each one. So a node sends it when
//! the master has handed over, or a former master is gone. After a mere election, the old master's clients stay.

use group::Group;
use raft::NodeId;

use crate::client::ClientId;
use crate::commands::facts::endpoint;
use crate::commands::reply::host_and_port;
use crate::node::Node;
use crate::watch::sentinel::{SWITCH_MASTER, send_event};

use super::view::{current_master, lists_replicas, master_name, serves_clients};

/// Remembers the current master, because clients may be sent to it from now on. Also notes the members that serve.
pub(crate) fn note_master(node: &mut Node) {
    let members = node.group.members();
    for &id in members.keys() {
        if serves_clients(node, id) {
            let now_us = node.gateway.now.mono_us;
            node.gateway.watchers.masters.served_us.insert(id, now_us);
        }
    }
    (node.gateway.watchers.masters.served_us).retain(|id, _| members.contains_key(id));
    if let Some(master) = current_master(node) {
        let (address, now_us) = (address_of(node.group, master), node.gateway.now.mono_us);
        node.gateway.watchers.masters.note(master, address, now_us);
    }
}

/// Announces the changes since the last call. No command may be paused, because its reply may be half written.
pub(crate) fn announce_changes(node: &mut Node) {
    if let Some(master) = current_master(node) {
        announce_switch(node, master);
        if lists_replicas(node) {
            announce_replicas(node, master);
        }
    }
}

/// Announces the master if an earlier one has handed over, or is gone.
fn announce_switch(node: &mut Node, master: NodeId) {
    let masters = &node.gateway.watchers.masters;
    let is_gone =
        |id, address: &str| !serves_clients(node, id) || address != address_of(node.group, id);
    let gone = masters.find(is_gone);
    let relieved = || masters.find(|id, _| id != master && node.group.was_handed_over());
    let Some(old_address) = gone.or_else(relieved).map(str::to_owned) else {
        return;
    };
    let (old_host, old_port) = host_and_port(&old_address);
    let old = format!("{} {old_host} {old_port}", master_name(node));
    let is_down = gone.is_some();
    for client in node.gateway.connections.select(|it| it.is_subscribed()) {
        let (host, port) = endpoint(node, client, master);
        let switch = format!("{old} {host} {port}");
        let replica = replica_text(node, client, (old_host, old_port), master);
        let connections = &mut node.gateway.connections;
        // node-redis listens for the events around the switch, and not for the switch.
        if is_down {
            send_event(connections, client, "+sdown", &format!("master {old}"));
        }
        send_event(connections, client, SWITCH_MASTER, &switch);
        if !is_down {
            send_event(connections, client, "+slave", &replica);
        }
    }
    node.gateway.watchers.masters.forget();
}

/// Announces the followers that have gone or returned, for the clients that read from them.
fn announce_replicas(node: &mut Node, master: NodeId) {
    let members = node.group.members();
    (node.gateway.watchers.masters.down).retain(|id| members.contains_key(id) && *id != master);
    for (&id, _) in members.iter().filter(|(_, it)| !it.client_addr.is_empty()) {
        let is_up = serves_clients(node, id) && node.group.is_listed(id);
        let down = &mut node.gateway.watchers.masters.down;
        let channel = match is_up {
            true if down.remove(&id) => "-sdown",
            false if down.insert(id) => "+sdown",
            _ => continue,
        };
        for client in node.gateway.connections.select(|it| it.is_subscribed()) {
            let replica = replica_text(node, client, endpoint(node, client, id), master);
            send_event(&mut node.gateway.connections, client, channel, &replica);
        }
    }
}

/// Describes a follower as a Sentinel's events do.
fn replica_text(
    node: &Node,
    client: ClientId,
    (host, port): (&str, u16),
    master: NodeId,
) -> String {
    let (name, (master_host, master_port)) = (master_name(node), endpoint(node, client, master));
    format!("slave {host}:{port} {host} {port} @ {name} {master_host} {master_port}")
}

fn address_of(group: &Group, id: NodeId) -> &str {
    group.members().get(&id).map_or("", |it| &it.client_addr)
}
