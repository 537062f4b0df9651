//! Turns a large value into commands, one piece at a time.
//!
//! A small command can store a huge value. Its record holds only a clone, which shares the value's
//! memory. The node encodes the pieces as fast as its replicas read them.

use resp::{encode_request, format_double};

use crate::data::values::stream::Counters;
use crate::data::{BloomValue, HashValue, Skew, Stream, StringValue, Value};
use crate::work::meter;

/// The size above which a value is sent in pieces.
const WHOLE_BYTES_MAX: usize = 1 << 20;

/// The size at which a piece is full.
const PIECE_BYTES: usize = 64 << 10;

/// About the bytes that RESP adds to a word.
const FRAME_BYTES: usize = 8;

/// The commands that give an absent key a large value, apart from its expiry. They are not encoded yet.
#[derive(Debug)]
pub struct LargeChange {
    key: Vec<u8>,
    value: Value,
    /// The time by which fields of a hash have expired.
    time_ms: u64,
    skew: Skew,
    has_field_times: bool,
    /// The place of the next element or byte. `None` before the first piece.
    next: Option<usize>,
    bytes: usize,
}

impl LargeChange {
    /// Returns `None` if the value is small, or if only RESTORE can build it.
    pub(super) fn of(
        key: &[u8],
        value: &Value,
        (time_ms, skew): (u64, Skew),
        has_field_times: bool,
    ) -> Option<Self> {
        let bytes = match value {
            // COPY sends a filter's value too, and is not charged for a payload.
            Value::Bloom(filter) if value.data_bytes() > PIECE_BYTES => {
                filter.bits().stored_bytes()
            }
            _ if value.data_bytes() <= WHOLE_BYTES_MAX => return None,
            Value::Json(_) => return None,
            Value::Stream(stream) if !has_settable_counters(stream) => return None,
            Value::String(string) => string.stored_bytes(),
            _ => value.data_bytes(),
        };
        Some(LargeChange {
            key: key.to_vec(),
            value: value.clone(),
            time_ms,
            skew,
            has_field_times,
            next: None,
            bytes: key.len() + bytes,
        })
    }

    /// Appends the next commands to `out`. Returns true if they were the last.
    pub fn encode_piece(&mut self, out: &mut Vec<u8>) -> bool {
        let next = meter::free(|| match self.next {
            None => {
                self.begin(out);
                Some(0)
            }
            Some(first) => self.piece(first, out),
        });
        self.next = next;
        next.is_none()
    }

    /// Returns the size of the value that it keeps alive.
    pub fn byte_count(&self) -> usize {
        self.bytes
    }

    pub(super) fn needs_module(&self) -> bool {
        matches!(self.value, Value::Bloom(_))
    }

    /// Creates the key of a string, a filter or a stream.
    fn begin(&self, out: &mut Vec<u8>) {
        let key = &self.key[..];
        match &self.value {
            Value::String(string) => {
                let last = (string.length() - 1).to_string();
                encode_request(out, &[&b"SETRANGE"[..], key, last.as_bytes(), b"\0"]);
            }
            Value::Bloom(filter) => {
                let header = filter.header().encode();
                encode_request(out, &[&b"BF.LOADCHUNK"[..], key, b"1", &header]);
            }
            // No command makes a deleted entry pending, so RESTORE brings the groups first.
            Value::Stream(stream) => {
                let mut groups = stream.for_redis_7();
                drop(groups.remove_first(stream.len()));
                groups.set_counters(Counters {
                    entries_added: stream.counters().entries_added,
                    ..Counters::default()
                });
                let payload = Value::from(groups).payload(self.skew);
                encode_request(out, &[&b"RESTORE"[..], key, b"0", &payload]);
            }
            _ => {}
        }
    }

    /// Encodes the elements from `first` on. Returns the next place, or `None` at the end.
    fn piece(&self, first: usize, out: &mut Vec<u8>) -> Option<usize> {
        let key = &self.key[..];
        let value = self.value.for_reader();
        if let Some(backlog) = value.backlog() {
            backlog.request_beyond(0..first, false);
        }
        let count = match &value {
            Value::String(string) => return string_piece(key, string, first, out),
            Value::Bloom(filter) => return bloom_piece(key, filter, first, out),
            Value::Stream(stream) => return stream_piece(key, stream, first, out),
            Value::Hash(hash) => self.hash_piece(hash, first, out),
            Value::List(list) => {
                let items = fill(list.range(first..list.len()), |item| item.len());
                command(out, &[b"RPUSH", key], items.iter().copied());
                items.len()
            }
            Value::Set(set) => {
                let members = fill(set.iter_from(first), |member| member.len());
                command(out, &[b"SADD", key], members.iter().map(|it| &it[..]));
                members.len()
            }
            Value::SortedSet(zset) => {
                let pairs = zset.range(first..zset.len());
                let pairs = pairs.map(|(member, score)| (format_double(score), member));
                let pairs = fill(pairs, |(score, member)| score.len() + member.len());
                let words = pairs
                    .iter()
                    .flat_map(|(score, member)| [score.as_bytes(), member]);
                command(out, &[b"ZADD", key], words);
                pairs.len()
            }
            Value::Json(_) => unreachable!("such a value is sent whole"),
        };
        Some(first + count).filter(|next| *next < self.value.element_count())
    }

    /// Returns the number of fields that it has visited.
    fn hash_piece(&self, hash: &HashValue, first: usize, out: &mut Vec<u8>) -> usize {
        let key = &self.key[..];
        let mut fields = fill(hash.timed_from(first), |it| it.0.len() + it.1.len());
        let count = fields.len();
        fields.retain(|(.., time)| time.is_none_or(|time| time > self.time_ms));
        command(
            out,
            &[b"HSET", key],
            fields.iter().flat_map(|it| [it.0, it.1]),
        );
        for run in fields.chunk_by(|left, right| left.2 == right.2) {
            if let Some(time) = run[0].2
                && self.has_field_times
            {
                let (time, count) = (self.skew.to_wall(time).to_string(), run.len().to_string());
                let head = [
                    b"HPEXPIREAT",
                    key,
                    time.as_bytes(),
                    b"FIELDS",
                    count.as_bytes(),
                ];
                command(out, &head, run.iter().map(|it| it.0));
            }
        }
        count
    }
}

/// Returns true if Redis takes the stream's numbers in XSETID.
fn has_settable_counters(stream: &Stream) -> bool {
    let counters = stream.counters();
    counters.last_id >= counters.last_deleted
        && stream.last_entry_id() <= Some(counters.last_id)
        && (stream.len() as u64..=i64::MAX as u64 / 2).contains(&counters.entries_added)
}

fn string_piece(
    key: &[u8],
    string: &StringValue,
    first: usize,
    out: &mut Vec<u8>,
) -> Option<usize> {
    let start = Some(string.skip_zeros(first)).filter(|start| *start < string.length())?;
    let end = string.length().min(start + PIECE_BYTES);
    let (offset, bytes) = (start.to_string(), string.copy(start..end));
    encode_request(out, &[&b"SETRANGE"[..], key, offset.as_bytes(), &bytes]);
    Some(end).filter(|end| *end < string.length())
}

fn bloom_piece(key: &[u8], filter: &BloomValue, first: usize, out: &mut Vec<u8>) -> Option<usize> {
    let rest = filter.rest_of_layer(filter.bits().skip_zeros(first))?;
    let end = rest.end.min(rest.start + PIECE_BYTES);
    let (iterator, bytes) = ((end + 1).to_string(), filter.bits().copy(rest.start..end));
    encode_request(
        out,
        &[&b"BF.LOADCHUNK"[..], key, iterator.as_bytes(), &bytes],
    );
    Some(end).filter(|end| *end < filter.bits().length())
}

fn stream_piece(key: &[u8], stream: &Stream, first: usize, out: &mut Vec<u8>) -> Option<usize> {
    let end = out.len() + PIECE_BYTES;
    for (place, (id, fields)) in (first..).zip(stream.range(first..stream.len())) {
        if out.len() >= end {
            return Some(place);
        }
        let fields = fields.iter().flat_map(|(name, value)| [name, value]);
        command(out, &[b"XADD", key, id.to_string().as_bytes()], fields);
    }
    let counters = stream.counters();
    let (last, deleted) = (
        counters.last_id.to_string(),
        counters.last_deleted.to_string(),
    );
    let added = counters.entries_added.to_string();
    let words = [&*last, "ENTRIESADDED", &added, "MAXDELETEDID", &deleted];
    command(out, &[b"XSETID", key], words.into_iter().map(str::as_bytes));
    None
}

/// Takes the elements of one piece.
fn fill<T>(elements: impl Iterator<Item = T>, size: impl Fn(&T) -> usize) -> Vec<T> {
    let mut bytes = 0;
    let piece = elements.take_while(|element| {
        let has_room = bytes < PIECE_BYTES;
        bytes += size(element) + FRAME_BYTES;
        has_room
    });
    piece.collect()
}

/// Encodes a command that ends with a list of words, unless that list is empty.
fn command<'a>(out: &mut Vec<u8>, head: &[&[u8]], list: impl Iterator<Item = &'a [u8]>) {
    let mut words = head.to_vec();
    for word in list {
        words.push(word);
    }
    if words.len() > head.len() {
        encode_request(out, &words);
    }
}
