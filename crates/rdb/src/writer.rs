//! Writes values, in the simplest encoding of each type that Redis 7.0 reads.

use crate::crc64::crc64;
use crate::element::Element;
use crate::encoding::Kind;
use crate::module::{self, part};
use crate::stream_writer::StreamWriter;
use crate::{bloom, json};

/// The version of the format that Redis 7.0 writes.
pub(crate) const VERSION: u16 = 10;
/// The first version in which a consumer has the time of its last delivery.
const VERSION_WITH_ACTIVE_TIMES: u16 = 11;
/// The first version in which fields of a hash may expire.
pub(crate) const VERSION_WITH_TIMES: u16 = 12;
/// The first version in which a stream has released entries, and the type of such a stream.
pub(crate) const VERSION_WITH_RELEASED: u16 = 14;
const STREAM_WITH_RELEASED: u8 = 27;

/// Builds a DUMP payload.
#[derive(Debug)]
pub struct Writer {
    kind: Kind,
    /// The number of the type, the number of elements, and the elements.
    out: Vec<u8>,
    /// The number of elements, or the bytes of a JSON text or of a filter's bits.
    count: u32,
    /// The earliest time of a field, if fields may have times.
    first_time_ms: Option<u64>,
    stream: Option<StreamWriter>,
    bloom_header: Vec<u8>,
}

impl Writer {
    /// Begins a value of a type. Other modules' values, arrays and hashes by path cannot be written.
    /// A Bloom filter becomes a [piece](crate::Pieces), which only Quorate reads.
    #[must_use]
    pub fn new(kind: Kind) -> Writer {
        let number = match kind {
            Kind::String => 0,
            Kind::List => 1,
            Kind::Set => 2,
            Kind::SortedSet => 5,
            Kind::Stream => 19,
            _ => 4,
        };
        let mut out = match kind {
            Kind::Json => json::head(false),
            Kind::Bloom => bloom::piece_head(),
            _ => vec![number],
        };
        if kind != Kind::String {
            push_count(&mut out);
        }
        Writer {
            kind,
            out,
            count: 0,
            first_time_ms: None,
            stream: (kind == Kind::Stream).then(StreamWriter::default),
            bloom_header: Vec::new(),
        }
    }

    /// Begins a hash whose fields may expire, none before this time. Redis 7.4 reads it.
    #[must_use]
    pub fn hash_with_times(first_time_ms: u64) -> Writer {
        let mut out = vec![24];
        out.extend(first_time_ms.to_le_bytes());
        push_count(&mut out);
        Writer {
            first_time_ms: Some(first_time_ms),
            out,
            ..Writer::new(Kind::Hash)
        }
    }

    /// Begins a stream whose consumers keep the time of their last delivery. Redis 7.2 reads it,
    /// unless it gets released entries or producers. Those need Redis 8.8.
    #[must_use]
    pub fn stream_with_active_times() -> Writer {
        let mut out = vec![21];
        push_count(&mut out);
        Writer {
            out,
            stream: Some(StreamWriter::with_active_times()),
            ..Writer::new(Kind::Stream)
        }
    }

    /// Begins a string of `length` bytes, which [`Writer::extend_string`] must supply.
    #[must_use]
    pub fn long_string(length: usize) -> Writer {
        let mut writer = Writer::new(Kind::String);
        push_length(length as u64, &mut writer.out);
        writer.out.reserve(length + size_of_val(&VERSION));
        writer
    }

    /// Begins a module's value of about `length` bytes. [`Writer::extend_string`] must supply its id
    /// and its parts.
    #[must_use]
    pub fn module(length: usize) -> Writer {
        let mut writer = Writer::new(Kind::String);
        writer.out[0] = module::ENCODING;
        writer.out.reserve(length);
        writer
    }

    /// Appends bytes to a [`Writer::long_string`] or a [`Writer::module`].
    pub fn extend_string(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Adds an element, in the order in which [`Decoder::value`](crate::Decoder::value) yields them.
    pub fn push(&mut self, element: Element<'_>) {
        self.count += match element {
            Element::Json { text, .. } | Element::BloomBits(text) => text.len() as u32,
            Element::BloomHeader(_) => 0,
            _ => 1,
        };
        match element {
            Element::Json { text, is_last } => {
                self.out.extend_from_slice(text);
                if is_last && self.kind == Kind::Json {
                    let head = json::head(true);
                    self.out[..head.len()].copy_from_slice(&head);
                }
            }
            Element::BloomBits(bits) => self.out.extend_from_slice(bits),
            Element::BloomHeader(header) => self.bloom_header = header.to_vec(),
            Element::String(text) | Element::Item(text) | Element::Member(text) => {
                push_text(text, &mut self.out);
            }
            Element::Scored(member, score) => {
                push_text(member, &mut self.out);
                self.out.extend(score.to_le_bytes());
            }
            Element::Field {
                name,
                value,
                expires_at_ms,
            } => {
                if let Some(first) = self.first_time_ms {
                    let distance = expires_at_ms.map_or(0, |time| time.saturating_sub(first) + 1);
                    push_length(distance, &mut self.out);
                }
                push_text(name, &mut self.out);
                push_text(value, &mut self.out);
            }
            other => {
                if let Some(stream) = &mut self.stream {
                    stream.push(other, &mut self.out);
                }
            }
        }
    }

    /// Returns the approximate size so far.
    #[must_use]
    pub fn byte_count(&self) -> usize {
        self.out.len() + self.stream.as_ref().map_or(0, StreamWriter::producer_bytes)
    }

    /// The payload.
    #[must_use]
    pub fn finish(self) -> Vec<u8> {
        let mut payload = self.finish_without_sum();
        payload.extend(crc64(0, &payload).to_le_bytes());
        payload
    }

    /// Returns the payload without its checksum, so that the caller can compute that in parts.
    #[must_use]
    pub fn finish_without_sum(mut self) -> Vec<u8> {
        let count_at = match self.first_time_ms {
            Some(_) => 9,
            None if self.kind == Kind::Json => json::head(true).len(),
            None if self.kind == Kind::Bloom => bloom::piece_head().len(),
            None => 1,
        };
        let version = match (self.first_time_ms, &self.stream) {
            (Some(_), _) => VERSION_WITH_TIMES,
            (_, Some(stream)) if stream.needs_redis_8() => {
                self.out[0] = STREAM_WITH_RELEASED;
                VERSION_WITH_RELEASED
            }
            (_, Some(stream)) if stream.has_active_times() => VERSION_WITH_ACTIVE_TIMES,
            _ => VERSION,
        };
        if let Some(stream) = self.stream {
            self.count = stream.finish(&mut self.out);
        }
        if self.kind != Kind::String {
            set_count(count_at, self.count, &mut self.out);
        }
        match self.kind {
            Kind::Json => self.out.push(part::END),
            Kind::Bloom => bloom::push_piece_tail(&self.bloom_header, &mut self.out),
            _ => {}
        }
        self.out.extend(version.to_le_bytes());
        self.out
    }
}

impl Default for Writer {
    fn default() -> Writer {
        Writer::new(Kind::String)
    }
}

/// Leaves room for a number that is not known yet.
pub(crate) fn push_count(out: &mut Vec<u8>) -> usize {
    let at = out.len();
    out.extend([0x80, 0, 0, 0, 0]);
    at
}

/// Puts a number where room was left.
pub(crate) fn set_count(at: usize, count: u32, out: &mut [u8]) {
    out[at + 1..at + 5].copy_from_slice(&count.to_be_bytes());
}

/// Appends a number that is not negative.
pub(crate) fn push_length(length: u64, out: &mut Vec<u8>) {
    match length {
        0..0x40 => out.push(length as u8),
        0x40..0x4000 => out.extend([0x40 | (length >> 8) as u8, length as u8]),
        _ => match u32::try_from(length) {
            Ok(length) => {
                out.push(0x80);
                out.extend(length.to_be_bytes());
            }
            Err(_) => {
                out.push(0x81);
                out.extend(length.to_be_bytes());
            }
        },
    }
}

/// Appends a string, encoding a small integer as such, like Redis.
pub(crate) fn push_text(text: &[u8], out: &mut Vec<u8>) {
    if let Some(integer) = small_integer(text) {
        if let Ok(integer) = i8::try_from(integer) {
            out.push(0xc0);
            out.extend(integer.to_le_bytes());
        } else if let Ok(integer) = i16::try_from(integer) {
            out.push(0xc1);
            out.extend(integer.to_le_bytes());
        } else {
            out.push(0xc2);
            out.extend(integer.to_le_bytes());
        }
        return;
    }
    push_length(text.len() as u64, out);
    out.extend_from_slice(text);
}

/// The integer of 32 bits whose text this is.
fn small_integer(text: &[u8]) -> Option<i32> {
    if !(1..=11).contains(&text.len()) {
        return None;
    }
    let integer = std::str::from_utf8(text).ok()?.parse().ok()?;
    let printed = itoa::Buffer::new().format::<i32>(integer).as_bytes() == text;
    printed.then_some(integer)
}
