//! The garbage collector: mark and sweep, for strings and tables.
//!
//! Most runs end before their first collection. The others collect when the count of allocated bytes
//! reaches a threshold. That count is equal on every replica, so all of them collect at the same step
//! and reuse the same table ids.
//!
//! Functions, captured variables and coroutines live until the end of the run.

use super::{Capture, Heap, OVERHEAD, Table};
use crate::value::{TableId, Value};

/// The strings and tables that are known to be reachable.
struct Reachable {
    strings: Vec<bool>,
    tables: Vec<bool>,
    /// Reachable tables whose contents are not visited yet.
    unvisited: Vec<TableId>,
}

impl Reachable {
    fn add(&mut self, value: Value) {
        match value {
            Value::String(id) => self.strings[id.0 as usize] = true,
            Value::Table(id) if !self.tables[id.0 as usize] => {
                self.tables[id.0 as usize] = true;
                self.unvisited.push(id);
            }
            _ => {}
        }
    }
}

impl Heap {
    /// Frees the strings and tables that the run can no longer reach. `roots` are all values held
    /// outside of the heap.
    pub(crate) fn collect(&mut self, roots: impl Iterator<Item = Value>) {
        let mut reachable = self.trace(roots);
        for id in &self.free_tables {
            reachable.tables[id.0 as usize] = true;
        }
        for (id, table) in (0..).zip(&mut self.tables) {
            if !reachable.tables[id as usize] {
                let table = std::mem::take(table);
                self.allocated -= OVERHEAD + size_of::<Table>() + table.heap_bytes();
                self.free_tables.push(TableId(id));
            }
        }
        let (count, bytes) = self.strings.sweep(self.mark.strings, &reachable.strings);
        self.allocated -= count * OVERHEAD + bytes;
    }

    fn trace(&self, roots: impl Iterator<Item = Value>) -> Reachable {
        let mut reachable = Reachable {
            strings: vec![false; self.strings.count()],
            tables: vec![false; self.tables.len()],
            unvisited: Vec::new(),
        };
        let permanent = (0..self.mark.tables as u32).map(|id| Value::Table(TableId(id)));
        let captured = self.captures.iter().filter_map(|capture| match capture {
            Capture::Closed(value) => Some(*value),
            Capture::Open { .. } => None,
        });
        for value in roots.chain(permanent).chain(captured) {
            reachable.add(value);
        }
        while let Some(id) = reachable.unvisited.pop() {
            self.table(id)
                .references()
                .for_each(|value| reachable.add(value));
        }
        reachable
    }
}
