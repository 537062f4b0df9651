//! Users in the format of Redis's `aclfile`: a line `user NAME RULE…` for each.

use std::collections::BTreeMap;

use thiserror::Error;

use super::password::Sha256;
use super::selector::Selector;
use super::user::{RuleError, User, join_selectors, parts_of};
use super::{DEFAULT_NAME, is_one_word};
use crate::runtime::CommandTable;

/// The longest word that an error quotes.
const WORD_BYTES_MAX: usize = 80;

/// The beginnings of rules that are plain words.
const KEYWORD_STEMS: [&str; 8] = ["all", "cle", "noc", "nop", "res", "san", "ski", "of"];

/// The users of a file, with their passwords hashed.
#[derive(Clone, Debug)]
pub struct UsersFile {
    users: BTreeMap<Vec<u8>, User>,
    digest: Sha256,
}

/// The first fault of a file. It quotes no word that may be a password.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FileError {
    /// The line of this number describes no user.
    #[error("line {0} must begin with `user` and a name")]
    NoUser(usize),
    /// The line of this number repeats a name.
    #[error("line {0} names a user for the second time")]
    Duplicate(usize),
    /// A rule is wrong: the number of its line, and the rule with its fault.
    #[error("line {0}, {1}")]
    Rule(usize, String),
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
                user.apply(table, &rule).map_err(|error| {
                    FileError::Rule(number, describe(table, place, &rule, error))
                })?;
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

    pub fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.users.keys().map(Vec::as_slice)
    }

    pub(super) fn user(&self, name: &[u8]) -> Option<&User> {
        self.users.get(name)
    }

    /// Returns the form in which a node keeps the file: each of [`UsersFile::to_args`] after its length, in 4 bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        let framed = |arg: Vec<u8>| [&(arg.len() as u32).to_le_bytes()[..], &arg].concat();
        self.to_args().flat_map(framed).collect()
    }

    /// Reads the result of [`UsersFile::to_bytes`].
    pub fn from_bytes(table: &CommandTable, mut bytes: &[u8]) -> Option<UsersFile> {
        let mut args = Vec::new();
        while !bytes.is_empty() {
            let (length, rest) = bytes.split_first_chunk()?;
            let (arg, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            args.push(arg);
            bytes = rest;
        }
        let (digest, users) = args.split_first().filter(|it| it.1.len() % 2 == 0)?;
        let user = |&[name, rules]: &[&[u8]; 2]| (name.to_vec(), User::decode(table, name, rules));
        Some(UsersFile {
            users: users.as_chunks::<2>().0.iter().map(user).collect(),
            digest: Sha256::from_bytes(digest)?,
        })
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

/// Names a wrong rule by its place in the line, and by its wrong word if that is no password.
fn describe(table: &CommandTable, place: usize, rule: &[u8], error: RuleError) -> String {
    let mut selector = Selector::default();
    let mut parts = parts_of(rule).into_iter();
    let part = parts.find(|part| selector.apply(table, part).is_err());
    let word = part.as_deref().unwrap_or(rule);
    let bare = word.strip_prefix(b"(").unwrap_or(word);
    let is_like_keyword = bare.iter().all(|it| it.is_ascii_lowercase() || *it == b'-')
        && KEYWORD_STEMS
            .iter()
            .any(|it| bare.starts_with(it.as_bytes()));
    let is_rule = matches!(bare, [b'+' | b'-' | b'~' | b'%' | b'&' | b'@', ..]);
    if (is_rule || is_like_keyword || super::databases::is_limit(bare)) && !word.contains(&b' ') {
        let shown = word[..word.len().min(WORD_BYTES_MAX)].escape_ascii();
        return format!("rule {place} `{shown}`: {error}");
    }
    format!("rule {place} (not shown, because it may be a password): {error}")
}
