//! Passes the store's changes to attached Redis replicas, and the pieces of their copies.

use gateway::ClientId;
use group::Now;

use super::Replica;
use crate::output::Output;

impl Replica {
    /// Returns true if a client has room for a piece of its [`FullCopy`](crate::FullCopy). Returns
    /// `None` if it is gone, and the copy must stop.
    pub fn copy_wants_piece(&self, client: ClientId) -> Option<bool> {
        self.gateway.copy_wants_piece(client)
    }

    /// Returns the next result for the `fetch` of a copy, if it has arrived.
    pub fn take_copy_input(&mut self, client: ClientId) -> Option<Result<Vec<u8>, String>> {
        self.gateway.take_copy_input(client)
    }

    /// Lets the shards drop their frozen states, because a copy has read all that it needs.
    pub fn end_copy_input(&mut self, client: ClientId) {
        self.gateway.end_copy_input(client);
    }

    /// Appends a piece of a copy to its client's output.
    pub fn copy_produced(&mut self, now: Now, client: ClientId, piece: &[u8]) {
        self.set_now(now);
        self.gateway.copy_produced(client, piece);
    }

    /// Reports the end of a copy.
    pub fn copy_ended(&mut self, client: ClientId, is_whole: bool) {
        self.gateway.copy_ended(client, is_whole);
    }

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
