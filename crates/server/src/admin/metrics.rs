//! The metrics behind /metrics.
//!
//! The disk thread fills histograms, and the reactor publishes a snapshot a few times per second.
//! That costs the reactor one lock. The admin thread formats the latest snapshot on request.

/// Lists figures as `name: value`. The doc comment of each is its help text.
macro_rules! figures {
    ($(#[doc = $help:literal] $name:ident: $value:expr,)*) => {
        vec![$((stringify!($name), $help.trim_start(), $value)),*]
    };
}

mod archive;
mod cluster;
mod process;
mod shards;
mod traffic;

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use raft::Role;

use crate::disk::DiskMetrics;
use crate::peer::PeerStatistics;
use crate::ports::tls::CertificateMetrics;
use crate::snapshots::SnapshotStatistics;
use crate::status::{Published, Snapshot};

/// Builds the registry behind /metrics.
pub(crate) fn registry(
    published: &Arc<Published>,
    disk: &DiskMetrics,
    certificates: &CertificateMetrics,
) -> Registry {
    let mut root = Registry::default();
    root.register_collector(Box::new(process::ProcessCollector::new()));
    let registry = root.sub_registry_with_prefix("quorate");
    disk.register(registry);
    certificates.register(registry);
    registry.register_collector(Box::new(SnapshotCollector(Arc::clone(published))));
    root
}

/// Writes the last snapshot out at every scrape.
struct SnapshotCollector(Arc<Published>);

impl fmt::Debug for SnapshotCollector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("SnapshotCollector").finish()
    }
}

impl Collector for SnapshotCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(snapshot) = self.0.snapshot() else {
            return Ok(());
        };
        for (name, help, value) in gauges(&snapshot) {
            gauge(&mut encoder, name, help, value)?;
        }
        if let Some(bytes) = snapshot.replica.memory_room_bytes {
            let help =
                "Bytes by which the data may still grow on the member with the least free memory";
            gauge(&mut encoder, "memory_room_bytes", help, bytes)?;
        }
        gauge(
            &mut encoder,
            "clock_off_milliseconds",
            "Deprecated: use quorate_clock_offset_seconds",
            snapshot.replica.clock_off_ms,
        )?;
        for (name, help, value) in snapshot_gauges(&snapshot.snapshots) {
            gauge(&mut encoder, name, help, value)?;
        }
        for (name, help, value) in counters(&snapshot) {
            counter(&mut encoder, name, help, value)?;
        }
        for (name, help, value) in snapshot_counters(&snapshot.snapshots) {
            counter(&mut encoder, name, help, value)?;
        }
        acl_denied(&mut encoder, snapshot.replica.acl_denied)?;
        cluster::encode(&mut encoder, &snapshot)?;
        if let Some(own) = &snapshot.own {
            archive::encode(&mut encoder, own)?;
            shards::encode(&mut encoder, own)?;
        }
        traffic::encode(&mut encoder, &snapshot.traffic)?;
        role(&mut encoder, snapshot.replica.role)?;
        peers(&mut encoder, &snapshot.peers)
    }
}

type Figure = (&'static str, &'static str, u64);

fn gauges(snapshot: &Snapshot) -> Vec<Figure> {
    let (replica, host) = (&snapshot.replica, &snapshot.host);
    figures! {
        /// Current Raft term
        raft_term: replica.term,
        /// Id of the leader, 0 if none is known
        raft_leader_id: replica.leader,
        /// Feature level of the cluster, 0 before it is known
        feature_level: replica.feature_level,
        /// Highest feature level that this node knows
        feature_level_known: replica.feature_level_known,
        /// Last committed position of the log
        raft_commit_index: replica.commit_index,
        /// Last applied position of the log
        raft_applied_index: replica.applied_index,
        /// Last position of the log
        raft_last_index: replica.last_index,
        /// Members of the cluster
        members: replica.members,
        /// Members connected, this node included
        members_connected: replica.members_connected,
        /// Clients connected
        connected_clients: replica.clients,
        /// Batches of this node not yet applied
        batches_unapplied: replica.batches_unapplied,
        /// Bytes in batches of this node not yet applied
        unapplied_bytes: replica.unapplied_bytes,
        /// Groups of reads that wait for a quorum
        reads_waiting: replica.reads_waiting,
        /// Keys in all databases
        keys: replica.keys,
        /// Size of the data, as maxmemory counts it
        data_bytes: replica.data_bytes,
        /// The limit for the data; 0 means none
        max_memory_bytes: replica.max_memory_bytes,
        /// Keys that will expire
        keys_with_expiry: replica.keys_with_expiry,
        /// 1 while writes are refused for lack of space
        disk_full: replica.disk_full.into(),
        /// 1 while the cluster refuses new data because this node's memory is nearly full
        memory_full: replica.memory_full.into(),
        /// Members whose wall clocks are more than a second off the median
        clocks_off: replica.clocks_off,
        /// 1 while this node can serve reads
        ready: replica.ready.into(),
        /// Deprecated: use process_resident_memory_bytes
        resident_memory_bytes: host.rss_bytes,
        /// Peak of the resident memory
        resident_memory_peak_bytes: host.rss_peak_bytes,
    }
}

fn snapshot_gauges(snapshots: &SnapshotStatistics) -> Vec<Figure> {
    figures! {
        /// 1 while a snapshot is being written
        snapshot_writing: snapshots.is_writing.into(),
        /// Size of the last snapshot written
        snapshot_last_bytes: snapshots.last_bytes,
        /// Size of the newest snapshot before compression
        snapshot_uncompressed_bytes: snapshots.uncompressed_bytes,
        /// Deprecated: use quorate_snapshot_write_duration_seconds
        snapshot_last_milliseconds: snapshots.last_millis,
        /// Last entry of the newest snapshot
        snapshot_last_index: snapshots.last_index,
        /// Bytes that snapshots take on disk
        snapshot_disk_bytes: snapshots.disk_bytes,
        /// Peers that are being sent a snapshot
        snapshots_sending: snapshots.sending,
    }
}

fn snapshot_counters(snapshots: &SnapshotStatistics) -> Vec<Figure> {
    figures! {
        /// Snapshots written
        snapshots_written: snapshots.written,
        /// Snapshots that could not be written
        snapshot_write_failures: snapshots.write_failures,
        /// Damaged snapshot files that were found and rewritten; check the disk
        snapshot_damage_found: snapshots.damage_found,
        /// Bytes of snapshots read again to find damage
        snapshot_scrubbed_bytes: snapshots.scrubbed_bytes,
        /// Snapshots that a peer has installed
        snapshots_sent: snapshots.sent,
        /// Abandoned snapshot transfers to peers
        snapshot_send_failures: snapshots.send_failures,
        /// Bytes of snapshots sent
        snapshot_sent_bytes: snapshots.sent_bytes,
        /// Snapshots received and loaded
        snapshots_received: snapshots.received,
        /// Bytes of snapshots received
        snapshot_received_bytes: snapshots.received_bytes,
    }
}

fn counters(snapshot: &Snapshot) -> Vec<Figure> {
    let (replica, host) = (&snapshot.replica, &snapshot.host);
    figures! {
        /// Changes of leader seen
        raft_leader_changes: replica.leader_changes,
        /// Entries applied
        raft_entries_applied: replica.entries_applied,
        /// Clients connected since the start
        clients: replica.clients_total,
        /// Clients refused for lack of room
        clients_rejected: replica.clients_rejected,
        /// Commands run for clients of this node
        commands: replica.commands,
        /// Batches of this node applied
        batches_applied: replica.batches_applied,
        /// Batches resent to a leader
        batches_resent: replica.batches_resent,
        /// Groups of reads that a quorum confirmed
        read_rounds: replica.read_rounds,
        /// Commands answered with NOQUORUM
        no_quorum: replica.no_quorum,
        /// Commands answered with UNCERTAIN
        uncertain: replica.uncertain,
        /// Differences found between this node's data and that of other nodes
        state_mismatches: replica.state_mismatches,
        /// Keys that expired
        keys_expired: replica.keys_expired,
        /// Keys evicted to stay within maxmemory
        evicted_keys: replica.keys_evicted,
        /// Reads that found their key
        keyspace_hits: replica.keyspace_hits,
        /// Reads that did not find their key
        keyspace_misses: replica.keyspace_misses,
        /// Bytes read from clients
        client_received_bytes: host.net_input_bytes,
        /// Bytes written to clients
        client_sent_bytes: host.net_output_bytes,
        /// Deprecated: use process_cpu_seconds_total
        cpu_user_microseconds: host.cpu_user_us,
        /// Deprecated: use process_cpu_seconds_total
        cpu_system_microseconds: host.cpu_sys_us,
        /// Turns of the reactor
        reactor_turns: snapshot.turns,
    }
}

fn seconds(microseconds: u64) -> f64 {
    microseconds as f64 / 1e6
}

fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    value: impl TryInto<i64>,
) -> Result<(), fmt::Error> {
    let metric = ConstGauge::new(value.try_into().unwrap_or(i64::MAX));
    metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)
}

fn counter(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    value: u64,
) -> Result<(), fmt::Error> {
    let metric = ConstCounter::new(value);
    metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?)
}

fn acl_denied(encoder: &mut DescriptorEncoder<'_>, counts: [u64; 4]) -> Result<(), fmt::Error> {
    let kind = ConstCounter::new(0u64).metric_type();
    let mut family = encoder.encode_descriptor(
        "acl_denied",
        "Logins and commands that were refused",
        None,
        kind,
    )?;
    for (reason, count) in replica::ACL_REASONS.into_iter().zip(counts) {
        ConstCounter::new(count).encode(family.encode_family(&[("reason", reason)])?)?;
    }
    Ok(())
}

fn role(encoder: &mut DescriptorEncoder<'_>, current: Role) -> Result<(), fmt::Error> {
    let kind = ConstGauge::new(0i64).metric_type();
    let mut family = encoder.encode_descriptor("raft_role", "Role of this node", None, kind)?;
    for role in [
        Role::Follower,
        Role::PreCandidate,
        Role::Candidate,
        Role::Leader,
    ] {
        let labels = [("role", role.to_string())];
        let metric = ConstGauge::new(i64::from(role == current));
        metric.encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

fn peers(encoder: &mut DescriptorEncoder<'_>, peers: &[PeerStatistics]) -> Result<(), fmt::Error> {
    type Read = fn(&PeerStatistics) -> u64;
    let gauges: [(&str, &str, Read); 3] = [
        ("peer_connected", "1 while the peer is connected", |peer| {
            peer.is_connected.into()
        }),
        ("peer_queue_bytes", "Bytes queued for the peer", |peer| {
            peer.queued_bytes
        }),
        (
            "peer_round_trip_microseconds",
            "Deprecated: use quorate_peer_round_trip_seconds",
            |peer| peer.round_trip_us,
        ),
    ];
    let counters: [(&str, &str, Read); 6] = [
        (
            "peer_sent_uncompressed_bytes",
            "Bytes sent to the peer, counted before compression",
            |peer| peer.sent_uncompressed_bytes,
        ),
        ("peer_sent_bytes", "Bytes sent to the peer", |peer| {
            peer.sent_bytes
        }),
        (
            "peer_received_bytes",
            "Bytes received from the peer",
            |peer| peer.received_bytes,
        ),
        ("peer_messages_sent", "Messages sent to the peer", |peer| {
            peer.messages_sent
        }),
        (
            "peer_messages_received",
            "Messages received from the peer",
            |peer| peer.messages_received,
        ),
        (
            "peer_messages_dropped",
            "Messages not sent: not connected, or queue full",
            |peer| peer.messages_dropped,
        ),
    ];
    for (name, help, read) in gauges {
        let kind = ConstGauge::new(0i64).metric_type();
        let mut family = encoder.encode_descriptor(name, help, None, kind)?;
        for peer in peers {
            let labels = [("peer", peer.node.to_string())];
            let metric = ConstGauge::new(i64::try_from(read(peer)).unwrap_or(i64::MAX));
            metric.encode(family.encode_family(&labels)?)?;
        }
    }
    for (name, help, read) in counters {
        let kind = ConstCounter::new(0u64).metric_type();
        let mut family = encoder.encode_descriptor(name, help, None, kind)?;
        for peer in peers {
            let labels = [("peer", peer.node.to_string())];
            ConstCounter::new(read(peer)).encode(family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
