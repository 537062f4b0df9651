//! Finds the changes of a moving range, at the leader of its source.
//!
//! A round walks the range in the order of positions, and compares each key with the one that was sent. So
//! applying a write needs no hook, and deletions, evictions and undone scripts need no code of their own. The
//! keys may change during a round. Only the last round must be exact, and its keys have departed.

use std::collections::VecDeque;

use shards::{Chunk, Digest, SlotRange};

use super::entries_of;
use super::patch::{ARRIVING_VERSION, push_deletion, push_key, push_piece};
use crate::data::{Entry, Key, Keyspace, Position, Value};
use crate::store::Store;
use crate::system::TRANSIT_DATABASE;

/// The most keys that one call compares: about half a millisecond.
const COMPARED_KEYS_MAX: usize = 8_192;

/// A key as the target has it.
#[derive(Debug, PartialEq, Eq)]
struct Sent {
    position: Position,
    key: Key,
    version: u64,
    /// Covers the changes that keep the version, such as those of consumer groups.
    hash: u64,
}

/// The keys that one attempt has sent. See [`shards::Host::Copy`].
#[derive(Debug, Default)]
pub struct RangeCopy {
    /// The keys that this round has passed, and those that it has not reached. Both ascend.
    passed: Vec<Sent>,
    ahead: VecDeque<Sent>,
    /// A value that takes several pieces, with the mark of the next. Clones share their contents.
    value: Option<(Value, u64)>,
    /// Encoded changes, of which those before `returned` are in a chunk.
    encoded: Vec<u8>,
    returned: usize,
}

impl Store {
    /// See [`shards::Host::next_chunk`].
    pub fn next_chunk(&self, copy: &mut RangeCopy, range: SlotRange, bytes_max: usize) -> Chunk {
        let departed = self.shards().transfer().and_then(|it| it.departed());
        let keys = self
            .state
            .database(departed.map_or(0, |_| TRANSIT_DATABASE));
        let is_at_end = copy.returned == 0 && copy.encode(keys.keys(), range, bytes_max);
        let end = copy.encoded.len().min(copy.returned + bytes_max);
        let bytes = copy.encoded[copy.returned..end].to_vec();
        copy.returned = end;
        if end == copy.encoded.len() {
            copy.encoded.clear();
            copy.returned = 0;
        }
        let end = (is_at_end && copy.encoded.is_empty()).then(|| copy.end_round());
        Chunk { bytes, end }
    }
}

impl RangeCopy {
    /// Encodes changes until they nearly fill a chunk. Returns true at the end of the range.
    fn encode(&mut self, keys: &Keyspace, range: SlotRange, bytes_max: usize) -> bool {
        // The margin takes the last item of ordinary size.
        let bytes_max = (bytes_max - bytes_max / 8).max(1);
        if let Some((value, mark)) = self.value.take() {
            let next = push_piece(&value, mark, bytes_max, &mut self.encoded);
            self.value = next.map(|mark| (value, mark));
        }
        let last = self.passed.last().map(|it| (it.position, it.key.clone()));
        let from = last
            .as_ref()
            .map_or(Position::FIRST, |(position, _)| *position);
        let mut entries = entries_of(keys, range, from)
            .skip_while(|(position, entry)| {
                let last = last.as_ref();
                last.is_some_and(|last| (*position, &entry.key) <= (last.0, &last.1))
            })
            .peekable();
        for _ in 0..COMPARED_KEYS_MAX {
            if self.value.is_some() || self.encoded.len() >= bytes_max {
                break;
            }
            let next = entries
                .peek()
                .map(|(position, entry)| (*position, &entry.key));
            let is_gone = |sent: &Sent| next.is_none_or(|next| (sent.position, &sent.key) < next);
            if let Some(gone) = self.ahead.front().filter(|sent| is_gone(sent)) {
                push_deletion(&gone.key, &mut self.encoded);
                self.ahead.pop_front();
            } else if let Some((position, entry)) = entries.next() {
                self.compare(position, entry, bytes_max);
            } else {
                return true;
            }
        }
        false
    }

    /// Encodes an entry, unless the target has it.
    fn compare(&mut self, position: Position, entry: &Entry, bytes_max: usize) {
        let is_known = self.ahead.front().is_some_and(|it| it.key == entry.key);
        let known = is_known.then(|| self.ahead.pop_front()).flatten();
        let (version, hash) = (entry.version, entry.rolling_hash_at(ARRIVING_VERSION));
        let unchanged = known.filter(|it| (it.version, it.hash) == (version, hash));
        let sent = unchanged.unwrap_or_else(|| {
            push_key(entry, &mut self.encoded);
            let room = bytes_max.saturating_sub(self.encoded.len()).max(1);
            let next = push_piece(&entry.value, 0, room, &mut self.encoded);
            self.value = next.map(|mark| (entry.value.clone(), mark));
            let key = entry.key.clone();
            Sent {
                position,
                key,
                version,
                hash,
            }
        });
        self.passed.push(sent);
    }

    fn end_round(&mut self) -> Digest {
        self.ahead = std::mem::take(&mut self.passed).into();
        let hashes = self.ahead.iter().map(|sent| sent.hash);
        Digest {
            key_count: self.ahead.len() as u64,
            hash: hashes.fold(0, u64::wrapping_add),
        }
    }
}
