//! Generated writes on a cluster whose leaders are killed, with a real Redis as replica of each node.
//!
//! `QUORATE_DIFFERENTIAL_SEED` and `QUORATE_DIFFERENTIAL_ROUNDS` search further. The replicas run
//! the first `redis-server` in the PATH, which may be any version of Redis or Valkey.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use harness::{Cluster, Connection, PATIENCE, Redis, encode, text, wait_until};
use kv_testing::generator::{Generator, words};
use kv_testing::picture::{Details, Picture, differences, picture};
use resp::Value;

/// The default number of rounds. Each ends with a comparison, and every other one kills the leader.
const ROUNDS: usize = 4;

/// The clients of each node. Several are needed, so that one can serve another's wait.
const CLIENTS_PER_NODE: usize = 2;

/// The pipelines of one client in a round, and the commands, transactions and scripts in each.
const PIPELINES: usize = 10;
const PIPELINE_LENGTH: usize = 10;

#[test]
fn replicas_of_redis_have_the_data_of_a_cluster_whose_leaders_die() {
    let start = |_| Redis::start(&["--logfile", "log"]);
    let replicas: Option<Vec<Redis>> = (0..3).map(start).collect();
    let Some(replicas) = replicas else { return };
    let mut cluster = Cluster::of_three();
    let ids = cluster.ids();
    for (id, replica) in ids.iter().zip(&replicas) {
        let port = cluster.node(*id).port.to_string();
        replica.connect().call(&["REPLICAOF", "127.0.0.1", &port]);
    }
    let seeds = (0..ids.len() * CLIENTS_PER_NODE).map(|it| 100 * super::seed() + it as u64);
    let mut generators = Vec::from_iter(seeds.map(Generator::new));
    let rounds = std::env::var("QUORATE_DIFFERENTIAL_ROUNDS").ok();
    let rounds = rounds.map_or(ROUNDS, |rounds| rounds.parse().expect("a number of rounds"));
    let mut copies = Vec::new();
    for round in 0..=rounds {
        let killed = match round {
            0 => None,
            _ => write_round(&mut cluster, &mut generators, round % 2 == 0),
        };
        cluster
            .node(ids[0])
            .connect()
            .call(&["SET", "round", &round.to_string()]);
        for (id, replica) in ids.iter().zip(&replicas) {
            compare(&mut cluster.node(*id).connect(), replica, round);
        }
        // A full copy would hide a wrong change.
        let before = std::mem::replace(&mut copies, replicas.iter().map(copy_count).collect());
        for ((id, before), after) in ids.iter().zip(before).zip(&copies) {
            assert_eq!(*after > before, killed == Some(*id), "copies of node {id}");
        }
    }
}

#[test]
fn a_replica_of_redis_has_each_write_that_wait_has_counted() {
    let Some(replica) = Redis::start(&[]) else {
        return;
    };
    let cluster = Cluster::start(&harness::Plan::of(1));
    let (mut node, mut redis) = (cluster.node(1).connect(), replica.connect());
    redis.call(&["REPLICAOF", "127.0.0.1", &cluster.node(1).port.to_string()]);
    wait_until("the replica counts", || {
        text(&node.call(&["INFO", "replication"])).contains("connected_slaves:1")
    });
    for number in 1..=50 {
        node.call(&["INCR", "counter"]);
        assert_eq!(node.call(&["WAIT", "1", "0"]), Value::Integer(1));
        assert_eq!(text(&redis.call(&["GET", "counter"])), number.to_string());
    }
}

#[test]
fn a_replica_of_redis_builds_large_values_from_their_pieces() {
    let Some(replica) = Redis::start(&["--logfile", "log"]) else {
        return;
    };
    let cluster = Cluster::start(&harness::Plan::of(1));
    let node = &mut cluster.node(1).connect();
    let port = cluster.node(1).port.to_string();
    replica.connect().call(&["REPLICAOF", "127.0.0.1", &port]);
    node.call(&["SET", "round", "0"]);
    compare(node, &replica, 0);
    let copies = copy_count(&replica);
    let fill = "for i = 1, 110 do local text = i .. string.rep('v', 10000)
        redis.call('zadd', 'z', i / 3, text) redis.call('xadd', 's', i, 'f', text) end";
    node.call(&["EVAL", fill, "0"]);
    let writes = "ZUNIONSTORE union 1 z; SORT z ALPHA STORE sorted; SETRANGE a 2000000 x; BITOP ONE b a none; \
        XGROUP CREATE s g 0; XREADGROUP GROUP g c COUNT 3 STREAMS s >; XDEL s 2 110; \
        XNACK s g FAIL IDS 1 2-0; SET round 1";
    for line in writes.split("; ") {
        node.call(&Vec::from_iter(line.split(' ')));
    }
    compare(node, &replica, 1);
    assert_eq!(copy_count(&replica), copies);
}

/// Lets all clients write. Returns the leader if it was killed on the way, and has restarted.
fn write_round(cluster: &mut Cluster, generators: &mut [Generator], kills: bool) -> Option<usize> {
    let (leader, ids) = (cluster.leader(), cluster.ids());
    let pipeline_count = AtomicUsize::new(0);
    thread::scope(|scope| {
        let third = generators.len() * PIPELINES / 3;
        for (generator, &id) in generators.iter_mut().zip(ids.iter().cycle()) {
            let (mut connection, done) = (cluster.node(id).connect(), &pipeline_count);
            scope.spawn(move || {
                for _ in 0..PIPELINES {
                    if let Err(error) = write_pipeline(&mut connection, generator) {
                        return assert!(kills && id == leader, "node {id}: {error}");
                    }
                    done.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        if kills {
            let is_busy = || pipeline_count.load(Ordering::Relaxed) >= third;
            wait_until("the clients are writing", is_busy);
            cluster.node_mut(leader).kill();
            cluster.node_mut(leader).start();
        }
    });
    cluster.await_ready(&ids);
    kills.then_some(leader)
}

/// Sends some writes at once. Many of them get errors, which does not matter.
fn write_pipeline(connection: &mut Connection, generator: &mut Generator) -> io::Result<()> {
    let mut commands = Vec::new();
    for _ in 0..PIPELINE_LENGTH {
        let unit = generator.unit();
        let is_transaction = unit.commands.len() > 1;
        commands.push(words(&format!("SELECT {}", unit.database)));
        commands.extend(is_transaction.then(|| words("MULTI")));
        commands.extend(unit.commands);
        commands.extend(is_transaction.then(|| words("EXEC")));
    }
    let writes = commands.iter().flat_map(|command| encode(command));
    connection.send(&Vec::from_iter(writes.chain(encode(&generator.dump()))))?;
    for _ in &commands {
        connection.receive()?;
    }
    if let Value::Bulk(payload) = connection.receive()? {
        generator.learn(&payload);
    }
    Ok(())
}

/// Waits until a replica has the node's data. Keys go on expiring for a moment after the writes.
fn compare(node: &mut Connection, replica: &Redis, round: usize) {
    let mut redis = replica.connect();
    let details = details_of(&mut redis);
    if !details.has_field_times {
        // Otherwise the node refuses a copy that would lose the times.
        node.call(&["CONFIG", "SET", "rdb-target", "redis-7.0"]);
    }
    wait_until("the replica has reached the end of the round", || {
        let reply = redis.ask(&["GET", "round"]).expect("a reply");
        text(&reply) == round.to_string()
    });
    let stats = text(&redis.call(&["INFO", "stats"]));
    let has_no_failure = stats.contains("unexpected_error_replies:0\r");
    assert!(has_no_failure, "{}", log_of(replica));
    let started = Instant::now();
    loop {
        let found = differences(&picture_of(node, details), &picture_of(&mut redis, details));
        if found.is_empty() {
            return;
        }
        let (seed, found) = (super::seed(), found.join("\n"));
        let is_late = started.elapsed() > PATIENCE;
        assert!(!is_late, "seed {seed}, round {round}:\n{found}");
    }
}

/// Returns the details that this version of Redis keeps.
fn details_of(redis: &mut Connection) -> Details {
    let command = redis.call(&["COMMAND", "INFO", "HPEXPIRETIME"]);
    let server = text(&redis.call(&["INFO", "server"]));
    Details {
        has_field_times: command != Value::Array(vec![Value::Null]),
        has_delivery_times: true,
        // Later versions lower a count that exceeds the entries ever added.
        has_entries_read: server.contains("redis_version:7.0."),
    }
}

pub(super) fn picture_of(connection: &mut Connection, details: Details) -> Picture {
    let mut selected = String::new();
    picture(details, |database, words| {
        if std::mem::replace(&mut selected, database.to_owned()) != database {
            connection.call(&["SELECT", database]);
        }
        connection.send(&encode(words)).expect("the server reads");
        connection.receive().expect("a reply")
    })
}

/// Returns the number of full copies that a replica has begun to load.
fn copy_count(replica: &Redis) -> usize {
    log_of(replica).matches("Loading DB in memory").count()
}

/// Returns a replica's log, which names each command of the node that has failed there.
fn log_of(replica: &Redis) -> String {
    let log = std::fs::read(replica.directory().join("log")).expect("the log of Redis");
    String::from_utf8_lossy(&log).into_owned()
}
