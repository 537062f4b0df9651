//! Commands that publish messages.

use crate::commands::server_data;
use crate::runtime::facts::UNAUDITED;
use crate::runtime::row::flag::{FAST, LOADING, PUBSUB, STALE};
use crate::runtime::row::{access, command, keys};
use crate::runtime::{Bound, CommandSpec, Group, ShardRule};

/// The rows of this family, numbers 500 to 599.
pub(crate) static ROWS: &[CommandSpec] = &[
    command(506, "publish", 3)
        .in_group(Group::PubSub, "2.0.0")
        .flags(&[PUBSUB, LOADING, STALE, FAST])
        .docs(
            "Sends a message to the subscribers of a channel, on every node.",
            "O(N+M), N being the number of listeners and M of patterns",
            "channel message",
        )
        .bound(Bound::Arguments)
        .shards(ShardRule::Broadcast)
        .facts(&UNAUDITED)
        .writes(server_data::publish),
    command(507, "spublish", 3)
        .in_group(Group::PubSub, "7.0.0")
        .flags(&[PUBSUB, LOADING, STALE, FAST])
        .keys(&[keys(1, 0, 1, access::CHANNEL)])
        .docs(
            "Sends a message to the subscribers of a shard channel, on every node.",
            "O(N), N being the number of listeners",
            "shardchannel message",
        )
        .bound(Bound::Arguments)
        .writes(server_data::spublish),
];
