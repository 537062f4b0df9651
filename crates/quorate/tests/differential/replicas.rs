//! Commands that have a meaning only in a cluster: a Redis with two replicas beside a cluster of three.

use std::collections::{BTreeMap, BTreeSet};

use harness::{Cluster, Connection, Plan, Redis, poll, text};
use resp::Value;

/// Fields of INFO whose meaning differs, or that only one of the two has, and why.
const OTHERWISE: &[(&str, &str)] = &[
    ("slave_read_only", "followers take writes"),
    (
        "min_slaves_good_slaves",
        "Redis shows it if `min-replicas-to-write` is set, which it is here",
    ),
];

/// A Redis with two replicas.
struct Replicated {
    master: Redis,
    replicas: [Redis; 2],
}

impl Replicated {
    /// `None` where there is no Redis.
    fn start() -> Option<Replicated> {
        let quick = ["--repl-diskless-sync-delay", "0"];
        let master = Redis::start(&quick)?;
        let of_master = format!("127.0.0.1 {}", master.port);
        let replica = || Redis::start(&["--replicaof", &of_master, quick[0], quick[1]]);
        let replicated = Replicated {
            replicas: [replica()?, replica()?],
            master,
        };
        poll("both replicas are online", || {
            let text = text(&replicated.master.connect().call(&["INFO", "replication"]));
            (text.matches("state=online").count() == 2).then_some(())
        });
        Some(replicated)
    }
}

/// Sends commands to both, each on a connection of its own, and compares the replies.
fn compare(redis: &mut Connection, quorate: &mut Connection, commands: &[&str]) {
    for command in commands {
        let words: Vec<&str> = command.split(' ').collect();
        let ask = |connection: &mut Connection| connection.ask(&words).expect("a reply");
        let (left, right) = (ask(redis), ask(quorate));
        assert_eq!(text(&left), text(&right), "{command}");
    }
}

#[test]
fn wait_counts_replicas_as_redis_does() {
    let Some(mut redis) = Replicated::start() else {
        return;
    };
    let mut cluster = Cluster::start(&Plan::of(3).set("redis-mode", "cluster"));
    let leader = cluster.leader();
    let followers = cluster.others(leader);
    let all_alive = [
        "WAIT 0 0",
        "SET key 1",
        "WAIT 2 0",
        "WAIT 3 50",
        "WAIT -1 0",
        "WAIT 1 -1",
        "WAIT 1 x",
        "WAIT x 1",
        "WAIT 1",
        "CLIENT UNBLOCK 999999999",
    ];
    for node in cluster.ids() {
        let mut quorate = cluster.node(node).connect();
        compare(&mut redis.master.connect(), &mut quorate, &all_alive);
    }
    // This client's write reaches the replica before the replica dies.
    let mut clients = (redis.master.connect(), cluster.node(leader).connect());
    compare(&mut clients.0, &mut clients.1, &["SET key 2", "WAIT 2 0"]);
    redis.replicas[1].kill();
    cluster.node_mut(followers[1]).kill();
    let one_lost = [
        "WAIT 2 50",
        "SET key 3",
        "WAIT 1 0",
        "WAIT 2 50",
        "WAIT 0 0",
    ];
    poll("both servers notice the lost replica", || {
        let replicas = [&mut clients.0, &mut clients.1].map(|client| {
            let text = text(&client.call(&["INFO", "replication"]));
            text.contains("connected_slaves:1")
        });
        (replicas == [true, true]).then_some(())
    });
    compare(&mut clients.0, &mut clients.1, &one_lost);
    let mut follower = cluster.node(followers[0]).connect();
    compare(&mut redis.master.connect(), &mut follower, &one_lost);
}

/// WAITAOF came with Redis 7.2: compared with its documentation.
#[test]
fn waitaof_counts_this_disk_and_the_others() {
    let cluster = Cluster::of_three();
    for node in cluster.ids() {
        let mut client = cluster.node(node).connect();
        client.call(&["SET", "key", "1"]);
        let counts = client.call(&["WAITAOF", "1", "2", "0"]);
        assert_eq!(
            counts,
            Value::Array(vec![Value::Integer(1), Value::Integer(2)])
        );
    }
}

/// The fields of INFO replication, with the line of a replica split into separate fields.
fn fields(connection: &mut Connection) -> BTreeMap<String, String> {
    let text = text(&connection.call(&["INFO", "replication"]));
    let mut fields = BTreeMap::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let Some((name, value)) = line.split_once(':') else {
            continue;
        };
        fields.insert(name.to_owned(), value.to_owned());
        for part in value.split(',').filter(|_| name.starts_with("slave0")) {
            let (part, value) = part.split_once('=').expect("a name and a value");
            fields.insert(format!("{name} {part}"), value.to_owned());
        }
    }
    fields
}

/// Returns the kind of a field's value: a number, or the word itself where it is one of a few.
fn kind(name: &str, value: &str) -> String {
    let is_word = ["role", "state", "link_status", "failover_state"];
    match value.parse::<i64>() {
        Ok(_) => "a number".to_owned(),
        Err(_) if is_word.iter().any(|word| name.ends_with(word)) => value.to_owned(),
        Err(_) => "a text".to_owned(),
    }
}

#[test]
fn info_replication_and_role_read_as_those_of_redis() {
    let Some(redis) = Replicated::start() else {
        return;
    };
    let cluster = Cluster::start(&Plan::of(3).set("redis-mode", "cluster"));
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];
    let pairs = [
        (redis.master.connect(), cluster.node(leader).connect()),
        (
            redis.replicas[0].connect(),
            cluster.node(follower).connect(),
        ),
    ];
    for (mut redis, mut quorate) in pairs {
        let (left, right) = (fields(&mut redis), fields(&mut quorate));
        let is_compared = |name: &&String| !OTHERWISE.iter().any(|(other, _)| other == name);
        let names = |fields: &BTreeMap<String, String>| -> BTreeSet<String> {
            fields.keys().filter(is_compared).cloned().collect()
        };
        assert_eq!(names(&left), names(&right));
        for name in names(&left) {
            let kinds = [&left, &right].map(|fields| kind(&name, &fields[&name]));
            assert_eq!(kinds[0], kinds[1], "{name}");
        }
        for name in ["connected_slaves", "second_repl_offset", "slave_priority"] {
            assert_eq!(left.get(name), right.get(name), "{name}");
        }
        let [left, right] = [&mut redis, &mut quorate].map(|client| shape(&client.call(&["ROLE"])));
        assert_eq!(left, right);
    }
}

/// A reply with its numbers and addresses left out.
fn shape(value: &Value) -> String {
    match value {
        Value::Array(items) => format!("{:?}", items.iter().map(shape).collect::<Vec<_>>()),
        Value::Integer(_) => "integer".to_owned(),
        _ if text(value).parse::<i64>().is_ok() => "number as text".to_owned(),
        _ => text(value),
    }
}
