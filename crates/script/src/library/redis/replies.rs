//! Replies of commands as Lua values, and Lua values as the reply of a script.

use std::ops::Range;

use resp::Encoder;

use crate::value::{TableId, Value};
use crate::vm::{Raise, Stop, Vm};
use crate::{cost, number};

/// The nesting limit for a script's reply.
const DEPTH_MAX: usize = 1_000;

/// Bytes counted for each element of a script's reply, in addition to its text.
const ELEMENT_BYTES: usize = 24;

/// The most work of looking up the elements of a script's reply.
const REPLY_WORK_MAX: u64 = 2 * cost::CALL_MAX;

/// Converts a RESP reply to a Lua value, an element at a time. This program's own replies are
/// well-formed. Malformed input reads as nil.
pub(super) struct Reader {
    text: Vec<u8>,
    at: usize,
    /// The unfinished aggregates, innermost last.
    open: Vec<Aggregate>,
}

struct Aggregate {
    table: TableId,
    kind: Kind,
    /// The numbers of all elements or pairs, and of those that are stored.
    count: usize,
    stored: usize,
}

enum Kind {
    Array,
    /// A map, with the key whose value comes next.
    Map(Option<Value>),
    /// A set, whose members each map to true.
    Set,
}

impl Reader {
    pub(super) fn new(text: Vec<u8>) -> Reader {
        let open = Vec::new();
        Reader { text, at: 0, open }
    }

    /// Reads or finishes one element. Returns the whole reply when it is complete.
    pub(super) fn advance(&mut self, vm: &mut Vm) -> Result<Option<Value>, Stop> {
        vm.charge(cost::ITEM);
        let value = match self.open.pop_if(|open| open.stored == open.count) {
            Some(Aggregate { table, kind, .. }) => match kind {
                Kind::Array => Value::Table(table),
                Kind::Map(_) => field(vm, "map", Value::Table(table))?,
                Kind::Set => field(vm, "set", Value::Table(table))?,
            },
            None => match self.element(vm)? {
                Some(value) => value,
                None => return Ok(None),
            },
        };
        let Some(parent) = self.open.last_mut() else {
            vm.keep_buffer(std::mem::take(&mut self.text));
            return Ok(Some(value));
        };
        let (key, value) = match &mut parent.kind {
            Kind::Array => (Value::Number((parent.stored + 1) as f64), value),
            Kind::Set => (value, Value::True),
            Kind::Map(pending) => match pending.take() {
                Some(key) => (key, value),
                None => {
                    *pending = Some(value);
                    return Ok(None);
                }
            },
        };
        parent.stored += 1;
        match vm.heap.assign(parent.table, key, value) {
            Err(Raise::Stop(stop)) => Err(stop),
            // Skip keys that are invalid in a Lua table.
            _ => Ok(None),
        }
    }

    /// Returns the range of the rest of the line, and skips its terminator.
    fn line(&mut self) -> Range<usize> {
        let start = self.at.min(self.text.len());
        let rest = &self.text[start..];
        let length = rest.iter().position(|byte| *byte == b'\r');
        let end = start + length.unwrap_or(rest.len());
        self.at = end + 2;
        start..end
    }

    fn number(&mut self) -> f64 {
        let line = self.line();
        number::parse(&self.text[line]).unwrap_or(0.0)
    }

    fn line_value(&mut self, vm: &mut Vm) -> Result<Value, Stop> {
        let line = self.line();
        vm.heap.string(&self.text[line])
    }

    fn bytes(&mut self, length: f64) -> &[u8] {
        let (start, end) = (self.at, self.at + length as usize);
        self.at = end + 2;
        self.text.get(start..end).unwrap_or_default()
    }

    /// Reads an element. Returns `None` if it begins an aggregate.
    #[inline(always)]
    fn element(&mut self, vm: &mut Vm) -> Result<Option<Value>, Stop> {
        let kind = self.text.get(self.at).copied();
        self.at += 1;
        let value = match kind {
            Some(b':') => Value::Number(self.number()),
            Some(b'$') => match self.number() {
                length if length < 0.0 => Value::False,
                length => vm.heap.string(self.bytes(length))?,
            },
            Some(b'+') => {
                let text = self.line_value(vm)?;
                Value::Table(pair(vm, vm.names.ok, text)?)
            }
            Some(b'-') => {
                let text = self.line_value(vm)?;
                let key = vm.heap.string(b"err")?;
                let table = pair(vm, key, text)?;
                vm.heap
                    .set_field(table, "ignore_error_stats_update", Value::True)?;
                Value::Table(table)
            }
            Some(b'*' | b'>') => match self.number() {
                count if count < 0.0 => Value::False,
                count => return self.begin(vm, Kind::Array, count as usize),
            },
            Some(kind @ (b'%' | b'~')) => {
                let kind = if kind == b'%' {
                    Kind::Map(None)
                } else {
                    Kind::Set
                };
                let count = self.number() as usize;
                return self.begin(vm, kind, count);
            }
            Some(b'#') => {
                let line = self.line();
                Value::boolean(self.text[line] == *b"t")
            }
            Some(b',') => field(vm, "double", Value::Number(self.number()))?,
            Some(b'(') => {
                let text = self.line_value(vm)?;
                field(vm, "big_number", text)?
            }
            Some(b'=') => {
                let length = self.number();
                verbatim(vm, self.bytes(length))?
            }
            _ => {
                self.line();
                Value::Nil
            }
        };
        Ok(Some(value))
    }

    fn begin(&mut self, vm: &mut Vm, kind: Kind, count: usize) -> Result<Option<Value>, Stop> {
        // Use the capacity that repeated appends would produce.
        let room = match kind {
            Kind::Array if count > 0 => count.next_power_of_two(),
            _ => 0,
        };
        let table = vm.heap.new_table(room, 0)?;
        self.open.push(Aggregate {
            table,
            kind,
            count,
            stored: 0,
        });
        Ok(None)
    }
}

/// Creates a table with one field.
fn field(vm: &mut Vm, name: &str, value: Value) -> Result<Value, Stop> {
    let key = vm.heap.string(name.as_bytes())?;
    pair(vm, key, value).map(Value::Table)
}

fn pair(vm: &mut Vm, key: Value, value: Value) -> Result<TableId, Stop> {
    let table = vm.heap.new_table(0, 1)?;
    vm.heap.set(table, key, value)?;
    Ok(table)
}

fn verbatim(vm: &mut Vm, text: &[u8]) -> Result<Value, Stop> {
    let (format, text) = text.split_at(text.len().min(3));
    let format = vm.heap.string(format)?;
    let text = vm.heap.string(text.get(1..).unwrap_or_default())?;
    let table = vm.heap.new_table(0, 0)?;
    vm.heap.set_field(table, "string", text)?;
    vm.heap.set_field(table, "format", format)?;
    field(vm, "verbatim_string", Value::Table(table))
}

/// Writes the value that a script returned as its reply.
///
/// A table may hold another many times, or itself, so a small heap can stand for an endless reply.
/// So a first pass measures the reply. Only the client's node does this, so the meter is restored.
pub(crate) fn write_reply(vm: &Vm, value: Value, out: &mut Encoder<'_>) {
    let meter = &vm.heap.meter;
    let work = meter.work.get();
    let write = |out: &mut Encoder<'_>| {
        let mut writer = Writer {
            vm,
            bytes_left: meter.bytes_max(),
            deadline: work + REPLY_WORK_MAX,
        };
        let written = writer.value(value, 0, out);
        meter.work.set(work);
        written
    };
    let is_table = matches!(value, Value::Table(_));
    let is_too_large = is_table && write(&mut Encoder::discard(out.protocol())).is_none();
    if is_too_large || write(out).is_none() {
        out.error("ERR the script took effect, but its reply is too large: return less data");
    }
}

/// Its methods return `None` if the reply is too large.
struct Writer<'a> {
    vm: &'a Vm,
    bytes_left: usize,
    deadline: u64,
}

impl<'a> Writer<'a> {
    fn take(&mut self, bytes: usize) -> Option<()> {
        self.bytes_left = self.bytes_left.checked_sub(bytes)?;
        (self.vm.heap.meter.work.get() <= self.deadline).then_some(())
    }

    /// Returns the bytes of a string, and counts them. The inner `None` is for other values.
    fn text(&mut self, value: Value) -> Option<Option<&'a [u8]>> {
        let Value::String(text) = value else {
            return Some(None);
        };
        let text = self.vm.heap.bytes(text);
        self.take(text.len()).map(|()| Some(text))
    }

    fn value(&mut self, value: Value, depth: usize, out: &mut Encoder<'_>) -> Option<()> {
        self.take(ELEMENT_BYTES)?;
        match value {
            Value::String(_) => out.bulk(self.text(value)??),
            Value::Number(number) => out.integer(number::to_integer(number)),
            Value::False | Value::True if self.vm.protocol == 3 => out.boolean(value.is_truthy()),
            Value::True => out.integer(1),
            Value::Table(_) if depth >= DEPTH_MAX => out.error("ERR reached lua stack limit"),
            Value::Table(table) => return self.table(table, depth, out),
            _ => out.null(),
        }
        Some(())
    }

    fn table(&mut self, table: TableId, depth: usize, out: &mut Encoder<'_>) -> Option<()> {
        let heap = &self.vm.heap;
        self.vm.charge(2 * cost::ITEM);
        if heap.table(table).has_nodes() && self.typed(table, depth, out)? {
            return Some(());
        }
        let is_there = |index: &usize| {
            self.vm.charge(cost::SLOT);
            !heap.get_index(table, *index).is_nil() && heap.meter.work.get() <= self.deadline
        };
        let count = (1..).take_while(is_there).count();
        self.take(0)?;
        out.array(count);
        (1..=count).try_for_each(|index| self.value(heap.get_index(table, index), depth + 1, out))
    }

    /// Writes a table whose field names its type, such as `{ok = "OK"}`. Returns false for others.
    fn typed(&mut self, table: TableId, depth: usize, out: &mut Encoder<'_>) -> Option<bool> {
        let (heap, names) = (&self.vm.heap, &self.vm.names);
        if let Some(text) = self.text(heap.get(table, names.error))? {
            self.vm.charge(cost::scanning(text.len()));
            out.error(text);
        } else if let Some(text) = self.text(heap.get(table, names.ok))? {
            // Replacing invalid UTF-8 can triple a text, and needs a copy.
            if !text.is_ascii() {
                self.take(5 * text.len())?;
            }
            self.vm.charge(cost::scanning(text.len()));
            out.simple(&String::from_utf8_lossy(text));
        } else if let Value::Number(number) = heap.get(table, names.double) {
            self.vm.charge(cost::MATH);
            out.double(number);
        } else if let Value::Table(pairs) = heap.get(table, names.map) {
            out.map(heap.pairs(pairs).count());
            for (key, value) in heap.pairs(pairs) {
                self.value(key, depth + 1, out)?;
                self.value(value, depth + 1, out)?;
            }
        } else if let Value::Table(members) = heap.get(table, names.set) {
            out.set(heap.pairs(members).count());
            for (member, _) in heap.pairs(members) {
                self.value(member, depth + 1, out)?;
            }
        } else if let Some(text) = self.text(heap.get(table, names.big_number))? {
            self.vm.charge(cost::scanning(text.len()));
            out.big_number(text);
        } else if let Value::Table(verbatim) = heap.get(table, names.verbatim_string)
            && let Value::String(format) = heap.get(verbatim, names.format)
            && let Some(text) = self.text(heap.get(verbatim, names.string))?
        {
            // The encoder uses three bytes, which may be part of a longer character.
            let format = heap.bytes(format);
            out.verbatim(
                &String::from_utf8_lossy(&format[..format.len().min(8)]),
                text,
            );
        } else {
            return Some(false);
        }
        Some(true)
    }
}
