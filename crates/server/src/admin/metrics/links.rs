//! Metrics of the links to other shards. They are sums, so a node's series do not grow with the cluster.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;

use super::Kind;
use crate::peer::LinkStatistics;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, links: &LinkStatistics) -> fmt::Result {
    families! { encoder,
        /// Links with nodes of other shards: dialled and up, dialled and failing, or accepted
        Gauge shard_links[state]:
            [("up", links.up), ("failing", links.failing), ("accepted", links.accepted)],
    }
    figures! { encoder,
        /// Bytes queued for other shards
        Gauge shard_link_queue_bytes: links.queued_bytes,
        /// Failed attempts to dial another shard, and dialled links that broke
        Counter shard_link_failures: links.failures,
        /// Messages handed to a connection to another shard
        Counter shard_link_messages_sent: links.messages_sent,
        /// Bytes of those messages
        Counter shard_link_sent_bytes: links.sent_bytes,
        /// Messages received from other shards
        Counter shard_link_messages_received: links.messages_received,
        /// Bytes of the received messages
        Counter shard_link_received_bytes: links.received_bytes,
        /// Messages for other shards that were not sent: no connection, or queue full
        Counter shard_link_messages_dropped: links.messages_dropped,
    }
    Ok(())
}
