//! The status document of running nodes. `tests/status-page` looks at the page in a browser.

use serde_json::Value as Json;

use crate::common::{Node, config, http_get, ok, options, wait_until};
use crate::links::Single;

const ADMIN: (&str, &str) = ("admin-bind", "127.0.0.1:0");

/// Waits until the node's document is as wanted.
fn await_status(node: &Node, what: &str, is_wanted: impl Fn(&Json) -> bool) {
    wait_until(what, || {
        let (_, text) = http_get(node.admin_addr.expect("an admin port"), "/status.json");
        is_wanted(&serde_json::from_str(&text).expect("JSON"))
    });
}

fn await_summary(node: &Node, start: &str) {
    await_status(node, start, |it| {
        it["summary"]
            .as_str()
            .is_some_and(|it| it.starts_with(start))
            && it["writable"] == start.starts_with("Serving")
    });
}

fn await_event(node: &Node, text: &str) {
    await_status(node, text, |it| it["events"].to_string().contains(text));
}

fn call(node: &Node, line: &str) -> String {
    format!("{:?}", node.client().call(&Vec::from_iter(line.split(' '))))
}

#[test]
fn the_status_tells_what_happened_and_names_no_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(&config(dir.path(), &[ADMIN]), options());
    await_summary(&node, "Serving");
    let mut named = node.client();
    assert_eq!(named.call(&["CLIENT", "SETNAME", "private-client"]), ok());
    call(&node, "QUORATE FEED CREATE private-feed");
    call(&node, "XGROUP CREATE private-feed private-group 0");
    call(
        &node,
        "MSET private-a private-value private-b 2 private-c 3",
    );
    call(
        &node,
        "XREADGROUP GROUP private-group private-reader COUNT 1 STREAMS private-feed >",
    );
    await_status(&node, "the feed has its lag", |it| {
        ["entries", "lag", "pending"].map(|name| it["feeds"][0][name].as_u64())
            == [3, 2, 1].map(Some)
    });

    call(&node, "CONFIG SET maxmemory 1");
    await_summary(&node, "Refusing new data");
    call(&node, "SET private-d 4");
    await_event(&node, "1 write was refused for lack of memory");
    call(&node, "CONFIG SET maxmemory 0");

    call(&node, "CLIENT PAUSE 3600000 WRITE");
    await_summary(&node, "Writes are paused on node 1");
    call(&node, "CLIENT UNPAUSE");
    await_summary(&node, "Serving");

    call(&node, "FLUSHALL");
    await_event(&node, "a flush of all databases removed 3 keys");
    await_status(&node, "a sample is taken", |it| {
        it["history"][0]["keys"][0].is_u64()
    });
    for path in ["/", "/status.json", "/metrics"] {
        let (_, text) = http_get(node.admin_addr.expect("an admin port"), path);
        assert!(!text.contains("private"), "{text}");
    }
    assert!(!harness::text(&named.call(&["INFO", "status"])).contains("private"));
}

#[test]
fn a_shard_shows_the_page_the_pause_and_the_events_of_another() {
    let first = Single::start("127.0.0.1", &[ADMIN]);
    let second = Single::start("127.0.0.1", &[ADMIN, ("shard-of", &first.address)]);
    call(&first.node, "SET k v");
    call(
        &first.node,
        &format!("QUORATE SHARD ADD {}", second.address),
    );
    let page = format!("http://{}/", second.node.admin_addr.expect("an admin port"));
    await_status(&first.node, "the link to the second shard", |it| {
        it["sharding"]["shards"][1]["page"] == page && it["totals"]["keys"] == 1
    });
    call(&second.node, "CLIENT PAUSE 3600000 WRITE");
    await_summary(&first.node, "Writes are paused on node 1 in shard 2");
    await_event(&first.node, "in shard 2, node 1 paused its clients");
}
