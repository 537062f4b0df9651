//! The table `cjson`: lua-cjson 2.1, whose text and errors scripts rely on.

mod decode;
mod encode;

pub(super) use decode::decode;
pub(super) use encode::encode;

use super::library_table;
use crate::Host;
use crate::value::Value;
use crate::vm::{Arguments, Next, Raise, Vm};

type Outcome = Result<Next, Raise>;

/// Settings that a script can change. They are reset before each run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JsonSettings {
    /// An array is too sparse if its length exceeds both `sparse_safe` and `sparse_ratio` times its
    /// element count. If true, such an array becomes an object instead of an error.
    sparse_convert: bool,
    sparse_ratio: i64,
    sparse_safe: i64,
    encode_depth: i64,
    decode_depth: i64,
    precision: i64,
    encode_invalid: Invalid,
    decode_invalid: bool,
    /// Decoded arrays get an [`ArrayMark`](super::newer::ArrayMark).
    marks_arrays: bool,
}

/// The treatment of numbers that JSON cannot represent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Invalid {
    Error,
    Write,
    Null,
}

impl Default for JsonSettings {
    fn default() -> Self {
        JsonSettings {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth: 1_000,
            decode_depth: 1_000,
            precision: 14,
            encode_invalid: Invalid::Error,
            decode_invalid: true,
            marks_arrays: false,
        }
    }
}

/// Sets a numeric setting if an argument is given, and returns its value.
fn integer_setting(
    vm: &mut Vm,
    arguments: Arguments,
    index: usize,
    (least, greatest): (i64, i64),
    setting: fn(&mut JsonSettings) -> &mut i64,
) -> Result<(), Raise> {
    if !vm.argument(arguments, index).is_nil() {
        let value = vm.integer(arguments, index)?;
        if !(least..=greatest).contains(&value) {
            let message = format!("expected integer between {least} and {greatest}");
            return Err(Raise::Argument(index, message));
        }
        *setting(&mut vm.json) = value;
    }
    let value = *setting(&mut vm.json);
    vm.results.push(Value::Number(value as f64));
    Ok(())
}

const INTEGERS: (i64, i64) = (0, i32::MAX as i64);

pub(super) fn encode_sparse_array(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    if let convert @ (Value::False | Value::True) = vm.argument(arguments, 1) {
        vm.json.sparse_convert = convert.is_truthy();
    }
    vm.results.push(Value::boolean(vm.json.sparse_convert));
    integer_setting(vm, arguments, 2, INTEGERS, |it| &mut it.sparse_ratio)?;
    integer_setting(vm, arguments, 3, INTEGERS, |it| &mut it.sparse_safe)?;
    Ok(Next::Return)
}

pub(super) fn encode_max_depth(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let range = (1, encode::DEPTH_MAX);
    integer_setting(vm, arguments, 1, range, |it| &mut it.encode_depth)?;
    Ok(Next::Return)
}

pub(super) fn decode_max_depth(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let range = (1, encode::DEPTH_MAX);
    integer_setting(vm, arguments, 1, range, |it| &mut it.decode_depth)?;
    Ok(Next::Return)
}

pub(super) fn encode_number_precision(
    vm: &mut Vm,
    _: &mut dyn Host,
    arguments: Arguments,
) -> Outcome {
    integer_setting(vm, arguments, 1, (1, 14), |it| &mut it.precision)?;
    Ok(Next::Return)
}

/// There is no buffer to keep.
pub(super) fn encode_keep_buffer(vm: &mut Vm, _: &mut dyn Host, _: Arguments) -> Outcome {
    vm.give(Value::True)
}

pub(super) fn encode_invalid_numbers(
    vm: &mut Vm,
    _: &mut dyn Host,
    arguments: Arguments,
) -> Outcome {
    match vm.argument(arguments, 1) {
        Value::Nil => {}
        Value::True => vm.json.encode_invalid = Invalid::Write,
        Value::False => vm.json.encode_invalid = Invalid::Error,
        _ => {
            let option = vm.text(arguments, 1)?;
            vm.json.encode_invalid = match vm.heap.bytes(option) {
                b"null" => Invalid::Null,
                b"on" => Invalid::Write,
                b"off" => Invalid::Error,
                _ => {
                    let option = vm.quoted(option)?;
                    return Err(Raise::Argument(1, format!("invalid option '{option}'")));
                }
            };
        }
    }
    match vm.json.encode_invalid {
        Invalid::Error => vm.give(Value::False),
        Invalid::Write => vm.give(Value::True),
        Invalid::Null => vm.give_text(b"null"),
    }
}

pub(super) fn decode_invalid_numbers(
    vm: &mut Vm,
    _: &mut dyn Host,
    arguments: Arguments,
) -> Outcome {
    if let may @ (Value::False | Value::True) = vm.argument(arguments, 1) {
        vm.json.decode_invalid = may.is_truthy();
    }
    vm.give(Value::boolean(vm.json.decode_invalid))
}

pub(super) fn decode_array_with_array_mt(
    vm: &mut Vm,
    _: &mut dyn Host,
    arguments: Arguments,
) -> Outcome {
    if let marks @ (Value::False | Value::True) = vm.argument(arguments, 1) {
        vm.json.marks_arrays = marks.is_truthy();
    }
    vm.give(Value::boolean(vm.json.marks_arrays))
}

/// Returns a copy of the `cjson` table that shares its settings.
pub(super) fn new(vm: &mut Vm, _: &mut dyn Host, _: Arguments) -> Outcome {
    let original = library_table(vm, "cjson")?;
    let copy = vm.heap.new_table(0, 0)?;
    let mut slot = 0;
    while let Some((key, value)) = vm.heap.next(original, &mut slot) {
        vm.heap.set(copy, key, value)?;
    }
    vm.give(Value::Table(copy))
}
