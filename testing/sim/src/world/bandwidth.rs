//! The bandwidth of a link. Messages take turns, and their receiver sees bytes long before a large one ends.

use group::PeerMessage;
use raft::Message;

/// The interval at which a receiver reads the bytes of unfinished frames.
const READ_US: u64 = 10_000;

/// The size of a frame without its payloads.
const HEAD_BYTES: usize = 40;

#[derive(Debug, Default)]
pub(super) struct Wire {
    /// The time of one byte. With 0, the link has no limit.
    pub(super) byte_ns: u64,
    /// The time at which the last byte has left.
    pub(super) free_us: u64,
    pub(super) carried_bytes: u64,
}

impl Wire {
    /// Queues a frame, which has left at `free_us`. Returns the times at which parts of it have left.
    pub(super) fn carry(&mut self, bytes: usize, now_us: u64) -> impl Iterator<Item = u64> + use<> {
        let start_us = self.free_us.max(now_us);
        self.free_us = start_us + bytes as u64 * self.byte_ns / 1_000;
        self.carried_bytes += bytes as u64;
        (start_us.next_multiple_of(READ_US)..self.free_us).step_by(READ_US as usize)
    }
}

pub(super) fn frame_bytes(message: &PeerMessage) -> usize {
    let payload_bytes = match message {
        PeerMessage::Forward(forward) => forward.batch.len(),
        PeerMessage::Raft(Message::AppendEntries(append)) => {
            append.entries.iter().map(|it| it.payload.len()).sum()
        }
        _ => 0,
    };
    HEAD_BYTES + payload_bytes
}
