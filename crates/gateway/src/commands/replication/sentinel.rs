//! The SENTINEL command, which presents every node as a Sentinel that watches the cluster.
//!
//! The master is the leader, as in ROLE and CLUSTER. So all Sentinels agree, the master passes a
//! client's check of its role, and no client is sent to a node that lags or is cut off.
//!
//! A former leader still takes writes. Its clients are told to move if it has handed over or is gone: see
//! [`events`]. [`access`] limits the connections that have logged in only as Sentinel clients.

pub(crate) mod access;
pub(crate) mod events;
pub(crate) mod reports;
pub(crate) mod view;

use raft::NodeId;

use crate::commands::facts::{endpoint, node_name};
use crate::commands::prelude::*;
use crate::node::GroupRequest;

use self::view::{current_master, majority, master_name, serves_clients};

const NO_SUCH_MASTER: &str = "ERR No such master with that name";

/// Clients ask the next Sentinel after an error with this code.
const NO_MASTER: &str = "IDONTKNOW this node knows no leader; ask another node";

const OWN_CLUSTER_ONLY: &str =
    "a node watches only its own cluster; its name is the setting sentinel-master-name";

const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "sentinel", name, arity)
        .in_group(Group::Cluster, since)
        .flags(&[NOSCRIPT, LOADING, STALE, NO_MULTI, ALLOW_BUSY])
        .shards(kv::ShardRule::Local)
        .level(levels::SENTINEL)
}

const EACH_NODE: &str = "O(N), N being the number of nodes";

pub(crate) static ROWS: &[CommandSpec] = &[command(1700, "sentinel", -2)
    .in_group(Group::Cluster, "2.8.4")
    .level(levels::SENTINEL)
    .docs("Answers as a Sentinel.", "Depends on the subcommand", "")
    .subcommands(&[
        row(1701, "ckquorum", 3, "2.8.4")
            .docs("Checks that a majority can be reached.", EACH_NODE, "name")
            .session(&in_place(ckquorum)),
        row(1702, "failover", -3, "2.8.4")
            .flags(&[ADMIN])
            .like(Equivalent::Failover)
            .docs(
                "Hands the leadership to a follower.",
                EACH_NODE,
                "name [COORDINATED]",
            )
            .facts(&audited(AuditKind::Members))
            .session(&deferred(failover)),
        row(1703, "get-master-addr-by-name", 3, "2.8.4")
            .docs("Returns the host and port of the leader.", "O(1)", "name")
            .session(&after_election(master_address)),
        help_row(1704, "sentinel", Group::Cluster, "6.2.0").level(levels::SENTINEL),
        row(1705, "master", 3, "2.8.4")
            .docs("Describes the leader.", EACH_NODE, "name")
            .session(&after_election(master)),
        row(1706, "masters", 2, "2.8.4")
            .docs("Describes the leader, in a list of one.", EACH_NODE, "")
            .session(&after_election(masters)),
        row(1707, "monitor", 6, "2.8.4")
            .docs("Watches a master.", "O(1)", "name ip port quorum")
            .refused(OWN_CLUSTER_ONLY),
        row(1708, "myid", 2, "6.2.0")
            .docs("Returns the id of this node.", "O(1)", "")
            .session(&in_place(myid)),
        row(1709, "remove", 3, "2.8.4")
            .docs("Stops watching a master.", "O(1)", "name")
            .refused(OWN_CLUSTER_ONLY),
        row(1710, "replicas", 3, "5.0.0")
            .docs("Describes the followers.", EACH_NODE, "name")
            .session(&after_election(replicas)),
        row(1711, "reset", 3, "2.8.4")
            .docs("Forgets replicas and Sentinels.", "O(1)", "pattern")
            .refused("the members are in the log; use \"quorate remove-node\""),
        row(1712, "sentinels", 3, "2.8.4")
            .docs("Describes the other nodes as Sentinels.", EACH_NODE, "name")
            .session(&in_place(sentinels)),
        row(1713, "set", -5, "2.8.4")
            .docs(
                "Changes how a master is watched.",
                "O(1)",
                "name option value [option value ...]",
            )
            .refused("the nodes elect their leader by themselves; see election-timeout"),
        row(1714, "slaves", 3, "2.8.0")
            .deprecated("5.0.0", "SENTINEL REPLICAS")
            .docs("Describes the followers.", EACH_NODE, "name")
            .session(&after_election(replicas)),
        row(1715, "get-primary-addr-by-name", 3, "8.0.0")
            .docs("Valkey's name of GET-MASTER-ADDR-BY-NAME.", "O(1)", "name")
            .session(&after_election(master_address)),
        row(1716, "primaries", 2, "8.0.0")
            .docs("Valkey's name of MASTERS.", EACH_NODE, "")
            .session(&after_election(masters)),
        row(1717, "primary", 3, "8.0.0")
            .docs("Valkey's name of MASTER.", EACH_NODE, "name")
            .session(&after_election(master)),
    ])];

/// Returns true if a request names this cluster.
fn is_watched(node: &Node, args: &[&[u8]]) -> bool {
    args[2] == master_name(node).as_bytes()
}

/// `SENTINEL GET-MASTER-ADDR-BY-NAME name`
fn master_address(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if !is_watched(node, args) {
        return out.null_array();
    }
    let Some(master) = current_master(node) else {
        return out.error(NO_MASTER);
    };
    let (host, port) = endpoint(node, client, master);
    out.array(2);
    out.bulk(host.as_bytes());
    out.bulk_i64(i64::from(port));
}

/// `SENTINEL MASTER name`
fn master(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match is_watched(node, args) {
        true => reports::master(node, client).write(out),
        false => out.error(NO_SUCH_MASTER),
    }
}

/// `SENTINEL MASTERS`
fn masters(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    reports::write_all(&[reports::master(node, client)], out);
}

/// `SENTINEL REPLICAS name`
fn replicas(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match is_watched(node, args) {
        true => reports::write_all(&reports::replicas(node, client), out),
        false => out.error(NO_SUCH_MASTER),
    }
}

/// `SENTINEL SENTINELS name`
fn sentinels(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match is_watched(node, args) {
        true => reports::write_all(&reports::sentinels(node, client), out),
        false => out.error(NO_SUCH_MASTER),
    }
}

/// `SENTINEL MYID`
fn myid(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.bulk(node_name(node, node.gateway.config.node).as_bytes());
}

/// `SENTINEL CKQUORUM name`
fn ckquorum(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if !is_watched(node, args) {
        return out.error(NO_SUCH_MASTER);
    }
    let voters = node.group.ids(true);
    let usable = voters.filter(|id| serves_clients(node, *id)).count();
    match usable >= majority(node) {
        true => out.simple(&format!(
            "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
        )),
        false => out.error(format!(
            "NOQUORUM {usable} usable Sentinels. A leader needs {}",
            majority(node)
        )),
    }
}

/// `SENTINEL FAILOVER name [COORDINATED]`. Every transfer is coordinated.
fn failover(node: &mut Node, request: Deferred) {
    let args = request.args();
    let has_valid_options = match args[3..] {
        [] => true,
        [option] => option.eq_ignore_ascii_case(b"coordinated"),
        _ => false,
    };
    let refusal = match successor(node) {
        _ if !is_watched(node, &args) => NO_SUCH_MASTER,
        _ if !has_valid_options => "ERR syntax error",
        None => "NOGOODSLAVE No suitable replica to promote",
        Some(id) => {
            drop(args);
            return node
                .gateway
                .errands
                .requests
                .push(GroupRequest::Failover(id, request));
        }
    };
    node.gateway.answer(request, |out| out.error(refusal));
}

/// Returns the follower with the highest priority, and then the longest log. A follower knows no logs, and prefers itself.
fn successor(node: &Node) -> Option<NodeId> {
    let (own, leader) = (node.gateway.config.node, node.group.consensus().leader);
    let members = node.group.members().iter();
    let voters =
        members.filter(|(id, it)| it.votes && Some(**id) != leader && serves_clients(node, **id));
    let best =
        voters.max_by_key(|(id, it)| (node.group.successor_rank(**id), **id == own, it.matched));
    best.map(|(id, _)| *id)
}
