//! Metrics of this node's place in the cluster. They agree with the status page.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use super::{Snapshot, gauge, seconds};
use crate::VERSION;
use crate::status::Status;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, snapshot: &Snapshot) -> fmt::Result {
    info(
        encoder,
        "build_info",
        "Version of the program",
        [("version", VERSION), ("commit", crate::release::commit())],
    )?;
    let status = Status::new(snapshot.rows.clone());
    if let Some(own) = &snapshot.own {
        let id = own.id.to_string();
        let labels = [("cluster", own.status.cluster_name.as_str()), ("node", &id)];
        info(
            encoder,
            "node_info",
            "Cluster name and id of this node",
            labels,
        )?;
        let help = "Committed entries that this node has not applied";
        gauge(encoder, "raft_lag_entries", help, status.lag(own))?;
        if let Some(bytes) = own.shell.disk_free_bytes {
            gauge(
                encoder,
                "disk_free_bytes",
                "Free space for the data directory",
                bytes,
            )?;
        }
        let help = "Time of the last backup fetched from this process, 0 for none";
        gauge(
            encoder,
            "last_backup_timestamp_seconds",
            help,
            own.shell.last_backup_seconds.unwrap_or(0),
        )?;
        let help = "1 while new certificates, users or settings cannot be used and the old ones stay in force";
        let mut family =
            encoder.encode_descriptor("reload_failed", help, None, MetricType::Gauge)?;
        for (kind, has_failed) in own.shell.failed_reloads() {
            family
                .encode_family(&[("kind", kind)])?
                .encode_gauge(&i64::from(has_failed))?;
        }
    }
    let [voters, connected, spare] = status.voter_counts();
    gauge(encoder, "voters", "Members that vote", voters)?;
    gauge(
        encoder,
        "voters_connected",
        "Voters connected, this node included",
        connected,
    )?;
    gauge(
        encoder,
        "failures_tolerated",
        "Further voters that may fail before writes stop",
        spare,
    )?;
    durations(encoder, snapshot)
}

fn durations(encoder: &mut DescriptorEncoder<'_>, snapshot: &Snapshot) -> fmt::Result {
    let help = "Offset of this node's wall clock from the median of the members";
    encoder
        .encode_descriptor("clock_offset_seconds", help, None, MetricType::Gauge)?
        .encode_gauge(&(snapshot.replica.clock_off_ms as f64 / 1e3))?;
    let help = "Time that writing the last snapshot took";
    encoder
        .encode_descriptor(
            "snapshot_write_duration_seconds",
            help,
            None,
            MetricType::Gauge,
        )?
        .encode_gauge(&(snapshot.snapshots.last_millis as f64 / 1e3))?;
    let help = "Last measured round trip to the peer";
    let mut family =
        encoder.encode_descriptor("peer_round_trip_seconds", help, None, MetricType::Gauge)?;
    for peer in &snapshot.peers {
        let labels = [("peer", peer.node.to_string())];
        family
            .encode_family(&labels)?
            .encode_gauge(&seconds(peer.round_trip_us))?;
    }
    Ok(())
}

/// Writes a gauge of 1 that exists for its labels.
fn info<const N: usize>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    labels: [(&str, &str); N],
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    family.encode_family(&labels)?.encode_gauge(&1i64)
}
