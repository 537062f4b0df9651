//! A generated request that a release has answered must get no error from this tree.
//!
//! With `QUORATE_OLD_PROGRAM`, that program gets the requests of all generators first. `tests/long release` does so.
//! Without it, the files in `answered/` stand in for the releases. Each has one sign for each of the first requests of
//! `modules.txt`. `QUORATE_REWRITE=1` makes the older program write its file, and `tests/upgrade/run --all --build`
//! builds those programs.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use harness::{Cluster, Connection, Node, Plan, Shards, encode, text};
use resp::Value;

use super::compare::show_command;
use super::generator::{Command, Generator, Random, command, modules};
use super::{PIPELINE_MAX, REPORTED_MAX, SEED, count, seed};

/// The number of requests in a file of `answered/`.
const RECORDED_COUNT: usize = 2_000;

/// The servers start empty after this many requests.
const ROUND_COUNT: usize = 500;

/// Errors that have replaced a wrong answer, each with the last release that gave that answer.
const CORRECTIONS: &[(&str, &str)] = &[
    // Such a clause missed the documents that have the value, and its negation passed them.
    ("0.4.0", "Unknown field"),
    ("0.4.0", "Expected a "),
];

/// The families of `grammar.txt`.
const FAMILIES: [&str; 9] = [
    "hashes",
    "field_times",
    "sets",
    "sorted_sets",
    "geo",
    "hyperloglogs",
    "sort",
    "newer_strings",
    "valkey_strings",
];

/// The signs of replies. A transaction or BF.MADD can fail in part.
const ANSWER: u8 = b'+';
const PARTIAL: u8 = b'~';
const ERROR: u8 = b'-';

#[test]
fn requests_that_a_release_answered_get_no_error() {
    let Some(program) = std::env::var_os("QUORATE_OLD_PROGRAM") else {
        return check_records();
    };
    let old_plan = Plan {
        program: Some(program.into()),
        ..Plan::of(1)
    };
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        return write_record(Cluster::start(&old_plan).node(1));
    }
    println!("QUORATE_DIFFERENTIAL_SEED={}", seed());
    let mut rounds = module_rounds(seed(), count() / 3);
    rounds.extend(data_rounds(seed(), count()));
    let [old, new] = [&old_plan, &Plan::of(1)].map(Cluster::start);
    compare(old.node(1), new.node(1), &rounds);
    let [old, new] = [&old_plan, &Plan::of(1)].map(|plan| Shards::of(2, plan));
    let rounds = module_rounds(seed() + 1, count() / 10);
    compare(old.node((2, 1)), new.node((2, 1)), &rounds);
}

fn compare(old: &Node, new: &Node, rounds: &[Vec<Command>]) {
    check(&release_of(old), &signs_of(old, rounds), new, rounds);
}

fn check_records() {
    let (cluster, rounds) = (
        Cluster::start(&Plan::of(1)),
        module_rounds(SEED, RECORDED_COUNT),
    );
    let files = fs::read_dir(records()).expect("a folder");
    let files = Vec::from_iter(files.map(|it| it.expect("a file").path()));
    assert!(!files.is_empty());
    for file in files {
        let record = fs::read_to_string(&file).expect("a record");
        let (heading, signs) = record.split_once('\n').expect("a heading");
        assert_eq!(
            heading,
            heading_of(&rounds),
            "the requests have changed: write {file:?} again"
        );
        let signs = Vec::from_iter(signs.lines().flat_map(str::bytes));
        let release = file.file_stem().expect("a name").to_string_lossy();
        check(&release, &signs, cluster.node(1), &rounds);
    }
}

fn write_record(old: &Node) {
    let rounds = module_rounds(SEED, RECORDED_COUNT);
    let mut record = heading_of(&rounds);
    for line in signs_of(old, &rounds).chunks(100) {
        record.push('\n');
        record.extend(line.iter().map(|it| char::from(*it)));
    }
    fs::write(records().join(release_of(old) + ".txt"), record + "\n").expect("written");
}

fn records() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/differential/answered")
}

fn heading_of(rounds: &[Vec<Command>]) -> String {
    let bytes = rounds.iter().flatten().flat_map(|it| encode(it));
    let hash = bytes.fold(0, |hash, byte| Random::new(hash ^ u64::from(byte)).next());
    format!(
        "# One sign for each request: + for an answer, - for an error, ~ for both. The requests' hash is {hash:016x}."
    )
}

fn release_of(node: &Node) -> String {
    let info = text(&node.ask(&["INFO", "server"]));
    let release = info
        .lines()
        .find_map(|it| it.strip_prefix("quorate_version:"));
    release.expect("a version").to_owned()
}

fn module_rounds(seed: u64, count: usize) -> Vec<Vec<Command>> {
    let random = &mut Random::new(seed);
    let round = |_| {
        let mut round = modules::beginning(random);
        round.resize_with(ROUND_COUNT, || modules::request(random));
        round
    };
    (0..count.div_ceil(ROUND_COUNT)).map(round).collect()
}

/// Returns the requests that the comparisons with Redis and Valkey generate.
fn data_rounds(seed: u64, count: usize) -> Vec<Vec<Command>> {
    let mut generator = Generator::new(seed);
    let round = |number| {
        let (mut round, mut is_open) = (vec![command!["FLUSHALL"]], false);
        let family = FAMILIES[number / 4 % FAMILIES.len()];
        round.resize_with(ROUND_COUNT, || {
            let command = match (number % 4, number / 4 % 3) {
                (0, _) => generator.command(is_open),
                (1, 0) => generator.stream(),
                (1, 1) => generator.redis_addition(),
                (1, _) => generator.valkey_addition(),
                _ => generator.of_family(family),
            };
            is_open = is(&command, "multi")
                || is_open && !is(&command, "exec") && !is(&command, "discard");
            command
        });
        round
    };
    (0..count.div_ceil(ROUND_COUNT)).map(round).collect()
}

fn signs_of(node: &Node, rounds: &[Vec<Command>]) -> Vec<u8> {
    let replies = (rounds.iter().enumerate()).flat_map(|(number, round)| send(node, number, round));
    let sign = |reply: Value| match first_error(&reply) {
        None => ANSWER,
        Some(_) if reply.as_error().is_some() => ERROR,
        Some(_) => PARTIAL,
    };
    replies.map(sign).collect()
}

fn first_error(reply: &Value) -> Option<&Value> {
    match reply {
        Value::Error(_) => Some(reply),
        _ => reply.as_slice()?.iter().find_map(first_error),
    }
}

fn check(release: &str, signs: &[u8], node: &Node, rounds: &[Vec<Command>]) {
    assert_eq!(signs.len(), rounds.len() * ROUND_COUNT);
    let answer_count = signs.iter().filter(|it| **it == ANSWER).count();
    println!(
        "{release} answered {answer_count} of {} requests",
        signs.len()
    );
    assert!(answer_count > signs.len() / 2);
    let mut refused = Vec::new();
    for (number, (round, signs)) in rounds.iter().zip(signs.chunks(ROUND_COUNT)).enumerate() {
        // Without the refused requests, this tree has the same data even if it accepts more.
        let kept = round
            .iter()
            .zip(signs)
            .filter_map(|(command, &sign)| match sign {
                ERROR => is(command, "exec").then(|| (command!["DISCARD"], sign)),
                _ => Some((command.clone(), sign)),
            });
        let (kept, signs): (Vec<_>, Vec<_>) = kept.unzip();
        for ((command, sign), reply) in kept.iter().zip(signs).zip(send(node, number, &kept)) {
            if sign == ANSWER || sign == PARTIAL && reply.as_error().is_some() {
                refused.extend(first_error(&reply).map(|it| (text(it), show_command(command))));
            }
        }
    }
    refused.retain(|(error, _)| {
        !CORRECTIONS
            .iter()
            .any(|it| it.0 == release && error.starts_with(it.1))
    });
    assert!(
        refused.is_empty(),
        "{release} answered {} requests that now fail:\n{}",
        refused.len(),
        examples(refused)
    );
}

/// Lists each kind of error with its shortest request.
fn examples(mut refused: Vec<(String, String)>) -> String {
    refused.sort_by_key(|it| it.1.len());
    let mut kinds = BTreeSet::new();
    refused.retain(|it| kinds.insert(it.0.replace(|it: char| !it.is_alphabetic(), "")));
    let lines = refused.iter().take(REPORTED_MAX);
    String::from_iter(lines.flat_map(|(error, request)| [request, "\n    ", error, "\n"]))
}

/// Sends a round in pipelines, and returns the replies. A cursor's reply is its last page.
fn send(node: &Node, number: usize, round: &[Command]) -> Vec<Value> {
    let [mut connection, mut reader] = [node.connect(), node.connect()];
    // Each kind of round gets both protocols.
    connection.call(&["HELLO", ["2", "3"][(number + number / 4) % 2]]);
    let mut replies = Vec::new();
    for pipeline in round.chunks(PIPELINE_MAX) {
        let bytes = Vec::from_iter(pipeline.iter().flat_map(|it| encode(it)));
        connection.send(&bytes).expect("sent");
        for command in pipeline {
            let reply = connection.receive();
            let reply = reply.unwrap_or_else(|error| panic!("{}: {error}", show_command(command)));
            replies.push(last_page(&mut reader, command, reply));
        }
    }
    replies
}

fn last_page(reader: &mut Connection, command: &Command, mut reply: Value) -> Value {
    while command.iter().any(|it| it == b"WITHCURSOR")
        && let Some([_, Value::Integer(cursor @ 1..)]) = reply.as_slice()
    {
        let index = String::from_utf8_lossy(&command[1]);
        reply = reader
            .ask(&["FT.CURSOR", "READ", &index, &cursor.to_string()])
            .expect("a page");
    }
    reply
}

fn is(command: &Command, name: &str) -> bool {
    command[0].eq_ignore_ascii_case(name.as_bytes())
}
