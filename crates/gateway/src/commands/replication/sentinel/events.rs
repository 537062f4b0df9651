//! Tells subscribers to leave a master that is gone.
//!
//! Jedis's pool moves only on `+switch-master`, and ioredis drops its connection on each one. So a
//! node sends it when a node that has been the master is gone, and not for a mere change of leader.

use group::Group;
use raft::NodeId;

use crate::commands::facts::endpoint;
use crate::commands::reply::host_and_port;
use crate::node::Node;
use crate::watch::sentinel::{SWITCH_MASTER, send_event};

use super::view::{current_master, master_name, serves_clients};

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

/// Announces the current master if an earlier one is gone. No command may be paused, because its
/// reply may be half written.
pub(crate) fn announce_switch(node: &mut Node) {
    let is_gone =
        |id, address: &str| !serves_clients(node, id) || address != address_of(node.group, id);
    if let Some(master) = current_master(node)
        && let Some(old_address) = node.gateway.watchers.masters.find(is_gone)
    {
        let (old_host, old_port) = host_and_port(old_address);
        let old = format!("{} {old_host} {old_port}", master_name(node));
        send_switch(node, &old, master);
        node.gateway.watchers.masters.forget();
    }
}

fn address_of(group: &Group, id: NodeId) -> &str {
    group.members().get(&id).map_or("", |it| &it.client_addr)
}

/// Sends the events of a failover. `old` holds the name, host and port of the old master.
fn send_switch(node: &mut Node, old: &str, master: NodeId) {
    for client in node.gateway.sessions.select(|it| it.is_subscribed()) {
        let (host, port) = endpoint(node, client, master);
        let switch = format!("{old} {host} {port}");
        let sessions = &mut node.gateway.sessions;
        // node-redis listens for this event, and not for the switch.
        send_event(sessions, client, "+sdown", &format!("master {old}"));
        send_event(sessions, client, SWITCH_MASTER, &switch);
    }
}
