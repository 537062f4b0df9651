//! Compares the memory that a request really takes with its charge and with its limit.

use kv::{CommandFlags, CommandSpec, Frozen, Group};

use super::execution::{Execution, Mode, execute};
use super::fixture::Fixture;
use super::plan::Plan;
use super::requests::Request;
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

/// The size of a leaf in a tree.
const LEAF_BYTES: u64 = 2 << 10;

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

fn check_read(fixture: &mut Fixture, request: &Request, spec: &CommandSpec) -> Result<(), String> {
    fixture.reset_for(request);
    let (_, peak) = measure(fixture, request, Mode::Alone);
    let within = |charge| compare("alone", peak, FACTOR, charge, request);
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
    let line_count = done.reply.iter().filter(|&&byte| byte == b'\n').count();
    let word_count = request.words.len() as u64;
    let copied = key_bytes.min(LEAF_BYTES * (word_count + line_count as u64 / 2));
    let free = copied + FACTOR * ARGUMENT_BYTES * word_count;
    compare(
        "alone",
        peak.saturating_sub(free),
        FACTOR,
        done.bytes,
        request,
    )?;
    if done.reply.starts_with(b"-") {
        return Ok(());
    }
    // A snapshot takes much longer than a request.
    let has_grown = fixture.store().data_bytes() > bytes + FREE_BYTES;
    if let Some(memory) = memory.filter(|_| has_grown || number.is_multiple_of(8)) {
        check_loading(fixture, memory)?;
    }
    // A replica must be told the elements that a write removes and returns.
    let free = free + RECORDED_FACTOR * done.reply.len() as u64;
    let within = |how, peak: u64, charge| {
        compare(
            how,
            peak.saturating_sub(free),
            RECORDED_FACTOR,
            charge,
            request,
        )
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
    let allowed = LOW_LIMIT + size_of_keys(fixture, request);
    fixture.set("command-bytes-max", LOW_LIMIT);
    let (before, bytes) = (fixture.store().freeze(), fixture.store().data_bytes());
    let (limited, peak) = measure(fixture, request, Mode::Alone);
    let growth = fixture.store().data_bytes().saturating_sub(bytes);
    let blocks = |state: Frozen| Vec::from_iter(state.blocks());
    let is_undone = limited.stop.is_some() && spec_of(&request.args()).is_write();
    if growth > allowed {
        Err(format!("kept {growth} bytes, but its limit is {allowed}"))
    } else if is_undone && blocks(fixture.store().freeze()) != blocks(before) {
        Err("was stopped, but has changed the state".into())
    } else {
        let free = ARGUMENT_BYTES * request.words.len() as u64;
        compare(
            "at its limit",
            peak.saturating_sub(free),
            FACTOR,
            allowed,
            request,
        )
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

fn compare(
    how: &str,
    peak: u64,
    factor: u64,
    charge: u64,
    request: &Request,
) -> Result<(), String> {
    match peak <= factor * (charge + request.bytes()) + FREE_BYTES {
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
    fixture.store().record_changes(true);
    let measured = measure(fixture, request, Mode::InTransaction);
    fixture.store().record_changes(false);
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
    let names = std::collections::BTreeSet::from_iter(places.into_iter().map(|at| args[at]));
    let size = |name| {
        let reply = fixture.world.replica.run_args(&[b"MEMORY", b"USAGE", name]);
        reply.trim_matches([':', '|']).parse().unwrap_or(0)
    };
    names.into_iter().map(size).sum()
}
