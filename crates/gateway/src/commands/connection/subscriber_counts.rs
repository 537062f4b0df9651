//! PUBSUB NUMSUB, NUMPAT, CHANNELS and their shard forms, for the whole cluster.
//!
//! The client's node asks the [other nodes](super::other_nodes), and adds up their answers. So these
//! commands need no log, and never count the subscribers of a dead node.

use std::collections::BTreeMap;

use resp::Encoder;

use crate::commands::reply::bulks;
use crate::connection::blocked::{Deferred, Inquiry};
use crate::node::Node;
use crate::watch::pubsub::{PubSub, Topic};

use super::other_nodes;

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
            Query::Names(..) => bulks(out, counts.keys()),
            Query::PatternCount => out.integer(counts.len() as i64),
        }
    }
}

/// Passes a valid PUBSUB request on to the other nodes.
pub(super) fn begin(node: &mut Node, request: Deferred) {
    let args = request.args();
    if !other_nodes::fits(node, &args) {
        return node.gateway.answer(request, |out| out.error(TOO_LARGE));
    }
    let own = answer_peer(node, &args);
    let inquiry = other_nodes::ask(node, &request, &args, own, |_| true);
    other_nodes::wait(node, request, inquiry);
}

/// Encodes this node's counts, in the format of [`group::Subscribers::counts`].
pub(super) fn answer_peer(node: &Node, args: &[&[u8]]) -> Vec<u8> {
    let counts = Query::parse(args).map(|query| query.count(&node.gateway.watchers.pubsub));
    let mut bytes = Vec::new();
    for (name, count) in counts.unwrap_or_default() {
        bytes.extend((count as u32).to_le_bytes());
        bytes.extend((name.len() as u32).to_le_bytes());
        bytes.extend(name);
    }
    bytes
}

/// Replies with the sum of all answers.
pub(super) fn finish(node: &mut Node, request: Deferred, inquiry: &Inquiry) {
    let mut sum = add_encoded(Counts::new(), &inquiry.own);
    for answer in inquiry.answers.values() {
        let both = sum.zip(answer.as_deref());
        sum = both.and_then(|(sum, encoded)| add_encoded(sum, encoded));
    }
    node.gateway
        .answer_with_args(request, |args, out| match Query::parse(args).zip(sum) {
            Some((query, counts)) => query.reply(&counts, out),
            None => out.error(TOO_LARGE),
        });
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
