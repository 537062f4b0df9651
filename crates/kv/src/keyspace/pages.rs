//! The entries of a segment, in pages that are shared with frozen views, and patched while they are.
//!
//! What is shared must not change. Copying all thousand entries of a segment for that, or only a page
//! of them, would cost far more than the change itself: fresh memory, and for each value an atomic operation in a
//! cache line of its own, which in a large keyspace is in no cache. So a changed entry is put beside its
//! page instead, as a *patch* that stands for the one in the page. When nobody shares the page any more, its
//! patches go where they belong: with its next change, or when [`Pages::settle`] comes by. Only a page that
//! changes in many places is copied.

use std::array;
use std::iter;
use std::sync::Arc;

use super::entry::Entry;
use crate::tree::Garbage;
use crate::types::Value;

/// The entries of a page: with its counts of references two kibibytes less 48 bytes. Allocators have a size
/// for that; of the next one, a page with one entry more would waste a fifth.
const PAGE_ENTRIES: usize = 31;

/// A shared page with as many patches is copied at the next change. They are searched one after the other.
const PATCHES_MAX: usize = 8;

/// A list of entries. Clones share the pages.
#[derive(Debug, Default)]
pub(super) struct Pages {
    pages: Vec<Page>,
    /// The number of entries. Invariant: as many pages as they need.
    len: usize,
    /// Large values in whose places patches went. See [`Pages::settle`].
    garbage: Vec<Garbage>,
}

/// Some entries. Invariant: behind the last entry of a segment there are [`Entry::EMPTY`].
#[derive(Clone, Debug)]
struct Page {
    entries: Arc<[Entry; PAGE_ENTRIES]>,
    /// A list, newest first. Invariant: no two of the same slot, at most [`PATCHES_MAX`].
    patches: Option<Box<Patch>>,
}

/// What stands for an entry of a page.
#[derive(Clone, Debug)]
struct Patch {
    slot: usize,
    entry: Entry,
    next: Option<Box<Patch>>,
}

impl Pages {
    /// An empty list that takes this many entries without moving its directory.
    pub(super) fn with_capacity(capacity: usize) -> Pages {
        Pages {
            pages: Vec::with_capacity(capacity.div_ceil(PAGE_ENTRIES)),
            len: 0,
            garbage: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.len += 1;
        if self.len > self.pages.len() * PAGE_ENTRIES {
            self.pages.push(Page::of_one(entry));
        } else {
            *self.get_mut(self.len - 1) = entry;
        }
    }

    /// Removes an entry and puts the last one in its place.
    pub(super) fn swap_remove(&mut self, index: usize) -> Entry {
        let last = std::mem::replace(self.get_mut(self.len - 1), Entry::EMPTY);
        self.len -= 1;
        if self.len.is_multiple_of(PAGE_ENTRIES) {
            self.pages.pop();
        }
        if index == self.len {
            return last;
        }
        std::mem::replace(self.get_mut(index), last)
    }

    /// Takes an entry out and leaves anything in its place: only for lists that are given up.
    pub(super) fn take(&mut self, index: usize) -> Entry {
        self.pages[index / PAGE_ENTRIES].take(index % PAGE_ENTRIES)
    }

    /// Frees all but the values, which `take` gets. Those that another list shares are left to that.
    pub(super) fn into_values(self, mut take: impl FnMut(Value)) {
        let mut take = |entry: &mut Entry| take(std::mem::replace(&mut entry.value, Value::EMPTY));
        for mut page in self.pages {
            if let Some(entries) = Arc::get_mut(&mut page.entries) {
                entries.iter_mut().for_each(&mut take);
            }
            while let Some(mut patch) = page.patches.take() {
                take(&mut patch.entry);
                page.patches = patch.next;
            }
        }
    }

    /// The entry at an index, to be changed.
    pub(super) fn get_mut(&mut self, index: usize) -> &mut Entry {
        self.pages[index / PAGE_ENTRIES].get_mut(index % PAGE_ENTRIES, &mut self.garbage)
    }

    /// Puts all patches into their pages, once no frozen view shares these. So that memory is given back
    /// which old entries take, it has to be called some time after each frozen view is gone.
    ///
    /// Returns the large values that were replaced, and are to be freed bit by bit.
    pub(super) fn settle(&mut self) -> Vec<Garbage> {
        for page in &mut self.pages {
            if page.patches.is_some() && Arc::strong_count(&page.entries) == 1 {
                page.settle(&mut self.garbage);
            }
        }
        std::mem::take(&mut self.garbage)
    }

    /// Takes over what [`Pages::settle`] of another list has returned.
    pub(super) fn adopt_garbage(&mut self, garbage: Vec<Garbage>) {
        self.garbage.extend(garbage);
    }

    pub(super) fn get(&self, index: usize) -> &Entry {
        self.pages[index / PAGE_ENTRIES].get(index % PAGE_ENTRIES)
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The bytes of the pages and of their directory.
    pub(super) fn allocated_bytes(&self) -> usize {
        let entries_bytes = PAGE_ENTRIES * size_of::<Entry>() + size_of::<[usize; 2]>();
        let patches: usize = self.pages.iter().map(|page| page.patches().count()).sum();
        self.pages.len() * entries_bytes
            + self.pages.capacity() * size_of::<Page>()
            + patches * size_of::<Patch>()
    }
}

impl Clone for Pages {
    fn clone(&self) -> Self {
        Pages {
            pages: self.pages.clone(),
            len: self.len,
            garbage: Vec::new(),
        }
    }
}

impl Page {
    fn of_one(entry: Entry) -> Page {
        let mut first = Some(entry);
        let entries = array::from_fn(|_| first.take().unwrap_or(Entry::EMPTY));
        Page {
            entries: Arc::new(entries),
            patches: None,
        }
    }

    fn patches(&self) -> impl Iterator<Item = &Patch> {
        iter::successors(self.patches.as_deref(), |patch| patch.next.as_deref())
    }

    fn get(&self, slot: usize) -> &Entry {
        let patch = self.patches().find(|patch| patch.slot == slot);
        patch.map_or(&self.entries[slot], |patch| &patch.entry)
    }

    fn get_mut(&mut self, slot: usize, garbage: &mut Vec<Garbage>) -> &mut Entry {
        let is_shared = Arc::strong_count(&self.entries) > 1;
        if is_shared && self.is_patched_or_may_be(slot) {
            self.patch(slot)
        } else {
            &mut self.settle(garbage)[slot]
        }
    }

    fn is_patched_or_may_be(&self, slot: usize) -> bool {
        self.patches().any(|patch| patch.slot == slot) || self.patches().count() < PATCHES_MAX
    }

    /// The entry that stands for one of a shared page, which is put there if there is none.
    fn patch(&mut self, slot: usize) -> &mut Entry {
        if self.patches().all(|patch| patch.slot != slot) {
            self.patches = Some(Box::new(Patch {
                slot,
                entry: self.entries[slot].clone(),
                next: self.patches.take(),
            }));
        }
        let mut patch = self.patches.as_mut().expect("it is there now");
        while patch.slot != slot {
            patch = patch.next.as_mut().expect("it is there now");
        }
        &mut patch.entry
    }

    /// The entries themselves, with all patches where they belong. Copies them if they are shared.
    fn settle(&mut self, garbage: &mut Vec<Garbage>) -> &mut [Entry; PAGE_ENTRIES] {
        let entries = Arc::make_mut(&mut self.entries);
        while let Some(patch) = self.patches.take() {
            let old = std::mem::replace(&mut entries[patch.slot], patch.entry);
            self.patches = patch.next;
            let old = old.value.into_garbage();
            if !old.is_empty() {
                garbage.push(old);
            }
        }
        entries
    }

    /// See [`Pages::take`].
    fn take(&mut self, slot: usize) -> Entry {
        let is_patched = self.patches().any(|patch| patch.slot == slot);
        if is_patched {
            return std::mem::replace(self.patch(slot), Entry::EMPTY);
        }
        match Arc::get_mut(&mut self.entries) {
            Some(entries) => std::mem::replace(&mut entries[slot], Entry::EMPTY),
            None => self.entries[slot].clone(),
        }
    }
}

#[cfg(test)]
impl Pages {
    /// The number of entries that are patches, and of pages that are not those of another list.
    pub(super) fn changed_beside(&self, other: &Pages) -> (usize, usize) {
        let patches = self.pages.iter().map(|page| page.patches().count());
        let pairs = self.pages.iter().zip(&other.pages);
        let copied = pairs.filter(|(mine, theirs)| !Arc::ptr_eq(&mine.entries, &theirs.entries));
        (patches.sum(), copied.count())
    }

    /// Checks every invariant that the fields state.
    pub(super) fn check(&self) {
        assert_eq!(self.pages.len(), self.len.div_ceil(PAGE_ENTRIES));
        for page in &self.pages {
            let mut slots: Vec<usize> = page.patches().map(|patch| patch.slot).collect();
            assert!(slots.len() <= PATCHES_MAX);
            slots.sort_unstable();
            assert!(slots.is_sorted_by(|left, right| left < right));
        }
        for index in self.len..self.pages.len() * PAGE_ENTRIES {
            assert_eq!(self.get(index).version, 0, "entry {index} is not empty");
        }
    }
}
