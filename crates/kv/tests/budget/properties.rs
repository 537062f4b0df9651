//! Properties of every command in the table, on generated requests.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;
use std::sync::LazyLock;

use kv::{Bound, CommandSpec, Group};
use kv_testing::execution::{Execution, Mode, execute, execute_with};
use kv_testing::requests::{Request, commands, generate};
use kv_testing::world::World;
use resp::Protocol;

/// The number of elements in a long value or request. Its loops have several parts.
const SIZE: usize = 320;

const REQUESTS_EACH: usize = 3;

/// Requests of one command, each with the unit in which it runs.
type Cases = Vec<(Request, Mode)>;

/// The cases of every command, for seed 0 or for as many seeds as `QUORATE_TEST_SEEDS` says.
static CASES: LazyLock<Vec<(&CommandSpec, Cases)>> = LazyLock::new(|| {
    let seeds = std::env::var("QUORATE_TEST_SEEDS").map_or(1, |it| it.parse().expect("a number"));
    let of_seed = |seed| commands().map(move |spec| (spec, cases(spec, seed)));
    (0..seeds).flat_map(of_seed).collect()
});

/// Generates requests. They take turns in using the command's modes.
fn cases(spec: &'static CommandSpec, seed: u64) -> Cases {
    let requests = generate(
        spec,
        &mut World::loaded(spec.group, SIZE),
        seed,
        REQUESTS_EACH,
    );
    let with_mode = |(at, request): (usize, Request)| {
        let modes = Mode::all_of(&request);
        (request, modes[(at + seed as usize) % modes.len()])
    };
    requests.into_iter().enumerate().map(with_mode).collect()
}

/// Checks all commands, and fails with all complaints.
fn check_all(mut check: impl FnMut(&CommandSpec, &Cases, &mut Vec<String>)) {
    let mut complaints = Vec::new();
    for (spec, cases) in CASES.iter() {
        check(spec, cases, &mut complaints);
    }
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
}

fn charges(execution: &Execution) -> (u64, u64) {
    (execution.steps, execution.bytes)
}

#[test]
fn charges_do_not_depend_on_layout_sharing_pauses_recording_or_the_client() {
    let mut worlds = BTreeMap::new();
    check_all(|spec, cases, complaints| {
        let world = worlds.entry(spec.group);
        let world = world.or_insert_with(|| World::new(spec.group, SIZE));
        for &(ref request, mode) in cases {
            world.reset();
            let mut unshared = world.reloaded();
            match spec.group {
                // These commands see the templates.
                Group::Server | Group::Cluster => unshared.replica.begin_entry(),
                _ => unshared.drop_templates(),
            }
            // Random choices depend on the entry's index.
            world.replica.begin_entry();
            let mut loaded = world.reloaded();
            let expected = charges(&execute(&mut world.replica, request, mode));

            loaded.replica.steps_per_turn = 1;
            loaded.replica.store.state_mut().changes.set_recording(true);
            let silent = execute_with(&mut loaded.replica, request, mode, false, &mut |it| it());

            unshared.replica.steps_per_turn = 5_000;
            unshared.replica.protocol = Protocol::Resp3;
            let other = execute(&mut unshared.replica, request, mode);

            let found = [charges(&silent), charges(&other)];
            if found != [expected; 2] {
                complaints.push(format!("{request}{mode:?}: {expected:?}, but {found:?}"));
            }
        }
    });
}

#[test]
fn a_request_beyond_its_steps_is_stopped_and_has_no_effect() {
    check_all(|spec, cases, complaints| {
        let mut world = World::loaded(spec.group, SIZE);
        for &(ref request, mode) in cases {
            world.reset();
            let whole = execute(&mut world.replica, request, mode);
            if whole.steps < 2_500 || whole.stop.is_some() || matches!(spec.bound, Bound::Exempt) {
                continue;
            }
            for limit in [whole.steps / 2, whole.steps - 1, 2 * whole.steps] {
                world.reset();
                world.run(&format!("QUORATE SET command-steps-max {limit}"));
                world.replica.steps_per_turn = 700;
                let (before, bytes) = (state(&world), world.replica.store.data_bytes());
                let limited = execute(&mut world.replica, request, mode);
                let removed_bytes = bytes.saturating_sub(world.replica.store.data_bytes());
                let is_right = match &limited.stop {
                    Some(error) => {
                        error.contains(&format!(" {limit} steps (command-steps-max)"))
                            && limit < whole.steps
                            && state(&world) == before
                    }
                    // A write that only removes what it reads runs without a budget.
                    None => limited.steps <= limit + removed_bytes / 16,
                };
                if !is_right {
                    let (steps, stop) = (whole.steps, limited.stop);
                    complaints.push(format!("{request}{mode:?}: {limit} of {steps}: {stop:?}"));
                }
            }
        }
    });
}

/// Returns all that a stopped write must leave as it was.
fn state(world: &World) -> impl PartialEq + use<> {
    let store = &world.replica.store;
    let blocks: Vec<_> = store.freeze().blocks().map(Result::unwrap).collect();
    (blocks, store.data_bytes(), store.next_expiry())
}

/// One test checks all levels, because generating the cases takes as long as running them.
#[test]
fn charges_are_those_of_each_feature_level() {
    (5..=kv::FEATURE_LEVEL).for_each(check_charges);
}

/// The highest level of the last release. The charges up to it are never written again.
const RELEASED_LEVEL: u32 = 10;

/// Replicas of different releases must stop a write at the same point.
fn check_charges(level: u32) {
    let mut found = String::new();
    for (spec, cases) in &CASES[..commands().count()] {
        if spec.feature_level > level {
            continue;
        }
        let mut world = World::loaded(spec.group, SIZE);
        world.replica.store.set_feature_level(level);
        let (mut steps, mut bytes) = (0, 0);
        for &(ref request, mode) in cases {
            world.reset();
            let execution = execute(&mut world.replica, request, mode);
            steps += execution.steps;
            bytes += execution.bytes;
        }
        let name = spec.full_name();
        writeln!(found, "{name} {steps} {bytes}").expect("a string");
    }
    let name = format!("tests/fixtures/charges-{level}.txt");
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    if level > RELEASED_LEVEL && std::env::var_os("QUORATE_TEST_WRITE_CHARGES").is_some() {
        std::fs::write(&path, &found).expect("a writable fixture");
    }
    let pinned = std::fs::read_to_string(&path).expect("the fixture");
    let changed: Vec<&str> = found
        .lines()
        .filter(|line| !pinned.lines().any(|it| it == *line))
        .collect();
    assert!(
        changed.is_empty(),
        "{changed:?} differ from {}; a released charge may change only with the feature level; \
         at an unreleased level, set QUORATE_TEST_WRITE_CHARGES",
        path.display()
    );
}
