//! Data that was removed from a database and is not freed yet.
//!
//! Freeing millions of elements or keys would stall the node for much of a second. They are
//! therefore detached at once and freed in steps.

use std::fmt;

use super::expiries::Expiries;
use super::keyspace::DetachedSegment;
use super::tree::Garbage;
use super::values::StoredValue;

/// The cost of freeing a segment of about a thousand keys, in tree nodes.
const NODES_PER_SEGMENT: usize = 125;

/// Bytes of new data that pay for freeing one node. Most nodes are several times as large.
const GROWTH_BYTES_PER_NODE: usize = 256;

/// The most nodes that one change of a key frees: about a millisecond of work.
const NODES_PER_GROWTH_MAX: usize = 10_000;

/// Garbage, the last part to be freed first.
#[derive(Default)]
pub(crate) struct GarbageQueue(Vec<Part>);

enum Part {
    Segment(DetachedSegment),
    Collection(Garbage),
}

impl GarbageQueue {
    /// Adds a value. A small one is freed at once.
    pub(crate) fn add_value(&mut self, value: StoredValue) {
        self.add(value.into_garbage());
    }

    /// Adds a part of a collection.
    pub(crate) fn add(&mut self, garbage: Garbage) {
        if !garbage.is_empty() {
            self.0.push(Part::Collection(garbage));
        }
    }

    /// Adds the contents of another queue.
    pub(crate) fn append(&mut self, mut other: GarbageQueue) {
        self.0.append(&mut other.0);
    }

    /// Adds all that a database held.
    pub(crate) fn add_database(
        &mut self,
        segments: impl Iterator<Item = DetachedSegment>,
        expiries: Expiries,
    ) {
        self.0.extend(segments.map(Part::Segment));
        self.add(expiries.into_garbage());
    }

    /// Frees garbage in proportion to new data. Otherwise writes that fill and delete keys would
    /// make garbage faster than it is freed, and `maxmemory` does not count garbage.
    #[inline]
    pub(crate) fn make_room(&mut self, added_bytes: impl FnOnce() -> usize) {
        if !self.0.is_empty() {
            let nodes = added_bytes().div_ceil(GROWTH_BYTES_PER_NODE);
            self.free(&mut nodes.min(NODES_PER_GROWTH_MAX));
        }
    }

    pub(crate) fn part_count(&self) -> usize {
        self.0.len()
    }

    /// Does the work of freeing up to `nodes_max` tree nodes, and subtracts it from `nodes_max`.
    /// Returns true if garbage remains.
    pub(crate) fn free(&mut self, nodes_max: &mut usize) -> bool {
        while *nodes_max > 0
            && let Some(part) = self.0.pop()
        {
            match part {
                Part::Segment(segment) => {
                    *nodes_max = nodes_max.saturating_sub(NODES_PER_SEGMENT);
                    segment.free(|value| self.add_value(value));
                }
                Part::Collection(mut garbage) => {
                    if garbage.free(nodes_max) {
                        self.0.push(Part::Collection(garbage));
                    }
                }
            }
        }
        if self.0.is_empty() && self.0.capacity() > 0 {
            self.0 = Vec::new();
        }
        !self.0.is_empty()
    }
}

impl fmt::Debug for GarbageQueue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} parts", self.0.len())
    }
}
