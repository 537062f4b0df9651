//! Imports from a running Redis with `SCAN` and ordinary reads.
//!
//! The types and sizes of many keys are fetched first, so unsupported keys are only counted. Each
//! value is then read together with its expiry in one transaction. Values are read in bounded
//! groups, and large collections in parts, which limits memory.
//!
//! The source keeps running. As `SCAN` guarantees, keys that exist throughout are copied;
//! concurrent writes may be missed. Keys that vanish or change type meanwhile are counted.

mod large;
mod masters;
mod server;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use rdb::Kind;
use resp::{Value, encode_request};

pub(crate) use self::masters::Masters;
use super::{
    origin::Origin,
    record::{self, Record},
    selection::Selection,
    tally::{CHANGED_TYPE, GONE},
    target::{Target, error_text},
};
use crate::{
    client::{ClientError, Connection},
    failure::Failure,
};

/// Keys that one step of SCAN looks at.
const SCAN_COUNT: &str = "500";
/// Bytes of values that are read at once, not counting the last one.
const READ_BYTES_MAX: u64 = 1 << 20;
/// A collection that takes more memory at the source is read in parts.
const LARGE_BYTES: u64 = 1 << 20;
/// How long a reply of the source may take.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait before the source is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A running Redis.
pub(crate) struct Source {
    origin: Origin,
    patience: Duration,
    connection: Connection,
    /// The source supports PEXPIRETIME (Redis 7.0).
    knows_expiry_time: bool,
    /// The source supports HPEXPIRETIME (Redis 7.4).
    knows_field_times: bool,
    /// The source allows DUMP, in a format that we can read.
    knows_dump: bool,
}

/// The reason why a read at the source failed.
enum ReadError {
    /// The connection broke. A read changes nothing, so it can be retried.
    Broken(ClientError),
    /// A permanent error.
    Refused(String),
}

impl From<ClientError> for ReadError {
    fn from(error: ClientError) -> Self {
        Self::Broken(error)
    }
}

/// The result of one SCAN step.
#[derive(Default)]
struct ScanPage {
    next_cursor: Vec<u8>,
    /// Keys that are read several at once.
    small: Vec<Found>,
    /// Collections that are read in parts.
    large: Vec<Found>,
    /// Types that cannot be imported.
    skipped: Vec<String>,
    /// A reason for each key that vanished or changed.
    changed: Vec<&'static str>,
}

/// A key whose value was not read yet.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Found {
    key: Vec<u8>,
    kind: Kind,
    /// The value's approximate size.
    bytes: u64,
}

/// The result of reading a group of keys.
#[derive(Default)]
struct Read {
    records: Vec<Record>,
    /// See [`ScanPage::changed`].
    changed: Vec<&'static str>,
}

impl Source {
    /// Connects, and logs in.
    pub(crate) fn open(origin: Origin, patience: Duration) -> Result<Self, Failure> {
        let unusable = |error| Failure::usage(origin.explain(&error));
        let mut connection = origin.connect(0).map_err(unusable)?;
        let probe = ["PEXPIRETIME", "quorate:no-such-key"];
        let reply = connection.call(&probe, REPLY_TIMEOUT).map_err(unusable)?;
        if let Some(text) = reply.as_error()
            && text.starts_with(b"NOAUTH")
        {
            return Err(Failure::usage(format!(
                "{} wants a password: write --from {}://:PASSWORD@HOST:PORT, or give it in \
                 QUORATE_FROM_PASSWORD",
                origin.address,
                if origin.is_tls() { "rediss" } else { "redis" }
            )));
        }
        let mut knows = |words: &[&str]| {
            let reply = connection.call(words, REPLY_TIMEOUT);
            reply
                .map(|reply| reply.as_error().is_none())
                .map_err(Failure::running)
        };
        Ok(Self {
            knows_expiry_time: reply.as_integer().is_some(),
            knows_field_times: knows(&["HPEXPIRETIME", probe[1], "FIELDS", "1", "f"])?,
            knows_dump: knows(&["DUMP", probe[1]])?,
            origin,
            patience,
            connection,
        })
    }

    /// The connection, for questions about the server.
    pub(crate) fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    /// The databases to read, with their numbers of keys.
    pub(crate) fn databases(&mut self) -> Result<BTreeMap<u32, u64>, Failure> {
        let mut databases = keyspace(&self.text(&["INFO", "keyspace"])?);
        if let Some(only) = self.origin.database {
            databases.retain(|database, _| *database == only);
            databases.entry(only).or_default();
        }
        Ok(databases)
    }

    /// Reads the selected keys of one database into the target. `show` is called now and then.
    pub(super) fn copy(
        &mut self,
        database: u32,
        selection: &Selection,
        target: &mut Target,
        mut show: impl FnMut(&Target),
    ) -> Result<(), Failure> {
        self.select(database)?;
        let mut cursor = b"0".to_vec();
        loop {
            let page = self.insist(database, |source| source.scan(&cursor, selection))?;
            show(target);
            for kind in page.skipped {
                target.tally.skip_type(&kind);
            }
            for reason in page.changed {
                target.tally.skip_for(reason);
            }
            for keys in portions(page.small) {
                let now_ms = target.now_ms();
                let read = self.insist(database, |source| source.read(database, &keys, now_ms))?;
                for reason in read.changed {
                    target.tally.skip_for(reason);
                }
                for record in read.records {
                    target.put(record)?;
                    show(target);
                }
            }
            for found in page.large {
                self.copy_large(database, found, target)?;
                show(target);
            }
            cursor = page.next_cursor;
            if cursor == b"0" {
                return Ok(());
            }
        }
    }

    /// Returns a reply that is a text. An error reply is a failure.
    fn text(&mut self, words: &[&str]) -> Result<String, Failure> {
        let reply = self.connection.call(words, REPLY_TIMEOUT);
        let reply = reply.map_err(Failure::running)?;
        let Some(text) = reply.as_bytes() else {
            let (address, command) = (&self.origin.address, words.join(" "));
            let line = format!("{address} refused {command}: {}", error_text(&reply));
            return Err(Failure::running(line));
        };
        Ok(String::from_utf8_lossy(text).into_owned())
    }

    fn select(&mut self, database: u32) -> Result<(), Failure> {
        self.connection = self.origin.connect(database).map_err(Failure::running)?;
        Ok(())
    }

    /// Runs `attempt`, reconnecting after connection errors. SCAN cursors stay valid across
    /// connections.
    fn insist<T>(
        &mut self,
        database: u32,
        attempt: impl Fn(&mut Self) -> Result<T, ReadError>,
    ) -> Result<T, Failure> {
        let started = Instant::now();
        loop {
            let error = match attempt(self) {
                Ok(read) => return Ok(read),
                Err(ReadError::Refused(text)) => return Err(Failure::running(text)),
                Err(ReadError::Broken(error)) => error,
            };
            if error.is_of_the_login() || started.elapsed() >= self.patience {
                return Err(Failure::running(format!(
                    "cannot read the source: {error}; the imported keys remain, so repeat the import with --replace or --keep"
                )));
            }
            std::thread::sleep(RETRY_PAUSE);
            if let Ok(connection) = self.origin.connect(database) {
                self.connection = connection;
            }
        }
    }

    /// One step of the scan: no value is read.
    fn scan(&mut self, cursor: &[u8], selection: &Selection) -> Result<ScanPage, ReadError> {
        let scan: [&[u8]; 4] = [b"SCAN", cursor, b"COUNT", SCAN_COUNT.as_bytes()];
        let reply = self.connection.call(&scan, REPLY_TIMEOUT)?;
        let (next_cursor, mut keys) = scanned(reply)
            .ok_or_else(|| ReadError::Refused(format!("{} refused SCAN", self.origin.address)))?;
        keys.retain(|key| selection.includes(key));
        let mut page = ScanPage {
            next_cursor,
            ..ScanPage::default()
        };
        let collections = self.sort_out(keys, &mut page)?;
        self.weigh(collections, &mut page)?;
        Ok(page)
    }

    /// Fetches each key's type and each string's length. Returns the collections.
    fn sort_out(
        &mut self,
        keys: Vec<Vec<u8>>,
        page: &mut ScanPage,
    ) -> Result<Vec<(Vec<u8>, Kind)>, ReadError> {
        let mut requests = Vec::new();
        for key in &keys {
            encode_request(&mut requests, &[b"TYPE".as_slice(), key]);
            encode_request(&mut requests, &[b"STRLEN".as_slice(), key]);
        }
        self.connection.send(&requests)?;
        let mut collections = Vec::new();
        for key in keys {
            let kind = self.receive()?;
            let length = self.receive()?;
            let Value::Simple(name) = &kind else {
                let (address, text) = (&self.origin.address, error_text(&kind));
                return Err(ReadError::Refused(format!(
                    "{address} refused TYPE: {text}"
                )));
            };
            let length = length.as_integer().and_then(|it| u64::try_from(it).ok());
            match (kind_of(name), length) {
                (Some(kind @ Kind::String), Some(bytes)) => {
                    page.small.push(Found { key, kind, bytes });
                }
                (Some(Kind::String), None) => page.changed.push(CHANGED_TYPE),
                (Some(kind), _) => collections.push((key, kind)),
                (None, _) if name == b"none" => page.changed.push(GONE),
                (None, _) => page
                    .skipped
                    .push(String::from_utf8_lossy(name).into_owned()),
            }
        }
        Ok(collections)
    }

    /// Sorts collections into small and large. An unknown size counts as large.
    fn weigh(
        &mut self,
        collections: Vec<(Vec<u8>, Kind)>,
        page: &mut ScanPage,
    ) -> Result<(), ReadError> {
        let mut requests = Vec::new();
        for (key, _) in &collections {
            encode_request(&mut requests, &[b"MEMORY".as_slice(), b"USAGE", key]);
        }
        if !requests.is_empty() {
            self.connection.send(&requests)?;
        }
        for (key, kind) in collections {
            let bytes = match self.receive()? {
                Value::Null => {
                    page.changed.push(GONE);
                    continue;
                }
                reply => reply.as_integer().and_then(|it| u64::try_from(it).ok()),
            };
            let is_small = self.knows_dump && bytes.is_some_and(|bytes| bytes <= LARGE_BYTES);
            let found = Found {
                key,
                kind,
                bytes: bytes.unwrap_or(LARGE_BYTES),
            };
            match is_small {
                true => page.small.push(found),
                false => page.large.push(found),
            }
        }
        Ok(())
    }

    /// Reads each key's value and expiry atomically. Each key has its own transaction, because
    /// Redis Cluster allows none across slots. `now_ms` is the target's time.
    fn read(&mut self, database: u32, keys: &[Found], now_ms: i64) -> Result<Read, ReadError> {
        let expiry: &[u8] = match self.knows_expiry_time {
            true => b"PEXPIRETIME",
            false => b"PTTL",
        };
        let mut requests = Vec::new();
        for Found { key, kind, .. } in keys {
            let read: &[u8] = match kind {
                Kind::String => b"GET",
                _ => b"DUMP",
            };
            encode_request(&mut requests, &["MULTI"]);
            encode_request(&mut requests, &[read, key]);
            encode_request(&mut requests, &[expiry, key]);
            encode_request(&mut requests, &["EXEC"]);
        }
        self.connection.send(&requests)?;
        let mut read = Read::default();
        for Found { key, kind, .. } in keys {
            // Skip the OK of MULTI and two QUEUED replies.
            for _ in 0..3 {
                self.receive()?;
            }
            let reply = self.receive()?;
            let refused = || {
                let (address, text) = (&self.origin.address, error_text(&reply));
                ReadError::Refused(format!("{address} refused EXEC: {text}"))
            };
            let Value::Array(replies) = &reply else {
                return Err(refused());
            };
            let [value, expiry] = &replies[..] else {
                return Err(refused());
            };
            let value = match value {
                Value::Bulk(value) if *kind == Kind::String => record::Value::String(value.clone()),
                Value::Bulk(value) => record::Value::Dumped(value.clone()),
                Value::Null => {
                    read.changed.push(GONE);
                    continue;
                }
                _ => {
                    read.changed.push(CHANGED_TYPE);
                    continue;
                }
            };
            read.records.push(Record {
                database,
                key: key.clone(),
                value,
                expires_at_ms: self.expires_at_ms(expiry, now_ms),
            });
        }
        Ok(read)
    }

    /// Converts a PEXPIRETIME or PTTL reply to an absolute time. A negative reply means no expiry.
    fn expires_at_ms(&self, reply: &Value, now_ms: i64) -> Option<i64> {
        let expiry = reply.as_integer().filter(|number| *number >= 0)?;
        Some(match self.knows_expiry_time {
            true => expiry,
            false => now_ms.saturating_add(expiry),
        })
    }

    fn receive(&mut self) -> Result<Value, ClientError> {
        self.connection.receive(Some(REPLY_TIMEOUT), None)
    }
}

/// Groups keys until each group's values reach [`READ_BYTES_MAX`].
fn portions(found: Vec<Found>) -> impl Iterator<Item = Vec<Found>> {
    let mut found = found.into_iter();
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let mut keys = Vec::new();
        while bytes < READ_BYTES_MAX
            && let Some(next) = found.next()
        {
            bytes += next.bytes;
            keys.push(next);
        }
        (!keys.is_empty()).then_some(keys)
    })
}

/// A reply of SCAN: the next cursor and the keys.
fn scanned(reply: Value) -> Option<(Vec<u8>, Vec<Vec<u8>>)> {
    let Value::Array(parts) = reply else {
        return None;
    };
    let Ok([Value::Bulk(cursor), Value::Array(keys)]) = <[Value; 2]>::try_from(parts) else {
        return None;
    };
    let keys = keys.into_iter().map(|key| match key {
        Value::Bulk(key) => Some(key),
        _ => None,
    });
    Some((cursor, keys.collect::<Option<_>>()?))
}

/// The type that TYPE names; `None` if it cannot be imported.
fn kind_of(name: &[u8]) -> Option<Kind> {
    let kinds = [
        Kind::String,
        Kind::List,
        Kind::Set,
        Kind::SortedSet,
        Kind::Hash,
        Kind::Stream,
        Kind::Json,
        Kind::Bloom,
    ];
    kinds
        .into_iter()
        .find(|kind| kind.name().as_bytes() == name)
}

/// The databases in `db0:keys=12,expires=0,avg_ttl=0` and the like.
fn keyspace(info: &str) -> BTreeMap<u32, u64> {
    let lines = info.lines().filter_map(|line| {
        let (name, fields) = line.strip_prefix("db")?.split_once(':')?;
        let keys = fields.strip_prefix("keys=")?.split(',').next()?;
        Some((name.parse().ok()?, keys.parse().ok()?))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keyspace_names_the_databases() {
        let info = "# Keyspace\r\ndb0:keys=12,expires=0,avg_ttl=0\r\ndb9:keys=1,expires=1,avg_ttl=5,subexpiry=0\r\n";
        assert_eq!(keyspace(info), BTreeMap::from([(0, 12), (9, 1)]));
        assert!(keyspace("# Keyspace\r\n").is_empty());
    }

    #[test]
    fn large_values_are_read_few_at_a_time_and_small_ones_together() {
        let sizes = [10, 20, READ_BYTES_MAX, 1, READ_BYTES_MAX * 16, 0, 5];
        let found = (0..).zip(sizes).map(|(key, bytes)| Found {
            key: vec![key],
            kind: Kind::List,
            bytes,
        });
        let keys: Vec<Vec<u8>> = portions(found.collect())
            .map(|keys| keys.into_iter().flat_map(|found| found.key).collect())
            .collect();
        assert_eq!(keys, [vec![0, 1, 2], vec![3, 4], vec![5, 6]]);
        assert_eq!(portions(Vec::new()).count(), 0);
    }

    #[test]
    fn a_reply_of_scan() {
        let reply = Value::Array(vec![
            Value::Bulk(b"17".to_vec()),
            Value::Array(vec![Value::Bulk(b"a".to_vec())]),
        ]);
        assert_eq!(scanned(reply), Some((b"17".to_vec(), vec![b"a".to_vec()])));
        assert_eq!(scanned(Value::Error(b"NOPERM".to_vec())), None);
    }
}
