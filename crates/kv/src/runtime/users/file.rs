//! Users in the format of Redis's `aclfile`: a line `user NAME RULE…` for each.

use std::collections::BTreeMap;

use thiserror::Error;

use super::password::Sha256;
use super::user::{RuleError, User, join_selectors};
use super::{DEFAULT_NAME, is_one_word};
use crate::runtime::CommandTable;

/// The users of a file, with their passwords hashed.
#[derive(Clone, Debug)]
pub struct UsersFile {
    users: BTreeMap<Vec<u8>, User>,
    digest: Sha256,
}

/// The first fault of a file. It quotes no rule, because a mistyped rule may be a password.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FileError {
    /// The line of this number describes no user.
    #[error("line {0} must begin with `user` and a name")]
    NoUser(usize),
    /// The line of this number repeats a name.
    #[error("line {0} names a user for the second time")]
    Duplicate(usize),
    /// A rule is wrong: the number of its line, its number in the line, and its fault.
    #[error("line {0}, rule {1}: {2}")]
    Rule(usize, usize, RuleError),
    /// The file is empty, as it is for a moment while it is overwritten.
    #[error("it names no user")]
    Empty,
}

impl UsersFile {
    /// Reads a file. Empty lines and lines that begin with `#` are skipped.
    ///
    /// # Errors
    /// If any line is wrong.
    pub fn parse(table: &CommandTable, text: &[u8]) -> Result<UsersFile, FileError> {
        let mut users = BTreeMap::new();
        for (number, line) in (1..).zip(text.split(|&byte| byte == b'\n')) {
            let words = line.split(u8::is_ascii_whitespace);
            let words: Vec<&[u8]> = words.filter(|word| !word.is_empty()).collect();
            let (name, rules) = match &words[..] {
                [] | [[b'#', ..], ..] => continue,
                [b"user", name, rules @ ..] if is_one_word(name) => (name, rules),
                _ => return Err(FileError::NoUser(number)),
            };
            let mut user = User::new(name);
            for (place, rule) in (1..).zip(join_selectors(rules)) {
                user.apply(table, &rule)
                    .map_err(|error| FileError::Rule(number, place, error))?;
            }
            if users.insert(name.to_vec(), user).is_some() {
                return Err(FileError::Duplicate(number));
            }
        }
        match users.is_empty() {
            true => Err(FileError::Empty),
            false => Ok(UsersFile {
                users,
                digest: Sha256::of(text),
            }),
        }
    }

    /// The digest of the file's text.
    pub fn digest(&self) -> Sha256 {
        self.digest
    }

    /// Returns true if the file keeps clients without a password out.
    pub fn requires_login(&self) -> bool {
        self.users
            .get(DEFAULT_NAME)
            .is_some_and(|user| !user.accepts(None))
    }

    /// The file as arguments of a change: its digest, then the name and the stored form of each user.
    pub fn to_args(&self) -> impl Iterator<Item = Vec<u8>> {
        let users = self
            .users
            .iter()
            .flat_map(|(name, user)| [name.clone(), user.encode()]);
        std::iter::once(self.digest.as_bytes().into()).chain(users)
    }
}
