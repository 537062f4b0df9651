//! The node's duties under an LRU, LFU or LRM policy: it reports its reads, and as the leader it writes
//! the victims and the map of hot keys to the log.

use bytes::Bytes;
use group::{Group, PeerMessage};
use kv::VictimChooser;
use raft::NodeId;

use super::QUORATE_SET;
use crate::outbox::Outbox;

/// Writes the leader's changes of the victims and of the map, one batch at a time.
#[derive(Debug, Default)]
pub(crate) struct VictimWriter {
    chooser: VictimChooser,
    /// The number of the batch with the last change.
    sequence: u64,
}

impl VictimWriter {
    /// Does the work of one tick. Without `may_write`, the victims stay as they are.
    pub(crate) fn tick(
        &mut self,
        group: &Group,
        outbox: &mut Outbox,
        messages: &mut Vec<(NodeId, PeerMessage)>,
        may_write: bool,
    ) {
        report_reads(group, messages);
        let store = group.store();
        if !store.state().lists_victims() || !group.raft().is_leader() {
            self.chooser = VictimChooser::default();
            return;
        }
        let is_pending = outbox.is_under_way(self.sequence);
        if !may_write || is_pending || group.consensus().disk_full || !group.is_current() {
            return;
        }
        let (now_ms, entry_bytes) = (group.due_ms(), group.config().entry_bytes_max);
        let heat = store.survey_heat(&mut self.chooser, now_ms, entry_bytes / 8);
        let victims = store.choose_victims(&mut self.chooser, now_ms, entry_bytes / 2);
        let changes = [heat.map(|it| it.to_args()), victims.map(|it| it.to_args())];
        for args in changes.iter().flatten() {
            self.sequence = outbox.next_sequence();
            outbox.push_own(QUORATE_SET, args.iter().map(Vec::as_slice));
        }
    }
}

/// Reports the reads of the last tick to every member, not only to the leader. So each can answer
/// OBJECT IDLETIME, and a new leader knows the hot keys.
fn report_reads(group: &Group, messages: &mut Vec<(NodeId, PeerMessage)>) {
    let Some(report) = group.store().state().take_read_report(group.due_ms()) else {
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
