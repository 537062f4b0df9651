//! Passes the store's changes to attached Redis replicas.

use super::Replica;
use crate::output::Output;

impl Replica {
    /// Ends a turn in which replicas are attached. Changes and copies are cut only between entries.
    #[cold]
    pub(super) fn serve_attached(&mut self, output: &mut Output) {
        if self.has_whole_state() {
            let changes = self.group.take_change_parts();
            let recording = self.node().cut_copies_after(changes, &mut output.copies);
            let has_field_times = recording.map(|it| it.has_field_times);
            let bytes_max = self.gateway.changes_bytes_max();
            self.group
                .record_changes(has_field_times, bytes_max, !output.copies.is_empty());
        }
        self.node().feed_attached();
    }
}
