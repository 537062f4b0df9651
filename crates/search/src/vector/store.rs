//! The codes of all vectors of a field, without gaps. A *slot* is the position of one.

use std::sync::Arc;

use branches::prefetch_read_data;

use super::code::Code;
use crate::paged::Paged;

/// The most bytes of a page. A change copies a page that a clone has too.
const PAGE_BYTES: usize = 1 << 18;
const NONE: u32 = u32::MAX;

#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) code: Code,
    pub(super) document: u32,
    /// The slots of the document's other vectors form a list.
    previous: u32,
    next: u32,
}

/// Clones share their pages.
#[derive(Clone, Debug)]
pub(super) struct Store {
    width: usize,
    /// The logarithm of the codes in a page.
    page_shift: u32,
    pages: Vec<Arc<Page>>,
    count: usize,
    /// The first slot of each document.
    heads: Paged<u32>,
    document_count: usize,
}

#[derive(Clone, Debug, Default)]
struct Page {
    rows: Vec<Row>,
    bytes: Vec<i8>,
}

impl Store {
    pub(super) const COUNT_MAX: usize = NONE as usize;

    pub(super) fn new(width: usize) -> Store {
        Store {
            width,
            page_shift: (PAGE_BYTES / width).ilog2(),
            pages: Vec::new(),
            count: 0,
            heads: Paged::new(NONE),
            document_count: 0,
        }
    }

    /// Adds a vector in the next slot.
    pub(super) fn push(&mut self, document: u32, numbers: &[f64], normalizes: bool) {
        let slot = self.count;
        let next = std::mem::replace(self.heads.at_mut(document), slot as u32);
        match next {
            NONE => self.document_count += 1,
            _ => self.row_mut(next).previous = slot as u32,
        }
        let (number, rank) = self.address(slot);
        if number == self.pages.len() {
            self.pages.push(Arc::default());
        }
        // Only the first page grows in steps, so that a small field is small.
        let full = 1 << self.page_shift;
        let room = if number == 0 {
            full.min(rank + rank / 8 + 1)
        } else {
            full
        };
        let page = Arc::make_mut(&mut self.pages[number]);
        if page.rows.capacity() == rank {
            page.rows.reserve_exact(room - rank);
            page.bytes.reserve_exact((room - rank) * self.width);
        }
        page.bytes.resize((rank + 1) * self.width, 0);
        page.rows.push(Row {
            code: Code::new(numbers, normalizes, &mut page.bytes[rank * self.width..]),
            document,
            previous: NONE,
            next,
        });
        self.count += 1;
    }

    /// Removes one vector of the document, and returns its slot. The last vector moves there.
    pub(super) fn pop(&mut self, document: u32) -> Option<usize> {
        let slot = self.slots(document).next()?;
        let next = self.at(slot).0.next;
        *self.heads.at_mut(document) = next;
        match next {
            NONE => self.document_count -= 1,
            _ => self.row_mut(next).previous = NONE,
        }
        self.count -= 1;
        let (last_number, last_rank) = self.address(self.count);
        let last = Arc::make_mut(&mut self.pages[last_number]);
        let moved = last.rows.pop().expect("no page is empty");
        let bytes = last.bytes.split_off(last_rank * self.width);
        if last_rank == 0 {
            self.pages.pop();
        } else if last_number == 0 && last_rank < last.rows.capacity() / 6 * 5 {
            last.rows.shrink_to_fit();
            last.bytes.shrink_to_fit();
        }
        if slot != self.count {
            let (number, rank) = self.address(slot);
            let page = Arc::make_mut(&mut self.pages[number]);
            page.rows[rank] = moved;
            page.bytes[rank * self.width..][..self.width].copy_from_slice(&bytes);
            match moved.previous {
                NONE => *self.heads.at_mut(moved.document) = slot as u32,
                previous => self.row_mut(previous).next = slot as u32,
            }
            if moved.next != NONE {
                self.row_mut(moved.next).previous = slot as u32;
            }
        }
        if self.count == 0 {
            *self = Store::new(self.width);
        }
        Some(slot)
    }

    /// Frees the room for the documents from `end` on. They have no vectors.
    pub(super) fn truncate(&mut self, end: usize) {
        self.heads.truncate(end);
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn has_document_with_several(&self) -> bool {
        self.document_count < self.count
    }

    pub(super) fn slots(&self, document: u32) -> impl Iterator<Item = usize> {
        let slot = |it: u32| (it != NONE).then_some(it as usize);
        let next = move |it: &usize| slot(self.at(*it).0.next);
        // Without this test, each step would load a row.
        let follows = self.has_document_with_several();
        std::iter::successors(slot(*self.heads.at(document)), move |it| {
            follows.then(|| next(it))?
        })
    }

    #[inline]
    pub(super) fn at(&self, slot: usize) -> (&Row, &[i8]) {
        let (number, rank) = self.address(slot);
        let page = &self.pages[number];
        (
            &page.rows[rank],
            &page.bytes[rank * self.width..][..self.width],
        )
    }

    /// Returns the rounded vector.
    pub(super) fn numbers(&self, slot: usize) -> Vec<f64> {
        let (row, bytes) = self.at(slot);
        row.code.numbers(bytes)
    }

    /// Asks the processor to load the slot.
    #[inline]
    pub(super) fn prefetch(&self, slot: usize) {
        let (row, bytes) = self.at(slot);
        prefetch_read_data::<_, 0>(row);
        for line in bytes.chunks(64).take(16) {
            prefetch_read_data::<_, 0>(line.as_ptr());
        }
        prefetch_read_data::<_, 0>(&bytes[bytes.len() - 1]);
    }

    /// Returns all rows with their bytes, in runs of at most `count`.
    pub(super) fn runs(&self, count: usize) -> impl Iterator<Item = (&[Row], &[i8])> {
        (self.pages.iter()).flat_map(move |it| {
            it.rows
                .chunks(count)
                .zip(it.bytes.chunks(count * self.width))
        })
    }

    pub(super) fn bytes(&self) -> usize {
        let first_count = self.pages.first().map_or(0, |it| it.rows.capacity());
        let later_count = self.pages.len().saturating_sub(1) << self.page_shift;
        (first_count + later_count) * (self.width + size_of::<Row>())
            + self.pages.len() * (16 + size_of::<Page>())
            + heap_bytes(&self.pages)
            + self.heads.bytes()
    }

    fn row_mut(&mut self, slot: u32) -> &mut Row {
        let (number, rank) = self.address(slot as usize);
        &mut Arc::make_mut(&mut self.pages[number]).rows[rank]
    }

    /// Returns the slot's page, and its rank there.
    #[inline]
    fn address(&self, slot: usize) -> (usize, usize) {
        (slot >> self.page_shift, slot & ((1 << self.page_shift) - 1))
    }
}

/// Resizes a list, and keeps its spare room within a fifth of its length.
pub(super) fn resize<T: Clone>(list: &mut Vec<T>, length: usize, filler: T) {
    if length > list.capacity() {
        list.reserve_exact(length + length / 8 - list.len());
    }
    list.resize(length, filler);
    if list.capacity() > length + length / 5 {
        list.shrink_to(length + length / 16);
    }
}

pub(super) fn heap_bytes<T>(list: &Vec<T>) -> usize {
    list.capacity() * size_of::<T>()
}
