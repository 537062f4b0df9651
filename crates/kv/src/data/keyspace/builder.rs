//! Builds a keyspace from sorted entries, such as those of a snapshot.
//!
//! Each entry is appended to the last segment. This avoids the searching, shifting and splitting of
//! ordinary insertion.

use super::directory::Directory;
use super::entry::Entry;
use super::position::{Placement, Position};
use super::segment::{SEGMENT_KEYS_LIMIT, SEGMENT_KEYS_MAX, Segment, Stored};
use super::{Keyspace, Sweep};
use crate::data::RecordCounter;
use crate::data::values::{Buffer, Value};

/// Keys per built segment. Completely full segments would all split at the first insertions.
const FILL_KEYS: usize = SEGMENT_KEYS_MAX / 4 * 3;

#[derive(Debug)]
pub(crate) struct Builder {
    keyspace: Keyspace,
    /// The segment being filled. It follows those in `keyspace`.
    filling: Segment,
    /// The first position of `filling`.
    start: Position,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PushError {
    /// The entry does not sort after the previous one.
    Order,
    /// More keys share this position than a segment can hold.
    Crowded,
}

impl Builder {
    pub(crate) fn new(placement: Placement, counter: Option<RecordCounter>) -> Self {
        let mut keyspace = Keyspace::of_kind(placement, counter);
        keyspace.directory = Directory::default();
        Builder {
            keyspace,
            filling: Segment::with_capacity(0),
            start: Position::FIRST,
        }
    }

    /// Appends an entry. It must sort after all earlier ones, by position and then by key.
    pub(crate) fn push(&mut self, entry: Entry) -> Result<(), PushError> {
        let position = self.keyspace.placement.position(&entry.key);
        let is_equal = match self.filling.last() {
            Some((last, _)) if last > position => return Err(PushError::Order),
            Some((last, before)) if last == position => {
                if before.key >= entry.key.as_bytes() {
                    return Err(PushError::Order);
                }
                true
            }
            _ => false,
        };
        // Lookups and splits require equal positions to stay in one segment.
        if !is_equal && self.filling.len() >= FILL_KEYS {
            self.close(Segment::with_capacity(FILL_KEYS));
            self.start = position;
        }
        if self.filling.len() >= SEGMENT_KEYS_LIMIT {
            return Err(PushError::Crowded);
        }
        self.keyspace.totals.add(entry.view());
        let mut buffer = Buffer::new();
        let record = self.keyspace.packs().then(|| entry.pack(&mut buffer));
        match record.flatten() {
            Some(record) => self.filling.push(position, Stored::Record(record)),
            None => self.filling.push(position, Stored::Whole(entry)),
        }
        self.keyspace.key_count += 1;
        Ok(())
    }

    /// Continues a sweep over the entries so far. Returns the position of its next step.
    pub(crate) fn sweep(&mut self, from: Position, sweep: &mut Sweep<'_>) -> Position {
        let keeps = &mut |_: &[u8], _: &Value| false;
        let in_closed = (from < self.start).then(|| self.keyspace.sweep(from, sweep, keeps));
        let open =
            (self.keyspace.packs()).then_some((&mut self.filling, &mut self.keyspace.totals));
        (in_closed
            .flatten()
            .or_else(|| sweep.pass(open?, from, keeps)))
        .unwrap_or(self.start)
    }

    pub(crate) fn finish(mut self) -> Keyspace {
        if self.filling.len() > 0 || self.keyspace.directory.len() == 0 {
            self.filling.shrink_to_fit();
            self.close(Segment::with_capacity(0));
        }
        self.keyspace
    }

    fn close(&mut self, next: Segment) {
        let full = std::mem::replace(&mut self.filling, next);
        self.keyspace.directory.push(self.start, full);
    }
}
