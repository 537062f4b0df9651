//! Clients of this node that wait for entries of streams: XREAD with BLOCK.
//!
//! Such a read takes nothing away, so the log does not know of it. It is executed again here when one of its keys has changed.

use std::collections::{BTreeMap, BTreeSet};

use kv::ReadWait;
use resp::{Encoder, Protocol};

use crate::config::ClientId;
use crate::gateway::Gateway;
use crate::node::Node;
use crate::session::SessionWait;

/// The reads of this node's clients that wait.
#[derive(Debug, Default)]
pub(crate) struct ReadWaits {
    clients: BTreeMap<ClientId, Reader>,
    /// The clients that wait for each key, by database.
    keys: BTreeMap<(u8, Vec<u8>), BTreeSet<ClientId>>,
    /// The deadlines, in microseconds.
    deadlines: BTreeSet<(u64, ClientId)>,
    /// Clients whose keys have changed.
    changed: BTreeSet<ClientId>,
}

#[derive(Debug)]
struct Reader {
    wait: ReadWait,
    until_us: u64,
    protocol: Protocol,
    is_silent: bool,
}

impl ReadWaits {
    /// Notes a change of a key.
    pub(crate) fn note_change(&mut self, database: u8, key: &[u8]) {
        if !self.keys.is_empty()
            && let Some(clients) = self.keys.get(&(database, key.to_vec()))
        {
            self.changed.extend(clients);
        }
    }

    /// Notes that every key may have changed.
    pub(crate) fn note_changes(&mut self) {
        self.changed.extend(self.clients.keys());
    }

    /// The clients that wait.
    pub(crate) fn clients(&self) -> impl Iterator<Item = ClientId> + '_ {
        self.clients.keys().copied()
    }

    fn insert(&mut self, client: ClientId, reader: Reader) {
        self.deadlines.insert((reader.until_us, client));
        for key in reader.wait.keys() {
            let key = (reader.wait.database, key.clone());
            self.keys.entry(key).or_default().insert(client);
        }
        self.clients.insert(client, reader);
    }

    /// Forgets a client.
    pub(crate) fn remove(&mut self, client: ClientId) {
        self.take(client);
    }

    fn take(&mut self, client: ClientId) -> Option<Reader> {
        let reader = self.clients.remove(&client)?;
        self.changed.remove(&client);
        self.deadlines.remove(&(reader.until_us, client));
        for key in reader.wait.keys() {
            let key = (reader.wait.database, key.clone());
            if let Some(clients) = self.keys.get_mut(&key) {
                clients.remove(&client);
                if clients.is_empty() {
                    self.keys.remove(&key);
                }
            }
        }
        Some(reader)
    }
}

impl Gateway {
    /// Blocks a client whose read has found nothing.
    pub(crate) fn begin_read_wait(&mut self, client: ClientId, wait: ReadWait, is_silent: bool) {
        let Some(session) = self.sessions.find_mut(client) else {
            return;
        };
        session.waits = Some(SessionWait::Read);
        let until_us = match wait.timeout_ms {
            0 => u64::MAX,
            timeout_ms => self
                .now
                .mono_us
                .saturating_add(timeout_ms.saturating_mul(1_000)),
        };
        let reader = Reader {
            wait,
            until_us,
            protocol: session.protocol,
            is_silent,
        };
        self.read_waits.insert(client, reader);
    }
}

impl Node<'_> {
    /// Repeats the reads whose keys have changed. Called between entries.
    pub(crate) fn answer_reads(&mut self) {
        for client in std::mem::take(&mut self.gateway.read_waits.changed) {
            let Some(reader) = self.gateway.read_waits.clients.get(&client) else {
                continue;
            };
            let mut reply = Vec::new();
            let mut out = Encoder::new(&mut reply, reader.protocol);
            if self.group.machine.store.read_again(&reader.wait, &mut out) {
                self.end_read_wait(client, |out| out.raw(&reply));
            }
        }
    }

    /// Answers reads that have waited long enough. Called every tick.
    pub(crate) fn end_due_reads(&mut self) {
        while let Some(&(until_us, client)) = self.gateway.read_waits.deadlines.first()
            && until_us <= self.gateway.now.mono_us
        {
            self.end_read_wait(client, |out| out.null_array());
        }
    }

    /// Ends the wait of a client with a reply.
    pub(crate) fn end_read_wait(
        &mut self,
        client: ClientId,
        reply_with: impl FnOnce(&mut Encoder<'_>),
    ) {
        if let Some(reader) = self.gateway.read_waits.take(client) {
            let mut reply = Vec::new();
            reply_with(&mut Encoder::new(&mut reply, reader.protocol));
            self.end_session_wait(client, &reply, reader.is_silent);
        }
    }
}
