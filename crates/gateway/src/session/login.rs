//! The user of one connection.

use bytes::Bytes;
use kv::users::{Sha256, UserId};

/// A connection's user, and the proof that it gave.
#[derive(Debug, Default)]
pub(crate) struct Login {
    pub(crate) user: UserId,
    /// The user's name; `None` for the default user.
    pub(crate) name: Option<Bytes>,
    /// The password that the client gave.
    pub(crate) password: Option<Sha256>,
    /// The login is provisional until this round is confirmed.
    pub(crate) round: Round,
    /// The wait of the first request in the input.
    pub(crate) delay: Option<Delay>,
    /// The last request that may wait for a key. A change of rights checks it again.
    pub(crate) blocking_request: Vec<Vec<u8>>,
    /// The command by which the client hears of other clients' requests: MONITOR or CLIENT TRACKING.
    pub(crate) feed: Option<&'static kv::CommandSpec>,
}

/// A request that waits for current users, or for `acl-file`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delay {
    pub(crate) since_us: u64,
    pub(crate) round: Round,
    /// The number of its request for the file; 0 if it is not ACL LOAD.
    pub(crate) file_request: u64,
}

impl Login {
    pub(crate) fn name(&self) -> &[u8] {
        self.name.as_deref().unwrap_or(kv::users::DEFAULT_NAME)
    }
}

/// The number of a read index that confirms logins. The default is confirmed from the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Round(pub(crate) u64);
