//! Writes the commands that give a replica the present state of a key, or of some of its parts.

use std::borrow::Cow;

use resp::format_double;

use super::buffer::Buffer;
use super::large::LargeChange;
use crate::data::values::json::Json;
use crate::data::{DataType, Database, HashValue, Skew, Stream, Value, ZSetValue};

/// Adds commands on one database to the recorded changes, and shows that database after the change.
pub(crate) struct ChangeWriter<'a> {
    buffer: &'a mut Buffer,
    number: u8,
    database: &'a Database,
    /// The time by which keys and fields have expired for the running write.
    time_ms: u64,
    /// Replicas get wall times.
    pub(crate) skew: Skew,
    has_field_times: bool,
}

impl<'a> ChangeWriter<'a> {
    pub(super) fn new(
        buffer: &'a mut Buffer,
        (number, database): (u8, &'a Database),
        (time_ms, skew): (u64, Skew),
        has_field_times: bool,
    ) -> Self {
        ChangeWriter {
            buffer,
            number,
            database,
            time_ms,
            skew,
            has_field_times,
        }
    }

    /// Adds a command. Redis 7.0 must know it, and its result must depend only on the data.
    pub(crate) fn command(&mut self, words: &[&[u8]]) {
        self.buffer.push(self.number, words);
    }

    /// Adds a command that ends with a list of words, unless that list is empty.
    pub(crate) fn command_with<W: AsRef<[u8]>>(
        &mut self,
        head: &[&[u8]],
        list: impl IntoIterator<Item = W>,
    ) {
        let list = Vec::from_iter(list);
        if !list.is_empty() {
            let words = head.iter().copied().chain(list.iter().map(W::as_ref));
            self.command(&Vec::from_iter(words));
        }
    }

    /// Adds a command that ends with the JSON texts of some values.
    pub(crate) fn command_with_json(&mut self, head: &[&[u8]], values: &[Json]) {
        self.buffer.push_json(self.number, head, values);
    }

    /// Sends a key's whole value with its expiry, or deletes the key if it is absent.
    pub(crate) fn value(&mut self, key: &[u8]) {
        let Some(entry) = self.database.raw(key) else {
            return self.command(&[b"DEL", key]);
        };
        let value = entry.value.unpack();
        let times = (self.time_ms, self.skew);
        if let Some(large) = LargeChange::of(key, &value, times, self.has_field_times) {
            if !self.has_field_times && entry.value.next_expiry(self.time_ms).is_some() {
                self.buffer.omit_times(key);
            }
            self.command(&[b"DEL", key]);
            self.buffer.push_large(large);
            if entry.expire_at.is_some() {
                self.expiry(key);
            }
            return;
        }
        if !self.buffer.admit(entry.value.data_bytes()) {
            return;
        }
        let mut digits = itoa::Buffer::new();
        let time_ms = self.skew.to_wall(entry.expire_at().unwrap_or(0));
        let time = digits.format(time_ms).as_bytes();
        match &*value {
            Value::String(string) => string.with_bytes(|bytes| match entry.expire_at {
                Some(_) => self.command(&[b"SET", key, bytes, b"PXAT", time]),
                None => self.command(&[b"SET", key, bytes]),
            }),
            // Redis and Valkey each have their own payload for such a hash.
            Value::Hash(hash) if hash.has_times() => {
                let fields = Vec::from_iter(hash.at(self.time_ms).iter().map(|(field, _)| field));
                self.command(&[b"DEL", key]);
                self.field_values(key, &fields);
                if entry.expire_at.is_some() {
                    self.expiry(key);
                }
            }
            // RESTORE would need the whole payload beside the buffer.
            Value::Json(json) => {
                self.command(&[b"DEL", key]);
                let root = std::slice::from_ref(json.root());
                self.command_with_json(&[b"JSON.SET", key, b"$"], root);
                if entry.expire_at.is_some() {
                    self.expiry(key);
                }
            }
            Value::Stream(stream) => self.restore(key, time, &stream.for_redis_7().into()),
            value => self.restore(key, time, value),
        }
    }

    fn restore(&mut self, key: &[u8], time: &[u8], value: &Value) {
        self.command(&[
            b"RESTORE",
            key,
            time,
            &value.payload(self.skew),
            b"REPLACE",
            b"ABSTTL",
        ]);
    }

    /// Sends a key's expiry.
    pub(crate) fn expiry(&mut self, key: &[u8]) {
        let time = self.database.raw(key).and_then(|entry| entry.expire_at());
        match time.map(|it| self.skew.to_wall(it)) {
            Some(time) => self.command(&[b"PEXPIREAT", key, time.to_string().as_bytes()]),
            None => self.command(&[b"PERSIST", key]),
        }
    }

    /// Sends the scores of some members of a sorted set. Skips the absent ones.
    pub(crate) fn scores<'m>(&mut self, key: &[u8], members: impl Iterator<Item = &'m [u8]>) {
        if let Some(zset) = self.lookup::<ZSetValue>(key) {
            let pairs = members.filter_map(|member| {
                let score = format_double(zset.score(member)?);
                Some([Cow::Owned(score.into_bytes()), Cow::Borrowed(member)])
            });
            self.command_with(&[b"ZADD", key], pairs.flatten());
        }
    }

    /// Sends the values and times of some fields of a hash, and deletes the absent ones.
    pub(crate) fn field_values(&mut self, key: &[u8], fields: &[&[u8]]) {
        if let Some(hash) = self.lookup::<HashValue>(key) {
            let hash = hash.at(self.time_ms);
            let pairs = fields.iter().filter_map(|it| Some([*it, hash.get(it)?]));
            self.command_with(&[b"HSET", key], pairs.flatten());
        }
        // The removals come last, or the replica's key could vanish with its expiry.
        self.field_states(key, fields, false);
    }

    /// Sends the times of some fields of a hash, and deletes the absent ones.
    pub(crate) fn field_times(&mut self, key: &[u8], fields: &[&[u8]]) {
        self.field_states(key, fields, true);
    }

    /// Returns a key's value, unless it is absent, has expired or has another type.
    pub(crate) fn lookup<T: DataType>(&self, key: &[u8]) -> Option<Cow<'a, T>> {
        self.database.live(key, self.time_ms)?.value.of()
    }

    /// Like [`ChangeWriter::lookup`], for a stream.
    pub(crate) fn stream(&self, key: &[u8]) -> Option<&'a Stream> {
        self.database.live(key, self.time_ms)?.value.stream()
    }

    /// Sends the removal that [`Database::remove_first_expired`] is about to make.
    pub(in crate::runtime) fn first_expired(&mut self, count_max: usize) {
        let Some(key) = self.database.first_expired(self.time_ms) else {
            return;
        };
        match self.lookup::<HashValue>(key) {
            Some(hash) => {
                let fields = hash.expired_fields(self.time_ms).take(count_max);
                self.command_with(&[b"HDEL", key], fields);
            }
            None => self.command(&[b"DEL", key]),
        }
    }

    /// Deletes a key if it has expired and is not removed yet.
    pub(super) fn remove_if_expired(&mut self, key: &[u8]) {
        let entry = self.database.raw(key);
        if entry.is_some_and(|entry| entry.is_expired(self.time_ms)) {
            self.command(&[b"DEL", key]);
        }
    }

    pub(super) fn has_expired_keys(&self) -> bool {
        self.database.first_expired(self.time_ms).is_some()
    }

    /// Deletes the absent fields, and sends the times of the others if the replicas can store them.
    fn field_states(&mut self, key: &[u8], fields: &[&[u8]], may_have_old_times: bool) {
        let Some(hash) = self.lookup::<HashValue>(key) else {
            // The replica's hash may still hold fields that have expired.
            return self.command(&[b"DEL", key]);
        };
        let hash = hash.at(self.time_ms);
        let (present, absent): (Vec<&[u8]>, _) =
            fields.iter().partition(|it| hash.get(it).is_some());
        self.command_with(&[b"HDEL", key], absent);
        if !self.has_field_times {
            if present.iter().any(|field| hash.expiry(field).is_some()) {
                self.buffer.omit_times(key);
            }
            return;
        }
        for run in present.chunk_by(|left, right| hash.expiry(left) == hash.expiry(right)) {
            let count = run.len().to_string();
            let count = count.as_bytes();
            match hash
                .expiry(run[0])
                .map(|it| self.skew.to_wall(it).to_string())
            {
                Some(time) => {
                    let time = time.as_bytes();
                    self.command_with(&[b"HPEXPIREAT", key, time, b"FIELDS", count], run);
                }
                None if may_have_old_times => {
                    self.command_with(&[b"HPERSIST", key, b"FIELDS", count], run);
                }
                None => {}
            }
        }
    }
}
