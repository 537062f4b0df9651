//! Parses the arguments of MIGRATE, and makes the commands for its target.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::commands::reply::{NOT_AN_INTEGER, SYNTAX, integer, is};
use crate::connection::blocked::MigratedKey;

/// Redis uses this in place of a timeout that is not positive.
const DEFAULT_TIMEOUT_MS: u64 = 1_000;

const KEY_BESIDE_KEYS: &str =
    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string";

/// `MIGRATE host port <key | ""> db timeout [COPY] [REPLACE] [AUTH password] [AUTH2 user password] [KEYS key ...]`
pub(super) struct Arguments<'a> {
    pub(super) host: &'a [u8],
    /// `None` if the argument is no port.
    pub(super) port: Option<u16>,
    pub(super) timeout_ms: u64,
    pub(super) is_copy: bool,
    replaces: bool,
    keys: &'a [&'a [u8]],
    database: i64,
    /// The arguments of AUTH.
    login: &'a [&'a [u8]],
}

impl<'a> Arguments<'a> {
    /// The error is the reply.
    pub(super) fn parse(args: &'a [&'a [u8]]) -> Result<Self, &'static str> {
        let [_, host, port, key, database, timeout, options @ ..] = args else {
            return Err(SYNTAX);
        };
        let (mut is_copy, mut replaces) = (false, false);
        let (mut keys, mut login, mut options) = (&args[3..4], &args[..0], options);
        while let [option, rest @ ..] = options {
            options = rest;
            match &option.to_ascii_lowercase()[..] {
                b"copy" => is_copy = true,
                b"replace" => replaces = true,
                b"auth" | b"auth2" => {
                    let count = if is(option, "auth") { 1 } else { 2 };
                    (login, options) = rest.split_at_checked(count).ok_or(SYNTAX)?;
                }
                b"keys" if key.is_empty() => (keys, options) = rest.split_at(rest.len()),
                b"keys" => return Err(KEY_BESIDE_KEYS),
                _ => return Err(SYNTAX),
            }
        }
        let timeout_ms = u64::try_from(integer(timeout).ok_or(NOT_AN_INTEGER)?).ok();
        let port = integer(port).and_then(|port| u16::try_from(port).ok());
        Ok(Arguments {
            host,
            port: port.filter(|port| *port > 0),
            timeout_ms: timeout_ms
                .filter(|ms| *ms > 0)
                .unwrap_or(DEFAULT_TIMEOUT_MS),
            is_copy,
            replaces,
            keys,
            database: integer(database).ok_or(NOT_AN_INTEGER)?,
            login,
        })
    }

    /// Returns each key once, in the order of the request.
    pub(super) fn distinct_keys(&self) -> Vec<MigratedKey> {
        let mut seen = BTreeSet::new();
        let distinct = self.keys.iter().copied().filter(|key| seen.insert(*key));
        let key = |name: &[u8]| MigratedKey {
            name: Bytes::copy_from_slice(name),
            ..MigratedKey::default()
        };
        distinct.map(key).collect()
    }

    /// Returns the commands that precede the first RESTORE.
    pub(super) fn preparations(&self) -> Vec<Vec<Bytes>> {
        let select = vec![Bytes::from("SELECT"), self.database.to_string().into()];
        if self.login.is_empty() {
            return vec![select];
        }
        let mut auth = vec![Bytes::from("AUTH")];
        auth.extend(self.login.iter().map(|word| Bytes::copy_from_slice(word)));
        vec![auth, select]
    }

    pub(super) fn restore(&self, key: Bytes, ttl_ms: u64, payload: Bytes) -> Vec<Bytes> {
        let mut command = vec![
            Bytes::from("RESTORE"),
            key,
            ttl_ms.to_string().into(),
            payload,
        ];
        command.extend(self.replaces.then(|| Bytes::from("REPLACE")));
        command
    }
}
