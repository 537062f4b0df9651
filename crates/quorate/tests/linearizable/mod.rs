//! Checks histories of real processes for linearizability, while nodes are killed, frozen and lose
//! power.

mod recorder;

use std::{
    fs::{self, File},
    io::{BufReader, BufWriter, Write},
    path::PathBuf,
    thread,
    time::Duration,
};

use checkers::{
    check::{Checked, check_file},
    history::{History, Outcome},
    linearizable::{Limits, Verdict, check},
    list_append,
};
use harness::{Cluster, Link, Plan, quota::Quota};
use recorder::{Command, RecordedClient, Recorder};

use crate::power::Disk;

/// The total number of clients.
const CLIENTS: usize = 8;

/// The number of leader kills.
const KILLS: usize = 4;

/// The number of operations per injected fault.
const STEP: u64 = 250;

/// Lists get new names after this many operations, to keep reads short.
const LIST_AGE: u64 = 500;

/// The reply timeout: longer than an election, but not longer than a freeze.
const PATIENCE: Duration = Duration::from_secs(2);

/// Pairs of registers and counters. Transactions link only two keys, because the search becomes
/// infeasible with more keys and many unknown outcomes.
const PAIRS: u64 = 4;

const LISTS: u64 = 2;

/// The choices of one client.
struct Dice(u64);

impl Dice {
    /// A number below a bound (Knuth's MMIX generator).
    fn below(&mut self, bound: u64) -> u64 {
        let Dice(state) = self;
        *state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (*state >> 33) % bound
    }
}

fn list(which: u64, number: u64) -> String {
    format!("a{}.{}", which % LISTS, number / LIST_AGE)
}

/// Generates operation `number`. Every written value is unique.
fn operation(dice: &mut Dice, number: u64) -> Vec<Command> {
    let pair = dice.below(PAIRS);
    let which = dice.below(LISTS);
    let commands = match dice.below(16) {
        0..=2 => vec![format!("SET r{pair} w{number}")],
        3..=5 => vec![format!("GET r{pair}")],
        6..=7 => vec![format!("INCR n{pair}")],
        8 => vec![format!("GET n{pair}")],
        9..=10 => vec![format!("APPEND {} w{number},", list(which, number))],
        11 => vec![format!("GET {}", list(which, number))],
        12..=13 => vec![
            format!("GET r{pair}"),
            format!("SET r{pair} w{number}"),
            format!("INCR n{pair}"),
        ],
        _ => vec![
            format!("APPEND {} w{number},", list(which, number)),
            format!("GET {}", list(which + 1, number)),
            format!("APPEND {} x{number},", list(which + 1, number)),
        ],
    };
    commands.iter().map(|it| words(it)).collect()
}

fn words(command: &str) -> Command {
    command.split(' ').map(str::to_owned).collect()
}

/// Runs clients while faults are injected, then reads every key through every node.
fn record(cluster: &mut Cluster, harm: impl FnOnce(&mut Cluster, &Quota)) -> History {
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.port).collect();
    let recorder = Recorder::new();
    let quota = Quota::default();
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let (recorder, ports, quota) = (&recorder, &ports, &quota);
            scope.spawn(move || {
                let mut dice = Dice(client as u64);
                let mut client = RecordedClient::new(recorder, ports, client, PATIENCE);
                while let Some(number) = quota.begin() {
                    client.run(&operation(&mut dice, number));
                    quota.end();
                }
            });
        }
        let _over = quota.over_when_dropped();
        harm(cluster, &quota);
    });
    cluster.await_ready(&cluster.ids());
    let history = recorder.history();
    let mut keys: Vec<&Vec<u8>> = history
        .operations
        .iter()
        .flat_map(|operation| operation.commands.iter().map(|command| &command[1]))
        .collect();
    keys.sort();
    keys.dedup();
    for place in 0..ports.len() {
        let mut client = RecordedClient::new(&recorder, &ports, place, harness::PATIENCE);
        for key in &keys {
            client.run(&[words(&format!("GET {}", String::from_utf8_lossy(key)))]);
        }
    }
    recorder.history()
}

/// Saves the history to a file that outlives the test.
fn save(history: &History, name: &str) -> PathBuf {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    let mut out = BufWriter::new(File::create(&path).expect("a file"));
    history.write_json_lines(&mut out).expect("it is written");
    out.flush().expect("it is written");
    path
}

/// Checks the history both directly and from its saved file.
fn judge(history: &History, name: &str) {
    let path = save(history, name);
    let file = BufReader::new(File::open(&path).expect("a file"));
    let read = History::read_json_lines(file).expect("a history");
    assert!(read == *history, "the saved file gives a different verdict");
    let mut said = Vec::new();
    let checked =
        check_file(&path, Limits::default(), &mut said).expect("writing to a Vec succeeds");
    let said = String::from_utf8_lossy(&said);
    assert_eq!(
        checked,
        Checked::Passed,
        "{said}\ncargo run -p sim --profile sim -- check {}",
        path.display()
    );
    println!("{said}");
    fs::remove_file(path).expect("it was there");
}

fn count(history: &History, is_meant: impl Fn(&Outcome) -> bool) -> usize {
    let outcomes = history.operations.iter().map(|it| &it.outcome);
    outcomes.filter(|outcome| is_meant(outcome)).count()
}

#[test]
fn what_clients_see_of_killed_and_frozen_nodes_is_linearizable() {
    let mut cluster = Cluster::of_three();
    let history = record(&mut cluster, |cluster, quota| {
        for _ in 0..KILLS {
            let leader = cluster.leader();
            quota.during(STEP, || cluster.node_mut(leader).kill());
            quota.during(STEP, || cluster.node_mut(leader).start());
        }
        for is_leader in [true, false] {
            let leader = cluster.leader();
            let frozen = match is_leader {
                true => leader,
                false => cluster.others(leader)[0],
            };
            quota.during(STEP, || cluster.node(frozen).freeze());
            quota.during(STEP, || cluster.node(frozen).thaw());
        }
    });
    judge(&history, "killed-and-frozen.jsonl");
    let done = count(&history, |it| matches!(it, Outcome::Done(_)));
    let unknown = count(&history, |it| matches!(it, Outcome::Unknown(_)));
    assert!(10 * done > 9 * history.operations.len(), "{done} answers");
    assert!(unknown > 0, "nobody waited for a node that was killed");
}

/// Cuts off or stops a node that reads by its lease, and judges what all clients see.
fn judge_leases(is_leader: bool, is_cut: bool) {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let plan = Plan::of(3).set("read-lease", "200ms").on_bed();
    let mut cluster = Cluster::start(&plan);
    let history = record(&mut cluster, |cluster, quota| {
        let leader = cluster.leader();
        let victim = match is_leader {
            true => leader,
            false => cluster.others(leader)[0],
        };
        harness::wait_until("the node reads by its lease", || {
            quota.during(STEP / 5, || {});
            let info = cluster.node(victim).info().expect("the node answers");
            info.fields["reads_leased"] != "0"
        });
        if is_cut {
            let (network, others) = (cluster.network(), cluster.others(victim));
            quota.during(STEP, || {
                network.set_between(&[victim], &others, Link::SILENT)
            });
            quota.during(STEP, || network.heal());
        } else {
            quota.during(STEP, || cluster.node(victim).freeze());
            quota.during(STEP, || cluster.node(victim).thaw());
        }
    });
    judge(&history, &format!("leases-{is_leader}-{is_cut}.jsonl"));
    let done = count(&history, |it| matches!(it, Outcome::Done(_)));
    assert!(10 * done > 9 * history.operations.len(), "{done} answers");
}

#[test]
fn reads_by_leases_are_linearizable_under_partitions() {
    judge_leases(true, true);
    judge_leases(false, true);
}

#[test]
fn reads_by_leases_are_linearizable_under_stops() {
    judge_leases(true, false);
    judge_leases(false, false);
}

/// Cuts the power of all nodes under load.
fn record_power_cut(disk: &str) -> History {
    let mut cluster = Cluster::start(&Plan::of(3).set("test-vfs", "lossy"));
    let disk = Disk::mount(&mut cluster, disk);
    record(&mut cluster, |cluster, quota| {
        quota.during(2 * STEP, || {
            disk.cut_power(cluster);
            for node in &mut cluster.nodes {
                node.set("test-vfs", "lossy");
                node.start();
            }
        });
    })
}

#[test]
fn what_clients_see_of_a_loss_of_power_is_linearizable() {
    judge(&record_power_cut("lossy"), "power-cut.jsonl");
}

#[test]
fn without_the_sync_the_same_history_is_not_linearizable() {
    let history = record_power_cut("lossy-nosync");
    match check(&history, Limits::default()) {
        Verdict::Violation { violation, .. } => println!("{violation}"),
        other => panic!("acknowledged writes are lost, and it says {other:?}"),
    }
    let lists = list_append::check(&history).expect_err("appended tokens are lost");
    println!("{lists}");
}
