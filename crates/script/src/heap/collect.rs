//! The garbage collector: mark and sweep, for strings and tables.
//!
//! Most runs end before their first collection. The others collect when the count of allocated bytes
//! reaches a threshold. That count is equal on every replica, so all of them collect at the same step
//! and reuse the same table ids.
//!
//! A collection runs in small pieces, so that the run can pause within it. The program does not
//! continue until it has ended.
//!
//! Functions, captured variables and coroutines live until the end of the run.

use super::{Capture, Heap, STRING_SLOT_BYTES, TABLE_BYTES, TABLE_SLOT_BYTES};
use crate::cost;
use crate::value::{TableId, Value};

/// The slots or objects that one piece visits.
const PIECE: usize = 256;

/// A collection in progress.
#[derive(Debug)]
pub(super) struct Collection {
    /// True for each table that is reachable or already free.
    is_kept: Vec<bool>,
    /// Reachable tables whose contents are not visited yet.
    unvisited: Vec<u32>,
    phase: Phase,
}

/// The work of the next piece, in the order of the phases.
#[derive(Clone, Copy, Debug)]
enum Phase {
    MarkCaptures { from: usize },
    MarkTable { table: TableId, from: usize },
    SweepTables { from: usize },
    SweepStrings { below: usize },
}

impl Heap {
    /// Begins to free the strings and tables that the run can no longer reach. `roots` are all values
    /// held outside of the heap.
    pub(crate) fn begin_collection(&mut self, roots: impl Iterator<Item = Value>) {
        let mut collection = Collection {
            is_kept: vec![false; self.tables.len()],
            unvisited: Vec::new(),
            phase: Phase::MarkCaptures { from: 0 },
        };
        self.meter.charge_each(self.free_tables.len(), cost::VALUE);
        for id in &self.free_tables {
            collection.is_kept[*id as usize] = true;
        }
        let permanent = (0..self.mark.tables as u32).map(|id| Value::Table(TableId::new(id)));
        for value in roots.chain(permanent) {
            self.reach(&mut collection, value);
        }
        self.collection = Some(collection);
    }

    /// Does the next piece of a collection.
    pub(super) fn collect(&mut self, mut collection: Collection) {
        collection.phase = match collection.phase {
            Phase::MarkCaptures { from } => self.mark_captures(&mut collection, from),
            Phase::MarkTable { table, from } => self.mark_tables(&mut collection, table, from),
            Phase::SweepTables { from } => self.sweep_tables(&collection, from),
            Phase::SweepStrings { below: 0 } => return self.meter.schedule_collection(),
            Phase::SweepStrings { below } => self.sweep_strings(below),
        };
        self.collection = Some(collection);
    }

    #[inline]
    fn reach(&mut self, collection: &mut Collection, value: Value) {
        self.meter.charge(cost::SLOT);
        match value {
            Value::String(id) => {
                self.meter.charge(cost::ITEM);
                self.strings.mark(id);
            }
            Value::Table(id) if !collection.is_kept[id.index() as usize] => {
                self.meter.charge(cost::ITEM);
                self.meter.charge_access(1);
                collection.is_kept[id.index() as usize] = true;
                collection.unvisited.push(id.index());
            }
            _ => {}
        }
    }

    fn mark_captures(&mut self, collection: &mut Collection, from: usize) -> Phase {
        let end = self.captures.len().min(from + PIECE);
        for id in from..end {
            if let Capture::Closed(value) = self.captures[id as u32] {
                self.reach(collection, value);
            }
        }
        match end < self.captures.len() {
            true => Phase::MarkCaptures { from: end },
            false => collection.next_table(),
        }
    }

    /// Visits `table` from a slot on, and then further tables until the piece is full.
    fn mark_tables(
        &mut self,
        collection: &mut Collection,
        mut table: TableId,
        mut from: usize,
    ) -> Phase {
        let mut left = PIECE;
        loop {
            let slots = self.table(table).slots();
            let end = slots.min(from + left);
            for slot in from..end {
                let (key, value) = self.table(table).slot(slot);
                self.reach(collection, key);
                self.reach(collection, value);
            }
            if end < slots {
                return Phase::MarkTable { table, from: end };
            }
            if let Some(metatable) = self.table(table).metatable {
                self.reach(collection, Value::Table(metatable));
            }
            left = left.saturating_sub(1 + end - from);
            match collection.next_table() {
                Phase::MarkTable { table: next, .. } if left > 0 => (table, from) = (next, 0),
                phase => return phase,
            }
        }
    }

    fn sweep_tables(&mut self, collection: &Collection, from: usize) -> Phase {
        let end = self.tables.len().min(from + PIECE);
        self.meter.charge_each(end - from, cost::VALUE);
        for id in (from..end).filter(|id| !collection.is_kept[*id]) {
            let table = std::mem::take(&mut self.tables[id as u32]);
            self.meter.charge(cost::ITEM);
            let bytes = TABLE_BYTES + table.heap_bytes();
            self.meter.free(bytes, TABLE_SLOT_BYTES);
            self.free_tables.push(id as u32);
        }
        match end < self.tables.len() {
            true => Phase::SweepTables { from: end },
            false => Phase::SweepStrings {
                below: self.strings.used_count(),
            },
        }
    }

    fn sweep_strings(&mut self, below: usize) -> Phase {
        let first = below.saturating_sub(PIECE);
        self.meter.charge_each(below - first, cost::ITEM);
        for place in (first..below).rev() {
            if let Some(length) = self.strings.sweep(place) {
                self.meter.charge(cost::ITEM);
                self.meter.charge_access(1);
                self.meter
                    .free(self.string_bytes(length), STRING_SLOT_BYTES);
                self.spare_strings += 1;
            }
        }
        Phase::SweepStrings { below: first }
    }
}

impl Collection {
    /// Returns the phase that visits the next table, or else the sweep.
    fn next_table(&mut self) -> Phase {
        match self.unvisited.pop().map(TableId::new) {
            Some(table) => Phase::MarkTable { table, from: 0 },
            None => Phase::SweepTables { from: 0 },
        }
    }
}
