//! CLIENT LIST, KILL and PAUSE reach the clients of all nodes.

use std::collections::BTreeSet;

use gateway::ClientInfo;
use group::PeerMessage;

use super::{cluster, received, run};
use crate::common::{Client, World};

/// Connects a client from an address, which is also its name. Returns it with its id.
fn connect(world: &mut World, node: u64, address: &str) -> (Client, String) {
    let info = ClientInfo {
        peer_addr: address.into(),
        ..ClientInfo::default()
    };
    let now = world.now;
    let id = world.replica(node).client_connected(now, info);
    let id = id.expect("room");
    let client = Client { node, id };
    world.call(client, &["CLIENT", "SETNAME", address]);
    (client, world.show(client, &["CLIENT", "ID"]))
}

fn workers(world: &mut World) -> [(Client, String); 3] {
    [1, 2, 3].map(|node| connect(world, node, &format!("w:{node}")))
}

/// Returns the names in a list, without the empty ones.
fn names(list: &str) -> String {
    let fields = list.split(' ').filter_map(|it| it.strip_prefix("name="));
    Vec::from_iter(fields.filter(|name| !name.is_empty())).join(" ")
}

fn is_closed(world: &mut World, client: Client) -> bool {
    world.node(client.node).closed.contains(&client.id)
}

#[test]
fn every_node_lists_the_clients_of_the_cluster_and_its_own_first() {
    let mut world = World::ready(3);
    let [(one, id_one), (two, _), (three, id_three)] = workers(&mut world);
    assert_eq!(names(&run(&mut world, one, "CLIENT LIST")), "w:1 w:2 w:3");
    run(&mut world, three, "SUBSCRIBE c");
    let by_ids = format!("CLIENT LIST ID {id_one} 77 {id_three}");
    for (request, expected) in [
        ("CLIENT LIST", "w:2 w:1 w:3"),
        ("CLIENT LIST TYPE pubsub", "w:3"),
        (by_ids.as_str(), "w:1 w:3"),
        ("CLIENT LIST LOCAL", "w:2"),
        ("CLIENT LIST LOCAL TYPE pubsub", ""),
        ("MULTI; CLIENT LIST; EXEC", "w:2"),
    ] {
        assert_eq!(names(&run(&mut world, two, request)), expected, "{request}");
    }
}

#[test]
fn a_replica_connection_of_a_cluster_client_lists_only_its_node() {
    let (mut world, at_leader, at_follower) = cluster();
    workers(&mut world);
    let request = "READONLY; CLIENT LIST";
    let all = names(&run(&mut world, at_leader, request));
    assert_eq!(all.split(' ').count(), 3);
    let own = names(&run(&mut world, at_follower, request));
    assert_eq!(own, format!("w:{}", at_follower.node));
}

#[test]
fn no_id_repeats_on_another_node_or_after_a_restart() {
    let mut world = World::ready(3);
    let mut ids = BTreeSet::from(workers(&mut world).map(|(_, id)| id));
    for node in 1..=3 {
        world.crash(node);
        world.start(node);
        world.await_ready();
    }
    ids.extend(workers(&mut world).map(|(_, id)| id));
    assert_eq!(ids.len(), 6, "{ids:?}");
}

#[test]
fn an_id_or_an_address_kills_its_client_at_any_node() {
    let mut world = World::ready(3);
    let [(one, _), (two, id_two), (three, id_three)] = workers(&mut world);
    let other_type = format!("CLIENT KILL ID {id_two} TYPE pubsub; CLIENT KILL LOCAL TYPE normal");
    assert_eq!(run(&mut world, one, &other_type), "0 0");
    assert!(!is_closed(&mut world, two));

    let twice = format!("CLIENT KILL ID {id_two}; CLIENT KILL ID {id_two}");
    assert_eq!(run(&mut world, one, &twice), "1 0");
    assert!(is_closed(&mut world, two));

    world.send(three, &[&["BLPOP", "jobs", "0"]]);
    world.settle();
    let unblock = format!("CLIENT UNBLOCK {id_three}");
    assert_eq!(run(&mut world, one, &unblock), "0");
    assert_eq!(
        run(&mut world, one, "CLIENT KILL w:3; CLIENT KILL w:3"),
        "OK -ERR No such client"
    );
    assert!(is_closed(&mut world, three) && !is_closed(&mut world, one));
    assert_eq!(run(&mut world, one, "CLIENT KILL w:1"), "OK");
    assert!(is_closed(&mut world, one));
}

#[test]
fn a_filter_kills_at_every_node_or_names_the_nodes_that_it_has_missed() {
    let mut world = World::ready(3);
    let leader = world.leader();
    let admin = world.client(leader);
    run(&mut world, admin, "ACL SETUSER app on >word +ping");
    let log_in = |world: &mut World| {
        [1, 2, 3].map(|node| {
            let client = world.client(node);
            assert_eq!(run(world, client, "AUTH app word"), "OK");
            client
        })
    };
    let clients = log_in(&mut world);
    let reply = run(&mut world, admin, "MULTI; CLIENT KILL USER app; EXEC");
    assert!(reply.contains("only at this node"), "{reply}");
    assert_eq!(run(&mut world, admin, "CLIENT KILL USER app"), "2");
    assert_eq!(clients.map(|it| is_closed(&mut world, it)), [true; 3]);

    let (clients, absent) = (log_in(&mut world), world.follower());
    world.isolate(absent);
    let reply = world.show(admin, &["CLIENT", "KILL", "USER", "app"]);
    let missed = format!("-UNCERTAIN no answer has come from node {absent},");
    assert!(
        reply.starts_with(&missed) && reply.contains("disconnected 2"),
        "{reply}"
    );
    world.settle();
    let closed = clients.map(|it| is_closed(&mut world, it));
    assert_eq!(closed, [1, 2, 3].map(|it| it != absent));
    world.kill(absent);
    world.run_ms(100);
    let reply = run(&mut world, admin, "CLIENT KILL USER app");
    assert!(reply.starts_with(&missed), "{reply}");
}

#[test]
fn a_pause_covers_every_node_unless_it_is_local() {
    let (mut world, admin, other) = cluster();
    for (request, client, reply) in [
        ("CLIENT PAUSE 60000 WRITE LOCAL", admin, "OK"),
        ("INCR n", other, "1"),
        ("CLIENT PAUSE 60000 WRITE", admin, "OK"),
        ("INCR n", other, ""),
        ("CLIENT UNPAUSE LOCAL; GET n", admin, "OK 1"),
        ("CLIENT UNPAUSE", admin, "OK"),
        ("GET n", other, "2 2"),
    ] {
        assert_eq!(run(&mut world, client, request), reply, "{request}");
    }
    let reply = run(&mut world, admin, "MULTI; CLIENT PAUSE 0; EXEC");
    assert!(reply.contains("only at this node"), "{reply}");
    world.isolate(other.node);
    let reply = world.show(admin, &["CLIENT", "PAUSE", "0"]);
    let missed = format!(
        "-UNCERTAIN the pause has begun at all nodes but node {},",
        other.node
    );
    assert!(reply.starts_with(&missed), "{reply}");
}

#[test]
fn an_address_that_two_clients_share_kills_neither() {
    let mut world = World::ready(3);
    let twins = [1, 2].map(|node| connect(&mut world, node, "127.0.0.1:9").0);
    for node in [1, 3] {
        let client = world.client(node);
        let reply = run(&mut world, client, "CLIENT KILL ADDR 127.0.0.1:9");
        assert!(reply.starts_with("-ERR several clients"), "{reply}");
    }
    assert_eq!(twins.map(|twin| is_closed(&mut world, twin)), [false; 2]);
}

#[test]
fn a_silent_node_is_left_out_and_a_kill_there_is_uncertain() {
    let (mut world, client, at_follower) = cluster();
    workers(&mut world);
    let id = run(&mut world, at_follower, "CLIENT ID");
    world.isolate(at_follower.node);
    assert_eq!(run(&mut world, client, "CLIENT LIST"), "");
    world.run_ms(1_000);
    assert_eq!(names(&received(&mut world, client)).split(' ').count(), 2);
    let reply = world.show(client, &["CLIENT", "KILL", "ID", &id]);
    assert!(reply.starts_with("-UNCERTAIN"), "{reply}");
}

#[test]
fn many_lists_at_once_share_their_answers() {
    let mut world = World::ready(3);
    workers(&mut world);
    let clients = Vec::from_iter((0..20).map(|_| world.client(1)));
    world.settle();
    world.latency_ms = 10;
    for client in &clients {
        world.send(*client, &[&["CLIENT", "LIST"]]);
    }
    world.settle();
    let is_ask = |message: &PeerMessage| matches!(message, PeerMessage::AskSubscribers(_));
    let asks = world.network.iter().filter(|it| is_ask(&it.message));
    assert_eq!(asks.count(), 2 * 4);
    for client in clients {
        assert_eq!(names(&received(&mut world, client)), "w:1 w:2 w:3");
    }
}

#[test]
fn filters_select_clients_on_every_node() {
    let mut world = World::ready(3);
    let [(one, id_one), (two, id_two), (three, id_three)] = workers(&mut world);
    run(
        &mut world,
        three,
        "SELECT 3; CLIENT SETINFO LIB-NAME lib; CLIENT NO-TOUCH on",
    );
    world.run_ms(2_000);
    run(&mut world, two, "CLIENT CAPA redirect");
    let (young, _) = connect(&mut world, 2, "young:9");
    for (filters, expected) in [
        ("NAME w:3", "w:3"),
        ("NOT-NAME w:3 IP w SKIPME yes", "w:2"),
        ("NOT-IP w", "young:9"),
        ("DB 3 LIB-NAME lib FLAGS T", "w:3"),
        ("DB 3 NOT-FLAGS T", ""),
        ("CAPA r USER default", "w:2"),
        ("MAXAGE 2", "w:1 w:2 w:3"),
        ("IDLE 2 SKIPME yes", "w:3"),
        (
            &format!("NOT-ID {id_one} {id_three} TYPE normal"),
            "w:2 young:9",
        ),
    ] {
        let list = run(&mut world, one, &format!("CLIENT LIST {filters}"));
        assert_eq!(names(&list), expected, "{filters}: {list}");
    }
    let kill = format!("CLIENT KILL ID {id_one} {id_two} {id_two} {id_three} NOT-DB 3");
    assert_eq!(run(&mut world, young, &kill), "2");
    let closed = [one, two, three].map(|client| is_closed(&mut world, client));
    assert_eq!(closed, [true, true, false]);
}
