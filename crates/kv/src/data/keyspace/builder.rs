//! Builds a keyspace from sorted entries, such as those of a snapshot.
//!
//! Each entry is appended to the last segment. This avoids the searching, shifting and splitting of
//! ordinary insertion. Builders of neighbouring entries can work apart, and are then joined.

use std::sync::Arc;

use super::directory::Directory;
use super::entry::Entry;
use super::position::{Placement, Position};
use super::segment::{SEGMENT_KEYS_LIMIT, SEGMENT_KEYS_MAX, Segment, Stored};
use super::{Keyspace, SEGMENT_KEYS_MIN, Sweep};
use crate::data::values::{Buffer, Value};
use crate::data::{Pool, RecordCounter};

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
        if self.may_cut_before(position, &entry.key)? && self.filling.len() >= FILL_KEYS {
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

    /// Appends the entries of another builder, which must sort after all earlier ones.
    pub(crate) fn append(&mut self, next: Builder) -> Result<(), PushError> {
        self.keyspace.totals.join(next.keyspace.totals);
        self.keyspace.key_count += next.keyspace.key_count;
        let closed = next.keyspace.directory.into_segments();
        let mut segments = closed.map(Arc::unwrap_or_clone).chain([next.filling]);
        segments.try_for_each(|segment| self.push_segment(segment))
    }

    /// Replaces the large parts of all values with equal ones that were loaded before. None may be cold.
    pub(crate) fn share(&mut self, pool: &mut Pool) {
        let Keyspace {
            directory, totals, ..
        } = &mut self.keyspace;
        let segments = directory.segments_mut().chain([&mut self.filling]);
        for segment in segments.filter(|it| !it.has_only_records()) {
            for rank in 0..segment.len() {
                if let Some(entry) = segment.whole_mut(rank) {
                    // A tree gets other leaves, which changes what could spill.
                    totals.count.subtract(entry.view(), totals.counter);
                    entry.value.warm().share(pool);
                    totals.count.add(entry.view(), totals.counter);
                }
            }
        }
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
            self.close(Segment::with_capacity(0));
        }
        self.keyspace
    }

    /// Takes a segment as it is, or copies its entries if a cut would leave a small segment.
    fn push_segment(&mut self, segment: Segment) -> Result<(), PushError> {
        let Some((position, first)) = segment.entries_from(0).next() else {
            return Ok(());
        };
        let may_cut = self.may_cut_before(position, first.key)?;
        let (before, together) = (self.filling.len(), self.filling.len() + segment.len());
        if before == 0 {
            self.filling = segment;
        } else if may_cut && before >= SEGMENT_KEYS_MIN && together > FILL_KEYS {
            self.close(segment);
            self.start = position;
        } else if together <= SEGMENT_KEYS_LIMIT {
            self.filling.append(segment);
        } else {
            return Err(PushError::Crowded);
        }
        Ok(())
    }

    /// Checks the order of the next key. Lookups and splits require equal positions to stay in one segment.
    fn may_cut_before(&self, position: Position, key: &[u8]) -> Result<bool, PushError> {
        match self.filling.last() {
            Some((last, before)) if (last, before.key) >= (position, key) => Err(PushError::Order),
            Some((last, _)) => Ok(last != position),
            None => Ok(true),
        }
    }

    fn close(&mut self, next: Segment) {
        self.filling.shrink_to_fit();
        let full = std::mem::replace(&mut self.filling, next);
        self.keyspace.directory.push(self.start, full);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::data::Key;

    /// Returns the sizes of the segments that a builder makes of these, in which each two keys share a position.
    fn joined(segments: &[Range<u64>]) -> Result<Vec<usize>, PushError> {
        let mut builder = Builder::new(Placement::new([7; 16]), None);
        for numbers in segments {
            let mut segment = Segment::default();
            for number in numbers.clone() {
                let key = Key::new(&number.to_be_bytes());
                let entry = Entry {
                    key,
                    ..Entry::EMPTY
                };
                segment.push(Position(number / 2), Stored::Whole(entry));
            }
            builder.push_segment(segment)?;
        }
        let built = builder.finish();
        Ok(built.directory.segments().map(Segment::len).collect())
    }

    #[test]
    fn segments_are_joined_if_they_are_small_or_share_a_position() {
        assert_eq!(joined(&[0..500, 0..0, 500..1_000]), Ok(vec![500, 500]));
        assert_eq!(joined(&[0..501, 501..1_000]), Ok(vec![1_000]));
        assert_eq!(joined(&[0..100, 100..860]), Ok(vec![860]));
        assert_eq!(joined(&[0..300, 300..600, 600..900]), Ok(vec![600, 300]));
        assert_eq!(joined(&[0..501, 500..1_000]), Err(PushError::Order));
    }
}
