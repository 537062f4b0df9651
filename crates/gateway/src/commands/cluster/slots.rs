//! The CLUSTER command, which presents the cluster as a Redis Cluster.
//!
//! The leader of each shard is a master, and the other nodes are its replicas. An unsharded cluster
//! is one shard with all slots. Every node serves all keys of its shard.

use raft::NodeId;
use shards::{ShardId, SlotRange, Status};

use crate::commands::facts::{answers_for_cluster, peers, slot_owner};
use crate::commands::prelude::*;

use super::topology::{self, Listed, Shard};

const MOVES_SLOTS: &str = "the cluster assigns and moves slots by itself; use \"quorate add-shard\" or \"quorate remove-shard\"";

/// Begins the row of a subcommand of CLUSTER that changes the topology in Redis.
const fn setup_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "cluster", name, arity)
        .in_group(Group::Cluster, since)
        .flags(&[ADMIN, STALE, NO_ASYNC_LOADING])
}

/// Begins the row of a subcommand of CLUSTER.
const fn cluster_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "cluster", name, arity)
        .in_group(Group::Cluster, since)
        .flags(&[LOADING, STALE])
}

pub(crate) static ROWS: &[CommandSpec] = &[
    data_row("", "cluster").subcommands(&[
        setup_row(701, "addslots", -3, "3.0.0")
            .docs(
                "Assigns hash slots to a node.",
                "O(N), N being the number of slots",
                "slot [slot ...]",
            )
            .refused(MOVES_SLOTS),
        setup_row(702, "addslotsrange", -4, "7.0.0")
            .docs(
                "Assigns ranges of hash slots to a node.",
                "O(N), N being the number of slots",
                "start-slot end-slot [start-slot end-slot ...]",
            )
            .refused(MOVES_SLOTS),
        setup_row(703, "bumpepoch", 2, "3.0.0")
            .tips(&["nondeterministic_output"])
            .docs("Raises the configuration epoch of a node.", "O(1)", "")
            .refused("terms of the consensus take the place of epochs; see CLUSTER INFO"),
        cluster_row(704, "count-failure-reports", 3, "3.0.0")
            .flags(&[ADMIN])
            .tips(&["nondeterministic_output"])
            .docs("Counts the reports that a node failed.", "O(1)", "node-id")
            .refused("failures are found by the consensus itself; see \"quorate status\""),
        data_row("cluster", "countkeysinslot"),
        setup_row(706, "delslots", -3, "3.0.0")
            .docs(
                "Takes hash slots from a node.",
                "O(N), N being the number of slots",
                "slot [slot ...]",
            )
            .refused(MOVES_SLOTS),
        setup_row(707, "delslotsrange", -4, "7.0.0")
            .docs(
                "Takes ranges of hash slots from a node.",
                "O(N), N being the number of slots",
                "start-slot end-slot [start-slot end-slot ...]",
            )
            .refused(MOVES_SLOTS),
        setup_row(708, "failover", -2, "3.0.0")
            .docs(
                "Makes a replica the primary of its shard.",
                "O(1)",
                "[FORCE | TAKEOVER]",
            )
            .facts(&audited(AuditKind::Members))
            .refused(
                "leadership moves by itself when the leader stops, which hands over first if \
                     told to stop by SIGTERM",
            ),
        setup_row(709, "flushslots", 2, "3.0.0")
            .docs("Takes all hash slots from a node.", "O(1)", "")
            .refused(MOVES_SLOTS),
        setup_row(710, "forget", 3, "3.0.0")
            .docs(
                "Takes a node out of the cluster's table.",
                "O(1)",
                "node-id",
            )
            .refused("use \"quorate remove-node\""),
        data_row("cluster", "getkeysinslot"),
        help_row(712, "cluster", Group::Cluster, "5.0.0"),
        cluster_row(713, "info", 2, "3.0.0")
            .tips(&["nondeterministic_output"])
            .docs("Reports the state of the cluster.", "O(1)", "")
            .shards(kv::ShardRule::Health)
            .session(&reporting(info)),
        cluster_row(714, "keyslot", 3, "3.0.0")
            .docs(
                "Returns the hash slot of a key.",
                "O(N), N being the length of the key",
                "key",
            )
            .session(&reporting(keyslot)),
        cluster_row(715, "links", 2, "7.0.0")
            .tips(&["nondeterministic_output"])
            .docs(
                "Describes the connections between the nodes.",
                "O(N), N being the number of nodes",
                "",
            )
            .session(&in_place(links)),
        setup_row(716, "meet", -4, "3.0.0")
            .docs(
                "Introduces a node to the cluster.",
                "O(1)",
                "ip port [cluster_bus_port]",
            )
            .refused("start the new node with \"quorate serve --join\""),
        cluster_row(717, "myid", 2, "3.0.0")
            .docs("Returns the id of this node.", "O(1)", "")
            .session(&reporting(myid)),
        cluster_row(718, "myshardid", 2, "7.2.0")
            .tips(&["nondeterministic_output"])
            .docs("Returns the id of this node's shard.", "O(1)", "")
            .session(&in_place(myshardid)),
        cluster_row(719, "nodes", 2, "3.0.0")
            .tips(&["nondeterministic_output"])
            .docs(
                "Describes the nodes, one a line.",
                "O(N), N being the number of nodes",
                "",
            )
            .session(&reporting(nodes)),
        cluster_row(720, "replicas", 3, "5.0.0")
            .flags(&[ADMIN])
            .tips(&["nondeterministic_output"])
            .docs(
                "Describes the followers of a node.",
                "O(N), N being the number of nodes",
                "node-id",
            )
            .facts(&UNAUDITED)
            .session(&in_place(replicas)),
        setup_row(721, "replicate", 3, "3.0.0")
            .docs("Makes a node the replica of another.", "O(1)", "node-id")
            .refused(
                "every node replicates the whole log of its cluster; there is nothing \
                     to assign",
            ),
        subcommand(722, "cluster", "reset", -2)
            .in_group(Group::Cluster, "3.0.0")
            .flags(&[ADMIN, NOSCRIPT, STALE])
            .docs("Makes a node forget its cluster.", "O(1)", "[HARD | SOFT]")
            .refused(
                "a node belongs to its cluster for good; start another with an empty \
                     data directory",
            ),
        setup_row(723, "saveconfig", 2, "3.0.0")
            .docs("Writes the cluster's table to disk.", "O(1)", "")
            .refused("the configuration is in the log and in the data directory already"),
        setup_row(724, "set-config-epoch", 3, "3.0.0")
            .docs(
                "Sets the configuration epoch of a node.",
                "O(1)",
                "config-epoch",
            )
            .refused("terms of the consensus take the place of epochs; see CLUSTER INFO"),
        setup_row(725, "setslot", -4, "3.0.0")
            .docs(
                "Moves a hash slot between nodes.",
                "O(1)",
                "slot <IMPORTING node-id | MIGRATING node-id | NODE node-id | STABLE>",
            )
            .refused(MOVES_SLOTS),
        cluster_row(726, "shards", 2, "7.0.0")
            .tips(&["nondeterministic_output"])
            .docs(
                "Describes the shards, their slots and their nodes.",
                "O(N), N being the number of nodes",
                "",
            )
            .session(&reporting(shards)),
        cluster_row(727, "slaves", 3, "3.0.0")
            .flags(&[ADMIN])
            .tips(&["nondeterministic_output"])
            .deprecated("5.0.0", "CLUSTER REPLICAS")
            .docs(
                "Describes the followers of a node.",
                "O(N), N being the number of nodes",
                "node-id",
            )
            .facts(&UNAUDITED)
            .session(&in_place(replicas)),
        cluster_row(728, "slots", 2, "3.0.0")
            .tips(&["nondeterministic_output"])
            .deprecated("7.0.0", "CLUSTER SHARDS")
            .docs(
                "Lists which nodes serve which hash slots.",
                "O(N), N being the number of nodes",
                "",
            )
            .session(&reporting(slots)),
    ]),
    command(729, "readonly", 1)
        .in_group(Group::Cluster, "3.0.0")
        .flags(&[LOADING, STALE, FAST])
        .categories(&[category::CONNECTION])
        .docs(
            "Allows reads on this connection from a follower, which every node \
             serves anyway.",
            "O(1)",
            "",
        )
        .session(&in_place(readonly)),
    command(730, "readwrite", 1)
        .in_group(Group::Cluster, "3.0.0")
        .flags(&[LOADING, STALE, FAST])
        .categories(&[category::CONNECTION])
        .docs("Ends READONLY.", "O(1)", "")
        .session(&in_place(readwrite)),
    command(731, "asking", 1)
        .in_group(Group::Cluster, "3.0.0")
        .flags(&[FAST])
        .categories(&[category::CONNECTION])
        .docs(
            "Lets the next command use a hash slot that is being imported.",
            "O(1)",
            "",
        )
        .session(&reporting(|_, _, _, out| out.ok())),
];

/// `READONLY`: affects only PUBSUB. The node's role counts as of now, because only a node that
/// stops redirects within its shard. So a cluster client keeps its map when the leader changes.
fn readonly(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    node.connection(client).is_replica_connection = slot_owner(node) != node.gateway.config.node;
    out.ok();
}

/// `READWRITE`
fn readwrite(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    node.connection(client).is_replica_connection = false;
    out.ok();
}

/// `CLUSTER INFO`
fn info(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let shards = topology::of(node, client).unwrap_or_default();
    let slots = if shards.is_empty() { 0 } else { kv::SLOT_COUNT };
    let slots_ok = match node.group.consensus().leader {
        None => 0,
        Some(_) if !node.group.serves(node.gateway.config.node) => 0,
        Some(_) if answers_for_cluster(node, client) => served_slot_count(node).min(slots),
        Some(_) => slots,
    };
    let state = match slots_ok {
        kv::SLOT_COUNT => "ok",
        _ => "fail",
    };
    let epoch_max = shards.iter().map(|it| it.epoch).max().unwrap_or(0);
    let own = shards.iter().find(|it| it.is_own());
    let lines = format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{slots}\r\ncluster_slots_ok:{slots_ok}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:{}\r\ncluster_known_nodes:{}\r\n\
         cluster_size:{}\r\ncluster_current_epoch:{epoch_max}\r\ncluster_my_epoch:{}\r\n\
         total_cluster_links_buffer_limit_exceeded:0\r\n",
        slots - slots_ok,
        shards.iter().map(|it| it.nodes.len()).sum::<usize>(),
        shards.iter().filter(|it| !it.ranges.is_empty()).count(),
        own.map_or(epoch_max, |it| it.epoch),
    );
    text(out, lines.as_bytes());
}

/// Counts the slots of the shards that are open and send reports.
fn served_slot_count(node: &Node) -> u16 {
    let (state, overview) = (node.group.store().shards(), node.gateway.shards_overview());
    let is_heard = |number: ShardId| {
        let mut views = overview.iter().flat_map(|it| &it.shards);
        Some(number) == state.number() || views.any(|it| it.number == number && it.is_heard())
    };
    let serves =
        |number| is_heard(number) && state.roster().status(number) != Some(Status::Pending);
    let ranges = state.map().ranges().into_iter();
    let served = ranges.filter(|(_, owner)| serves(*owner));
    served.map(|(range, _)| range.count()).sum()
}

/// `CLUSTER NODES`
fn nodes(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let shards = match topology::of(node, client) {
        Ok(shards) => shards,
        Err(error) => return out.error(error),
    };
    let mut lines = String::new();
    for shard in &shards {
        lines.extend(shard.nodes.iter().map(|it| node_line(shard, it) + "\n"));
    }
    text(out, lines.as_bytes());
}

/// `<id> <ip:port@peer-port> <flags> <master> <ping-sent> <pong-received> <epoch> <link> <slots>`
fn node_line(shard: &Shard<'_>, node: &Listed<'_>) -> String {
    let is_master = shard.is_master(node);
    let flags = [
        node.is_myself.then_some("myself"),
        Some(if is_master { "master" } else { "slave" }),
        (!node.is_reachable).then_some("fail?"),
        node.host.is_empty().then_some("noaddr"),
    ];
    let ranges = shard.ranges.iter().filter(|_| is_master);
    format!(
        "{} {}:{}@{} {} {} 0 0 {} {}{}",
        node.name,
        node.host,
        node.port,
        node.peer_port,
        Vec::from_iter(flags.into_iter().flatten()).join(","),
        if is_master { "-" } else { &shard.master },
        shard.epoch,
        match node.is_reachable {
            true => "connected",
            false => "disconnected",
        },
        String::from_iter(ranges.map(|range| format!(" {range}"))),
    )
}

/// `CLUSTER SLOTS`: the ranges in ascending order, each with its master and the replicas that can be reached.
fn slots(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let shards = match topology::of(node, client) {
        Ok(shards) => shards,
        Err(error) => return out.error(error),
    };
    let mut ranges: Vec<(SlotRange, &Shard<'_>)> = Vec::new();
    for shard in &shards {
        ranges.extend(shard.ranges.iter().map(|range| (*range, shard)));
    }
    ranges.sort_by_key(|(range, _)| *range);
    out.array(ranges.len());
    for (range, shard) in ranges {
        let mut shown = shard.master_first();
        shown.retain(|it| shard.is_master(it) || (it.is_reachable && !it.host.is_empty()));
        out.array(2 + shown.len());
        out.integer(range.first().into());
        out.integer(range.last().into());
        for listed in shown {
            out.array(4);
            out.bulk(listed.host.as_bytes());
            out.integer(listed.port.into());
            out.bulk(listed.name.as_bytes());
            out.map(0);
        }
    }
}

/// `CLUSTER SHARDS`
fn shards(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let shards = match topology::of(node, client) {
        Ok(shards) => shards,
        Err(error) => return out.error(error),
    };
    out.array(shards.len());
    for shard in &shards {
        out.map(2);
        key(out, "slots");
        out.array(2 * shard.ranges.len());
        for range in &shard.ranges {
            out.integer(range.first().into());
            out.integer(range.last().into());
        }
        key(out, "nodes");
        out.array(shard.nodes.len());
        for listed in shard.master_first() {
            let role = match shard.is_master(listed) {
                true => "master",
                false => "replica",
            };
            let health = match listed.is_reachable {
                true => "online",
                false => "fail",
            };
            out.map(7);
            text_field(out, "id", &listed.name);
            integer_field(out, "port", listed.port);
            text_field(out, "ip", listed.host);
            text_field(out, "endpoint", listed.host);
            text_field(out, "role", role);
            integer_field(out, "replication-offset", listed.offset as i64);
            text_field(out, "health", health);
        }
    }
}

/// `CLUSTER MYID`
fn myid(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.bulk(topology::member_name(node, node.gateway.config.node).as_bytes());
}

/// `CLUSTER MYSHARDID`
fn myshardid(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.bulk(topology::own_shard_name(node).as_bytes());
}

/// `CLUSTER REPLICAS node-id`: their lines of CLUSTER NODES.
fn replicas(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let shards = match topology::of(node, client) {
        Ok(shards) => shards,
        Err(error) => return out.error(error),
    };
    let has_node = |shard: &&Shard<'_>| shard.nodes.iter().any(|it| it.name.as_bytes() == args[2]);
    match shards.iter().find(has_node) {
        None => error_about(out, "ERR Unknown node ", args[2], ""),
        Some(shard) if shard.master.as_bytes() != args[2] => {
            out.error("ERR The specified node is not a master");
        }
        Some(shard) => {
            let replicas = shard.nodes.iter().filter(|it| !shard.is_master(it));
            bulks(out, replicas.map(|replica| node_line(shard, replica)));
        }
    }
}

/// `CLUSTER LINKS`: both directions for each connected peer, since Redis's tools expect pairs. The
/// queued bytes stand for both the used and the allocated send buffer.
fn links(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let linked: Vec<NodeId> = peers(node)
        .filter(|(_, member)| member.connected)
        .map(|(id, _)| id)
        .collect();
    out.array(2 * linked.len());
    for id in linked {
        let name = topology::member_name(node, id);
        let link = node.gateway.link(id);
        for (direction, queued_bytes) in [("to", link.queued_bytes), ("from", 0)] {
            out.map(6);
            text_field(out, "direction", direction);
            text_field(out, "node", &name);
            integer_field(out, "create-time", link.created_ms as i64);
            text_field(out, "events", b"rw");
            for field in ["send-buffer-allocated", "send-buffer-used"] {
                integer_field(out, field, queued_bytes as i64);
            }
        }
    }
}

/// `CLUSTER KEYSLOT key`
fn keyslot(_node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    out.integer(i64::from(kv::key_slot(args[2])));
}
