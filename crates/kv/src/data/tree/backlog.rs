//! Requests the bales of a tree before a reader reaches them.

use std::ops::Range;
use std::sync::Arc;

use crate::spill::{Bale, Fetch};
use crate::work::{Task, mirror};

/// The bytes that are read ahead of a consumer.
pub(crate) const AHEAD_BYTES: usize = 512 << 10;

/// The most loose elements of one part of a scan.
const PART_ELEMENTS_MAX: usize = 1_024;

/// Takes a bale with the indexes of its elements. Returns true to go on.
pub(super) type Visit<'a> = dyn FnMut(&Arc<Bale>, Range<usize>) -> bool + 'a;

/// A tree with bales, of any layout.
pub(crate) trait Backlog {
    fn len(&self) -> usize;

    /// Visits the bales that hold any of some indexes.
    fn visit_bales(&self, range: Range<usize>, is_reverse: bool, visit: &mut Visit<'_>);
}

impl dyn Backlog {
    /// Adds the bales of some elements, as far as the fetch has room.
    pub(crate) fn fetch(&self, range: Range<usize>, is_reverse: bool, fetch: &mut Fetch) {
        self.visit_bales(range, is_reverse, &mut |bale, _| fetch.add(bale));
    }

    pub(crate) fn first_bale(&self, range: Range<usize>) -> Option<Arc<Bale>> {
        let mut found = None;
        self.visit_bales(range, false, &mut |bale, _| {
            found = Some(Arc::clone(bale));
            false
        });
        found
    }

    pub(crate) fn fetch_at(&self, index: usize, fetch: &mut Fetch) {
        // The search begins at the nearer end.
        self.fetch(
            index..index.saturating_add(1),
            index > self.len() / 2,
            fetch,
        );
    }

    /// Adds the bales of the encoded pieces from a mark on, until they have some bytes.
    pub(crate) fn fetch_pieces(&self, mark: u64, bytes_min: usize, fetch: &mut Fetch) {
        // The mark of a stream also counts its head and its lists of names.
        const MARKS_BEFORE_ENTRIES_MAX: usize = 16;
        let (mut bytes, mark) = (0, mark as usize);
        let rest = mark.saturating_sub(MARKS_BEFORE_ENTRIES_MAX)..self.len();
        self.visit_bales(rest, false, &mut |bale, indexes| {
            bytes += usize::from(indexes.start >= mark) * bale.bytes();
            fetch.add(bale) && bytes < bytes_min
        });
    }

    /// Like `fetch`, for a consumer that will come back for the next elements.
    pub(crate) fn fetch_next(&self, range: Range<usize>, is_reverse: bool, fetch: &mut Fetch) {
        let mut entered = None;
        self.visit_bales(range.clone(), is_reverse, &mut |bale, indexes| {
            let is_added = fetch.add(bale);
            // Within a bale, a consumer would only repeat the reads that the cache has dropped.
            let is_reached = match is_reverse {
                true => indexes.end <= range.end,
                false => range.start <= indexes.start,
            };
            entered = (is_added && is_reached && bale.request(true).enter()).then_some(indexes);
            is_added
        });
        if let Some(indexes) = entered {
            self.request_beyond(indexes, is_reverse);
        }
    }

    /// Makes the task's next loop wait for its bales. That loop reads `range` from one end.
    pub(crate) fn read_ahead(&self, task: &mut Task, range: Range<usize>, is_reverse: bool) {
        task.read_ahead(range.len(), |part, fetch| {
            self.fetch_part(range, part, is_reverse, fetch)
        });
    }

    /// Makes the request of [`Task::read_ahead`] for that loop.
    pub(crate) fn fetch_part(
        &self,
        range: Range<usize>,
        part: Range<usize>,
        is_reverse: bool,
        fetch: &mut Fetch,
    ) -> usize {
        let rest = range.start + part.start..range.end;
        let rest = if is_reverse {
            mirror(rest, &range)
        } else {
            rest
        };
        let (mut ready_count, mut ahead_bytes) = (range.len(), 0);
        self.visit_bales(rest, is_reverse, &mut |bale, indexes| {
            let count_before = match is_reverse {
                true => range.end.saturating_sub(indexes.end),
                false => indexes.start.saturating_sub(range.start),
            };
            if count_before < part.end {
                fetch.add(bale);
                return true;
            }
            // A search that ends among the loose elements reads nothing.
            let goes_on = fetch.bytes() > 0 && ahead_bytes < 2 * AHEAD_BYTES;
            ahead_bytes += bale.bytes();
            if !(goes_on && bale.request(true).is_ready() && fetch.add(bale)) {
                ready_count = ready_count.min(count_before);
            }
            goes_on
        });
        ready_count
    }

    /// Cuts some indexes into ranges with at most one bale each, and reads ahead of their reader.
    pub(crate) fn parts(
        &self,
        all: Range<usize>,
        is_reverse: bool,
    ) -> impl Iterator<Item = Range<usize>> {
        let mut done = all.start;
        std::iter::from_fn(move || {
            let next = done..all.end.min(done + PART_ELEMENTS_MAX);
            let mut part = if is_reverse { mirror(next, &all) } else { next };
            self.visit_bales(part.clone(), is_reverse, &mut |_, indexes| {
                match is_reverse {
                    true => part.start = indexes.start.max(all.start),
                    false => part.end = indexes.end.min(all.end),
                }
                self.request_beyond(indexes, is_reverse);
                false
            });
            done += part.len();
            (!part.is_empty()).then_some(part)
        })
    }

    /// Reads the bales after some elements into the cache.
    pub(crate) fn request_beyond(&self, passed: Range<usize>, is_reverse: bool) {
        let (mut bytes, rest) = match is_reverse {
            true => (0, 0..passed.start),
            false => (0, passed.end..self.len()),
        };
        self.visit_bales(rest, is_reverse, &mut |bale, _| {
            bale.request(true);
            bytes += bale.bytes();
            bytes < AHEAD_BYTES
        });
    }
}
