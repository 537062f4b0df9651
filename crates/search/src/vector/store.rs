//! The codes of all vectors of a field, without gaps. A *slot* is the position of one.

use branches::prefetch_read_data;

use super::code::Code;

/// The most bytes of a page. Growth copies no more than that.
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

#[derive(Debug)]
pub(super) struct Store {
    width: usize,
    /// The logarithm of the codes in a page.
    page_shift: u32,
    pages: Vec<Vec<i8>>,
    rows: Vec<Row>,
    /// The first slot of each document.
    heads: Vec<u32>,
    document_count: usize,
}

impl Store {
    pub(super) const COUNT_MAX: usize = NONE as usize;

    pub(super) fn new(width: usize) -> Store {
        Store {
            width,
            page_shift: (PAGE_BYTES / width).ilog2(),
            pages: Vec::new(),
            rows: Vec::new(),
            heads: Vec::new(),
            document_count: 0,
        }
    }

    /// Adds a vector in the next slot.
    pub(super) fn push(&mut self, document: u32, numbers: &[f64], normalizes: bool) {
        let slot = self.rows.len();
        let (page, start) = self.address(slot);
        if page == self.pages.len() {
            // Only the first page grows in steps, so that a small field is small.
            self.pages.push(Vec::with_capacity(
                page.min(1) * (self.width << self.page_shift),
            ));
        }
        let page = &mut self.pages[page];
        let room = (start + start / 8 / self.width * self.width + self.width)
            .min(self.width << self.page_shift);
        if page.capacity() == start {
            page.reserve_exact(room - start);
        }
        page.resize(start + self.width, 0);
        let code = Code::new(numbers, normalizes, &mut page[start..]);

        if self.heads.len() <= document as usize {
            resize(&mut self.heads, document as usize + 1, NONE);
        }
        let next = std::mem::replace(&mut self.heads[document as usize], slot as u32);
        match next {
            NONE => self.document_count += 1,
            _ => self.rows[next as usize].previous = slot as u32,
        }
        resize(
            &mut self.rows,
            slot + 1,
            Row {
                code,
                document,
                previous: NONE,
                next,
            },
        );
    }

    /// Removes one vector of the document, and returns its slot. The last vector moves there.
    pub(super) fn pop(&mut self, document: u32) -> Option<usize> {
        let slot = self.slots(document).next()?;
        let next = self.rows[slot].next;
        self.heads[document as usize] = next;
        match next {
            NONE => self.document_count -= 1,
            _ => self.rows[next as usize].previous = NONE,
        }
        let last = self.rows.len() - 1;
        let moved = self.rows[last];
        let (last_page, last_start) = self.address(last);
        if slot != last {
            self.rows[slot] = moved;
            match moved.previous {
                NONE => self.heads[moved.document as usize] = slot as u32,
                previous => self.rows[previous as usize].next = slot as u32,
            }
            if moved.next != NONE {
                self.rows[moved.next as usize].previous = slot as u32;
            }
            let (page, start) = self.address(slot);
            match self.pages.get_disjoint_mut([page, last_page]) {
                Ok([to, from]) => to[start..][..self.width].copy_from_slice(&from[last_start..]),
                Err(_) => self.pages[page].copy_within(last_start.., start),
            }
        }
        resize(&mut self.rows, last, moved);
        self.pages[last_page].truncate(last_start);
        if last_start == 0 {
            self.pages.pop();
        } else if last_page == 0 && last_start < self.pages[0].capacity() / 6 * 5 {
            self.pages[0].shrink_to_fit();
        }
        if last == 0 {
            *self = Store::new(self.width);
        }
        Some(slot)
    }

    /// Frees the room for the documents from `end` on. They have no vectors.
    pub(super) fn truncate(&mut self, end: usize) {
        if end < self.heads.len() {
            resize(&mut self.heads, end, NONE);
        }
    }

    pub(super) fn count(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn has_document_with_several(&self) -> bool {
        self.document_count < self.rows.len()
    }

    pub(super) fn slots(&self, document: u32) -> impl Iterator<Item = usize> {
        let slot = |it: u32| (it != NONE).then_some(it as usize);
        let head = self.heads.get(document as usize).copied().and_then(slot);
        std::iter::successors(head, move |&it| slot(self.rows[it].next))
    }

    #[inline]
    pub(super) fn at(&self, slot: usize) -> (&Row, &[i8]) {
        let (page, start) = self.address(slot);
        (&self.rows[slot], &self.pages[page][start..][..self.width])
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
        (self.rows.chunks(1 << self.page_shift).zip(&self.pages))
            .flat_map(move |(rows, page)| rows.chunks(count).zip(page.chunks(count * self.width)))
    }

    pub(super) fn bytes(&self) -> usize {
        let later_pages = self.pages.len().saturating_sub(1) * (self.width << self.page_shift);
        self.pages.first().map_or(0, Vec::capacity)
            + later_pages
            + heap_bytes(&self.pages)
            + heap_bytes(&self.rows)
            + heap_bytes(&self.heads)
    }

    /// Returns the slot's page, and its first byte there.
    #[inline]
    fn address(&self, slot: usize) -> (usize, usize) {
        (
            slot >> self.page_shift,
            (slot & ((1 << self.page_shift) - 1)) * self.width,
        )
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
