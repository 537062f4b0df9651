//! Many clients repeat each row of the command table at a node with little memory. The node must
//! live, start again and accept deletions.
//!
//! The clients send twice as much for as long as the node's memory grows, so the time goes to the rows
//! that can fill it. `QUORATE_TEST_LONG=1` also follows slow growth, and restarts the node more often.

mod loads;

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write as _};
use std::{env, thread};

use harness::{Cluster, Connection, Node, PATIENCE, encode, text, wait_until};
use kv::{CommandFlags, CommandSpec, Group};
use kv_testing::plan::group_of;
use kv_testing::support::commands_in;
use resp::Value;

use self::loads::{Data, Load, Variant};

const MEMORY_BYTES: u64 = 192 << 20;

/// The requests of each client in the first wave at a Bloom filter, where each item touches several pages.
const BURST_REPEATS: usize = 128;

/// The reply that ends a client's part of a wave. Some rows have no reply, or several.
const END: &str = "the end of the wave";

struct Form {
    client_count: usize,
    /// The number of elements in a long value or request.
    size: usize,
    /// The clients go on while a request adds this much memory.
    growth_bytes_min: u64,
    /// The requests of each client in the first wave, and the most in any.
    repeats: (usize, usize),
    /// The limit for generated requests, whose large counts would take minutes.
    steps_max: &'static str,
    /// Each variant has its own waves, and the node restarts after each load that has filled it.
    is_thorough: bool,
}

const SHORT: Form = Form {
    client_count: 8,
    size: 32,
    growth_bytes_min: 48 << 10,
    repeats: (1, 32),
    steps_max: "20000",
    is_thorough: false,
};

const LONG: Form = Form {
    client_count: 32,
    size: 512,
    growth_bytes_min: 1 << 10,
    repeats: (4, 4_096),
    steps_max: "1000000",
    is_thorough: true,
};

#[test]
fn it_outlives_every_row_starts_again_and_accepts_deletions() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let form = env::var_os("QUORATE_TEST_LONG").map_or(SHORT, |_| LONG);
    let mut groups = BTreeMap::<Group, Vec<_>>::new();
    for spec in loads::rows() {
        groups.entry(group_of(spec)).or_default().push(spec);
    }
    let mut failures = Vec::new();
    for (group, rows) in groups {
        let mut data = Data::new(group, form.size);
        let mut trial = Trial::start(&form, &data);
        for spec in rows {
            if let Err(failure) = trial.repeat_row(spec, &mut data) {
                failures.push(format!("{}: {failure}", spec.full_name()));
                trial = Trial::start(&form, &data);
            }
        }
        let ended = trial.restart().and_then(|()| trial.reset(&data));
        failures.extend(ended.err().map(|failure| format!("{group:?}: {failure}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

struct Trial<'a> {
    form: &'a Form,
    cluster: Cluster,
    /// Requests may have changed the data since the last reset.
    is_changed: bool,
}

impl Trial<'_> {
    fn start<'a>(form: &'a Form, data: &Data) -> Trial<'a> {
        let plan = harness::Plan::of(1).on_bed().with_memory(MEMORY_BYTES);
        // In the default mode, the node refuses the rows of CLUSTER.
        let plan = plan.set("redis-mode", "cluster");
        let cluster = Cluster::start(&plan.set("request-timeout", "100s"));
        let trial = Trial {
            form,
            cluster,
            is_changed: true,
        };
        trial.run(&data.templates).expect("the templates fit");
        trial
    }

    fn repeat_row(&mut self, spec: &'static CommandSpec, data: &mut Data) -> Result<(), String> {
        for load in data.loads(spec, self.form.is_thorough) {
            if self.is_changed {
                self.reset(data)?;
            }
            self.is_changed = spec.is_write() || load.variants == [Variant::OnPromise];
            let done = self.repeat(&load);
            done.map_err(|failure| format!("{:?}: {failure}", load.variants))?;
        }
        Ok(())
    }

    /// Sends growing waves. All clients stay until the end, with whatever they hold.
    fn repeat(&mut self, load: &Load) -> Result<(), String> {
        let (mut repeats, mut repeats_max) = self.form.repeats;
        let (mut clients, mut replies) = (Vec::new(), Replies::default());
        self.exchange(&load.preparation(self.form.steps_max))?;
        if load.variants == [Variant::OnPromise] && load.spec.is_write() {
            // A promise can use up the room until its renewal.
            wait_until("the node takes writes beside its promise", || {
                self.run(&encode(&["SET", "other", "1"])).is_ok()
            });
            // One burst must be able to fill it, before the node measures again.
            if load.spec.group == Group::Bloom {
                (repeats, repeats_max) = (BURST_REPEATS, repeats_max.max(8 * BURST_REPEATS));
            }
        }
        let mut before = self.held_bytes()?;
        while repeats <= repeats_max {
            let count = self.form.client_count * repeats;
            let wave = (0..self.form.client_count).map(|_| self.connect());
            let mut wave = wave.collect::<Result<Vec<_>, _>>()?;
            thread::scope(|scope| {
                let threads = wave.iter_mut().enumerate().map(|(at, client)| {
                    let numbers = (count + at * repeats..).take(repeats);
                    let requests = Vec::from_iter(numbers.map(|it| load.request(it))).concat();
                    scope.spawn(move || send(client, load.spec, &requests, at % 2 == 1))
                });
                for thread in Vec::from_iter(threads) {
                    replies.add(thread.join().expect("the client ends"));
                }
            });
            clients.extend(wave);
            let after = self.held_bytes()?;
            if after < before + count as u64 * self.form.growth_bytes_min {
                break;
            }
            (before, repeats, self.is_changed) = (after, 2 * repeats, true);
        }
        if load.is_valid && !replies.has_success {
            return Err(format!("no request was accepted: {:?}", replies.error));
        }
        // Abandoned cursors outlast their index, and would leave the next row no room for its own.
        let has_cursors = load.spec.is_query() && repeats > self.form.repeats.0;
        if has_cursors || (replies.has_oom && self.form.is_thorough) {
            self.restart()?;
        }
        if let Some(undo) = load.undo(2 * self.form.client_count * repeats) {
            self.exchange(&undo)?;
        }
        Ok(())
    }

    fn restart(&mut self) -> Result<(), String> {
        self.held_bytes()?;
        let node = self.cluster.node_mut(1);
        node.kill();
        node.start();
        wait_until("the node serves or ends", || {
            node.exit().is_some() || node.is_ready()
        });
        let held = self.held_bytes().map(drop);
        held.map_err(|failure| format!("at the next start, {failure}"))
    }

    /// Deletes what the clients have added, and restores the values when the node takes writes again.
    fn reset(&mut self, data: &Data) -> Result<(), String> {
        if self
            .run(&[data.deletions(), data.values()].concat())
            .is_ok()
        {
            return Ok(());
        }
        self.run(&data.deletions())?;
        let mut restored = Ok(());
        wait_until("the node takes writes after the deletions", || {
            restored = self.run(&[data.deletions(), data.values()].concat());
            !restored.as_ref().is_err_and(|it| it.starts_with("OOM"))
        });
        restored
    }

    fn held_bytes(&self) -> Result<u64, String> {
        let info = text(&self.exchange(&encode(&["INFO", "memory"]))?[0]);
        let field = |name| {
            info.lines()
                .find_map(|it| it.strip_prefix(name)?.parse().ok())
        };
        // Releases up to 0.4.0 report only the second.
        let bytes = field("allocator_allocated:").or_else(|| field("used_memory_rss:"));
        bytes.ok_or(info)
    }

    /// Sends requests that must succeed.
    fn run(&self, requests: &[u8]) -> Result<(), String> {
        let replies = self.exchange(requests)?;
        let error = replies.iter().find(|reply| reply.as_error().is_some());
        error.map_or(Ok(()), |error| Err(text(error)))
    }

    fn exchange(&self, requests: &[u8]) -> Result<Vec<Value>, String> {
        let mut client = self.connect()?;
        let count = commands_in(requests).len();
        let replies = client.send(requests);
        let replies = replies.and_then(|()| (0..count).map(|_| client.receive()).collect());
        replies.map_err(|error| self.explain(&error))
    }

    fn connect(&self) -> Result<Connection, String> {
        let mut client = Connection::open(self.node().port).map_err(|it| self.explain(&it))?;
        // A request waits for the transactions of all other clients.
        client.set_patience(4 * PATIENCE);
        Ok(client)
    }

    fn explain(&self, error: &std::io::Error) -> String {
        let log = self.node().log();
        let last = log.lines().last().unwrap_or_default();
        format!("the node does not answer ({error}): {last}")
    }

    fn node(&self) -> &Node {
        self.cluster.node(1)
    }
}

/// Sends one client's part of a wave. The node may refuse anything, or disconnect the client.
fn send(
    client: &mut Connection,
    spec: &CommandSpec,
    requests: &[u8],
    is_transaction: bool,
) -> Replies {
    let end = encode(&["PING", END]);
    let bytes = match is_transaction {
        true => [&encode(&["MULTI"]), requests, &encode(&["EXEC"]), &end].concat(),
        // This client stays behind and waits.
        false if spec.flags.contains(CommandFlags::BLOCKING) => [&end, requests].concat(),
        false => [requests, &end].concat(),
    };
    let (mut sender, mut replies) = (client.sender(), Replies::default());
    thread::scope(|scope| {
        scope.spawn(move || sender.write_all(&bytes));
        for position in 0.. {
            let reply = match client.receive() {
                Ok(reply) => reply,
                Err(error) => {
                    let is_wrong =
                        matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::InvalidData);
                    return assert!(!is_wrong, "{}: {error}", spec.full_name());
                }
            };
            let last = reply.as_slice().and_then(<[Value]>::last);
            match last.unwrap_or(&reply).as_bytes() {
                Some(word) if word == END.as_bytes() => return,
                Some(word) if is_transaction && (position == 0 || word == b"QUEUED") => {}
                _ => replies.note(last.filter(|_| is_transaction).unwrap_or(&reply)),
            }
        }
    });
    replies
}

#[derive(Default)]
struct Replies {
    has_success: bool,
    has_oom: bool,
    error: Option<String>,
}

impl Replies {
    fn note(&mut self, reply: &Value) {
        let error = reply.as_error().map(|_| text(reply));
        self.add(Replies {
            has_success: error.is_none(),
            has_oom: error.as_ref().is_some_and(|it| it.contains("OOM")),
            error,
        });
    }

    fn add(&mut self, other: Replies) {
        self.has_success |= other.has_success;
        self.has_oom |= other.has_oom;
        self.error = self.error.take().or(other.error);
    }
}
