//! The global functions.

use super::Prelude;
use crate::value::Value;
use crate::vm::{Arguments, Next, Raise, Vm};
use crate::{Host, SyntaxError, compile, cost};

/// The constant result of `collectgarbage("count")`.
const KILOBYTES: f64 = 46.0;

/// The most values that `unpack` returns, as in PUC Lua.
const UNPACKED_MAX: i64 = 8_000;

type Outcome = Result<Next, Raise>;

pub(super) fn assert(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    if !vm.any(arguments, 1)?.is_truthy() {
        if vm.argument(arguments, 2).is_nil() {
            return Err(Raise::message("assertion failed!"));
        }
        let message = vm.text(arguments, 2)?;
        let message = vm.heap.bytes(message);
        vm.heap.meter.fit(message.len())?;
        return Err(Raise::Message(message.into()));
    }
    for index in 1..=arguments.count {
        let value = vm.argument(arguments, index);
        vm.results.push(value);
    }
    Ok(Next::Return)
}

pub(super) fn collect_garbage(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    if vm.argument(arguments, 1).is_nil() {
        return vm.give_number(0.0);
    }
    let option = vm.text(arguments, 1)?;
    match vm.heap.bytes(option) {
        b"count" => vm.give_number(KILOBYTES),
        b"step" => vm.give(Value::True),
        b"collect" | b"stop" | b"restart" | b"setpause" | b"setstepmul" => vm.give_number(0.0),
        _ => {
            let option = vm.quoted(option)?;
            Err(Raise::Argument(1, format!("invalid option '{option}'")))
        }
    }
}

pub(super) fn garbage_info(vm: &mut Vm, _: &mut dyn Host, _: Arguments) -> Outcome {
    vm.give_number(KILOBYTES)
}

pub(super) fn error(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let level = vm.int_or(arguments, 2, 1)?.clamp(0, i64::from(u16::MAX)) as usize;
    let value = match vm.argument(arguments, 1) {
        Value::Number(_) if level > 0 => Value::String(vm.text(arguments, 1)?),
        value => value,
    };
    Err(Raise::Value(value, level))
}

pub(super) fn get_metatable(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let value = vm.any(arguments, 1)?;
    let metatable = vm.metatable(value).map_or(Value::Nil, Value::Table);
    match vm.metamethod(value, vm.events.metatable) {
        Value::Nil => vm.give(metatable),
        protected => vm.give(protected),
    }
}

pub(super) fn set_metatable(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let metatable = match vm.argument(arguments, 2) {
        Value::Nil if vm.has(arguments, 2) => None,
        Value::Table(metatable) => Some(metatable),
        _ => return Err(Raise::Argument(2, "nil or table expected".into())),
    };
    if vm.heap.table(table).is_readonly {
        return Err(Raise::Plain(b"Attempt to modify a readonly table".into()));
    }
    let protected = vm.metamethod(Value::Table(table), vm.events.metatable);
    if !protected.is_nil() {
        return Err(Raise::message("cannot change a protected metatable"));
    }
    vm.heap.table_mut(table)?.metatable = metatable;
    vm.give(Value::Table(table))
}

pub(super) fn index_pairs(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = Value::Table(vm.table(arguments, 1)?);
    let iterator = vm.next_index;
    vm.results.extend([iterator, table, Value::Number(0.0)]);
    Ok(Next::Return)
}

/// The iterator that `ipairs` returns.
pub(super) fn next_index(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let index = vm.number(arguments, 2)? + 1.0;
    let value = vm.heap.get(table, Value::Number(index));
    if !value.is_nil() {
        vm.results.extend([Value::Number(index), value]);
    }
    Ok(Next::Return)
}

pub(super) fn pairs(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = Value::Table(vm.table(arguments, 1)?);
    let iterator = vm.next_pair;
    vm.results.extend([iterator, table, Value::Nil]);
    Ok(Next::Return)
}

pub(super) fn next(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let key = vm.argument(arguments, 2);
    let Some(first) = vm.heap.slot_after(table, key) else {
        return Err(Raise::Plain(b"invalid key to 'next'".into()));
    };
    let mut slot = first;
    match vm.heap.next(table, &mut slot) {
        Some((key, value)) => vm.results.extend([key, value]),
        None => vm.results.push(Value::Nil),
    }
    vm.coarse_steps((slot - first) / 32);
    Ok(Next::Return)
}

pub(super) fn load(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    vm.function_value(arguments, 1)?;
    vm.delegate(Prelude::Load, arguments)
}

pub(super) fn load_string(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let text = vm.text(arguments, 1)?;
    let name = match vm.argument(arguments, 2) {
        Value::Nil => text,
        _ => vm.text(arguments, 2)?,
    };
    let name = source_name(vm.heap.bytes(name));
    let length = vm.heap.strings.length(text);
    vm.coarse_steps(length / 16);
    vm.coarse_fit(length * 32)?;
    let (compiled, code_bytes) = match vm.heap.bytes(text) {
        [0x1b, ..] => (
            Err(SyntaxError("attempt to load chunk with wrong mode".into())),
            0,
        ),
        text => compile::compile_charged(vm, text, &name)?,
    };
    let meter = &mut vm.heap.meter;
    meter.allocate(if meter.is_coarse() {
        length * 32
    } else {
        code_bytes
    })?;
    match compiled {
        Ok(prototype) => {
            let code = vm.load(&prototype)?;
            let function = vm.main_function(code)?;
            vm.results.push(function);
        }
        Err(error) => {
            let message = vm.heap.string(error.0.as_bytes())?;
            vm.results.extend([Value::Nil, message]);
        }
    }
    Ok(Next::Return)
}

/// Returns the source name for errors: the name in `=name` or `@name`, or else the text's first
/// line.
fn source_name(name: &[u8]) -> String {
    const LENGTH_MAX: usize = 80;
    if let [b'=' | b'@', name @ ..] = name {
        return String::from_utf8_lossy(&name[..name.len().min(LENGTH_MAX)]).into_owned();
    }
    let name = &name[..name.len().min(LENGTH_MAX)];
    let first_line = name.split(|byte| matches!(byte, b'\n' | b'\r')).next();
    let first_line = first_line.unwrap_or_default();
    // Room for `[string "..."]` and C's terminating NUL.
    let room = LENGTH_MAX - 17;
    let is_cut = first_line.len() < name.len() || first_line.len() > room;
    let text = String::from_utf8_lossy(&first_line[..first_line.len().min(room)]);
    let dots = if is_cut { "..." } else { "" };
    format!("[string \"{text}{dots}\"]")
}

pub(super) fn protected_call(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    vm.any(arguments, 1)?;
    Ok(Next::Protect)
}

pub(super) fn protected_call_with_handler(
    vm: &mut Vm,
    _: &mut dyn Host,
    arguments: Arguments,
) -> Outcome {
    vm.any(arguments, 2)?;
    Ok(Next::ProtectWith)
}

pub(super) fn raw_equal(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let is_equal = vm.any(arguments, 1)? == vm.any(arguments, 2)?;
    vm.give(Value::boolean(is_equal))
}

pub(super) fn raw_get(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let key = vm.any(arguments, 2)?;
    vm.heap.charge_lookup(table, key);
    let value = vm.heap.get(table, key);
    vm.give(value)
}

pub(super) fn raw_set(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let (key, value) = (vm.any(arguments, 2)?, vm.any(arguments, 3)?);
    vm.heap.charge_lookup(table, key);
    vm.raw_set(table, key, value)?;
    vm.give(Value::Table(table))
}

pub(super) fn select(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let others = arguments.count.saturating_sub(1);
    if let Value::String(text) = vm.argument(arguments, 1)
        && vm.heap.bytes(text).first() == Some(&b'#')
    {
        return vm.give_number(others as f64);
    }
    let first = match vm.int(arguments, 1)? {
        index @ 1.. => index.min(others as i64 + 1) as usize,
        index if index < 0 && index.unsigned_abs() as usize <= others => {
            others + 1 - index.unsigned_abs() as usize
        }
        _ => return Err(Raise::Argument(1, "index out of range".into())),
    };
    for index in first..=others {
        let value = vm.argument(arguments, index + 1);
        vm.results.push(value);
    }
    Ok(Next::Return)
}

pub(super) fn to_number(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let base = vm.int_or(arguments, 2, 10)?;
    let value = vm.any(arguments, 1)?;
    vm.coarse_text(value);
    if base == 10 {
        let number = vm.to_number(value);
        return vm.give(number.map_or(Value::Nil, Value::Number));
    }
    let text = vm.text(arguments, 1)?;
    if !(2..=36).contains(&base) {
        return Err(Raise::Argument(2, "base out of range".into()));
    }
    vm.charge(cost::digesting(vm.heap.strings.length(text)));
    let number = digits(vm.heap.bytes(text), base as u32);
    vm.give(number.map_or(Value::Nil, Value::Number))
}

/// Reads an integer of any base, as C's `strtoul` does.
fn digits(text: &[u8], base: u32) -> Option<f64> {
    let text = text.trim_ascii();
    let (is_negative, text) = match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    };
    let text = match text {
        [b'0', b'x' | b'X', rest @ ..] if base == 16 => rest,
        text => text,
    };
    let mut number = 0_u64;
    for byte in text {
        let digit = (*byte as char).to_digit(base)?;
        let next = number.checked_mul(u64::from(base));
        let next = next.and_then(|next| next.checked_add(u64::from(digit)));
        number = next.unwrap_or(u64::MAX);
    }
    let number = if is_negative {
        number.wrapping_neg()
    } else {
        number
    };
    (!text.is_empty()).then_some(number as f64)
}

pub(super) fn to_string(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let value = vm.any(arguments, 1)?;
    let handler = vm.metamethod(value, vm.events.to_string);
    if !handler.is_nil() {
        vm.results.extend([handler, value]);
        return Ok(Next::Call);
    }
    if let Value::String(_) = value {
        return vm.give(value);
    }
    let mut text = vm.new_text();
    if !text.push_value(vm, value)? {
        vm.charge(4 * cost::OBJECT);
        text.push(vm, &text_of(value))?;
    }
    vm.give_built(text)
}

/// Formats a value that is neither a string nor a number. Tables and functions show their id instead of an address.
fn text_of(value: Value) -> Vec<u8> {
    let kind = value.type_name();
    let place = match value {
        Value::Nil => return b"nil".into(),
        Value::False => return b"false".into(),
        Value::True => return b"true".into(),
        Value::Null => return b"userdata: (nil)".into(),
        object => object.index(),
    };
    // As wide as an address of a 64-bit program.
    format!(
        "{kind}: 0x{:012x}",
        0x5500_0000_0000_u64 + 64 * u64::from(place)
    )
    .into_bytes()
}

pub(super) fn type_name(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let name = vm.any(arguments, 1)?.type_name();
    vm.give_text(name.as_bytes())
}

pub(super) fn unpack(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let first = vm.int_or(arguments, 2, 1)?;
    let border = vm.heap.border(table) as i64;
    let last = vm.int_or(arguments, 3, border)?;
    if first > last {
        return Ok(Next::Return);
    }
    if last.saturating_sub(first) >= UNPACKED_MAX {
        return Err(Raise::message("too many results to unpack"));
    }
    for index in first..=last {
        vm.spend(cost::LOOKUP)?;
        let value = vm.heap.get(table, Value::Number(index as f64));
        vm.results.push(value);
    }
    Ok(Next::Return)
}
