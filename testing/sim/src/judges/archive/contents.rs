//! The objects in the simulated store, and the ranges of the log that they can restore.
//!
//! The ranges are computed here, so that a mistake in the archive's catalog cannot hide itself.

use std::collections::BTreeMap;
use std::ops::Bound;

use archive::{Kind, Name, Object, Origin, TimelineId};
use bytes::Bytes;

/// The objects of a store, by their paths.
#[derive(Debug, Default)]
pub struct Contents {
    objects: BTreeMap<String, (Name, Bytes)>,
}

/// A timeline restores the state after each entry from `from` to `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    pub timeline: TimelineId,
    pub from: u64,
    pub to: u64,
}

impl Contents {
    pub fn put(&mut self, name: Name, bytes: Bytes) {
        self.objects.insert(name.to_string(), (name, bytes));
    }

    /// Returns true if the object was there.
    pub fn delete(&mut self, name: &Name) -> bool {
        self.objects.remove(&name.to_string()).is_some()
    }

    pub fn get(&self, name: &Name) -> Option<&Bytes> {
        self.objects.get(&name.to_string()).map(|(_, bytes)| bytes)
    }

    /// Returns the paths that begin with `prefix` and follow `after`, in order and with their sizes.
    pub fn list(&self, prefix: &str, after: &str) -> impl Iterator<Item = (&str, u64)> {
        let start = Bound::Excluded(prefix.max(after));
        let following = self.objects.range::<str, _>((start, Bound::Unbounded));
        following
            .take_while(move |(path, _)| path.starts_with(prefix))
            .map(|(path, (_, bytes))| (path.as_str(), bytes.len() as u64))
    }

    /// Returns the objects of all origins, in the order of their paths.
    pub fn objects(&self) -> impl Iterator<Item = Object> {
        self.objects.values().map(|(name, bytes)| Object {
            name: *name,
            bytes: bytes.len() as u64,
        })
    }

    /// Returns the names of an origin's objects, in the order of their paths.
    pub fn names(&self, origin: Origin) -> impl Iterator<Item = Name> {
        let names = self.objects().map(|object| object.name);
        names.filter(move |name| name.timeline.origin == origin)
    }

    /// Returns the ranges of an origin, ordered by their starts.
    pub fn ranges(&self, origin: Origin) -> Vec<Range> {
        let mut ranges: Vec<Range> = Vec::new();
        // The end of the segments so far. A timeline's paths are ordered by their first index.
        let mut reach = (TimelineId::default(), 0);
        for name in self.names(origin) {
            let (timeline, last) = (name.timeline, name.last.index().0);
            if reach.0 != timeline {
                reach = (timeline, 0);
            }
            let open = ranges.last_mut().filter(|it| it.timeline == timeline);
            match name.kind {
                Kind::Segment { first } => {
                    reach.1 = reach.1.max(last);
                    if let Some(range) = open.filter(|range| first.0 <= range.to + 1) {
                        range.to = range.to.max(last);
                    }
                }
                Kind::Snapshot if open.is_some_and(|range| last <= range.to) => {}
                Kind::Snapshot => ranges.push(Range {
                    timeline,
                    from: last,
                    to: last.max(reach.1),
                }),
            }
        }
        ranges.sort_by_key(|range| range.from);
        ranges
    }
}

/// Returns the first index from `from` to `to` that no range covers. The ranges must be ordered.
pub(super) fn first_missing<'a>(
    ranges: impl IntoIterator<Item = &'a Range>,
    from: u64,
    to: u64,
) -> Option<u64> {
    let mut next = from;
    for range in ranges {
        if range.from <= next {
            next = next.max(range.to + 1);
        }
    }
    (next <= to).then_some(next)
}

/// Returns the ends of the ranges around the last index that none covers. The ranges must be ordered.
pub(super) fn newest_hole(ranges: &[Range]) -> Option<(u64, u64)> {
    let (mut end, mut hole) = (ranges.first()?.to, None);
    for range in ranges {
        if range.from > end + 1 {
            hole = Some((end, range.from));
        }
        end = end.max(range.to);
    }
    hole
}
