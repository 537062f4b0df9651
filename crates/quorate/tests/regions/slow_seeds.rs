//! Failovers whose seeds answer late, wrongly or not at all, as after a restart on a busy machine.
//!
//! The tests run the tool's procedure with a console that changes chosen replies, so no result depends on timing.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use procedures::console::{CallError, ClientError, Console, ProgressLine};
use procedures::outcome::{Failure, Outcome};
use procedures::regions::failover;
use server::config::Address;

use super::*;

type Reply = Result<resp::Value, ClientError>;

/// A request that a node has answered.
struct Exchange<'a> {
    address: &'a Address,
    words: String,
    timeout: Duration,
}

impl Exchange<'_> {
    fn asks_for_view(&self) -> bool {
        self.words == "QUORATE SHARD STATUS"
    }

    fn timed_out(&self) -> Reply {
        Err(ClientError::TimedOut {
            address: self.address.clone(),
            within: self.timeout,
        })
    }
}

/// Reaches real nodes, and passes each reply through `change`.
struct Meddler<F> {
    change: F,
    started: Instant,
    said: RefCell<String>,
}

impl<F: Fn(&Exchange, resp::Value) -> Reply> Console for Meddler<F> {
    fn exchange(
        &self,
        address: &Address,
        request: &[&str],
        _: Duration,
        timeout: Duration,
    ) -> Result<resp::Value, CallError> {
        let reply = harness::Connection::open(address.port).and_then(|mut it| it.ask(request));
        let reply = reply.map_err(|error| {
            CallError::BeforeSent(ClientError::Unreachable {
                address: address.clone(),
                reason: error.to_string(),
            })
        })?;
        let exchange = Exchange {
            address,
            words: request.join(" "),
            timeout,
        };
        (self.change)(&exchange, reply).map_err(CallError::AfterSent)
    }

    fn call_all(&self, addresses: &[Address], request: &[&str], timeout: Duration) -> Vec<Reply> {
        let replies = addresses.iter().map(|it| self.call(it, request, timeout));
        replies.collect()
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn sleep(&self, time: Duration) {
        std::thread::sleep(time);
    }

    fn say(&self, line: &str) {
        self.said.borrow_mut().push_str(line);
    }

    fn progress(&self) -> ProgressLine<'_> {
        Box::new(|_| {})
    }
}

/// Fails over to the west. Returns the outcome and the warnings.
fn run(
    seeds: &[&Node],
    change: impl Fn(&Exchange, resp::Value) -> Reply,
) -> (Result<Outcome, Failure>, String) {
    run_as(false, seeds, change)
}

fn run_as(
    dry_run: bool,
    seeds: &[&Node],
    change: impl Fn(&Exchange, resp::Value) -> Reply,
) -> (Result<Outcome, Failure>, String) {
    let seeds = Vec::from_iter(seeds.iter().map(|it| Address::new("127.0.0.1", it.port)));
    let arguments = failover::Arguments {
        region: "west",
        dry_run,
        accept_loss: true,
        timeout: Duration::from_secs(60),
    };
    let console = Meddler {
        change,
        started: Instant::now(),
        said: RefCell::default(),
    };
    let outcome = failover::run(&arguments, &seeds, &console);
    (outcome, console.said.take())
}

fn standing(node: &Node) -> String {
    let status = node.ask(&["QUORATE", "SHARD", "STATUS"]);
    text(&status.as_slice().expect("a map")[1])
}

fn await_silence(node: &Node) {
    wait_until("the silence of the leader", || {
        let state = ask(node, "QUORATE REGION STATE");
        state.contains("role:standby") && !state.contains("leader:1")
    });
}

fn lose_east(shards: &mut Shards) {
    (1..=2).for_each(|group| shards.node_mut((group, 1)).kill());
    await_silence(shards.node((1, 2)));
}

/// Returns shards without their east. The standby of shard 2 is down, and has missed the removal of its shard.
fn after_missed_removal() -> Shards {
    let mut shards = shards_with_standbys();
    fill(&shards);
    shards.node_mut((2, 2)).kill();
    json(shards.node((1, 1)), "remove-shard 2");
    json(shards.node((1, 1)), "status --wait standby");
    lose_east(&mut shards);
    shards
}

fn start_removed(shards: &mut Shards) {
    shards.node_mut((2, 2)).start();
    let standby = shards.node((2, 2));
    wait_until("the standby", || standby.info().is_some());
    await_silence(standby);
}

#[test]
fn a_removed_shard_retires_although_its_standby_still_replays_its_log() {
    let mut shards = after_missed_removal();
    start_removed(&mut shards);
    let seeds = [1, 2].map(|group| shards.node((group, 2)));
    let replay_time = Cell::new(Duration::from_secs(3));
    let (outcome, _) = run(&seeds, |exchange, reply| {
        match exchange.address.port == seeds[1].port && exchange.timeout < replay_time.take() {
            true => exchange.timed_out(),
            false => Ok(reply),
        }
    });
    outcome.expect("a failover");
    assert_eq!(standing(seeds[1]), "retired");
}

#[test]
fn a_failover_names_the_standby_that_it_cannot_retire() {
    let mut shards = after_missed_removal();
    let removed = address(shards.node((2, 2)));
    let line = format!("failover west --yes --accept-loss --json --cluster {removed}");
    let result = tool(shards.node((1, 2)), &line);
    assert!(
        result.code == 0 && result.stderr.contains("it may not retire"),
        "{result:?}"
    );
    let report: Value = serde_json::from_str(&result.stdout).expect("JSON");
    assert_eq!(report["left_out"][0], removed);

    start_removed(&mut shards);
    let seeds = [1, 2].map(|group| shards.node((group, 2)));
    let (outcome, said) = run(&seeds, |exchange, reply| {
        match exchange.address.port == seeds[1].port && exchange.words.starts_with("INFO") {
            true => exchange.timed_out(),
            false => Ok(reply),
        }
    });
    assert_eq!(outcome.expect("a failover").json["left_out"][0], removed);
    assert!(said.contains("the removed shard 2 takes no part"), "{said}");

    let (outcome, said) = run(&seeds, |_, reply| Ok(reply));
    assert!(outcome.expect("a failover").json["left_out"][0].is_null());
    assert_eq!((&*said, &*standing(seeds[1])), ("", "retired"));
}

#[test]
fn a_shard_is_never_reported_as_a_cluster_that_has_taken_over() {
    let mut shards = shards_with_standbys();
    let count = fill(&shards);
    lose_east(&mut shards);
    let first = shards.node((1, 2));
    let (outcome, _) = run(&[first], |exchange, reply| match exchange.asks_for_view() {
        true => exchange.timed_out(),
        false => Ok(reply),
    });
    let failure = outcome.map(|it| it.text).expect_err("a refusal");
    assert!(
        failure.to_string().contains("nothing was changed"),
        "{failure}"
    );
    assert!(ask(first, "QUORATE REGION STATE").contains("role:standby"));

    // This standby applies the first `add-shard` only after its fork.
    let has_forked = Cell::new(false);
    let (outcome, _) = run(&[first], |exchange, mut reply| {
        has_forked.set(has_forked.get() || exchange.words.contains("FORK"));
        if let resp::Value::Array(fields) = &mut reply
            && exchange.asks_for_view()
            && !has_forked.get()
        {
            fields[1] = resp::Value::Bulk(b"unsharded".to_vec());
        }
        Ok(reply)
    });
    let failure = outcome.map(|it| it.text).expect_err("a closed shard");
    assert!(failure.to_string().contains("still closed"), "{failure}");
    fail_over(&shards);
    assert_eq!(ask(first, &count), "40");
}

#[test]
fn a_cluster_without_shards_fails_over_although_its_seed_is_slow() {
    let peer = format!("127.0.0.1:{}", harness::free_ports(1)[0]);
    let mut cluster = Cluster::start(&Plan::of(1).set("peer-bind", &peer).set("region", "east"));
    (0..3).for_each(|_| add_standby(&mut cluster, &[WEST]));
    assert_eq!(ask(cluster.node(1), "SET kept 1"), "OK");
    json(cluster.node(1), "status --wait standby");
    cluster.node_mut(1).kill();
    (2..=4).for_each(|id| await_silence(cluster.node(id)));
    let seed = cluster.node(2);
    let (outcome, _) = run(&[seed], |exchange, reply| {
        match exchange.address.port == seed.port && exchange.asks_for_view() {
            true => exchange.timed_out(),
            false => Ok(reply),
        }
    });
    outcome.expect("a failover");
    assert_eq!(ask(seed, "GET kept"), "1");
}

/// Gives each shard in a view this level, and a time that is `gap_ms` later than that of the shard before it.
fn spread_times(view: &mut resp::Value, level: u32, gap_ms: i64) {
    let resp::Value::Array(fields) = view else {
        return;
    };
    if let [_, resp::Value::Integer(number), .., name, offset] = &mut fields[..]
        && *name == resp::Value::Bulk(b"clock-off-ms".to_vec())
    {
        *offset = resp::Value::Integer(*number * gap_ms);
    }
    let is_level = |it: &resp::Value| *it == resp::Value::Bulk(b"feature-level".to_vec());
    if let Some(place) = fields.iter().position(is_level) {
        fields[place + 1] = resp::Value::Integer(level.into());
    }
    fields
        .iter_mut()
        .for_each(|it| spread_times(it, level, gap_ms));
}

#[test]
fn a_drill_minds_the_times_of_the_shards_only_in_a_held_upgrade() {
    let shards = shards_with_standbys();
    fill(&shards);
    let seeds = [1, 2].map(|group| shards.node((group, 2)));
    let drill = |level, gap_ms| {
        let (outcome, _) = run_as(true, &seeds, |exchange, mut reply| {
            if exchange.asks_for_view() {
                spread_times(&mut reply, level, gap_ms);
            }
            Ok(reply)
        });
        outcome.map(|it| it.text)
    };
    drill(11, 3_600_000).expect("a drill");
    drill(10, 5_000).expect("a drill");
    let failure = drill(10, 5_001).expect_err("a refusal").to_string();
    assert!(
        failure.contains("the time of shard 2 is 5 s ahead of shard 1"),
        "{failure}"
    );
}
