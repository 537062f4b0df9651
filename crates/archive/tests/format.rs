//! Names and segments as they are stored.

use archive::{Check, Name, Origin, Position, Segment, SegmentError, TimelineId};
use bytes::Bytes;
use proptest::prelude::*;
use raft::{Entry, EntryId, EntryKind, LogIndex};

const FOLDER: &str = "00000000000000c1-00000000000000a7/shard-1/000000000000002a";

fn segment() -> Segment {
    let entry = |index, kind, payload| Entry {
        id: EntryId::new(3, index),
        kind,
        time_ms: 1_700_000_000_000 + index,
        payload: Bytes::from_static(payload),
    };
    let origin = Origin {
        cluster: 0xc1,
        history: 0xa7,
        shard: 1,
    };
    Segment {
        timeline: TimelineId { origin, number: 42 },
        previous: Position {
            id: EntryId::new(2, 7),
            time_ms: 1_700_000_000_000,
        },
        entries: vec![
            entry(8, EntryKind::Noop, b""),
            entry(9, EntryKind::Batch, b"a batch, a batch, a batch"),
        ],
        checks: vec![Check {
            index: LogIndex(9),
            scheme: 2,
            hash: 0xfeed,
        }],
    }
}

/// Replaces the checksum, so that the decoder looks at the changed bytes.
fn sealed(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.truncate(bytes.len() - 4);
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

#[test]
fn a_stored_segment_of_version_1_is_read() {
    let path = include_str!("fixtures/segment-1.name").trim();
    let name = Name::parse(path).expect("a name");
    let stored = include_bytes!("fixtures/segment-1.bin");
    assert_eq!(Segment::decode(&name, stored), Ok(segment()));
    let positions = "00000000000000000008-00000000000000000009-3-1700000000009";
    assert!(path.starts_with(&format!("{FOLDER}/{positions}-")));
}

#[test]
fn a_segment_and_its_name_survive_encoding() {
    let (name, bytes) = segment().encode();
    assert_eq!(Name::parse(&name.to_string()), Some(name));
    assert_eq!(Segment::decode(&name, &bytes), Ok(segment()));
}

#[test]
fn every_changed_or_missing_byte_is_noticed() {
    let (name, bytes) = segment().encode();
    for at in 0..bytes.len() {
        let mut changed = bytes.to_vec();
        changed[at] ^= 1;
        assert_eq!(
            Segment::decode(&name, &changed),
            Err(SegmentError::Checksum)
        );
        assert!(Segment::decode(&name, &bytes[..at]).is_err());
    }
}

#[test]
fn a_renamed_or_newer_segment_is_refused() {
    let (name, bytes) = segment().encode();
    let mut other = name;
    other.timeline.number += 1;
    assert_eq!(Segment::decode(&other, &bytes), Err(SegmentError::Misnamed));
    let mut newer = bytes.to_vec();
    newer[8] = 2;
    assert_eq!(
        Segment::decode(&name, &sealed(newer)),
        Err(SegmentError::NewerFormat(2))
    );
}

#[test]
fn only_our_spelling_of_a_name_counts() {
    let snapshot = "00000000000000000009-3-17-0000beef.snapshot";
    assert!(Name::parse(&format!("{FOLDER}/{snapshot}")).is_some());
    for file in [
        "9-3-17-0000beef.snapshot",
        "00000000000000000009-+3-17-0000beef.snapshot",
        "00000000000000000009-3-17-0000BEEF.snapshot",
        "00000000000000000009-3-17-0000beef.snapshot#1",
        "00000000000000000000-3-17-0000beef.snapshot",
        "18446744073709551615-3-17-0000beef.snapshot",
        "00000000000000000010-00000000000000000009-3-17-0000beef.log",
        "old/00000000000000000009-3-17-0000beef.snapshot",
        "notes.txt",
    ] {
        assert_eq!(Name::parse(&format!("{FOLDER}/{file}")), None, "{file}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn damage_behind_a_right_checksum_is_refused(at: prop::sample::Index, flips in 1..=255_u8) {
        let (name, bytes) = segment().encode();
        let mut changed = bytes.to_vec();
        changed[at.index(bytes.len() - 4)] ^= flips;
        prop_assert!(Segment::decode(&name, &sealed(changed)).is_err());
    }
}
