//! The Sentinel port of real nodes, and their replies beside those of real Sentinels. The replica's tests cover the answers and the rights.

use harness::{Cluster, Connection, Plan, Redis, free_ports, poll, text, wait_until};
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

/// Waits until a subcommand describes an instance with this first flag, and returns the names of its fields.
fn field_names(sentinel: &mut Connection, subcommand: &str, flag: &str) -> Vec<String> {
    poll(&format!("{subcommand} has the flag {flag}"), || {
        let reply = sentinel.call(&["SENTINEL", subcommand, "mymaster"]);
        let instances = match subcommand {
            "MASTER" | "PRIMARY" => std::slice::from_ref(&reply),
            _ => reply.as_slice()?,
        };
        let fields = instances
            .iter()
            .map(texts)
            .find(|it| it[9].split(',').next() == Some(flag))?;
        Some(fields.into_iter().step_by(2).collect())
    })
}

fn info_names(sentinel: &mut Connection) -> Vec<String> {
    let info = text(&sentinel.call(&["INFO", "sentinel"]));
    let names = info.lines().filter_map(|line| line.split_once(':'));
    names.map(|(name, _)| name.to_owned()).collect()
}

#[test]
fn the_replies_have_the_fields_of_real_sentinels() {
    let port = free_ports(1)[0];
    let mut cluster = Cluster::start(&Plan::of(3).set("redis-mode", "cluster"));
    cluster.node_mut(1).kill();
    cluster
        .node_mut(1)
        .set("sentinel-bind", &format!("127.0.0.1:{port}"));
    cluster.node_mut(1).start();
    cluster.await_ready(&cluster.ids());
    let ours = &mut cluster.node(1).connect();
    let up = [
        ("MASTER", "master"),
        ("REPLICAS", "slave"),
        ("SENTINELS", "sentinel"),
    ];
    let our_up = up.map(|(subcommand, flag)| field_names(ours, subcommand, flag));
    let our_info = info_names(&mut Connection::open(port).expect("the Sentinel port"));
    assert_eq!(field_names(ours, "PRIMARY", "master"), our_up[0]);
    [2, 3]
        .into_iter()
        .for_each(|id| cluster.node_mut(id).kill());
    let mut our_down = up.map(|(subcommand, _)| field_names(ours, subcommand, "s_down"));
    // The real master is never down by the verdict of a quorum.
    let place = our_down[0]
        .iter()
        .position(|it| it == "s-down-time")
        .expect("the field");
    assert_eq!(our_down[0].remove(place + 1), "o-down-time");

    std::thread::scope(|scope| {
        for start in [Redis::reference, Redis::valkey] {
            let (our_up, our_down, our_info) = (&our_up, &our_down, &our_info);
            let Some(master) = start(&[]) else { continue };
            scope.spawn(move || {
                let replica = start(&["--replicaof", "127.0.0.1", &master.port.to_string()]);
                wait_until("the master lists its replica", || {
                    text(&master.connect().call(&["INFO", "replication"])).contains("slave0:")
                });
                let (sentinel, other) = (master.sentinel(500), master.sentinel(500));
                let theirs = &mut sentinel.connect();
                assert_eq!(
                    &up.map(|(name, flag)| field_names(theirs, name, flag)),
                    our_up
                );
                assert_eq!(&info_names(theirs), our_info);
                drop((master, replica, other));
                assert_eq!(
                    &up.map(|(name, _)| field_names(theirs, name, "s_down")),
                    our_down
                );
            });
        }
    });
}
