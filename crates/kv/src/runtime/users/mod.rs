//! Users and their rights: the access control lists of Redis 7.0.
//!
//! Users are records of the system database, and [`Users`] holds them in parsed form. Only the
//! command [`CHANGE`] changes them, and it never contains a clear password.
//!
//! A gateway checks a request by the users that it has applied, which may be old. So each write names its [`Caller`]
//! in the log, and every replica checks it again at apply. A read is checked again at its read index.

mod caller;
mod change;
mod command_rules;
mod databases;
mod denial;
mod edit;
mod file;
mod later_names;
mod password;
mod request;
mod selector;
pub mod supplied;
mod user;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::command::CommandTable;
use crate::system::{System, tables};

pub(crate) use caller::Acting;
pub use caller::ScriptFlushes;
pub use caller::{Caller, Proof};
pub use change::UserChange;
pub use change::{CHANGE, NodeChange, hide_passwords};
pub use databases::HiddenDatabases;
pub use denial::{Context, Denial, Reason};
pub use file::{FileError, UsersFile};
pub(crate) use later_names::is_later as is_later_name;
pub use password::Sha256;
pub(super) use request::keys as request_keys;
pub use user::{RuleError, User};

/// The name of a new connection's user.
pub const DEFAULT_NAME: &[u8] = b"default";

/// A user's number. It is never reused, so connections of a deleted user gain nothing when its name comes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserId(u64);

impl UserId {
    /// The id of the default user.
    pub const DEFAULT: UserId = UserId(0);

    pub fn number(self) -> u64 {
        self.0
    }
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
    /// The last `requirepass` of each node, by the digits of its id.
    node_passwords: BTreeMap<Vec<u8>, Option<Sha256>>,
    seen_passwords: Vec<Sha256>,
    files: Vec<Sha256>,
    /// The users that come from files.
    file_names: Vec<Vec<u8>>,
    resets: Vec<Sha256>,
}

impl Users {
    /// Reads the users from their tables.
    pub(crate) fn of(table: &CommandTable, system: System<'_>) -> Users {
        let digests = |bytes: Option<Vec<u8>>| digests_of(&bytes.unwrap_or_default());
        let mut users = Users {
            requirepass: digests(tables::REQUIREPASS.get(system, &()))
                .first()
                .copied(),
            seen_passwords: digests(tables::SEEN_PASSWORDS.get(system, &())),
            files: digests(tables::USER_FILES.get(system, &())),
            file_names: names_of(&tables::USER_FILE_NAMES.get(system, &()).unwrap_or_default()),
            resets: digests(tables::USER_RESETS.get(system, &())),
            ..Users::default()
        };
        for (node, entry) in tables::NODE_PASSWORDS.entries(system) {
            let password = digests(tables::NODE_PASSWORDS.decode(entry)).pop();
            users.node_passwords.insert(node.to_vec(), password);
        }
        for (name, entry) in tables::USERS.entries(system) {
            users.insert(
                table,
                name,
                &tables::USERS.decode(entry).unwrap_or_default(),
            );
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

    /// Parses the record of a user.
    fn insert(&mut self, table: &CommandTable, name: &[u8], record: &[u8]) {
        let user = Arc::new(User::decode(table, name, record));
        self.by_id.insert(user.id(), Arc::clone(&user));
        self.by_name.insert(name.into(), user);
    }

    fn forget(&mut self, name: &[u8]) {
        if let Some(user) = self.by_name.remove(name) {
            self.by_id.remove(&user.id());
        }
    }
}

/// Returns true if a name or pattern has no byte that would split a line of ACL LIST.
fn is_one_word(text: &[u8]) -> bool {
    !text
        .iter()
        .any(|byte| matches!(byte, 0 | b'\t'..=b'\r' | b' '))
}

fn names_of(record: &[u8]) -> Vec<Vec<u8>> {
    let names = record.split(|&byte| byte == b' ');
    names.filter(|it| !it.is_empty()).map(Vec::from).collect()
}

fn digests_of(record: &[u8]) -> Vec<Sha256> {
    let digests = record.chunks(Sha256::BYTES);
    digests.filter_map(Sha256::from_bytes).collect()
}
