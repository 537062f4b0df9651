//! The protocol of a snapshot connection, after the handshake.
//!
//! ```text
//! dialler                                 acceptor
//! Offer { last, bytes, checksum }  ---->
//!                                  <----  Holds { file, bytes }   it has a part of another file
//! Offer { last, bytes, checksum }  ---->  that file if it is still there, or the same as before
//!                                  <----  Working { done, total }, while it reads what it has of it
//!                                  <----  Resume { offset }   send from here
//!                                         or Unwanted         it has that much itself
//! Chunk { offset, bytes }          ---->
//!                                  <----  Received { offset } one for each chunk
//!  ...                                     ...
//!                                  <----  Working { done, total }, while it checks and loads
//!                                  <----  Installed
//! ```
//!
//! Either side may send `Failed` at any time and close the connection. Its text is for the other
//! side's log.
//!
//! At most [`CHUNKS_UNANSWERED_MAX`] chunks are unacknowledged. This bounds memory, reveals a
//! stalled transfer, and lets the acceptor's messages through promptly. After a broken connection,
//! the next offer of the same file resumes the transfer.
//!
//! A leader may take snapshots faster than the link carries them, so always sending the newest
//! might never finish. An acceptor with a partial older file therefore sends `Holds`, once. The
//! dialler switches to that file if it still has it and the log after it.
//!
//! The acceptor sends `Holds` or an early `Working` only if the offer announces support, because
//! earlier releases treat them as errors.
//!
//! A node that finds damage at its start dials with a question instead. Once it is welcome, it sends
//! `Holds` with the term and index of its [`wal::NeededSnapshot`]. Then the two swap their parts.
//!
//! Each chunk has the checksum of its [`super::frame`]. The whole file is verified again before it
//! gets its final name.

use bytes::Bytes;
use prost::{Message, Oneof};
use raft::{EntryId, LogIndex, Term};

use super::codec::{DecodeError, Scope, encode_frame, printable};

/// The size of every chunk except the last.
pub const CHUNK_BYTES: usize = 512 * 1024;

/// The largest accepted chunk.
pub const CHUNK_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The largest frame on such a connection.
pub const TRANSFER_FRAME_BYTES_MAX: usize = CHUNK_BYTES_MAX + 1024;

/// The most unacknowledged chunks.
pub const CHUNKS_UNANSWERED_MAX: usize = 4;

/// The longest text taken from the other side.
const TEXT_CHARS_MAX: usize = 512;

/// A snapshot that is offered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Offer {
    /// The snapshot's last entry.
    pub last: EntryId,
    /// The length of the file.
    pub bytes: u64,
    /// The checksum of the file.
    pub checksum: u32,
    /// The dialler accepts [`Transfer::Working`] before the answer to its offer.
    pub hears_working: bool,
    /// The dialler also accepts [`Transfer::Holds`].
    pub hears_holds: bool,
}

/// A frame of such a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transfer {
    /// From the dialler, first.
    Offer(Offer),
    /// The acceptor has part of another file, and waits for a second offer of either file.
    Holds {
        /// The last entry of that file.
        last: EntryId,
        /// The length of the file.
        bytes: u64,
        /// The checksum of the file.
        checksum: u32,
    },
    /// From the acceptor: the bytes from `offset` on are wanted.
    Resume { offset: u64 },
    /// From the acceptor: it needs no such snapshot (any more).
    Unwanted { text: String },
    /// From the dialler: a piece of the file.
    Chunk { offset: u64, bytes: Bytes },
    /// From the acceptor: everything before `offset` has arrived.
    Received { offset: u64 },
    /// From the acceptor: progress in verifying or loading the file.
    Working {
        /// Bytes done.
        done: u64,
        /// Bytes in total.
        total: u64,
    },
    /// From the acceptor: the snapshot is its state now.
    Installed,
    /// From either: it gives up.
    Failed { text: String },
}

/// Appends the frame of a message.
pub fn encode_transfer(scope: Scope, transfer: &Transfer, out: &mut Vec<u8>) {
    let body = match transfer {
        Transfer::Offer(offer) => Body::Offer(WireOffer {
            term: offer.last.term.0,
            index: offer.last.index.0,
            bytes: offer.bytes,
            checksum: offer.checksum,
            hears_working: offer.hears_working,
            hears_holds: offer.hears_holds,
        }),
        Transfer::Holds {
            last,
            bytes,
            checksum,
        } => Body::Holds(WireHolds {
            term: last.term.0,
            index: last.index.0,
            bytes: *bytes,
            checksum: *checksum,
        }),
        Transfer::Resume { offset } => Body::Resume(*offset),
        Transfer::Unwanted { text } => Body::Unwanted(text.clone()),
        Transfer::Chunk { offset, bytes } => Body::Chunk(WireChunk {
            offset: *offset,
            bytes: bytes.clone(),
        }),
        Transfer::Received { offset } => Body::Received(*offset),
        Transfer::Working { done, total } => Body::Working(WireWorking {
            done: *done,
            total: *total,
        }),
        Transfer::Installed => Body::Installed(true),
        Transfer::Failed { text } => Body::Failed(text.clone()),
    };
    let frame = TransferFrame {
        cluster: scope.cluster.0,
        group: scope.group.0,
        body: Some(body),
    };
    encode_frame(&frame, out);
}

/// Decodes a frame's body. Fails if it is malformed or belongs to another cluster or group.
pub fn decode_transfer(scope: Scope, body: Bytes) -> Result<Transfer, DecodeError> {
    let frame = TransferFrame::decode(body)?;
    if frame.cluster != scope.cluster.0 || frame.group != scope.group.0 {
        return Err(DecodeError::Stray {
            cluster: frame.cluster,
            group: frame.group,
        });
    }
    Ok(match frame.body.ok_or(DecodeError::UnknownKind)? {
        Body::Offer(offer) => Transfer::Offer(Offer {
            last: EntryId {
                term: Term(offer.term),
                index: LogIndex(offer.index),
            },
            bytes: offer.bytes,
            checksum: offer.checksum,
            hears_working: offer.hears_working,
            hears_holds: offer.hears_holds,
        }),
        Body::Holds(holds) => Transfer::Holds {
            last: EntryId {
                term: Term(holds.term),
                index: LogIndex(holds.index),
            },
            bytes: holds.bytes,
            checksum: holds.checksum,
        },
        Body::Resume(offset) => Transfer::Resume { offset },
        Body::Unwanted(text) => Transfer::Unwanted {
            text: bounded(text),
        },
        Body::Chunk(chunk) => Transfer::Chunk {
            offset: chunk.offset,
            bytes: chunk.bytes,
        },
        Body::Received(offset) => Transfer::Received { offset },
        Body::Working(working) => Transfer::Working {
            done: working.done,
            total: working.total,
        },
        Body::Installed(_) => Transfer::Installed,
        Body::Failed(text) => Transfer::Failed {
            text: bounded(text),
        },
    })
}

/// Limits a peer's text to one short, printable line for the log.
fn bounded(text: String) -> String {
    let mut text = printable(text);
    if let Some((end, _)) = text.char_indices().nth(TEXT_CHARS_MAX) {
        text.truncate(end);
    }
    text
}

/// The schema; the rules of [`super::wire`] hold.
#[derive(Clone, PartialEq, Message)]
struct TransferFrame {
    #[prost(fixed64, tag = "1")]
    cluster: u64,
    #[prost(uint64, tag = "2")]
    group: u64,
    #[prost(oneof = "Body", tags = "16, 17, 18, 19, 20, 21, 22, 23, 24")]
    body: Option<Body>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Body {
    #[prost(message, tag = "16")]
    Offer(WireOffer),
    #[prost(uint64, tag = "17")]
    Resume(u64),
    #[prost(string, tag = "18")]
    Unwanted(String),
    #[prost(message, tag = "19")]
    Chunk(WireChunk),
    #[prost(uint64, tag = "20")]
    Received(u64),
    #[prost(message, tag = "21")]
    Working(WireWorking),
    #[prost(bool, tag = "22")]
    Installed(bool),
    #[prost(string, tag = "23")]
    Failed(String),
    #[prost(message, tag = "24")]
    Holds(WireHolds),
}

#[derive(Clone, Copy, PartialEq, Message)]
struct WireOffer {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
    #[prost(fixed32, tag = "4")]
    checksum: u32,
    #[prost(bool, tag = "5")]
    hears_working: bool,
    #[prost(bool, tag = "6")]
    hears_holds: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct WireHolds {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
    #[prost(fixed32, tag = "4")]
    checksum: u32,
}

#[derive(Clone, PartialEq, Message)]
struct WireChunk {
    #[prost(uint64, tag = "1")]
    offset: u64,
    /// Shares the receive buffer.
    #[prost(bytes = "bytes", tag = "2")]
    bytes: Bytes,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct WireWorking {
    #[prost(uint64, tag = "1")]
    done: u64,
    #[prost(uint64, tag = "2")]
    total: u64,
}

#[cfg(test)]
mod tests {
    use raft::{ClusterId, GroupId};

    use super::*;
    use crate::peer::frame::{FRAME_HEADER_BYTES, FrameReader};

    const SCOPE: Scope = Scope {
        cluster: ClusterId(77),
        group: GroupId(1),
    };

    fn messages() -> Vec<Transfer> {
        vec![
            Transfer::Offer(Offer {
                last: EntryId {
                    term: Term(3),
                    index: LogIndex(9),
                },
                bytes: 1 << 40,
                checksum: 0xdead_beef,
                hears_working: true,
                hears_holds: true,
            }),
            Transfer::Holds {
                last: EntryId {
                    term: Term(3),
                    index: LogIndex(8),
                },
                bytes: 7,
                checksum: 6,
            },
            Transfer::Resume { offset: 0 },
            Transfer::Unwanted { text: "no".into() },
            Transfer::Chunk {
                offset: 512,
                bytes: Bytes::from(vec![7; 300]),
            },
            Transfer::Received { offset: 812 },
            Transfer::Working { done: 1, total: 2 },
            Transfer::Installed,
            Transfer::Failed {
                text: "disk".into(),
            },
        ]
    }

    #[test]
    fn every_message_comes_back_as_it_was() {
        let mut bytes = Vec::new();
        for message in messages() {
            encode_transfer(SCOPE, &message, &mut bytes);
        }
        let mut reader = FrameReader::new(TRANSFER_FRAME_BYTES_MAX);
        reader.extend(&bytes);
        for message in messages() {
            let body = reader.next_body().expect("frames").expect("whole");
            assert_eq!(decode_transfer(SCOPE, body), Ok(message));
        }
    }

    #[test]
    fn a_message_of_another_cluster_is_refused() {
        let mut bytes = Vec::new();
        encode_transfer(SCOPE, &Transfer::Installed, &mut bytes);
        let other = Scope {
            cluster: ClusterId(78),
            ..SCOPE
        };
        let body = Bytes::from(bytes.split_off(FRAME_HEADER_BYTES));
        let refused = decode_transfer(other, body);
        assert!(matches!(refused, Err(DecodeError::Stray { .. })));
    }

    #[test]
    fn the_largest_chunk_fits_in_a_frame() {
        let mut bytes = Vec::new();
        let chunk = Transfer::Chunk {
            offset: u64::MAX,
            bytes: Bytes::from(vec![0; CHUNK_BYTES_MAX]),
        };
        encode_transfer(SCOPE, &chunk, &mut bytes);
        assert!(bytes.len() - FRAME_HEADER_BYTES <= TRANSFER_FRAME_BYTES_MAX);
    }

    #[test]
    fn a_text_from_outside_is_one_bounded_line() {
        let mut bytes = Vec::new();
        let text = format!("a\nb{}", "ü".repeat(10_000));
        encode_transfer(SCOPE, &Transfer::Failed { text }, &mut bytes);
        let body = Bytes::from(bytes.split_off(FRAME_HEADER_BYTES));
        let Ok(Transfer::Failed { text }) = decode_transfer(SCOPE, body) else {
            panic!("not what was sent");
        };
        assert!(text.starts_with("abü") && text.chars().count() <= TEXT_CHARS_MAX);
    }
}
