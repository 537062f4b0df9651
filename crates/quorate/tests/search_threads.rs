//! Long queries on the threads of a real node.

use std::net::Shutdown;
use std::time::Duration;

use harness::{Cluster, Node, Plan, encode, text, wait_until};

/// More than any machine's seats, unless it has that many cores.
const LONG_COUNT: usize = 12;

fn field(node: &Node, name: &str) -> Option<u64> {
    node.info()?.fields.get(name)?.parse().ok()
}

/// Returns a request that runs for minutes, unless it is stopped.
fn long_query(timeout_ms: &str) -> Vec<u8> {
    let mut words = vec![
        "FT.AGGREGATE",
        "i",
        "*",
        "TIMEOUT",
        timeout_ms,
        "LOAD",
        "1",
        "@t",
    ];
    (0..2_000).for_each(|_| words.extend(["FILTER", "strlen(upper(lower(@t))) > 0"]));
    encode(&[&words[..], &["GROUPBY", "0", "REDUCE", "COUNT", "0"]].concat())
}

fn indexed() -> Cluster {
    let cluster = Cluster::start(&Plan::of(1));
    let (node, body) = (cluster.node(1), "word ".repeat(20_000));
    node.ask(&["CONFIG", "SET", "command-steps-max", "1000000000000"]);
    node.ask(&["FT.CREATE", "i", "SCHEMA", "n", "NUMERIC"]);
    for n in (0..200).map(|it| it.to_string()) {
        node.ask(&["HSET", &n, "n", &n, "t", &body]);
    }
    cluster
}

#[test]
fn a_short_query_passes_long_ones_which_end_with_their_connections() {
    let cluster = indexed();
    let node = cluster.node(1);
    let client_count = field(node, "connected_clients");
    let mut long = Vec::from_iter((0..LONG_COUNT).map(|_| node.connect()));
    for connection in &mut long {
        connection
            .send(&long_query("0"))
            .expect("an open connection");
    }
    let are_begun = || {
        text(&node.ask(&["CLIENT", "LIST"]))
            .matches("cmd=ft.aggregate")
            .count()
            == LONG_COUNT
    };
    wait_until("the long queries have begun", are_begun);
    let found = node.ask(&["FT.SEARCH", "i", "@n:[7 7]", "NOCONTENT"]);
    assert_eq!(found.as_slice().map(|it| text(&it[1])), Some("7".into()));
    for mut connection in long {
        connection
            .sender()
            .shutdown(Shutdown::Write)
            .expect("an open connection");
        let rest = connection.receive_rest(Duration::from_secs(30));
        assert_eq!(rest.expect("an orderly end"), (Vec::new(), true));
    }
    wait_until("their clients are gone", || {
        field(node, "connected_clients") <= client_count
    });
}

#[test]
fn long_queries_end_at_their_timeout_also_while_they_wait_for_a_core() {
    let cluster = indexed();
    let mut long = Vec::from_iter((0..LONG_COUNT).map(|_| cluster.node(1).connect()));
    for connection in &mut long {
        connection
            .send(&long_query("200"))
            .expect("an open connection");
    }
    for connection in &mut long {
        let reply = text(&connection.receive().expect("a reply"));
        assert!(reply.contains("Timeout limit was reached"), "{reply}");
    }
}
