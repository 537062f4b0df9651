//! Metrics of this node's place in the cluster. They agree with the status page.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use super::{Kind, Snapshot};
use crate::VERSION;
use crate::status::Status;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, snapshot: &Snapshot) -> fmt::Result {
    let labels = [("version", VERSION), ("commit", crate::release::commit())];
    info(encoder, "build_info", "Version of the program", labels)?;
    let status = Status::new(snapshot.rows.clone());
    if let Some(own) = &snapshot.own {
        let (id, help) = (own.id.to_string(), "Cluster name and id of this node");
        let labels = [("cluster", own.status.cluster_name.as_str()), ("node", &id)];
        info(encoder, "node_info", help, labels)?;
        figures! { encoder,
            /// Committed entries that this node has not applied
            Gauge raft_lag_entries: status.lag(own),
            /// Time that a request would have waited lately, or by now
            GaugeMs request_delay_seconds: own.status.request_delay_ms,
            /// Time of a sync while the disk is slow or hangs, else 0
            GaugeMs wal_slow_sync_seconds: own.status.slow_sync_ms.unwrap_or(0),
        }
        if let Some(bytes) = own.shell.disk_free_bytes {
            figures! { encoder,
                /// Free space for the data directory
                Gauge disk_free_bytes: bytes,
            }
        }
        figures! { encoder,
            /// Time of the last backup fetched from this process, 0 for none
            Gauge last_backup_timestamp_seconds: own.shell.last_backup_seconds.unwrap_or(0),
        }
        families! { encoder,
            /// 1 while new certificates, users or settings cannot be used and the old ones stay in force
            Gauge reload_failed[kind]: own.shell.failed_reloads(),
        }
        let help = "Calls that the budget has stopped, of each script that still fails";
        let mut stops = encoder.encode_descriptor("script_stops", help, None, MetricType::Gauge)?;
        for (script, limit, count) in own.script_stops() {
            let labels = [("script", script), ("limit", limit)];
            (stops.encode_family(&labels)?).encode_gauge(&count.cast_signed())?;
        }
    }
    let [voters, connected, spare] = status.voter_counts();
    figures! { encoder,
        /// Members that vote
        Gauge voters: voters,
        /// Voters connected, this node included
        Gauge voters_connected: connected,
        /// Further voters that may fail before writes stop
        Gauge failures_tolerated: spare,
        /// Offset of this node's wall clock from the median of the members
        GaugeMs clock_offset_seconds: snapshot.replica.clock_off_ms,
        /// Time that writing the last snapshot took
        GaugeMs snapshot_write_duration_seconds: snapshot.snapshots.last_millis,
    }
    families! { encoder,
        /// Last measured round trip to the peer
        GaugeUs peer_round_trip_seconds[peer]: snapshot.peers.iter().map(|it| (it.node, it.round_trip_us)),
    }
    Ok(())
}

/// Writes a gauge of 1 that exists for its labels.
fn info(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    labels: [(&str, &str); 2],
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    family.encode_family(&labels)?.encode_gauge(&1i64)
}
