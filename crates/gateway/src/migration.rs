//! The values that the gateway and the shell exchange about MIGRATE.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv::export::Payload;

use crate::client::ClientId;

/// The most requests that the shell carries out at a time.
const RUNNING_MAX: usize = 64;

/// The size of the pieces in which a large value is encoded.
const PIECE_BYTES: usize = 256 << 10;

/// Commands for another server. Report the outcome with `Gateway::answer_migration`.
#[derive(Clone, Debug)]
pub struct MigrateRequest {
    /// The client, which has one request at a time.
    pub client: ClientId,
    pub host: String,
    pub port: u16,
    /// The longest wait for the connection, and for each read or write.
    pub timeout_ms: u64,
    /// AUTH and SELECT. All must have succeeded before the first RESTORE is sent.
    pub preparations: Vec<Vec<Bytes>>,
    /// One RESTORE for each key.
    pub restores: Vec<Vec<Bytes>>,
    /// For each RESTORE of a large value, the payload that replaces its empty argument at
    /// [`MigrateRequest::PAYLOAD_PLACE`].
    pub payloads: Vec<Option<Payload>>,
}

impl MigrateRequest {
    /// The place of the payload among the words of RESTORE.
    pub const PAYLOAD_PLACE: usize = 3;

    /// Returns the bytes that it holds while it runs. A large value shares the memory of its key.
    fn byte_count(&self) -> usize {
        let words = self.restores.iter().flatten();
        let has_large = self.payloads.iter().any(Option::is_some);
        words.map(Bytes::len).sum::<usize>() + usize::from(has_large) * PIECE_BYTES
    }
}

/// The outcome of a [`MigrateRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MigrateAnswer {
    /// For each RESTORE that the target has answered: true if it succeeded.
    pub restored: Vec<bool>,
    /// The failure of the connection, or else the target's first error.
    pub error: Option<MigrateError>,
}

/// A failure of a [`MigrateRequest`], with its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MigrateError {
    Connect(String),
    Write(String),
    Read(String),
    /// The target has replied with this error.
    Refused(String),
}

/// The requests for the shell.
#[derive(Debug, Default)]
pub struct Migrations {
    /// The requests that the shell has not taken.
    pub unsent: Vec<MigrateRequest>,
    /// The size of each unanswered request. Its client may have left.
    running: BTreeMap<ClientId, usize>,
}

impl Migrations {
    /// Queues a request. The error is the reply if too many are under way.
    pub(crate) fn start(&mut self, request: MigrateRequest) -> Result<(), String> {
        if self.running.len() >= RUNNING_MAX {
            return Err(format!(
                "ERR this node runs {RUNNING_MAX} other MIGRATE commands, nothing was moved; try again"
            ));
        }
        self.running.insert(request.client, request.byte_count());
        self.unsent.push(request);
        Ok(())
    }

    /// Counts a request as answered.
    pub(crate) fn end(&mut self, client: ClientId) {
        self.running.remove(&client);
    }

    /// Returns the size of a client's unanswered request.
    pub(crate) fn bytes_of(&self, client: ClientId) -> usize {
        self.running.get(&client).copied().unwrap_or(0)
    }
}
