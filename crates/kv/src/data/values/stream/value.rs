//! The value of a stream.

use std::borrow::Cow;
use std::hash::Hasher;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use super::dump;
use super::encoding::{self, StreamDecoder};
use super::fields::{Fields, NameLists};
use super::groups::Groups;
use super::id::StreamId;
use super::layouts::Entries;
use super::producers::{Limits, Producers};
use crate::data::cache::prefetch_shared;
use crate::data::count::COLLECTION_BYTES;
use crate::data::defrag::defrag_fields;
use crate::data::tree::{Backlog, Tree, TreeIter};
use crate::data::values::DataType;
use crate::data::values::piece::Output;
use crate::data::{Garbage, Pool, Skew, rolling};
use crate::spill::{Bale, Spill};
use crate::work::{Task, mirror, steps};

/// Entries in the order of their ids. A stream stays when its last entry goes.
#[derive(Clone, Default, Debug)]
pub(crate) struct Stream(Option<Arc<Parts>>);

#[derive(Clone, Default, Debug)]
struct Parts {
    /// The packed fields of each entry.
    entries: Tree<Entries>,
    names: NameLists,
    counters: Counters,
    /// `None` if there was never one.
    groups: Option<Arc<Groups>>,
    /// `None` until the first XADD IDMP or XCFGSET.
    producers: Option<Arc<Producers>>,
}

/// The parts of a new stream.
static EMPTY: LazyLock<Parts> = LazyLock::new(Parts::default);

/// The groups of a stream that never had one.
static NO_GROUPS: LazyLock<Groups> = LazyLock::new(Groups::default);

/// The numbers of a stream that outlive its entries.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Counters {
    /// The greatest id so far, or the id set by XSETID. New entries get greater ids.
    pub(crate) last_id: StreamId,
    /// The number of entries that were ever added.
    pub(crate) entries_added: u64,
    /// The greatest id that XDEL has removed.
    pub(crate) last_deleted: StreamId,
}

impl Stream {
    pub(super) fn new(
        entries: Tree<Entries>,
        names: NameLists,
        counters: Counters,
        groups: Groups,
        producers: Option<Arc<Producers>>,
    ) -> Self {
        let has_groups = groups.last_number > 0;
        Stream(Some(Arc::new(Parts {
            entries,
            names,
            counters,
            groups: has_groups.then(|| Arc::new(groups)),
            producers,
        })))
    }

    /// Adds an entry with these fields, each followed by its value. Its id must be greater than the last one.
    pub(crate) fn push(&mut self, id: StreamId, fields: &[&[u8]]) {
        let parts = self.parts_mut();
        assert!(id > parts.counters.last_id, "{id:?} is not a new id");
        let packed = parts.names.pack(fields);
        parts.entries.push_greatest((id.0, &packed));
        parts.counters.last_id = id;
        parts.counters.entries_added += 1;
    }

    /// Adds or replaces an entry, and leaves the counters alone. The caller has checked the id and the fields.
    pub(super) fn set_packed(&mut self, id: StreamId, packed: &[u8]) {
        self.parts_mut().entries.insert((id.0, packed));
    }

    /// Removes an entry. Returns true if it existed.
    pub(crate) fn remove(&mut self, id: StreamId) -> bool {
        if self.get(id).is_none() {
            return false;
        }
        let parts = self.parts_mut();
        parts.entries.remove(id.0);
        parts.counters.last_deleted = parts.counters.last_deleted.max(id);
        true
    }

    /// Removes the first entries.
    pub(crate) fn remove_first(&mut self, count: usize) -> Garbage {
        self.parts_mut().entries.remove_range(0..count)
    }

    /// Removes an entry as a trim does, which leaves the counters alone.
    pub(crate) fn trim_entry(&mut self, id: StreamId) {
        self.parts_mut().entries.remove(id.0);
    }

    /// Returns the producers. A stream without them gets these limits.
    pub(crate) fn producers_mut(&mut self, limits: Limits) -> &mut Producers {
        Arc::make_mut(self.parts_mut().producers.get_or_insert_with(|| {
            let mut producers = Producers::default();
            producers.limits = limits;
            Arc::new(producers)
        }))
    }

    pub(crate) fn set_counters(&mut self, counters: Counters) {
        self.parts_mut().counters = counters;
    }

    pub(super) fn names_mut(&mut self) -> &mut NameLists {
        &mut self.parts_mut().names
    }

    pub(crate) fn groups_mut(&mut self) -> &mut Groups {
        Arc::make_mut(self.parts_mut().groups.get_or_insert_default())
    }

    pub(crate) fn groups(&self) -> &Groups {
        self.parts().groups.as_deref().unwrap_or(&NO_GROUPS)
    }

    pub(crate) fn producers(&self) -> Option<&Producers> {
        self.parts().producers.as_deref()
    }

    /// Returns true if only Redis 8.8 can hold all of the stream.
    pub(crate) fn needs_redis_8(&self) -> bool {
        self.producers().is_some() || self.groups().has_released()
    }

    /// Returns the stream as Redis 7.0 can hold it. It has no producers, and a consumer with an
    /// empty name owns the released entries.
    pub(crate) fn for_redis_7(&self) -> Stream {
        let mut stream = self.clone();
        if self.producers().is_some() {
            stream.parts_mut().producers = None;
        }
        if self.groups().has_released() {
            stream.groups_mut().assign_released();
        }
        stream
    }

    pub(crate) fn counters(&self) -> Counters {
        self.parts().counters
    }

    /// The number of entries.
    pub(crate) fn len(&self) -> usize {
        self.parts().entries.len()
    }

    /// The bytes of the groups with their consumers and pending entries, or `None` if the stream
    /// never had a group.
    pub(crate) fn group_bytes(&self) -> Option<usize> {
        let groups = self.groups();
        (groups.last_number > 0).then(|| groups.packed_bytes())
    }

    pub(crate) fn name_list_count(&self) -> usize {
        self.names().len()
    }

    /// The fields of an entry.
    pub(crate) fn get(&self, id: StreamId) -> Option<Fields<'_>> {
        let (entry, lists) = (self.parts().entries.get(id.0), self.names());
        entry.map(|(_, packed)| Fields { lists, packed })
    }

    /// Returns true if an entry exists. Charges as [`Stream::get`] does, but leaves no bale open.
    pub(crate) fn contains(&self, id: StreamId) -> bool {
        match self.backlog().and_then(|_| self.bale_of(id)) {
            Some(_) => self.entries().for_reader().get(id.0).is_some(),
            None => self.entries().get(id.0).is_some(),
        }
    }

    pub(super) fn entries(&self) -> &Tree<Entries> {
        &self.parts().entries
    }

    pub(super) fn names(&self) -> &NameLists {
        &self.parts().names
    }

    /// The places of the entries from one id to another, both included.
    pub(crate) fn places(&self, first: StreamId, last: StreamId) -> Range<usize> {
        let rank = |id: StreamId| self.parts().entries.rank(id.0);
        let start = rank(first).unwrap_or_else(|place| place);
        let end = rank(last).map_or_else(|place| place, |place| place + 1);
        start..end.max(start)
    }

    /// The entries at some places.
    pub(crate) fn range(&self, places: Range<usize>) -> EntryIter<'_> {
        EntryIter {
            lists: self.names(),
            entries: self.parts().entries.range(places),
        }
    }

    /// Calls `visit` for the entries at some places, from either end, as a loop of a task.
    pub(crate) fn walk(
        &self,
        task: &mut Task,
        places: Range<usize>,
        is_reverse: bool,
        mut visit: impl FnMut((StreamId, Fields<'_>)),
    ) {
        if let Some(backlog) = self.backlog() {
            backlog.read_ahead(task, places.clone(), is_reverse);
        }
        task.repeat(places.clone(), steps::REPLY, |part| match is_reverse {
            false => self.for_reader().range(part).for_each(&mut visit),
            true => (self.for_reader().range(mirror(part, &places)).rev()).for_each(&mut visit),
        });
    }

    /// See [`Tree::for_reader`].
    #[inline]
    pub(crate) fn for_reader(&self) -> Cow<'_, Stream> {
        let mut stream = Cow::Borrowed(self);
        if self.backlog().is_some() {
            stream.to_mut().parts_mut().entries = self.entries().for_reader();
        }
        stream
    }

    #[inline]
    pub(crate) fn backlog(&self) -> Option<&(dyn Backlog + 'static)> {
        self.0.as_ref()?.entries.backlog()
    }

    /// Returns the bale that a search for an id opens.
    pub(crate) fn bale_of(&self, id: StreamId) -> Option<&Arc<Bale>> {
        self.entries().bale_of(id.0)
    }

    /// Returns the bytes of the entries in bales, and those of all entries.
    pub(crate) fn baled_and_entry_bytes(&self) -> (usize, usize) {
        (self.entries().baled_bytes(), self.entries().packed_bytes())
    }

    #[inline]
    pub(crate) fn rebale(&mut self, spill: Option<&Arc<Spill>>) {
        if self.entries().may_rebale(spill) {
            self.parts_mut().entries.rebale(spill);
        }
    }

    /// The id of the first entry.
    pub(crate) fn first_id(&self) -> Option<StreamId> {
        self.range(0..1).next().map(|(id, _)| id)
    }

    /// The id of the last entry that is still there.
    pub(crate) fn last_entry_id(&self) -> Option<StreamId> {
        let length = self.len();
        self.range(length.saturating_sub(1)..length)
            .next()
            .map(|(id, _)| id)
    }

    fn parts(&self) -> &Parts {
        self.0.as_deref().unwrap_or(&EMPTY)
    }

    fn parts_mut(&mut self) -> &mut Parts {
        Arc::make_mut(self.0.get_or_insert_default())
    }
}

impl Counters {
    pub(super) fn words(self) -> [u64; 5] {
        [
            self.last_id.time_ms(),
            self.last_id.sequence(),
            self.entries_added,
            self.last_deleted.time_ms(),
            self.last_deleted.sequence(),
        ]
    }
}

impl DataType for Stream {
    const NAME: &'static str = "stream";
    const NUMBER: u8 = 6;

    fn encoding(&self) -> &'static str {
        "stream"
    }

    fn is_absent(&self) -> bool {
        false
    }

    fn length(&self) -> usize {
        self.heap_bytes() + self.entries().baled_bytes()
    }

    fn steps(&self) -> usize {
        self.len()
    }

    fn data_bytes(&self) -> usize {
        let names: usize = self.names().iter_from(0).map(<[u8]>::len).sum();
        // A stream has six trees: one for the entries and five for the groups.
        6 * COLLECTION_BYTES
            + self.parts().entries.packed_bytes()
            + names
            + self.groups().packed_bytes()
            + self.producers().map_or(0, Producers::data_bytes)
    }

    #[inline]
    fn prefetch(&self) {
        self.0.iter().for_each(prefetch_shared);
    }

    fn heap_bytes(&self) -> usize {
        let groups = self.parts().groups.as_ref();
        let groups = groups.map_or(0, |it| size_of::<([usize; 2], Groups)>() + it.heap_bytes());
        size_of::<([usize; 2], Parts)>()
            + self.parts().entries.heap_bytes()
            + self.names().heap_bytes()
            + groups
            + self.producers().map_or(0, Producers::heap_bytes)
    }

    fn rolling_hash(&self) -> u64 {
        let words = self.counters().words().map(u64::to_le_bytes);
        let entries = rolling::of_bytes(self.parts().entries.hash(), words.as_flattened());
        let producers = self.producers().map_or(0, Producers::hash);
        entries ^ self.names().hash() ^ self.groups().hash() ^ producers
    }

    fn digest(&self, hasher: &mut impl Hasher) {
        for word in self.parts().counters.words() {
            hasher.write_u64(word);
        }
        hasher.write_u64(self.len() as u64);
        let lists = self.names();
        self.entries()
            .position(0..self.len(), false, |(id, packed)| {
                let fields = Fields { lists, packed };
                hasher.write_u128(id);
                for text in fields.iter().flat_map(|(name, value)| [name, value]) {
                    hasher.write_u64(text.len() as u64);
                    hasher.write(text);
                }
                hasher.write_u64(u64::MAX);
                false
            });
        self.groups().digest(hasher);
        if let Some(producers) = self.producers() {
            producers.digest(hasher);
        }
    }

    fn share(&mut self, pool: &mut Pool) {
        if let Some(parts) = self.0.as_mut().map(Arc::make_mut) {
            parts.entries.share(pool);
            parts.names.share(pool);
            if let Some(groups) = &mut parts.groups {
                Arc::make_mut(groups).share(pool);
            }
            if let Some(producers) = &mut parts.producers {
                Arc::make_mut(producers).share(pool);
            }
        }
    }

    fn into_garbage(self) -> Garbage {
        // The last owner frees shared contents.
        let parts = self.0.and_then(Arc::into_inner);
        let Some(parts) = parts else {
            return Garbage::default();
        };
        let mut garbage = parts.entries.into_garbage();
        if let Some(groups) = parts.groups.and_then(Arc::into_inner) {
            garbage.append(groups.into_garbage());
        }
        if let Some(mut producers) = parts.producers.and_then(Arc::into_inner) {
            garbage.append(producers.clear());
        }
        garbage
    }

    type Decoder = StreamDecoder;

    fn form(&self) -> u8 {
        0
    }

    fn encode(&self, mark: u64, bytes_max: usize, out: &mut impl Output) -> Option<u64> {
        encoding::encode(&self.for_reader(), mark, bytes_max, out)
    }

    fn element_count(&self) -> usize {
        self.len()
    }

    fn dump(&self, task: &mut Task, skew: Skew, writer: &mut rdb::Writer) {
        dump::dump(self, task, skew, writer);
    }

    fn restore(&mut self, element: rdb::Element<'_>) -> bool {
        dump::restore(self, element)
    }
}

impl PartialEq for Stream {
    fn eq(&self, other: &Self) -> bool {
        self.counters() == other.counters()
            && self.names() == other.names()
            && self.len() == other.len()
            && self.range(0..self.len()).eq(other.range(0..other.len()))
            && self.groups() == other.groups()
            && self.producers() == other.producers()
    }
}

impl Eq for Stream {}

/// Entries with their fields, from both ends.
pub(crate) struct EntryIter<'a> {
    lists: &'a NameLists,
    entries: TreeIter<'a, Entries>,
}

impl<'a> EntryIter<'a> {
    fn entry(&self, (id, packed): (u128, &'a [u8])) -> (StreamId, Fields<'a>) {
        let lists = self.lists;
        (StreamId(id), Fields { lists, packed })
    }
}

impl<'a> Iterator for EntryIter<'a> {
    type Item = (StreamId, Fields<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let next = self.entries.next()?;
        Some(self.entry(next))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.entries.size_hint()
    }
}

impl DoubleEndedIterator for EntryIter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let next = self.entries.next_back()?;
        Some(self.entry(next))
    }
}

impl ExactSizeIterator for EntryIter<'_> {}

defrag_fields!(Stream: 0);
defrag_fields!(Parts: entries, names, groups, producers);
