//! Values to JSON.

use super::{Invalid, JsonSettings};
use crate::value::{StringId, TableId, Value};
use crate::vm::{Arguments, Next, Raise, Text, Vm};
use crate::{Host, cost, number};

/// The highest depth limit that a script can set.
pub(super) const DEPTH_MAX: i64 = 2_000;

/// The bytes of a string that one piece escapes.
const ESCAPED_BYTES: usize = 4 << 10;

pub(in crate::library) fn encode(
    vm: &mut Vm,
    _: &mut dyn Host,
    arguments: Arguments,
) -> Result<Next, Raise> {
    if arguments.count != 1 {
        return Err(Raise::Argument(1, "expected 1 argument".into()));
    }
    let mut encoder = Encoder {
        out: vm.new_text(),
        rests: Vec::with_capacity(8),
        depth: 0,
    };
    encoder.rests.push(Rest::Value(vm.argument(arguments, 1)));
    vm.charge(cost::OBJECT);
    vm.in_pieces(move |vm| {
        let written = encoder.advance(vm);
        if written.is_ok() && !encoder.rests.is_empty() {
            return Ok(None);
        }
        vm.coarse_steps(encoder.out.len() / 4);
        written?;
        vm.give_built(std::mem::take(&mut encoder.out)).map(Some)
    })
}

struct Encoder {
    out: Text,
    /// The things that remain to be written, the next one last.
    rests: Vec<Rest>,
    /// The number of open tables.
    depth: i64,
}

#[derive(Clone, Copy)]
enum Rest {
    Value(Value),
    /// The elements after `index`.
    Array {
        table: TableId,
        index: usize,
        length: usize,
    },
    /// The pairs from `slot` on.
    Object {
        table: TableId,
        slot: usize,
    },
    /// The bytes of a string from `at` on, and its closing characters.
    String {
        text: StringId,
        at: usize,
        is_key: bool,
    },
}

impl Encoder {
    #[inline(always)]
    fn advance(&mut self, vm: &Vm) -> Result<(), Raise> {
        match self.rests.last_mut() {
            Some(&mut Rest::Value(value)) => {
                self.rests.pop();
                self.value(vm, value)
            }
            Some(Rest::Array { index, length, .. }) if index == length => self.close(vm, b"]"),
            Some(Rest::Array { table, index, .. }) => {
                if *index > 0 {
                    self.out.push(vm, b",")?;
                }
                *index += 1;
                let element = vm.heap.get_index(*table, *index);
                self.value(vm, element)
            }
            Some(Rest::Object { table, slot }) => {
                let is_first = *slot == 0;
                match vm.heap.next(*table, slot) {
                    Some((key, value)) => self.pair(vm, key, value, is_first),
                    None => self.close(vm, b"}"),
                }
            }
            Some(&mut Rest::String { text, at, is_key }) => {
                self.rests.pop();
                self.string(vm, text, at, is_key)
            }
            None => Ok(()),
        }
    }

    fn value(&mut self, vm: &Vm, value: Value) -> Result<(), Raise> {
        match value {
            Value::Nil | Value::Null => self.out.push(vm, b"null")?,
            Value::True => self.out.push(vm, b"true")?,
            Value::False => self.out.push(vm, b"false")?,
            Value::Number(number) => write_number(vm, number, &mut self.out)?,
            Value::String(text) => return self.string(vm, text, 0, false),
            Value::Table(table) => return self.open(vm, table),
            Value::Function(_) | Value::Native(_) | Value::Thread(_) => {
                return refuse(value, "type not supported");
            }
        }
        vm.coarse_fit(self.out.len())
    }

    fn open(&mut self, vm: &Vm, table: TableId) -> Result<(), Raise> {
        self.depth += 1;
        if self.depth > vm.json.encode_depth {
            let message = format!("Cannot serialise, excessive nesting ({})", self.depth);
            return Err(Raise::message(message));
        }
        vm.heap.meter.charge_access(1);
        let (rest, bracket) = match array_length(vm, vm.json, table)? {
            Some(length) => (
                Rest::Array {
                    table,
                    index: 0,
                    length,
                },
                b"[",
            ),
            None => (Rest::Object { table, slot: 0 }, b"{"),
        };
        self.rests.push(rest);
        self.out.push(vm, bracket)
    }

    fn close(&mut self, vm: &Vm, bracket: &[u8; 1]) -> Result<(), Raise> {
        self.rests.pop();
        self.depth -= 1;
        self.out.push(vm, bracket)?;
        vm.coarse_fit(self.out.len())
    }

    /// Writes the key of a pair, and leaves its value to the next piece.
    #[inline(always)]
    fn pair(&mut self, vm: &Vm, key: Value, value: Value, is_first: bool) -> Result<(), Raise> {
        if !is_first {
            self.out.push(vm, b",")?;
        }
        self.rests.push(Rest::Value(value));
        match key {
            Value::String(text) => self.string(vm, text, 0, true),
            Value::Number(number) => {
                self.out.push(vm, b"\"")?;
                write_number(vm, number, &mut self.out)?;
                self.out.push(vm, b"\":")
            }
            _ => refuse(key, "table key must be a number or string"),
        }
    }

    /// Writes a part of a string.
    fn string(&mut self, vm: &Vm, text: StringId, at: usize, is_key: bool) -> Result<(), Raise> {
        if at == 0 {
            self.out.push(vm, b"\"")?;
        }
        let rest = &vm.heap.bytes(text)[at..];
        let part = &rest[..rest.len().min(ESCAPED_BYTES)];
        escape(vm, part, &mut self.out)?;
        if part.len() < rest.len() {
            let at = at + part.len();
            self.rests.push(Rest::String { text, at, is_key });
            return Ok(());
        }
        if is_key {
            return self.out.push(vm, b"\":");
        }
        self.out.push(vm, b"\"")?;
        vm.coarse_fit(self.out.len())
    }
}

fn refuse<T>(value: Value, reason: &str) -> Result<T, Raise> {
    let kind = value.type_name();
    Err(Raise::message(format!("Cannot serialise {kind}: {reason}")))
}

fn write_number(vm: &Vm, number: f64, out: &mut Text) -> Result<(), Raise> {
    match vm.json.encode_invalid {
        _ if number.is_finite() => {}
        Invalid::Error => return refuse(Value::Number(number), "must not be NaN or Inf"),
        Invalid::Null => return out.push(vm, b"null"),
        Invalid::Write if number.is_nan() => return out.push(vm, b"nan"),
        Invalid::Write => {}
    }
    out.push_number(vm, number, vm.json.precision as usize)
}

#[inline]
fn escape(vm: &Vm, mut text: &[u8], out: &mut Text) -> Result<(), Raise> {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    vm.charge(cost::scanning(text.len()));
    let is_special = |byte: &u8| matches!(byte, 0..0x20 | b'"' | b'\\' | b'/' | 0x7f);
    while let Some(at) = text.iter().position(is_special) {
        let bytes = out.reserve(vm, at + 6)?;
        bytes.extend_from_slice(&text[..at]);
        match text[at] {
            byte @ (b'"' | b'\\' | b'/') => bytes.extend([b'\\', byte]),
            0x08 => bytes.extend_from_slice(b"\\b"),
            b'\t' => bytes.extend_from_slice(b"\\t"),
            b'\n' => bytes.extend_from_slice(b"\\n"),
            0x0c => bytes.extend_from_slice(b"\\f"),
            b'\r' => bytes.extend_from_slice(b"\\r"),
            byte => {
                bytes.extend_from_slice(b"\\u00");
                bytes.extend([byte >> 4, byte & 0xf].map(|digit| DIGITS[usize::from(digit)]));
            }
        }
        text = &text[at + 1..];
    }
    out.push(vm, text)
}

/// Returns the table's length if all its keys are positive integers.
fn array_length(vm: &Vm, settings: JsonSettings, table: TableId) -> Result<Option<usize>, Raise> {
    let (mut length, mut count) = (0, 0);
    for (key, _) in vm.heap.pairs(table) {
        let index = match key {
            Value::Number(number) if number >= 1.0 && number::floor(number) == number => {
                number as i64
            }
            _ => return Ok(None),
        };
        length = length.max(index);
        count += 1;
    }
    let is_sparse = settings.sparse_ratio > 0
        && length > count * settings.sparse_ratio
        && length > settings.sparse_safe;
    match is_sparse {
        true if settings.sparse_convert => Ok(None),
        true => refuse(Value::Table(table), "excessively sparse array"),
        false => Ok((length > 0 || is_marked(vm, table)).then_some(length as usize)),
    }
}

/// Returns true if the table's metatable declares it an array.
fn is_marked(vm: &Vm, table: TableId) -> bool {
    let mark = vm.array_mark.zip(vm.heap.table(table).metatable);
    mark.is_some_and(|(mark, metatable)| {
        !matches!(
            vm.heap.get(metatable, mark.field),
            Value::Nil | Value::False
        )
    })
}
