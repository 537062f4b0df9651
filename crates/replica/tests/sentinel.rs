//! Every node as a Sentinel: its answers, its events, and the rights of its clients.

use std::collections::BTreeMap;

use gateway::ClientPort;
use group::Config;
use resp::Value;

use crate::common::{Client, World, show};

const ADDRESS: &str = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";

fn call(world: &mut World, client: Client, request: &str) -> Value {
    world.call(client, &Vec::from_iter(request.split(' ')))
}

fn ask(world: &mut World, client: Client, request: &str) -> String {
    show(&call(world, client, request))
}

/// Returns the messages that a client receives within a second.
fn messages(world: &mut World, client: Client) -> Vec<String> {
    world.run_ms(1_000);
    world.replies(client)
}

fn fields(instance: &Value) -> BTreeMap<String, String> {
    let pairs = instance.as_slice().expect("a list").chunks(2);
    pairs.map(|it| (show(&it[0]), show(&it[1]))).collect()
}

/// Returns the flags of the instances in a reply, by their port.
fn flags(world: &mut World, client: Client, request: &str) -> BTreeMap<u64, String> {
    let reply = call(world, client, request);
    let instances = reply.as_slice().expect("a list").iter().map(fields);
    let entries = instances.map(|it| (it["port"].parse().expect("a port"), it["flags"].clone()));
    entries.collect()
}

fn address(node: u64) -> String {
    format!("127.0.0.1 {}", 7000 + node)
}

fn others(node: u64) -> [u64; 2] {
    [node % 3 + 1, (node + 1) % 3 + 1]
}

fn switch(from: u64, to: u64) -> String {
    format!("+switch-master mymaster {} {}", address(from), address(to))
}

fn replica(node: u64, master: u64) -> String {
    let (port, master) = (7000 + node, address(master));
    format!("slave 127.0.0.1:{port} 127.0.0.1 {port} @ mymaster {master}")
}

fn subscriber(world: &mut World, node: u64, port: ClientPort, request: &str) -> Client {
    let client = world.client_at(node, port);
    assert!(ask(world, client, request).contains("subscribe "));
    client
}

fn with_data_password(config: &mut Config) {
    config.requirepass = Some("data".into());
}

fn with_both_passwords(config: &mut Config) {
    with_data_password(config);
    config.sentinel.password = Some("watch".into());
}

#[test]
fn all_nodes_name_the_leader_and_each_node_confirms_its_role() {
    let mut world = World::ready(3);
    world.set_cluster_mode();
    let leader = world.leader();
    for node in 1..=3 {
        let client = world.client(node);
        assert_eq!(
            ask(&mut world, client, ADDRESS),
            format!("[{}]", address(leader))
        );
        let master = call(&mut world, client, "SENTINEL MASTER mymaster");
        let start = format!("[name mymaster ip 127.0.0.1 port {} ", 7000 + leader);
        assert!(show(&master).starts_with(&start), "{}", show(&master));
        for (name, value) in [
            ("flags", "master"),
            ("num-other-sentinels", "2"),
            ("quorum", "2"),
        ] {
            assert_eq!(fields(&master)[name], value);
        }
        let masters = ask(&mut world, client, "SENTINEL MASTERS");
        assert_eq!(masters, format!("[{}]", show(&master)));
        let followers = others(leader).map(|id| (7000 + id, "slave".to_owned()));
        for request in ["SENTINEL REPLICAS mymaster", "SENTINEL SLAVES mymaster"] {
            assert_eq!(flags(&mut world, client, request), followers.clone().into());
        }
        let role = if node == leader {
            "[master "
        } else {
            "[slave "
        };
        assert!(ask(&mut world, client, "ROLE").starts_with(role));
        let id = ask(&mut world, client, "CLUSTER MYID");
        assert_eq!(ask(&mut world, client, "SENTINEL MYID"), id);
    }
}

#[test]
fn only_the_configured_name_is_known() {
    let mut world = World::ready_with(1, |config| config.sentinel.master_name = "jobs".into());
    let client = world.client(1);
    assert_eq!(ask(&mut world, client, ADDRESS), "nil");
    for name in ["MASTER", "REPLICAS", "SENTINELS", "CKQUORUM", "FAILOVER"] {
        let reply = ask(&mut world, client, &format!("SENTINEL {name} mymaster"));
        assert_eq!(reply, "-ERR No such master with that name");
    }
    let reply = ask(&mut world, client, "SENTINEL GET-MASTER-ADDR-BY-NAME jobs");
    assert_eq!(reply, "[127.0.0.1 7001]");
    assert!(ask(&mut world, client, "SENTINEL FAILOVER jobs").starts_with("-NOGOODSLAVE"));
}

#[test]
fn other_sentinels_are_listed_by_the_kind_of_port_that_was_dialled() {
    let mut world = World::ready(3);
    world.crash(3);
    for (port, base) in [(ClientPort::Data, 7000), (ClientPort::Sentinel, 26_000)] {
        let client = world.client_at(1, port);
        let expected = [
            (base + 2, "sentinel".to_owned()),
            (base + 3, "s_down,sentinel,disconnected".to_owned()),
        ];
        assert_eq!(
            flags(&mut world, client, "SENTINEL SENTINELS mymaster"),
            expected.into()
        );
    }
}

#[test]
fn a_question_during_an_election_gets_the_new_leader() {
    let mut world = World::ready(3);
    world.set_cluster_mode();
    let old = world.leader();
    let client = world.client_at(others(old)[0], ClientPort::Sentinel);
    world.crash(old);
    let reply = ask(&mut world, client, ADDRESS);
    assert_eq!(reply, format!("[{}]", address(world.leader())));
    let replicas = flags(&mut world, client, "SENTINEL REPLICAS mymaster");
    assert_eq!(replicas[&(7000 + old)], "s_down,slave,disconnected");
    assert!(ask(&mut world, client, "SENTINEL CKQUORUM mymaster").starts_with("OK 2 usable"));
}

#[test]
fn a_node_without_a_majority_names_no_master() {
    let mut world = World::ready(3);
    let leader = world.leader();
    others(leader).into_iter().for_each(|id| world.crash(id));
    world.run_ms(1_000);
    let client = world.client_at(leader, ClientPort::Sentinel);
    assert!(ask(&mut world, client, ADDRESS).starts_with("-IDONTKNOW "));
    let masters = flags(&mut world, client, "SENTINEL MASTERS");
    assert_eq!(
        masters[&(7000 + leader)],
        "s_down,o_down,master,disconnected"
    );
    assert!(ask(&mut world, client, "SENTINEL CKQUORUM mymaster").starts_with("-NOQUORUM 1 "));
    assert!(ask(&mut world, client, "INFO sentinel").contains("status=odown"));
    let reply = ask(&mut world, client, "SUBSCRIBE +switch-master");
    assert_eq!(reply, "[subscribe +switch-master 1]");
}

#[test]
fn the_death_of_the_master_is_announced_once_to_those_who_ask_for_it() {
    let mut world = World::ready(3);
    world.set_cluster_mode();
    let old = world.leader();
    let [first, second] = others(old);
    let jedis = subscriber(
        &mut world,
        first,
        ClientPort::Data,
        "SUBSCRIBE +switch-master",
    );
    let node_redis = subscriber(&mut world, first, ClientPort::Data, "PSUBSCRIBE [-+]sdown");
    let lettuce = subscriber(&mut world, second, ClientPort::Sentinel, "PSUBSCRIBE *");
    let application = subscriber(&mut world, second, ClientPort::Data, "PSUBSCRIBE *");
    world.crash(old);
    let switch = switch(old, world.leader());
    let down = format!("+sdown master mymaster {}", address(old));
    assert_eq!(messages(&mut world, jedis), [format!("[message {switch}]")]);
    let replica = replica(old, world.leader());
    let replica_down = format!("+sdown {replica}");
    assert_eq!(
        world.replies(node_redis),
        [&down, &replica_down].map(|it| format!("[pmessage [-+]sdown {it}]"))
    );
    assert_eq!(
        world.replies(lettuce),
        [down, switch, replica_down].map(|it| format!("[pmessage * {it}]"))
    );
    assert_eq!(world.replies(application), [""; 0]);
    world.start(old);
    assert_eq!(messages(&mut world, jedis), [""; 0]);
    assert_eq!(
        world.replies(lettuce),
        [format!("[pmessage * -sdown {replica}]")]
    );
}

#[test]
fn every_node_announces_each_requested_change_of_the_master() {
    let mut world = World::ready(3);
    let sentinels =
        [1, 2, 3].map(|it| subscriber(&mut world, it, ClientPort::Sentinel, "PSUBSCRIBE *"));
    for request in ["SENTINEL FAILOVER mymaster", "QUORATE TRANSFER"] {
        world.run_ms(100);
        let (old, follower) = (world.leader(), world.follower());
        let operator = world.client(old);
        let request = request.replace("TRANSFER", &format!("TRANSFER {follower}"));
        assert_eq!(ask(&mut world, operator, &request), "OK");
        let new = world.leader();
        let events = [switch(old, new), format!("+slave {}", replica(old, new))];
        for sentinel in sentinels {
            assert_eq!(
                messages(&mut world, sentinel),
                events.clone().map(|it| format!("[pmessage * {it}]"))
            );
        }
    }
}

#[test]
fn after_an_election_clients_stay_with_the_former_leader_until_it_dies() {
    let mut world = World::ready(3);
    let old = world.leader();
    let watcher = others(old)[0];
    let pool = subscriber(
        &mut world,
        watcher,
        ClientPort::Sentinel,
        "SUBSCRIBE +switch-master",
    );
    world.isolate(old);
    world.run_until("another node leads", |it| it.leader() != old);
    world.heal();
    assert_eq!(messages(&mut world, pool), [""; 0]);

    let new = world.leader();
    world.crash(old);
    assert_eq!(
        messages(&mut world, pool),
        [format!("[message {}]", switch(old, new))]
    );
}

#[test]
fn any_node_takes_a_failover() {
    let mut world = World::ready(3);
    let (old, follower) = (world.leader(), world.follower());
    world.run_ms(100);
    let (at_leader, at_follower) = (world.client(old), world.client(follower));
    let failover = "SENTINEL FAILOVER mymaster";
    assert_eq!(ask(&mut world, at_follower, failover), "OK");
    assert_eq!(world.leader(), follower);
    let coordinated = format!("{failover} COORDINATED");
    assert_eq!(ask(&mut world, at_leader, &coordinated), "OK");
    assert_eq!(world.leader(), old);
    assert_eq!(ask(&mut world, at_leader, failover), "OK");
    let new = world.leader();
    assert_ne!(new, old);
    assert_eq!(
        ask(&mut world, at_leader, ADDRESS),
        format!("[{}]", address(new))
    );
    assert_eq!(ask(&mut world, at_leader, "SET k v"), "OK");
}

#[test]
fn no_user_can_announce_a_master() {
    let mut world = World::ready(1);
    let pool = subscriber(&mut world, 1, ClientPort::Data, "SUBSCRIBE +switch-master");
    let user = world.client(1);
    world.call(user, &["PUBLISH", "+switch-master", "mymaster a 1 b 2"]);
    assert_eq!(messages(&mut world, pool), [""; 0]);
}

/// Checks that a client may do what a Sentinel allows, and nothing else. The data's password is `data`.
fn assert_is_only_a_sentinel_client(world: &mut World, client: Client) {
    assert_eq!(ask(world, client, ADDRESS), "[127.0.0.1 7001]");
    assert_eq!(ask(world, client, "ROLE"), "[sentinel [mymaster]]");
    assert!(ask(world, client, "HELLO 2").ends_with("mode sentinel modules []]"));
    assert_eq!(ask(world, client, "CLIENT SETNAME pool"), "OK");
    let info = ask(world, client, "INFO everything");
    assert!(info.contains("redis_mode:sentinel\r\n"), "{info}");
    assert_eq!(info.matches("# ").count(), 2, "{info}");
    // The password of a user adds no rights.
    ask(world, client, "AUTH data");
    for request in [
        "GET k",
        "SET k v",
        "MULTI",
        "EVAL return 0",
        "MONITOR",
        "PUBLISH c m",
        "PUBSUB CHANNELS",
        "SSUBSCRIBE c",
        "CLIENT LIST",
        "CONFIG SET maxmemory 1",
        "ACL SETUSER me on nopass +@all",
        "QUORATE MEMBERS",
        "SHUTDOWN",
    ] {
        let reply = ask(world, client, request);
        assert!(
            reply.starts_with("-NOPERM a Sentinel client"),
            "{request}: {reply}"
        );
    }

    // These have no effect. Otherwise the write below would bring the name of its key.
    let id = ask(world, client, "CLIENT ID");
    for options in [
        &format!("TRACKING ON BCAST REDIRECT {id}"),
        "NO-EVICT ON",
        "NO-TOUCH ON",
    ] {
        assert_eq!(ask(world, client, &format!("CLIENT {options}")), "OK");
    }

    assert_eq!(ask(world, client, "PSUBSCRIBE *"), "[psubscribe * 1]");
    assert_eq!(ask(world, client, "SUBSCRIBE c"), "[subscribe c 2]");
    ask(world, client, "SUBSCRIBE __redis__:invalidate");
    let user = world.client(1);
    for request in [
        "AUTH data",
        "CONFIG SET notify-keyspace-events KEA",
        "ACL SETUSER other",
    ] {
        assert_eq!(ask(world, user, request), "OK");
    }
    assert_eq!(ask(world, user, "SET k v"), "OK");
    assert_eq!(ask(world, user, "PUBLISH c m"), "0");
    assert_eq!(ask(world, user, "GET k"), "v");
    // Neither the change of users nor the deadline for a login ends the connection.
    world.run_ms(12_000);
    assert_eq!(world.replies(client), [""; 0]);
    assert_eq!(ask(world, client, "PING"), "[pong ]");
}

#[test]
fn the_sentinel_port_needs_no_password_and_serves_no_data() {
    let mut world = World::ready_with(1, with_data_password);
    let client = world.client_at(1, ClientPort::Sentinel);
    assert!(ask(&mut world, client, "SENTINEL FAILOVER mymaster").starts_with("-NOPERM"));
    assert_is_only_a_sentinel_client(&mut world, client);
    assert_eq!(ask(&mut world, client, "RESET"), "RESET");
    assert!(ask(&mut world, client, "GET k").starts_with("-NOPERM"));

    let stranger = world.client(1);
    assert!(ask(&mut world, stranger, "AUTH anything").starts_with("-WRONGPASS"));
    assert!(ask(&mut world, stranger, ADDRESS).starts_with("-NOAUTH"));
}

#[test]
fn the_sentinel_password_opens_only_the_sentinel_on_both_ports() {
    for port in [ClientPort::Data, ClientPort::Sentinel] {
        for login in [
            "AUTH watch",
            "AUTH someone watch",
            "HELLO 2 AUTH default watch",
        ] {
            let mut world = World::ready_with(1, with_both_passwords);
            let client = world.client_at(1, port);
            for request in [ADDRESS, "HELLO 3", "SUBSCRIBE +switch-master"] {
                assert!(ask(&mut world, client, request).starts_with("-NOAUTH"));
            }
            assert!(ask(&mut world, client, "AUTH wrong").starts_with("-WRONGPASS"));
            assert!(!ask(&mut world, client, login).starts_with('-'));
            assert_is_only_a_sentinel_client(&mut world, client);
            assert_eq!(ask(&mut world, client, "RESET"), "RESET");
            assert!(ask(&mut world, client, ADDRESS).starts_with("-NOAUTH"));
        }
    }
}

#[test]
fn the_sentinel_port_asks_for_its_password_even_if_the_data_has_none() {
    let mut world = World::ready_with(1, |config| config.sentinel.password = Some("watch".into()));
    let (client, user) = (world.client_at(1, ClientPort::Sentinel), world.client(1));
    assert_eq!(
        ask(&mut world, user, "ACL SETUSER other on nopass ~* +@all"),
        "OK"
    );
    assert!(ask(&mut world, client, "AUTH other x").starts_with("-WRONGPASS"));
    for request in [ADDRESS, "HELLO 3", "GET k"] {
        assert!(ask(&mut world, client, request).starts_with("-NOAUTH"));
    }
    for client in [client, user] {
        assert_eq!(ask(&mut world, client, "AUTH watch"), "OK");
        assert_eq!(ask(&mut world, client, ADDRESS), "[127.0.0.1 7001]");
    }
}

#[test]
fn a_sentinel_client_has_few_subscriptions() {
    let mut world = World::ready(1);
    let client = world.client_at(1, ClientPort::Sentinel);
    let replies = (0..33).map(|it| ask(&mut world, client, &format!("SUBSCRIBE c{it}")));
    let refused = Vec::from_iter(replies.filter(|reply| reply.starts_with('-')));
    assert_eq!(
        refused,
        ["-ERR a Sentinel client may have 32 subscriptions, none was added"]
    );
}
