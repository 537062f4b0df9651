//! Passes PUBSUB, and CLIENT LIST, KILL, PAUSE and UNPAUSE on to the other nodes.
//!
//! Connections are not in the log. The client's node sends the request as a peer message, and the
//! command's own module makes the reply from the answers. The messages are named after PUBSUB.
//!
//! The CLIENT commands also go to the nodes of [other shards](crate::sharded::all_shards). The relay cannot take
//! them, because they depend on the calling connection, and one address must be unique among all shards.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use group::entry::command::{encoded_length, push_command};
use group::{AskSubscribers, PeerMessage};
use kv::ShardRule;
use raft::NodeId;

use crate::commands::answers_for_cluster;
use crate::commands::prelude::*;
use crate::connection::blocked::{Awaited, Blocked, Inquiry, Peer};
use crate::connection::ids::IdRange;
use crate::round::Round;
use crate::sharded::all_shards;

/// The largest request or answer. They share a connection with Raft's heartbeats.
const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// The reply to a command for all nodes that has run in a transaction.
pub(super) const ONLY_HERE: &str = "ERR a transaction cannot wait for the other nodes, so the command has taken \
    effect only at this node; send it alone, or add LOCAL";

/// Returns true if a client's request concerns more than this node.
pub(super) fn exist(node: &Node, client: ClientId) -> bool {
    let own = node.gateway.config.node;
    node.group.members().keys().any(|it| *it != own) || answers_for_cluster(node, client)
}

/// Returns the size of the largest request or answer that this node may send.
pub(super) fn bytes_max(node: &Node) -> usize {
    match node.group.store().shards().is_sharded() {
        true => MESSAGE_BYTES_MAX.min(all_shards::bytes_max(node.group)),
        false => MESSAGE_BYTES_MAX,
    }
}

/// Returns true if a request is small enough for [`ask`].
pub(super) fn fits(node: &Node, args: &[&[u8]]) -> bool {
    encoded_length(args.iter().copied()) <= bytes_max(node)
}

/// Sends `args` to the connected nodes whose client ids `selects` accepts. `own` is this node's answer.
pub(super) fn ask(
    node: &mut Node,
    request: &Deferred,
    args: &[&[u8]],
    own: Vec<u8>,
    selects: impl Fn(IdRange) -> bool,
) -> Inquiry {
    let spec = request.spec;
    // A node of an older release would not answer a pause.
    let level_min = match spec.name {
        "pause" | "unpause" => levels::CLUSTER_PAUSE,
        _ => 0,
    };
    // A random id cannot match a late answer to an earlier incarnation of this node.
    let id = node.gateway.random.next_u64();
    let (command, spans_shards) = (encode(spec, args), spans_shards(node, request));
    let own_shard = node.gateway.connections.shard();
    let (mut asked, ask) = (Vec::new(), AskSubscribers { id, command });
    let mut unreached = BTreeSet::new();
    for (&peer, member) in node.group.members() {
        let can_answer = member.connected && member.feature_level >= level_min;
        let is_selected = selects(IdRange::new(own_shard, peer));
        match can_answer {
            _ if peer == node.gateway.config.node || !is_selected => {}
            true => asked.push(Peer::Member(peer)),
            false => _ = unreached.insert(Peer::Member(peer)),
        }
    }
    if spans_shards {
        let far = all_shards::other_nodes(node.group.store().shards());
        let far = far.map(|(shard, member)| (shard, NodeId(member.id)));
        let far = far.filter(|&(shard, peer)| selects(IdRange::new(Some(shard), peer)));
        asked.extend(far.map(|(shard, peer)| Peer::Far(shard, peer)));
        (node.gateway.sharded.all_shards).inquire(node.group, node.gateway.now, &ask, &asked);
        let state = node.group.store().shards();
        let others = (state.roster().shards()).filter(|it| Some(it.0) != state.number());
        for (number, shard) in others {
            let ids = shard.contact.members.iter().map(|it| NodeId(it.id));
            let ids = ids.filter(|id| selects(IdRange::new(Some(number), *id)));
            let peers = ids.map(|id| Peer::Far(number, id));
            unreached.extend(peers.filter(|it| !asked.contains(it)));
        }
    }
    let mut unanswered = Round::default();
    unanswered.add(asked, 0);
    unanswered.ask(node.gateway.now.mono_us, |peer, _| {
        if let Peer::Member(peer) = *peer {
            (node.gateway.errands.messages).push((peer, PeerMessage::AskSubscribers(ask.clone())));
        }
    });
    Inquiry {
        ask,
        spans_shards,
        own: own.into(),
        answers: BTreeMap::new(),
        unanswered,
        unreached,
    }
}

/// Returns an open inquiry for a new request to share, if at least `count_min` clients wait with the
/// same request. So many clients at once cause few large answers.
pub(super) fn find_shared(node: &Node, request: &Deferred, count_min: usize) -> Option<Inquiry> {
    let command = encode(request.spec, &request.args());
    let spans_shards = spans_shards(node, request);
    let is_same = |it: &Inquiry| it.ask.command == command && it.spans_shards == spans_shards;
    let clients = node.gateway.blocked.polled().iter();
    let same =
        clients.filter_map(
            |client| match &node.gateway.connections.find(*client)?.wait.blocked {
                Some(Blocked::Deferred(_, Awaited::Nodes(it))) if is_same(it) => Some(it),
                _ => None,
            },
        );
    same.skip(count_min - 1).last().cloned()
}

/// Lets a request wait for the answers to an inquiry.
pub(super) fn wait(node: &mut Node, request: Deferred, inquiry: Inquiry) {
    let timeout_us = request.waited_ms(node.gateway.now.mono_us) * 1000 + Inquiry::ANSWER_US_MAX;
    node.gateway
        .wait_for(request, Awaited::Nodes(inquiry), Some(timeout_us));
}

/// Returns true if a request goes to the other shards too.
fn spans_shards(node: &Node, request: &Deferred) -> bool {
    request.spec.shard_rule == ShardRule::Clients && answers_for_cluster(node, request.client)
}

fn encode(spec: &CommandSpec, args: &[&[u8]]) -> Bytes {
    let mut command = Vec::new();
    push_command(&mut command, spec.id, 0, args.iter().copied());
    command.into()
}
