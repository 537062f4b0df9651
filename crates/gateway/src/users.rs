//! Logins of this node's clients, and the effects that a change of users has on them.
//!
//! The users are replicated state ([`kv::users`]), and a gateway may lag. So a login is provisional until a read index
//! that was asked for after it is applied ([`rounds`]). Nobody waits for that to read or write. Instead the writes of a
//! provisional login carry the digest of its password, and each change of users checks that login again.
//! A login by certificate carries a reserved digest in place of a password's, and so follows the same rule.

pub(crate) mod rounds;
pub(crate) mod sources;

use bytes::Bytes;

use self::rounds::Rounds;
use self::sources::Sources;

/// A gateway's state about users. None of it is replicated.
#[derive(Debug, Default)]
pub(crate) struct Access {
    pub(crate) rounds: Rounds,
    pub(crate) sources: Sources,
    /// No change of `sources` is sent again before this time.
    pub(crate) next_offer_us: u64,
    /// The same for the record of this node's `requirepass`.
    pub(crate) next_setting_us: u64,
    /// The last value of CONFIG SET requirepass at this node, for CONFIG GET.
    pub(crate) clear_password: Option<Bytes>,
    /// The passwords that `requirepass-file` has replaced, until the default user has followed.
    pub(crate) replaced_passwords: Vec<kv::users::Sha256>,
    /// True once a client has presented a certificate as its login, even one that names no user.
    pub(crate) has_certificate_logins: bool,
    /// The users have changed since the last tick.
    pub(crate) has_changed: bool,
}
