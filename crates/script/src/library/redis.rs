//! The table `redis`, as in Redis 7.0.

mod replies;

pub(crate) use replies::write_reply;

use sha1::{Digest, Sha1};
use smallvec::SmallVec;

use super::Prelude;
use crate::Host;
use crate::heap::Table;
use crate::number;
use crate::value::Value;
use crate::vm::{Arguments, Next, Raise, Vm};

type Outcome = Result<Next, Raise>;

/// Reply bytes converted to Lua values per step.
const REPLY_BYTES_PER_STEP: usize = 8;

/// The version of Redis that scripts see.
pub(super) const VERSION: &str = "7.0.15";
pub(super) const VERSION_NUMBER: f64 = 0x0007_000f as f64;

pub(super) fn call(vm: &mut Vm, host: &mut dyn Host, arguments: Arguments) -> Outcome {
    let Some(value) = command(vm, host, arguments)? else {
        return vm.delegate(Prelude::Call, arguments);
    };
    match value {
        Value::Table(table) if !vm.heap.get(table, vm.names.error).is_nil() => {
            Err(Raise::Value(value, 0))
        }
        _ => vm.give(value),
    }
}

pub(super) fn protected_call(vm: &mut Vm, host: &mut dyn Host, arguments: Arguments) -> Outcome {
    match command(vm, host, arguments)? {
        Some(value) => vm.give(value),
        None => vm.delegate(Prelude::ProtectedCall, arguments),
    }
}

/// Executes a command and returns its reply, or `None` if the host postpones it. An error reply is a
/// table with a field `err`.
fn command(vm: &mut Vm, host: &mut dyn Host, arguments: Arguments) -> Result<Option<Value>, Raise> {
    if let Err(text) = convert_arguments(vm, arguments) {
        return Ok(Some(failure(vm, text)));
    }
    let mut reply = vm.take_buffer();
    let steps = {
        let texts = texts(vm, arguments);
        (!host.postpones(&texts)).then(|| match vm.is_unwinding {
            true => host.call(&texts, vm.protocol, &mut reply).map(Some),
            false => host.call_pausable(&texts, vm.protocol, &mut reply),
        })
    };
    let Some(steps) = steps else {
        vm.pause();
        return Ok(None);
    };
    let Some(steps) = steps.map_err(Raise::Stop)? else {
        return Err(vm.interrupt(reply));
    };
    vm.charge(steps as usize + reply.len() / REPLY_BYTES_PER_STEP);
    vm.check_memory(reply.len())?;
    let value = replies::read(vm, &reply);
    vm.keep_buffer(reply);
    Ok(Some(value))
}

/// Converts the numbers among the arguments of a command to strings, in place. Fails on other types.
fn convert_arguments(vm: &mut Vm, arguments: Arguments) -> Result<(), &'static str> {
    if arguments.count == 0 {
        return Err("Please specify at least one argument for this redis lib call");
    }
    for index in 1..=arguments.count {
        match vm.argument(arguments, index) {
            Value::String(_) => {}
            Value::Number(number) => {
                let text = number_argument(vm, number);
                vm.set_argument(arguments, index, text);
            }
            _ => return Err("Lua redis lib command arguments must be strings or integers"),
        }
    }
    Ok(())
}

/// The bytes of the arguments, after [`convert_arguments`].
fn texts(vm: &Vm, arguments: Arguments) -> SmallVec<[&[u8]; 8]> {
    let mut texts = SmallVec::new();
    for index in 1..=arguments.count {
        if let Value::String(text) = vm.argument(arguments, index) {
            texts.push(vm.heap.bytes(text));
        }
    }
    texts
}

/// Formats a number as a command argument: as an integer if possible, or else with enough digits to
/// round-trip.
fn number_argument(vm: &mut Vm, number: f64) -> Value {
    let integer = number as i64;
    if integer as f64 == number && number.abs() < 2_f64.powi(63) {
        return vm
            .heap
            .string(itoa::Buffer::new().format(integer).as_bytes());
    }
    let mut text = Vec::new();
    number::write_general(&mut text, number, 17, false);
    vm.heap.string(&text)
}

/// Builds an error in the form that `redis.pcall` returns.
fn failure(vm: &mut Vm, text: &str) -> Value {
    let table = vm.heap.new_table(Table::default());
    let text = vm.heap.string(format!("ERR {text}").as_bytes());
    vm.heap.set_field(table, "err", text);
    Value::Table(table)
}

fn fail(vm: &mut Vm, text: &str) -> Outcome {
    Err(Raise::Value(failure(vm, text), 0))
}

/// A table with one field, as `error_reply` and `status_reply` return it.
fn single_field(vm: &mut Vm, arguments: Arguments, field: &str) -> Outcome {
    let text = match vm.argument(arguments, 1) {
        Value::String(text) if arguments.count == 1 => vm.heap.bytes(text).to_vec(),
        _ => {
            let error = failure(vm, "wrong number or type of arguments");
            return vm.give(error);
        }
    };
    // An error is a C string, which ends at its first NUL.
    let end = text.iter().position(|byte| *byte == 0);
    let error = &text[..end.unwrap_or(text.len())];
    let text = match (field, error.strip_prefix(b"-").unwrap_or(error)) {
        // A single word is a message without a code.
        ("err", word) if !word.contains(&b' ') => [b"ERR ", word].concat(),
        ("err", error) => error.to_vec(),
        _ => text,
    };
    let table = vm.heap.new_table(Table::default());
    let text = vm.heap.string(&text);
    vm.charge_text(text);
    vm.heap.set_field(table, field, text);
    vm.give(Value::Table(table))
}

pub(super) fn error_reply(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    single_field(vm, arguments, "err")
}

pub(super) fn status_reply(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    single_field(vm, arguments, "ok")
}

pub(super) fn sha1hex(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    if arguments.count != 1 {
        return fail(vm, "wrong number of arguments");
    }
    let text = match vm.argument(arguments, 1) {
        Value::String(_) | Value::Number(_) => vm.text(arguments, 1)?,
        _ => vm.heap.intern(b""),
    };
    let digest = sha1_hex(vm.heap.bytes(text));
    vm.charge(vm.heap.strings.length(text) / 64);
    vm.give_text(digest.as_bytes())
}

/// Returns the SHA-1 of a text in hexadecimal. Scripts are named by it.
pub fn sha1_hex(text: &[u8]) -> String {
    let digest = Sha1::digest(text);
    let digits = digest.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits
        .map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]))
        .collect()
}

pub(super) fn log(vm: &mut Vm, host: &mut dyn Host, arguments: Arguments) -> Outcome {
    if arguments.count < 2 {
        return fail(vm, "redis.log() requires two arguments or more.");
    }
    let Some(level) = vm.to_number(vm.argument(arguments, 1)) else {
        return fail(vm, "First argument must be a number (log level).");
    };
    let level = level as i32;
    if !(0..=3).contains(&level) {
        return fail(vm, "Invalid debug level.");
    }
    let mut message = Vec::new();
    for index in 2..=arguments.count {
        if index > 2 {
            message.push(b' ');
        }
        vm.append_text(&mut message, vm.argument(arguments, index));
        vm.check_memory(message.len())?;
        vm.charge_text(vm.argument(arguments, index));
    }
    host.log(level as u8, &message);
    Ok(Next::Return)
}

pub(super) fn set_protocol(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    if arguments.count != 1 {
        return fail(vm, "redis.setresp() requires one argument.");
    }
    let protocol = vm.to_number(vm.argument(arguments, 1)).unwrap_or(0.0);
    let protocol @ (2 | 3) = protocol as u8 else {
        return fail(vm, "RESP version must be 2 or 3.");
    };
    vm.protocol = protocol;
    Ok(Next::Return)
}

pub(super) fn acl_check_cmd(vm: &mut Vm, host: &mut dyn Host, arguments: Arguments) -> Outcome {
    if let Err(text) = convert_arguments(vm, arguments) {
        return fail(vm, text);
    }
    let may_call = host.may_call(&texts(vm, arguments));
    match may_call {
        Some(may) => vm.give(Value::Boolean(may)),
        None => fail(vm, "Invalid command passed to redis.acl_check_cmd()"),
    }
}

/// Scripts are always replicated whole, so there is nothing to switch.
pub(super) fn replicate_commands(vm: &mut Vm, _: &mut dyn Host, _: Arguments) -> Outcome {
    vm.give(Value::Boolean(true))
}

pub(super) fn set_repl(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    if arguments.count != 1 {
        return fail(vm, "redis.set_repl() requires two arguments.");
    }
    let flags = vm.to_number(vm.argument(arguments, 1)).unwrap_or(0.0);
    match flags as i32 {
        0..=3 => Ok(Next::Return),
        _ => fail(
            vm,
            "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        ),
    }
}

/// There is no debugger to stop in.
pub(super) fn breakpoint(vm: &mut Vm, _: &mut dyn Host, _: Arguments) -> Outcome {
    vm.give(Value::Boolean(false))
}

pub(super) fn debug(_: &mut Vm, _: &mut dyn Host, _: Arguments) -> Outcome {
    Ok(Next::Return)
}

/// Raises the error for an unknown global variable.
pub(super) fn missing_global(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let name = match vm.argument(arguments, 2) {
        Value::String(_) | Value::Number(_) => vm.text(arguments, 2)?,
        other => vm.heap.intern(other.type_name().as_bytes()),
    };
    let name = String::from_utf8_lossy(vm.heap.bytes(name)).into_owned();
    let message = format!("Script attempted to access nonexistent global variable '{name}'");
    Err(Raise::message(message))
}
