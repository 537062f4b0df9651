//! The table `table`.

use super::Prelude;
use crate::value::{TableId, Value};
use crate::vm::{Arguments, Next, Raise, Vm};
use crate::{Host, cost};

/// Lists up to this length are sorted without pausing, if the comparison calls no Lua code. Their
/// strings may have up to [`SORTED_BYTES_MAX`] bytes in all.
const SORTED_AT_ONCE: usize = 4_096;
const SORTED_BYTES_MAX: usize = 4 << 20;

/// `table.insert` moves every index above its position, also the negative ones.
const INSERT_POSITION_MIN: i64 = -1_000_000;

type Outcome = Result<Next, Raise>;

pub(super) fn concat(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let separator = match vm.argument(arguments, 2) {
        Value::Nil => None,
        _ => Some(vm.text(arguments, 2)?),
    };
    let table = vm.table(arguments, 1)?;
    let first = vm.int_or(arguments, 3, 1)?;
    let last = match vm.argument(arguments, 4) {
        Value::Nil => vm.heap.border(table) as i64,
        _ => vm.int(arguments, 4)?,
    };
    let (mut text, mut index) = (vm.new_text(), first);
    vm.in_pieces(move |vm| {
        if index > last {
            vm.coarse_steps((last.saturating_sub(first).max(0) / 2) as usize);
            return vm.give_built(std::mem::take(&mut text)).map(Some);
        }
        let value = vm.heap.get(table, Value::Number(index as f64));
        vm.charge(cost::LOOKUP);
        if !text.push_value(vm, value)? {
            vm.coarse_steps((index - first) as usize / 2 + text.len() / 64);
            let kind = value.type_name();
            let message = format!("invalid value ({kind}) at index {index} in table for 'concat'");
            return Err(Raise::message(message));
        }
        if let Some(separator) = separator
            && index < last
        {
            text.push(vm, vm.heap.bytes(separator))?;
        }
        vm.coarse_fit_large(text.len())?;
        index += 1;
        Ok(None)
    })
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
    let border = vm.heap.border(table);
    vm.give_number(border as f64)
}

pub(super) fn setn(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    vm.table(arguments, 1)?;
    Err(Raise::message("'setn' is obsolete"))
}

pub(super) fn maxn(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let mut largest = 0.0_f64;
    for (key, _) in vm.heap.pairs(table) {
        if let Value::Number(number) = key
            && number > largest
        {
            largest = number;
        }
    }
    vm.give_number(largest)
}

/// Sets an element as the C API does, so errors have no source location.
fn set(vm: &mut Vm, table: TableId, index: i64, value: Value) -> Result<(), Raise> {
    vm.charge(2 * cost::LOOKUP);
    vm.heap.assign(table, Value::Number(index as f64), value)
}

pub(super) fn insert(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let end = vm.heap.border(table).wrapping_add(1) as i64;
    let (at, value) = match arguments.count {
        2 => (end, vm.argument(arguments, 2)),
        3 => (vm.int(arguments, 2)?, vm.argument(arguments, 3)),
        _ => return Err(Raise::message("wrong number of arguments to 'insert'")),
    };
    let mut to = end.max(at);
    if at < INSERT_POSITION_MIN {
        return Err(Raise::Argument(2, "position out of bounds".into()));
    }
    vm.coarse_steps((to.abs_diff(at) / 2) as usize);
    vm.in_pieces(move |vm| {
        if to == at {
            set(vm, table, at, value)?;
            return Ok(Some(Next::Return));
        }
        let moved = vm.heap.get(table, Value::Number((to - 1) as f64));
        set(vm, table, to, moved)?;
        to -= 1;
        Ok(None)
    })
}

pub(super) fn remove(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    let end = vm.heap.border(table) as i64;
    let mut at = vm.int_or(arguments, 2, end)?;
    if !(1..=end).contains(&at) {
        return Ok(Next::Return);
    }
    let removed = vm.heap.get(table, Value::Number(at as f64));
    vm.coarse_steps(((end - at) / 2) as usize);
    vm.in_pieces(move |vm| {
        if at == end {
            set(vm, table, end, Value::Nil)?;
            return vm.give(removed).map(Some);
        }
        let moved = vm.heap.get(table, Value::Number((at + 1) as f64));
        set(vm, table, at, moved)?;
        at += 1;
        Ok(None)
    })
}

pub(super) fn sort(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let table = vm.table(arguments, 1)?;
    if !vm.argument(arguments, 2).is_nil() {
        vm.function_value(arguments, 2)?;
        return vm.delegate(Prelude::Sort, arguments);
    }
    let count = vm.heap.border(table);
    let elements = (1..=count.min(SORTED_AT_ONCE + 1)).map(|index| vm.heap.get_index(table, index));
    let mut elements: Vec<Value> = elements.collect();
    let is_number = |value: &Value| matches!(value, Value::Number(it) if !it.is_nan());
    let is_string = |value: &Value| matches!(value, Value::String(_));
    let is_plain = elements.iter().all(is_number) || elements.iter().all(is_string);
    let length = |value: &Value| match value {
        Value::String(text) => vm.heap.strings.length(*text),
        _ => 0,
    };
    let bytes: usize = elements.iter().map(length).sum();
    vm.charge(2 * cost::OBJECT + elements.len() as u64 * cost::ITEM);
    let is_long =
        count > SORTED_AT_ONCE || (bytes > SORTED_BYTES_MAX && !vm.heap.meter.is_coarse());
    if !is_plain || is_long || vm.heap.table(table).is_readonly {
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
    vm.coarse_steps(2 * count);
    let rounds = u64::from(count.max(1).ilog2());
    vm.charge(rounds * (count as u64 * cost::ITEM + cost::copying(bytes) / 4));
    for (at, value) in elements.into_iter().enumerate() {
        vm.heap.set_index(table, at + 1, value)?;
    }
    Ok(Next::Return)
}
