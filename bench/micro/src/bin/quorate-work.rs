//! Searches for requests whose work is not charged, or that do much work without a pause.
//!
//! It times many requests of the matrix, and Valgrind counts the instructions of the slowest. So time
//! only guides the search. It is a program, so that it reuses the release build:
//!
//! ```text
//! cargo build --release -p quorate -p micro
//! [QUORATE_TEST_COMMANDS=sadd,json.set] target/release/quorate-work [SEED]
//! ```

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Instant;

use kv_testing::execution::{Mode, execute_with};
use kv_testing::fixture::Fixture;
use kv_testing::plan::Plan;
use kv_testing::requests::{Request, generate};
use kv_testing::steps;
use kv_testing::world::World;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The number of elements in a long value or request, under Valgrind and without it.
const COUNTED_SIZE: usize = 2_000;
const PAUSED_SIZE: usize = 20_000;

/// The rounds of the search, and the requests of each command that it keeps.
const ROUNDS: usize = 8;
const REQUESTS_EACH: usize = 4;

/// A step is meant to take about 200 instructions.
const LIMITS: steps::Limits = steps::Limits {
    per_step: 1_500,
    free: 50_000,
    per_compiled_byte: 600,
};

/// The mean steps of a turn of 1,000. A part of a loop overdraws it.
const TURN_STEPS_MAX: u64 = 20_000;

/// Commands that handle a whole value in one turn. That of FT.CREATE is a definition of at most 256 KiB.
const UNPAUSED: &[&str] = &[
    "debug|digest",
    "debug|digest-value",
    "ft.create",
    "pfselftest",
    "quorate|upload",
];

/// Returns a complaint for each request that takes many steps in a turn.
fn find_unpaused(plan: &Plan) -> Vec<String> {
    let (mut worlds, mut complaints) = (BTreeMap::new(), Vec::new());
    let specs = plan.commands.iter();
    for spec in specs.filter(|it| !UNPAUSED.contains(&&*it.full_name())) {
        let world = worlds.entry(spec.group);
        let world = world.or_insert_with(|| World::new(spec.group, PAUSED_SIZE));
        for request in generate(spec, world, plan.first_seed, REQUESTS_EACH) {
            world.reset();
            world.replica.steps_per_turn = 1_000;
            let mut turns = 0;
            let mut around = |turn: &mut dyn FnMut()| {
                turns += 1;
                turn();
            };
            let done = execute_with(&mut world.replica, &request, Mode::Alone, true, &mut around);
            // No command pauses within an element, and each turn passes over the arguments.
            let has_large_element = request.words.iter().any(|word| {
                word.len() > PAUSED_SIZE || word.ends_with(b"-large") || word.starts_with(b"text")
            });
            let steps_max = turns * (TURN_STEPS_MAX + 8 * request.words.len() as u64);
            if done.steps > steps_max && !has_large_element {
                complaints.push(format!("{} steps in {turns} turns: {request}", done.steps));
            }
        }
    }
    complaints
}

fn seconds(turn: &mut dyn FnMut()) -> f64 {
    let start = Instant::now();
    turn();
    start.elapsed().as_secs_f64()
}

/// Returns the engine's own costly scripts. Each runs until its steps are used up.
fn scripts() -> Vec<Request> {
    let scripts = include_str!("../../../../crates/script/tests/costly/scripts.txt");
    let scripts = scripts.split("\n--- ").skip(1);
    let request = |(name, source)| Request {
        words: ["EVAL", source, "0", "262144", name].map(Vec::from).into(),
    };
    let scripts = scripts.filter_map(|script| script.split_once('\n'));
    scripts.map(request).collect()
}

fn prepare_script(fixture: &mut Fixture, _: &Request) {
    fixture.reset();
    fixture.world.run("COPY set-numbers set");
    fixture.world.run("COPY text string");
    fixture.set("command-steps-max", 40_000);
    fixture.set("command-bytes-max", "256kb");
}

fn main() -> ExitCode {
    let argument = std::env::args().nth(1).unwrap_or("0".into());
    let mut plan = Plan::new(COUNTED_SIZE, ROUNDS);
    if steps::is_counted() {
        match argument.as_str() {
            "scripts" => steps::run_counted(&plan, prepare_script),
            _ => steps::run_counted(&plan, steps::prepare),
        }
        return ExitCode::SUCCESS;
    }
    plan.first_seed = argument.parse().expect("a seed");
    let mut complaints = find_unpaused(&plan);
    let slowest = steps::worst(&plan, &LIMITS, REQUESTS_EACH, seconds);
    complaints.extend(steps::check(&slowest, &LIMITS, &[]));
    if plan.commands.iter().any(|spec| spec.name == "eval") {
        complaints.extend(steps::check(&scripts(), &LIMITS, &["scripts"]));
    }
    for complaint in &complaints {
        println!("seed {argument}: {complaint}");
    }
    ExitCode::from(u8::from(!complaints.is_empty()))
}
