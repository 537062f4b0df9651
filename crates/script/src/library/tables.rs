//! The table `table`.

use super::Prelude;
use crate::Host;
use crate::value::{TableId, Value};
use crate::vm::{Arguments, Next, Raise, Vm};

/// Lists up to this length are sorted without pausing, if the comparison calls no Lua code.
const SORTED_AT_ONCE: usize = 4_096;

/// `table.insert` moves every index above its position, and cannot pause.
const INSERT_POSITION_MIN: i64 = -1_000_000;

type Outcome = Result<Next, Raise>;

fn border(vm: &Vm, table: TableId) -> usize {
    vm.heap.table(table).border(&vm.heap.strings)
}

pub(super) fn concat(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let separator = match vm.argument(arguments, 2) {
        Value::Nil => Vec::new(),
        _ => {
            let separator = vm.text(arguments, 2)?;
            vm.heap.bytes(separator).to_vec()
        }
    };
    let table = vm.table(arguments, 1)?;
    let first = vm.int_or(arguments, 3, 1)?;
    let last = match vm.argument(arguments, 4) {
        Value::Nil => border(vm, table) as i64,
        _ => vm.int(arguments, 4)?,
    };
    let mut text = Vec::new();
    let mut index = first;
    while index <= last {
        let value = vm.heap.get(table, Value::Number(index as f64));
        if !vm.append_text(&mut text, value) {
            vm.charge((index - first) as usize / 2 + text.len() / 64);
            let kind = value.type_name();
            let message = format!("invalid value ({kind}) at index {index} in table for 'concat'");
            return Err(Raise::message(message));
        }
        if index < last {
            text.extend_from_slice(&separator);
        }
        if text.len() > 1 << 20 {
            vm.check_memory(text.len())?;
        }
        index += 1;
    }
    vm.charge((last.saturating_sub(first).max(0) / 2) as usize);
    vm.give_text(&text)
}

pub(super) fn foreach(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    vm.table(arguments, 1)?;
    vm.function_value(arguments, 2)?;
    vm.delegate(Prelude::Foreach, arguments)
}

pub(super) fn foreachi(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    vm.table(arguments, 1)?;
    vm.function_value(arguments, 2)?;
    vm.delegate(Prelude::Foreachi, arguments)
}

pub(super) fn getn(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let border = border(vm, table);
    vm.give_number(border as f64)
}

pub(super) fn setn(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    vm.table(arguments, 1)?;
    Err(Raise::message("'setn' is obsolete"))
}

pub(super) fn maxn(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let (mut key, mut largest) = (Value::Nil, 0.0_f64);
    while let Ok(Some((next, _))) = vm.heap.table(table).next(&vm.heap.strings, key) {
        if let Value::Number(number) = next {
            largest = largest.max(number);
        }
        key = next;
    }
    vm.give_number(largest)
}

/// Sets an element as the C API does, so errors have no source location.
fn set(vm: &mut Vm, table: TableId, index: i64, value: Value) -> Result<(), Raise> {
    vm.raw_set(table, Value::Number(index as f64), value)
}

pub(super) fn insert(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let end = border(vm, table) as i64 + 1;
    let (at, value) = match arguments.count {
        2 => (end, vm.argument(arguments, 2)),
        3 => (vm.int(arguments, 2)?, vm.argument(arguments, 3)),
        _ => return Err(Raise::message("wrong number of arguments to 'insert'")),
    };
    let mut to = end.max(at);
    if at < INSERT_POSITION_MIN {
        return Err(Raise::Argument(2, "position out of bounds".into()));
    }
    vm.charge(((to - at) / 2) as usize);
    while to > at {
        let moved = vm.heap.get(table, Value::Number((to - 1) as f64));
        set(vm, table, to, moved)?;
        to -= 1;
    }
    set(vm, table, at, value)?;
    Ok(Next::Return)
}

pub(super) fn remove(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let end = border(vm, table) as i64;
    let at = vm.int_or(arguments, 2, end)?;
    if !(1..=end).contains(&at) {
        return Ok(Next::Return);
    }
    let removed = vm.heap.get(table, Value::Number(at as f64));
    vm.charge(((end - at) / 2) as usize);
    for to in at..end {
        let moved = vm.heap.get(table, Value::Number((to + 1) as f64));
        set(vm, table, to, moved)?;
    }
    set(vm, table, end, Value::Nil)?;
    vm.give(removed)
}

pub(super) fn sort(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    if !vm.argument(arguments, 2).is_nil() {
        vm.function_value(arguments, 2)?;
        return vm.delegate(Prelude::Sort, arguments);
    }
    let count = border(vm, table);
    let elements = (1..=count.min(SORTED_AT_ONCE + 1)).map(|index| vm.heap.get_index(table, index));
    let mut elements: Vec<Value> = elements.collect();
    let is_number = |value: &Value| matches!(value, Value::Number(it) if !it.is_nan());
    let is_string = |value: &Value| matches!(value, Value::String(_));
    let is_plain = elements.iter().all(is_number) || elements.iter().all(is_string);
    if !is_plain || count > SORTED_AT_ONCE || vm.heap.table(table).is_readonly {
        return vm.delegate(Prelude::Sort, arguments);
    }
    // Equal numbers and strings are indistinguishable, except 0 and -0. So scripts cannot observe
    // the algorithm.
    elements.sort_by(|one, other| match (one, other) {
        (Value::Number(one), Value::Number(other)) => one.total_cmp(other),
        (Value::String(one), Value::String(other)) => {
            vm.heap.bytes(*one).cmp(vm.heap.bytes(*other))
        }
        _ => std::cmp::Ordering::Equal,
    });
    vm.charge(2 * count);
    for (at, value) in elements.into_iter().enumerate() {
        vm.heap.set_index(table, at + 1, value);
    }
    Ok(Next::Return)
}
