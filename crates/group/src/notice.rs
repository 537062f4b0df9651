//! The messages between replicas that feature level 7 has added.
//!
//! [`PeerMessage`] is a released enum, which cannot gain a variant. So a *notice* travels as the bytes of
//! [`PeerMessage::ArchiveReport`], behind a first byte that no such report has. A second byte names its kind.

use bytes::Bytes;
use raft::{NodeId, Signal};

use crate::message::PeerMessage;

const TAG: u8 = 0xFF;

const SIGNAL: u8 = 1;
const PLACEMENT: u8 = 2;

/// A message that [`PeerMessage`] has no variant for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    Signal(Signal),
    /// The sender's placement, and the members to which it has no link. The bytes are the priority as a `u32`, the
    /// number of those members as a `u8`, each as a `u64`, and the zone. Numbers are little-endian.
    Placement(Placement, Vec<NodeId>),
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
    pub fn of(message: &PeerMessage) -> Option<Notice> {
        let PeerMessage::ArchiveReport(bytes) = message else {
            return None;
        };
        Notice::decode(bytes)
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
            _ => None,
        }
    }
}

impl From<Notice> for PeerMessage {
    fn from(notice: Notice) -> PeerMessage {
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
    fn other_bytes_are_no_notice() {
        for bytes in [
            &b""[..],
            b"\xff",
            b"\xff\x09",
            b"\xff\x01\0",
            b"\xff\x02\0\0",
            b"\xff\x02\0\0\0\0\x01\0",
            b"\xff\x02\0\0\0\0\0a\r\nrole:master",
            &[0; 32],
        ] {
            assert_eq!(Notice::decode(bytes), None, "{bytes:?}");
        }
    }
}
