//! The bytes of a [`Notice`].
//!
//! A notice travels as a [`Body::ArchiveReport`], behind a first byte that no such report has. A second byte names its
//! kind, and the rest is Borsh unless [`encode`] says otherwise. Two kinds travel as a [`Body::MemoryRoom`] instead.

use borsh::BorshSerialize;
use group::{Demand, Lineage, Notice, Placement};
use raft::{LogIndex, NodeId, Signal};

use super::wire::Body;

const TAG: u8 = 0xFF;

const SIGNAL: u8 = 1;
const PLACEMENT: u8 = 2;
const AWAITED_KEYS: u8 = 3;
const LINEAGE: u8 = 4;
const SNAPSHOTTING: u8 = 5;
const CAPACITY: u8 = 6;
const OVERFULL: u8 = 7;
const FITS: u8 = 8;
const VIEW_PACE: u8 = 9;
const FREE_DISK: u8 = 10;
const SOURCE_PASSWORD: u8 = 20;

/// The first three bits of the numbers in a [`Body::MemoryRoom`] that are no room.
const DEMAND: u64 = 0b100;
const HOLDING_DEMAND: u64 = 0b101;
const MEMORY_SIZE: u64 = 0b110;

/// The other bits hold a size, or a growth plus [`Demand::GROWTH_BYTES_MAX`].
const NUMBER_BITS: u32 = 61;
const NUMBER_MAX: u64 = (1 << NUMBER_BITS) - 1;

pub(super) fn encode(notice: &Notice) -> Body {
    let number = |kind: u64, rest: u64| Body::MemoryRoom(kind << NUMBER_BITS | rest);
    let bytes = match notice {
        Notice::Signal(signal) => {
            let mut out = Vec::with_capacity(64);
            out.extend([TAG, SIGNAL]);
            signal.encode(&mut out);
            out
        }
        Notice::Placement(placement, unreached) => {
            // One byte counts the members, and the zone takes the rest.
            let count = u8::try_from(unreached.len()).unwrap_or(u8::MAX);
            let mut out = tagged(PLACEMENT, &(placement.leader_priority, count));
            out.extend((unreached.iter().take(count.into())).flat_map(|it| it.0.to_le_bytes()));
            out.extend(placement.zone.as_bytes());
            out
        }
        Notice::AwaitedKeys(keys) => {
            // Each key follows its length. The keys have no count.
            let mut out = vec![TAG, AWAITED_KEYS];
            for key in keys {
                out.extend((key.len() as u32).to_le_bytes());
                out.extend(key);
            }
            out
        }
        Notice::Lineage(lineage) => tagged(LINEAGE, lineage),
        Notice::Snapshotting => vec![TAG, SNAPSHOTTING],
        Notice::Capacity(capacity) => tagged(CAPACITY, capacity),
        Notice::ViewPace(pace) => tagged(VIEW_PACE, pace),
        Notice::FreeDisk(bytes) => tagged(FREE_DISK, bytes),
        Notice::SourcePassword(held) => tagged(SOURCE_PASSWORD, held),
        Notice::Overfull(bytes) => tagged(OVERFULL, bytes),
        Notice::Fits(index) => tagged(FITS, &index.0),
        Notice::Demand(demand) => {
            let rest = (demand.growth_bytes + Demand::GROWTH_BYTES_MAX).cast_unsigned();
            return match demand.holds_producers {
                true => number(HOLDING_DEMAND, rest),
                false => number(DEMAND, rest),
            };
        }
        Notice::MemorySize(bytes) => return number(MEMORY_SIZE, NUMBER_MAX.min(*bytes)),
    };
    Body::ArchiveReport(bytes.into())
}

fn tagged(kind: u8, value: &impl BorshSerialize) -> Vec<u8> {
    borsh::to_vec(&(TAG, kind, value)).expect("a vector takes all bytes")
}

/// Returns true if the bytes of a [`Body::ArchiveReport`] are meant as a notice.
pub(super) fn is_notice(bytes: &[u8]) -> bool {
    bytes.starts_with(&[TAG])
}

/// Returns `None` if the notice is damaged, or comes from a newer release.
pub(super) fn decode(bytes: &[u8]) -> Option<Notice> {
    match bytes {
        [TAG, SIGNAL, rest @ ..] => Signal::decode(rest).map(Notice::Signal),
        [TAG, PLACEMENT, rest @ ..] => {
            let (priority, rest) = rest.split_first_chunk()?;
            let (count, rest) = rest.split_first()?;
            let (ids, zone) = rest.split_at_checked(usize::from(*count) * size_of::<u64>())?;
            let ids = (ids.as_chunks().0.iter()).map(|it| NodeId(u64::from_le_bytes(*it)));
            Placement::new(str::from_utf8(zone).ok()?, u32::from_le_bytes(*priority))
                .map(|it| Notice::Placement(it, ids.collect()))
        }
        [TAG, SNAPSHOTTING] => Some(Notice::Snapshotting),
        [TAG, CAPACITY, rest @ ..] => borsh::from_slice(rest).ok().map(Notice::Capacity),
        [TAG, OVERFULL, rest @ ..] => borsh::from_slice(rest).ok().map(Notice::Overfull),
        [TAG, VIEW_PACE, rest @ ..] => borsh::from_slice(rest).ok().map(Notice::ViewPace),
        [TAG, FREE_DISK, rest @ ..] => borsh::from_slice(rest).ok().map(Notice::FreeDisk),
        [TAG, SOURCE_PASSWORD, rest @ ..] => {
            borsh::from_slice(rest).ok().map(Notice::SourcePassword)
        }
        [TAG, FITS, rest @ ..] => Some(Notice::Fits(LogIndex(borsh::from_slice(rest).ok()?))),
        [TAG, LINEAGE, rest @ ..] => {
            let lineage: Lineage = borsh::from_slice(rest).ok()?;
            Placement::new(&lineage.region, 0).map(|_| Notice::Lineage(lineage))
        }
        [TAG, AWAITED_KEYS, rest @ ..] => {
            let (mut keys, mut rest) = (Vec::new(), rest);
            while !rest.is_empty() {
                let (length, behind) = rest.split_first_chunk()?;
                let key;
                (key, rest) = behind.split_at_checked(u32::from_le_bytes(*length) as usize)?;
                keys.push(key.to_vec());
            }
            Some(Notice::AwaitedKeys(keys))
        }
        _ => None,
    }
}

/// Returns `None` if the number of a [`Body::MemoryRoom`] is a room.
pub(super) fn decode_number(number: u64) -> Option<Notice> {
    let (kind, rest) = (number >> NUMBER_BITS, number & NUMBER_MAX);
    let growth_bytes = i128::from(rest) - i128::from(Demand::GROWTH_BYTES_MAX);
    match kind {
        DEMAND => Some(Notice::Demand(Demand::new(growth_bytes, false))),
        HOLDING_DEMAND => Some(Notice::Demand(Demand::new(growth_bytes, true))),
        MEMORY_SIZE => Some(Notice::MemorySize(rest)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use group::{PeerMessage, SourcePassword};
    use raft::{ClusterId, GroupId};

    use super::super::codec::{Incoming, Scope, decode_message};
    use super::super::wire::Frame;
    use super::*;

    fn received(body: Body) -> Incoming {
        let frame = Frame {
            cluster: 1,
            group: 1,
            body: Some(body),
        };
        let scope = Scope {
            cluster: ClusterId(1),
            group: GroupId(1),
        };
        decode_message(scope, prost::Message::encode_to_vec(&frame).into()).expect("a valid frame")
    }

    fn report(bytes: &[u8]) -> Body {
        Body::ArchiveReport(Bytes::copy_from_slice(bytes))
    }

    #[test]
    fn notices_have_fixed_bytes() {
        let placement = Placement::new("eu-1a", 258).expect("valid");
        let capacity = b"\xff\x06\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x01";
        let lineage = b"\xff\x04\x02\0\0\0eu\x01\0\0\0\x02\0\0\0\0\0\0\0";
        let password = SourcePassword {
            token: b"t".to_vec(),
            password: b"pw".to_vec(),
        };
        let demand = |bytes, holds| Notice::Demand(Demand::new(bytes, holds));
        for (notice, body) in [
            (
                Notice::Placement(placement, vec![NodeId(3)]),
                report(b"\xff\x02\x02\x01\0\0\x01\x03\0\0\0\0\0\0\0eu-1a"),
            ),
            (
                Notice::AwaitedKeys(vec![b"ab".to_vec(), Vec::new()]),
                report(b"\xff\x03\x02\0\0\0ab\0\0\0\0"),
            ),
            (
                Notice::Lineage(borsh::from_slice(&lineage[2..]).expect("valid")),
                report(lineage),
            ),
            (Notice::Snapshotting, report(b"\xff\x05")),
            (
                Notice::Capacity(borsh::from_slice(&capacity[2..]).expect("valid")),
                report(capacity),
            ),
            (Notice::Overfull(2), report(b"\xff\x07\x02\0\0\0\0\0\0\0")),
            (
                Notice::Fits(LogIndex(3)),
                report(b"\xff\x08\x03\0\0\0\0\0\0\0"),
            ),
            (Notice::ViewPace(4), report(b"\xff\x09\x04\0\0\0\0\0\0\0")),
            (Notice::FreeDisk(4), report(b"\xff\x0a\x04\0\0\0\0\0\0\0")),
            (
                Notice::SourcePassword(password),
                report(b"\xff\x14\x01\0\0\0t\x02\0\0\0pw"),
            ),
            (
                demand(i128::MAX, false),
                Body::MemoryRoom(0x9000_0000_0000_0000),
            ),
            (demand(5, false), Body::MemoryRoom(0x8800_0000_0000_0005)),
            (demand(-1, true), Body::MemoryRoom(0xa7ff_ffff_ffff_ffff)),
            (
                demand(i128::MIN, false),
                Body::MemoryRoom(0x8000_0000_0000_0000),
            ),
            (
                Notice::MemorySize(5),
                Body::MemoryRoom(0xc000_0000_0000_0005),
            ),
        ] {
            assert_eq!(encode(&notice), body);
            assert_eq!(received(body), Incoming::Message(notice.into()));
        }
        let unmeasured = encode(&Notice::MemorySize(u64::MAX));
        assert_eq!(unmeasured, Body::MemoryRoom(0xdfff_ffff_ffff_ffff));
    }

    #[test]
    fn rooms_and_reports_are_no_notices() {
        for room in [0, u64::MAX / 2, u64::MAX] {
            let message = PeerMessage::MemoryRoom(room);
            assert_eq!(received(Body::MemoryRoom(room)), Incoming::Message(message));
        }
        for bytes in [&b""[..], &[0; 32]] {
            let message = PeerMessage::ArchiveReport(Bytes::copy_from_slice(bytes));
            assert_eq!(received(report(bytes)), Incoming::Message(message));
        }
    }

    #[test]
    fn a_newer_or_damaged_notice_is_no_error() {
        for bytes in [
            &b"\xff"[..],
            b"\xff\xfe",
            b"\xff\x09",
            b"\xff\x01\0",
            b"\xff\x02\0\0",
            b"\xff\x02\0\0\0\0\x01\0",
            b"\xff\x02\0\0\0\0\0a\r\nrole:master",
            b"\xff\x03\x02\0",
            b"\xff\x03\xff\xff\xff\xffa",
        ] {
            assert_eq!(
                received(report(bytes)),
                Incoming::UnknownNotice,
                "{bytes:?}"
            );
        }
    }
}
