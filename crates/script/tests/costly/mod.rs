//! Every costly script of `scripts.txt` stops at its limits, with the same counts on every replica.
//!
//! These tests count work and never time it. Work that is not charged at all makes them hang.

mod allocator;
mod host;

use std::fmt::Write as _;

use host::Commands;
use script::{Engine, Outcome, Rules, Stop};

const BYTES_MAX: usize = 1 << 20;
const STEPS_MAX: u64 = 300_000;

/// The most steps of a call that cannot pause: about 100 ms, and its last item.
const CALL_STEPS_MAX: u64 = 3_300_000;

/// The memory that the engine may hold beside a run's: the unused part of each arena's last chunk.
const SLACK_BYTES: usize = 160 << 10;

/// Returns the name and the source of each script.
fn scripts() -> impl Iterator<Item = (&'static str, &'static str)> {
    let scripts = include_str!("scripts.txt").split("\n--- ").skip(1);
    scripts.map(|script| script.split_once('\n').expect("a name and a source"))
}

fn script(wanted: &str) -> &'static str {
    let found = scripts().find(|(name, _)| *name == wanted);
    found.expect("a script of that name").1
}

/// Starts a script whose sizes follow `scale`.
fn start(engine: &mut Engine, source: &str, scale: usize, bytes_max: usize) {
    let program = engine.compile(source.as_bytes()).expect("a program");
    let scale = scale.to_string();
    engine.start(&program, &[], &[scale.as_bytes()], 0, bytes_max);
}

/// Runs in turns of `turn` steps, as a replica does. Calls `paused` after each.
fn finish(
    engine: &mut Engine,
    host: &mut Commands,
    (turn, steps_max): (u64, u64),
    mut paused: impl FnMut(&Engine),
) -> Outcome {
    loop {
        let outcome = engine.run(host, steps_max.min(engine.steps() + turn));
        paused(engine);
        if outcome != Outcome::Paused || (engine.steps() >= steps_max && !host.has_paused()) {
            return outcome;
        }
    }
}

#[test]
fn every_script_stops_within_its_steps_and_bytes() {
    for (name, source) in scripts() {
        let mut engine = Engine::new();
        start(&mut engine, source, BYTES_MAX, BYTES_MAX);
        allocator::take_counts();
        let outcome = engine.run(&mut Commands::default(), STEPS_MAX);
        let (counts, steps) = (allocator::take_counts(), engine.steps());
        let is_stopped = matches!(outcome, Outcome::Paused | Outcome::Stopped(Stop::Memory));
        assert!(is_stopped, "{name}: {outcome:?}");
        assert!(steps <= STEPS_MAX + CALL_STEPS_MAX, "{name}: {steps} steps");
        assert!(engine.bytes() <= BYTES_MAX, "{name}: {}", engine.bytes());
        let peak = counts.peak_bytes as usize;
        assert!(peak <= BYTES_MAX + SLACK_BYTES, "{name}: {counts:?}");
        // Allocating is the work that a test can see.
        let is_charged = counts.allocations <= steps && counts.allocated_bytes <= 128 * steps;
        assert!(is_charged, "{name}: {counts:?} in {steps} steps");
        engine.release();
        let kept = counts.held_bytes + allocator::take_counts().held_bytes;
        assert!(
            kept <= 2 * SLACK_BYTES as isize,
            "{name}: {kept} bytes kept"
        );
    }
}

/// The counts decide where a run stops, so they are part of the log's format. `metered.txt` pins
/// them. With `QUORATE_REWRITE=1` the test rewrites it, which only an unreleased feature level allows.
#[test]
fn counts_depend_neither_on_earlier_runs_nor_on_pauses() {
    let (mut used, mut counts) = (Engine::new(), String::new());
    // These strings are permanent in one engine, and garbage in the other.
    let constants: String = (1..5_000).map(|at| format!("'key:{at}',")).collect();
    start(&mut used, &format!("return {{{constants}}}"), 0, BYTES_MAX);
    for (name, source) in scripts() {
        let run = |engine: &mut Engine, turn, pauses| {
            start(engine, source, BYTES_MAX / 8, BYTES_MAX / 2);
            let mut host = Commands::default();
            host.pauses = pauses;
            let outcome = finish(engine, &mut host, (turn, STEPS_MAX / 3), |_| {});
            (outcome, engine.steps(), engine.bytes())
        };
        let (outcome, steps, bytes) = run(&mut Engine::new(), STEPS_MAX, false);
        writeln!(counts, "{name} {outcome:?} {steps} {bytes}").expect("a string");
        assert_eq!(run(&mut used, 3, true), (outcome, steps, bytes), "{name}");
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/costly/metered.txt");
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(path, &counts).expect("a writable file");
    }
    let pinned = std::fs::read_to_string(path).expect("the pinned counts");
    let mut lines = counts.lines().zip(pinned.lines());
    assert_eq!(lines.find(|(ours, pinned)| ours != pinned), None);
    assert_eq!(counts.len(), pinned.len());
}

/// `coarse.txt` comes from release 9a34a21 and must never change. Each line has a script, its memory
/// limit, its outcome, its steps, and a checksum of the steps and source lines of all its pauses.
#[test]
fn the_coarse_rules_count_as_the_last_release_that_had_no_others() {
    let mut engine = Engine::new();
    engine.set_rules(Rules::Coarse);
    for line in include_str!("coarse.txt").lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let (name, bytes_max) = (words[0], words[1].parse().expect("a number"));
        start(&mut engine, script(name), 1 << 16, bytes_max);
        let mut checksum = 0_u32;
        let outcome = finish(
            &mut engine,
            &mut Commands::default(),
            (97, 20_000),
            |engine| {
                for part in [engine.steps() as u32, engine.line()] {
                    checksum = checksum.wrapping_mul(31).wrapping_add(part);
                }
            },
        );
        let steps = engine.steps();
        assert_eq!(
            format!("{name} {bytes_max} {outcome:?} {steps} {checksum}"),
            line
        );
    }
}

#[test]
fn long_calls_and_collections_pause() {
    const TURN: u64 = 1_000;
    let list = "local t = {} for i = 1, 30000 do t[i] = 'element ' .. i end";
    for work in [
        "pcall(string.find, ('a'):rep(200), '.-.-x')",
        "('a'):rep(1e5):find('^[abc]*$')",
        "('a b'):rep(1e4):gsub(' ', '%0%0')",
        "table.concat(t)",
        "table.insert(t, 1, 0) table.remove(t, 1)",
        "table.sort(t)",
        "cjson.decode(cjson.encode(t))",
        "cjson.decode(cjson.encode(('\\n'):rep(1e5)))",
        "xpcall(function() error(t) end, cjson.encode)",
        "cmsgpack.unpack(cmsgpack.pack(t))",
        "for i = 1, 30 do redis.call('rpush', 'list', unpack(t, 1, 1000)) end redis.call('lrange')",
        "local u = {} for i = 1, 30000 do u[t[i]] = i end",
        "for i = 1, 1e5 do local garbage = {} end",
    ] {
        let mut engine = Engine::new();
        let source = format!("{list}; {work}");
        start(&mut engine, &source, 0, 16 * BYTES_MAX);
        assert_eq!(
            engine.run(&mut Commands::default(), u64::MAX),
            Outcome::Done
        );
        let steps = engine.steps();
        start(&mut engine, &source, 0, 16 * BYTES_MAX);
        let (mut before, mut longest) = (0, 0);
        let outcome = finish(
            &mut engine,
            &mut Commands::default(),
            (TURN, u64::MAX),
            |engine| {
                longest = longest.max(engine.steps() - before);
                before = engine.steps();
            },
        );
        assert_eq!((outcome, engine.steps()), (Outcome::Done, steps), "{work}");
        // Creating one large string or table is the longest piece.
        assert!(longest < 30 * TURN, "{work}: {longest} steps");
    }
}
