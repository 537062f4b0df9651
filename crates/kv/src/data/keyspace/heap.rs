//! The records of a segment, in pages that frozen views can share.
//!
//! A record is overwritten in place if it does not grow and no view shares its page. Otherwise its
//! new form is appended. The bytes that it leaves are a *gap*. So a snapshot costs only the records that
//! change meanwhile. When the gaps have grown, the segment copies its records into a new heap.
//!
//! All pages have one size, so the allocator can reuse any that becomes free.

use std::ops::Range;
use std::sync::Arc;

use super::record::Record;
use crate::data::cache::{prefetch, prefetch_counts};
use crate::data::defrag::defrag_fields;

const OFFSET_BITS: u32 = 12;

/// With its reference counts, a page fills the size class of 4 KiB.
const PAGE_BYTES: usize = (1 << OFFSET_BITS) - size_of::<[usize; 2]>();

/// Gaps may take this fraction of the records' bytes. Each byte of a gap then pays for copying this many.
const GAP_DIVISOR: usize = 8;

/// The bytes of a record that are prefetched before its size is known.
const PREFETCHED_BYTES: usize = 64;

/// The page and the offset of a record. It is below 2^31.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Address(pub(super) u32);

/// Unordered records. Clones share the pages.
#[derive(Clone, Debug, Default)]
pub(super) struct Heap {
    pages: Vec<Arc<[u8; PAGE_BYTES]>>,
    /// The used bytes of the last page.
    end: usize,
    record_bytes: usize,
    /// The bytes of removed and outdated records.
    gap_bytes: usize,
}

impl Heap {
    pub(super) fn push(&mut self, record: Record<'_>) -> Address {
        let size = record.size();
        if self.pages.is_empty() || self.end + size > PAGE_BYTES {
            self.pages.push(Arc::new([0; PAGE_BYTES]));
            self.end = 0;
        }
        let (page, offset) = (self.pages.len() - 1, self.end);
        record.write(&mut Arc::make_mut(&mut self.pages[page])[offset..offset + size]);
        self.end += size;
        self.record_bytes += size;
        Address::new(page, offset)
    }

    /// Replaces a record, and returns the address of the new one.
    #[inline]
    pub(super) fn replace(&mut self, address: Address, record: Record<'_>) -> Address {
        let ((page, offset), size) = (address.split(), record.size());
        let old_size = self.bytes(address).len();
        if size <= old_size
            && let Some(bytes) = Arc::get_mut(&mut self.pages[page])
        {
            record.write(&mut bytes[offset..offset + size]);
            if size < old_size {
                self.release(page, offset + size..offset + old_size);
            }
            return address;
        }
        self.remove(address);
        self.push(record)
    }

    pub(super) fn remove(&mut self, address: Address) {
        let (page, offset) = address.split();
        self.release(page, offset..offset + self.bytes(address).len());
    }

    fn release(&mut self, page: usize, bytes: Range<usize>) {
        self.record_bytes -= bytes.len();
        if self.record_bytes == 0 {
            *self = Heap::default();
        } else if page == self.pages.len() - 1 && bytes.end == self.end {
            // A key that changes again and again leaves no gaps.
            self.end = bytes.start;
        } else {
            self.gap_bytes += bytes.len();
        }
    }

    /// Returns true if the records should move to a new heap. That frees no page that a view shares,
    /// so such a heap waits until half of it is gaps.
    #[inline]
    pub(super) fn needs_compaction(&self) -> bool {
        let is_shared = || Arc::strong_count(&self.pages[0]) > 1;
        self.gap_bytes > (self.record_bytes / GAP_DIVISOR).max(PAGE_BYTES / 4)
            && (self.gap_bytes > self.record_bytes || !is_shared())
    }

    #[inline(always)]
    pub(super) fn get(&self, address: Address) -> Record<'_> {
        let (page, offset) = address.split();
        Record::read(&self.pages[page][offset..])
    }

    #[inline(always)]
    pub(super) fn bytes(&self, address: Address) -> &[u8] {
        let (page, offset) = address.split();
        let bytes = &self.pages[page][offset..];
        &bytes[..Record::size_at(bytes)]
    }

    /// Prefetches the reference to a record's page.
    #[inline]
    pub(super) fn prefetch_page(&self, address: Address) {
        prefetch(&self.pages[address.split().0]);
    }

    #[inline]
    pub(super) fn prefetch_record(&self, address: Address) {
        let (page, offset) = address.split();
        let page = &self.pages[page];
        prefetch_counts(page);
        prefetch(&page[offset..PAGE_BYTES.min(offset + PREFETCHED_BYTES)]);
    }

    /// The bytes of the pages and of their directory.
    pub(super) fn allocated_bytes(&self) -> usize {
        (self.pages.len() << OFFSET_BITS) + self.pages.capacity() * size_of::<usize>()
    }
}

/// Fills a new heap. It keeps the last page to itself, so a record costs no check of a reference count.
pub(super) struct HeapBuilder {
    heap: Heap,
    page: [u8; PAGE_BYTES],
}

impl HeapBuilder {
    pub(super) fn new() -> HeapBuilder {
        HeapBuilder {
            heap: Heap::default(),
            page: [0; PAGE_BYTES],
        }
    }

    /// Appends the [bytes](Heap::bytes) of a record.
    #[inline]
    pub(super) fn push(&mut self, record: &[u8]) -> Address {
        let heap = &mut self.heap;
        if heap.end + record.len() > PAGE_BYTES {
            heap.pages.push(Arc::new(self.page));
            heap.end = 0;
        }
        let offset = heap.end;
        heap.end += record.len();
        heap.record_bytes += record.len();
        self.page[offset..heap.end].copy_from_slice(record);
        Address::new(heap.pages.len(), offset)
    }

    pub(super) fn finish(mut self) -> Heap {
        if self.heap.end > 0 {
            self.heap.pages.push(Arc::new(self.page));
        }
        self.heap
    }
}

impl Address {
    #[inline]
    fn new(page: usize, offset: usize) -> Address {
        Address((page << OFFSET_BITS | offset) as u32)
    }

    #[inline]
    fn split(self) -> (usize, usize) {
        let bits = self.0 as usize;
        (bits >> OFFSET_BITS, bits % (1 << OFFSET_BITS))
    }
}

defrag_fields!(Heap: pages);

#[cfg(test)]
impl Heap {
    /// Counts the pages that `other` does not share.
    pub(super) fn pages_beside(&self, other: &Heap) -> usize {
        let is_shared = |page| other.pages.iter().any(|it| Arc::ptr_eq(it, page));
        self.pages.iter().filter(|page| !is_shared(page)).count()
    }

    /// Checks that the records at these addresses are all, and that they do not overlap.
    #[expect(clippy::disallowed_methods, reason = "the addresses differ")]
    pub(super) fn check(&self, mut addresses: Vec<Address>) {
        addresses.sort_unstable_by_key(|address| address.0);
        let size = |address: &Address| self.get(*address).size();
        assert_eq!(addresses.iter().map(size).sum::<usize>(), self.record_bytes);
        assert!(addresses.is_sorted_by(|left, right| left.0 + size(left) as u32 <= right.0));
        assert!(self.gap_bytes <= self.record_bytes.max(PAGE_BYTES / 4));
    }
}
