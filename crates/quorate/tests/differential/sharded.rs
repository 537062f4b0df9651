//! Runs the comparisons through the ordinary ports of three shards, while slots move.
//!
//! `QUORATE_DIFFERENTIAL_SHARDS=1` gives every test such a cluster. The test here is a short form.
//! `sharded.toml` lists the further differences.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread::{self, JoinHandle};

use harness::{Connection, Plan, Redis, Shards, poll};

use super::compare::Reply;
use super::differences::Differences;
use super::families::compare_family;
use super::generator::{Command, Generator, command};
use super::pair::Servers;
use super::{Report, Tracked, check_differences, compare_generated};

pub static DIFFERENCES: LazyLock<Differences> = LazyLock::new(Differences::of_shards);

pub fn is_requested() -> bool {
    std::env::var_os("QUORATE_DIFFERENTIAL_SHARDS").is_some_and(|it| it == "1")
}

/// Returns true if inline commands have a transaction that shards refuse.
pub fn bars_transaction(lines: &str) -> bool {
    let queued = lines.lines().skip_while(|line| *line != "MULTI");
    let mut commands = queued.map(|line| Command::from_iter(line.split(' ').map(Vec::from)));
    commands.any(|command| DIFFERENCES.bar_from_transactions(&command))
}

/// Three shards of one node. A new shard replaces the third again and again.
pub struct Turnover {
    /// The ordinary ports of the shards that stay. Connections take them in turn.
    ports: [u16; 2],
    connection_count: Cell<usize>,
    progress: Arc<Progress>,
    thread: Option<JoinHandle<Shards>>,
}

#[derive(Default)]
struct Progress {
    replaced_count: AtomicUsize,
    must_stop: AtomicBool,
}

impl Turnover {
    pub fn start() -> Turnover {
        // A busy machine must not look like a lost quorum.
        let mut shards = Shards::of(3, &Plan::of(1).set("request-timeout", "25s"));
        let ports = [2, 1].map(|group| shards.node((group, 1)).port);
        let progress = Arc::new(Progress::default());
        let shared = Arc::clone(&progress);
        let thread = thread::spawn(move || {
            while !shared.must_stop.load(Ordering::Relaxed) {
                replace_last(&mut shards);
                shared.replaced_count.fetch_add(1, Ordering::Relaxed);
            }
            shards
        });
        Turnover {
            ports,
            connection_count: Cell::new(0),
            progress,
            thread: Some(thread),
        }
    }

    pub fn use_one_node(&mut self) {
        self.ports = [self.ports[0]; 2];
    }

    pub fn connect(&self) -> Connection {
        let number = self
            .connection_count
            .replace(self.connection_count.get() + 1);
        Connection::open(self.ports[number % self.ports.len()]).expect("a connection to a shard")
    }
}

impl Drop for Turnover {
    fn drop(&mut self) {
        self.progress.must_stop.store(true, Ordering::Relaxed);
        let shards = self.thread.take().map(JoinHandle::join);
        let count = self.progress.replaced_count.load(Ordering::Relaxed);
        println!("{count} shards were replaced");
        let has_failed = matches!(shards, Some(Err(_)));
        assert!(!has_failed || thread::panicking(), "a shard did not leave");
    }
}

fn replace_last(shards: &mut Shards) {
    let (old, new) = (shards.groups.len(), shards.start_group());
    shards.add(new);
    shards.remove(u32::try_from(old).expect("a shard's number"));
    shards.await_rest();
    let node = shards.node_mut((old, 1));
    node.terminate();
    let exit = poll("the removed shard stops", || node.exit());
    assert_eq!(exit.code, Some(0), "{}", exit.stderr);
    std::fs::remove_dir_all(node.data_dir()).expect("the data can be removed");
}

impl Tracked {
    /// Sends a pipeline in pieces, so that the listed differences leave both servers with the same data.
    ///
    /// It omits the commands that shards refuse in a transaction. An EXEC with watches ends its piece, because
    /// [`Tracked::repeat_if_aborted`] may follow.
    pub(super) fn batch_for_shards(&mut self, commands: &[Command], report: &mut Report) {
        let is = |command: &Command, name: &str| command[0].eq_ignore_ascii_case(name.as_bytes());
        let mut start = 0;
        for (at, command) in commands.iter().enumerate() {
            let follows = |name| commands[start..at].iter().any(|it| is(it, name));
            if is(command, "exec") && (self.is_watching || follows("watch")) {
                self.pipeline(&commands[start..=at], report);
                start = at + 1;
            } else if DIFFERENCES.bar_from_transactions(command)
                && (self.queued.is_some() || follows("multi"))
            {
                self.pipeline(&commands[start..at], report);
                start = at + usize::from(self.queued.is_some());
            }
        }
        self.pipeline(&commands[start..], report);
    }

    /// Repeats a transaction that only the shards have aborted, as its client would. Returns the reply to EXEC.
    pub(super) fn repeat_if_aborted(&mut self, redis: &Reply, quorate: Reply) -> Reply {
        let is_aborted =
            matches!(&quorate.1[..], b"*-1\r\n" | b"_\r\n") && redis.0.as_slice().is_some();
        let Some(queued) = self
            .queued
            .as_ref()
            .filter(|_| is_aborted && self.is_watching)
        else {
            return quorate;
        };
        for command in [command!["MULTI"]].iter().chain(queued) {
            self.pair.quorate.exchange(command);
        }
        self.pair.quorate.exchange(&command!["EXEC"])
    }
}

#[test]
fn three_shards_answer_as_one_redis_while_slots_move() {
    const FAMILIES: [fn(&mut Generator) -> Command; 5] = [
        |generator| generator.of_family("sets"),
        |generator| generator.of_family("sorted_sets"),
        |generator| generator.of_family("sort"),
        Generator::stream,
        Generator::redis_addition,
    ];
    let Some(redis) = Redis::reference(&[]) else {
        return;
    };
    let servers = Servers::beside_shards(redis);
    compare_generated(&servers, 1_000);
    for generate in FAMILIES {
        compare_family(&servers, generate, 200);
    }
    check_differences(&servers, &DIFFERENCES);
}
