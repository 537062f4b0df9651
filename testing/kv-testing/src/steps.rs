//! Compares the instructions of requests with their steps.
//!
//! The program starts itself again under Valgrind, whose counts do not depend on the machine's load.
//! That process gets the finished requests, because generating them there would take long.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::process::{Command, Stdio};

use kv::Group;

use crate::execution::{Mode, execute_with};
use crate::fixture::Fixture;
use crate::plan::{Plan, group_of};
use crate::requests::Request;
use crate::support::{commands_in, spec_of};

/// Marks the process under Valgrind.
const COUNTED: &str = "QUORATE_TEST_IS_COUNTED";

/// Precedes the steps of a request in the output of that process.
const STEPS: &str = "steps: ";

/// The instructions that a request may take.
pub struct Limits {
    pub per_step: u64,
    /// Any request may take this many, for example to copy a node that it shares.
    pub free: u64,
    /// No budget counts the compiling of EVAL's source, because a node may have done it before.
    pub per_compiled_byte: u64,
}

/// Returns the `count` requests of each command that cost the most for their steps.
///
/// `cost` must call its argument, and return a measure of that call's work.
pub fn worst(
    plan: &Plan,
    limits: &Limits,
    count: usize,
    cost: impl Fn(&mut dyn FnMut()) -> f64,
) -> Vec<Request> {
    let mut worst = Vec::new();
    for (group, requests) in plan.requests() {
        let (mut fixture, mut rated) = (Fixture::new(group, plan), BTreeMap::<_, Vec<_>>::new());
        for request in requests {
            let mut work = 0.0;
            prepare(&mut fixture, &request);
            let steps = run(&mut fixture, &request, &mut |turn| work = cost(turn));
            let share = work / limits.allowed(&request, steps) as f64;
            // FLUSHALL comes last, because creating the templates again is slow under Valgrind.
            let name = spec_of(&request.args()).full_name();
            let of_command = rated.entry((name == "flushall", name)).or_default();
            of_command.push((share, request));
        }
        for mut rated in rated.into_values() {
            rated.sort_by(|left, right| right.0.total_cmp(&left.0));
            worst.extend(rated.into_iter().take(count).map(|it| it.1));
        }
    }
    worst
}

/// Returns a complaint for each request that takes too many instructions.
///
/// With `arguments`, this program must call [`run_counted`] if [`is_counted`] returns true.
pub fn check(requests: &[Request], limits: &Limits, arguments: &[&str]) -> Vec<String> {
    let (steps, instructions) = count(requests, arguments);
    assert!(
        steps.len() == requests.len()
            && instructions.len() >= steps.len()
            && !instructions[..steps.len()].contains(&0),
        "Valgrind has not counted every request"
    );
    let mut complaints = Vec::new();
    for (request, (steps, instructions)) in requests.iter().zip(steps.iter().zip(instructions)) {
        if instructions > limits.allowed(request, *steps) {
            complaints.push(format!(
                "{request}took {instructions} instructions in {steps} steps"
            ));
        }
    }
    complaints
}

impl Limits {
    fn allowed(&self, request: &Request, steps: u64) -> u64 {
        let free = match spec_of(&request.args()).group {
            Group::Scripting => 8 * self.free + self.per_compiled_byte * request.bytes(),
            _ => self.free,
        };
        free + steps * self.per_step
    }
}

/// Runs this program under Valgrind. Returns the steps and the instructions of each request.
fn count(requests: &[Request], arguments: &[&str]) -> (Vec<u64>, Vec<u64>) {
    let program = std::env::current_exe().expect("this program");
    let mut child = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet", "--combine-dumps=yes"])
        .arg("--toggle-collect=quorate_counted")
        .arg("--dump-after=quorate_counted")
        .arg(format!("--callgrind-out-file={}.%p", program.display()))
        .arg(&program)
        .args(arguments)
        .env(COUNTED, "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("install valgrind");
    let file = format!("{}.{}", program.display(), child.id());
    let mut input = Vec::new();
    for request in requests {
        resp::encode_request(&mut input, &request.words);
    }
    let written = child.stdin.take().expect("a pipe").write_all(&input);
    let output = child.wait_with_output().expect("it ends");
    let counts = std::fs::read_to_string(&file).expect("Valgrind's counts");
    std::fs::remove_file(file).expect("a file to remove");
    assert!(
        written.is_ok() && output.status.success(),
        "the requests have failed"
    );
    let numbers = |text: &str, mark: &str| {
        let rests = text.split(mark).skip(1);
        let numbers = rests.map(|rest| rest.lines().next()?.parse().ok());
        numbers.collect::<Option<Vec<u64>>>().expect("numbers")
    };
    let steps = numbers(&String::from_utf8_lossy(&output.stdout), STEPS);
    (steps, numbers(&counts, "\ntotals: "))
}

pub fn is_counted() -> bool {
    std::env::var_os(COUNTED).is_some()
}

/// Runs the requests of the standard input, each after `prepare`, and prints their steps.
pub fn run_counted(plan: &Plan, prepare: fn(&mut Fixture, &Request)) {
    let mut input = Vec::new();
    let read = std::io::stdin().read_to_end(&mut input);
    read.expect("the requests");
    let requests = commands_in(&input).into_iter();
    let requests = Vec::from_iter(requests.map(|words| Request { words }));
    let group_of = |request: &Request| group_of(spec_of(&request.args()));
    for requests in requests.chunk_by(|left, right| group_of(left) == group_of(right)) {
        let mut fixture = Fixture::new(group_of(&requests[0]), plan);
        for request in requests {
            prepare(&mut fixture, request);
            let steps = run(&mut fixture, request, &mut |turn| quorate_counted(turn));
            println!("{STEPS}{steps}");
        }
    }
}

/// Resets the data, and gives a third of the writes a feed and a replica.
///
/// The length of a request chooses, so that it runs alike in every list of requests.
pub fn prepare(fixture: &mut Fixture, request: &Request) {
    fixture.reset_for(request);
    if spec_of(&request.args()).is_write() && request.bytes().is_multiple_of(3) {
        fixture.add_feed();
        fixture.store().state_mut().changes.set_recording(true);
    }
}

/// Runs a request in one turn, within `around`. Returns its steps.
fn run(fixture: &mut Fixture, request: &Request, around: &mut dyn FnMut(&mut dyn FnMut())) -> u64 {
    let (replica, mut turn_count) = (&mut fixture.world.replica, 0);
    let done = execute_with(replica, request, Mode::Alone, true, &mut |turn| {
        turn_count += 1;
        around(turn);
    });
    assert_eq!(turn_count, 1, "{request}");
    fixture.store().state_mut().changes.set_recording(false);
    done.steps
}

/// Valgrind counts within this function, and reports after it.
// SAFETY: No other symbol has this name.
#[unsafe(no_mangle)]
#[inline(never)]
fn quorate_counted(turn: &mut dyn FnMut()) {
    turn();
    std::hint::black_box(());
}
