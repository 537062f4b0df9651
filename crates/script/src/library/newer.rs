//! The names that Redis 8 and Valkey have added to the library of Redis 7.0.
//!
//! Old log entries must not see them, and their objects would shift the addresses of all later ones.
//! So an engine gets them only on request, after everything else that outlives a run.

use super::{NATIVES, PRELUDE, library_table};
use crate::Host;
use crate::value::{NativeId, TableId, Value};
use crate::vm::{Arguments, Next, Raise, Stop, Vm};

/// The time that `os.clock` counts for a step.
const SECONDS_PER_STEP: f64 = 30e-9;

/// The mark of a table that `cjson` encodes as an array even if it is empty.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ArrayMark {
    /// The metatable of decoded arrays.
    pub(super) metatable: TableId,
    /// The field that is true in the metatable of any marked table.
    pub(super) field: Value,
}

/// Adds the names. The caller must make the heap permanent afterwards.
pub(crate) fn install(vm: &mut Vm) -> Result<ArrayMark, Stop> {
    let (globals, redis) = (vm.globals, library_table(vm, "redis")?);
    let (os, json) = (library_table(vm, "os")?, library_table(vm, "cjson")?);
    let server_name = vm.heap.string(b"quorate")?;
    let setting = "decode_array_with_array_mt";
    for (table, name, value) in [
        (globals, "server", Value::Table(redis)),
        (redis, "SERVER_NAME", server_name),
        (os, "clock", native("clock")),
        (json, setting, native(setting)),
    ] {
        vm.heap.set_field(table, name, value)?;
    }
    let metatable = vm.heap.new_table(0, 0)?;
    let field = vm.heap.string(b"__is_cjson_array")?;
    vm.heap.set(metatable, field, Value::True)?;
    for table in [os, metatable] {
        vm.heap.table_mut(table)?.is_readonly = true;
    }
    Ok(ArrayMark { metatable, field })
}

/// Replaces the version of Redis that a script sees.
pub(crate) fn raise_version(vm: &mut Vm) -> Result<(), Stop> {
    let redis = library_table(vm, "redis")?;
    let version = vm.heap.string(b"8.8.0")?;
    vm.heap.set_field(redis, "REDIS_VERSION", version)?;
    let number = Value::Number(f64::from(0x0008_0800));
    vm.heap.set_field(redis, "REDIS_VERSION_NUM", number)
}

/// Lets a library say `server` for `redis` while it loads. No program can list those globals.
pub(crate) fn install_for_loading(vm: &mut Vm, globals: TableId) -> Result<(), Stop> {
    let redis = vm.heap.get_field(globals, "redis")?;
    vm.heap.set_field(globals, "server", redis)
}

/// `os.clock`: the time of the run's steps, because a real clock would differ between replicas.
pub(super) fn clock(vm: &mut Vm, _: &mut dyn Host, _: Arguments) -> Result<Next, Raise> {
    vm.give_number(vm.steps() as f64 * SECONDS_PER_STEP)
}

fn native(name: &str) -> Value {
    let place = NATIVES
        .iter()
        .position(|it| (it.table, it.name) == (PRELUDE, name));
    Value::Native(NativeId::new(place.expect("a native function") as u32))
}
