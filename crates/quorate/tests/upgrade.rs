//! Rolling upgrades under load. No command fails, and the feature level rises after the last node
//! unless it is capped.
//!
//! By default `test-feature-level` makes this binary pose as the last release. `tests/upgrade/run`
//! uses that release's real binary.

mod sharded;
mod way_back;

use std::{
    path::PathBuf,
    process::{Command, Output},
    sync::mpsc::{Sender, TryRecvError, channel},
    thread::{self, JoinHandle},
};

use kv::FEATURE_LEVEL;
use resp::Value;

use harness::{
    Cluster, Exit, Plan, Shards, SlotClient, free_ports,
    load::{Load, Seen, Task, check_appended},
    output, poll, quorate, text, wait_until,
};

/// Replies that clients get before and after something is done to a node.
const REPLIES_BETWEEN: u64 = 200;

/// The highest feature level of the last release.
const LAST_LEVEL: u32 = FEATURE_LEVEL - 1;

/// A round of commands. Each `#` stands for the number of the round.
const ROUND: [&str; 16] = [
    "RPUSH list # a# b#",
    "BLMOVE list moved LEFT RIGHT 0",
    "HSET hash field# # brief# #",
    "HPEXPIRE hash 50 FIELDS 1 brief#",
    "SADD set # a# b#",
    "SPOP set",
    "ZADD zset # a# #.5 b#",
    "BZPOPMIN zset 0.01",
    "ZUNIONSTORE union 2 zset set",
    "XADD stream MAXLEN ~ 100 * round #",
    "PFADD sketch #",
    "GEOADD places 13.# 38.# place#",
    "SETRANGE long 66000 #",
    "SETBIT long # 1",
    "BRPOP nothing 0.01",
    "EVAL redis.call('SADD','drawn',math.random(1000)) 0",
];

fn old_level() -> String {
    LAST_LEVEL.to_string()
}

/// Returns the program of the last release, if `tests/upgrade/run` has built it.
fn old_program() -> Option<PathBuf> {
    std::env::var_os("QUORATE_OLD_PROGRAM").map(PathBuf::from)
}

/// Makes a cluster start with the older release.
fn old_plan(plan: Plan) -> Plan {
    match old_program() {
        Some(program) => Plan {
            program: Some(program),
            ..plan
        },
        None => plan.set("test-feature-level", &old_level()),
    }
}

/// Makes a node run the older release from its next start on.
fn make_old(node: &mut harness::Node) {
    node.unset("peer-compression");
    match old_program() {
        Some(program) => node.set_program(&program),
        None => node.set("test-feature-level", &old_level()),
    }
}

/// Makes a node run this release, or the given new program, from its next start on.
fn make_new(node: &mut harness::Node) {
    let given = std::env::var_os("QUORATE_NEW_PROGRAM").map(PathBuf::from);
    node.set_program(&given.unwrap_or_else(|| env!("CARGO_BIN_EXE_quorate").into()));
    node.unset("test-feature-level");
    node.set("peer-compression", "yes");
}

/// Runs a command of the program against a node.
fn run(cluster: &Cluster, node: usize, args: &[&str]) -> Output {
    let seed = format!("127.0.0.1:{}", cluster.node(node).port);
    Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(args)
        .args(["--cluster", &seed])
        .output()
        .expect("the binary runs")
}

fn status(cluster: &Cluster) -> String {
    let output = run(cluster, 1, &["status"]);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn level(cluster: &Cluster, node: usize) -> Option<String> {
    let info = cluster.node(node).info()?;
    info.fields.get("feature_level").cloned()
}

fn set_lease(cluster: &Cluster, length: &str) {
    let mut connection = cluster.node(1).connect();
    connection.call(&["CONFIG", "SET", "read-lease", length]);
}

fn await_level(cluster: &Cluster, ids: &[usize], wanted: &str) {
    poll(&format!("nodes {ids:?} are at level {wanted}"), || {
        let is_there = |id: &usize| level(cluster, *id).as_deref() == Some(wanted);
        ids.iter().all(is_there).then_some(())
    });
}

fn await_status(cluster: &Cluster, part: &str) {
    poll(&format!("the status says {part:?}"), || {
        status(cluster).contains(part).then_some(())
    });
}

fn await_exit(cluster: &mut Cluster, id: usize) -> Exit {
    poll("the node stops", || cluster.node_mut(id).exit())
}

/// Stops a node as an operator would, applies `change`, and starts it again.
fn restart(cluster: &mut Cluster, id: usize, change: impl FnOnce(&mut harness::Node)) {
    cluster.node(id).terminate();
    let exit = await_exit(cluster, id);
    assert_eq!(exit.code, Some(0), "{}", exit.stderr);
    change(cluster.node_mut(id));
    cluster.node_mut(id).start();
    cluster.await_ready(&[id]);
    // With shards, a node can relay a read while it still replays its log.
    poll("the node has caught up", || {
        let info = cluster.node(id).info()?;
        (info.fields.get("node_state")? == "ready").then_some(())
    });
}

/// Restarts a node while clients of the others write and read. No command may fail.
fn restart_under_load(
    cluster: &mut Cluster,
    id: usize,
    round: usize,
    change: impl FnOnce(&mut harness::Node),
) -> Vec<Seen> {
    let mut load = Load::new();
    for other in cluster.others(id) {
        let port = cluster.node(other).port;
        let counter = || "counter".to_owned();
        load.spawn(port, Task::Increment { key: counter() });
        load.spawn(port, Task::ReadCounter { key: counter() });
        let client = format!("{round:02}-{other}");
        let key = "journal".to_owned();
        load.spawn(port, Task::Append { key, client });
    }
    load.await_progress(REPLIES_BETWEEN);
    restart(cluster, id, change);
    load.await_progress(REPLIES_BETWEEN);
    let seen = load.stop();
    for one in &seen {
        assert!(one.errors.is_empty(), "{:?}", one.errors);
        assert_eq!((one.unknown, one.refused), (0, 0));
        assert!(one.acknowledged > 0);
    }
    seen
}

#[test]
fn a_rolling_upgrade_fails_no_command_and_raises_the_level_at_its_end() {
    let mut cluster = Cluster::start(&Plan::of(3).set("test-feature-level", &old_level()));
    await_level(&cluster, &[1, 2, 3], &old_level());
    let (mut increments, mut appended) = (0, Vec::new());
    // Twice: to the same release, and to the next.
    for round in 0..6 {
        let id = round % 3 + 1;
        let is_upgrade = round >= 3;
        let seen = restart_under_load(&mut cluster, id, round, |node| {
            if is_upgrade {
                make_new(node);
            }
        });
        for (at, one) in seen.into_iter().enumerate() {
            match at % 3 {
                0 => increments += one.acknowledged,
                2 => appended.push(one),
                _ => {}
            }
        }
        match round {
            3 => await_status(&cluster, "a newer Quorate runs on nodes 2, 3, too"),
            4 => await_status(&cluster, "a newer Quorate runs on node 3, too"),
            _ => {}
        }
        if round < 5 {
            assert_eq!(level(&cluster, id), Some(old_level()), "round {round}");
        }
    }
    await_level(&cluster, &[1, 2, 3], &FEATURE_LEVEL.to_string());
    let counter = text(&cluster.ask_all(&["GET", "counter"]));
    assert_eq!(counter, increments.to_string());
    let journal = text(&cluster.ask_all(&["GET", "journal"]));
    check_appended(&journal, &appended.iter().collect::<Vec<_>>());
    let text = status(&cluster);
    assert!(!text.contains("feature level"), "nothing is left: {text}");

    // An older release can now neither restart nor join.
    let old = cluster.others(cluster.leader())[0];
    cluster.node(old).terminate();
    await_exit(&mut cluster, old);
    cluster
        .node_mut(old)
        .set("test-feature-level", &old_level());
    cluster.node_mut(old).start();
    let exit = await_exit(&mut cluster, old);
    assert_eq!(exit.code, Some(2), "{}", exit.stderr);
    let last = exit.stderr.lines().last().unwrap_or_default();
    let expected = &format!(
        "this cluster runs at feature level {FEATURE_LEVEL}, this program knows {LAST_LEVEL}: install a newer Quorate"
    );
    assert!(last.contains(expected), "{last}");
    make_new(cluster.node_mut(old));
    cluster.node_mut(old).start();
    cluster.await_ready(&[old]);
    let newcomer = cluster.join(1, &[("test-feature-level", &old_level())]);
    let exit = await_exit(&mut cluster, newcomer);
    assert_eq!(exit.code, Some(1), "{}", exit.stderr);
    assert!(exit.stderr.contains(expected), "{}", exit.stderr);
    make_new(cluster.node_mut(newcomer));
    cluster.node_mut(newcomer).start();
    cluster.await_ready(&[newcomer]);
    await_level(&cluster, &[newcomer], &FEATURE_LEVEL.to_string());
}

#[test]
fn a_cluster_of_an_older_release_outlasts_an_early_upgrade_and_rises_when_all_have_stopped() {
    let mut cluster = Cluster::start(&Plan::of(3).set("test-feature-level", "9"));
    cluster.node(1).connect().call(&["SET", "k", "old"]);
    let early = cluster.others(cluster.leader())[0];
    let others = cluster.others(early);
    cluster.node(early).terminate();
    await_exit(&mut cluster, early);
    make_new(cluster.node_mut(early));
    cluster.node_mut(early).start();
    wait_until("the new node names the cause", || {
        (cluster.node(early).log()).contains("upgrade to release 0.8.0 first")
    });
    let refusal = text(&cluster.node(early).ask(&["GET", "k"]));
    assert!(refusal.starts_with("LOADING "), "{refusal}");
    for &id in &others {
        cluster.node(id).connect().call(&["APPEND", "k", "."]);
    }

    others.iter().for_each(|id| cluster.node_mut(*id).kill());
    for &id in &others {
        make_new(cluster.node_mut(id));
        cluster.node_mut(id).start();
    }
    await_level(&cluster, &[1, 2, 3], &FEATURE_LEVEL.to_string());
    assert_eq!(text(&cluster.ask_all(&["GET", "k"])), "old..");
}

#[test]
fn a_cluster_walks_to_this_release_back_and_forth_while_its_operator_holds_the_level() {
    let mut walk = Walk::begin();
    for id in 1..=3 {
        walk.install(id, make_new);
        if id == 2 {
            walk.send_snapshot(2, 3);
            walk.send_snapshot(3, 1);
        }
    }
    await_level(&walk.cluster, &[1, 2, 3], &old_level());
    await_status(&walk.cluster, "feature-level-max holds it back on node");
    for id in 1..=3 {
        walk.install(id, make_old);
    }
    // The last pass has no leases.
    set_lease(&walk.cluster, "off");
    walk.has_leases = false;
    for id in 1..=3 {
        walk.install(id, make_new);
    }
    let mut cluster = walk.cluster;
    let finished = way_back::tool(cluster.node(1), &["finish-upgrade"]);
    assert_eq!(finished.code, 0, "{finished:?}");
    let known =
        cluster.node(1).info().expect("a node that answers").fields["feature_level_known"].clone();
    await_level(&cluster, &[1, 2, 3], &known);
    // The level survives a crash of all nodes.
    for id in 1..=3 {
        cluster.node_mut(id).kill();
    }
    for id in 1..=3 {
        cluster.node_mut(id).start();
    }
    cluster.await_ready(&[1, 2, 3]);
    await_level(&cluster, &[1, 2, 3], &known);
}

#[test]
fn a_cluster_becomes_the_first_shard_without_a_stop() {
    let mut shards = Shards::around(Cluster::start(&old_plan(Plan::of(3))), &Plan::of(1));
    let keys: Vec<String> = (0..40).map(|number| format!("key:{number}")).collect();
    for key in &keys {
        shards.node((1, 1)).connect().call(&["SET", key, key]);
    }
    let mut increments = 0;
    for id in 1..=3 {
        let seen = restart_under_load(shards.group_mut(1), id, id, |node| {
            make_new(node);
            node.set("direct-bind", &format!("127.0.0.1:{}", free_ports(1)[0]));
        });
        increments += seen
            .iter()
            .step_by(3)
            .map(|it| it.acknowledged)
            .sum::<u64>();
    }
    await_level(shards.group(1), &[1, 2, 3], &FEATURE_LEVEL.to_string());
    let second = shards.start_group();

    let mut client = SlotClient::new(vec![shards.node((1, 2)).port]);
    let mut rounds = 0;
    let mut add = quorate();
    add.args([
        "add-shard",
        &shards.peer_address(second),
        "--cluster",
        &shards.client_address(1),
    ]);
    thread::scope(|scope| {
        let adding = scope.spawn(|| output(&mut add));
        while !adding.is_finished() {
            rounds += 1;
            for key in &keys {
                let length = client.call(&["APPEND", key, "."]);
                assert_eq!(length, Value::Integer(key.len() as i64 + rounds));
            }
        }
        let added = adding.join().expect("no panic");
        assert_eq!(added.code, 0, "{added:?}");
    });
    for key in &keys {
        let expected = key.clone() + &".".repeat(rounds as usize);
        assert_eq!(text(&client.call(&["GET", key])), expected);
    }
    assert_eq!(
        text(&client.call(&["GET", "counter"])),
        increments.to_string()
    );
    assert_ne!(shards.node((second, 1)).own_key_count(), 0);
}

#[test]
fn a_cluster_of_shards_is_upgraded_while_its_relays_serve_and_its_slots_move() {
    // Slots move only between shards of one level.
    let plan = old_plan(Plan::of(3)).set("feature-level-max", &old_level());
    let mut shards = Shards::of(2, &plan);
    let mut rounds = 0;
    let mut count_through_every_node = |shards: &Shards| {
        for node in shards.groups.iter().flat_map(|group| &group.nodes) {
            rounds += 1;
            let mut connection = node.connect();
            for number in 0..20 {
                let count = connection.call(&["INCR", &format!("key:{number}")]);
                assert_eq!(count, Value::Integer(rounds));
            }
        }
    };
    for (group, id) in [(2, 1), (1, 1), (2, 2), (2, 3), (1, 2), (1, 3)] {
        count_through_every_node(&shards);
        restart(shards.group_mut(group), id, make_new);
        if (group, id) == (2, 3) {
            // An old shard joins a new one and a mixed one, and gets slots from both.
            let third = shards.start_group();
            shards.add(third);
            shards.await_rest();
            assert_ne!(shards.node((third, 1)).own_key_count(), 0);
        }
    }
    count_through_every_node(&shards);
    shards.remove(3);
    shards.await_rest();
    shards.groups.pop();
    count_through_every_node(&shards);
}

/// A cluster whose nodes change their programs one by one, and the replies that its clients got.
struct Walk {
    cluster: Cluster,
    /// Increments that were acknowledged, and those whose client lost its node.
    increments: (u64, u64),
    appended: Vec<Seen>,
    rounds: usize,
    has_leases: bool,
}

impl Walk {
    /// Starts three old nodes with short logs, a capped feature level, and read leases.
    fn begin() -> Walk {
        let level = old_level();
        let settings = [
            ("feature-level-max", level.as_str()),
            ("state-check-entries", "8"),
            ("wal-segment-size", "256KiB"),
            ("max-entry-size", "96KiB"),
            ("max-batch-size", "32KiB"),
            ("snapshot-log-size-min", "512KiB"),
            ("snapshot-log-percent", "50"),
            ("log-tail-size", "64KiB"),
        ];
        let plan = settings
            .iter()
            .fold(Plan::of(3), |plan, (key, value)| plan.set(key, value));
        let cluster = Cluster::start(&old_plan(plan));
        await_level(&cluster, &[1, 2, 3], &level);
        set_lease(&cluster, "200ms");
        let mut walk = Walk {
            has_leases: true,
            cluster,
            increments: (0, 0),
            appended: Vec::new(),
            rounds: 0,
        };
        walk.lead_in_turn();
        walk
    }

    /// Exchanges a node's program while clients write through all nodes.
    fn install(&mut self, id: usize, change: fn(&mut harness::Node)) {
        let collections = Collections::start(&self.cluster, id);
        let load = self.load();
        restart(&mut self.cluster, id, change);
        self.stop(load, Some(id));
        collections.stop();
        self.lead_in_turn();
    }

    /// Lets each node lead, whichever program it runs, and compares what the nodes hold.
    fn lead_in_turn(&mut self) {
        for id in 1..=3 {
            let collections = Collections::start(&self.cluster, id % 3 + 1);
            let load = self.load();
            self.lead(id);
            self.write_many_keys(id % 3 + 1);
            self.stop(load, None);
            collections.stop();
        }
        self.check();
    }

    /// Sends a write of thousands of keys.
    fn write_many_keys(&self, id: usize) {
        let value = format!("round-{:03}", self.rounds);
        let keys: Vec<String> = (0..4_200).map(|number| format!("m:{number}")).collect();
        let pairs = keys.iter().flat_map(|key| [key.as_str(), &value]);
        let request: Vec<&str> = ["MSET"].into_iter().chain(pairs).collect();
        assert_eq!(text(&self.cluster.node(id).ask(&request)), "OK");
        assert_eq!(text(&self.cluster.ask_all(&["GET", "m:4199"])), value);
    }

    fn lead(&self, id: usize) {
        poll("leadership is handed over", || {
            let leader = self.cluster.leader();
            if leader != id {
                let transfer = ["QUORATE", "TRANSFER", &id.to_string()];
                self.cluster.node(leader).ask(&transfer);
            }
            (leader == id).then_some(())
        });
    }

    /// Makes one node catch up by a snapshot of another.
    fn send_snapshot(&mut self, from: usize, to: usize) {
        self.lead(from);
        let received = |cluster: &Cluster| {
            let log = cluster.node(to).log();
            log.matches("a snapshot is being received").count()
        };
        let before = received(&self.cluster);
        let (cluster, has) = (&mut self.cluster, |info: harness::Info| info.commit);
        let has = cluster.node(to).info().map_or(0, has);
        cluster.node_mut(to).kill();
        let mut connection = cluster.node(from).connect();
        let value = "x".repeat(10_000);
        poll("the log is cut", || {
            for number in 0..50 {
                let reply = connection.call(&["SET", &format!("fill:{number}"), &value]);
                assert!(reply.is_ok(), "{}", text(&reply));
            }
            let info = cluster.node(from).info()?;
            let first: u64 = info.fields["log_first_index"].parse().ok()?;
            (first > has + 1).then_some(())
        });
        cluster.node_mut(to).start();
        cluster.await_ready(&[to]);
        assert!(received(cluster) > before);
        self.check();
    }

    /// Starts clients on every node and waits for progress.
    fn load(&mut self) -> Load {
        self.rounds += 1;
        let mut load = Load::new();
        for node in &self.cluster.nodes {
            let (key, client) = (
                "journal".to_owned(),
                format!("{:02}-{}", self.rounds, node.id),
            );
            load.spawn(node.port, Task::Append { key, client });
            let key = || "counter".to_owned();
            load.spawn(node.port, Task::Increment { key: key() });
            load.spawn(node.port, Task::ReadCounter { key: key() });
        }
        load.await_progress(REPLIES_BETWEEN);
        load
    }

    /// Stops the clients after more progress. Only clients of the stopped node may have seen an
    /// error: a closed connection.
    fn stop(&mut self, load: Load, stopped: Option<usize>) {
        load.await_progress(REPLIES_BETWEEN);
        for (at, seen) in load.stop().into_iter().enumerate() {
            if stopped != Some(at / 3 + 1) {
                assert!(seen.errors.is_empty(), "{:?}", seen.errors);
                assert!(seen.acknowledged > 0);
            }
            assert_eq!(seen.refused, 0, "{:?}", seen.errors);
            match at % 3 {
                0 => self.appended.push(seen),
                1 => {
                    self.increments.0 += seen.acknowledged;
                    self.increments.1 += seen.unknown;
                }
                _ => {}
            }
        }
    }

    /// Checks that all nodes hold the same, and every acknowledged write.
    fn check(&self) {
        let (acknowledged, unknown) = self.increments;
        let counter = text(&self.cluster.ask_all(&["GET", "counter"]));
        let counter: u64 = counter.parse().expect("a number");
        assert!((acknowledged..=acknowledged + unknown).contains(&counter));
        let journal = text(&self.cluster.ask_all(&["GET", "journal"]));
        check_appended(&journal, &self.appended.iter().collect::<Vec<_>>());
        let digest = text(&self.cluster.ask_all(&["DEBUG", "DIGEST"]));
        assert_eq!(digest.len(), 40, "{digest}");
        poll("all nodes count the same for maxmemory", || {
            let counts = [1, 2, 3].map(|id| {
                let memory = text(&self.cluster.node(id).ask(&["INFO", "memory"]));
                let count = memory
                    .lines()
                    .find(|line| line.starts_with("used_memory_dataset:"));
                count.expect("the count").to_owned()
            });
            counts.iter().all(|count| *count == counts[0]).then_some(())
        });
        for node in &self.cluster.nodes {
            let info = node.info().expect("a node that answers");
            assert_eq!(info.fields["state_differing_nodes"], "");
        }
        for node in self.cluster.nodes.iter().filter(|_| self.has_leases) {
            let leased_count = || {
                let stats = text(&node.ask(&["INFO", "stats"]));
                let line = stats.lines().find(|it| it.starts_with("reads_leased:"));
                line.expect("the count").to_owned()
            };
            let before = leased_count();
            poll("the node reads under a lease", || {
                node.ask(&["GET", "counter"]);
                (leased_count() != before).then_some(())
            });
        }
    }
}

/// Clients that use collections, scripts and blocking commands. None of their commands may fail.
struct Collections {
    /// Dropped to stop the thread.
    running: Sender<()>,
    thread: JoinHandle<()>,
}

impl Collections {
    /// Starts the clients. The node `idle` may be stopped meanwhile: its only client waits in vain.
    fn start(cluster: &Cluster, idle: usize) -> Collections {
        let others = cluster.others(idle);
        let [mut producer, mut consumer, mut abandoned] =
            [others[0], others[1], idle].map(|id| cluster.node(id).connect());
        let (running, stopped) = channel();
        abandoned.send(b"BLPOP nothing 0\r\n").expect("sent");
        let thread = thread::spawn(move || {
            for round in (0_u64..).map(|round| round.to_string()) {
                consumer
                    .send(b"BLMOVE jobs done LEFT LEFT 0\r\n")
                    .expect("sent");
                for line in ROUND {
                    let line = line.replace('#', &round);
                    producer.call(&line.split(' ').collect::<Vec<_>>());
                }
                producer.call(&["RPUSH", "jobs", &round]);
                assert_eq!(text(&consumer.receive().expect("a job")), round);
                if stopped.try_recv() == Err(TryRecvError::Disconnected) {
                    break;
                }
            }
            // The state must be at rest when the nodes are compared.
            poll("the brief fields have expired", || {
                let fields = producer.call(&["HKEYS", "hash"]);
                let is_lasting = |field: &Value| text(field).starts_with("field");
                matches!(fields, Value::Array(fields) if fields.iter().all(is_lasting))
                    .then_some(())
            });
            drop(abandoned);
        });
        Collections { running, thread }
    }

    fn stop(self) {
        drop(self.running);
        self.thread.join().expect("no command has failed");
    }
}
