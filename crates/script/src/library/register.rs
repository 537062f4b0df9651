//! Function libraries: the globals that they see while loading, and `redis.register_function`.

use std::collections::BTreeSet;

use super::redis::{VERSION, VERSION_NUMBER};
use crate::flags::Flags;
use crate::value::{TableId, Value};
use crate::vm::{Arguments, Next, Raise, Stop, Vm};
use crate::{Function, Host, cost, number};

/// Bytes counted for a registered function, in addition to its texts.
const REGISTERED_BYTES: usize = 256;

/// The functions that a library has registered so far.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    pub(crate) all: Vec<Registered>,
    /// Their names in lower case, because calls ignore case.
    names: BTreeSet<Vec<u8>>,
}

/// A function that a library has registered.
#[derive(Debug)]
pub(crate) struct Registered {
    pub(crate) callback: Value,
    pub(crate) function: Function,
}

const LOG_LEVELS: [(&str, f64); 4] = [
    ("LOG_DEBUG", 0.0),
    ("LOG_VERBOSE", 1.0),
    ("LOG_NOTICE", 2.0),
    ("LOG_WARNING", 3.0),
];

/// Makes the globals that a library sees while it is loaded: a small table `redis` and nothing else.
pub(crate) fn globals(vm: &mut Vm, function: impl Fn(&str) -> Value) -> Result<TableId, Stop> {
    let metatable = vm.heap.new_table(0, 0)?;
    let redis = vm.heap.new_table(0, 0)?;
    let globals = vm.heap.new_table(0, 0)?;
    let version = vm.heap.string(VERSION.as_bytes())?;
    for (table, name, value) in [
        (metatable, "__index", function("missing_global")),
        (redis, "register_function", function("register_function")),
        (redis, "log", function("log")),
        (redis, "REDIS_VERSION", version),
        (redis, "REDIS_VERSION_NUM", Value::Number(VERSION_NUMBER)),
        (globals, "redis", Value::Table(redis)),
    ] {
        vm.heap.set_field(table, name, value)?;
    }
    for (name, level) in LOG_LEVELS {
        vm.heap.set_field(redis, name, Value::Number(level))?;
    }
    for table in [redis, globals] {
        vm.heap.table_mut(table)?.metatable = Some(metatable);
    }
    for table in [metatable, redis, globals] {
        vm.heap.table_mut(table)?.is_readonly = true;
    }
    Ok(globals)
}

/// `redis.register_function(name, callback)`, or with a table of named arguments.
pub(super) fn register_function(
    vm: &mut Vm,
    _: &mut dyn Host,
    arguments: Arguments,
) -> Result<Next, Raise> {
    let registered = match register(vm, arguments) {
        Ok(registered) => registered,
        Err(text) => return Err(Raise::Plain(text.into())),
    };
    let Function {
        name, description, ..
    } = &registered.function;
    let bytes = REGISTERED_BYTES + 2 * name.len() + description.as_ref().map_or(0, Vec::len);
    vm.charge(cost::scanning(bytes));
    if !vm.heap.meter.is_coarse() {
        vm.heap.meter.allocate(bytes)?;
    }
    if let Some(registry) = &mut vm.registered {
        if !registry.names.insert(name.to_ascii_lowercase()) {
            return Err(Raise::Plain(
                b"Function already exists in the library".into(),
            ));
        }
        registry.all.push(registered);
    }
    Ok(Next::Return)
}

fn register(vm: &Vm, arguments: Arguments) -> Result<Registered, &'static str> {
    if vm.registered.is_none() {
        return Err("redis.register_function can only be called on FUNCTION LOAD command");
    }
    let registered = match arguments.count {
        1 => named(vm, vm.argument(arguments, 1))?,
        2 => {
            let name = text(vm, vm.argument(arguments, 1))
                .ok_or("first argument to redis.register_function must be a string")?;
            let callback = callable(vm.argument(arguments, 2))
                .ok_or("second argument to redis.register_function must be a function")?;
            Registered {
                callback,
                function: Function::new(name),
            }
        }
        _ => return Err("wrong number of arguments to redis.register_function"),
    };
    let name = &registered.function.name;
    if !crate::is_function_name(name) {
        return Err(
            "Library names can only contain letters, numbers, or underscores(_) and must be at least \
             one character long",
        );
    }
    Ok(registered)
}

fn named(vm: &Vm, arguments: Value) -> Result<Registered, &'static str> {
    let Value::Table(table) = arguments else {
        return Err(
            "calling redis.register_function with a single argument is only applicable to Lua table \
             (representing named arguments).",
        );
    };
    let (mut name, mut callback) = (None, None);
    let mut function = Function::default();
    for (key, value) in vm.heap.pairs(table) {
        let field = text(vm, key)
            .ok_or("named argument key given to redis.register_function is not a string")?;
        match &field.to_ascii_lowercase()[..] {
            b"function_name" => {
                let given = text(vm, value).ok_or(
                    "function_name argument given to redis.register_function must be a string",
                )?;
                name = Some(given);
            }
            b"description" => {
                let given = text(vm, value).ok_or(
                    "description argument given to redis.register_function must be a string",
                )?;
                function.description = Some(given);
            }
            b"callback" => {
                let given = callable(value).ok_or(
                    "callback argument given to redis.register_function must be a function",
                )?;
                callback = Some(given);
            }
            b"flags" => {
                let Value::Table(names) = value else {
                    return Err(
                        "flags argument to redis.register_function must be a table representing \
                         function flags",
                    );
                };
                function.flags = flags(vm, names).ok_or("unknown flag given")?;
            }
            _ => return Err("unknown argument given to redis.register_function"),
        }
    }
    function.name = name.ok_or("redis.register_function must get a function name argument")?;
    let callback = callback.ok_or("redis.register_function must get a callback argument")?;
    Ok(Registered { callback, function })
}

/// Reads a list of flags; `None` if one is unknown.
fn flags(vm: &Vm, names: TableId) -> Option<Flags> {
    let mut flags = Flags::default();
    for index in 1.. {
        let name = vm.heap.get_index(names, index);
        if name.is_nil() {
            break;
        }
        let name = text(vm, name)?.to_ascii_lowercase();
        flags = flags.with(Flags::named(&name)?);
    }
    Some(flags)
}

/// Returns the bytes of a string. A number is converted.
fn text(vm: &Vm, value: Value) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    match value {
        Value::String(id) => text.extend_from_slice(vm.heap.bytes(id)),
        Value::Number(value) => number::write(&mut text, value),
        _ => return None,
    }
    vm.charge(2 * cost::OBJECT + cost::copying(text.len()));
    Some(text)
}

fn callable(value: Value) -> Option<Value> {
    matches!(value, Value::Function(_) | Value::Native(_)).then_some(value)
}
