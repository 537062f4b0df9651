//! Decides which unanswered pops a node must have returned. It uses only what the world saw, not the receipts' content.

use std::collections::{BTreeMap, BTreeSet};

use gateway::Witness;
use raft::NodeId;

/// The number of runs over which a node remembers a pop.
const RUNS_REMEMBERED: u64 = 16;

/// The events that allow a node to lose a popped element.
#[derive(Clone, Debug, Default)]
pub struct Excuses {
    /// The node, entry and order of each reply that was written to a socket.
    written: BTreeSet<(NodeId, u64, u32)>,
    /// Each node's last run that started without a receipt, as after a power failure.
    without_receipt: BTreeMap<NodeId, u64>,
    /// The node, run and last entry of each snapshot that was loaded or installed.
    snapshots: Vec<(NodeId, u64, u64)>,
    /// The run and the applied entry of each node that came to rest after the faults.
    settled: BTreeMap<NodeId, (u64, u64)>,
}

impl Excuses {
    pub fn note_written(&mut self, node: NodeId, replies: &[Witness]) {
        let places = replies.iter().map(|it| (node, it.index.0, it.order));
        self.written.extend(places);
    }

    pub fn note_start_without_receipt(&mut self, node: NodeId, run: u64) {
        self.without_receipt.insert(node, run);
    }

    pub fn note_snapshot(&mut self, node: NodeId, run: u64, last: u64) {
        self.snapshots.push((node, run, last));
    }

    pub fn note_settled(&mut self, node: NodeId, run: u64, applied: u64) {
        self.settled.insert(node, (run, applied));
    }

    /// Returns true if a run of a node may lose the pop whose reply has this entry and order.
    pub(super) fn cover(&self, node: NodeId, run: u64, index: u64, order: u32) -> bool {
        let has_settled = |&(last_run, applied): &(u64, u64)| {
            index <= applied && last_run < run + RUNS_REMEMBERED
        };
        let mut snapshots = self.snapshots.iter();
        !self.settled.get(&node).is_some_and(has_settled)
            || self.written.contains(&(node, index, order))
            || self.without_receipt.get(&node) > Some(&run)
            || snapshots.any(|&(by, in_run, last)| by == node && in_run >= run && last >= index)
    }
}
