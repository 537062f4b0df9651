//! The Sentinel port of real nodes. The replica's tests cover the answers and the rights.

use harness::{Cluster, Connection, Plan, free_ports, text, wait_until};
use resp::Value;

fn texts(value: &Value) -> Vec<String> {
    value.as_slice().expect("a list").iter().map(text).collect()
}

/// Returns the ports of the Sentinels that are up, as one of them reports the others.
fn other_sentinels(sentinel: &mut Connection) -> Vec<String> {
    let reply = sentinel.call(&["SENTINEL", "SENTINELS", "jobs"]);
    let instances = reply.as_slice().unwrap_or_default().iter().map(texts);
    let living = instances.filter(|fields| fields.iter().any(|it| it == "sentinel"));
    living.map(|fields| fields[5].clone()).collect()
}

#[test]
fn a_client_of_the_sentinel_port_finds_the_other_ports_and_hears_of_a_stop() {
    let plan = Plan::of(3)
        .set("sentinel-master-name", "jobs")
        .set("sentinel-password", "watch");
    let mut cluster = Cluster::start(&plan);
    let ports = free_ports(3);
    for (id, port) in (1..).zip(&ports) {
        let node = cluster.node_mut(id);
        node.kill();
        node.set("sentinel-bind", &format!("127.0.0.1:{port}"));
        node.start();
    }
    cluster.await_ready(&cluster.ids());
    let watcher = 1;

    let mut sentinel = Connection::open(ports[watcher - 1]).expect("the Sentinel port");
    assert!(text(&sentinel.ask(&["PING"]).expect("a reply")).contains("NOAUTH"));
    assert_eq!(text(&sentinel.call(&["AUTH", "watch"])), "OK");
    assert!(text(&sentinel.ask(&["GET", "k"]).expect("a reply")).contains("NOPERM"));
    let others = cluster.others(watcher).into_iter();
    let expected = Vec::from_iter(others.map(|id| ports[id - 1].to_string()));
    wait_until("the node lists the other Sentinel ports", || {
        other_sentinels(&mut sentinel) == expected
    });

    let master = texts(&sentinel.call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "jobs"]));
    let is_master = |id: &usize| cluster.node(*id).port.to_string() == master[1];
    let old = cluster.ids().into_iter().find(is_master).expect("a node");
    let mut pool = Connection::open(ports[cluster.others(old)[0] - 1]).expect("the Sentinel port");
    pool.call(&["AUTH", "watch"]);
    pool.call(&["SUBSCRIBE", "+switch-master"]);
    cluster.node(old).terminate();
    let event = texts(&pool.receive().expect("an event"));
    let words = Vec::from_iter(event[2].split(' '));
    assert_eq!(words[..4], ["jobs", "127.0.0.1", &master[1], "127.0.0.1"]);
    let mut data = Connection::open(words[4].parse().expect("a port")).expect("the new master");
    assert_eq!(text(&data.call(&["SET", "k", "v"])), "OK");
}
