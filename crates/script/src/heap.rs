//! Everything that a script can refer to: strings, tables, functions, captured variables.
//!
//! A run allocates after a [`Mark`], and [`Heap::reset`] drops those objects at the end of the run.
//! Objects before the mark belong to the engine or to a library of functions. Changes to them are
//! recorded and undone. So every run begins with the same state, and gives the same result on every
//! replica. A run that allocates a lot also collects garbage: see [`collect`].

mod collect;
mod strings;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::value::{FunctionId, StringId, TableId, ThreadId, Value};
use crate::vm::Loaded;
pub(crate) use strings::Strings;
use strings::StringsMark;
pub(crate) use table::Table;

/// A Lua function: code, and the variables of outer functions that it uses.
#[derive(Clone, Debug)]
pub(crate) struct Function {
    pub(crate) loaded: Arc<Loaded>,
    pub(crate) captures: Box<[CaptureId]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CaptureId(pub(crate) u32);

/// A variable that a function has captured.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Capture {
    /// The variable is still in scope, in a thread's register.
    Open {
        thread: ThreadId,
        register: u32,
    },
    Closed(Value),
}

#[derive(Clone, Debug)]
pub(crate) struct Heap {
    pub(crate) strings: Strings,
    tables: Vec<Table>,
    /// Tables that the collector has freed.
    free_tables: Vec<TableId>,
    functions: Vec<Function>,
    captures: Vec<Capture>,
    /// [`Heap::reset`] restores everything before it.
    mark: Mark,
    /// The original values of the tables and captures before the mark that this run changed.
    changed_tables: BTreeMap<u32, Table>,
    changed_captures: BTreeMap<u32, Capture>,
    /// Bytes allocated since the last reset.
    allocated: usize,
}

/// The sizes of a heap at one moment.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    strings: StringsMark,
    tables: usize,
    functions: usize,
    captures: usize,
}

/// Bytes charged for each string, table or function, in addition to its contents.
const OVERHEAD: usize = 32;

impl Heap {
    pub(crate) fn new() -> Heap {
        Heap {
            strings: Strings::new(),
            tables: Vec::new(),
            free_tables: Vec::new(),
            functions: Vec::new(),
            captures: Vec::new(),
            mark: Mark::default(),
            changed_tables: BTreeMap::new(),
            changed_captures: BTreeMap::new(),
            allocated: 0,
        }
    }

    /// Makes the current heap the starting state of every run.
    pub(crate) fn set_mark(&mut self) {
        self.mark = Mark {
            strings: self.strings.mark(),
            tables: self.tables.len(),
            functions: self.functions.len(),
            captures: self.captures.len(),
        };
        self.changed_tables.clear();
        self.changed_captures.clear();
        self.allocated = 0;
    }

    /// Goes back to the state at the last [`Heap::set_mark`].
    pub(crate) fn reset(&mut self) {
        while let Some((at, table)) = self.changed_tables.pop_first() {
            self.tables[at as usize] = table;
        }
        while let Some((at, capture)) = self.changed_captures.pop_first() {
            self.captures[at as usize] = capture;
        }
        self.strings.truncate(self.mark.strings);
        self.tables.truncate(self.mark.tables);
        self.free_tables.clear();
        self.functions.truncate(self.mark.functions);
        self.captures.truncate(self.mark.captures);
        self.allocated = 0;
    }

    /// Bytes allocated since the last reset, and not collected.
    pub(crate) fn allocated(&self) -> usize {
        self.allocated
    }

    /// Counts memory that a run takes outside of the heap.
    pub(crate) fn count(&mut self, bytes: usize) {
        self.allocated += bytes;
    }

    pub(crate) fn string(&mut self, bytes: &[u8]) -> Value {
        Value::String(self.intern(bytes))
    }

    pub(crate) fn intern(&mut self, bytes: &[u8]) -> StringId {
        let (id, counts) = self.strings.intern(bytes);
        if counts {
            self.allocated += OVERHEAD + bytes.len();
        }
        id
    }

    pub(crate) fn bytes(&self, id: StringId) -> &[u8] {
        self.strings.get(id)
    }

    pub(crate) fn new_table(&mut self, table: Table) -> TableId {
        self.allocated += OVERHEAD + size_of::<Table>() + table.heap_bytes();
        if let Some(id) = self.free_tables.pop() {
            self.tables[id.0 as usize] = table;
            return id;
        }
        self.tables.push(table);
        TableId(self.tables.len() as u32 - 1)
    }

    pub(crate) fn table(&self, id: TableId) -> &Table {
        &self.tables[id.0 as usize]
    }

    /// Returns a table for writing. A table before the mark is saved first, for the reset.
    pub(crate) fn table_mut(&mut self, id: TableId) -> &mut Table {
        let at = id.0 as usize;
        if at < self.mark.tables {
            let changed = self.changed_tables.entry(id.0);
            changed.or_insert_with(|| self.tables[at].clone());
        }
        &mut self.tables[at]
    }

    pub(crate) fn get(&self, table: TableId, key: Value) -> Value {
        self.table(table).get(&self.strings, key)
    }

    pub(crate) fn get_index(&self, table: TableId, index: usize) -> Value {
        self.table(table).get_index(&self.strings, index)
    }

    /// The value of a string key.
    pub(crate) fn get_field(&mut self, table: TableId, name: &str) -> Value {
        let key = self.string(name.as_bytes());
        self.get(table, key)
    }

    /// Sets a key that is neither nil nor NaN.
    pub(crate) fn set(&mut self, table: TableId, key: Value, value: Value) {
        self.change(table, |table, strings| table.set(strings, key, value));
    }

    pub(crate) fn set_index(&mut self, table: TableId, index: usize, value: Value) {
        self.change(table, |table, strings| {
            table.set_index(strings, index, value);
        });
    }

    pub(crate) fn set_field(&mut self, table: TableId, name: &str, value: Value) {
        let key = self.string(name.as_bytes());
        self.set(table, key, value);
    }

    /// Replaces the value of an existing key without recording the change, which would copy the table.
    /// The value dangles after a reset, so the caller must replace it at the start of every run.
    pub(crate) fn set_for_run(&mut self, table: TableId, key: Value, value: Value) {
        self.tables[table.0 as usize].set(&self.strings, key, value);
    }

    pub(crate) fn reserve_array(&mut self, table: TableId, count: usize) {
        self.change(table, |table, strings| table.reserve_array(strings, count));
    }

    /// Changes a table and counts its growth.
    fn change(&mut self, id: TableId, change: impl FnOnce(&mut Table, &Strings)) {
        if (id.0 as usize) < self.mark.tables {
            self.table_mut(id);
        }
        let table = &mut self.tables[id.0 as usize];
        let before = table.heap_bytes();
        change(table, &self.strings);
        self.allocated += table.heap_bytes().saturating_sub(before);
    }

    pub(crate) fn new_function(&mut self, function: Function) -> FunctionId {
        self.allocated += OVERHEAD + size_of::<Function>() + 4 * function.captures.len();
        self.functions.push(function);
        FunctionId(self.functions.len() as u32 - 1)
    }

    pub(crate) fn function(&self, id: FunctionId) -> &Function {
        &self.functions[id.0 as usize]
    }

    pub(crate) fn new_capture(&mut self, capture: Capture) -> CaptureId {
        self.allocated += size_of::<Capture>();
        self.captures.push(capture);
        CaptureId(self.captures.len() as u32 - 1)
    }

    pub(crate) fn capture(&self, id: CaptureId) -> Capture {
        self.captures[id.0 as usize]
    }

    pub(crate) fn set_capture(&mut self, id: CaptureId, capture: Capture) {
        let at = id.0 as usize;
        if at < self.mark.captures {
            let changed = self.changed_captures.entry(id.0);
            changed.or_insert(self.captures[at]);
        }
        self.captures[at] = capture;
    }
}
