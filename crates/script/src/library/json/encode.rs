//! Values to JSON.

use super::{Invalid, JsonSettings};
use crate::Host;
use crate::number;
use crate::value::{TableId, Value};
use crate::vm::{Arguments, Next, Raise, Vm};

/// The highest depth limit that a script can set. It protects the stack.
pub(super) const DEPTH_MAX: i64 = 2_000;

pub(in crate::library) fn encode(
    vm: &mut Vm,
    _: &mut dyn Host,
    arguments: Arguments,
) -> Result<Next, Raise> {
    if arguments.count != 1 {
        return Err(Raise::Argument(1, "expected 1 argument".into()));
    }
    let mut out = Vec::new();
    let settings = vm.json;
    let written = write(vm, settings, vm.argument(arguments, 1), 0, &mut out);
    vm.charge(out.len() / 4);
    written?;
    vm.give_text(&out)
}

fn refuse<T>(value: Value, reason: &str) -> Result<T, Raise> {
    let kind = value.type_name();
    Err(Raise::message(format!("Cannot serialise {kind}: {reason}")))
}

fn write(
    vm: &Vm,
    settings: JsonSettings,
    value: Value,
    depth: i64,
    out: &mut Vec<u8>,
) -> Result<(), Raise> {
    match value {
        Value::Nil | Value::Null => out.extend_from_slice(b"null"),
        Value::Boolean(boolean) => out.extend_from_slice(boolean.to_string().as_bytes()),
        Value::Number(number) => write_number(settings, number, out)?,
        Value::String(text) => write_string(vm.heap.bytes(text), out),
        Value::Table(table) => {
            let depth = depth + 1;
            if depth > settings.encode_depth {
                let message = format!("Cannot serialise, excessive nesting ({depth})");
                return Err(Raise::message(message));
            }
            match array_length(vm, settings, table)? {
                Some(length) => write_array(vm, settings, table, length, depth, out)?,
                None => write_object(vm, settings, table, depth, out)?,
            }
        }
        Value::Function(_) | Value::Native(_) | Value::Thread(_) => {
            return refuse(value, "type not supported");
        }
    }
    vm.check_memory(out.len())
}

fn write_number(settings: JsonSettings, number: f64, out: &mut Vec<u8>) -> Result<(), Raise> {
    if !number.is_finite() {
        match settings.encode_invalid {
            Invalid::Error => return refuse(Value::Number(number), "must not be NaN or Inf"),
            Invalid::Null => {
                out.extend_from_slice(b"null");
                return Ok(());
            }
            Invalid::Write if number.is_nan() => {
                out.extend_from_slice(b"nan");
                return Ok(());
            }
            Invalid::Write => {}
        }
    }
    number::write_general(out, number, settings.precision as usize, false);
    Ok(())
}

fn write_string(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for &byte in text {
        match byte {
            b'"' | b'\\' | b'/' => out.extend([b'\\', byte]),
            0x08 => out.extend_from_slice(b"\\b"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            0x0c => out.extend_from_slice(b"\\f"),
            b'\r' => out.extend_from_slice(b"\\r"),
            0..0x20 | 0x7f => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            _ => out.push(byte),
        }
    }
    out.push(b'"');
}

/// Returns the table's length if all its keys are positive integers.
fn array_length(vm: &Vm, settings: JsonSettings, table: TableId) -> Result<Option<usize>, Raise> {
    let (mut key, mut length, mut count) = (Value::Nil, 0, 0);
    while let Ok(Some((next, _))) = vm.heap.table(table).next(&vm.heap.strings, key) {
        let index = match next {
            Value::Number(number) if number >= 1.0 && number.floor() == number => number as i64,
            _ => return Ok(None),
        };
        length = length.max(index);
        count += 1;
        key = next;
    }
    let is_sparse = settings.sparse_ratio > 0
        && length > count * settings.sparse_ratio
        && length > settings.sparse_safe;
    match is_sparse {
        true if settings.sparse_convert => Ok(None),
        true => refuse(Value::Table(table), "excessively sparse array"),
        false => Ok((length > 0).then_some(length as usize)),
    }
}

fn write_array(
    vm: &Vm,
    settings: JsonSettings,
    table: TableId,
    length: usize,
    depth: i64,
    out: &mut Vec<u8>,
) -> Result<(), Raise> {
    out.push(b'[');
    for index in 1..=length {
        if index > 1 {
            out.push(b',');
        }
        write(vm, settings, vm.heap.get_index(table, index), depth, out)?;
    }
    out.push(b']');
    Ok(())
}

fn write_object(
    vm: &Vm,
    settings: JsonSettings,
    table: TableId,
    depth: i64,
    out: &mut Vec<u8>,
) -> Result<(), Raise> {
    out.push(b'{');
    let mut key = Value::Nil;
    while let Ok(Some((next, value))) = vm.heap.table(table).next(&vm.heap.strings, key) {
        if !key.is_nil() {
            out.push(b',');
        }
        match next {
            Value::String(text) => write_string(vm.heap.bytes(text), out),
            Value::Number(number) => {
                out.push(b'"');
                write_number(settings, number, out)?;
                out.push(b'"');
            }
            _ => return refuse(next, "table key must be a number or string"),
        }
        out.push(b':');
        write(vm, settings, value, depth, out)?;
        key = next;
    }
    out.push(b'}');
    Ok(())
}
