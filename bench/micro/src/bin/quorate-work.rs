//! Finds commands whose work is not charged, or that do much work without a pause.
//!
//! It runs generated requests of every command under Valgrind, which counts their instructions.
//! Those of a debug build mean nothing, so it is a program that reuses the release build:
//!
//! ```text
//! cargo build --release -p quorate -p micro
//! target/release/quorate-work [SEED [COMMAND...]]
//! ```

#![allow(dead_code, reason = "it uses a part of the budget's tests")]

#[path = "../../../../crates/kv/tests/budget/execution.rs"]
mod execution;
#[path = "../../../../crates/kv/tests/budget/requests.rs"]
mod requests;
#[path = "../../../../crates/kv/tests/support/mod.rs"]
mod support;
#[path = "../../../../crates/kv/tests/budget/syntax.rs"]
mod syntax;
#[path = "../../../../crates/kv/tests/budget/world.rs"]
mod world;

use std::collections::BTreeMap;
use std::process::{Command, ExitCode, Stdio};

use kv::{CommandId, CommandSpec, Group};

use execution::{Mode, execute_with};
use requests::{Request, commands, generate};
use world::World;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The number of elements in a long value or request, under Valgrind and without it.
const COUNTED_SIZE: usize = 2_000;
const PAUSED_SIZE: usize = 20_000;

const REQUESTS_EACH: usize = 4;

/// A step is meant to take about 200 instructions.
const INSTRUCTIONS_PER_STEP_MAX: u64 = 1_500;

/// Any command may take this many, for example to copy a node that it shares.
const INSTRUCTIONS_FREE: u64 = 50_000;

/// No budget counts the compiling of EVAL's source, because a node may have done it before.
const COMPILE_INSTRUCTIONS: u64 = 400_000;
const COMPILE_INSTRUCTIONS_PER_BYTE: u64 = 600;

/// The mean steps of a turn of 1,000. A part of a loop overdraws it.
const TURN_STEPS_MAX: u64 = 20_000;

/// Commands that handle a whole value in one turn.
const UNPAUSED: &[&str] = &[
    "debug|digest",
    "debug|digest-value",
    "pfselftest",
    "quorate|upload",
];

/// The data of each group of commands.
struct Worlds(usize, BTreeMap<Group, World>);

impl Worlds {
    fn of(&mut self, spec: &CommandSpec) -> &mut World {
        let world = self.1.entry(spec.group);
        world.or_insert_with(|| World::new(spec.group, self.0))
    }
}

/// Returns a complaint for each request that takes many steps in a turn.
fn find_unpaused(specs: &[&CommandSpec], seed: u64) -> Vec<String> {
    let (mut worlds, mut complaints) = (Worlds(PAUSED_SIZE, BTreeMap::new()), Vec::new());
    for spec in specs
        .iter()
        .filter(|it| !UNPAUSED.contains(&&*it.full_name()))
    {
        let world = worlds.of(spec);
        for request in generate(spec, world, seed, REQUESTS_EACH) {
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

/// Returns a complaint for each request that takes many instructions in a step.
fn find_uncharged(specs: &[&CommandSpec], seed: u64) -> Vec<String> {
    // Finding the requests under Valgrind would take long.
    let mut worlds = Worlds(COUNTED_SIZE, BTreeMap::new());
    let requests = specs
        .iter()
        .flat_map(|spec| generate(spec, worlds.of(spec), seed, REQUESTS_EACH));
    let (lines, counts) = count(requests.map(|request| request.seed.to_string()).collect());
    assert!(
        counts.len() >= lines.lines().count() && counts[0] > 0,
        "Valgrind has counted nothing"
    );
    let (mut complaints, mut all_steps) = (Vec::new(), 0);
    for (line, &instructions) in lines.lines().zip(&counts) {
        let mut fields = line.splitn(3, ' ');
        let [steps, free] = [(); 2].map(|()| {
            fields
                .next()
                .and_then(|it| it.parse::<u64>().ok())
                .expect(line)
        });
        if instructions > free + steps * INSTRUCTIONS_PER_STEP_MAX {
            let request = fields.next().expect(line);
            complaints.push(format!(
                "{instructions} instructions in {steps} steps: {request}"
            ));
        }
        all_steps += steps;
    }
    let mean = counts.iter().sum::<u64>() / all_steps;
    println!(
        "{} requests, {mean} instructions in a step",
        lines.lines().count()
    );
    complaints
}

/// Runs this program under Valgrind. Returns its line for each request, and their instructions.
fn count(seeds: Vec<String>) -> (String, Vec<u64>) {
    let file = std::env::current_exe()
        .expect("this program")
        .with_extension("callgrind");
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet", "--combine-dumps=yes"])
        .args([
            "--toggle-collect=work::counted",
            "--dump-after=work::counted",
        ])
        .arg(format!("--callgrind-out-file={}", file.display()))
        .arg(std::env::current_exe().expect("this program"))
        .arg("--counted")
        .args(seeds)
        .stderr(Stdio::inherit())
        .output()
        .expect("install valgrind");
    assert!(output.status.success(), "the requests have failed");
    let counts = std::fs::read_to_string(file).expect("Valgrind's counts");
    let totals = counts
        .lines()
        .filter_map(|line| line.strip_prefix("totals: "));
    (
        String::from_utf8(output.stdout).expect("text"),
        totals
            .map(|total| total.parse().expect("a number"))
            .collect(),
    )
}

/// Valgrind counts within this function, and reports after it.
#[inline(never)]
fn counted(turn: &mut dyn FnMut()) {
    turn();
    std::hint::black_box(());
}

/// Runs a request in one turn. Prints its steps, its free instructions and `name`.
fn run(world: &mut World, request: &Request, name: &str) {
    let mut turns = 0;
    let mut around = |turn: &mut dyn FnMut()| {
        turns += 1;
        counted(turn);
    };
    let done = execute_with(&mut world.replica, request, Mode::Alone, true, &mut around);
    assert_eq!(turns, 1, "{name}");
    let free = match support::spec_of(&request.args()).group {
        Group::Scripting => COMPILE_INSTRUCTIONS + COMPILE_INSTRUCTIONS_PER_BYTE * request.bytes(),
        _ => INSTRUCTIONS_FREE,
    };
    println!("{} {free} {name}", done.steps);
}

fn run_requests(seeds: &[String]) {
    let mut worlds = Worlds(COUNTED_SIZE, BTreeMap::new());
    for (at, seed) in seeds.iter().enumerate() {
        if at % 200 == 0 {
            eprintln!("request {at} of {}", seeds.len());
        }
        let seed: u64 = seed.parse().expect("a seed");
        let spec = kv::by_id(CommandId(seed as u16)).expect("a command");
        let world = worlds.of(spec);
        world.reset();
        let request = Request::new(spec, world, seed);
        run(world, &request, &request.to_string());
    }
}

/// Runs the engine's own costly scripts, each until its steps are used up.
fn run_scripts() {
    let mut world = World::new(Group::Scripting, COUNTED_SIZE);
    let scripts =
        include_str!("../../../../crates/script/tests/costly/scripts.txt").split("\n--- ");
    for (name, source) in scripts.skip(1).filter_map(|script| script.split_once('\n')) {
        world.reset();
        world.run("COPY set-numbers set");
        world.run("COPY text string");
        world.run("QUORATE SET command-steps-max 40000 command-bytes-max 256kb");
        let words = ["EVAL", source, "0", "262144"].map(Vec::from).into();
        run(
            &mut world,
            &Request { seed: 0, words },
            &format!("the script {name}"),
        );
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (first, rest) = arguments
        .split_first()
        .map_or(("0", &[][..]), |(first, rest)| (first, rest));
    if first == "--counted" {
        run_requests(rest);
        run_scripts();
        return ExitCode::SUCCESS;
    }
    let is_wanted =
        |spec: &&CommandSpec| rest.is_empty() || rest.contains(&spec.full_name().into());
    let specs: Vec<&CommandSpec> = commands().filter(is_wanted).collect();
    let seed = first.parse().expect("a seed");
    let complaints = [find_unpaused(&specs, seed), find_uncharged(&specs, seed)].concat();
    complaints
        .iter()
        .for_each(|complaint| println!("{complaint}"));
    ExitCode::from(u8::from(!complaints.is_empty()))
}
