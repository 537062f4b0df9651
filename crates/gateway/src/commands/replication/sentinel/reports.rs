//! Describes the nodes in a Sentinel's words, for SENTINEL, INFO and ROLE.

use std::fmt::Display;

use raft::NodeId;

use crate::client::ClientPort;
use crate::commands::facts::{
    REDIS_VERSION, endpoint, is_leader, node_name, peers, slot_owner, uptime_seconds,
};
use crate::commands::prelude::*;

use super::view::{current_master, lists_replicas, majority, master_name, serves_clients};

/// The fields of a master, a replica or a Sentinel. All values are texts.
pub(super) struct Instance(Vec<(&'static str, String)>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Master,
    Replica,
    Sentinel,
}

impl Instance {
    /// Begins with the common fields, in Redis's order. Predis reads the address by its position.
    fn new(node: &Node, (kind, id): (Kind, NodeId), name: &str, (host, port): (&str, u16)) -> Self {
        let down_ms = down_ms(node, kind, id);
        let role = match kind {
            Kind::Master => "master",
            Kind::Replica => "slave",
            Kind::Sentinel => "sentinel",
        };
        let flags = match (down_ms, kind) {
            (None, _) => role.to_owned(),
            (Some(_), Kind::Master) => format!("s_down,o_down,{role},disconnected"),
            (Some(_), _) => format!("s_down,{role},disconnected"),
        };
        // Nodes send each other no PING. One that serves counts as if it had just answered.
        let silent_ms = down_ms.unwrap_or(0);
        let instance = Instance(Vec::new())
            .with("name", name)
            .with("ip", host)
            .with("port", port)
            .with("runid", node_name(node, id))
            .with("flags", flags)
            .with("link-pending-commands", 0)
            .with("link-refcount", 1)
            .with("last-ping-sent", silent_ms)
            .with("last-ok-ping-reply", silent_ms)
            .with("last-ping-reply", silent_ms)
            .with_some("s-down-time", down_ms)
            .with_some("o-down-time", down_ms.filter(|_| kind == Kind::Master))
            .with(
                "down-after-milliseconds",
                node.gateway.config.election_timeout_ms,
            );
        match kind {
            Kind::Sentinel => instance.with("last-hello-message", silent_ms),
            Kind::Master | Kind::Replica => instance
                .with("info-refresh", silent_ms)
                .with("role-reported", role)
                .with(
                    "role-reported-time",
                    since_ms(node, node.gateway.watchers.masters.changed_us),
                ),
        }
    }

    fn with_some(self, name: &'static str, value: Option<u64>) -> Self {
        value
            .into_iter()
            .fold(self, |it, value| it.with(name, value))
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

/// Returns the time for which an instance has been down. Without a leader all replicas are, because no node can
/// then serve a read.
fn down_ms(node: &Node, kind: Kind, id: NodeId) -> Option<u64> {
    let masters = &node.gateway.watchers.masters;
    let served_us = masters.served_us.get(&id).copied().unwrap_or(0);
    let own = (!serves_clients(node, id)).then(|| since_ms(node, served_us));
    own.max(masterless_ms(node).filter(|_| kind != Kind::Sentinel))
}

fn masterless_ms(node: &Node) -> Option<u64> {
    let known_us = node.gateway.watchers.masters.known_us();
    current_master(node)
        .is_none()
        .then(|| since_ms(node, known_us))
}

/// Returns the age of a moment. One before the node's start counts from that start.
fn since_ms(node: &Node, mono_us: u64) -> u64 {
    let gateway = &node.gateway;
    gateway.now.since_us(mono_us.max(gateway.started.mono_us)) / 1_000
}

/// Describes the leader. Without one, it describes the last leader as down.
pub(super) fn master(node: &Node, client: ClientId) -> Instance {
    let (id, others) = (slot_owner(node), peers(node).count());
    Instance::new(
        node,
        (Kind::Master, id),
        master_name(node),
        endpoint(node, client, id),
    )
    .with("config-epoch", node.group.consensus().term.0)
    .with("num-slaves", replica_count(node))
    .with("num-other-sentinels", others)
    .with("quorum", majority(node))
    .with("failover-timeout", node.gateway.timeout_us() / 1_000)
    .with("parallel-syncs", others.max(1))
}

fn replica_count(node: &Node) -> usize {
    peers(node).filter(|_| lists_replicas(node)).count()
}

/// Describes the followers whose address is known.
pub(super) fn replicas(node: &Node, client: ClientId) -> Vec<Instance> {
    if !lists_replicas(node) {
        return Vec::new();
    }
    let master = slot_owner(node);
    let (master_host, master_port) = endpoint(node, client, master);
    let members = node.group.listed_members();
    let followers = members.filter(|(id, member)| **id != master && !member.client_addr.is_empty());
    let describe = |(&id, member): (&NodeId, &group::Member)| {
        let down_ms = down_ms(node, Kind::Replica, id);
        // Only the leader knows the logs of the others.
        let offset = match is_leader(node) {
            true => member.matched,
            false => node.group.consensus().commit.0,
        };
        Instance::new(
            node,
            (Kind::Replica, id),
            &member.client_addr,
            endpoint(node, client, id),
        )
        .with("master-link-down-time", down_ms.unwrap_or(0))
        .with("master-link-status", down_ms.map_or("ok", |_| "err"))
        .with("master-host", master_host)
        .with("master-port", master_port)
        .with("slave-priority", if member.votes { 100 } else { 0 })
        .with("slave-repl-offset", offset)
        .with("replica-announced", 1)
    };
    followers.map(describe).collect()
}

/// Describes the other nodes by the kind of port that the client uses, since its login fits that kind.
pub(super) fn sentinels(node: &Node, client: ClientId) -> Vec<Instance> {
    let connection = node.gateway.connections.find(client);
    let kind = connection.map(|it| it.info.port).unwrap_or_default();
    let describe = |(id, member): (NodeId, &group::Member)| {
        let (host, client_port) = endpoint(node, client, id);
        let port = match kind {
            ClientPort::Data | ClientPort::Direct | ClientPort::Relayed => client_port,
            ClientPort::Sentinel => member.sentinel_port,
        };
        (port != 0).then(|| {
            Instance::new(
                node,
                (Kind::Sentinel, id),
                &node_name(node, id),
                (host, port),
            )
            .with("voted-leader", "?")
            .with("voted-leader-epoch", 0)
        })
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
    fields.add("redis_version", REDIS_VERSION);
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
    fields.add("sentinel_tilt_since_seconds", -1);
    fields.add("sentinel_total_tilt", 0);
    fields.add("sentinel_running_scripts", 0);
    fields.add("sentinel_scripts_queue_length", 0);
    fields.add("sentinel_simulate_failure_flags", 0);
    fields.add(
        "master0",
        format_args!(
            "name={name},status={status},address={address},slaves={},sentinels={}",
            replica_count(node),
            others + 1
        ),
    );
}
