//! Users and their rights: the access control lists of Redis 7.0.
//!
//! Users are keys of the system database, so they are part of snapshots and of the state's hash. [`Users`] holds them
//! in parsed form. Only the command [`CHANGE`] changes them, and it never contains a clear password.
//!
//! A gateway checks a request by the users that it has applied, which may be old. So each write names its [`Caller`]
//! in the log, and every replica checks it again at apply. A read is checked again at its read index.

mod caller;
mod change;
mod command_rules;
mod denial;
mod file;
mod password;
mod request;
mod selector;
mod user;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::database::Database;
use crate::scripts::text_of;
use crate::table::CommandTable;

pub(crate) use caller::Acting;
pub use caller::{Caller, Proof};
pub use change::{CHANGE, NodeChange, hide_passwords};
pub use denial::{Context, Denial, Reason};
pub use file::{FileError, UsersFile};
pub use password::Sha256;
pub use user::{RuleError, User};

/// The name of the user that a new connection is.
pub const DEFAULT_NAME: &[u8] = b"default";

/// The prefix of a user's name in the system database.
const USER_PREFIX: &[u8] = b"user:";
/// The last id that was given to a user.
const LAST_ID_KEY: &[u8] = b"users:last-id";
/// See [`Users::requirepass`].
const REQUIREPASS_KEY: &[u8] = b"users:requirepass";
/// See [`Users::files`].
const FILES_KEY: &[u8] = b"users:files";
/// The names in the last file that was applied, with spaces between them.
const FILE_NAMES_KEY: &[u8] = b"users:file-names";
/// See [`Users::resets`].
const RESETS_KEY: &[u8] = b"users:resets";

/// A user's number. It is never reused, so connections of a deleted user gain nothing when its name comes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserId(u64);

impl UserId {
    /// The id of the default user.
    pub const DEFAULT: UserId = UserId(0);
}

/// The users at one position of the log.
///
/// The default user is absent until a command or a file changes it. Until then it may do everything, and its password
/// is the setting `requirepass`.
#[derive(Debug, Default)]
pub struct Users {
    by_name: BTreeMap<Vec<u8>, Arc<User>>,
    by_id: BTreeMap<UserId, Arc<User>>,
    requirepass: Option<Sha256>,
    files: Vec<Sha256>,
    resets: Vec<Sha256>,
}

impl Users {
    /// Reads the users out of the system database.
    pub(crate) fn of(table: &CommandTable, system: &Database) -> Users {
        let mut users = Users::default();
        for entry in system.keys().entries() {
            if is_users_key(&entry.key) {
                users.note(table, &entry.key, &text_of(&entry.value));
            }
        }
        users
    }

    /// Returns true if the log restricts nobody.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty() && self.requirepass.is_none()
    }

    /// Finds a user by its name.
    pub fn named(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// Finds a user by its id.
    pub fn by_id(&self, id: UserId) -> Option<&Arc<User>> {
        self.by_id.get(&id)
    }

    /// The users in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<User>> {
        self.by_name.values()
    }

    /// The `requirepass` that a node has written into the log, for nodes without that setting.
    pub fn requirepass(&self) -> Option<Sha256> {
        self.requirepass
    }

    /// Digests of the latest files that were applied, the newest last.
    pub fn files(&self) -> &[Sha256] {
        &self.files
    }

    /// Tokens of the latest resets of the default user, the newest last.
    pub fn resets(&self) -> &[Sha256] {
        &self.resets
    }

    /// Takes over the value of a key of the system database.
    fn note(&mut self, table: &CommandTable, key: &[u8], value: &[u8]) {
        if let Some(name) = key.strip_prefix(USER_PREFIX) {
            let user = Arc::new(User::decode(table, name, value));
            self.by_id.insert(user.id(), Arc::clone(&user));
            self.by_name.insert(name.into(), user);
            return;
        }
        let mut digests = value.chunks(Sha256::BYTES).filter_map(Sha256::from_bytes);
        match key {
            REQUIREPASS_KEY => self.requirepass = digests.next(),
            FILES_KEY => self.files = digests.collect(),
            RESETS_KEY => self.resets = digests.collect(),
            _ => {}
        }
    }

    fn forget(&mut self, name: &[u8]) {
        if let Some(user) = self.by_name.remove(name) {
            self.by_id.remove(&user.id());
        }
    }
}

/// Returns true if a key of the system database belongs to this module.
fn is_users_key(key: &[u8]) -> bool {
    key.starts_with(USER_PREFIX) || key.starts_with(b"users:")
}

/// Returns true if a name or pattern has no byte that would split a line of ACL LIST.
fn is_one_word(text: &[u8]) -> bool {
    !text
        .iter()
        .any(|byte| matches!(byte, 0 | b'\t'..=b'\r' | b' '))
}
