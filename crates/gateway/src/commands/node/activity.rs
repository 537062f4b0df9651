//! Records of a node's clients, feeds and Redis servers, for the status.
//!
//! The admin port shows them without a login. So they have no name of a feed, a group, a client or a user:
//! a feed's name is a key, and applications put anything into the others.

use group::Group;
use kv::following::{Phase, Source};
use kv::{FeedFigures, Flush};

use crate::attached::ReplicaReport;
use crate::node::{Gateway, Pause};
use crate::record;

record! {
    /// A node's CLIENT PAUSE.
    #[derive(Copy)]
    pub struct PauseReport;
    pub(super) fn of(pause: Pause, now_us: u64);
    /// False if reads wait too.
    "writes_only" pub writes_only: bool = pause.writes_only;
    "left_ms" pub left_ms: u64 = pause.until_us.saturating_sub(now_us) / 1_000;
}

record! {
    /// The clients of a node, beyond their number.
    #[derive(Copy, Default)]
    pub struct ClientsReport;
    fn of(gateway: &Gateway);
    "blocked" pub blocked_count: u64 = gateway.connections.iter().filter(|(_, it)| it.counts_as_blocked()).count() as u64;
    "subscribed" pub subscribed_count: u64 =
        gateway.connections.iter().filter(|(_, it)| it.is_subscribed()).count() as u64;
    /// Bytes of replies that wait for their clients.
    "unread_bytes" pub unread_bytes: u64 = gateway.connections.account.bytes() as u64;
    /// Connections that were refused for lack of room.
    "rejected" pub rejected_count: u64 = gateway.stats.rejected_connections;
    /// The setting `maxclients`.
    "max" pub count_max: u64 = gateway.settings.clients_max as u64;
}

record! {
    /// See [`FeedFigures`].
    #[derive(Copy)]
    pub struct FeedReport;
    pub(super) fn of(group: &Group, feed: &FeedFigures);
    /// `None` without shards.
    "shard" pub shard: Option<u64> = shard_number(group);
    "feed" pub number: u64 = feed.number;
    "db" pub database: u64 = feed.database.into();
    "entries" pub entry_count: u64 = feed.entry_count;
    "groups" pub group_count: u64 = feed.group_count;
    "lag" pub lag: Option<u64> = feed.lag;
    "pending" pub pending_count: u64 = feed.pending_count;
}

record! {
    /// A server that the cluster follows. The reason of a failure is missing, because it can name a key.
    pub struct SourceReport;
    pub(super) fn of(source: &Source);
    "address" pub address: String = source.address();
    /// One of waiting, clearing, copying and streaming.
    "phase" pub phase: String = source.progress.phase.name().into();
    /// One of connecting, up, down and stopped.
    "link" pub link: String = source.progress.link.name().into();
    /// The keys that an unfinished copy has brought.
    "copied" pub copied_count: Option<u64> = match source.progress.phase {
        Phase::Copying { keys, .. } => Some(keys),
        _ => None,
    };
    /// The position in the source's stream, once the copy is complete.
    "offset" pub offset: Option<u64> = source.progress.phase.position().map(|it| it.offset);
    /// The log's time of the last progress.
    "changed_ms" pub changed_ms: u64 = source.changed_ms;
}

record! {
    /// A Redis replica that is attached to a node.
    pub struct AttachedReport;
    pub(super) fn of(group: &Group, replica: &ReplicaReport<'_>);
    /// `None` without shards.
    "shard" pub shard: Option<u64> = shard_number(group);
    "node" pub node: u64 = group.config().node.0;
    "address" pub address: String = match replica.host.contains(':') {
        true => format!("[{}]:{}", replica.host, replica.port),
        false => format!("{}:{}", replica.host, replica.port),
    };
    /// True once it has its copy.
    "online" pub is_online: bool = replica.state == "online";
    /// The time since its last acknowledgement.
    "lag_seconds" pub lag_seconds: u64 = replica.lag_seconds;
    /// The bytes of changes that it has not acknowledged.
    "pending_bytes" pub pending_bytes: u64 = replica.pending_bytes;
}

record! {
    /// See [`Flush`].
    #[derive(Copy)]
    pub struct FlushReport;
    pub(super) fn of(flush: Flush);
    "index" pub index: u64 = flush.index;
    "ms" pub time_ms: u64 = flush.time_ms;
    "db" pub database: Option<u64> = flush.database.map(u64::from);
    "keys" pub key_count: u64 = flush.key_count;
}

impl Gateway {
    /// Counts the clients. This visits each of them.
    pub fn clients_report(&self) -> ClientsReport {
        ClientsReport::of(self)
    }
}

fn shard_number(group: &Group) -> Option<u64> {
    group.store().shards().number().map(|it| it.0.into())
}
