//! The steps of a turn that serve attached Redis replicas, and the shell's calls about their copies.

use kv::{ChangePart, ChangesLost};

use crate::attached::{FullCopy, Recording};
use crate::client::ClientId;
use crate::node::{Gateway, Node};

impl Node<'_> {
    /// Takes the changes of all applied entries, and then begins the waiting copies. Call it between
    /// entries. Returns the changes that the store must record from here on.
    pub fn cut_copies_after(
        &mut self,
        changes: Result<Vec<ChangePart>, ChangesLost>,
        copies: &mut Vec<FullCopy>,
    ) -> Option<Recording> {
        let (gateway, store) = (&mut *self.gateway, self.group.store());
        let (attached, connections) = (&mut gateway.attached, &mut gateway.connections);
        attached.add_changes(connections, changes, store);
        let chosen = (gateway.settings.rdb_target, gateway.now);
        let keys = (store, &mut gateway.sharded.all_shards);
        attached.begin_copies(connections, keys, chosen, &mut gateway.random, copies);
        attached.recording()
    }

    /// Passes the changes to the replicas that have room for them, and ends the WAITs that they satisfy.
    pub fn feed_attached(&mut self) {
        let is_current =
            self.group.is_current() && self.group.stall_us() < self.group.patience_us();
        let gateway = &mut *self.gateway;
        let wanted = gateway.blocked.copies.last_awaited(&gateway.connections);
        gateway
            .attached
            .ask_for_index(wanted.map_or(0, |index| index.0));
        let limits = gateway.settings.class_limits.replica;
        (gateway.attached).feed(&mut gateway.connections, limits, gateway.now, is_current);
        // An entry that changes nothing needs no acknowledgement.
        self.refresh_copies();
    }
}

impl Gateway {
    /// Returns true if a Redis replica is attached, or has just left.
    #[inline]
    pub fn has_attached(&self) -> bool {
        self.attached.is_in_use()
    }

    /// Disconnects the replicas that follow this node's changes, because a snapshot skips some.
    pub fn drop_attached(&mut self) {
        (self.attached).end_stream(
            &mut self.connections,
            "this node catches up from a snapshot",
        );
    }

    /// Returns the size of the changes at which any replica is dropped.
    pub fn changes_bytes_max(&self) -> usize {
        let bytes_max = self.settings.class_limits.replica.bytes_max();
        bytes_max.min(self.connections.account.bytes_max)
    }

    /// Returns true if a client has room for a piece of its `FullCopy`. Returns
    /// `None` if it is gone, and the copy must stop.
    pub fn copy_wants_piece(&self, client: ClientId) -> Option<bool> {
        self.attached.wants_piece(&self.connections, client)
    }

    /// Returns the next bytes that a [`FullCopy`] of all shards reads, if they have arrived. The error is the
    /// reason why no more come.
    pub fn take_copy_input(&mut self, client: ClientId) -> Option<Result<Vec<u8>, String>> {
        self.sharded.all_shards.take_piece(client)
    }

    /// Lets the shards drop their frozen states, because a [`FullCopy`] has read all that it needs.
    pub fn end_copy_input(&mut self, client: ClientId) {
        self.sharded.all_shards.end_cut(client);
    }

    /// Appends a piece of a copy to its client's output.
    pub fn copy_produced(&mut self, client: ClientId, piece: &[u8]) {
        (self.attached).add_piece(&mut self.connections, client, piece, self.now);
    }

    /// Ends a [`FullCopy`].
    pub fn copy_ended(&mut self, client: ClientId, is_whole: bool) {
        self.attached
            .end_copy(&mut self.connections, client, is_whole, self.now);
    }
}
