//! Entries as judges compare them.

use std::hash::Hasher;

use bytes::Bytes;
use raft::{EntryKind, LogIndex, Term};
use siphasher::sip::SipHasher13;
use wal::Record;

/// An entry in a node's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The term of the leader that made it.
    pub term: Term,
    /// A hash of its kind, time and payload.
    pub hash: u64,
    /// Its kind, as its record has it: see [`Held::kind`].
    pub tag: u8,
    /// The leader's time.
    pub time_ms: u64,
    /// The payload, shared.
    pub payload: Bytes,
}

/// A fingerprint that distinguishes entries at the same index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The term of the leader that made it.
    pub term: Term,
    /// A hash of its kind, time and payload.
    pub hash: u64,
}

impl Held {
    /// Returns the skew that the entry sets, if it sets one.
    pub(crate) fn skew(&self) -> Option<kv::Skew> {
        kv::Skew::decode(&self.payload).filter(|_| self.kind() == Some(EntryKind::Noop))
    }

    /// The entry in a record. If it is the same as `known`, it shares its payload, and need not be
    /// hashed: comparing is cheaper.
    pub(super) fn of(record: &Record, known: Option<&Held>) -> Held {
        let Record {
            term,
            tag,
            stamp,
            ref body,
            ..
        } = *record;
        let is_known = |known: &&Held| {
            let is_same_place = known.payload.as_ptr() == body.as_ptr();
            (known.term.0, known.tag, known.time_ms) == (term, tag, stamp)
                && known.payload.len() == body.len()
                && (is_same_place || known.payload == body)
        };
        if let Some(known) = known.filter(is_known) {
            return known.clone();
        }
        let mut hasher = SipHasher13::new();
        hasher.write_u8(tag);
        hasher.write_u64(stamp);
        hasher.write(body);
        Held {
            term: Term(term),
            hash: hasher.finish(),
            tag,
            time_ms: stamp,
            payload: body.clone(),
        }
    }

    /// Its kind; `None` for a number that names none.
    pub fn kind(&self) -> Option<EntryKind> {
        EntryKind::try_from(self.tag).ok()
    }

    /// Returns the entry's fingerprint.
    pub fn mark(&self) -> Mark {
        Mark {
            term: self.term,
            hash: self.hash,
        }
    }
}

/// Returns the element at `index` of a log that begins at index 1.
pub fn at<T>(log: &[T], index: LogIndex) -> Option<&T> {
    log.get(usize::try_from(index.0.checked_sub(1)?).ok()?)
}
