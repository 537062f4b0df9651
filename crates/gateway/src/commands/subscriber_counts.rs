//! PUBSUB NUMSUB, NUMPAT, CHANNELS and their shard forms, for the whole cluster.
//!
//! Subscriptions are not in the log. The client's node passes the request on to the other nodes
//! and adds up their answers. So subscribing costs nothing extra, and the subscribers of a dead
//! node need no cleanup.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use group::entry::command::{Reader, push_command};
use group::{AskSubscribers, PeerMessage, Subscribers};
use raft::NodeId;
use resp::Encoder;

use crate::node::Node;
use crate::session::blocked::{Awaited, Deferred, Tally};
use crate::watch::pubsub::{PubSub, Topic};

/// A node that has not answered after this time is left out.
const ANSWER_MS_MAX: u64 = 1_000;

/// The largest request or answer. They share a connection with Raft's heartbeats.
const MESSAGE_BYTES_MAX: usize = 8 << 20;

const TOO_LARGE: &str = "ERR the names take more than 8 MiB: ask PUBSUB for fewer channels";

/// The number of subscribers of each channel or pattern.
type Counts = BTreeMap<Vec<u8>, u64>;

/// A parsed PUBSUB request.
pub(crate) enum Query<'a> {
    Subscribers(Topic, &'a [&'a [u8]]),
    Names(Topic, Option<&'a [u8]>),
    PatternCount,
}

impl<'a> Query<'a> {
    pub(crate) fn parse(args: &'a [&'a [u8]]) -> Option<Self> {
        let [_, name, rest @ ..] = args else {
            return None;
        };
        let pattern = rest.first().copied();
        Some(match &name.to_ascii_lowercase()[..] {
            b"numsub" => Query::Subscribers(Topic::Channel, rest),
            b"shardnumsub" => Query::Subscribers(Topic::ShardChannel, rest),
            b"channels" if rest.len() <= 1 => Query::Names(Topic::Channel, pattern),
            b"shardchannels" if rest.len() <= 1 => Query::Names(Topic::ShardChannel, pattern),
            b"numpat" => Query::PatternCount,
            _ => return None,
        })
    }

    /// Counts the subscribers of one node.
    pub(crate) fn count(&self, pubsub: &PubSub) -> Counts {
        let count = |topic, name: &[u8]| (name.to_vec(), pubsub.listener_count(topic, name) as u64);
        match *self {
            Query::Subscribers(topic, names) => {
                names.iter().map(|name| count(topic, name)).collect()
            }
            Query::Names(topic, pattern) => {
                let matches = |name: &&[u8]| pattern.is_none_or(|it| kv::glob::matches(it, name));
                pubsub
                    .names(topic)
                    .filter(matches)
                    .map(|name| count(topic, name))
                    .collect()
            }
            Query::PatternCount => Query::Names(Topic::Pattern, None).count(pubsub),
        }
    }

    pub(crate) fn reply(&self, counts: &Counts, out: &mut Encoder<'_>) {
        match *self {
            Query::Subscribers(_, names) => {
                out.array(2 * names.len());
                for name in names {
                    out.bulk(name);
                    out.integer(counts.get(*name).map_or(0, |count| *count as i64));
                }
            }
            Query::Names(..) => {
                out.array(counts.len());
                counts.keys().for_each(|name| out.bulk(name));
            }
            Query::PatternCount => out.integer(counts.len() as i64),
        }
    }
}

impl Node<'_> {
    /// Passes a valid PUBSUB request on to the other nodes.
    pub(crate) fn count_subscribers(&mut self, request: Deferred) {
        let args = request.args();
        let mut command = Vec::new();
        push_command(&mut command, request.spec.id, 0, args.iter().copied());
        let query = Query::parse(&args).filter(|_| command.len() <= MESSAGE_BYTES_MAX);
        let counts = query.map(|query| query.count(&self.gateway.watchers.pubsub));
        // A random id cannot match a late answer to an earlier incarnation of this node.
        let id = self.gateway.random.next_u64();
        let ask = AskSubscribers {
            id,
            command: command.into(),
        };
        let mut unanswered = BTreeSet::new();
        for (&peer, member) in self.group.members() {
            // Nodes that know only feature level 1 do not know the message.
            let can_answer = member.connected && member.feature_level >= 2;
            if counts.is_some() && can_answer && peer != self.gateway.config.node {
                unanswered.insert(peer);
                self.gateway
                    .send_to_peer(peer, PeerMessage::AskSubscribers(ask.clone()));
            }
        }
        let awaited = Awaited::Subscribers(Tally {
            id,
            counts,
            unanswered,
        });
        self.gateway
            .wait_for(request, awaited, Some(ANSWER_MS_MAX * 1000));
    }

    /// Answers another node's request.
    pub fn on_ask_subscribers(&mut self, from: NodeId, ask: &AskSubscribers) {
        if let Ok(command) = Reader::new(&ask.command).command()
            && let Some(query) = Query::parse(&command.args)
        {
            let counts = encode(&query.count(&self.gateway.watchers.pubsub));
            let answer = Subscribers { id: ask.id, counts };
            self.gateway
                .send_to_peer(from, PeerMessage::Subscribers(answer));
        }
    }

    /// Adds another node's answer to its request.
    pub fn on_subscribers(&mut self, from: NodeId, answer: &Subscribers) {
        for client in self.gateway.blocked.polled().clone() {
            if let Some(Awaited::Subscribers(tally)) = self.gateway.awaited(client)
                && tally.id == answer.id
                && tally.unanswered.remove(&from)
            {
                let both = tally.counts.take().zip(answer.counts.as_deref());
                tally.counts = both.and_then(|(sum, encoded)| add_encoded(sum, encoded));
            }
        }
    }
}

/// Writes the reply if all connected nodes have answered, or if it is overdue.
pub(super) fn poll(
    node: &Node,
    request: &Deferred,
    tally: &Tally,
    is_overdue: bool,
    out: &mut Encoder<'_>,
) {
    let is_connected = |peer| {
        node.group
            .members()
            .get(peer)
            .is_some_and(|it| it.connected)
    };
    if is_overdue || !tally.unanswered.iter().any(is_connected) {
        match Query::parse(&request.args()).zip(tally.counts.as_ref()) {
            Some((query, counts)) => query.reply(counts, out),
            None => out.error(TOO_LARGE),
        }
    }
}

/// Encodes [`Subscribers::counts`].
fn encode(counts: &Counts) -> Option<Bytes> {
    let mut bytes = Vec::new();
    for (name, count) in counts {
        if bytes.len() + name.len() > MESSAGE_BYTES_MAX {
            return None;
        }
        bytes.extend((*count as u32).to_le_bytes());
        bytes.extend((name.len() as u32).to_le_bytes());
        bytes.extend(name);
    }
    Some(bytes.into())
}

fn add_encoded(mut sum: Counts, mut encoded: &[u8]) -> Option<Counts> {
    while let Some((count, rest)) = encoded.split_first_chunk() {
        let (length, rest) = rest.split_first_chunk()?;
        let (name, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        *sum.entry(name.to_vec()).or_default() += u64::from(u32::from_le_bytes(*count));
        encoded = rest;
    }
    Some(sum)
}
