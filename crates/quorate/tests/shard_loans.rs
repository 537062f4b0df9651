//! The operations across shards in `quorate status` and on the admin port, with real processes.

use std::io::Write as _;
use std::net::TcpStream;

use harness::{Plan, Shards, free_ports, output, poll, quorate, wait_until};
use serde_json::{Value, json};

pub(crate) fn get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the admin port");
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").expect("sent");
    std::io::read_to_string(stream).expect("text")
}

fn status(shards: &Shards, group: usize, flags: &[&str]) -> String {
    let address = shards.client_address(group);
    output(
        quorate()
            .args(["status", "--cluster", &address])
            .args(flags),
    )
    .stdout
}

#[test]
fn loans_show_everywhere_and_their_prefixes_only_behind_a_login() {
    let admin = free_ports(1)[0];
    let mut shards = Shards::start(&Plan::of(1));
    let node = shards.node_mut((1, 1));
    node.kill();
    node.set("admin-bind", &format!("127.0.0.1:{admin}"));
    shards.group_mut(1).start_all();
    let unsharded = poll("metrics", || {
        Some(get(admin, "/metrics")).filter(|it| it.contains("quorate_keys"))
    });
    assert!(!unsharded.contains("loan"));
    let second = shards.start_group();
    shards.add(second);
    shards.await_rest();

    // A wait keeps its keys. Some of these belong to each shard.
    let mut keys = Vec::from_iter((0..20).map(|number| format!("private:{number}")));
    keys.push(crate::shard_data::anchor_key("private:"));
    let mut request = Vec::from_iter(keys.iter().map(String::as_str));
    request.insert(0, "BLPOP");
    request.push("0");
    let mut waiter = shards.node((1, 1)).connect();
    waiter.send(&harness::encode(&request)).expect("sent");
    // The second shard learns of the first one's loans from its bulletins.
    let lent_count = poll("both shards report the loans", || {
        let json: Value = serde_json::from_str(&status(&shards, second, &["--json"])).ok()?;
        let count = |at: usize| json["sharding"]["shards"][at]["loans"]["keys"].as_u64();
        count(0).filter(|it| *it > 0 && count(1) == Some(*it))
    });
    let text = status(&shards, 1, &[]);
    assert!(
        text.contains("Operations across shards") && text.contains("100 %  private:*"),
        "{text}"
    );
    let json: Value = serde_json::from_str(&status(&shards, 1, &["--json"])).expect("JSON");
    assert_eq!(
        json["sharding"]["loan_prefixes"],
        json!([{"keys": "private:*", "percent": 100}])
    );
    for (path, part) in [
        ("/", "Crossings/s".to_owned()),
        ("/status.json", format!("\"begun\": {lent_count}")),
        ("/metrics", format!("quorate_loan_keys {lent_count}\n")),
    ] {
        let text = get(admin, path);
        assert!(text.contains(&part) && !text.contains("private"), "{text}");
    }
    shards.node((second, 1)).ask(&["RPUSH", &keys[0], "job"]);
    wait_until("the crossing counts", || {
        get(admin, "/metrics").contains("quorate_relay_crossings_total 1\n")
    });
}
