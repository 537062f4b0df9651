//! The unread rows of one cursor.
//!
//! Most rows are encoded on the query's thread, in both protocols, because any connection may read them. A large row
//! is *deferred*: the cursor keeps its document, which shares its value with the keyspace, and loads it for its page.
//! Once the index has dropped that document, the cursor *pins* it, and its size counts as the cursor's.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use resp::{Encoder, Protocol};

use super::reply::{Layout, Table};
use super::steps::Row;
use super::value::{Value, charge_copy};
use crate::budget::{fields_bytes, heap_bytes};
use crate::{Budget, Document, Error, SharedDocument};

/// The first rows are encoded up to this size, so a small cursor pins nothing.
const ENCODED_BYTES_MIN: usize = 1 << 20;

/// A row is deferred only if that saves this much.
const SAVED_BYTES_MIN: usize = 512;

/// A page ends after this work, about 15 ms, because the node's main thread writes it.
const PAGE_STEPS_MAX: usize = 1 << 19;

#[derive(Debug)]
pub(crate) struct Pages {
    /// RESP2 and RESP3.
    tables: [Table; 2],
    /// The start of each row in each table, and the end of the last. A deferred row is empty there.
    offsets: Vec<[usize; 2]>,
    sent_count: usize,
    deferred: VecDeque<Deferred>,
    /// The layout, the width and the query's time, once a row is deferred.
    source: Option<(Arc<Layout>, usize, u64)>,
    /// The memory of the layout, of the deferred rows' cells, and of the pinned documents.
    held_bytes: usize,
}

#[derive(Debug)]
struct Deferred {
    position: usize,
    document: SharedDocument,
    /// Each cursor has one weak reference beside its strong one. So the two counts tell if only cursors are left.
    _mark: Weak<dyn Document + Sync>,
    /// The values of the columns that are not in the document.
    cells: Vec<(usize, Value)>,
    /// The work of loading and encoding the row.
    steps: usize,
    document_bytes: usize,
    is_pinned: bool,
}

impl Default for Pages {
    fn default() -> Pages {
        Pages {
            tables: [Protocol::Resp2, Protocol::Resp3].map(Table::new),
            offsets: vec![[0, 0]],
            sent_count: 0,
            deferred: VecDeque::new(),
            source: None,
            held_bytes: 0,
        }
    }
}

impl Pages {
    pub(super) fn add(
        &mut self,
        layout: &Arc<Layout>,
        row: &mut Row<'_>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let is_deferred = match row.origin {
            Some(origin) if self.tables[0].len() >= ENCODED_BYTES_MIN => {
                self.defer(layout, row, origin, budget)?
            }
            _ => layout.complete(row, budget).map(|()| false)?,
        };
        if !is_deferred {
            (self.tables.iter_mut()).try_for_each(|it| it.add(layout, row, budget))?;
        }
        budget.charge_bytes(2 * size_of::<[usize; 2]>())?;
        (self.offsets).push(self.tables.each_ref().map(Table::len));
        Ok(())
    }

    /// Frees the spare room after the last row.
    pub(super) fn close(&mut self) {
        self.tables.iter_mut().for_each(Table::close);
        self.offsets.shrink_to_fit();
        self.deferred.shrink_to_fit();
    }

    /// Writes the next rows.
    pub(super) fn write(&mut self, count: usize, out: &mut Encoder<'_>) {
        let side = usize::from(out.protocol() == Protocol::Resp3);
        let end = self.sent_count + count;
        while self.sent_count < end {
            let next = self.deferred.front().map_or(end, |it| it.position.min(end));
            let range = self.offsets[self.sent_count][side]..self.offsets[next][side];
            self.tables[side].copy(range, out);
            self.sent_count = next;
            if next < end
                && let (Some(row), Some(source)) = (self.deferred.pop_front(), &self.source)
            {
                self.held_bytes -= row.held_bytes();
                self.sent_count += 1;
                row.write(source, out);
            }
        }
    }

    /// Looks for pinned documents in up to `count_max` deferred rows from `start` on. Returns the rows that it has seen.
    pub(super) fn count_pins(&mut self, start: usize, count_max: usize) -> usize {
        let start = start.min(self.deferred.len());
        let end = self.deferred.len().min(start + count_max);
        for row in self.deferred.range_mut(start..end) {
            if !row.is_pinned && Arc::strong_count(&row.document) <= Arc::weak_count(&row.document)
            {
                row.is_pinned = true;
                self.held_bytes += row.document_bytes;
            }
        }
        end - start
    }

    /// Returns the number of rows in the next page. It has at least one, if any is left.
    pub(super) fn page_count(&self, count_max: usize) -> usize {
        let (mut deferred, mut steps) = (self.deferred.iter().peekable(), 0);
        let fits = |position: &usize| {
            let has_room = steps < PAGE_STEPS_MAX;
            steps += match deferred.next_if(|it| it.position == *position) {
                Some(row) => row.steps,
                None => 1 + (self.offsets[position + 1][1] - self.offsets[*position][1]) / 32,
            };
            has_room
        };
        let positions = (self.sent_count..).take(count_max.min(self.left_count()));
        positions.take_while(fits).count()
    }

    pub(super) fn left_count(&self) -> usize {
        self.offsets.len() - 1 - self.sent_count
    }

    pub(super) fn bytes(&self) -> usize {
        let tables = self.tables.iter().map(Table::bytes);
        let lists = [
            size_of_val(&self.offsets[..]),
            self.deferred.capacity() * size_of::<Deferred>(),
        ];
        self.held_bytes + tables.chain(lists.map(heap_bytes)).sum::<usize>()
    }

    /// Completes a row, and defers it if it is large and about as cheap to load as to copy.
    fn defer(
        &mut self,
        layout: &Arc<Layout>,
        row: &mut Row<'_>,
        (document, time_ms): (&SharedDocument, u64),
        budget: &mut Budget,
    ) -> Result<bool, Error> {
        // The page loads the cells that the steps have read too, so their cost is measured again.
        (layout.inputs.iter()).for_each(|it| row.cells[it.0] = Value::Missing);
        let (kept_bytes, start) = (layout.bytes_of(row), budget.steps_taken());
        layout.complete(row, budget)?;
        let saved_bytes = layout.bytes_of(row) - kept_bytes;
        let load_steps = (budget.steps_taken() - start) as usize;
        if saved_bytes < SAVED_BYTES_MIN || load_steps > PAGE_STEPS_MAX.min(1_000 + saved_bytes / 4)
        {
            return Ok(false);
        }
        let mut document_bytes = document.own_bytes() + fields_bytes(&row.fields);
        if !layout.loads_all {
            let mut count = |name: &[u8], value: &[u8]| document_bytes += name.len() + value.len();
            document.fields(time_ms, budget, &mut count)?;
        }
        let steps = load_steps + layout.steps_of(row);
        (layout.inputs.iter()).for_each(|it| row.cells[it.0] = Value::Missing);
        let shown = layout.columns.iter().map(|it| it.cell);
        let cells = shown.map(|it| (it, std::mem::take(&mut row.cells[it])));
        let deferred = Deferred {
            position: self.offsets.len() - 1,
            document: Arc::clone(document),
            _mark: Arc::downgrade(document),
            cells: cells.filter(|it| it.1 != Value::Missing).collect(),
            steps,
            document_bytes,
            is_pinned: false,
        };
        charge_copy(2 * size_of::<Deferred>() + deferred.held_bytes(), budget)?;
        self.held_bytes += deferred.held_bytes();
        self.deferred.push_back(deferred);
        if self.source.is_none() {
            self.held_bytes += layout.bytes();
            self.source = Some((Arc::clone(layout), row.cells.len(), time_ms));
        }
        Ok(true)
    }
}

impl Deferred {
    fn held_bytes(&self) -> usize {
        let values = self.cells.iter().map(|it| it.1.bytes()).sum::<usize>();
        let pinned = usize::from(self.is_pinned) * self.document_bytes;
        self.cells.capacity() * size_of::<(usize, Value)>() + values + pinned
    }

    fn write(self, (layout, width, time_ms): &(Arc<Layout>, usize, u64), out: &mut Encoder<'_>) {
        const LOADED: &str = "the row was loaded before, and now has no limit";
        let budget = &mut Budget::new(u64::MAX, u64::MAX);
        let mut row = Row::new(*width, budget).expect(LOADED);
        row.origin = Some((&self.document, *time_ms));
        self.cells.into_iter().for_each(|it| row.cells[it.0] = it.1);
        layout.complete(&mut row, budget).expect(LOADED);
        layout.write_row(&row, out);
    }
}
