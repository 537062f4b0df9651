//! Compares the memory that a request really takes with its charge and with its limit.

use std::collections::BTreeSet;

use kv::{CommandFlags, CommandSpec, Frozen, Group};
use kv_testing::execution::{Execution, Mode, execute};
use kv_testing::fixture::Fixture;
use kv_testing::plan::Plan;
use kv_testing::requests::Request;

use crate::allocations::Meter;
use crate::support::spec_of;

/// The real bytes for each byte of a charge or a request. A buffer that doubles holds three at once.
const FACTOR: u64 = 3;

/// The same with a replica, whose changes pass through two more buffers.
const RECORDED_FACTOR: u64 = 8;

/// Any request may take this many bytes, for example for its journal.
const FREE_BYTES: u64 = 64 << 10;

/// A write may hold this many bytes for each argument, to undo the change of a key.
const ARGUMENT_BYTES: u64 = 128;

/// The size of a leaf in a tree, and less than the size of most of its elements.
const LEAF_BYTES: u64 = 2 << 10;
const ELEMENT_BYTES_MIN: u64 = 16;

/// The value of `command-bytes-max` that most large requests exceed.
const LOW_LIMIT: u64 = 4 << 10;

/// The least value of `command-steps-max`.
const STEPS_MIN: u64 = 1_000;

/// Returns a complaint for each request that takes too much memory.
pub(super) fn check(plan: &Plan) -> Vec<String> {
    let mut complaints = Vec::new();
    for (group, requests) in plan.requests() {
        let mut fixture = Fixture::new(group, plan);
        let memory = Meter::start();
        fixture.reset();
        let loading = check_loading(&mut fixture, &memory);
        // Otherwise every write of the group would get this complaint.
        let memory = loading.is_ok().then_some(&memory);
        complaints.extend(loading.err().map(|it| format!("{group:?} values: {it}")));
        // The engine has a heap of its own, which the tests of crate `script` measure.
        let requests = requests.iter().filter(|_| group != Group::Scripting);
        for (at, request) in requests.enumerate() {
            let spec = spec_of(&request.args());
            let checked = match spec.is_write() {
                true => check_write(&mut fixture, request, memory, at),
                false => check_read(&mut fixture, request, spec),
            };
            let checked = checked.and_then(|()| check_limit(&mut fixture, request));
            complaints.extend(checked.err().map(|it| format!("{request}{it}")));
        }
    }
    complaints
}

/// Returns a complaint for each write that passes `maxmemory`, and makes a feed store values.
pub(super) fn check_full(plan: &Plan) -> Vec<String> {
    let mut complaints = Vec::new();
    for (group, requests) in plan.requests() {
        let mut fixture = Fixture::new(group, plan);
        // The data is far beyond the limit, and the feeds are large. No request names this database.
        let world = &mut fixture.world;
        world.replica.database = 3;
        world.run("QUORATE FEED CREATE old MATCH ballast VALUES 1mb MAXAGE 3600");
        for offset in [900_000; 6].into_iter().chain([30_000_000]) {
            world.run(&format!("SETRANGE ballast {offset} x"));
        }
        for request in requests {
            fixture.reset_for(&request);
            fixture.add_feed();
            fixture.set("command-steps-max", "3000000 maxmemory 1mb");
            let before = size_of_key(&mut fixture, b"feed");
            execute(&mut fixture.world.replica, &request, Mode::Alone);
            let growth = size_of_key(&mut fixture, b"feed").saturating_sub(before);
            fixture.set("maxmemory", 0);
            if growth > LOW_LIMIT + allowed(&request, FACTOR, 0) - FREE_BYTES {
                complaints.push(format!("{request}adds {growth} bytes to a feed"));
            }
        }
    }
    complaints
}

/// Returns a complaint for each write that adds more to the count than a node with a lease foresees.
pub(super) fn check_foreseen(plan: &Plan) -> Vec<String> {
    let mut complaints = Vec::new();
    for (group, requests) in plan.requests() {
        let mut fixture = Fixture::new(group, plan);
        for request in requests {
            fixture.reset_for(&request);
            let (args, before) = (request.args(), fixture.store().data_bytes());
            let mut writes = fixture.store().pending_writes();
            let bound = writes.add(spec_of(&args), &args);
            let Some(bytes_max) = bound.map(|()| writes.growth_bytes_max()) else {
                continue;
            };
            execute(&mut fixture.world.replica, &request, Mode::Alone);
            let growth = fixture.store().data_bytes().saturating_sub(before);
            if growth > bytes_max {
                complaints.push(format!(
                    "{request}adds {growth} bytes, not at most {bytes_max}"
                ));
            }
        }
    }
    complaints
}

fn check_read(fixture: &mut Fixture, request: &Request, spec: &CommandSpec) -> Result<(), String> {
    fixture.reset_for(request);
    let (_, peak) = measure(fixture, request, Mode::Alone);
    let within = |charge| compare("alone", peak, charge, allowed(request, FACTOR, charge));
    if within(0).is_ok() || spec.flags.contains(CommandFlags::NOSCRIPT) {
        return within(0);
    }
    // A store shows only the bytes of writes, and a script is one.
    fixture.set("command-steps-max", 30_000_000);
    let charged = execute(&mut fixture.world.replica, request, Mode::InScript);
    match charged.stop {
        Some(_) => Ok(()),
        None => within(charged.bytes),
    }
}

/// Runs a write in a transaction, because only a write with a budget counts its bytes.
fn check_write(
    fixture: &mut Fixture,
    request: &Request,
    memory: Option<&Meter>,
    number: usize,
) -> Result<(), String> {
    fixture.reset_for(request);
    let (bytes, key_bytes) = (fixture.store().data_bytes(), size_of_keys(fixture, request));
    let (mut done, peak) = measure(fixture, request, Mode::InTransaction);
    if done.stop.is_some() {
        return Ok(());
    }
    // No charge may depend on sharing. So the change of an element copies a shared leaf for free.
    let removed_count = bytes.saturating_sub(fixture.store().data_bytes()) / ELEMENT_BYTES_MIN;
    let copied = key_bytes.min(LEAF_BYTES * (request.words.len() as u64 + removed_count));
    let bytes_max = copied + allowed(request, FACTOR, done.bytes);
    compare("alone", peak, done.bytes, bytes_max)?;
    if done.reply.starts_with(b"-") {
        return Ok(());
    }
    // A snapshot takes much longer than a request.
    let has_grown = fixture.store().data_bytes() > bytes + FREE_BYTES;
    if let Some(memory) = memory
        && (has_grown || number.is_multiple_of(8))
    {
        check_loading(fixture, memory)?;
    }
    // A replica must be told the elements that a write removes and returns.
    let returned = done.reply.len() as u64;
    let within = |how, peak, charge| {
        let bytes_max = copied + allowed(request, RECORDED_FACTOR, charge + returned);
        compare(how, peak, charge, bytes_max)
    };
    for (how, has_feed) in [("with a replica", false), ("with a feed", true)] {
        let peak;
        (done, peak) = measure_observed(fixture, request, has_feed, 3_000_000);
        if done.stop.is_some() {
            return Ok(());
        }
        within(how, peak, done.bytes)?;
    }
    if done.steps > STEPS_MIN && number.is_multiple_of(2) {
        let (_, peak) = measure_observed(fixture, request, true, done.steps - 1);
        within("undone", peak, done.bytes)?;
    }
    Ok(())
}

/// Checks that a low limit stops a request in time, and that it then has no effect.
fn check_limit(fixture: &mut Fixture, request: &Request) -> Result<(), String> {
    fixture.reset_for(request);
    let limit = LOW_LIMIT + size_of_keys(fixture, request);
    fixture.set("command-bytes-max", LOW_LIMIT);
    let (before, bytes) = (fixture.store().freeze(), fixture.store().data_bytes());
    let (limited, peak) = measure(fixture, request, Mode::Alone);
    let growth = fixture.store().data_bytes().saturating_sub(bytes);
    let blocks = |state: Frozen| Vec::from_iter(state.blocks().map(Result::unwrap));
    let is_undone = limited.stop.is_some() && spec_of(&request.args()).is_write();
    // A client that waits leaves its request in the state.
    let is_waiting = fixture.store().waiting_gateways().next().is_some();
    if growth > limit + u64::from(is_waiting) * (request.bytes() + LOW_LIMIT) {
        Err(format!("kept {growth} bytes, but its limit is {limit}"))
    } else if is_undone && blocks(fixture.store().freeze()) != blocks(before) {
        Err("was stopped, but has changed the state".into())
    } else {
        compare("at its limit", peak, limit, allowed(request, FACTOR, limit))
    }
}

/// Checks that a snapshot loads into about the memory that its store has. `memory` counts that store.
fn check_loading(fixture: &mut Fixture, memory: &Meter) -> Result<(), String> {
    while fixture.store().tidy() {}
    let (held, meter) = (memory.bytes(), Meter::start());
    let loaded = fixture.world.replica.reloaded();
    match meter.bytes() {
        _ if loaded.store.rolling_hash() != fixture.store().rolling_hash() => {
            Err("the snapshot has another state".into())
        }
        after if after > held + held / 4 + FREE_BYTES / 2 => {
            Err(format!("{held} bytes load as {after}"))
        }
        _ => Ok(()),
    }
}

/// Returns the real bytes that a request with this charge may take.
fn allowed(request: &Request, factor: u64, charge: u64) -> u64 {
    let own_bytes = request.bytes() + ARGUMENT_BYTES * request.words.len() as u64;
    factor * (charge + own_bytes) + FREE_BYTES
}

fn compare(how: &str, peak: u64, charge: u64, bytes_max: u64) -> Result<(), String> {
    match peak <= bytes_max {
        true => Ok(()),
        false => Err(format!("{how}: {peak} bytes for a charge of {charge}")),
    }
}

/// Measures a write while the store records it for a replica.
fn measure_observed(
    fixture: &mut Fixture,
    request: &Request,
    has_feed: bool,
    steps_max: u64,
) -> (Execution, u64) {
    fixture.reset_for(request);
    if has_feed {
        fixture.add_feed();
    }
    fixture.set("command-steps-max", steps_max);
    fixture.store().state_mut().changes.set_recording(true);
    let measured = measure(fixture, request, Mode::InTransaction);
    fixture.store().state_mut().changes.set_recording(false);
    measured
}

/// Executes a request. Returns the peak of its memory too, without its reply, which has its own limit.
fn measure(fixture: &mut Fixture, request: &Request, mode: Mode) -> (Execution, u64) {
    let meter = Meter::start();
    let execution = execute(&mut fixture.world.replica, request, mode);
    let reply_bytes = 2 * execution.reply.capacity() as u64;
    (execution, meter.peak_bytes().saturating_sub(reply_bytes))
}

/// Returns the size of the distinct keys that a request names.
fn size_of_keys(fixture: &mut Fixture, request: &Request) -> u64 {
    let args = request.args();
    let places = kv::command_keys(spec_of(&args), &args).unwrap_or_default();
    let names = BTreeSet::from_iter(places.into_iter().map(|at| args[at]));
    names.into_iter().map(|key| size_of_key(fixture, key)).sum()
}

fn size_of_key(fixture: &mut Fixture, key: &[u8]) -> u64 {
    let reply = fixture.world.replica.run_args(&[b"MEMORY", b"USAGE", key]);
    reply.trim_matches([':', '|']).parse().unwrap_or(0)
}
