//! The bytes that follow the copies. All replicas of a node share them, each at its own offset.
//!
//! A large value waits in a queue, with all later changes behind it. It gets its offsets piece by piece.

use std::collections::VecDeque;

use group::Now;
use kv::ChangePart;
use raft::Random;

use super::Recording;

/// The size of a block. Small blocks let a long stream grow and shrink without a copy.
const BLOCK_BYTES: usize = 64 << 10;

/// The pieces of large values that one call encodes. They take a few milliseconds.
const PIECES_MAX: usize = 16;

/// The interval of PING: Redis's `repl-ping-replica-period`.
const PING_INTERVAL_US: u64 = 10_000_000;

const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
const GETACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// The changes and pings that some replica still needs. Offsets count bytes, and never go back.
#[derive(Debug, Default)]
pub(super) struct Stream {
    /// `None` while the stream is closed: no replica follows it, and the store records nothing.
    recording: Option<Recording>,
    /// The replication id. Each opening takes a new one, because changes are missing before it.
    id: String,
    /// The full blocks.
    blocks: VecDeque<Vec<u8>>,
    /// The last block. Invariant: it is not full.
    tail: Vec<u8>,
    /// The changes behind `end`.
    queue: VecDeque<ChangePart>,
    queued_bytes: usize,
    /// The last entry whose changes are in the stream or in the queue.
    queued_index: u64,
    /// The offset of the first block.
    start: u64,
    end: u64,
    /// The offset behind the last change.
    change_end: u64,
    /// An entry whose changes are all before `end`.
    index: u64,
    next_ping_us: Option<u64>,
    has_reported_times: bool,
}

impl Stream {
    /// Opens the stream behind the entry `index`, unless it is open. Returns the recording in force.
    pub(super) fn open(&mut self, wanted: Recording, index: u64, random: &mut Random) -> Recording {
        if self.recording.is_none() {
            (self.id, self.index, self.queued_index) = (new_id(random), index, index);
        }
        *self.recording.get_or_insert(wanted)
    }

    pub(super) fn close(&mut self) {
        *self = Stream {
            start: self.end,
            end: self.end,
            change_end: self.end,
            ..Stream::default()
        };
    }

    /// Queues the changes up to the entry `index`.
    pub(super) fn add_changes(&mut self, changes: Vec<ChangePart>, index: u64) {
        self.queued_index = index;
        if self.recording.is_some() {
            self.queued_bytes += changes.iter().map(size_of_part).sum::<usize>();
            self.queue.extend(changes);
        }
    }

    /// Appends queued changes. Without `wants_pieces`, it stops at the first large value.
    pub(super) fn encode_changes(&mut self, wants_pieces: bool) {
        let mut pieces_left = if wants_pieces { PIECES_MAX } else { 0 };
        while let Some(part) = self.queue.front_mut() {
            let (size, mut bytes) = (size_of_part(part), Vec::new());
            let is_done = match part {
                ChangePart::Commands(commands) => {
                    bytes = std::mem::take(commands);
                    true
                }
                ChangePart::Large(_) if pieces_left == 0 => return,
                ChangePart::Large(large) => {
                    pieces_left -= 1;
                    large.encode_piece(&mut bytes)
                }
            };
            self.append(&bytes);
            self.change_end = self.end;
            if is_done {
                self.queue.pop_front();
                self.queued_bytes -= size;
            }
        }
        self.index = self.queued_index;
    }

    /// Logs, once, that the replicas lack the expiries of a hash's fields.
    pub(super) fn report_omitted_times(&mut self, key: &[u8]) {
        if !std::mem::replace(&mut self.has_reported_times, true) {
            tracing::warn!(
                "fields of \"{}\" have expiries, which the Redis replicas of this node cannot hold; \
                 such fields no longer expire once a replica is promoted",
                key.escape_ascii()
            );
        }
    }

    /// Appends a PING if one is due.
    pub(super) fn ping(&mut self, now: Now) {
        let next_us = now.mono_us + PING_INTERVAL_US;
        if *self.next_ping_us.get_or_insert(next_us) <= now.mono_us && !self.has_queue() {
            self.next_ping_us = Some(next_us);
            self.append(PING);
        }
    }

    /// Makes each replica acknowledge when it reaches this point.
    pub(super) fn ask_for_offsets(&mut self) {
        self.append(GETACK);
    }

    /// Frees the blocks that lie before `offset`.
    pub(super) fn release(&mut self, offset: u64) {
        while offset - self.start >= BLOCK_BYTES as u64 {
            self.blocks.pop_front();
            self.start += BLOCK_BYTES as u64;
        }
    }

    /// Returns the bytes from `offset` to the end of their block. They must not be released.
    pub(super) fn bytes_at(&self, offset: u64) -> &[u8] {
        let place = (offset - self.start) as usize;
        &self.blocks.get(place / BLOCK_BYTES).unwrap_or(&self.tail)[place % BLOCK_BYTES..]
    }

    pub(super) fn has_queue(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Returns the size of the changes that have no offsets yet.
    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Returns the bytes that the stream holds.
    pub(super) fn byte_count(&self) -> usize {
        (self.end - self.start) as usize + self.queued_bytes
    }

    pub(super) fn recording(&self) -> Option<Recording> {
        self.recording
    }

    /// Returns the replication id, or zeros while the stream is closed.
    pub(super) fn id(&self) -> String {
        format!("{:0>40}", self.id)
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Returns the offset behind the last change, and the last log index that it covers.
    pub(super) fn last_change(&self) -> (u64, u64) {
        (self.change_end, self.index)
    }

    fn append(&mut self, mut bytes: &[u8]) {
        while self.recording.is_some() && !bytes.is_empty() {
            let room = BLOCK_BYTES - self.tail.len();
            let (part, rest) = bytes.split_at(bytes.len().min(room));
            self.tail.reserve_exact(room);
            self.tail.extend_from_slice(part);
            if part.len() == room {
                self.blocks.push_back(std::mem::take(&mut self.tail));
            }
            self.end += part.len() as u64;
            bytes = rest;
        }
    }

    pub(super) fn check_invariants(&self) {
        assert!(self.tail.len() < BLOCK_BYTES, "the last block is full");
    }
}

fn size_of_part(part: &ChangePart) -> usize {
    match part {
        ChangePart::Commands(commands) => commands.len(),
        ChangePart::Large(large) => large.byte_count(),
    }
}

/// Returns 40 random hexadecimal digits, as Redis uses for replication ids and end marks.
pub(super) fn new_id(random: &mut Random) -> String {
    let [first, second, third] = [(); 3].map(|()| random.next_u64());
    format!("{first:016x}{second:016x}{:08x}", third as u32)
}
