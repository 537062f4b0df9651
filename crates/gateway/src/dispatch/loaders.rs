//! Slows the clients that write documents faster than their search index takes them.
//!
//! A query waits for all changes before it, so the index's backlog bounds its wait. While that is long, each client may
//! still write a little. So only bulk loads wait, and no write fails for it.

use kv::{Bound, CommandFlags, CommandSpec, Group, INDEX_BACKLOG_BYTES, command_keys};

use crate::client::ClientId;
use crate::connection::load::PERIOD_BYTES;
use crate::node::Node;

/// The work of indexing one document, beyond that for its bytes.
const DOCUMENT_BYTES: u64 = 256;

impl Node<'_> {
    /// Returns true if a request must wait until its index has caught up, or until its client has rested.
    #[inline]
    pub(super) fn outruns_index(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> bool {
        let store = self.group.store();
        let unapplied_bytes = || self.gateway.outbox.unapplied_bytes() as u64;
        store.index_count() > 0
            && store.workers().backlog_bytes() + unapplied_bytes() > INDEX_BACKLOG_BYTES
            && self.holds_loader(client, spec, args)
    }

    #[cold]
    fn holds_loader(&mut self, client: ClientId, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        let is_script = matches!(spec.bound, Bound::Script) && spec.is_write();
        let has_documents = matches!(spec.group, Group::Hash | Group::Json | Group::Generic);
        if !(is_script || has_documents && spec.flags.contains(CommandFlags::DENYOOM)) {
            return false;
        }
        let (store, now_us) = (self.group.store(), self.gateway.now.mono_us);
        let connection = self.gateway.connection(client);
        let (database, recent_bytes) = (connection.queued_db(), connection.load.bytes(now_us));
        let keys = command_keys(spec, args).unwrap_or_default().into_iter();
        let named =
            keys.filter_map(|at| store.workers().backlog_bytes_of(database, Some(args[at])));
        // A script need not name its keys. It is taken for a load if the client's last ones were.
        let is_load = is_script && recent_bytes > 0;
        let unnamed = || is_load.then(|| store.workers().backlog_bytes_of(database, None))?;
        let Some(backlog) = named.max().or_else(unnamed) else {
            return false;
        };
        // The writes on their way through the log may all be documents.
        let backlog = backlog + self.gateway.outbox.unapplied_bytes() as u64;
        if backlog <= INDEX_BACKLOG_BYTES {
            return false;
        }
        // At thrice the backlog, each client gets one write at a time.
        let room_bytes = (3 * INDEX_BACKLOG_BYTES).saturating_sub(backlog);
        if recent_bytes > PERIOD_BYTES * room_bytes / (2 * INDEX_BACKLOG_BYTES) {
            self.gateway.connections.stall(client);
            return true;
        }
        let bytes = DOCUMENT_BYTES + args.iter().map(|it| it.len() as u64).sum::<u64>();
        self.connection(client).load.add(bytes, now_us);
        false
    }
}
