//! The whole entries of a segment, in pages that frozen views can share.
//!
//! A shared page must not change, but copying it is costly: it needs fresh memory, and an atomic
//! operation and cache miss for each value. A changed entry is therefore stored beside the page as
//! a *patch*. Once the page is no longer shared, its next change or [`Pages::settle`] merges the
//! patches. Only a page with many changes is copied.
//!
//! Merging moves the data back into the memory that it had before. The memory that was added during
//! a snapshot then becomes free as a whole, and the allocator can return it to the system.

use std::array;
use std::iter;
use std::sync::Arc;

use super::entry::Entry;
use crate::data::cache::{prefetch, prefetch_counts};
use crate::data::defrag::defrag_fields;
use crate::data::{Garbage, StoredValue, Value};

/// Entries per page. With its reference counts, a page is 48 bytes short of the 2 KiB size class.
/// One more entry would waste a fifth of the next class.
const PAGE_ENTRIES: usize = 31;

/// A shared page with this many patches is copied at its next change, because patches are searched
/// linearly.
const PATCHES_MAX: usize = 8;

/// A list of entries. Clones share the pages.
#[derive(Debug, Default)]
pub(super) struct Pages {
    pages: Vec<Page>,
    /// The number of entries. Invariant: there are just enough pages for them.
    len: usize,
    /// Large values that patches have replaced. See [`Pages::settle`].
    garbage: Vec<Garbage>,
}

/// Invariant: slots after the segment's last entry hold [`Entry::EMPTY`].
#[derive(Clone, Debug)]
struct Page {
    entries: Arc<[Entry; PAGE_ENTRIES]>,
    /// A list, newest first. Invariant: no two of the same slot, at most [`PATCHES_MAX`].
    patches: Option<Box<Patch>>,
    /// The outdated page that `entries` was copied from. The entries return there once it is unshared.
    original: Option<Arc<[Entry; PAGE_ENTRIES]>>,
}

/// An entry that overrides one slot of a page.
#[derive(Clone, Debug)]
struct Patch {
    slot: usize,
    entry: Entry,
    next: Option<Box<Patch>>,
}

impl Pages {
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
            if self.pages.capacity() > 2 * self.pages.len() + 4 {
                self.pages.shrink_to_fit();
            }
        }
        if index == self.len {
            return last;
        }
        std::mem::replace(self.get_mut(index), last)
    }

    /// Takes an entry and leaves its slot unspecified. Use this only on a list that will be
    /// dropped.
    pub(super) fn take(&mut self, index: usize) -> Entry {
        self.pages[index / PAGE_ENTRIES].take(index % PAGE_ENTRIES)
    }

    /// Drops the list and passes its unshared values to `take`.
    pub(super) fn into_values(self, mut take: impl FnMut(StoredValue)) {
        let mut take =
            |entry: &mut Entry| take(std::mem::replace(&mut entry.value, Value::EMPTY.into()));
        for mut page in self.pages {
            let copies = iter::once(&mut page.entries).chain(&mut page.original);
            for entries in copies.filter_map(Arc::get_mut) {
                entries.iter_mut().for_each(&mut take);
            }
            while let Some(mut patch) = page.patches.take() {
                take(&mut patch.entry);
                page.patches = patch.next;
            }
        }
    }

    pub(super) fn get_mut(&mut self, index: usize) -> &mut Entry {
        self.pages[index / PAGE_ENTRIES].get_mut(index % PAGE_ENTRIES, &mut self.garbage)
    }

    /// Merges the patches of pages that are no longer shared. Call this after a frozen view is
    /// dropped, to release the old entries.
    ///
    /// Returns the replaced large values, which the caller frees gradually.
    pub(super) fn settle(&mut self) -> Vec<Garbage> {
        self.merge_patches();
        std::mem::take(&mut self.garbage)
    }

    /// Like [`Pages::settle`], but keeps the large values for that call. Returns the bytes of the merged pages.
    pub(super) fn merge_patches(&mut self) -> usize {
        let mut bytes = 0;
        for page in &mut self.pages {
            let is_unsettled = page.patches.is_some() || page.original.is_some();
            if is_unsettled && Arc::strong_count(&page.entries) == 1 {
                page.settle(&mut self.garbage);
                bytes += usize::from(page.original.is_none()) * PAGE_ENTRIES * size_of::<Entry>();
            }
        }
        bytes
    }

    /// Takes over what [`Pages::settle`] of another list has returned.
    pub(super) fn adopt_garbage(&mut self, garbage: Vec<Garbage>) {
        self.garbage.extend(garbage);
    }

    #[inline]
    pub(super) fn get(&self, index: usize) -> &Entry {
        self.pages[index / PAGE_ENTRIES].get(index % PAGE_ENTRIES)
    }

    /// Returns an entry, unless a clone shares it.
    pub(super) fn unshared(&self, index: usize) -> Option<&Entry> {
        let (page, slot) = (&self.pages[index / PAGE_ENTRIES], index % PAGE_ENTRIES);
        let is_own =
            Arc::strong_count(&page.entries) == 1 || page.patches().any(|it| it.slot == slot);
        is_own.then(|| page.get(slot))
    }

    /// Prefetches the reference to an entry's page.
    #[inline]
    pub(super) fn prefetch_page(&self, index: usize) {
        prefetch(&self.pages[index / PAGE_ENTRIES]);
    }

    #[inline]
    pub(super) fn prefetch_entry(&self, index: usize) {
        let entries = &self.pages[index / PAGE_ENTRIES].entries;
        prefetch_counts(entries);
        prefetch(&entries[index % PAGE_ENTRIES]);
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The bytes of the pages and of their directory.
    pub(super) fn allocated_bytes(&self) -> usize {
        let entries_bytes = PAGE_ENTRIES * size_of::<Entry>() + size_of::<[usize; 2]>();
        let patches: usize = self.pages.iter().map(|page| page.patches().count()).sum();
        let originals = self.pages.iter().filter(|page| page.original.is_some());
        (self.pages.len() + originals.count()) * entries_bytes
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
            original: None,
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

    /// Returns the patch for `slot`, creating it if needed.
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

    /// Merges all patches and returns the entries, copying the page if it is shared.
    fn settle(&mut self, garbage: &mut Vec<Garbage>) -> &mut [Entry; PAGE_ENTRIES] {
        if self.original.is_none() && Arc::strong_count(&self.entries) > 1 {
            self.original = Some(Arc::clone(&self.entries));
        }
        if let Some(mut original) = self.original.take_if(|page| Arc::strong_count(page) == 1) {
            let copies = Arc::make_mut(&mut self.entries);
            for (old, copy) in Arc::make_mut(&mut original).iter_mut().zip(copies) {
                merge(old, std::mem::replace(copy, Entry::EMPTY), garbage);
            }
            self.entries = original;
        }
        let entries = Arc::make_mut(&mut self.entries);
        while let Some(patch) = self.patches.take() {
            merge(&mut entries[patch.slot], patch.entry, garbage);
            self.patches = patch.next;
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

/// Replaces an outdated entry, and reuses the memory of its value if possible.
fn merge(old: &mut Entry, mut new: Entry, garbage: &mut Vec<Garbage>) {
    if let StoredValue::Resident(Value::String(old)) = &mut old.value
        && let StoredValue::Resident(Value::String(new)) = &mut new.value
    {
        new.take_memory_of(old);
    }
    let replaced = std::mem::replace(old, new).value.into_garbage();
    if !replaced.is_empty() {
        garbage.push(replaced);
    }
}

defrag_fields!(Pages: pages);
defrag_fields!(Page: entries);

#[cfg(test)]
impl Pages {
    /// Counts the patches, and the pages that are not shared with `other`.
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
