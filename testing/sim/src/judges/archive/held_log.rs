//! A node keeps the log that the archive lacks, up to the bound and no further.

use std::collections::BTreeMap;

use group::Write;
use raft::{LogIndex, NodeId};
use replica::Replica;
use wal::RecordKind;
use wal::format::record_bytes;

use crate::judges::{Shadow, Violation};

const PROPERTY: &str = "archive_log";

/// The bytes that the nodes have handed to their disks.
#[derive(Debug, Default)]
pub(super) struct HeldLog {
    nodes: BTreeMap<NodeId, Written>,
}

#[derive(Debug, Default)]
struct Written {
    /// The run of the node. A later run measures the old log by its files, which are larger.
    incarnation: u64,
    /// The bytes of all records of that run.
    bytes: u64,
    /// By index, that count after the entry.
    places: BTreeMap<u64, u64>,
}

impl HeldLog {
    /// Counts a write. If it cuts the log within the entries of this run, returns the new base and the
    /// bytes that follow it.
    pub(super) fn handed(
        &mut self,
        node: NodeId,
        incarnation: u64,
        write: &Write,
    ) -> Option<(LogIndex, u64)> {
        let written = self.nodes.entry(node).or_default();
        if std::mem::replace(&mut written.incarnation, incarnation) != incarnation {
            written.places.clear();
        }
        let mut base = None;
        for record in &write.records {
            written.bytes += record_bytes(record.body.len() as u64);
            match record.kind {
                RecordKind::Entry => drop(written.places.insert(record.index, written.bytes)),
                RecordKind::Base => base = Some(record.index),
                RecordKind::Truncate | RecordKind::State => {}
            }
        }
        let base = base?;
        written.places = written.places.split_off(&base);
        let place = written.places.get(&base)?;
        Some((LogIndex(base), written.bytes - place))
    }
}

/// Checks a compaction that drops entries which the archive lacks.
pub(super) fn check_cut(
    node: NodeId,
    (base, kept_bytes): (LogIndex, u64),
    bytes_max: u64,
    shadow: &Shadow,
) -> Result<(), Violation> {
    if kept_bytes >= bytes_max || shadow.has_skipped(node, base) || shadow.node(node).damaged {
        return Ok(());
    }
    Err(Violation {
        property: PROPERTY,
        detail: format!(
            "{node} drops its log up to {base}, which the archive lacks, although it keeps only \
             {kept_bytes} of {bytes_max} bytes"
        ),
    })
}

/// Checks the log before a snapshot that the node has just written. `slack_bytes` allows for the
/// coarse positions that a node recovers from its disk.
pub(super) fn check_bound(
    replica: &Replica,
    bytes_max: u64,
    slack_bytes: u64,
    shadow: &Shadow,
) -> Result<(), Violation> {
    let (raft, config) = (replica.raft(), replica.config());
    let (base, last) = (raft.base().index, raft.snapshot().last.index);
    let held = shadow
        .ledger()
        .entries()
        .get(base.0 as usize..last.0 as usize);
    let Some(held) = held.filter(|_| last <= raft.durable()) else {
        return Ok(());
    };
    let sizes = held.iter().map(|it| it.held.payload.len() as u64);
    let sizes = sizes.map(record_bytes);
    let (held_bytes, largest) = (sizes.clone().sum::<u64>(), sizes.max().unwrap_or(0));
    let for_followers = 2 * config.snapshot_log_bytes_max + config.log_tail_bytes;
    let rounding = config.log_tail_bytes.max(config.snapshot_log_bytes_min) / 16 + largest;
    if held_bytes <= bytes_max.max(for_followers) + rounding + slack_bytes {
        return Ok(());
    }
    Err(Violation {
        property: PROPERTY,
        detail: format!(
            "{} keeps {held_bytes} bytes of log from {base} to its snapshot at {last}; the archive \
             may hold {bytes_max}",
            config.node
        ),
    })
}
