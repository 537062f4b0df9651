//! Follows the large pops that no receipt lists, until their replies are written: plain pops, and those of sessions.
//!
//! A small reply needs none of this. It causes no eviction, and every replica keeps it for its session.

use std::collections::BTreeMap;

use kv::{Store, WaitNote};

use crate::client::ClientId;
use crate::connection::account::FREE_BYTES;
use crate::connection::{Connection, ReplyEnd};

use super::{BlockedClients, Blocking};

#[derive(Debug, Default)]
pub(crate) struct UnlistedPops(BTreeMap<ClientId, Vec<Unlisted>>);

#[derive(Debug)]
struct Unlisted {
    record: Vec<u8>,
    is_blocking: bool,
    /// The position after its reply in the client's output, once that is made.
    end: Option<u64>,
}

impl UnlistedPops {
    /// Keeps a pop whose reply comes next, if it is large.
    pub(crate) fn hold(&mut self, client: ClientId, is_blocking: bool, record: Vec<u8>) {
        if record.len() > FREE_BYTES {
            self.0.entry(client).or_default().push(Unlisted {
                record,
                is_blocking,
                end: None,
            });
        }
    }

    /// Notes the reply to a client's newest pop. Returns the pop's return if that reply was cut.
    pub(super) fn answered(&mut self, client: ClientId, end: ReplyEnd) -> Option<WaitNote> {
        let pops = self.0.get_mut(&client)?;
        let mut pop = pops.pop_if(|it| it.end.is_none())?;
        if let ReplyEnd::At(end) = end {
            pop.end = Some(end);
            pops.push(pop);
            return None;
        }
        if pops.is_empty() {
            self.0.remove(&client);
        }
        (end == ReplyEnd::Cut).then_some(WaitNote::Return(None, pop.record))
    }

    pub(super) fn written(&mut self, client: ClientId, position: u64) {
        if let Some(pops) = self.0.get_mut(&client) {
            pops.retain(|it| it.end.is_none_or(|end| end > position));
            if pops.is_empty() {
                self.0.remove(&client);
            }
        }
    }

    /// Takes the returns of a client that will get no more output. The newest comes first, which restores the order.
    fn take_returns(&mut self, client: ClientId, connection: &Connection) -> Vec<WaitNote> {
        // A client may send a plain pop only to remove elements, and leave without its reply.
        let is_cut = connection.is_closing() && !connection.has_quit();
        // The log takes back only a session's last request. The sidecar gets the kept replies to earlier ones.
        let last = connection.attachment.as_ref().map(|it| it.logged);
        let pops = self.0.remove(&client).unwrap_or_default().into_iter().rev();
        pops.filter(|it| it.is_blocking || is_cut)
            .filter(|it| Store::number_of_pop(&it.record).is_none_or(|it| Some(it) == last))
            .map(|it| WaitNote::Return(None, it.record))
            .collect()
    }
}

impl BlockedClients {
    /// Notes the reply to a client's pop in this node's own log.
    pub(crate) fn pop_answered(&mut self, client: ClientId, end: ReplyEnd) {
        self.keys.pops.answered(client, end);
        let note = self.keys.unlisted.answered(client, end);
        self.keys.notes.extend(note);
    }

    /// Forgets the pops whose replies end before this position of a client's output.
    pub(crate) fn pops_written(&mut self, client: ClientId, position: u64) {
        self.keys.pops.written(client, position);
        self.keys.unlisted.written(client, position);
        self.lanes.written(client, position);
    }

    /// Queues the return of the pops whose replies a disconnected client lacks.
    pub(crate) fn return_pops(&mut self, client: ClientId, connection: &Connection) {
        let returns = self.keys.unlisted.take_returns(client, connection);
        self.keys.notes.extend(returns);
        self.keys.pops.remove_client(client);
        self.lanes.remove_client(client);
    }
}

impl Blocking<'_> {
    /// Closes the sidecars' connections whose output was dropped, each after the returns of its pops. Otherwise the
    /// sidecar could resume its session first, and would then need a kept reply that is too large to keep.
    pub(super) fn close_cut_sessions(&mut self) {
        for client in self.connections.take_cut() {
            let Some(connection) = self.connections.find(client) else {
                continue;
            };
            let returns = self.blocked.keys.unlisted.take_returns(client, connection);
            if returns.is_empty() {
                self.connections.close(client);
                continue;
            }
            for note in returns {
                self.outbox.push_note(note, self.config, self.now.mono_us);
            }
            self.outbox.gathering().plan.close(client);
        }
    }
}
