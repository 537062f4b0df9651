//! Slows the clients that write documents faster than their search index takes them.
//!
//! A query waits for all changes before it, so the index's backlog bounds its wait. While that is long, each client may
//! still write a little. So only bulk loads wait, and no write fails for it.

use kv::{Bound, CommandFlags, CommandSpec, Group, INDEX_BACKLOG_BYTES, command_keys};

use crate::client::ClientId;
use crate::node::Node;

/// During a backlog, a client may write so many bytes in each window. At thrice the backlog, it gets one write.
const WINDOW_BYTES: u64 = 64 << 10;
const WINDOW_US: u64 = 250_000;

/// The work of indexing one document, beyond that for its bytes.
const DOCUMENT_BYTES: u64 = 256;

/// A client's writes to indexes with a backlog.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    window: u64,
    bytes: u64,
}

impl Node<'_> {
    /// Returns true if a request must wait until its index has caught up, or until the next window.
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
            && store.index_backlog_bytes() + unapplied_bytes() > INDEX_BACKLOG_BYTES
            && self.holds_loader(client, spec, args)
    }

    #[cold]
    fn holds_loader(&mut self, client: ClientId, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        let adds_documents = match spec.group {
            Group::Hash | Group::Json | Group::Generic => {
                spec.flags.contains(CommandFlags::DENYOOM)
            }
            _ => matches!(spec.bound, Bound::Script) && spec.is_write(),
        };
        if !adds_documents {
            return false;
        }
        let (database, store) = (self.gateway.session(client).queued_db(), self.group.store());
        let keys = command_keys(spec, args).unwrap_or_default().into_iter();
        let Some(backlog) = keys
            .filter_map(|at| store.index_backlog_bytes_of(database, args[at]))
            .max()
        else {
            return false;
        };
        // The writes on their way through the log may all be documents.
        let backlog = backlog + self.gateway.outbox.unapplied_bytes() as u64;
        if backlog <= INDEX_BACKLOG_BYTES {
            return false;
        }
        let allowed_bytes = WINDOW_BYTES * (3 * INDEX_BACKLOG_BYTES).saturating_sub(backlog)
            / (2 * INDEX_BACKLOG_BYTES);
        let window = self.gateway.now.mono_us / WINDOW_US;
        let load = &mut self.session(client).load;
        if load.window != window {
            *load = Load { window, bytes: 0 };
        }
        if load.bytes > allowed_bytes {
            self.gateway.sessions.stall(client);
            return true;
        }
        load.bytes += DOCUMENT_BYTES + args.iter().map(|it| it.len() as u64).sum::<u64>();
        false
    }
}
