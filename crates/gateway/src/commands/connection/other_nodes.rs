//! Passes PUBSUB, CLIENT LIST and CLIENT KILL on to the other nodes.
//!
//! Connections are not in the log. The client's node sends the request as a peer message, and the
//! command's own module makes the reply from the answers. The messages are named after PUBSUB.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use group::entry::command::{encoded_length, push_command};
use group::{AskSubscribers, PeerMessage};
use raft::NodeId;

use crate::commands::prelude::*;
use crate::session::blocked::{Awaited, Blocked, Inquiry};

/// A node that has not answered after this time is left out.
const ANSWER_MS_MAX: u64 = 1_000;

/// The largest request or answer. They share a connection with Raft's heartbeats.
pub(super) const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// Returns true if a request is small enough for [`ask`].
pub(super) fn fits(args: &[&[u8]]) -> bool {
    encoded_length(args.iter().copied()) <= MESSAGE_BYTES_MAX
}

/// Sends a request to the connected nodes that `selects` accepts. `own` is this node's answer.
pub(super) fn ask(
    node: &mut Node,
    spec: &CommandSpec,
    args: &[&[u8]],
    own: Vec<u8>,
    selects: impl Fn(NodeId) -> bool,
) -> Inquiry {
    // Older releases would not answer.
    let level_min = if spec.container == "pubsub" { 2 } else { 5 };
    // A random id cannot match a late answer to an earlier incarnation of this node.
    let id = node.gateway.random.next_u64();
    let command = encode(spec, args);
    let mut unanswered = BTreeSet::new();
    for (&peer, member) in node.group.members() {
        let can_answer = member.connected && member.feature_level >= level_min;
        if can_answer && peer != node.gateway.config.node && selects(peer) {
            unanswered.insert(peer);
            let command = command.clone();
            let message = PeerMessage::AskSubscribers(AskSubscribers { id, command });
            node.gateway.send_to_peer(peer, message);
        }
    }
    Inquiry {
        id,
        command,
        own: own.into(),
        answers: BTreeMap::new(),
        unanswered,
    }
}

/// Returns an open inquiry for a new request to share, if at least `count_min` clients wait with the
/// same request. So many clients at once cause few large answers.
pub(super) fn find_shared(node: &Node, request: &Deferred, count_min: usize) -> Option<Inquiry> {
    let command = encode(request.spec, &request.args());
    let clients = node.gateway.blocked.polled().iter();
    let same = clients.filter_map(
        |client| match &node.gateway.sessions.find(*client)?.blocked {
            Some(Blocked::Deferred(_, Awaited::Nodes(it))) if it.command == command => Some(it),
            _ => None,
        },
    );
    same.skip(count_min - 1).last().cloned()
}

/// Lets a request wait for the answers to an inquiry.
pub(super) fn wait(node: &mut Node, request: Deferred, inquiry: Inquiry) {
    let timeout_ms = request.waited_ms(node.gateway.now.mono_us) + ANSWER_MS_MAX;
    node.gateway
        .wait_for(request, Awaited::Nodes(inquiry), Some(timeout_ms * 1000));
}

fn encode(spec: &CommandSpec, args: &[&[u8]]) -> Bytes {
    let mut command = Vec::new();
    push_command(&mut command, spec.id, 0, args.iter().copied());
    command.into()
}
