//! Compares one family of commands at a time. A difference in one family then hides none in another.

use super::generator::{Command, Generator, command};
use super::pair::Servers;
use super::{PIPELINE_MAX, Report, Tracked, count, seed};

fn compare(start: fn() -> Option<Servers>, generate: fn(&mut Generator) -> Command) {
    if let Some(servers) = start() {
        compare_family(&servers, generate, count() / 10);
    }
}

/// Sends generated commands in both protocols, and compares the replies.
pub fn compare_family(servers: &Servers, generate: fn(&mut Generator) -> Command, count: usize) {
    /// The servers start empty this often, so that commands also meet small and absent values.
    const PIPELINES_PER_ROUND: usize = 1000 / PIPELINE_MAX;
    let mut generator = Generator::new(seed());
    let mut report = Report::new();
    let mut connections = ["RESP2", "RESP3"].map(|name| Tracked::open(servers, name));
    for number in 0..count.div_ceil(PIPELINE_MAX) {
        if number % PIPELINES_PER_ROUND == 0 {
            connections[0].batch(&[command!["FLUSHALL"]], &mut report);
        }
        let commands: Vec<Command> = (0..PIPELINE_MAX)
            .map(|_| generate(&mut generator))
            .collect();
        connections[generator.random.below(2)].batch(&commands, &mut report);
    }
    report.finish();
}

#[test]
fn hashes_answer_as_in_redis() {
    compare(Servers::start, |generator| generator.of_family("hashes"));
}

#[test]
fn field_times_answer_as_in_redis() {
    compare(Servers::start, |generator| {
        generator.of_family("field_times")
    });
}

#[test]
fn sets_answer_as_in_redis() {
    compare(Servers::start, |generator| generator.of_family("sets"));
}

#[test]
fn sorted_sets_answer_as_in_redis() {
    compare(Servers::start, |generator| {
        generator.of_family("sorted_sets")
    });
}

#[test]
fn places_answer_as_in_redis() {
    compare(Servers::start, |generator| generator.of_family("geo"));
}

#[test]
fn hyperloglogs_answer_as_in_redis() {
    compare(Servers::start, |generator| {
        generator.of_family("hyperloglogs")
    });
}

#[test]
fn sorted_copies_answer_as_in_redis() {
    compare(Servers::start, |generator| generator.of_family("sort"));
}

#[test]
fn newer_strings_answer_as_in_redis() {
    compare(Servers::start, |generator| {
        generator.of_family("newer_strings")
    });
}

#[test]
fn conditional_writes_answer_as_in_valkey() {
    compare(Servers::with_valkey, |generator| {
        generator.of_family("valkey_strings")
    });
}

#[test]
fn streams_answer_as_in_redis() {
    compare(Servers::start, Generator::stream);
}

#[test]
fn additions_answer_as_in_redis() {
    compare(Servers::start, Generator::redis_addition);
}

#[test]
fn additions_answer_as_in_valkey() {
    compare(Servers::with_valkey, Generator::valkey_addition);
}
