//! The metrics behind /metrics.
//!
//! The disk thread fills histograms, and the reactor publishes a snapshot a few times per second.
//! That costs the reactor one lock. The admin thread formats the latest snapshot on request.

mod cluster;
mod process;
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
        traffic::encode(&mut encoder, &snapshot.traffic)?;
        role(&mut encoder, snapshot.replica.role)?;
        peers(&mut encoder, &snapshot.peers)
    }
}

type Figure = (&'static str, &'static str, u64);

fn gauges(snapshot: &Snapshot) -> Vec<Figure> {
    let (replica, host) = (&snapshot.replica, &snapshot.host);
    vec![
        ("raft_term", "Current Raft term", replica.term),
        (
            "raft_leader_id",
            "Id of the leader, 0 if none is known",
            replica.leader,
        ),
        (
            "feature_level",
            "Feature level of the cluster, 0 before it is known",
            replica.feature_level,
        ),
        (
            "feature_level_known",
            "Highest feature level that this node knows",
            replica.feature_level_known,
        ),
        (
            "raft_commit_index",
            "Last committed position of the log",
            replica.commit_index,
        ),
        (
            "raft_applied_index",
            "Last applied position of the log",
            replica.applied_index,
        ),
        (
            "raft_last_index",
            "Last position of the log",
            replica.last_index,
        ),
        ("members", "Members of the cluster", replica.members),
        (
            "members_connected",
            "Members connected, this node included",
            replica.members_connected,
        ),
        ("connected_clients", "Clients connected", replica.clients),
        (
            "batches_unapplied",
            "Batches of this node not yet applied",
            replica.batches_unapplied,
        ),
        (
            "unapplied_bytes",
            "Bytes in batches of this node not yet applied",
            replica.unapplied_bytes,
        ),
        (
            "reads_waiting",
            "Groups of reads that wait for a quorum",
            replica.reads_waiting,
        ),
        ("keys", "Keys in all databases", replica.keys),
        (
            "data_bytes",
            "Size of the data, as maxmemory counts it",
            replica.data_bytes,
        ),
        (
            "max_memory_bytes",
            "The limit for the data; 0 means none",
            replica.max_memory_bytes,
        ),
        (
            "keys_with_expiry",
            "Keys that will expire",
            replica.keys_with_expiry,
        ),
        (
            "disk_full",
            "1 while writes are refused for lack of space",
            replica.disk_full.into(),
        ),
        (
            "memory_full",
            "1 while the cluster refuses new data because this node's memory is nearly full",
            replica.memory_full.into(),
        ),
        (
            "clocks_off",
            "Members whose wall clocks are more than a second off the median",
            replica.clocks_off,
        ),
        (
            "ready",
            "1 while this node can serve reads",
            replica.ready.into(),
        ),
        (
            "resident_memory_bytes",
            "Deprecated: use process_resident_memory_bytes",
            host.rss_bytes,
        ),
        (
            "resident_memory_peak_bytes",
            "Peak of the resident memory",
            host.rss_peak_bytes,
        ),
    ]
}

fn snapshot_gauges(snapshots: &SnapshotStatistics) -> [Figure; 7] {
    [
        (
            "snapshot_writing",
            "1 while a snapshot is being written",
            snapshots.is_writing.into(),
        ),
        (
            "snapshot_last_bytes",
            "Size of the last snapshot written",
            snapshots.last_bytes,
        ),
        (
            "snapshot_uncompressed_bytes",
            "Size of the newest snapshot before compression",
            snapshots.uncompressed_bytes,
        ),
        (
            "snapshot_last_milliseconds",
            "Deprecated: use quorate_snapshot_write_duration_seconds",
            snapshots.last_millis,
        ),
        (
            "snapshot_last_index",
            "Last entry of the newest snapshot",
            snapshots.last_index,
        ),
        (
            "snapshot_disk_bytes",
            "Bytes that snapshots take on disk",
            snapshots.disk_bytes,
        ),
        (
            "snapshots_sending",
            "Peers that are being sent a snapshot",
            snapshots.sending,
        ),
    ]
}

fn snapshot_counters(snapshots: &SnapshotStatistics) -> [Figure; 9] {
    [
        ("snapshots_written", "Snapshots written", snapshots.written),
        (
            "snapshot_write_failures",
            "Snapshots that could not be written",
            snapshots.write_failures,
        ),
        (
            "snapshot_damage_found",
            "Damaged snapshot files that were found and rewritten; check the disk",
            snapshots.damage_found,
        ),
        (
            "snapshot_scrubbed_bytes",
            "Bytes of snapshots read again to find damage",
            snapshots.scrubbed_bytes,
        ),
        (
            "snapshots_sent",
            "Snapshots that a peer has installed",
            snapshots.sent,
        ),
        (
            "snapshot_send_failures",
            "Abandoned snapshot transfers to peers",
            snapshots.send_failures,
        ),
        (
            "snapshot_sent_bytes",
            "Bytes of snapshots sent",
            snapshots.sent_bytes,
        ),
        (
            "snapshots_received",
            "Snapshots received and loaded",
            snapshots.received,
        ),
        (
            "snapshot_received_bytes",
            "Bytes of snapshots received",
            snapshots.received_bytes,
        ),
    ]
}

fn counters(snapshot: &Snapshot) -> Vec<Figure> {
    let (replica, host) = (&snapshot.replica, &snapshot.host);
    vec![
        (
            "raft_leader_changes",
            "Changes of leader seen",
            replica.leader_changes,
        ),
        (
            "raft_entries_applied",
            "Entries applied",
            replica.entries_applied,
        ),
        (
            "clients",
            "Clients connected since the start",
            replica.clients_total,
        ),
        (
            "clients_rejected",
            "Clients refused for lack of room",
            replica.clients_rejected,
        ),
        (
            "commands",
            "Commands run for clients of this node",
            replica.commands,
        ),
        (
            "batches_applied",
            "Batches of this node applied",
            replica.batches_applied,
        ),
        (
            "batches_resent",
            "Batches resent to a leader",
            replica.batches_resent,
        ),
        (
            "read_rounds",
            "Groups of reads that a quorum confirmed",
            replica.read_rounds,
        ),
        (
            "no_quorum",
            "Commands answered with NOQUORUM",
            replica.no_quorum,
        ),
        (
            "uncertain",
            "Commands answered with UNCERTAIN",
            replica.uncertain,
        ),
        (
            "state_mismatches",
            "Differences found between this node's data and that of other nodes",
            replica.state_mismatches,
        ),
        ("keys_expired", "Keys that expired", replica.keys_expired),
        (
            "evicted_keys",
            "Keys evicted to stay within maxmemory",
            replica.keys_evicted,
        ),
        (
            "keyspace_hits",
            "Reads that found their key",
            replica.keyspace_hits,
        ),
        (
            "keyspace_misses",
            "Reads that did not find their key",
            replica.keyspace_misses,
        ),
        (
            "client_received_bytes",
            "Bytes read from clients",
            host.net_input_bytes,
        ),
        (
            "client_sent_bytes",
            "Bytes written to clients",
            host.net_output_bytes,
        ),
        (
            "cpu_user_microseconds",
            "Deprecated: use process_cpu_seconds_total",
            host.cpu_user_us,
        ),
        (
            "cpu_system_microseconds",
            "Deprecated: use process_cpu_seconds_total",
            host.cpu_sys_us,
        ),
        ("reactor_turns", "Turns of the reactor", snapshot.turns),
    ]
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
