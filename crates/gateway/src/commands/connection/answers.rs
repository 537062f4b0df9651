//! Answers the requests of [other nodes](super::other_nodes), and collects their answers.

use bytes::Bytes;
use group::entry::command::Reader;
use group::{AskSubscribers, PeerMessage, Subscribers};
use raft::NodeId;

use crate::commands::prelude::*;
use crate::connection::blocked::{Awaited, Blocked, Peer};

use super::{client_kill, client_list, client_pause, other_nodes, subscriber_counts};

/// Continues a client's request if all connected nodes have answered, or if it is overdue.
pub(crate) fn poll(node: &mut Node, client: ClientId, is_overdue: bool) {
    let (gateway, members) = (&mut *node.gateway, node.group.members());
    // A slow standby delays no report. But its clients must be ended or paused like all others.
    let blocked = (gateway.connections.find(client)).and_then(|it| it.wait.blocked.as_ref());
    let awaits_standbys = matches!(blocked, Some(Blocked::Deferred(it, _))
        if matches!(it.spec.name, "kill" | "pause" | "unpause"));
    let may_answer = |peer: &Peer| match peer {
        Peer::Member(id) => {
            members.get(id).is_some_and(|it| it.connected)
                && (awaits_standbys || node.group.is_listed(*id))
        }
        Peer::Far(..) => true,
    };
    let now_us = gateway.now.mono_us;
    let Some(Awaited::Nodes(inquiry)) = gateway.awaited(client) else {
        return;
    };
    if is_overdue || !inquiry.unanswered.missing().any(may_answer) {
        return finish(node, client);
    }
    let mut due = Vec::new();
    inquiry.unanswered.ask(now_us, |peer, _| due.push(*peer));
    if inquiry.spans_shards && !due.is_empty() {
        let ask = inquiry.ask.clone();
        (gateway.sharded.all_shards).inquire(node.group, gateway.now, &ask, &due);
    }
}

fn finish(node: &mut Node, client: ClientId) {
    let gateway = &mut *node.gateway;
    if let Some(Blocked::Deferred(request, Awaited::Nodes(inquiry))) =
        gateway.blocked.release(&mut gateway.connections, client)
    {
        match request.spec.name {
            "list" => client_list::finish(node, *request, &inquiry),
            "kill" => client_kill::finish(node, *request, &inquiry),
            "pause" | "unpause" => client_pause::finish(node, *request, &inquiry),
            _ => subscriber_counts::finish(node, *request, &inquiry),
        }
    }
}

impl Node<'_> {
    /// Answers the request of another node of this shard.
    pub fn on_ask_subscribers(&mut self, from: NodeId, ask: &AskSubscribers) {
        if let Some(answer) = self.answer_inquiry(ask) {
            self.gateway
                .errands
                .messages
                .push((from, PeerMessage::Subscribers(answer)));
        }
    }

    /// Takes the answer of another node of this shard.
    pub fn on_subscribers(&mut self, from: NodeId, answer: &Subscribers) {
        self.take_inquiry_answer(Peer::Member(from), answer);
    }

    /// Returns `None` if the request is malformed.
    pub(crate) fn answer_inquiry(&mut self, ask: &AskSubscribers) -> Option<Subscribers> {
        let command = Reader::new(&ask.command).command().ok()?;
        let args = &command.args[..];
        let spec = COMMANDS.by_id(command.id);
        let spec = spec.filter(|spec| spec.accepts_argument_count(args.len()))?;
        let answer = match (spec.container, spec.name) {
            ("client", "list") => client_list::answer_peer(self, args),
            ("client", "kill") => client_kill::answer_peer(self, args),
            ("client", "pause" | "unpause") => client_pause::answer_peer(self, args)?,
            ("pubsub", _) => subscriber_counts::answer_peer(self, args),
            _ => return None,
        };
        let fits = answer.len() <= other_nodes::bytes_max(self);
        Some(Subscribers {
            id: ask.id,
            counts: fits.then(|| Bytes::from(answer)),
        })
    }

    /// Adds another node's answer to the requests that wait for it.
    pub(crate) fn take_inquiry_answer(&mut self, from: Peer, answer: &Subscribers) {
        for client in self.gateway.blocked.polled().clone() {
            if let Some(Awaited::Nodes(inquiry)) = self.gateway.awaited(client)
                && inquiry.ask.id == answer.id
                && inquiry.unanswered.remove(&from)
            {
                inquiry.answers.insert(from, answer.counts.clone());
            }
        }
    }
}
