//! Clients that wait for entries of streams: XREAD with BLOCK.
//!
//! Such a read takes nothing away, so the log does not know of it. It runs again when one of its keys has changed.

use std::collections::{BTreeMap, BTreeSet};

use kv::{ReadWait, Rejection, Store};
use resp::{Encoder, Protocol};

use crate::client::{ClientId, ClientPort};
use crate::connection::Connections;
use crate::connection::account::Message;
use crate::connection::blocked::{Blocked, Deadline, WaitEnd};
use crate::errors::UNBLOCKED;

use super::{BlockedClients, Blocking};

/// The interval between two reports of borrowed keys, and the most bytes in one.
const REPORT_US: u64 = 250_000;
const REPORT_BYTES_MAX: usize = 1 << 20;

/// The index of the clients that wait for streams.
#[derive(Debug, Default)]
pub(crate) struct StreamWaits {
    /// The clients that wait for each key, by database.
    keys: BTreeMap<(u8, Vec<u8>), BTreeSet<ClientId>>,
    /// Clients whose keys have changed.
    changed: BTreeSet<ClientId>,
    /// Clients that wait for several keys of database 0, and so keep the borrowed ones.
    joint: BTreeSet<ClientId>,
    reported_us: u64,
}

/// The last reply in each protocol. The readers of one entry mostly get equal replies, and then share the bytes.
#[derive(Default)]
struct LastReplies {
    resp2: Message,
    resp3: Message,
}

impl StreamWaits {
    /// Notes a change of a key.
    #[inline]
    pub(crate) fn note_change(&mut self, database: u8, key: &[u8]) {
        if !self.keys.is_empty()
            && let Some(clients) = self.keys.get(&(database, key.to_vec()))
        {
            self.changed.extend(clients);
        }
    }

    /// Notes that every key may have changed.
    pub(crate) fn note_changes(&mut self) {
        self.changed.extend(self.keys.values().flatten());
    }

    /// Returns the borrowed keys that waits keep, if a report of them is due.
    pub(crate) fn take_report(&mut self, store: &Store, now_us: u64) -> Vec<Vec<u8>> {
        if self.joint.is_empty()
            || !store.state().loans.is_in_use()
            || now_us < self.reported_us + REPORT_US
        {
            return Vec::new();
        }
        self.reported_us = now_us;
        let (mut keys, mut bytes) = (Vec::new(), 0);
        for ((_, key), clients) in &self.keys {
            if store.state().loans.is_borrowed(key)
                && !clients.is_disjoint(&self.joint)
                && bytes + key.len() <= REPORT_BYTES_MAX
            {
                bytes += key.len();
                keys.push(key.clone());
            }
        }
        keys
    }

    pub(super) fn insert(&mut self, client: ClientId, wait: &ReadWait) {
        if wait.database == 0 && wait.keys().len() > 1 {
            self.joint.insert(client);
        }
        for key in wait.keys() {
            self.keys
                .entry((wait.database, key.clone()))
                .or_default()
                .insert(client);
        }
    }

    pub(super) fn remove(&mut self, client: ClientId, wait: &ReadWait) {
        self.changed.remove(&client);
        self.joint.remove(&client);
        for key in wait.keys() {
            let key = (wait.database, key.clone());
            if let Some(clients) = self.keys.get_mut(&key) {
                clients.remove(&client);
                if clients.is_empty() {
                    self.keys.remove(&key);
                }
            }
        }
    }
}

impl BlockedClients {
    /// Blocks a client whose read has found nothing.
    pub(crate) fn begin_read_wait(
        &mut self,
        connections: &mut Connections,
        now_us: u64,
        client: ClientId,
        wait: ReadWait,
        is_silent: bool,
    ) {
        let until_us = now_us.saturating_add(wait.timeout_ms.saturating_mul(1_000));
        let deadline = (wait.timeout_ms > 0).then_some(Deadline::Local(until_us));
        self.block(
            connections,
            client,
            Blocked::Streams { wait, is_silent },
            deadline,
        );
        if (connections.find(client)).is_some_and(|it| it.info.port == ClientPort::Relayed) {
            // The endpoint tells the relay the ids.
            connections.flush(client);
        }
    }
}

impl Blocking<'_> {
    /// Repeats the reads whose keys have changed. Called between entries.
    pub(crate) fn answer_reads(&mut self) {
        let store = self.group.store();
        let last = &mut LastReplies::default();
        while let Some(client) = self.blocked.streams.changed.pop_first() {
            let is_relayed = self
                .connections
                .find(client)
                .is_some_and(|it| it.uses_marks());
            self.try_reply(client, last, |wait, out| {
                store.read_again_for(is_relayed, wait, out)
            });
        }
    }

    /// Ends the wait of a client before its streams have an entry.
    pub(crate) fn end_read_wait(&mut self, client: ClientId, end: WaitEnd) {
        self.try_reply(client, &mut LastReplies::default(), |_, out| {
            match end {
                WaitEnd::Timeout => out.null_array(),
                WaitEnd::Error => out.error(UNBLOCKED),
            }
            Ok(true)
        });
    }

    /// Answers a client if `write` returns true, or fails.
    fn try_reply(
        &mut self,
        client: ClientId,
        last: &mut LastReplies,
        write: impl FnOnce(&ReadWait, &mut Encoder<'_>) -> Result<bool, Rejection>,
    ) {
        let mut reply = Vec::new();
        if let Some(connection) = self.connections.find(client)
            && let Some(Blocked::Streams { wait, is_silent }) = &connection.wait.blocked
        {
            let written = write(wait, &mut Encoder::new(&mut reply, connection.protocol));
            match &written {
                Ok(true) => {}
                Ok(false) => return,
                Err(rejection) => reply = rejection.reply(),
            }
            let message = match connection.protocol {
                Protocol::Resp2 => &mut last.resp2,
                Protocol::Resp3 => &mut last.resp3,
            };
            if message.bytes() != reply {
                *message = Message::new(reply);
            }
            self.answer(client, message, written.err().as_ref(), *is_silent);
        }
    }
}
