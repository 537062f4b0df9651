//! Ids of entries: a time in milliseconds and a sequence number, `1700000000000-0`.

use std::fmt;

use resp::Encoder;

use crate::syntax::{parse_cursor, parse_integer};

/// The longest text of a valid id.
const TEXT_BYTES_MAX: usize = 127;

pub(super) const INVALID: &str = "ERR Invalid stream ID specified as stream command argument";

/// The id of an entry. Ids are ordered by time, then by sequence number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) struct StreamId(pub(super) u128);

impl StreamId {
    pub(crate) const MIN: StreamId = StreamId(0);
    pub(crate) const MAX: StreamId = StreamId(u128::MAX);

    pub(crate) fn new(time_ms: u64, sequence: u64) -> Self {
        StreamId(u128::from(time_ms) << 64 | u128::from(sequence))
    }

    pub(crate) fn time_ms(self) -> u64 {
        (self.0 >> 64) as u64
    }

    pub(crate) fn sequence(self) -> u64 {
        self.0 as u64
    }

    pub(crate) fn to_rdb(self) -> rdb::StreamId {
        let (ms, sequence) = (self.time_ms(), self.sequence());
        rdb::StreamId { ms, sequence }
    }

    /// The least id that is greater.
    pub(crate) fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(StreamId)
    }

    /// The greatest id that is less.
    pub(crate) fn previous(self) -> Option<Self> {
        self.0.checked_sub(1).map(StreamId)
    }

    /// Reads an id. If the text names only a time, the sequence number is `missing`.
    pub(crate) fn parse(text: &[u8], missing: u64) -> Result<Self, &'static str> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(INVALID);
        }
        let (time, sequence) = match text.iter().position(|byte| *byte == b'-') {
            Some(dash) => (&text[..dash], parse_number(&text[dash + 1..])),
            None => (text, Some(missing)),
        };
        match (parse_number(time), sequence) {
            (Some(time_ms), Some(sequence)) => Ok(StreamId::new(time_ms, sequence)),
            _ => Err(INVALID),
        }
    }

    /// Reads an id, or `-` for the least and `+` for the greatest.
    pub(crate) fn parse_or_end(text: &[u8], missing: u64) -> Result<Self, &'static str> {
        match text {
            b"-" => Ok(StreamId::MIN),
            b"+" => Ok(StreamId::MAX),
            _ => StreamId::parse(text, missing),
        }
    }

    /// Parses the first id of a range. A leading `(` excludes the id.
    pub(crate) fn parse_start(text: &[u8]) -> Result<Self, &'static str> {
        match text {
            [b'(', id @ ..] if !id.is_empty() => StreamId::parse(id, 0)?
                .next()
                .ok_or("ERR invalid start ID for the interval"),
            _ => StreamId::parse_or_end(text, 0),
        }
    }

    /// Parses the last id of a range. A leading `(` makes it exclusive.
    pub(crate) fn parse_end(text: &[u8]) -> Result<Self, &'static str> {
        match text {
            [b'(', id @ ..] if !id.is_empty() => StreamId::parse(id, u64::MAX)?
                .previous()
                .ok_or("ERR invalid end ID for the interval"),
            _ => StreamId::parse_or_end(text, u64::MAX),
        }
    }

    pub(crate) fn reply(self, out: &mut Encoder<'_>) {
        if out.is_discarding() {
            return;
        }
        let (mut time, mut sequence) = (itoa::Buffer::new(), itoa::Buffer::new());
        let parts = [
            time.format(self.time_ms()).as_bytes(),
            b"-",
            sequence.format(self.sequence()).as_bytes(),
        ];
        let (mut text, mut length) = ([0; 41], 0);
        for part in parts {
            text[length..length + part.len()].copy_from_slice(part);
            length += part.len();
        }
        out.bulk(&text[..length]);
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.time_ms(), self.sequence())
    }
}

/// Parses a number as Redis does: as a plain integer, or else like C's `strtoull`.
fn parse_number(text: &[u8]) -> Option<u64> {
    if let Some(integer) = parse_integer(text) {
        return u64::try_from(integer).ok();
    }
    let text = text.trim_ascii_start();
    parse_cursor(text).filter(|_| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_as_redis_reads_them() {
        let id = |time_ms, sequence| Ok(StreamId::new(time_ms, sequence));
        for (text, expected) in [
            ("5", id(5, 7)),
            ("5-3", id(5, 3)),
            (
                "18446744073709551615-18446744073709551615",
                Ok(StreamId::MAX),
            ),
            ("05-+3", id(5, 3)),
            (" 5- 3", id(5, 3)),
            ("5--03", id(5, u64::MAX - 2)),
            ("", Err(INVALID)),
            ("-", Err(INVALID)),
            ("+", Err(INVALID)),
            ("5-", Err(INVALID)),
            ("-5", Err(INVALID)),
            ("5--3", Err(INVALID)),
            ("5-3-1", Err(INVALID)),
            ("5-3 ", Err(INVALID)),
            ("5-*", Err(INVALID)),
            ("18446744073709551616", Err(INVALID)),
        ] {
            assert_eq!(StreamId::parse(text.as_bytes(), 7), expected, "{text:?}");
        }
        let zeros = "0".repeat(127);
        assert_eq!(StreamId::parse(zeros.as_bytes(), 0), Ok(StreamId::MIN));
        assert_eq!(StreamId::parse(&[b'0'; 128], 0), Err(INVALID));
    }

    #[test]
    fn ends_of_ranges_may_be_left_out() {
        let id = |time_ms, sequence| Ok(StreamId::new(time_ms, sequence));
        assert_eq!(StreamId::parse_start(b"(5"), id(5, 1));
        assert_eq!(StreamId::parse_end(b"(5"), id(5, u64::MAX - 1));
        assert_eq!(StreamId::parse_end(b"(5-0"), id(4, u64::MAX));
        assert_eq!(StreamId::parse_start(b"("), Err(INVALID));
        assert_eq!(StreamId::parse_start(b"(-"), Err(INVALID));
        assert!(StreamId::parse_end(b"(0-0").is_err());
        let last = b"(18446744073709551615-18446744073709551615";
        assert!(StreamId::parse_start(last).is_err());
    }
}
