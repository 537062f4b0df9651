//! The subscription commands and PUBSUB. PUBLISH and SPUBLISH are writes, and are in `kv`.

use std::collections::BTreeMap;

use kv::row::{access, keys};

use crate::commands::prelude::*;
use crate::watch::pubsub::{Topic, confirm, count_of, names_of};

use super::subscriber_counts::{self, Query};

/// Begins the row of a command of this file.
const fn row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    command(id, name, arity)
        .in_group(Group::PubSub, since)
        .flags(&[PUBSUB, NOSCRIPT, LOADING, STALE])
}

/// Begins the row of a subcommand of PUBSUB.
const fn pubsub_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "pubsub", name, arity)
        .in_group(Group::PubSub, since)
        .flags(&[PUBSUB, LOADING, STALE])
}

pub(crate) static ROWS: &[CommandSpec] = &[
    row(500, "subscribe", -2, "2.0.0")
        .docs(
            "Subscribes to channels.",
            "O(N), N being the number of channels",
            "channel [channel ...]",
        )
        .session(&push(read_alone(subscribe))),
    row(501, "unsubscribe", -1, "2.0.0")
        .docs(
            "Unsubscribes from channels.",
            "O(N), N being the number of channels",
            "[channel [channel ...]]",
        )
        .session(&push(alone(unsubscribe))),
    row(502, "psubscribe", -2, "2.0.0")
        .docs(
            "Subscribes to the channels that match patterns.",
            "O(N), N being the number of patterns",
            "pattern [pattern ...]",
        )
        .session(&push(read_alone(psubscribe))),
    row(503, "punsubscribe", -1, "2.0.0")
        .docs(
            "Unsubscribes from the channels that match patterns.",
            "O(N), N being the number of patterns",
            "[pattern [pattern ...]]",
        )
        .session(&push(alone(punsubscribe))),
    row(504, "ssubscribe", -2, "7.0.0")
        .keys(&[keys(1, -1, 1, access::CHANNEL)])
        .docs(
            "Subscribes to shard channels.",
            "O(N), N being the number of channels",
            "shardchannel [shardchannel ...]",
        )
        .shards(kv::ShardRule::ShardChannels)
        .session(&push(read_alone(ssubscribe))),
    row(505, "sunsubscribe", -1, "7.0.0")
        .keys(&[keys(1, -1, 1, access::CHANNEL)])
        .docs(
            "Unsubscribes from shard channels.",
            "O(N), N being the number of channels",
            "[shardchannel [shardchannel ...]]",
        )
        // A subscription must be able to end wherever it is.
        .shards(kv::ShardRule::Local)
        .session(&push(alone(sunsubscribe))),
    command(508, "pubsub", -2)
        .in_group(Group::PubSub, "2.8.0")
        .docs("Inspects subscriptions.", "Depends on the subcommand", "")
        .subcommands(&[
            pubsub_row(509, "channels", -2, "2.8.0")
                .docs(
                    "Lists the channels that have subscribers.",
                    "O(N), N being the number of channels",
                    "[pattern]",
                )
                .shards(kv::ShardRule::EachUnion)
                .session(&reporting(count_here).deferring(count_everywhere)),
            help_row(510, "pubsub", Group::PubSub, "6.2.0"),
            pubsub_row(511, "numpat", 2, "2.8.0")
                .docs("Counts the subscribed patterns.", "O(1)", "")
                .shards(kv::ShardRule::EachSum)
                .session(&reporting(count_here).deferring(count_everywhere)),
            pubsub_row(512, "numsub", -2, "2.8.0")
                .docs(
                    "Counts the subscribers of channels.",
                    "O(N), N being the number of channels asked for",
                    "[channel [channel ...]]",
                )
                .shards(kv::ShardRule::EachSum)
                .session(&reporting(count_here).deferring(count_everywhere)),
            pubsub_row(513, "shardchannels", -2, "7.0.0")
                .docs(
                    "Lists the shard channels that have subscribers.",
                    "O(N), N being the number of channels",
                    "[pattern]",
                )
                .shards(kv::ShardRule::EachUnion)
                .session(&reporting(count_here).deferring(count_everywhere)),
            pubsub_row(514, "shardnumsub", -2, "7.0.0")
                .docs(
                    "Counts the subscribers of shard channels.",
                    "O(N), N being the number of channels asked for",
                    "[shardchannel [shardchannel ...]]",
                )
                .shards(kv::ShardRule::EachSum)
                .session(&reporting(count_here).deferring(count_everywhere)),
        ]),
];

/// `SUBSCRIBE channel [channel ...]`
fn subscribe(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    add(node, client, Topic::Channel, args, out);
}

/// `PSUBSCRIBE pattern [pattern ...]`
fn psubscribe(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    add(node, client, Topic::Pattern, args, out);
}

/// `SSUBSCRIBE shardchannel [shardchannel ...]`
fn ssubscribe(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    add(node, client, Topic::ShardChannel, args, out);
}

/// `UNSUBSCRIBE [channel [channel ...]]`
fn unsubscribe(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    remove(node, client, Topic::Channel, args, out);
}

/// `PUNSUBSCRIBE [pattern [pattern ...]]`
fn punsubscribe(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    remove(node, client, Topic::Pattern, args, out);
}

/// `SUNSUBSCRIBE [shardchannel [shardchannel ...]]`
fn sunsubscribe(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    remove(node, client, Topic::ShardChannel, args, out);
}

/// The words of the confirmations.
fn confirmations(topic: Topic) -> (&'static [u8], &'static [u8]) {
    match topic {
        Topic::Channel => (b"subscribe", b"unsubscribe"),
        Topic::Pattern => (b"psubscribe", b"punsubscribe"),
        Topic::ShardChannel => (b"ssubscribe", b"sunsubscribe"),
    }
}

fn add(node: &mut Node, client: ClientId, topic: Topic, args: &[&[u8]], out: &mut Encoder<'_>) {
    let pubsub = &mut node.gateway.watchers.pubsub;
    let Some(connection) = node.gateway.connections.find_mut(client) else {
        return;
    };
    pubsub
        .reported
        .hold(client, connection, node.gateway.now.mono_us);
    pubsub.mark_change(client, connection, out);
    for name in &args[1..] {
        let count = pubsub.subscribe(topic, client, connection, name);
        confirm(out, confirmations(topic).0, Some(name), count);
    }
}

/// Ends the named subscriptions, or all of the kind, and confirms each. Without any, the
/// confirmation has no name.
fn remove(node: &mut Node, client: ClientId, topic: Topic, args: &[&[u8]], out: &mut Encoder<'_>) {
    let pubsub = &mut node.gateway.watchers.pubsub;
    let Some(connection) = node.gateway.connections.find_mut(client) else {
        return;
    };
    pubsub
        .reported
        .hold(client, connection, node.gateway.now.mono_us);
    pubsub.mark_change(client, connection, out);
    let word = confirmations(topic).1;
    if args.len() > 1 {
        for name in &args[1..] {
            let count = pubsub.unsubscribe(topic, client, connection, name);
            confirm(out, word, Some(name), count);
        }
        return;
    }
    let names = names_of(connection, topic).clone();
    if names.is_empty() {
        return confirm(out, word, None, count_of(connection, topic));
    }
    for name in names {
        let count = pubsub.unsubscribe(topic, client, connection, &name);
        confirm(out, word, Some(&name), count);
    }
}

/// `PUBSUB NUMSUB`, `NUMPAT`, `CHANNELS` and their shard forms. A cluster client that asks replicas
/// also asks the primary, which answers for all nodes. So its replica connections see nobody.
fn count_everywhere(node: &mut Node, request: Deferred) {
    let is_valid = Query::parse(&request.args()).is_some();
    if is_valid && !node.connection(request.client).is_replica_connection {
        return subscriber_counts::begin(node, request);
    }
    node.gateway
        .answer_with_args(request, |args, out| match Query::parse(args) {
            Some(query) => query.reply(&BTreeMap::new(), out),
            None => wrong_arguments(out, args),
        });
}

/// The same commands in a transaction, which cannot wait for other nodes.
fn count_here(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match Query::parse(args) {
        Some(query) => query.reply(&query.count(&node.gateway.watchers.pubsub), out),
        None => wrong_arguments(out, args),
    }
}
