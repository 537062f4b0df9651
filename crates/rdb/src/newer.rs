//! Files and payloads whose version is newer than this release.
//!
//! Redis and Valkey raise their version when they add a type or an opcode, and each number keeps its
//! layout. So the known types of a newer version can be read. A value does not state its length, so an
//! unknown type cannot be skipped.
//!
//! Redis ignores bytes after the value of a payload. In a newer version they may belong to the value,
//! so every reader must check [`has_unread_part`].

use std::fmt;

use crate::encoding::{Dialect, Encoding};
use crate::payload::{self, Payload};
use crate::{Decoder, Malformed, crc64, functions};

/// The highest version that fits into the header of Valkey's files.
const VALKEY_VERSION_MAX: u32 = 999;

/// The most bytes of a key that an error shows.
const KEY_BYTES_SHOWN: usize = 64;

/// The remedy for an [`UnknownType`].
pub const ADVICE: &str = "upgrade Quorate, or delete such keys at the source";

/// A type that this release does not know, in a newer version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownType {
    pub number: u8,
    pub version: u32,
}

impl UnknownType {
    /// Names the key, its type and the remedy, in printable ASCII.
    #[must_use]
    pub fn explain(self, key: &[u8]) -> String {
        let key = key[..key.len().min(KEY_BYTES_SHOWN)].escape_ascii();
        format!("the key \"{key}\" has {self}: {ADVICE}")
    }
}

impl fmt::Display for UnknownType {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, version } = *self;
        let server = match dialect(version) {
            Some(Dialect::Valkey) => "Valkey",
            _ => "Redis",
        };
        write!(
            formatter,
            "the unknown type {number} of {server}'s RDB version {version}"
        )
    }
}

/// Returns the dialect of a known or newer version. Valkey leaves all versions below its own to Redis.
pub(crate) fn dialect(version: u32) -> Option<Dialect> {
    if version < *Dialect::VALKEY_VERSIONS.start() {
        Some(Dialect::Redis)
    } else {
        (version <= VALKEY_VERSION_MAX).then_some(Dialect::Valkey)
    }
}

/// Returns true for a version of Redis or Valkey that is newer than this release.
#[must_use]
pub fn is_newer(version: u32) -> bool {
    Dialect::of_version(version).is_none() && dialect(version).is_some()
}

/// Like [`payload::open`], but also accepts a newer version.
#[must_use]
pub fn open(bytes: &[u8]) -> Option<Payload<'_>> {
    open_with_sum(bytes, crc64(0, payload::summed(bytes)))
}

/// Like [`payload::open_with_sum`], but also accepts a newer version.
#[must_use]
pub fn open_with_sum(bytes: &[u8], computed: u64) -> Option<Payload<'_>> {
    let (contents, version, sum) = payload::split(bytes)?;
    let dialect = dialect(version)?;
    (sum == computed).then_some(Payload { dialect, contents })
}

/// Returns true if a payload is newer, and the decoder has left `rest` after its value.
#[must_use]
pub fn has_unread_part(bytes: &[u8], rest: &[u8]) -> bool {
    !rest.is_empty() && newer_version(bytes).is_some()
}

/// Returns the type of a newer payload, if it is unknown. It does not verify the checksum.
#[must_use]
pub fn unknown_type(bytes: &[u8]) -> Option<UnknownType> {
    let version = newer_version(bytes)?;
    let number = *payload::split(bytes)?.0.first()?;
    let is_unknown = Encoding::new(number, dialect(version)?).is_none();
    is_unknown.then_some(UnknownType { number, version })
}

/// Gives a newer payload of DUMP or FUNCTION DUMP a known version, so that every feature level accepts it.
/// Returns `None` if the payload is not newer, or if any of its bytes cannot be read.
#[must_use]
pub fn with_known_version(bytes: &[u8]) -> Option<Vec<u8>> {
    newer_version(bytes)?;
    let opened = open(bytes).filter(|it| is_one_value(it) || functions::read(it).is_ok())?;
    let version = match opened.dialect {
        Dialect::Redis => Dialect::REDIS_VERSION_MAX,
        Dialect::Valkey => *Dialect::VALKEY_VERSIONS.end(),
    };
    let mut known = opened.contents.to_vec();
    payload::seal(version as u16, &mut known);
    Some(known)
}

fn is_one_value(payload: &Payload<'_>) -> bool {
    let Some((&number, mut rest)) = payload.contents.split_first() else {
        return false;
    };
    let mut decoder = Decoder::new(payload.dialect);
    let read = decoder.value::<_, Malformed>(number, &mut rest, &mut |_| Ok(()));
    read.is_ok() && rest.is_empty()
}

fn newer_version(bytes: &[u8]) -> Option<u32> {
    let (_, version, _) = payload::split(bytes)?;
    is_newer(version).then_some(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(contents: &[u8], version: u16) -> Vec<u8> {
        let mut bytes = contents.to_vec();
        payload::seal(version, &mut bytes);
        bytes
    }

    #[test]
    fn a_newer_payload_gets_the_last_known_version_of_its_dialect() {
        for contents in [&b"\x01\x01\x01a"[..], b"\xf5\x04code", b""] {
            for (newer, known) in [(16, 15), (79, 15), (83, 82), (999, 82)] {
                let relabelled = with_known_version(&sealed(contents, newer));
                assert_eq!(relabelled, Some(sealed(contents, known)), "{newer}");
            }
            for version in [15, 82, 1000] {
                assert_eq!(with_known_version(&sealed(contents, version)), None);
            }
        }
    }

    #[test]
    fn a_payload_that_is_not_read_whole_keeps_its_version() {
        for contents in [&b"\x01\x01\x01amore"[..], b"\x01\x02\x01a", b"\x28\x01a"] {
            assert_eq!(with_known_version(&sealed(contents, 17)), None);
        }
        let mut damaged = sealed(b"\x01\x01\x01a", 17);
        damaged[3] = b'b';
        assert_eq!(with_known_version(&damaged), None);
    }

    #[test]
    fn the_dialect_decides_which_types_are_unknown() {
        assert_eq!(unknown_type(&sealed(&[25], 17)), None);
        assert_eq!(unknown_type(&sealed(&[25], 82)), None);
        let unknown = unknown_type(&sealed(&[25], 83)).expect("unknown in Valkey");
        assert_eq!(
            unknown.explain(b"a\r\n"),
            format!(
                r#"the key "a\r\n" has the unknown type 25 of Valkey's RDB version 83: {ADVICE}"#
            )
        );
    }
}
