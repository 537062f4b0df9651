//! Lists and measures the keys of a cluster. None of its commands counts as a use of a key.

use std::time::{Duration, Instant};

use resp::{Value, encode_request};
use server::config::Address;

use super::ranking::Key;
use crate::{
    client::{ClientError, Cluster, Scan, has_code},
    failure::Failure,
    login::Login,
};

/// The keys of one batch. Other clients wait for at most one batch.
pub(super) const PAGE_KEYS: u64 = 250;

/// The time for one reply. It exceeds a node's default `request-timeout`.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// The time for which a batch is repeated after its first failure, and the pause between the attempts.
const PATIENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

/// The errors that an election, a restart or a moving slot causes.
const PASSING: [&str; 5] = ["NOQUORUM", "LOADING", "TRYAGAIN", "CLUSTERDOWN", "BUSY"];

/// A cursor is valid at every node, so a walk survives the death of one.
pub(super) struct Walk {
    cluster: Cluster,
    database: u8,
    has_checked_port: bool,
}

#[derive(Default)]
pub(super) struct Page {
    pub(super) keys: Vec<Key>,
    /// The number of keys that the user may not read.
    pub(super) forbidden_count: u64,
}

impl Walk {
    pub(super) fn new(addresses: Vec<Address>, login: Login) -> Result<Walk, Failure> {
        let mut cluster = Cluster::new(addresses, login);
        cluster.keep_port();
        cluster.connect(Duration::ZERO).map_err(Failure::running)?;
        Ok(Walk {
            cluster,
            database: 0,
            has_checked_port: false,
        })
    }

    /// Begins a database. Returns false if the user may not select it.
    pub(super) fn begin(&mut self, database: u8) -> Result<bool, Failure> {
        if database != self.database {
            match self.ask(&[b"SELECT", database.to_string().as_bytes()])? {
                reply if has_code(&reply, "NOPERM") => return Ok(false),
                reply if reply.as_error().is_some() => return Err(self.unexpected(&[reply])),
                _ => self.cluster.login_mut().database = database.into(),
            }
        }
        self.database = database;
        Ok(true)
    }

    pub(super) fn next_page(&mut self, scan: &mut Scan) -> Result<Option<Page>, Failure> {
        let Some(request) = scan.request() else {
            return Ok(None);
        };
        let names = scan.advance(self.ask(&request)?);
        let page = self.measure(&names.map_err(|reply| self.unexpected(&[reply]))?)?;
        if let Some(key) = page.keys.first()
            && !self.has_checked_port
        {
            self.check_port(&key.name)?;
        }
        Ok(Some(page))
    }

    fn measure(&mut self, names: &[Vec<u8>]) -> Result<Page, Failure> {
        let (mut requests, mut page) = (Vec::new(), Page::default());
        for name in names {
            // Only TTL needs the right to read the key. The others also pass with the right to write it.
            encode_request(&mut requests, &[&b"TTL"[..], name]);
            encode_request(&mut requests, &[&b"TYPE"[..], name]);
            encode_request(&mut requests, &[&b"MEMORY"[..], b"USAGE", name]);
        }
        for (name, replies) in names
            .iter()
            .zip(self.ask_all(&requests, 3 * names.len())?.chunks(3))
        {
            match replies {
                [ttl, ..] if has_code(ttl, "NOPERM No permissions to access a key") => {
                    page.forbidden_count += 1
                }
                // The key has gone since SCAN.
                [.., bytes] if bytes.is_null() => {}
                [Value::Integer(ttl), kind, Value::Integer(bytes)] if kind.as_error().is_none() => {
                    page.keys.push(Key {
                        bytes: bytes.unsigned_abs(),
                        database: self.database,
                        name: name.to_vec(),
                        kind: kind
                            .as_bytes()
                            .unwrap_or_default()
                            .escape_ascii()
                            .to_string(),
                        expires: *ttl >= 0,
                    })
                }
                _ => return Err(self.unexpected(replies)),
            }
        }
        Ok(page)
    }

    /// Detects a direct port behind a forwarded one, or for a user without CLUSTER NODES. It refuses two slots.
    fn check_port(&mut self, key: &[u8]) -> Result<(), Failure> {
        self.has_checked_port = true;
        let stem = key.split(|it| *it == b'}').next().unwrap_or_default();
        let reply = self.ask(&[b"EXISTS", &[stem, b"0"].concat(), &[stem, b"1"].concat()])?;
        match has_code(&reply, "CROSSSLOT") {
            true => Err(self.direct_port()),
            false => Ok(()),
        }
    }

    fn ask(&mut self, args: &[&[u8]]) -> Result<Value, Failure> {
        let mut request = Vec::new();
        encode_request(&mut request, args);
        Ok(self.ask_all(&request, 1)?.remove(0))
    }

    /// Returns the replies to a batch. It repeats the batch at the next node after a passing failure.
    fn ask_all(&mut self, requests: &[u8], count: usize) -> Result<Vec<Value>, Failure> {
        let is_passing = |reply: &Value| PASSING.iter().any(|it| has_code(reply, it));
        let mut failed_at = None;
        loop {
            let failure = match self.exchange(requests, count) {
                _ if self.cluster.is_direct() => return Err(self.direct_port()),
                Ok(replies) => match replies.iter().position(is_passing) {
                    Some(at) => self.unexpected(&replies[at..]),
                    None => return Ok(replies),
                },
                Err(error) => Failure::running(format!("cannot measure all keys: {error}")),
            };
            if failed_at.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
                return Err(failure);
            }
            self.cluster.abandon();
            std::thread::sleep(PAUSE);
        }
    }

    fn exchange(&mut self, requests: &[u8], count: usize) -> Result<Vec<Value>, ClientError> {
        let connection = self.cluster.connect(Duration::ZERO)?;
        connection.send(requests)?;
        (0..count)
            .map(|_| connection.receive(Some(ANSWER_TIMEOUT), None))
            .collect()
    }

    fn direct_port(&self) -> Failure {
        let address = self.cluster.address();
        Failure::usage(format!(
            "{address} is a direct port, which lists only one shard: give an ordinary port"
        ))
    }

    fn unexpected(&self, replies: &[Value]) -> Failure {
        let address = self.cluster.address().clone();
        let error = replies.iter().find_map(Value::as_error);
        let reason = error.map_or("an unexpected reply".into(), String::from_utf8_lossy);
        let advice = match reason.split(' ').next() {
            Some("NOAUTH") => return Failure::running(ClientError::NeedsPassword { address }),
            Some("NOPERM") => "; the user needs +scan +ttl +type +memory|usage",
            _ => "",
        };
        Failure::running(format!(
            "cannot measure all keys at {address}: {reason}{advice}"
        ))
    }
}
