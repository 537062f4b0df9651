//! The node's duties under an LRU or LFU policy: it reports its reads, and as the leader it writes the victims to the log.

use bytes::Bytes;
use group::{Group, PeerMessage};
use kv::VictimChooser;
use raft::NodeId;

use crate::outbox::Outbox;
use crate::settings::QUORATE_SET;

/// Writes the leader's changes of the victims, one at a time.
#[derive(Debug, Default)]
pub(crate) struct VictimWriter {
    chooser: VictimChooser,
    /// The number of the batch with the last change.
    sequence: u64,
}

impl VictimWriter {
    /// Does the work of one tick. Without `may_write`, the victims stay as they are.
    pub(crate) fn tick(&mut self, group: &Group, outbox: &mut Outbox, may_write: bool) {
        let store = group.store();
        if !store.notes_use() || !group.raft().is_leader() {
            self.chooser = VictimChooser::default();
            return;
        }
        let is_pending = outbox.last_applied() < self.sequence && outbox.unapplied_bytes() > 0;
        if !may_write || is_pending || group.consensus().disk_full || !group.is_current() {
            return;
        }
        let bytes_max = group.config().entry_bytes_max / 2;
        if let Some(change) = store.choose_victims(&mut self.chooser, group.due_ms(), bytes_max) {
            self.sequence = outbox.next_sequence();
            outbox.push_own(QUORATE_SET, change.to_args().iter().map(Vec::as_slice));
        }
    }
}

/// Reports the reads of the last tick to every member, not only to the leader. So each can answer
/// OBJECT IDLETIME, and a new leader knows the hot keys.
pub(crate) fn report_reads(group: &Group, messages: &mut Vec<(NodeId, PeerMessage)>) {
    let Some(report) = group.store().take_read_report(group.due_ms()) else {
        return;
    };
    // The policies need feature level 5, at which every member knows the message.
    let message = PeerMessage::ReadReport(Bytes::from(report));
    for (&id, member) in group.members() {
        if member.connected && id != group.config().node {
            messages.push((id, message.clone()));
        }
    }
}
