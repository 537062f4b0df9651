//! Answers the requests of [other nodes](super::other_nodes), and collects their answers.

use group::entry::command::Reader;
use group::{AskSubscribers, PeerMessage, Subscribers};
use raft::NodeId;

use crate::commands::prelude::*;
use crate::session::blocked::{Awaited, Blocked};

use super::other_nodes::MESSAGE_BYTES_MAX;
use super::{client_kill, client_list, subscriber_counts};

/// Continues a client's request if all connected nodes have answered, or if it is overdue.
pub(crate) fn poll(node: &mut Node, client: ClientId, is_overdue: bool) {
    let (gateway, members) = (&mut *node.gateway, node.group.members());
    let is_connected = |peer: &NodeId| members.get(peer).is_some_and(|it| it.connected);
    if let Some(Awaited::Nodes(inquiry)) = gateway.awaited(client)
        && (is_overdue || !inquiry.unanswered.iter().any(is_connected))
        && let Some(Blocked::Deferred(request, Awaited::Nodes(inquiry))) =
            gateway.blocked.release(&mut gateway.sessions, client)
    {
        match request.spec.name {
            "list" => client_list::finish(node, *request, &inquiry),
            "kill" => client_kill::finish(node, *request, &inquiry),
            _ => subscriber_counts::finish(node, *request, &inquiry),
        }
    }
}

impl Node<'_> {
    /// Answers another node's request.
    pub fn on_ask_subscribers(&mut self, from: NodeId, ask: &AskSubscribers) {
        let Ok(command) = Reader::new(&ask.command).command() else {
            return;
        };
        let args = &command.args[..];
        let spec = COMMANDS.by_id(command.id);
        let spec = spec.filter(|spec| spec.accepts_argument_count(args.len()));
        let answer = match spec.map(|spec| (spec.container, spec.name)) {
            Some(("client", "list")) => client_list::answer_peer(self, args),
            Some(("client", "kill")) => client_kill::answer_peer(self, args),
            Some(("pubsub", _)) => subscriber_counts::answer_peer(self, args),
            _ => return,
        };
        let answer = Subscribers {
            id: ask.id,
            counts: (answer.len() <= MESSAGE_BYTES_MAX).then(|| answer.into()),
        };
        self.gateway
            .send_to_peer(from, PeerMessage::Subscribers(answer));
    }

    /// Adds another node's answer to the requests that wait for it.
    pub fn on_subscribers(&mut self, from: NodeId, answer: &Subscribers) {
        for client in self.gateway.blocked.polled().clone() {
            if let Some(Awaited::Nodes(inquiry)) = self.gateway.awaited(client)
                && inquiry.id == answer.id
                && inquiry.unanswered.remove(&from)
            {
                inquiry.answers.insert(from, answer.counts.clone());
            }
        }
    }
}
