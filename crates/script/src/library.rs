//! The standard library: the parts of Lua 5.1's library that Redis offers, and Redis's additions.
//!
//! # Limits
//! A function reads its arguments with the methods of this module, and builds strings in a
//! [`Text`]. Those and the heap charge for their work, and fail at the run's limits. Any other loop
//! calls [`Vm::spend`]. A function whose input can be large runs [`Vm::in_pieces`].

mod base;
mod bits;
mod coroutines;
mod format;
mod json;
mod math;
mod msgpack;
pub(crate) mod newer;
mod pattern;
pub(crate) mod redis;
mod register;
mod strings;
mod structs;
mod tables;

pub(crate) use json::JsonSettings;
pub(crate) use math::random_state;
pub(crate) use register::Registry;

use crate::value::{NativeId, StringId, TableId, Value};
use crate::vm::{Arguments, Exit, Next, Raise, Stop, Text, Vm};
use crate::{Host, Rules, compile, cost, number};

/// A library function written in Rust.
pub(crate) struct Native {
    /// The table that holds it: empty for the global one, [`PRELUDE`] for none.
    table: &'static str,
    name: &'static str,
    pub(crate) function: NativeFunction,
}

type NativeFunction = fn(&mut Vm, &mut dyn Host, Arguments) -> Result<Next, Raise>;

/// Marks functions that [`install`] puts into no table.
const PRELUDE: &str = "(prelude)";

const fn native(table: &'static str, name: &'static str, function: NativeFunction) -> Native {
    Native {
        table,
        name,
        function,
    }
}

/// All native functions, indexed by id.
pub(crate) static NATIVES: &[Native] = &[
    native("", "assert", base::assert),
    native("", "collectgarbage", base::collect_garbage),
    native("", "error", base::error),
    native("", "gcinfo", base::garbage_info),
    native("", "getmetatable", base::get_metatable),
    native("", "ipairs", base::index_pairs),
    native("", "load", base::load),
    native("", "loadstring", base::load_string),
    native("", "next", base::next),
    native("", "pairs", base::pairs),
    native("", "pcall", base::protected_call),
    native("", "rawequal", base::raw_equal),
    native("", "rawget", base::raw_get),
    native("", "rawset", base::raw_set),
    native("", "select", base::select),
    native("", "setmetatable", base::set_metatable),
    native("", "tonumber", base::to_number),
    native("", "tostring", base::to_string),
    native("", "type", base::type_name),
    native("", "unpack", base::unpack),
    native("", "xpcall", base::protected_call_with_handler),
    native("coroutine", "create", coroutines::create),
    native("coroutine", "resume", coroutines::resume),
    native("coroutine", "running", coroutines::running),
    native("coroutine", "status", coroutines::status),
    native("coroutine", "wrap", coroutines::wrap),
    native("coroutine", "yield", coroutines::yield_values),
    native("string", "byte", strings::byte),
    native("string", "char", strings::char),
    native("string", "dump", strings::dump),
    native("string", "find", strings::find),
    native("string", "format", format::format),
    native("string", "gfind", strings::gmatch),
    native("string", "gmatch", strings::gmatch),
    native("string", "gsub", strings::gsub),
    native("string", "len", strings::len),
    native("string", "lower", strings::lower),
    native("string", "match", strings::match_once),
    native("string", "rep", strings::rep),
    native("string", "reverse", strings::reverse),
    native("string", "sub", strings::sub),
    native("string", "upper", strings::upper),
    native("table", "concat", tables::concat),
    native("table", "foreach", tables::foreach),
    native("table", "foreachi", tables::foreachi),
    native("table", "getn", tables::getn),
    native("table", "insert", tables::insert),
    native("table", "maxn", tables::maxn),
    native("table", "remove", tables::remove),
    native("table", "setn", tables::setn),
    native("table", "sort", tables::sort),
    native("math", "abs", math::abs),
    native("math", "acos", math::acos),
    native("math", "asin", math::asin),
    native("math", "atan", math::atan),
    native("math", "atan2", math::atan2),
    native("math", "ceil", math::ceil),
    native("math", "cos", math::cos),
    native("math", "cosh", math::cosh),
    native("math", "deg", math::deg),
    native("math", "exp", math::exp),
    native("math", "floor", math::floor),
    native("math", "fmod", math::fmod),
    native("math", "frexp", math::frexp),
    native("math", "ldexp", math::ldexp),
    native("math", "log", math::log),
    native("math", "log10", math::log10),
    native("math", "max", math::max),
    native("math", "min", math::min),
    native("math", "mod", math::fmod),
    native("math", "modf", math::modf),
    native("math", "pow", math::pow),
    native("math", "rad", math::rad),
    native("math", "random", math::random),
    native("math", "randomseed", math::random_seed),
    native("math", "sin", math::sin),
    native("math", "sinh", math::sinh),
    native("math", "sqrt", math::sqrt),
    native("math", "tan", math::tan),
    native("math", "tanh", math::tanh),
    native("bit", "arshift", bits::arshift),
    native("bit", "band", bits::band),
    native("bit", "bnot", bits::bnot),
    native("bit", "bor", bits::bor),
    native("bit", "bswap", bits::bswap),
    native("bit", "bxor", bits::bxor),
    native("bit", "lshift", bits::lshift),
    native("bit", "rol", bits::rol),
    native("bit", "ror", bits::ror),
    native("bit", "rshift", bits::rshift),
    native("bit", "tobit", bits::tobit),
    native("bit", "tohex", bits::tohex),
    native("cjson", "decode", json::decode),
    native(
        "cjson",
        "decode_invalid_numbers",
        json::decode_invalid_numbers,
    ),
    native("cjson", "decode_max_depth", json::decode_max_depth),
    native("cjson", "encode", json::encode),
    native(
        "cjson",
        "encode_invalid_numbers",
        json::encode_invalid_numbers,
    ),
    native("cjson", "encode_keep_buffer", json::encode_keep_buffer),
    native("cjson", "encode_max_depth", json::encode_max_depth),
    native(
        "cjson",
        "encode_number_precision",
        json::encode_number_precision,
    ),
    native("cjson", "encode_sparse_array", json::encode_sparse_array),
    native("cjson", "new", json::new),
    native("cmsgpack", "pack", msgpack::pack),
    native("cmsgpack", "unpack", msgpack::unpack),
    native("cmsgpack", "unpack_limit", msgpack::unpack_limit),
    native("cmsgpack", "unpack_one", msgpack::unpack_one),
    native("struct", "pack", structs::pack),
    native("struct", "size", structs::size),
    native("struct", "unpack", structs::unpack),
    native("redis", "acl_check_cmd", redis::acl_check_cmd),
    native("redis", "breakpoint", redis::breakpoint),
    native("redis", "call", redis::call),
    native("redis", "debug", redis::debug),
    native("redis", "error_reply", redis::error_reply),
    native("redis", "log", redis::log),
    native("redis", "pcall", redis::protected_call),
    native("redis", "replicate_commands", redis::replicate_commands),
    native("redis", "set_repl", redis::set_repl),
    native("redis", "setresp", redis::set_protocol),
    native("redis", "sha1hex", redis::sha1hex),
    native("redis", "status_reply", redis::status_reply),
    native(PRELUDE, "next_index", base::next_index),
    native(PRELUDE, "search", strings::search),
    native(PRELUDE, "resume_wrapped", coroutines::resume_wrapped),
    native(PRELUDE, "missing_global", redis::missing_global),
    native(PRELUDE, "register_function", register::register_function),
    native(PRELUDE, "clock", newer::clock),
    native(
        PRELUDE,
        "decode_array_with_array_mt",
        json::decode_array_with_array_mt,
    ),
];

/// Functions of the library that are written in Lua, in the order in which the prelude returns them.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Prelude {
    Sort,
    Foreach,
    Foreachi,
    Gmatch,
    Gsub,
    Load,
    Wrap,
    Call,
    ProtectedCall,
}

/// Creates the library's tables. Returns the prelude's private functions with their names.
pub(crate) fn install(vm: &mut Vm) -> Result<Vec<(&'static str, Value)>, Stop> {
    let mut inner = Vec::new();
    for (at, native) in NATIVES.iter().enumerate() {
        let function = Value::Native(NativeId::new(at as u32));
        match native.table {
            PRELUDE => inner.push((native.name, function)),
            "" => vm.heap.set_field(vm.globals, native.name, function)?,
            name => {
                let table = library_table(vm, name)?;
                vm.heap.set_field(table, native.name, function)?;
            }
        }
    }
    vm.next_pair = vm.heap.get_field(vm.globals, "next")?;
    constants(vm)?;
    Ok(inner)
}

/// Runs the prelude, the part of the library that is written in Lua, with its private functions.
pub(crate) fn install_prelude(vm: &mut Vm, inner: &[(&'static str, Value)]) -> Result<(), Stop> {
    let function = |wanted: &str| find(inner, wanted);
    vm.next_index = function("next_index");
    let source = include_bytes!("prelude.lua");
    let prototype = compile::compile(source, "", Rules::Metered).expect("the prelude compiles");
    let code = vm.load(&prototype)?;
    let main = vm.main_function(code)?;
    vm.start(Ok((main, [function("search"), function("resume_wrapped")])));
    let exit = vm.run(&mut NoHost, u64::MAX);
    assert!(matches!(exit, Exit::Done), "the prelude runs: {exit:?}");
    vm.prelude = std::mem::take(&mut vm.results);
    protect(vm, function("missing_global"))
}

/// Installs the library without the functions that only EVAL offers. Returns the globals that a
/// function library sees while it loads.
pub(crate) fn install_for_functions(vm: &mut Vm) -> Result<TableId, Stop> {
    let inner = install(vm)?;
    let redis = library_table(vm, "redis")?;
    for name in ["breakpoint", "debug", "replicate_commands"] {
        vm.heap.set_field(redis, name, Value::Nil)?;
    }
    install_prelude(vm, &inner)?;
    let log = vm.heap.get_field(redis, "log")?;
    register::globals(vm, |wanted| match wanted {
        "log" => log,
        _ => find(&inner, wanted),
    })
}

/// Looks up a private function of the library.
fn find(inner: &[(&'static str, Value)], wanted: &str) -> Value {
    let found = inner.iter().find(|(name, _)| *name == wanted);
    found.map_or(Value::Nil, |(_, function)| *function)
}

/// A host without commands, used while the prelude or a function library loads.
pub(crate) struct NoHost;

impl Host for NoHost {
    fn call(&mut self, _: &[&[u8]], _: u8, _: &mut Vec<u8>) -> Result<u64, Stop> {
        Ok(0)
    }

    fn may_call(&mut self, _: &[&[u8]]) -> Option<bool> {
        None
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

fn library_table(vm: &mut Vm, name: &str) -> Result<TableId, Stop> {
    if let Value::Table(table) = vm.heap.get_field(vm.globals, name)? {
        return Ok(table);
    }
    // Use the same capacity as PUC Lua, because the order of `pairs` depends on it.
    let functions = NATIVES.iter().filter(|native| native.table == name);
    let room = match name {
        "redis" => 0,
        _ => functions.count(),
    };
    let table = vm.heap.new_table(0, room)?;
    vm.heap.set_field(vm.globals, name, Value::Table(table))?;
    Ok(table)
}

fn constants(vm: &mut Vm) -> Result<(), Stop> {
    let globals = vm.globals;
    vm.heap.set_field(globals, "_G", Value::Table(globals))?;
    let version = vm.heap.string(b"Lua 5.1")?;
    vm.heap.set_field(globals, "_VERSION", version)?;
    let numbers = [
        ("math", "pi", std::f64::consts::PI),
        ("math", "huge", f64::INFINITY),
        ("redis", "LOG_DEBUG", 0.0),
        ("redis", "LOG_VERBOSE", 1.0),
        ("redis", "LOG_NOTICE", 2.0),
        ("redis", "LOG_WARNING", 3.0),
        ("redis", "REPL_NONE", 0.0),
        ("redis", "REPL_AOF", 1.0),
        ("redis", "REPL_SLAVE", 2.0),
        ("redis", "REPL_REPLICA", 2.0),
        ("redis", "REPL_ALL", 3.0),
        ("redis", "REDIS_VERSION_NUM", redis::VERSION_NUMBER),
    ];
    for (table, name, number) in numbers {
        let table = library_table(vm, table)?;
        vm.heap.set_field(table, name, Value::Number(number))?;
    }
    let texts = [
        ("redis", "REDIS_VERSION", redis::VERSION),
        ("cjson", "_NAME", "cjson"),
        ("cjson", "_VERSION", "2.1.0"),
        ("cmsgpack", "_NAME", "cmsgpack"),
        ("cmsgpack", "_VERSION", "lua-cmsgpack 0.4.0"),
        (
            "cmsgpack",
            "_DESCRIPTION",
            "MessagePack C implementation for Lua",
        ),
        ("cmsgpack", "_COPYRIGHT", ""),
    ];
    for (table, name, text) in texts {
        let table = library_table(vm, table)?;
        let text = vm.heap.string(text.as_bytes())?;
        vm.heap.set_field(table, name, text)?;
    }
    let json = library_table(vm, "cjson")?;
    vm.heap.set_field(json, "null", Value::Null)?;
    // Methods of strings: `text:upper()`.
    let strings = library_table(vm, "string")?;
    let metatable = vm.heap.new_table(0, 0)?;
    vm.heap
        .set_field(metatable, "__index", Value::Table(strings))?;
    vm.string_metatable = Some(metatable);
    Ok(())
}

/// Protects the library's tables, and makes unknown globals an error.
fn protect(vm: &mut Vm, missing_global: Value) -> Result<(), Stop> {
    let metatable = vm.heap.new_table(0, 0)?;
    vm.heap.set_field(metatable, "__index", missing_global)?;
    let globals = vm.globals;
    vm.heap.table_mut(globals)?.metatable = Some(metatable);
    let mut tables = vec![globals, metatable];
    tables.extend(vm.string_metatable);
    for native in NATIVES
        .iter()
        .filter(|native| !matches!(native.table, "" | PRELUDE))
    {
        tables.push(library_table(vm, native.table)?);
    }
    for table in tables {
        vm.heap.table_mut(table)?.is_readonly = true;
    }
    Ok(())
}

/// Access to the arguments of library functions, counted from 1.
impl Vm {
    #[inline]
    pub(crate) fn has(&self, arguments: Arguments, index: usize) -> bool {
        index <= arguments.count
    }

    /// Returns a required argument, which may be nil.
    #[inline]
    pub(crate) fn any(&self, arguments: Arguments, index: usize) -> Result<Value, Raise> {
        match self.has(arguments, index) {
            true => Ok(self.argument(arguments, index)),
            false => Err(Raise::Argument(index, "value expected".into())),
        }
    }

    #[cold]
    fn wrong_type(&self, arguments: Arguments, index: usize, expected: &str) -> Raise {
        let found = match self.has(arguments, index) {
            true => self.argument(arguments, index).type_name(),
            false => "no value",
        };
        Raise::Argument(index, format!("{expected} expected, got {found}"))
    }

    #[inline(always)]
    pub(crate) fn number(&self, arguments: Arguments, index: usize) -> Result<f64, Raise> {
        match self.argument(arguments, index) {
            Value::Number(number) => Ok(number),
            _ => self.converted_number(arguments, index),
        }
    }

    fn converted_number(&self, arguments: Arguments, index: usize) -> Result<f64, Raise> {
        self.spend(0)?;
        let number = self.to_number(self.argument(arguments, index));
        number.ok_or_else(|| self.wrong_type(arguments, index, "number"))
    }

    #[inline]
    pub(crate) fn integer(&self, arguments: Arguments, index: usize) -> Result<i64, Raise> {
        self.number(arguments, index).map(number::to_integer)
    }

    /// Returns an integer argument, truncated to 32 bits like a C `int`.
    #[inline]
    pub(crate) fn int(&self, arguments: Arguments, index: usize) -> Result<i64, Raise> {
        self.integer(arguments, index)
            .map(|integer| i64::from(integer as i32))
    }

    /// Returns an `int`, or `default` if the argument is absent or nil.
    #[inline]
    pub(crate) fn int_or(
        &self,
        arguments: Arguments,
        index: usize,
        default: i64,
    ) -> Result<i64, Raise> {
        match self.argument(arguments, index) {
            Value::Nil => Ok(default),
            _ => self.int(arguments, index),
        }
    }

    /// Returns an integer, or `default` if the argument is absent or nil.
    #[inline]
    pub(crate) fn integer_or(
        &self,
        arguments: Arguments,
        index: usize,
        default: i64,
    ) -> Result<i64, Raise> {
        match self.argument(arguments, index) {
            Value::Nil => Ok(default),
            _ => self.integer(arguments, index),
        }
    }

    /// Returns a string argument. A number is converted.
    #[inline]
    pub(crate) fn text(&mut self, arguments: Arguments, index: usize) -> Result<StringId, Raise> {
        match self.argument(arguments, index) {
            Value::String(text) => Ok(text),
            Value::Number(number) => self.number_text(number, number::DIGITS),
            _ => Err(self.wrong_type(arguments, index, "string")),
        }
    }

    /// Returns a string for an error message, with invalid UTF-8 replaced.
    pub(crate) fn quoted(&self, text: StringId) -> Result<String, Raise> {
        // Replacing can triple the text, and each layer of the message copies it.
        let text = self.heap.bytes(text);
        self.heap.meter.fit(16 * text.len())?;
        self.charge(4 * cost::digesting(text.len()));
        Ok(String::from_utf8_lossy(text).into_owned())
    }

    #[inline]
    pub(crate) fn table(&self, arguments: Arguments, index: usize) -> Result<TableId, Raise> {
        match self.argument(arguments, index) {
            Value::Table(table) => Ok(table),
            _ => Err(self.wrong_type(arguments, index, "table")),
        }
    }

    pub(crate) fn function_value(
        &self,
        arguments: Arguments,
        index: usize,
    ) -> Result<Value, Raise> {
        match self.argument(arguments, index) {
            function @ (Value::Function(_) | Value::Native(_)) => Ok(function),
            _ => Err(self.wrong_type(arguments, index, "function")),
        }
    }

    /// Returns one value.
    #[inline]
    pub(crate) fn give(&mut self, value: Value) -> Result<Next, Raise> {
        self.results.push(value);
        Ok(Next::Return)
    }

    #[inline]
    pub(crate) fn give_number(&mut self, number: f64) -> Result<Next, Raise> {
        self.give(Value::Number(number))
    }

    pub(crate) fn give_text(&mut self, text: &[u8]) -> Result<Next, Raise> {
        self.coarse_result(text.len())?;
        let text = self.heap.string(text)?;
        self.give(text)
    }

    /// Returns a text that the function has built.
    pub(crate) fn give_built(&mut self, text: Text) -> Result<Next, Raise> {
        self.coarse_result(text.len())?;
        let text = self.finish(text)?;
        self.give(Value::String(text))
    }

    /// Calls a function of the prelude with the same arguments, in place of this one.
    pub(crate) fn delegate(
        &mut self,
        prelude: Prelude,
        arguments: Arguments,
    ) -> Result<Next, Raise> {
        let function = self.prelude[prelude as usize];
        self.results.push(function);
        for index in 1..=arguments.count {
            let value = self.argument(arguments, index);
            self.results.push(value);
        }
        Ok(Next::Call)
    }
}
