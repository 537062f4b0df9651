//! Replies of commands as Lua values, and Lua values as the reply of a script.

use resp::Encoder;

use crate::heap::Table;
use crate::number;
use crate::value::{TableId, Value};
use crate::vm::Vm;

/// The nesting limit for a script's reply.
const DEPTH_MAX: usize = 1_000;

const TOO_LARGE: &str = "ERR script reply too large";

/// Converts a RESP reply to a Lua value.
pub(super) fn read(vm: &mut Vm, reply: &[u8]) -> Value {
    let mut reader = Reader {
        vm,
        text: reply,
        at: 0,
    };
    reader.value()
}

/// A parser for this program's own replies, which are well-formed. Malformed input reads as nil.
struct Reader<'a> {
    vm: &'a mut Vm,
    text: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    /// Returns the rest of the line and skips its terminator.
    fn line(&mut self) -> &'a [u8] {
        let rest = self.text.get(self.at..).unwrap_or_default();
        let length = rest.iter().position(|byte| *byte == b'\r');
        let length = length.unwrap_or(rest.len());
        self.at += length + 2;
        &rest[..length]
    }

    fn number(&mut self) -> f64 {
        number::parse(self.line()).unwrap_or(0.0)
    }

    fn bytes(&mut self, length: f64) -> &'a [u8] {
        let end = self.at + length as usize;
        let bytes = self.text.get(self.at..end).unwrap_or_default();
        self.at = end + 2;
        bytes
    }

    /// A table with one field.
    fn field(&mut self, name: &str, value: Value) -> Value {
        let key = self.vm.heap.string(name.as_bytes());
        self.pair(key, value)
    }

    fn pair(&mut self, key: Value, value: Value) -> Value {
        let table = self.vm.heap.new_table(Table::with_room(0, 1));
        self.vm.heap.set(table, key, value);
        Value::Table(table)
    }

    fn value(&mut self) -> Value {
        let kind = self.text.get(self.at).copied();
        self.at += 1;
        match kind {
            Some(b':') => Value::Number(self.number()),
            Some(b'$') => match self.number() {
                length if length < 0.0 => Value::Boolean(false),
                length => {
                    let text = self.bytes(length);
                    self.vm.heap.string(text)
                }
            },
            Some(b'+') => {
                let text = self.line();
                let text = self.vm.heap.string(text);
                self.pair(self.vm.names.ok, text)
            }
            Some(b'-') => {
                let text = self.line();
                let text = self.vm.heap.string(text);
                let error = self.field("err", text);
                if let Value::Table(table) = error {
                    let ignores = Value::Boolean(true);
                    self.vm
                        .heap
                        .set_field(table, "ignore_error_stats_update", ignores);
                }
                error
            }
            Some(b'*' | b'>') => match self.number() {
                count if count < 0.0 => Value::Boolean(false),
                count => {
                    // Use the capacity that repeated appends would produce.
                    let room = if count == 0.0 {
                        0
                    } else {
                        (count as usize).next_power_of_two()
                    };
                    let table = self.vm.heap.new_table(Table::with_room(room, 0));
                    for index in 1..=count as usize {
                        let value = self.value();
                        self.vm.heap.set_index(table, index, value);
                    }
                    Value::Table(table)
                }
            },
            Some(b'%') => self.pairs("map", true),
            Some(b'~') => self.pairs("set", false),
            Some(b'#') => Value::Boolean(self.line() == b"t"),
            Some(b',') => {
                let number = Value::Number(self.number());
                self.field("double", number)
            }
            Some(b'(') => {
                let text = self.line();
                let text = self.vm.heap.string(text);
                self.field("big_number", text)
            }
            Some(b'=') => {
                let length = self.number();
                let text = self.bytes(length);
                let (format, text) = text.split_at(text.len().min(3));
                let format = self.vm.heap.string(format);
                let text = self.vm.heap.string(text.get(1..).unwrap_or_default());
                let verbatim = self.vm.heap.new_table(Table::default());
                self.vm.heap.set_field(verbatim, "string", text);
                self.vm.heap.set_field(verbatim, "format", format);
                self.field("verbatim_string", Value::Table(verbatim))
            }
            _ => {
                self.line();
                Value::Nil
            }
        }
    }

    /// Reads a map, or a set whose members each map to true.
    fn pairs(&mut self, field: &str, has_values: bool) -> Value {
        let count = self.number() as usize;
        let table = self.vm.heap.new_table(Table::default());
        for _ in 0..count {
            let key = self.value();
            let value = match has_values {
                true => self.value(),
                false => Value::Boolean(true),
            };
            // Skip keys that are invalid in a Lua table.
            let _ = self.vm.raw_set(table, key, value);
        }
        self.field(field, Value::Table(table))
    }
}

/// Writes the value that a script returned as its reply.
pub(crate) fn write_reply(vm: &mut Vm, value: Value, out: &mut Encoder<'_>) {
    let mut bytes_left = vm.memory_max();
    write(vm, value, 0, &mut bytes_left, out);
}

/// A table may hold another many times, or itself, so a small heap can stand for an endless reply.
/// Strings and tables beyond `bytes_left` become errors.
fn write(vm: &mut Vm, value: Value, depth: usize, bytes_left: &mut usize, out: &mut Encoder<'_>) {
    if !spend(vm, value, bytes_left) {
        return out.error(TOO_LARGE);
    }
    match value {
        Value::String(text) => out.bulk(vm.heap.bytes(text)),
        Value::Number(number) => out.integer(number::to_integer(number)),
        Value::Boolean(boolean) if vm.protocol == 3 => out.boolean(boolean),
        Value::Boolean(true) => out.integer(1),
        Value::Table(_) if depth >= DEPTH_MAX => out.error("ERR reached lua stack limit"),
        Value::Table(table) => write_table(vm, table, depth, bytes_left, out),
        _ => out.null(),
    }
}

/// Subtracts the size of a value from `bytes_left`. Returns false if it does not fit.
fn spend(vm: &Vm, value: Value, bytes_left: &mut usize) -> bool {
    let bytes = match value {
        Value::String(text) => vm.heap.strings.length(text),
        Value::Table(table) => size_of::<Table>() + vm.heap.table(table).heap_bytes(),
        _ => return true,
    };
    *bytes_left = bytes_left.saturating_sub(bytes);
    *bytes_left > 0
}

fn write_table(
    vm: &mut Vm,
    table: TableId,
    depth: usize,
    bytes_left: &mut usize,
    out: &mut Encoder<'_>,
) {
    if let Value::String(text) = vm.heap.get(table, vm.names.error) {
        spend(vm, Value::String(text), bytes_left);
        return out.error(vm.heap.bytes(text));
    }
    if let Value::String(text) = vm.heap.get(table, vm.names.ok) {
        spend(vm, Value::String(text), bytes_left);
        let text = vm.heap.bytes(text).iter();
        let line = text.map(|byte| match byte {
            b'\r' | b'\n' => b' ',
            other => *other,
        });
        let line: Vec<u8> = line.collect();
        return out.simple(&String::from_utf8_lossy(&line));
    }
    if let Value::Number(number) = vm.heap.get_field(table, "double") {
        return out.double(number);
    }
    for (field, has_values) in [("map", true), ("set", false)] {
        if let Value::Table(pairs) = vm.heap.get_field(table, field) {
            spend(vm, Value::Table(pairs), bytes_left);
            return write_pairs(vm, pairs, has_values, depth, bytes_left, out);
        }
    }
    if let Value::String(text) = vm.heap.get_field(table, "big_number") {
        spend(vm, Value::String(text), bytes_left);
        return out.big_number(vm.heap.bytes(text));
    }
    if let Value::Table(verbatim) = vm.heap.get_field(table, "verbatim_string")
        && let Value::String(text) = vm.heap.get_field(verbatim, "string")
        && let Value::String(format) = vm.heap.get_field(verbatim, "format")
    {
        spend(vm, Value::String(text), bytes_left);
        let format = String::from_utf8_lossy(vm.heap.bytes(format)).into_owned();
        return out.verbatim(&format, vm.heap.bytes(text));
    }
    let is_there = |index: &usize| !vm.heap.get_index(table, *index).is_nil();
    let count = (1..).take_while(is_there).count();
    out.array(count);
    for index in 1..=count {
        let value = vm.heap.get_index(table, index);
        write(vm, value, depth + 1, bytes_left, out);
    }
}

fn write_pairs(
    vm: &mut Vm,
    table: TableId,
    has_values: bool,
    depth: usize,
    bytes_left: &mut usize,
    out: &mut Encoder<'_>,
) {
    let (mut key, mut pairs) = (Value::Nil, Vec::new());
    while let Ok(Some((next, value))) = vm.heap.table(table).next(&vm.heap.strings, key) {
        pairs.push((next, value));
        key = next;
    }
    match has_values {
        true => out.map(pairs.len()),
        false => out.set(pairs.len()),
    }
    for (key, value) in pairs {
        write(vm, key, depth + 1, bytes_left, out);
        if has_values {
            write(vm, value, depth + 1, bytes_left, out);
        }
    }
}
