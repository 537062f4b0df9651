//! Everything that a script can refer to: strings, tables, functions, captured variables.
//!
//! A run allocates after a [`Mark`], and [`Heap::reset`] drops those objects at the end of the run.
//! Objects before the mark belong to the engine or to a library of functions. Changes to them are
//! recorded and undone. So every run begins with the same state, and gives the same result on every
//! replica. A run that allocates a lot also collects garbage: see [`collect`].
//!
//! The heap charges the [`Meter`] for all that it does, and refuses to grow beyond the run's limit.

mod arena;
mod collect;
mod strings;
mod table;

use std::collections::BTreeMap;
use std::ops::Range;

use crate::cost;
use crate::meter::Meter;
use crate::value::{FunctionId, StringId, TableId, ThreadId, Value};
use crate::vm::{CodeId, Raise, Stop};
pub(crate) use arena::Arena;
use collect::Collection;
pub(crate) use strings::Source;
use strings::{Found, INLINE_BYTES, Strings};
use table::{Context, Displaced, Sizes, Table};

/// Bytes counted for each object, in addition to its contents. They are constants, because they
/// must be equal on every platform and in every release.
const TABLE_BYTES: usize = 104;
const FUNCTION_BYTES: usize = 56;
const CAPTURE_BYTES: usize = 16;

/// Bytes that stay allocated when a table or a string is collected.
const TABLE_SLOT_BYTES: usize = 80;
const STRING_SLOT_BYTES: usize = 56;

/// A Lua function: code, and the variables of outer functions that it uses.
#[derive(Clone, Debug)]
pub(crate) struct Function {
    pub(crate) code: CodeId,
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

#[derive(Debug)]
pub(crate) struct Heap {
    pub(crate) meter: Meter,
    pub(crate) strings: Strings,
    /// The number of strings that the collector has dropped, and that no others have replaced.
    spare_strings: usize,
    tables: Arena<Table>,
    /// Tables that the collector has freed.
    free_tables: Vec<u32>,
    functions: Arena<Function>,
    captures: Arena<Capture>,
    /// [`Heap::reset`] restores everything before it.
    mark: Mark,
    /// The original values of the tables and captures before the mark that this run changed.
    changed_tables: BTreeMap<u32, Table>,
    changed_captures: BTreeMap<u32, Capture>,
    /// Unfinished work: see [`Heap::tidy`].
    resize: Option<(TableId, Displaced)>,
    collection: Option<Collection>,
}

/// The sizes of a heap at one moment.
#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    tables: usize,
    functions: usize,
    captures: usize,
}

impl Heap {
    pub(crate) fn new() -> Heap {
        Heap {
            meter: Meter::new(),
            strings: Strings::new(),
            spare_strings: 0,
            tables: Arena::new(),
            free_tables: Vec::new(),
            functions: Arena::new(),
            captures: Arena::new(),
            mark: Mark::default(),
            changed_tables: BTreeMap::new(),
            changed_captures: BTreeMap::new(),
            resize: None,
            collection: None,
        }
    }

    /// Makes the current heap the starting state of every run.
    pub(crate) fn set_mark(&mut self) {
        self.strings.keep_all();
        self.mark = Mark {
            tables: self.tables.len(),
            functions: self.functions.len(),
            captures: self.captures.len(),
        };
        self.changed_tables.clear();
        self.changed_captures.clear();
    }

    /// Goes back to the state at the last [`Heap::set_mark`], and clears the meter.
    pub(crate) fn reset(&mut self) {
        (self.resize, self.collection) = (None, None);
        while let Some((at, table)) = self.changed_tables.pop_first() {
            self.tables[at] = table;
        }
        while let Some((at, capture)) = self.changed_captures.pop_first() {
            self.captures[at] = capture;
        }
        self.strings.reset();
        self.spare_strings = 0;
        self.tables.truncate(self.mark.tables);
        self.free_tables = Vec::new();
        self.functions.truncate(self.mark.functions);
        self.captures.truncate(self.mark.captures);
        self.meter.reset();
    }

    /// Returns true during a resize or a collection. The program must not continue then.
    #[inline]
    pub(crate) fn is_untidy(&self) -> bool {
        self.resize.is_some() || self.collection.is_some()
    }

    /// Does the next piece of a resize or a collection.
    pub(crate) fn tidy(&mut self) {
        if let Some((table, displaced)) = self.resize.take() {
            self.take_back(table, displaced);
        } else if let Some(collection) = self.collection.take() {
            self.collect(collection);
        }
    }

    #[inline]
    pub(crate) fn tidy_all(&mut self) {
        while self.is_untidy() {
            self.tidy();
        }
    }

    pub(crate) fn string(&mut self, bytes: &[u8]) -> Result<Value, Stop> {
        self.intern(Source::Bytes(bytes)).map(Value::String)
    }

    pub(crate) fn substring(&mut self, id: StringId, range: Range<usize>) -> Result<Value, Stop> {
        self.meter.charge(cost::copying(range.len()));
        self.intern(Source::Part(id, range)).map(Value::String)
    }

    #[inline(always)]
    pub(crate) fn intern(&mut self, source: Source<'_>) -> Result<StringId, Stop> {
        let bytes = self.strings.view(&source);
        let (length, found) = (bytes.len(), self.strings.find(bytes));
        self.meter.charge(cost::interning(length));
        self.meter.charge_access(1);
        if let Found::Used(id) = found {
            return Ok(id);
        }
        self.meter.charge_access(1);
        if self.spare_strings > 0 {
            self.spare_strings -= 1;
            self.meter.reuse(STRING_SLOT_BYTES);
        }
        self.meter.allocate(self.string_bytes(length))?;
        Ok(self.strings.add(source, found))
    }

    #[inline]
    fn string_bytes(&self, length: usize) -> usize {
        match length {
            _ if self.meter.is_coarse() => 32 + length,
            ..=INLINE_BYTES => STRING_SLOT_BYTES,
            _ => STRING_SLOT_BYTES + length,
        }
    }

    #[inline]
    pub(crate) fn bytes(&self, id: StringId) -> &[u8] {
        self.strings.get(id)
    }

    /// Creates a table with room for `array` elements and `hash` other keys.
    pub(crate) fn new_table(&mut self, array: usize, hash: usize) -> Result<TableId, Stop> {
        let sizes = Sizes::new(array, hash);
        let free = self.free_tables.pop();
        if free.is_some() {
            self.meter.reuse(TABLE_SLOT_BYTES);
        }
        self.meter.allocate(TABLE_BYTES + sizes.bytes())?;
        self.meter.charge(cost::OBJECT);
        let table = Table::new(&self.meter, sizes);
        let Some(id) = free.map(TableId::new) else {
            return Ok(TableId::new(self.tables.push(table)));
        };
        self.tables[id.index()] = table;
        Ok(id)
    }

    /// Creates an array of strings. No table may have been collected in this run.
    pub(crate) fn new_list(&mut self, texts: &[&[u8]]) -> Result<TableId, Stop> {
        self.meter
            .allocate(TABLE_BYTES + Sizes::new(texts.len(), 0).bytes())?;
        self.meter.charge(2 * cost::OBJECT);
        let mut elements = Vec::with_capacity(texts.len());
        for text in texts {
            elements.push(self.string(text)?);
        }
        Ok(TableId::new(self.tables.push(Table::of_elements(elements))))
    }

    #[inline]
    pub(crate) fn table(&self, id: TableId) -> &Table {
        &self.tables[id.index()]
    }

    pub(crate) fn table_mut(&mut self, id: TableId) -> Result<&mut Table, Stop> {
        self.save(id)?;
        Ok(&mut self.tables[id.index()])
    }

    /// Saves a table before the mark, for the reset.
    #[inline]
    fn save(&mut self, id: TableId) -> Result<(), Stop> {
        match (id.index() as usize) < self.mark.tables {
            true => self.save_permanent(id),
            false => Ok(()),
        }
    }

    #[cold]
    fn save_permanent(&mut self, id: TableId) -> Result<(), Stop> {
        self.meter.charge(cost::OBJECT);
        if !self.changed_tables.contains_key(&id.index()) {
            let table = &self.tables[id.index()];
            if !self.meter.is_coarse() {
                self.meter.allocate(2 * TABLE_BYTES + table.heap_bytes())?;
            }
            self.meter
                .charge(4 * cost::OBJECT + cost::copying(table.heap_bytes()));
            self.changed_tables.insert(id.index(), table.clone());
        }
        Ok(())
    }

    #[inline]
    fn context(&self) -> Context<'_> {
        Context {
            strings: &self.strings,
            meter: &self.meter,
        }
    }

    /// Returns a table together with the context for changing it.
    #[inline]
    fn split(&mut self, id: TableId) -> (&mut Table, Context<'_>) {
        let (strings, meter) = (&self.strings, &self.meter);
        (&mut self.tables[id.index()], Context { strings, meter })
    }

    /// Charges for reading or writing a key of a table, without its hash chain.
    #[inline(always)]
    pub(crate) fn charge_lookup(&self, table: TableId, key: Value) {
        self.meter.charge(cost::LOOKUP);
        self.meter.charge_region(move || {
            let index = match key {
                Value::Number(index) => index as u32,
                _ => 0,
            };
            u64::from(table.index() / 8) << 32 | u64::from(index / 64)
        });
    }

    #[inline(always)]
    pub(crate) fn get(&self, table: TableId, key: Value) -> Value {
        self.table(table).get(self.context(), key)
    }

    pub(crate) fn get_index(&self, table: TableId, index: usize) -> Value {
        self.table(table).get_index(self.context(), index)
    }

    /// The value of a string key.
    pub(crate) fn get_field(&mut self, table: TableId, name: &str) -> Result<Value, Stop> {
        let key = self.string(name.as_bytes())?;
        Ok(self.get(table, key))
    }

    /// Returns the result of `#`.
    pub(crate) fn border(&self, table: TableId) -> usize {
        self.table(table).border(self.context())
    }

    /// Returns the slot at which `next` continues after `key`; `None` if the key is not in the table.
    pub(crate) fn slot_after(&self, table: TableId, key: Value) -> Option<usize> {
        self.table(table).slot_after(self.context(), key)
    }

    /// Returns the first pair at or after `slot`, and moves `slot` past it.
    #[inline]
    pub(crate) fn next(&self, table: TableId, slot: &mut usize) -> Option<(Value, Value)> {
        self.table(table).next(&self.meter, slot)
    }

    /// Returns all pairs in the order of `next`.
    pub(crate) fn pairs(&self, table: TableId) -> impl Iterator<Item = (Value, Value)> {
        let (table, mut slot) = (self.table(table), 0);
        std::iter::from_fn(move || table.next(&self.meter, &mut slot))
    }

    /// Sets a key that is neither nil nor NaN.
    pub(crate) fn set(&mut self, table: TableId, key: Value, value: Value) -> Result<(), Stop> {
        self.set_lazily(table, key, value)?;
        self.tidy_all();
        Ok(())
    }

    /// Like [`Heap::set`], but leaves the resize of a large table to [`Heap::tidy`]. So this must be
    /// the last access to tables in an instruction or a [piece](crate::vm::Vm::in_pieces).
    #[inline(always)]
    pub(crate) fn set_lazily(&mut self, id: TableId, key: Value, value: Value) -> Result<(), Stop> {
        self.save(id)?;
        let (table, context) = self.split(id);
        if table.set(context, key, value) {
            return Ok(());
        }
        self.grow(id, key, value)
    }

    /// Begins to resize a table that has no room for a key.
    #[inline(never)]
    fn grow(&mut self, id: TableId, key: Value, value: Value) -> Result<(), Stop> {
        let sizes = self.table(id).sizes_for_key(&self.meter, key);
        self.begin_resize(id, sizes, Some((key, value)))
    }

    /// Like [`Heap::set_lazily`], for a table and a key that a script has chosen.
    #[inline(always)]
    pub(crate) fn assign(&mut self, table: TableId, key: Value, value: Value) -> Result<(), Raise> {
        let refusal = match key {
            _ if self.table(table).is_readonly => "Attempt to modify a readonly table",
            Value::Nil => "table index is nil",
            Value::Number(number) if number.is_nan() => "table index is NaN",
            _ => return Ok(self.set_lazily(table, key, value)?),
        };
        Err(Raise::here(refusal))
    }

    pub(crate) fn set_index(
        &mut self,
        id: TableId,
        index: usize,
        value: Value,
    ) -> Result<(), Stop> {
        self.set(id, Value::Number(index as f64), value)
    }

    pub(crate) fn set_field(&mut self, id: TableId, name: &str, value: Value) -> Result<(), Stop> {
        let key = self.string(name.as_bytes())?;
        self.set(id, key, value)
    }

    /// Replaces the value of an existing key without recording the change, which would copy the table.
    /// The value dangles after a reset, so the caller must replace it at the start of every run.
    pub(crate) fn set_for_run(&mut self, id: TableId, key: Value, value: Value) {
        let (table, context) = self.split(id);
        table.set(context, key, value);
    }

    /// Makes room for `count` elements, as a table constructor does.
    pub(crate) fn reserve_array(&mut self, id: TableId, count: usize) -> Result<(), Stop> {
        self.save(id)?;
        if let Some(sizes) = self.table(id).sizes_for_elements(count) {
            self.begin_resize(id, sizes, None)?;
            self.tidy_all();
        }
        Ok(())
    }

    #[inline(always)]
    fn begin_resize(
        &mut self,
        id: TableId,
        sizes: Sizes,
        extra: Option<(Value, Value)>,
    ) -> Result<(), Stop> {
        let table = &mut self.tables[id.index()];
        self.meter.fit(table.resize_bytes(sizes))?;
        let (before, after) = (table.heap_bytes(), sizes.bytes());
        if after >= before {
            self.meter.allocate(after - before)?;
        } else if !self.meter.is_coarse() {
            self.meter.free(before - after, 0);
        }
        self.meter.charge(cost::OBJECT);
        let displaced = table.resize(&self.meter, sizes, extra);
        self.take_back(id, displaced);
        if self.meter.is_coarse() {
            self.tidy_all();
        }
        Ok(())
    }

    #[inline(always)]
    fn take_back(&mut self, id: TableId, mut displaced: Displaced) {
        let (table, context) = self.split(id);
        if !table.take_back(context, &mut displaced) {
            self.resize = Some((id, displaced));
            self.meter.alarm = 0;
        }
    }

    pub(crate) fn new_function(&mut self, function: Function) -> Result<FunctionId, Stop> {
        let captures = function.captures.len();
        self.meter.allocate(FUNCTION_BYTES + 4 * captures)?;
        self.meter
            .charge(2 * cost::OBJECT + captures as u64 * cost::ARGUMENT);
        Ok(FunctionId::new(self.functions.push(function)))
    }

    #[inline]
    pub(crate) fn function(&self, id: FunctionId) -> &Function {
        &self.functions[id.index()]
    }

    pub(crate) fn new_capture(&mut self, capture: Capture) -> Result<CaptureId, Stop> {
        self.meter.allocate(CAPTURE_BYTES)?;
        self.meter.charge(cost::ITEM);
        Ok(CaptureId(self.captures.push(capture)))
    }

    #[inline]
    pub(crate) fn capture(&self, id: CaptureId) -> Capture {
        self.captures[id.0]
    }

    pub(crate) fn set_capture(&mut self, id: CaptureId, capture: Capture) {
        if (id.0 as usize) < self.mark.captures {
            self.meter.charge(cost::OBJECT);
            let changed = self.changed_captures.entry(id.0);
            changed.or_insert(self.captures[id.0]);
        }
        self.captures[id.0] = capture;
    }
}
