//! Keeps explicit which commands and options of the references Quorate lacks.

use std::collections::BTreeSet;

use harness::text;
use resp::Value;

use super::generator::command;
use super::pair::Servers;

/// Commands of Redis 8.8 or Valkey 9.1 that are not in our table. A name with subcommands stands
/// for all of them.
const ABSENT: &[&str] = &[
    // Arrays and vector sets are types that Quorate does not have.
    "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset",
    "arnext arop arring arscan arseek arset",
    "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim",
    // One shard owns every slot, so no slot moves.
    "cluster|migration cluster|syncslots trimslots cluster|flushslot",
    "cluster|migrateslots cluster|getslotmigrations cluster|cancelslotmigrations",
    // Every replica runs a script, so none can stop in a debugger.
    "script|debug",
    // `quorate import` and REPLICAOF need no special mode of a connection.
    "client|import-source",
    // No node keeps statistics by key or by slot.
    "hotkeys cluster|slot-stats",
    // With one shard, SCAN covers the cluster.
    "clusterscan",
];

/// Options in their COMMAND DOCS that ours lacks, after the name of the command.
const ABSENT_OPTIONS: &[&str] = &[
    // Valkey: a snapshot runs to its end, and a leader that stops always hands over.
    "bgsave CANCEL",
    "shutdown FAILOVER SAFE",
    // These commands are refused.
    "cluster|replicate NO ONE",
    "cluster|setslot TIMEOUT",
];

/// Commands in our table that neither reference lists.
const ADDED: &[&str] = &[
    "quorate",
    // Redis lists these only when it runs as a Sentinel, or with its modules.
    "sentinel json. bf. ft.",
    // Redis has no table of DEBUG's subcommands.
    "debug|",
    // Only Redis Software has it.
    "client|maint_notifications",
];

fn words(lines: &[&'static str]) -> impl Iterator<Item = &'static str> {
    lines.iter().flat_map(|line| line.split(' '))
}

#[test]
fn only_the_listed_commands_are_absent_or_added() {
    let (Some(redis), Some(valkey)) = (Servers::start(), Servers::with_valkey()) else {
        return;
    };
    let theirs = &redis.command_names() | &valkey.command_names();
    let rows = gateway::COMMANDS.all();
    let rows = rows.flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
    let ours: BTreeSet<String> = rows.map(|spec| spec.full_name().into_owned()).collect();

    let absent = theirs
        .difference(&ours)
        .map(|name| match name.split_once('|') {
            Some((container, _)) if !ours.contains(container) => container,
            _ => name,
        });
    let (absent, listed) = (
        BTreeSet::from_iter(absent),
        BTreeSet::from_iter(words(ABSENT)),
    );
    let wrong = Vec::from_iter(absent.symmetric_difference(&listed));
    assert!(wrong.is_empty(), "add to ABSENT, or remove: {wrong:?}");

    let is_listed = |name: &&String| words(ADDED).any(|start| name.starts_with(start));
    let unlisted = Vec::from_iter(ours.difference(&theirs).filter(|name| !is_listed(name)));
    assert!(unlisted.is_empty(), "no reference has {unlisted:?}");
}

#[test]
fn only_the_listed_options_are_absent() {
    let (Some(redis), Some(valkey)) = (Servers::start(), Servers::with_valkey()) else {
        return;
    };
    let mut absent = BTreeSet::new();
    for mut pair in [redis.connect(), valkey.connect()] {
        let rows = gateway::COMMANDS.all();
        let rows = rows.flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
        for spec in rows.filter(|spec| spec.subcommands.is_empty()) {
            let name = spec.full_name();
            let (theirs, ours) = pair.exchange(&command!["COMMAND", "DOCS", name.as_bytes()]);
            let lacking = &tokens(&theirs.0) - &tokens(&ours.0);
            absent.extend(lacking.iter().map(|token| format!("{name} {token}")));
        }
    }
    let listed = ABSENT_OPTIONS.iter().flat_map(|line| {
        let (name, tokens) = line.split_once(' ').expect("a command and options");
        tokens
            .split(' ')
            .map(move |token| format!("{name} {token}"))
    });
    let listed = BTreeSet::from_iter(listed);
    let wrong = Vec::from_iter(absent.symmetric_difference(&listed));
    assert!(
        wrong.is_empty(),
        "add to ABSENT_OPTIONS, or remove: {wrong:?}"
    );
}

/// Collects the literal words in a reply to COMMAND DOCS.
fn tokens(docs: &Value) -> BTreeSet<String> {
    let parts = docs.as_slice().unwrap_or_default();
    let (fields, _) = parts.as_chunks();
    let own = fields
        .iter()
        .filter(|[name, _]| name.as_bytes() == Some(b"token"))
        .map(|[_, token]| text(token).to_uppercase());
    let all = own.chain(parts.iter().flat_map(tokens));
    // MIGRATE has an empty word in the place of its key.
    all.filter(|token| !token.is_empty()).collect()
}
