//! Describes the nodes in a Sentinel's words, for SENTINEL, INFO and ROLE.

use std::fmt::Display;

use raft::NodeId;

use crate::client::ClientPort;
use crate::commands::facts::{
    endpoint, node_name, peers, redis_version, slot_owner, uptime_seconds,
};
use crate::commands::prelude::*;

use super::view::{current_master, majority, master_name, serves_clients};

/// The fields of a master, a replica or a Sentinel. All values are texts.
pub(super) struct Instance(Vec<(&'static str, String)>);

impl Instance {
    /// Begins with the common fields. Predis reads the address by its position.
    fn new(node: &Node, id: NodeId, name: &str, (host, port): (&str, u16), flags: &str) -> Self {
        let election_timeout_ms = node.gateway.config.election_timeout_ms;
        Instance(Vec::new())
            .with("name", name)
            .with("ip", host)
            .with("port", port)
            .with("runid", node_name(node, id))
            .with("flags", flags)
            .with("down-after-milliseconds", election_timeout_ms)
    }

    fn with(mut self, name: &'static str, value: impl Display) -> Self {
        self.0.push((name, value.to_string()));
        self
    }

    pub(super) fn write(&self, out: &mut Encoder<'_>) {
        out.map(self.0.len());
        for (name, value) in &self.0 {
            text_field(out, name, value);
        }
    }
}

pub(super) fn write_all(instances: &[Instance], out: &mut Encoder<'_>) {
    out.array(instances.len());
    for instance in instances {
        instance.write(out);
    }
}

/// Describes the leader. Without one, it describes the last leader as down.
pub(super) fn master(node: &Node, client: ClientId) -> Instance {
    let id = slot_owner(node);
    let flags = match current_master(node) {
        Some(_) => "master",
        None => "s_down,o_down,master,disconnected",
    };
    let others = peers(node).count();
    Instance::new(
        node,
        id,
        master_name(node),
        endpoint(node, client, id),
        flags,
    )
    .with("role-reported", "master")
    .with("config-epoch", node.group.consensus().term.0)
    .with("num-slaves", others)
    .with("num-other-sentinels", others)
    .with("quorum", majority(node))
}

/// Describes the followers whose address is known. Without a leader they are down, because no
/// node can then serve a read.
pub(super) fn replicas(node: &Node, client: ClientId) -> Vec<Instance> {
    let master = slot_owner(node);
    let (master_host, master_port) = endpoint(node, client, master);
    let members = node.group.members().iter();
    let followers = members.filter(|(id, member)| **id != master && !member.client_addr.is_empty());
    let describe = |(&id, member): (&NodeId, &group::Member)| {
        let (flags, link) = match current_master(node).is_some() && serves_clients(node, id) {
            true => ("slave", "ok"),
            false => ("s_down,slave,disconnected", "err"),
        };
        Instance::new(
            node,
            id,
            &member.client_addr,
            endpoint(node, client, id),
            flags,
        )
        .with("role-reported", "slave")
        .with("master-link-status", link)
        .with("master-host", master_host)
        .with("master-port", master_port)
        .with("slave-priority", if member.votes { 100 } else { 0 })
    };
    followers.map(describe).collect()
}

/// Describes the other nodes by the kind of port that the client uses, since its login fits that kind.
pub(super) fn sentinels(node: &Node, client: ClientId) -> Vec<Instance> {
    let session = node.gateway.sessions.find(client);
    let kind = session.map(|it| it.info.port).unwrap_or_default();
    let describe = |(id, member): (NodeId, &group::Member)| {
        let (host, client_port) = endpoint(node, client, id);
        let port = match kind {
            ClientPort::Data | ClientPort::Direct | ClientPort::Relayed => client_port,
            ClientPort::Sentinel => member.sentinel_port,
        };
        let flags = match serves_clients(node, id) {
            true => "sentinel",
            false => "s_down,sentinel,disconnected",
        };
        (port != 0).then(|| Instance::new(node, id, &node_name(node, id), (host, port), flags))
    };
    peers(node).filter_map(describe).collect()
}

/// `ROLE` for a Sentinel client.
pub(in crate::commands) fn role(node: &Node, out: &mut Encoder<'_>) {
    out.array(2);
    out.bulk(b"sentinel");
    out.array(1);
    out.bulk(master_name(node).as_bytes());
}

/// The section `server` of INFO for a Sentinel client, which may have given no password.
pub(in crate::commands) fn server_section(node: &Node, fields: &mut Fields) {
    let gateway = &node.gateway;
    fields.add("redis_version", redis_version(node));
    fields.add("server_name", "quorate");
    fields.add("redis_mode", "sentinel");
    fields.add("run_id", node_name(node, gateway.config.node));
    fields.add("uptime_in_seconds", uptime_seconds(gateway));
}

/// The section `sentinel` of INFO.
pub(in crate::commands) fn sentinel_section(node: &Node, fields: &mut Fields) {
    let name = master_name(node);
    let status = current_master(node).map_or("odown", |_| "ok");
    let address = node.group.last_leader_addr();
    let others = peers(node).count();
    fields.add("sentinel_masters", 1);
    fields.add("sentinel_tilt", 0);
    fields.add(
        "master0",
        format_args!(
            "name={name},status={status},address={address},slaves={others},sentinels={}",
            others + 1
        ),
    );
}
