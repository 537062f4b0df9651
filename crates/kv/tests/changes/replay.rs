//! Generated writes give a replica the same data, and recording them changes nothing else.
//!
//! Set `QUORATE_TEST_SEEDS` to search further.

use std::collections::BTreeSet;

use kv::{Propagation, WaitNote, WriteOutcome};
use kv_testing::generator::{Generator, Unit, words, writes};
use kv_testing::picture::differences;

use super::nodes::{Mirror, Source, args_of, picture_of, read, show};
use crate::support::spec_of;

const ENTRY_COUNT: usize = 120;

/// A store that records, an equal one that does not, and the replica of the first.
struct Run {
    seed: u64,
    generator: Generator,
    sources: [Source; 2],
    mirror: Mirror,
    has_field_times: bool,
    /// The settings of the writes. Pictures are taken without them.
    settings: &'static str,
    /// The writes and the changes since the last comparison.
    history: Vec<String>,
    /// The commands that have sent changes.
    propagated: BTreeSet<String>,
    outcomes: Vec<WriteOutcome>,
}

impl Run {
    fn new(seed: u64, has_field_times: bool) -> Run {
        let mut sources = [true, false].map(Source::new);
        sources[0]
            .store
            .state_mut()
            .changes
            .set_field_times(has_field_times);
        Run {
            seed,
            generator: Generator::new(seed),
            sources,
            mirror: Mirror::new(has_field_times),
            has_field_times,
            settings: "",
            history: Vec::new(),
            propagated: BTreeSet::new(),
            outcomes: Vec::new(),
        }
    }

    fn entries(&mut self, count: usize) {
        for _ in 0..count {
            if !self.settings.is_empty() {
                self.apply_line(&format!("QUORATE SET {}", self.settings));
            }
            for _ in 0..1 + self.generator.below(16) {
                let unit = self.generator.unit();
                self.apply(&unit);
                self.settle_parcel();
            }
            if !self.settings.is_empty() {
                self.apply_line("QUORATE SET command-steps-max 300000000");
            }
            let time_ms = self.generator.below(8) as u64;
            self.each(|source| source.advance(time_ms));
            self.compare();
            let dump = self.generator.dump();
            if let Some(payload) = read(&mut self.sources[0].store, 0, &args_of(&dump)).as_bytes() {
                self.generator.learn(payload);
            }
        }
    }

    fn apply_line(&mut self, line: &str) {
        self.apply(&Unit {
            database: "0",
            commands: vec![words(line)],
        });
    }

    fn apply(&mut self, unit: &Unit) {
        let lines = unit.commands.iter().map(|it| show(&args_of(it)));
        let lines = Vec::from_iter(lines).join("; ");
        self.history.push(format!("{}: {lines}", unit.database));
        if let (true, [command]) = (self.each(|it| it.apply(unit)), &unit.commands[..]) {
            let name = spec_of(&args_of(command)).full_name();
            self.propagated.insert(name.into_owned());
        }
    }

    /// Sometimes hands out the elements of a wait, or puts them back.
    fn settle_parcel(&mut self) {
        if let Some(&wait) = self.sources[0].parcels().first() {
            let note = match self.generator.below(6) {
                0 => WaitNote::Take(wait),
                1 => WaitNote::Forget(wait),
                _ => return,
            };
            self.history.push(format!("{note:?}"));
            self.each(|source| source.note(note.clone()));
        }
    }

    /// Takes a step on both sources, and replays its changes. Returns true if there were any.
    fn each(&mut self, step: impl Fn(&mut Source)) -> bool {
        let [recorded, plain] = self.sources.each_mut().map(|source| {
            step(source);
            let store = &source.store;
            let counts = [
                store.rolling_hash(),
                store.applied_steps(),
                store.state().work().charged_bytes(),
            ];
            (std::mem::take(&mut source.transcript), counts)
        });
        assert_eq!(recorded, plain, "{}", self.report());
        self.outcomes
            .extend(plain.0.iter().map(|turn| turn.1.clone()));
        let changes = self.sources[0].take_changes();
        let lines = changes
            .iter()
            .map(|it| format!("    {}", show(&args_of(it))));
        self.history.extend(lines);
        self.mirror.replay(&changes);
        !changes.is_empty()
    }

    /// Compares the data, unless the source has not yet removed all that has expired.
    fn compare(&mut self) {
        let source = &mut self.sources[0].store;
        if source
            .next_expiry()
            .is_some_and(|at| at <= source.time_ms())
        {
            return;
        }
        let [source, replica] = [source, &mut self.mirror.replica.store]
            .map(|store| picture_of(store, self.has_field_times));
        let found = differences(&source, &replica);
        assert!(found.is_empty(), "{}\n{}", self.report(), found.join("\n"));
        self.history.clear();
    }

    fn report(&self) -> String {
        format!("seed {}:\n{}", self.seed, self.history.join("\n"))
    }
}

/// Returns a run for each seed. Every other one has the times of fields.
fn runs(first_seed: u64) -> impl Iterator<Item = Run> {
    let count = std::env::var("QUORATE_TEST_SEEDS").map_or(1, |it| it.parse().expect("a number"));
    let seeds = (0..count).map(move |number| first_seed + 101 * number);
    seeds.map(|seed| Run::new(seed, seed.is_multiple_of(2)))
}

#[test]
fn every_write_reaches_the_replica() {
    for mut run in runs(1) {
        let mut missing = Vec::from_iter(writes());
        // Redis 7.0 cannot hold the ids of XADD IDMP, which are all that these change.
        missing.retain(|spec| !matches!(spec.name, "xcfgset" | "xidmprecord"));
        for _ in 0..20 * ENTRY_COUNT {
            run.entries(1);
            missing.retain(|spec| !run.propagated.contains(&*spec.full_name()));
            if missing.is_empty() {
                break;
            }
            let spec = missing[run.generator.below(missing.len())];
            let commands = vec![run.generator.write(spec)];
            let database = "0";
            run.apply(&Unit { database, commands });
        }
        let missing = Vec::from_iter(missing.iter().map(|spec| spec.full_name()));
        assert!(missing.is_empty(), "{missing:?} have never sent a change");
    }
}

#[test]
fn a_write_that_pauses_reaches_the_replica_once() {
    for mut run in runs(2) {
        run.sources.iter_mut().for_each(|it| it.steps_per_turn = 1);
        run.entries(ENTRY_COUNT);
        assert!(run.outcomes.contains(&WriteOutcome::Paused));
    }
}

#[test]
fn a_write_that_is_undone_does_not_reach_the_replica() {
    for mut run in runs(3) {
        run.settings = "command-steps-max 1000 script-steps-max 1000";
        run.sources.iter_mut().for_each(|it| it.steps_per_turn = 1);
        run.entries(ENTRY_COUNT);
        assert!(run.outcomes.iter().any(WriteOutcome::is_stopped));
    }
}

#[test]
fn evictions_reach_the_replica() {
    for mut run in runs(4) {
        run.apply_line("QUORATE SET maxmemory 4000 maxmemory-policy allkeys-random");
        run.entries(ENTRY_COUNT);
        assert!(run.sources[0].store.stats().evicted_keys > 0);
    }
}

#[test]
fn a_replica_reads_nothing_that_has_expired_but_is_not_removed_yet() {
    // These fields expire first, and use up the removals of several entries.
    let count = 3 * kv::EXPIRE_PER_ENTRY_MAX;
    let pairs = Vec::from_iter((0..count).map(|number| format!("{number} v"))).join(" ");
    for mut run in runs(5) {
        for _ in 0..2 {
            run.entries(ENTRY_COUNT / 8);
            run.apply_line(&format!("HSETEX backlog PX 1 FIELDS {count} {pairs}"));
            run.apply_line("HSET backlog lasting v");
            for key in ["string0", "list0", "set0", "zset0", "stream0"] {
                run.apply_line(&format!("PEXPIRE {key} 2"));
            }
            run.apply_line("HPEXPIRE hash0 2 FIELDS 3 m0 m1 m2");
            run.each(|source| source.advance(2));
        }
        run.entries(ENTRY_COUNT / 8);
    }
}

#[test]
fn only_commands_that_replace_or_remove_values_send_whole_values() {
    let expected = "set setnx setex psetex getset getdel getex incrbyfloat delifeq delex msetex increx \
        expire pexpire expireat pexpireat persist restore restore-asking sort spublish zrangestore \
        zunionstore zinterstore pfmerge pfdebug geosearchstore georadius georadiusbymember";
    let rows = writes().filter(|spec| spec.propagation == Propagation::Results);
    let names = rows.filter(|spec| !spec.key_specs.is_empty());
    assert_eq!(
        BTreeSet::from_iter(names.map(|spec| spec.name)),
        BTreeSet::from_iter(expected.split(' ')),
        "a command that changes a part of a value needs `.propagates(…)` in its row"
    );
}
