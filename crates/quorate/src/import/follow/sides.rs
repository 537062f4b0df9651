//! The connections to both sides: the masters of the source, and the cluster.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use resp::{Value, encode_request};
use server::config::Address;
use shards::SlotSet;

use crate::{
    client::{ClientError, Cluster, Connection, Info, text},
    failure::Failure,
    import::target::error_text,
    login::Login,
};

const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
const IDLE_MAX: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The errors of the cluster that pass by themselves.
const PASSING: [&str; 5] = ["UNCERTAIN", "NOQUORUM", "LOADING", "BUSY ", "DISKFULL"];

/// A request, as its words.
pub(super) type Request<'a> = Vec<&'a [u8]>;

pub(super) struct Sides {
    pub(super) masters: Vec<Master>,
    pub(super) quorate: Quorate,
}

/// A master of the source. Its connection is never renewed, because that would end a WATCH.
pub(super) struct Master {
    connection: Connection,
    slots: SlotSet,
    last_used: Instant,
}

/// The cluster. Each request may be repeated, so it survives the death of a node.
pub(super) struct Quorate {
    cluster: Cluster,
    patience: Duration,
}

impl Sides {
    /// Keeps the masters that wait for their turn from closing an idle connection.
    pub(super) fn keep_alive(&mut self) -> Result<(), Failure> {
        let mut idle = self
            .masters
            .iter_mut()
            .filter(|it| it.last_used.elapsed() > IDLE_MAX);
        idle.try_for_each(|master| master.ask(0, &[]).map(drop))
    }

    /// Returns the index of the master that holds a key.
    pub(super) fn master_of(&self, key: &[u8]) -> usize {
        let slot = kv::key_slot(key);
        let holds = |master: &Master| master.slots.contains(slot);
        self.masters.iter().position(holds).unwrap_or(0)
    }
}

impl Master {
    pub(super) fn new(connection: Connection, slots: SlotSet) -> Self {
        Self {
            connection,
            slots,
            last_used: Instant::now(),
        }
    }

    /// Sends requests in a database, and returns their replies.
    pub(super) fn ask(
        &mut self,
        database: u8,
        requests: &[Request<'_>],
    ) -> Result<Vec<Value>, Failure> {
        self.last_used = Instant::now();
        exchange(&mut self.connection, database, requests)
            .map_err(|error| Failure::running(format!("{error}; repeat the command to go on")))
    }

    /// Sends one request. An error reply is a failure.
    pub(super) fn call(&mut self, words: &[&str]) -> Result<Value, Failure> {
        let request = words.iter().map(|word| word.as_bytes()).collect();
        let reply = self.ask(0, &[request])?.remove(0);
        accepted(reply, self.address(), words[0])
    }

    /// Returns the fields of a section of INFO.
    pub(super) fn info(&mut self, section: &str) -> Result<Info, Failure> {
        Ok(Info::of(&self.call(&["INFO", section])?))
    }

    /// Returns the number of keys in each database that has any.
    pub(super) fn key_counts(&mut self) -> Result<BTreeMap<u8, u64>, Failure> {
        let info = self.ask(0, &[vec![b"INFO", b"keyspace"]])?.remove(0);
        let listed = Info::of(&info).keyspace("keys").into_iter();
        let listed = listed.filter_map(|(number, count)| Some((number.try_into().ok()?, count)));
        let mut counts = BTreeMap::from_iter(listed);
        // A hosted service may omit databases from INFO, or refuse that section.
        for database in 0..kv::DATABASE_COUNT {
            match self.ask(database, &[vec![b"DBSIZE"]])?.remove(0) {
                Value::Integer(..=0) => {}
                Value::Integer(count) => _ = counts.insert(database, count.unsigned_abs()),
                _ if database > 0 || text(&info).contains("# Keyspace") => break,
                reply => _ = accepted(reply, self.address(), "DBSIZE")?,
            }
        }
        Ok(counts)
    }

    pub(super) fn address(&self) -> &Address {
        self.connection.address()
    }

    /// Returns the slots as QUORATE FOLLOW takes them.
    pub(super) fn slots_text(&self) -> String {
        let ranges = self.slots.ranges().iter();
        let ranges = ranges.map(|it| format!("{}-{}", it.first(), it.last()));
        ranges.collect::<Vec<_>>().join(",")
    }
}

impl Quorate {
    pub(super) fn new(cluster: Cluster, patience: Duration) -> Self {
        Self { cluster, patience }
    }

    /// Sends requests in a database, and returns their replies.
    pub(super) fn ask(
        &mut self,
        database: u8,
        requests: &[Request<'_>],
    ) -> Result<Vec<Value>, Failure> {
        let started = Instant::now();
        let is_passing = |reply: &&Value| {
            let error = reply.as_error().unwrap_or_default();
            PASSING
                .iter()
                .any(|code| error.starts_with(code.as_bytes()))
        };
        loop {
            let connection = self.cluster.connect(self.patience);
            let hindrance = match connection.and_then(|it| exchange(it, database, requests)) {
                Ok(replies) => match replies.iter().find(is_passing) {
                    Some(reply) => error_text(reply),
                    None => return Ok(replies),
                },
                Err(error) if error.is_of_the_login() => return Err(Failure::running(error)),
                Err(error) => error.to_string(),
            };
            if started.elapsed() >= self.patience {
                let seconds = self.patience.as_secs();
                return Err(Failure::running(format!(
                    "the cluster confirmed nothing for {seconds} s: {hindrance}; repeat the command to go on"
                )));
            }
            self.cluster.abandon();
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// Sends one request. An error reply is a failure.
    pub(super) fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Value, Failure> {
        let request: Request<'_> = words.iter().map(AsRef::as_ref).collect();
        let name = request[..request.len().min(2)].join(&b' ');
        let reply = self.ask(0, &[request])?.remove(0);
        accepted(
            reply,
            self.cluster.address(),
            &String::from_utf8_lossy(&name),
        )
    }

    /// Sets the user and the password of the links, and turns their TLS on or off.
    pub(super) fn set_login(&mut self, login: &Login) -> Result<(), Failure> {
        let words: [&[u8]; 8] = [
            b"CONFIG",
            b"SET",
            b"masteruser",
            login.user.as_deref().unwrap_or_default(),
            b"masterauth",
            login.password.as_deref().unwrap_or_default(),
            b"tls-replication",
            if login.tls.is_some() { b"yes" } else { b"no" },
        ];
        self.call(&words).map(drop)
    }

    /// Returns the number of keys in each database that has any.
    pub(super) fn key_counts(&mut self) -> Result<BTreeMap<u8, u64>, Failure> {
        let mut counts = BTreeMap::new();
        for database in 0..kv::DATABASE_COUNT {
            let reply = self.ask(database, &[vec![b"DBSIZE"]])?.remove(0);
            let count = accepted(reply, self.cluster.address(), "DBSIZE")?.as_integer();
            counts.extend(count.filter(|it| *it > 0).map(|it| (database, it as u64)));
        }
        Ok(counts)
    }

    pub(super) fn patience(&self) -> Duration {
        self.patience
    }
}

/// Sends a pipeline. If the database cannot be selected, that error replaces every reply.
fn exchange(
    connection: &mut Connection,
    database: u8,
    requests: &[Request<'_>],
) -> Result<Vec<Value>, ClientError> {
    let mut bytes = Vec::new();
    encode_request(&mut bytes, &["SELECT", &database.to_string()]);
    requests
        .iter()
        .for_each(|request| encode_request(&mut bytes, request));
    connection.send(&bytes)?;
    let mut receive = || connection.receive(Some(REPLY_TIMEOUT), None);
    let refusal = Some(receive()?).filter(|reply| !reply.is_ok());
    let replies = requests.iter().map(|_| receive());
    replies
        .map(|reply| reply.map(|it| refusal.clone().unwrap_or(it)))
        .collect()
}

fn accepted(reply: Value, address: &Address, command: &str) -> Result<Value, Failure> {
    match reply.as_error() {
        Some(_) => Err(Failure::running(format!(
            "{address} refused {command}: {}",
            error_text(&reply)
        ))),
        None => Ok(reply),
    }
}
