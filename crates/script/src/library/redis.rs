//! The table `redis`, as in Redis 8.8. Under the coarse rules it is that of Redis 7.0.

mod replies;

pub(crate) use replies::write_reply;

use data_encoding::HEXLOWER;
use sha1::{Digest, Sha1};
use smallvec::SmallVec;

use super::Prelude;
use crate::heap::Source;
use crate::value::Value;
use crate::vm::{Arguments, Next, Raise, Stop, Vm};
use crate::{Host, cost};

type Outcome = Result<Next, Raise>;

/// Reply bytes converted to Lua values per coarse step.
const REPLY_BYTES_PER_STEP: usize = 8;

/// A bound on the steps of one command, so that the meter cannot overflow.
const COMMAND_STEPS_MAX: u64 = 1 << 48;

/// The bytes that `sha1hex` reads in one piece.
const DIGESTED_BYTES: usize = 16 << 10;

/// The version of Redis that scripts in old log entries see. Libraries always see it, because each
/// must register the same functions whenever it is loaded again.
pub(super) const VERSION: &str = "7.0.15";
pub(super) const VERSION_NUMBER: f64 = 0x0007_000f as f64;

pub(super) fn call(vm: &mut Vm, host: &mut dyn Host, arguments: Arguments) -> Outcome {
    command(
        vm,
        host,
        arguments,
        Prelude::Call,
        |vm, reply| match reply {
            Value::Table(table) if !vm.heap.get(table, vm.names.error).is_nil() => {
                Err(Raise::Value(reply, 0))
            }
            _ => vm.give(reply),
        },
    )
}

pub(super) fn protected_call(vm: &mut Vm, host: &mut dyn Host, arguments: Arguments) -> Outcome {
    command(vm, host, arguments, Prelude::ProtectedCall, Vm::give)
}

/// Executes a command and passes its reply to `finish`. An error reply is a table with a field `err`.
/// If the host postpones the command, the function `retry` repeats it.
fn command(
    vm: &mut Vm,
    host: &mut dyn Host,
    arguments: Arguments,
    retry: Prelude,
    finish: fn(&mut Vm, Value) -> Outcome,
) -> Outcome {
    if let Some(error) = convert_arguments(vm, arguments)? {
        return finish(vm, error);
    }
    // The host may pause, which repeats this part. So it must charge nothing.
    if !vm.heap.meter.is_coarse() {
        host.limit_reply(vm.heap.meter.room());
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
        vm.pause_at(0);
        return vm.delegate(retry, arguments);
    };
    let Some(steps) = steps? else {
        return Err(vm.interrupt(reply));
    };
    vm.coarse_steps(steps as usize + reply.len() / REPLY_BYTES_PER_STEP);
    vm.coarse_fit(reply.len())?;
    vm.charge(
        steps.min(COMMAND_STEPS_MAX) * cost::STEP + cost::OBJECT + cost::copying(reply.len()),
    );
    vm.heap.meter.charge_each(arguments.count, cost::ARGUMENT);
    vm.heap.meter.hold(reply.len())?;
    let mut reader = replies::Reader::new(reply);
    vm.in_pieces(move |vm| match reader.advance(vm)? {
        Some(reply) => finish(vm, reply).map(Some),
        None => Ok(None),
    })
}

/// Converts the numbers among the arguments of a command to strings, in place. Returns an error
/// reply if an argument has another type.
#[inline(always)]
fn convert_arguments(vm: &mut Vm, arguments: Arguments) -> Result<Option<Value>, Raise> {
    if arguments.count == 0 {
        let text = "Please specify at least one argument for this redis lib call";
        return Ok(Some(failure(vm, text)?));
    }
    for index in 1..=arguments.count {
        match vm.argument(arguments, index) {
            Value::String(_) => {}
            Value::Number(number) => {
                let text = number_argument(vm, number)?;
                vm.set_argument(arguments, index, text);
            }
            _ => {
                let text = "Lua redis lib command arguments must be strings or integers";
                return Ok(Some(failure(vm, text)?));
            }
        }
    }
    Ok(None)
}

/// The bytes of the arguments, after [`convert_arguments`].
#[inline(always)]
fn texts(vm: &Vm, arguments: Arguments) -> SmallVec<&[u8], 8> {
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
fn number_argument(vm: &mut Vm, number: f64) -> Result<Value, Raise> {
    let (integer, is_coarse) = (number as i64, vm.heap.meter.is_coarse());
    let integer_bits = if is_coarse { 63 } else { 62 };
    if integer as f64 == number && number.abs() < (1_u64 << integer_bits) as f64 {
        vm.spend(cost::ITEM)?;
        return Ok(vm
            .heap
            .string(itoa::Buffer::new().format(integer).as_bytes())?);
    }
    if is_coarse {
        return vm.number_text(number, 17).map(Value::String);
    }
    vm.spend(cost::formatting(number, 17))?;
    Ok(vm.heap.string(resp::format_double(number).as_bytes())?)
}

/// Builds an error in the form that `redis.pcall` returns.
fn failure(vm: &mut Vm, text: &str) -> Result<Value, Stop> {
    let table = vm.heap.new_table(0, 0)?;
    let text = vm.heap.string(format!("ERR {text}").as_bytes())?;
    vm.heap.set_field(table, "err", text)?;
    Ok(Value::Table(table))
}

fn fail(vm: &mut Vm, text: &str) -> Outcome {
    Err(Raise::Value(failure(vm, text)?, 0))
}

/// A table with one field, as `error_reply` and `status_reply` return it.
fn single_field(vm: &mut Vm, arguments: Arguments, field: &str) -> Outcome {
    let (Value::String(text), 1) = (vm.argument(arguments, 1), arguments.count) else {
        let error = failure(vm, "wrong number or type of arguments")?;
        return vm.give(error);
    };
    let (mut line, mut text) = (vm.new_text(), vm.heap.bytes(text));
    if field == "err" {
        vm.charge(cost::copying(text.len()));
        // An error is a C string, which ends at its first NUL.
        text = &text[..memchr::memchr(0, text).unwrap_or(text.len())];
        text = text.strip_prefix(b"-").unwrap_or(text);
        // A single word is a message without a code.
        if memchr::memchr(b' ', text).is_none() {
            line.push(vm, b"ERR ")?;
        }
    }
    line.push(vm, text)?;
    let table = vm.heap.new_table(0, 0)?;
    let line = Value::String(vm.finish(line)?);
    vm.coarse_text(line);
    vm.heap.set_field(table, field, line)?;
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
        _ => vm.heap.intern(Source::Bytes(b""))?,
    };
    vm.coarse_steps(vm.heap.strings.length(text) / 64);
    let (mut hasher, mut at) = (Sha1::new(), 0);
    vm.in_pieces(move |vm| {
        let rest = &vm.heap.bytes(text)[at..];
        let part = &rest[..rest.len().min(DIGESTED_BYTES)];
        vm.charge(cost::digesting(part.len() + 128));
        hasher.update(part);
        at += part.len();
        if part.len() < rest.len() {
            return Ok(None);
        }
        let digest = HEXLOWER.encode(&hasher.finalize_reset());
        vm.give_text(digest.as_bytes()).map(Some)
    })
}

/// Returns the SHA-1 of a text in hexadecimal. Scripts are named by it.
pub fn sha1_hex(text: &[u8]) -> String {
    HEXLOWER.encode(&Sha1::digest(text))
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
        return match vm.heap.meter.is_coarse() {
            true => fail(vm, "Invalid debug level."),
            false => fail(vm, "Invalid log level."),
        };
    }
    vm.charge(cost::LOG);
    let mut message = vm.new_text();
    for index in 2..=arguments.count {
        if index > 2 {
            message.push(vm, b" ")?;
        }
        message.push_value(vm, vm.argument(arguments, index))?;
        vm.coarse_fit(message.len())?;
        vm.coarse_text(vm.argument(arguments, index));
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
    if let Some(error) = convert_arguments(vm, arguments)? {
        return Err(Raise::Value(error, 0));
    }
    let texts = texts(vm, arguments);
    // The host matches keys against the user's patterns.
    for text in &texts {
        vm.spend(cost::OBJECT + cost::scanning(text.len()))?;
    }
    let may_call = host.may_call(&texts);
    drop(texts);
    match may_call {
        Some(may) => vm.give(Value::boolean(may)),
        None => fail(vm, "Invalid command passed to redis.acl_check_cmd()"),
    }
}

/// Scripts are always replicated whole, so there is nothing to switch.
pub(super) fn replicate_commands(vm: &mut Vm, _: &mut dyn Host, _: Arguments) -> Outcome {
    vm.give(Value::True)
}

pub(super) fn set_repl(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    if arguments.count != 1 {
        return match vm.heap.meter.is_coarse() {
            true => fail(vm, "redis.set_repl() requires two arguments."),
            false => fail(vm, "redis.set_repl() requires one argument."),
        };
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
    vm.give(Value::False)
}

pub(super) fn debug(_: &mut Vm, _: &mut dyn Host, _: Arguments) -> Outcome {
    Ok(Next::Return)
}

/// Raises the error for an unknown global variable.
pub(super) fn missing_global(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let name = match vm.argument(arguments, 2) {
        Value::String(_) | Value::Number(_) => vm.text(arguments, 2)?,
        other => vm
            .heap
            .intern(Source::Bytes(other.type_name().as_bytes()))?,
    };
    let name = vm.quoted(name)?;
    let message = format!("Script attempted to access nonexistent global variable '{name}'");
    Err(Raise::message(message))
}
