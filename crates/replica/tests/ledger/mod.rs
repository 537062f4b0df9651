//! The ledger: the costs of everyday workloads in each setting, compared with `fixtures/ledger.txt`.
//!
//! Time is simulated. Links and syncs take some, and the processor takes none, so every run on
//! every machine gives the same figures. CONTRIBUTING.md says how to change the table.

#![allow(unreachable_pub, reason = "nothing of a test is public")]

mod clients;
mod cluster;
mod table;
mod workloads;

use std::collections::BTreeMap;
use std::path::Path;
use std::{env, fs};

use clients::{Clients, at};
use cluster::{Cluster, LEADER, SETTINGS, Setting};
use table::Cell;
use workloads::Workload;

use crate::shards::Shards;

/// The least time between a workload's preparation and the faults, and again before the measurement.
const SETTLE_US: u64 = 50_000;
/// Entries and bytes still count for this long after the last reply.
const TAIL_US: u64 = 20_000;

const IF_WORSE: &str = "Mend each worse cell. Or give the reason: \
    QUORATE_REWRITE=1 QUORATE_LEDGER_CELLS='part of a name' QUORATE_LEDGER_REASON='a few words' \
    tests/run replica ledger::";
const IF_STALE: &str =
    "Write the other changes into the table: QUORATE_REWRITE=1 tests/run replica ledger::";

/// A measured cell, with the description of its first error.
type Measured = (Cell, Option<String>);

#[test]
fn no_workload_costs_more_than_the_table_says() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let path = root.join("tests/fixtures/ledger.txt");
    let recorded = table::parse(&fs::read_to_string(&path).expect("the table"));
    let mut recorded = BTreeMap::from_iter(recorded.into_iter().map(|it| (it.name(), it)));
    let selection = env::var("QUORATE_LEDGER_CELLS").unwrap_or_default();
    let mut judge = Judge::new();
    let founded = SETTINGS.each_ref().map(Setting::found);

    let (mut cells, mut measured_count) = (Vec::new(), 0);
    for workload in workloads::all() {
        for (setting, founded) in SETTINGS.iter().zip(&founded) {
            if workload.scripts.iter().any(|it| setting.is_down(it.node)) {
                continue;
            }
            let name = table::name(workload.name, setting.name);
            let old = recorded.remove(&name);
            if name.contains(&selection) {
                cells.push(judge.compare(old, measure(&workload, setting, founded)));
                measured_count += 1;
            } else {
                cells.extend(old);
            }
        }
    }
    assert!(
        measured_count > 0,
        "no cell's name contains \"{selection}\""
    );
    for name in recorded.keys() {
        judge
            .stale
            .push(format!("{name}: no workload has this cell"));
    }
    if judge.is_rewrite {
        fs::write(&path, table::format(&cells)).expect("a writable table");
        judge.stale.clear();
    }
    let mut report = String::new();
    for (lines, advice) in [(judge.worse, IF_WORSE), (judge.stale, IF_STALE)] {
        if !lines.is_empty() {
            report += &format!("\n{}\n{advice}\n", lines.join("\n"));
        }
    }
    assert!(report.is_empty(), "{report}");
}

/// Collects the differences between the table and the measured cells.
struct Judge {
    is_rewrite: bool,
    /// The reason with which a rewrite accepts worse cells.
    reason: Option<String>,
    worse: Vec<String>,
    /// The differences that a rewrite removes without a reason.
    stale: Vec<String>,
}

impl Judge {
    fn new() -> Judge {
        let words = env::var("QUORATE_LEDGER_REASON").ok();
        let reason = words.map(|words| format!("{}: {words}", env!("CARGO_PKG_VERSION")));
        Judge {
            is_rewrite: env::var_os("QUORATE_REWRITE").is_some(),
            reason,
            worse: Vec::new(),
            stale: Vec::new(),
        }
    }

    /// Returns the cell that belongs in the table.
    fn compare(&mut self, old: Option<Cell>, (new, first_error): Measured) -> Cell {
        let name = new.name();
        let mut cell = old.unwrap_or_else(|| {
            self.stale
                .push(format!("{name}: the table lacks this cell"));
            new.clone()
        });
        if self.is_rewrite {
            cell = cell.rewritten(&new, self.reason.as_deref());
        }
        self.stale.extend(cell.gains(&new));
        self.worse.extend(cell.losses(&new));
        // A healthy group answers every workload, so the table excuses no error there.
        if let Some(error) = first_error
            && (new.error_count() > cell.error_count() || new.setting == SETTINGS[0].name)
        {
            self.worse.push(format!("{name}: {error}"));
        }
        cell
    }
}

fn measure(workload: &Workload, setting: &Setting, founded: &Shards) -> Measured {
    let (mut cluster, mut clients) = (Cluster::start(setting, founded), Clients::default());
    let leases = setting
        .has_leases
        .then(|| at(LEADER).send("CONFIG SET read-lease 200ms -> OK"));
    for script in leases.iter().chain(&workload.preparation) {
        clients.connect(cluster.first(), script);
        clients.finish(&mut cluster);
    }
    let (early, others): (Vec<_>, Vec<_>) = workload.scripts.iter().partition(|it| it.is_early);
    early
        .iter()
        .for_each(|it| clients.connect(cluster.first(), it));
    // Timers then have the same phase, even if the start or the preparation gets a little slower.
    let age_us = cluster.now_us() - cluster.started_us;
    let faults_us = cluster.started_us + (age_us + SETTLE_US).next_multiple_of(SETTLE_US);
    clients.run_until_us(&mut cluster, faults_us);
    cluster.begin_faults();
    clients.run_until_us(&mut cluster, faults_us + SETTLE_US);

    let totals = |cluster: &Cluster, clients: &Clients| {
        [
            cluster.entry_count(),
            cluster.sent_bytes(),
            clients.waited_us,
        ]
    };
    let before = totals(&cluster, &clients);
    others
        .iter()
        .for_each(|it| clients.connect(cluster.first(), it));
    clients.finish(&mut cluster);
    cluster.run_us(TAIL_US);
    let after = totals(&cluster, &clients);
    let [entries, bytes, waited_us] = [0, 1, 2].map(|it| after[it] - before[it]);
    let cell = Cell {
        row: workload.name.to_owned(),
        setting: setting.name.to_owned(),
        figures: [clients.errors.len() as u64, entries, bytes, waited_us],
        reason: None,
    };
    (cell, clients.errors.into_iter().next())
}

#[test]
fn wrong_and_missing_replies_are_errors() {
    let script = "SET a 12 -> OK; GET a -> #; GET a -> 1; GET b -> #; LPOP a -> # | BLPOP b 0 -> nil | PING -> PONG";
    let workload = workloads::row("mistakes", [at(LEADER).send(script)]);
    let (cell, first_error) = measure(&workload, &SETTINGS[0], &SETTINGS[0].found());
    assert_eq!(cell.error_count(), 5);
    assert_eq!(first_error.as_deref(), Some("expected `1`, got `12`"));
}
