//! Compares one family of commands at a time. A difference in one family then hides none in another.

use harness::alone;

use super::generator::{Command, Generator, command};
use super::pair::Servers;
use super::{PIPELINE_MAX, Report, Tracked, count, seed};

/// Sends generated commands in both protocols, and compares the replies.
fn compare(start: fn() -> Option<Servers>, generate: fn(&mut Generator) -> Command) {
    /// The servers start empty this often, so that commands also meet small and absent values.
    const COMMANDS_PER_ROUND: usize = 1000;
    let _alone = alone();
    let Some(servers) = start() else {
        return;
    };
    let mut generator = Generator::new(seed());
    let mut report = Report::new();
    let mut connections = ["RESP2", "RESP3"].map(|name| Tracked::open(&servers, name));
    for _ in 0..count().div_ceil(10 * COMMANDS_PER_ROUND) {
        for _ in 0..COMMANDS_PER_ROUND / PIPELINE_MAX {
            let commands: Vec<Command> = (0..PIPELINE_MAX)
                .map(|_| generate(&mut generator))
                .collect();
            connections[generator.random.below(2)].batch(&commands, &mut report);
        }
        connections[0].batch(&[command!["FLUSHALL"]], &mut report);
    }
    report.finish();
}

#[test]
fn lists_answer_as_in_redis() {
    compare(Servers::start, Generator::list);
}

#[test]
fn lists_answer_as_in_valkey() {
    compare(Servers::with_valkey, Generator::list);
}
