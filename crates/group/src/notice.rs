//! The messages between replicas that [`PeerMessage`] has no variant for.
//!
//! The enum is released, and cannot gain a variant. So each later message is a [`Notice`], and only this file knows
//! how one is packed. Its bytes take the place of a [`PeerMessage::ArchiveReport`], behind a first byte that no such
//! report has. A second byte names its kind. Release 0.5.0 packs two notices into a [`PeerMessage::MemoryRoom`] instead.
//!
//! **To add a message**, give [`Notice`] a hidden variant, and give its bytes to `decode` and `from`. Handle it in
//! [`Group::on_notice`](crate::Group::on_notice). Send it only to members that support its feature level.

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use raft::{LogIndex, NodeId, Signal};

use crate::entry::fork::Fork;
use crate::message::PeerMessage;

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

/// The first three bits of the numbers in a [`PeerMessage::MemoryRoom`] that are no room.
const DEMAND: u64 = 0b100;
const HOLDING_DEMAND: u64 = 0b101;
const MEMORY_SIZE: u64 = 0b110;

/// The other bits hold a size, or a growth plus [`Demand::GROWTH_BYTES_MAX`].
const NUMBER_BITS: u32 = 61;
const NUMBER_MAX: u64 = (1 << NUMBER_BITS) - 1;

/// A peer's message, unpacked.
#[derive(Debug, PartialEq, Eq)]
pub enum Received {
    /// The message means what its variant says.
    Plain(PeerMessage),
    Notice(Notice),
    /// A notice that is damaged, or comes from a newer release.
    Unknown,
}

impl From<PeerMessage> for Received {
    #[inline]
    fn from(message: PeerMessage) -> Received {
        match (Notice::of(&message), message) {
            (Some(notice), _) => Received::Notice(notice),
            (None, PeerMessage::ArchiveReport(it)) if it.starts_with(&[TAG]) => Received::Unknown,
            (None, message) => Received::Plain(message),
        }
    }
}

/// A message that [`PeerMessage`] has no variant for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    Signal(Signal),
    /// The sender's placement, and the members to which it has no link. The bytes are the priority as a `u32`, the
    /// number of those members as a `u8`, each as a `u64`, and the zone. Numbers are little-endian.
    Placement(Placement, Vec<NodeId>),
    /// A member asks the leader for relief.
    Demand(Demand),
    /// A member tells all others the bytes of its memory.
    MemorySize(u64),
    /// A member tells the others of borrowed keys for which reads wait. Each follows its length, a little-endian `u32`.
    AwaitedKeys(Vec<Vec<u8>>),
    /// In a cluster with regions, each node repeats this to its peers. The bytes are Borsh.
    Lineage(Lineage),
    /// A voter repeats this while it writes a snapshot.
    Snapshotting,
    /// A member tells all others what it can take. The bytes are Borsh.
    Capacity(Capacity),
    /// A standby that takes no entries tells the leader the bytes of data that it could hold, as a little-endian `u64`.
    Overfull(u64),
    /// The leader answers that its snapshots from this entry on are small enough. The index is a little-endian `u64`.
    Fits(LogIndex),
    /// A voter repeats this while its last snapshot has crowded its memory. The bytes per second at which that snapshot
    /// advanced are a little-endian `u64`.
    ViewPace(u64),
    /// A member with a nearly full data disk repeats its free bytes, as a little-endian `u64`.
    FreeDisk(u64),
    /// A member repeats the password for which a token in the log stands. The bytes are Borsh.
    SourcePassword(SourcePassword),
}

/// The password of the servers that the cluster follows.
#[derive(Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SourcePassword {
    /// The value of `masterauth` in the log.
    pub token: Vec<u8>,
    pub password: Vec<u8>,
}

impl std::fmt::Debug for SourcePassword {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}", self.token.escape_ascii())
    }
}

/// The data that a member's disks can still take, and its need for a pause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Capacity {
    /// The free space of the spill disk; 0 if it takes no writes.
    pub(crate) spill_free_bytes: u64,
    /// The growth for which the data disk has room.
    pub(crate) data_room_bytes: u64,
    /// True if a passing shortage of memory or space is about to refuse writes.
    pub(crate) stops_producers: bool,
}

/// A node's region, and the branch of the log that it knows of.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Lineage {
    /// The setting `region`, or empty.
    pub(crate) region: String,
    /// The last era with a committed entry, and the last with any entry.
    pub(crate) committed_era: u32,
    pub(crate) latest_era: u32,
    pub(crate) forks: Vec<Fork>,
}

/// A member's request to the leader about the size of the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// The bytes by which a cache may grow, or must shrink.
    pub(crate) growth_bytes: i64,
    pub(crate) holds_producers: bool,
}

impl Demand {
    /// The growth that a member allows if it does not measure its memory.
    pub(crate) const GROWTH_BYTES_MAX: i64 = 1 << 59;

    pub(crate) const NONE: Demand = Demand {
        growth_bytes: Demand::GROWTH_BYTES_MAX,
        holds_producers: false,
    };

    pub(crate) fn new(growth_bytes: i128, holds_producers: bool) -> Demand {
        let most = i128::from(Demand::GROWTH_BYTES_MAX);
        Demand {
            growth_bytes: growth_bytes.clamp(-most, most) as i64,
            holds_producers,
        }
    }
}

/// The settings that say where a node runs, and whether it should lead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Placement {
    /// The node's availability zone, or empty.
    pub zone: String,
    /// A leader hands over to a voter with a higher number.
    pub leader_priority: u32,
}

impl Placement {
    /// Returns `None` if the zone is not valid: see [`Placement::ZONE_RULE`].
    pub fn new(zone: &str, leader_priority: u32) -> Option<Placement> {
        let is_allowed = |it: char| it.is_alphanumeric() || "-_./".contains(it);
        (zone.len() <= 128 && zone.chars().all(is_allowed)).then(|| Placement {
            zone: zone.to_owned(),
            leader_priority,
        })
    }

    /// Describes the valid zones. They are safe in INFO, the log and the status.
    pub const ZONE_RULE: &str = "at most 128 letters, digits and the signs - _ . /";
}

impl Notice {
    /// Returns the notice that a message carries, if it is one of a known kind.
    #[inline]
    pub fn of(message: &PeerMessage) -> Option<Notice> {
        match message {
            PeerMessage::ArchiveReport(bytes) => Notice::decode(bytes),
            PeerMessage::MemoryRoom(number) => Notice::decode_number(*number),
            _ => None,
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Notice> {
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

    pub(crate) fn decode_number(number: u64) -> Option<Notice> {
        let (kind, rest) = (number >> NUMBER_BITS, number & NUMBER_MAX);
        let growth_bytes = i128::from(rest) - i128::from(Demand::GROWTH_BYTES_MAX);
        match kind {
            DEMAND => Some(Notice::Demand(Demand::new(growth_bytes, false))),
            HOLDING_DEMAND => Some(Notice::Demand(Demand::new(growth_bytes, true))),
            MEMORY_SIZE => Some(Notice::MemorySize(rest)),
            _ => None,
        }
    }
}

impl From<Notice> for PeerMessage {
    fn from(notice: Notice) -> PeerMessage {
        let number = |kind: u64, rest: u64| PeerMessage::MemoryRoom(kind << NUMBER_BITS | rest);
        let mut out = Vec::with_capacity(64);
        match notice {
            Notice::Signal(signal) => {
                out.extend([TAG, SIGNAL]);
                signal.encode(&mut out);
            }
            Notice::Placement(placement, unreached) => {
                out.extend([TAG, PLACEMENT]);
                out.extend(placement.leader_priority.to_le_bytes());
                let count = u8::try_from(unreached.len()).unwrap_or(u8::MAX);
                out.push(count);
                out.extend((unreached.iter().take(count.into())).flat_map(|it| it.0.to_le_bytes()));
                out.extend(placement.zone.as_bytes());
            }
            Notice::AwaitedKeys(keys) => {
                out.extend([TAG, AWAITED_KEYS]);
                for key in keys {
                    out.extend((key.len() as u32).to_le_bytes());
                    out.extend(key);
                }
            }
            Notice::Lineage(lineage) => {
                out.extend([TAG, LINEAGE]);
                lineage
                    .serialize(&mut out)
                    .expect("a vector takes all bytes");
            }
            Notice::Snapshotting => out.extend([TAG, SNAPSHOTTING]),
            Notice::Capacity(capacity) => {
                out.extend([TAG, CAPACITY]);
                capacity
                    .serialize(&mut out)
                    .expect("a vector takes all bytes");
            }
            Notice::ViewPace(pace) => {
                out.extend([TAG, VIEW_PACE]);
                out.extend(pace.to_le_bytes());
            }
            Notice::FreeDisk(bytes) => {
                out.extend([TAG, FREE_DISK]);
                out.extend(bytes.to_le_bytes());
            }
            Notice::SourcePassword(held) => {
                out.extend([TAG, SOURCE_PASSWORD]);
                held.serialize(&mut out).expect("a vector takes all bytes");
            }
            Notice::Overfull(bytes) => {
                out.extend([TAG, OVERFULL]);
                out.extend(bytes.to_le_bytes());
            }
            Notice::Fits(index) => {
                out.extend([TAG, FITS]);
                out.extend(index.0.to_le_bytes());
            }
            Notice::Demand(demand) => {
                let rest = (demand.growth_bytes + Demand::GROWTH_BYTES_MAX).cast_unsigned();
                return match demand.holds_producers {
                    true => number(HOLDING_DEMAND, rest),
                    false => number(DEMAND, rest),
                };
            }
            Notice::MemorySize(bytes) => return number(MEMORY_SIZE, bytes.min(NUMBER_MAX)),
        }
        PeerMessage::ArchiveReport(Bytes::from(out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_placement_has_fixed_bytes() {
        let notice = Notice::Placement(
            Placement::new("eu-1a", 258).expect("valid"),
            vec![NodeId(3)],
        );
        let message = PeerMessage::from(notice.clone());
        let bytes = Bytes::from_static(b"\xff\x02\x02\x01\0\0\x01\x03\0\0\0\0\0\0\0eu-1a");
        assert_eq!(message, PeerMessage::ArchiveReport(bytes));
        assert_eq!(Notice::of(&message), Some(notice));
    }

    #[test]
    fn awaited_keys_have_fixed_bytes() {
        let notice = Notice::AwaitedKeys(vec![b"ab".to_vec(), Vec::new()]);
        let message = PeerMessage::from(notice.clone());
        let bytes = Bytes::from_static(b"\xff\x03\x02\0\0\0ab\0\0\0\0");
        assert_eq!(message, PeerMessage::ArchiveReport(bytes));
        assert_eq!(Notice::of(&message), Some(notice));
    }

    #[test]
    fn a_capacity_has_fixed_bytes() {
        let notice = Notice::Capacity(Capacity {
            spill_free_bytes: 2,
            data_room_bytes: 3,
            stops_producers: true,
        });
        let message = PeerMessage::from(notice.clone());
        let bytes = Bytes::from_static(b"\xff\x06\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x01");
        assert_eq!(message, PeerMessage::ArchiveReport(bytes));
        assert_eq!(Notice::of(&message), Some(notice));
    }

    #[test]
    fn the_notices_about_an_overfull_standby_have_fixed_bytes() {
        for (notice, bytes) in [
            (Notice::Overfull(2), b"\xff\x07\x02\0\0\0\0\0\0\0"),
            (Notice::FreeDisk(4), b"\xff\x0a\x04\0\0\0\0\0\0\0"),
            (Notice::ViewPace(4), b"\xff\x09\x04\0\0\0\0\0\0\0"),
            (Notice::Fits(LogIndex(3)), b"\xff\x08\x03\0\0\0\0\0\0\0"),
        ] {
            let message = PeerMessage::from(notice.clone());
            assert_eq!(
                message,
                PeerMessage::ArchiveReport(Bytes::from_static(bytes))
            );
            assert_eq!(Notice::of(&message), Some(notice));
        }
    }

    #[test]
    fn demands_and_sizes_have_fixed_numbers() {
        let demand = |bytes, holds| Notice::Demand(Demand::new(bytes, holds));
        for (notice, number) in [
            (Notice::Demand(Demand::NONE), 0x9000_0000_0000_0000),
            (demand(5, false), 0x8800_0000_0000_0005),
            (demand(-1, true), 0xa7ff_ffff_ffff_ffff),
            (demand(i128::MIN, false), 0x8000_0000_0000_0000),
            (Notice::MemorySize(5), 0xc000_0000_0000_0005),
        ] {
            let message = PeerMessage::from(notice.clone());
            assert_eq!(message, PeerMessage::MemoryRoom(number));
            assert_eq!(Received::from(message), Received::Notice(notice));
        }
        let unmeasured = PeerMessage::from(Notice::MemorySize(u64::MAX));
        assert_eq!(unmeasured, PeerMessage::MemoryRoom(0xdfff_ffff_ffff_ffff));
    }

    #[test]
    fn rooms_and_reports_are_plain_and_a_newer_notice_is_neither() {
        let report = |bytes| PeerMessage::ArchiveReport(Bytes::from_static(bytes));
        let rooms = [0, u64::MAX / 2, u64::MAX].map(PeerMessage::MemoryRoom);
        for message in rooms.into_iter().chain([report(b""), report(&[0; 32])]) {
            assert_eq!(Received::from(message.clone()), Received::Plain(message));
        }
        assert_eq!(Received::from(report(b"\xff\xfe")), Received::Unknown);
    }

    #[test]
    fn other_bytes_are_no_notice() {
        for bytes in [
            &b""[..],
            b"\xff",
            b"\xff\x09",
            b"\xff\x01\0",
            b"\xff\x02\0\0",
            b"\xff\x02\0\0\0\0\x01\0",
            b"\xff\x02\0\0\0\0\0a\r\nrole:master",
            b"\xff\x03\x02\0",
            b"\xff\x03\xff\xff\xff\xffa",
            &[0; 32],
        ] {
            assert_eq!(Notice::decode(bytes), None, "{bytes:?}");
        }
    }
}
