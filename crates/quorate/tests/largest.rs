//! `quorate largest`, with real processes.

use harness::{Node, Output, Plan, Shards, encode, output, quorate};
use serde_json::{Value, json};

fn run(address: &str, flags: &str) -> Output {
    output(
        quorate()
            .args(["largest", "--cluster", address])
            .args(flags.split_whitespace()),
    )
}

fn report(address: &str, flags: &str) -> Value {
    let result = run(address, &format!("--json {flags}"));
    assert_eq!(result.code, 0, "{result:?}");
    serde_json::from_str(&result.stdout).expect("JSON")
}

#[track_caller]
fn refuse(address: &str, flags: &str, code: i32, reason: &str) {
    let result = run(address, flags);
    assert!(
        result.code == code && result.stdout.is_empty() && result.stderr.contains(reason),
        "{result:?}"
    );
}

/// Returns some fields of each row of a list.
fn columns(list: &Value, names: &[&str]) -> Value {
    let rows = list.as_array().expect("a list").iter();
    rows.map(|row| Value::from_iter(names.iter().map(|it| row[it].clone())))
        .collect()
}

fn send(node: &Node, lines: &[String]) {
    let mut connection = node.connect();
    let requests = lines
        .iter()
        .flat_map(|it| encode(&Vec::from_iter(it.split(' '))));
    connection.send(&Vec::from_iter(requests)).expect("sent");
    for line in lines {
        let reply = connection.receive().expect("a reply");
        assert!(reply.as_error().is_none(), "{line}: {reply:?}");
    }
}

#[test]
fn it_covers_all_shards_and_databases_and_only_the_users_keys() {
    let shards = Shards::of(2, &Plan::of(1));
    let (node, address) = (shards.node((1, 1)), &shards.client_address(2));
    assert_eq!(run(address, "").stdout, "Measured 0 keys with 0 bytes.\n");
    let mut lines = vec!["CONFIG SET maxmemory-policy allkeys-lfu".to_owned()];
    lines.extend((0..700).map(|it| format!("SET user:{it}:cart {it:0200} EX 9999")));
    lines.extend([
        format!("HSET secret:1 f {}", "x".repeat(50_000)),
        format!("SET inbox:1 {}", "x".repeat(10_000)),
        "ACL SETUSER app on >pw +@read ~user:* %W~inbox:*".into(),
        "ACL SETUSER blind on >pw +@read -memory ~*".into(),
        "SELECT 3".into(),
        format!("RPUSH größe:\x1b {}", "x".repeat(30_000)),
    ]);
    send(node, &lines);
    assert!(shards.node((2, 1)).own_key_count() > 0);

    let all = report(address, "--top 3");
    assert_eq!(
        (&all["keys"], &all["all_databases"]),
        (&json!(703), &json!(true))
    );
    assert_eq!(
        columns(&all["largest_prefixes"], &["prefix", "keys", "expiring"]),
        json!([["user:", 700, 700], ["secret:", 1, 0], ["größe:", 1, 0]])
    );
    assert_eq!(
        columns(&all["largest_keys"], &["key", "database", "type"]),
        json!([
            ["secret:1", 0, "hash"],
            ["größe:\\x1b", 3, "list"],
            ["inbox:1", 0, "string"]
        ])
    );
    let bytes = node.ask(&["MEMORY", "USAGE", "secret:1"]).as_integer();
    assert_eq!(report(address, "--match secret:*")["bytes"].as_i64(), bytes);
    // The first use of a new key raises its counter to 6.
    assert!(matches!(
        node.ask(&["OBJECT", "FREQ", "inbox:1"]).as_integer(),
        Some(..=5)
    ));

    let text = run(address, "--user app -a pw").stdout;
    for part in [
        "Measured 700 keys",
        "omits 2 keys",
        "only database 0",
        "user:*",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert!(
        !text.contains("secret") && !text.contains("inbox"),
        "{text}"
    );
    refuse(address, "--user blind -a pw", 1, "+memory|usage");
    for flags in ["", "--user app -a pw"] {
        refuse(
            &format!("127.0.0.1:{}", node.direct_port()),
            flags,
            2,
            "direct port",
        );
    }
}
