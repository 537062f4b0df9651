//! A password of another server, or in a refused command, reaches no log.

use super::subjects::{Node, Subject, Who};

const SECRET: &str = "hunter2";

const REFUSED: &[&str] = &[
    "AUTH hunter2",
    "AUTH hunter2 default",
    "AUTH default hunter2 more",
    "AUHT hunter2",
    "HELLO 3 AUTH hunter2",
    "HELLO 3 AUTH hunter2 default",
    "HELLO AUTH ann hunter2",
    "HELLO 3 AUHT ann hunter2",
    "HELLO 3 ann hunter2",
    "HELLO 3 SETNAME AUTH ann hunter2",
    "MIGRATE 127.0.0.1 1 k 0 AUTH hunter2",
    "MIGRATE 127.0.0.1 1 k AUTH hunter2",
    "MIGRATE 127.0.0.1 1 k 0 100 AUHT hunter2",
    "MIGRATE 127.0.0.1 1 k 0 100 AUTH ann hunter2",
    "MIGRATE 127.0.0.1 1 k 0 100 KEYS a AUTH hunter2",
    "ACL SETUSER ann on hunter2",
    "ACL SETUSER ann >hunter2 +nothing",
    "ACL SETUSER ann (>hunter2)",
    "ACL SETUSR ann >hunter2",
    "CONFIG SET requirepas hunter2",
    "CONFIG SET hunter2 requirepass",
    "CONFIG SET requirepass a hunter2",
    "CONFIG SET requirepass a requirepass hunter2",
    "CONFIG SET timeout requirepass hunter2",
    "CONFIG SET requirepass hunter2 maxmemory 1gb",
    "CONFIG SET masterauth hunter2 maxmemory 1gb",
    "CONFIG SET masterauth hunter2 tls-replication maybe",
    "CONFIG SET maxmemory 1gb primaryauth hunter2",
    "CONFIG ST requirepass hunter2",
    "QUORATE SET requirepass hunter2",
    "QUORATE SET masterauht hunter2",
    "QUORATE SET masterauth ann hunter2",
    "QUORATE SET masterauth hunter2 maxmemory 1gb",
    "QUORATE SET masterauth hunter2 tls-replication maybe",
    "QUORATE FOLLOW ann:hunter2@127.0.0.1 1 0-16383",
    "QUORATE FOLLOW 127.0.0.1 1 0-16383 AUTH hunter2",
    "REPLICAOF ann:hunter2@127.0.0.1 1",
    "SLAVEOF 127.0.0.1 hunter2",
    "SENTINEL SET mymaster auth-pass hunter2",
];

const ACCEPTED: &[&str] = &[
    "CONFIG SET masterauth hunter2",
    "CONFIG SET masteruser ann MasterAuth hunter2 masterauth hunter23",
    "QUORATE SET masterauth hunter2",
    "MIGRATE 127.0.0.1 1 absent 0 100 AUTH hunter2",
    "MIGRATE 127.0.0.1 1 absent 0 100 AUTH2 ann hunter2",
];

fn assert_no_log_has_the_secret(mut node: Node) {
    let group = node.group;
    let monitor = node.shards.group(group).client(1);
    node.shards.call(group, monitor, &["MONITOR"]);
    let logs_all = "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 1000";
    assert_eq!(node.ask(Who::Admin, logs_all), "OK");
    for request in REFUSED.iter().chain(ACCEPTED) {
        let reply = node.ask(Who::Admin, request);
        assert_eq!(
            reply.starts_with('-'),
            REFUSED.contains(request),
            "{request}: {reply}"
        );
        // The write takes the transaction into the log.
        node.ask(
            Who::Admin,
            &format!("MULTI;PUBLISH news marker;{request};EXEC"),
        );
    }
    let seen = node.shards.group(group).replies(monitor).join("\n");
    let slow = node.ask(Who::Admin, "SLOWLOG GET -1");
    for text in [seen, slow, node.ask(Who::Admin, "ACL LOG 100")] {
        assert!(
            text.contains("(redacted)") && !text.contains(SECRET),
            "{text}"
        );
    }
    // The archive holds the entries of the log.
    let mut entries = String::new();
    for world in &mut node.shards.groups {
        let last = world.replica(1).metrics().applied_index;
        let records = world
            .node(1)
            .wal()
            .read(1, 1, last, 1 << 30)
            .expect("a log");
        entries.extend(records.iter().map(|it| String::from_utf8_lossy(&it.body)));
    }
    assert!(entries.contains("marker") && !entries.contains(SECRET));
}

#[test]
fn a_secret_reaches_no_log() {
    assert_no_log_has_the_secret(Node::unsharded());
}

#[test]
fn a_secret_reaches_no_log_of_any_shard() {
    assert_no_log_has_the_secret(Node::relaying());
}
