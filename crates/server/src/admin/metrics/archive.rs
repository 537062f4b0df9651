//! Metrics of the archive. They agree with the status page.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;

use super::Kind;
use crate::status::NodeInfo;

/// Writes nothing for a node without an archive.
pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, own: &NodeInfo) -> fmt::Result {
    let Some(archive) = &own.shell.archive else {
        return Ok(());
    };
    let range = archive.ranges.last().copied().unwrap_or_default();
    figures! { encoder,
        /// Age of the oldest write that the archive lacks, 0 for none
        GaugeMs archive_lag_seconds: archive.lag_ms,
        /// The setting archive-lag
        GaugeMs archive_lag_target_seconds: archive.lag_target_ms,
        /// Start of the newest unbroken range that can be restored, 0 for none
        GaugeMs archive_restorable_from_timestamp_seconds: range.from_ms,
        /// Time of the last archived entry, 0 for none
        GaugeMs archive_restorable_to_timestamp_seconds: range.to_ms,
        /// End of the last range that cannot be restored, 0 for none
        GaugeMs archive_last_gap_timestamp_seconds: archive.gap.map_or(0, |gap| gap.to_ms),
        /// 1 on the node that uploads to the archive
        Gauge archive_uploader: archive.uploader == Some(own.id),
        /// 1 while requests to the archive's store fail
        Gauge archive_failing: archive.is_failing(),
        /// Bytes of log that this node holds back for the archive
        Gauge archive_held_bytes: archive.held_bytes,
        /// Objects that this node has uploaded to the archive
        Counter archive_uploads: archive.upload_count,
        /// Bytes that this node has uploaded to the archive
        Counter archive_uploaded_bytes: archive.uploaded_bytes,
        /// Objects that this node has deleted from the archive
        Counter archive_deleted_objects: archive.deleted_count,
        /// Failed requests of this node to the archive's store
        Counter archive_failures: archive.failure_count,
    }
    Ok(())
}
