//! Ranges and sets of hash slots.

use std::fmt;
use std::io::{self, Read};
use std::ops::RangeInclusive;

use borsh::{BorshDeserialize, BorshSerialize};

/// The number of hash slots, as in Redis Cluster.
pub const SLOT_COUNT: u16 = 16_384;

/// One or more adjacent slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, BorshSerialize)]
pub struct SlotRange {
    first: u16,
    last: u16,
}

impl SlotRange {
    pub const ALL: SlotRange = SlotRange::new(0, SLOT_COUNT - 1);

    /// # Panics
    /// Panics unless `first <= last < SLOT_COUNT`.
    pub const fn new(first: u16, last: u16) -> Self {
        assert!(first <= last && last < SLOT_COUNT, "not a range of slots");
        SlotRange { first, last }
    }

    pub fn first(self) -> u16 {
        self.first
    }

    pub fn last(self) -> u16 {
        self.last
    }

    pub fn count(self) -> u16 {
        self.last - self.first + 1
    }

    pub fn contains(self, slot: u16) -> bool {
        self.slots().contains(&slot)
    }

    pub fn slots(self) -> RangeInclusive<u16> {
        self.first..=self.last
    }
}

impl BorshDeserialize for SlotRange {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        match <(u16, u16)>::deserialize_reader(reader)? {
            (first, last) if first <= last && last < SLOT_COUNT => Ok(SlotRange { first, last }),
            _ => Err(crate::malformed("not a range of slots")),
        }
    }
}

/// `5` or `5-9`, as in CLUSTER NODES.
impl fmt::Display for SlotRange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count() {
            1 => write!(formatter, "{}", self.first),
            _ => write!(formatter, "{}-{}", self.first, self.last),
        }
    }
}

/// A set of slots.
#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize)]
pub struct SlotSet {
    /// Invariant: ascending, with a gap between any two.
    ranges: Vec<SlotRange>,
}

impl SlotSet {
    pub fn ranges(&self) -> &[SlotRange] {
        &self.ranges
    }

    pub fn slots(&self) -> impl Iterator<Item = u16> + Clone + '_ {
        self.ranges.iter().flat_map(|range| range.slots())
    }

    pub fn count(&self) -> u16 {
        self.ranges.iter().map(|range| range.count()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    #[inline]
    pub fn contains(&self, slot: u16) -> bool {
        self.range_of(slot).is_some()
    }

    pub fn covers(&self, range: SlotRange) -> bool {
        self.range_of(range.first)
            .is_some_and(|own| range.last <= own.last)
    }

    pub fn insert(&mut self, range: SlotRange) {
        let start = self.ranges.partition_point(|it| it.last + 1 < range.first);
        let end = self.ranges.partition_point(|it| it.first <= range.last + 1);
        let joined = self.ranges[start..end].iter().fold(range, |all, it| {
            SlotRange::new(all.first.min(it.first), all.last.max(it.last))
        });
        self.ranges.splice(start..end, [joined]);
    }

    pub fn remove(&mut self, range: SlotRange) {
        let start = self.ranges.partition_point(|it| it.last < range.first);
        let end = self.ranges.partition_point(|it| it.first <= range.last);
        let touched = &self.ranges[start..end];
        let below = touched.first().filter(|it| it.first < range.first);
        let below = below.map(|it| SlotRange::new(it.first, range.first - 1));
        let above = touched.last().filter(|it| it.last > range.last);
        let above = above.map(|it| SlotRange::new(range.last + 1, it.last));
        self.ranges
            .splice(start..end, below.into_iter().chain(above));
    }

    /// Returns the slots that are not in `other`.
    #[must_use]
    pub fn without(&self, other: &SlotSet) -> SlotSet {
        let mut rest = self.clone();
        other.ranges.iter().for_each(|range| rest.remove(*range));
        rest
    }

    /// Returns the slots that are also in `other`.
    #[must_use]
    pub fn within(&self, other: &SlotSet) -> SlotSet {
        self.without(&self.without(other))
    }

    #[inline]
    fn range_of(&self, slot: u16) -> Option<SlotRange> {
        let at = self.ranges.partition_point(|range| range.last < slot);
        self.ranges.get(at).copied().filter(|it| it.first <= slot)
    }

    pub(crate) fn check_invariants(&self) {
        let has_gap = |left: &SlotRange, right: &SlotRange| left.last + 1 < right.first;
        assert!(
            self.ranges.is_sorted_by(has_gap),
            "the ranges touch or are out of order: {self}"
        );
    }
}

impl From<SlotRange> for SlotSet {
    fn from(range: SlotRange) -> Self {
        SlotSet::from_iter([range])
    }
}

impl Extend<SlotRange> for SlotSet {
    fn extend<T: IntoIterator<Item = SlotRange>>(&mut self, ranges: T) {
        ranges.into_iter().for_each(|range| self.insert(range));
    }
}

impl FromIterator<SlotRange> for SlotSet {
    fn from_iter<T: IntoIterator<Item = SlotRange>>(ranges: T) -> Self {
        let mut set = SlotSet::default();
        set.extend(ranges);
        set
    }
}

impl BorshDeserialize for SlotSet {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        Vec::<SlotRange>::deserialize_reader(reader).map(SlotSet::from_iter)
    }
}

/// The ranges, with commas between them.
impl fmt::Display for SlotSet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges: Vec<String> = self.ranges.iter().map(SlotRange::to_string).collect();
        formatter.write_str(&ranges.join(","))
    }
}
