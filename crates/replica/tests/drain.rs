//! A node that stops or is removed sends its clients to other nodes first.

use gateway::ClientPort;
use group::{ClusterSetting, DrainTimes, Held};

use crate::common::{Client, World, show};

pub(crate) const NOTICE_MS: u64 = 4_000;
const CLOSING_MS: u64 = 2_000;

/// The time after which a connection is quiet, with a margin.
const QUIET_MS: u64 = 300;

/// Makes all nodes drain, and lets them become ready.
pub(crate) fn set_times(world: &mut World) {
    set_times_holding(world, Held::Pipelines);
}

fn set_times_holding(world: &mut World, held: Held) {
    for replica in world.nodes.iter_mut().flat_map(|it| &mut it.replica) {
        replica.gateway.drain.times = DrainTimes {
            notice_us: NOTICE_MS * 1_000,
            closing_us: CLOSING_MS * 1_000,
            held,
        };
    }
}

fn cluster(count: u64) -> World {
    let mut world = World::ready(count);
    set_times(&mut world);
    world.run_ms(500);
    world
}

fn ask(world: &mut World, client: Client, request: &str) -> String {
    world.show(client, &Vec::from_iter(request.split(' ')))
}

fn stop(world: &mut World, node: u64) {
    let now = world.now;
    world.replica(node).begin_shutdown(now);
    world.settle();
}

fn is_closed(world: &mut World, client: Client) -> bool {
    world.node(client.node).closed.contains(&client.id)
}

/// Returns the time until a stopping node may exit.
fn stop_ms(world: &mut World, node: u64) -> u64 {
    let began_us = world.now.mono_us;
    world.run_until("the stop ends", |it| it.replica(node).shutdown_finished());
    (world.now.mono_us - began_us) / 1_000
}

/// Runs the notice to its end, while each client sends a request every 100 ms.
fn outlast_notice(world: &mut World, clients: &[Client]) {
    let node = clients[0].node;
    while !world.replica(node).gateway.is_closing_clients() {
        for &client in clients {
            assert!(!ask(world, client, "INCR n").starts_with('-'));
        }
        world.run_ms(100);
    }
}

#[test]
fn a_stopping_leader_hands_over_turns_unready_and_serves_until_its_clients_have_left() {
    let mut world = cluster(3);
    let (old, follower) = (world.leader(), world.follower());
    let (client, sentinel) = (world.client(old), world.client(follower));
    ask(&mut world, sentinel, "SUBSCRIBE +switch-master");
    assert!(world.replica(old).metrics().ready);
    stop(&mut world, old);
    world.run_ms(100);
    let new = world.leader();
    assert_ne!(new, old);
    assert!(!world.replica(old).metrics().ready);
    let switch = format!("mymaster 127.0.0.1 {} 127.0.0.1 {}", 7000 + old, 7000 + new);
    assert_eq!(
        world.replies(sentinel),
        [format!("[message +switch-master {switch}]")]
    );

    world.run_ms(NOTICE_MS / 2);
    assert!(world.replica(old).accepts_clients());
    let late = world.client(old);
    assert_eq!(ask(&mut world, client, "INCR n"), "1");
    assert_eq!(ask(&mut world, late, "GET n"), "1");
    assert!(!world.replica(old).shutdown_finished());
    for client in [client, late] {
        world.replica(old).gateway.client_disconnected(client.id);
    }
    assert!(stop_ms(&mut world, old) <= QUIET_MS);
}

#[test]
fn a_node_does_not_drain_for_nobody() {
    let mut world = cluster(3);
    let node = world.follower();
    world.client_at(node, ClientPort::Sentinel);
    let operator = world.client(node);
    ask(&mut world, operator, "CONFIG GET maxmemory");
    stop(&mut world, node);
    assert!(!world.replica(node).accepts_clients());
    assert_eq!(stop_ms(&mut world, node), 0);
}

#[test]
fn a_node_does_not_drain_if_no_other_would_serve() {
    for (count, crashes) in [(1, false), (2, false), (3, true)] {
        let mut world = cluster(count);
        let node = world.leader();
        if crashes {
            let follower = world.follower();
            world.crash(follower);
        }
        world.client(node);
        stop(&mut world, node);
        assert!(!world.replica(node).accepts_clients());
        assert!(stop_ms(&mut world, node) < 100, "{count} nodes");
    }
}

#[test]
fn a_drain_ends_when_the_other_nodes_stop_too() {
    let mut world = cluster(3);
    for node in 1..=3 {
        world.client(node);
        stop(&mut world, node);
    }
    for node in 1..=3 {
        assert!(stop_ms(&mut world, node) < 100, "node {node}");
    }
}

#[test]
fn each_connection_closes_at_the_safest_point() {
    let mut world = cluster(3);
    let node = world.follower();
    let [idle, pooled, busy, stuck] = [(); 4].map(|()| world.client(node));
    let [transaction, watcher] = [(); 2].map(|()| world.client(node));
    world.send(stuck, &[&["BLPOP", "never", "0"]]);
    ask(&mut world, transaction, "MULTI");
    ask(&mut world, watcher, "WATCH k");
    stop(&mut world, node);
    outlast_notice(&mut world, &[pooled, busy]);
    assert!(!world.replica(node).accepts_clients());
    assert!(is_closed(&mut world, idle));

    // A pool's check fails, and the request behind it does not run.
    world.send(pooled, &[&["PING"], &["SET", "behind", "1"]]);
    world.settle();
    assert!(is_closed(&mut world, pooled));
    assert_eq!(world.replies(pooled), [""; 0]);

    // A request follows a SELECT at once, so the connection stays for it.
    assert_eq!(ask(&mut world, busy, "SELECT 0"), "OK");
    assert!(!is_closed(&mut world, busy));
    assert_eq!(ask(&mut world, busy, "GET behind"), "nil");
    assert!(is_closed(&mut world, busy));

    assert_eq!(ask(&mut world, transaction, "SET t 1"), "QUEUED");
    assert_eq!(ask(&mut world, transaction, "EXEC"), "[OK]");
    world.run_ms(QUIET_MS);
    assert!(is_closed(&mut world, transaction));

    assert!(!is_closed(&mut world, watcher) && !is_closed(&mut world, stuck));
    assert!(stop_ms(&mut world, node) <= CLOSING_MS + QUIET_MS);
    assert!(is_closed(&mut world, watcher) && is_closed(&mut world, stuck));
    assert_eq!(world.replies(stuck), [""; 0]);
}

#[test]
fn a_pipeline_that_arrives_in_pieces_runs_whole_before_its_connection_closes() {
    let mut world = cluster(3);
    let node = world.follower();
    let client = world.client(node);
    stop(&mut world, node);
    outlast_notice(&mut world, &[client]);
    for _ in 0..6 {
        world.send(client, &[&["INCR", "piece"], &["PING"]]);
        world.run_ms(100);
        assert!(!is_closed(&mut world, client));
    }
    world.run_ms(QUIET_MS);
    assert!(is_closed(&mut world, client));
    let replies = (1..=6).flat_map(|count| [count.to_string(), "PONG".to_owned()]);
    assert_eq!(world.replies(client), Vec::from_iter(replies));
}

#[test]
fn only_the_chosen_requests_are_held_back() {
    let (get, incr) = (&["GET", "k"][..], &["INCR", "m"][..]);
    let requests: [&[&[&str]]; 4] = [&[get], &[incr], &[&["SELECT", "0"], get], &[incr, get]];
    for (held, expected) in [
        (Held::Nothing, [false; 4]),
        (Held::Pipelines, [false, false, false, true]),
        (Held::All, [true; 4]),
    ] {
        let mut world = cluster(3);
        set_times_holding(&mut world, held);
        let node = world.follower();
        let clients = [(); 4].map(|()| world.client(node));
        stop(&mut world, node);
        // An old pipeline does not count.
        world.pipeline(clients[0], &[incr, incr]);
        outlast_notice(&mut world, &clients);
        for (client, request) in clients.into_iter().zip(requests) {
            world.send(client, request);
        }
        world.run_ms(50);
        let are_open = clients.map(|it| !is_closed(&mut world, it));
        assert_eq!(are_open, expected, "{held:?}");
        world.run_ms(QUIET_MS);
        for (client, request) in clients.into_iter().zip(requests) {
            assert!(is_closed(&mut world, client), "{held:?}");
            assert_eq!(world.replies(client).len(), request.len(), "{held:?}");
        }
    }
}

#[test]
fn a_single_request_stays_with_the_pipeline_that_began_before_the_closing() {
    let mut world = cluster(3);
    let node = world.follower();
    let client = world.client(node);
    stop(&mut world, node);
    let incr = &["INCR", "n"][..];
    while !world.replica(node).gateway.is_closing_clients() {
        world.pipeline(client, &[incr, incr]);
        world.run_ms(100);
    }
    for _ in 0..4 {
        world.send(client, &[incr]);
        world.run_ms(100);
        assert!(!is_closed(&mut world, client));
    }
    world.run_ms(QUIET_MS);
    assert!(is_closed(&mut world, client));
    assert_eq!(world.replies(client).len(), 4);
}

#[test]
fn a_short_wait_ends_by_itself_before_its_connection_closes() {
    let mut world = cluster(3);
    let node = world.follower();
    let worker = world.client(node);
    stop(&mut world, node);
    world.run_ms(NOTICE_MS - 100);
    assert_eq!(ask(&mut world, worker, "BLPOP jobs 1"), "nil");
    assert!(is_closed(&mut world, worker));
}

#[test]
fn a_client_that_is_never_idle_gets_a_reply_for_each_write_that_has_run() {
    let mut world = cluster(3);
    world.latency_ms = 20;
    let (node, leader) = (world.follower(), world.leader());
    let client = world.client(node);
    stop(&mut world, node);
    world.run_until("the connection closes", |world| {
        let is_over = is_closed(world, client);
        if !is_over {
            world.send(client, &[&["INCR", "n"]]);
        }
        is_over
    });
    assert!(stop_ms(&mut world, node) <= QUIET_MS);
    let replies = world.replies(client);
    assert!(replies.len() as u64 > NOTICE_MS / 20);
    let reader = world.client(leader);
    assert_eq!(ask(&mut world, reader, "GET n"), replies.len().to_string());
}

#[test]
fn only_clients_that_understand_a_redirection_get_one() {
    let mut world = cluster(3);
    for node in 1..=3 {
        let mode = ClusterSetting::parse("redis-mode", "cluster").expect("valid");
        world.replica(node).gateway.duties.configured.values = vec![mode];
    }
    let old = world.leader();
    let [direct, watcher] = [(); 2].map(|()| world.client_at(old, ClientPort::Direct));
    let [plain, valkey] = [(); 2].map(|()| world.client(old));
    assert_eq!(ask(&mut world, valkey, "CLIENT CAPA redirect"), "OK");
    assert_eq!(ask(&mut world, direct, "SET k v"), "OK");
    assert_eq!(ask(&mut world, watcher, "WATCH k"), "OK");
    stop(&mut world, old);
    world.run_ms(100);

    let new = world.leader();
    let moved = format!("-MOVED {} 127.0.0.1:{}", kv::key_slot(b"k"), 9000 + new);
    assert_eq!(ask(&mut world, direct, "INCR k"), moved);
    assert_eq!(ask(&mut world, direct, "PING"), "PONG");
    let slots = ask(&mut world, direct, "CLUSTER SLOTS");
    assert!(slots.starts_with(&format!("[[0 16383 [127.0.0.1 {} ", 9000 + new)));
    assert!(!slots.contains(&format!(" {} ", 9000 + old)), "{slots}");
    let transaction = world.pipeline(direct, &[&["MULTI"], &["GET", "k"], &["EXEC"]]);
    assert_eq!(show(&transaction[2]), "[v]");
    let redirect = format!("-REDIRECT 127.0.0.1:{}", 7000 + new);
    assert_eq!(ask(&mut world, valkey, "GET k"), redirect);

    ask(&mut world, plain, "CLUSTER SLOTS");
    assert_eq!(ask(&mut world, plain, "GET k"), "v");
    let watched = world.pipeline(watcher, &[&["MULTI"], &["SET", "k", "x"], &["EXEC"]]);
    assert_eq!(show(&watched[2]), "[OK]");
}

#[test]
fn a_client_that_has_asked_for_it_gets_one_notice() {
    const ON: &str = "CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type none";
    let mut world = cluster(3);
    let node = world.follower();
    let [asking, silent, late] = [(); 3].map(|()| world.client(node));
    assert!(ask(&mut world, asking, ON).contains("need RESP3"));
    for client in [asking, silent, late] {
        ask(&mut world, client, "HELLO 3");
    }
    assert_eq!(ask(&mut world, asking, ON), "OK");
    let with_endpoint = ON.replace("none", "internal-ip");
    assert!(ask(&mut world, late, &with_endpoint).contains("nothing was changed"));
    assert_eq!(ask(&mut world, silent, ON), "OK");
    assert_eq!(
        ask(&mut world, silent, "CLIENT MAINT_NOTIFICATIONS OFF"),
        "OK"
    );
    assert_eq!(
        ask(&mut world, late, "CLIENT MAINT_NOTIFICATIONS ON other"),
        "-ERR syntax error"
    );
    stop(&mut world, node);
    world.run_ms(1_000);
    assert_eq!(ask(&mut world, late, ON), "OK");
    world.run_ms(1_000);
    assert_eq!(world.replies(silent), [""; 0]);
    assert_eq!(world.replies(asking), ["[MOVING 1700000000000 4 nil]"]);
    assert_eq!(world.replies(late), ["[MOVING 1700000000000 3 nil]"]);
}

#[test]
fn a_client_whose_move_would_lose_state_gets_no_notice() {
    let mut world = cluster(3);
    let node = world.follower();
    let requests = ["SUBSCRIBE news", "CLIENT TRACKING ON", "WATCH k", "GET k"];
    let clients = requests.map(|request| {
        let client = world.client(node);
        ask(&mut world, client, "HELLO 3");
        ask(&mut world, client, "CLIENT MAINT_NOTIFICATIONS ON");
        ask(&mut world, client, request);
        client
    });
    stop(&mut world, node);
    world.run_ms(NOTICE_MS - 100);
    assert_eq!(clients.map(|it| world.replies(it).len()), [0, 0, 0, 1]);
}

#[test]
fn redisson_is_told_to_connect_again_by_a_lone_request_and_never_in_a_batch() {
    let mut world = cluster(3);
    let node = world.follower();
    let (redisson, other) = (world.client(node), world.client(node));
    ask(&mut world, redisson, "CLIENT SETNAME redisson-shop");
    stop(&mut world, node);
    world.run_ms(NOTICE_MS / 2 - 100);
    assert_eq!(ask(&mut world, redisson, "INCR n"), "1");
    world.run_ms(100);
    assert!(ask(&mut world, redisson, "INCR n").starts_with("-WRONGPASS this node is stopping"));
    assert_eq!(ask(&mut world, redisson, "PING"), "PONG");
    assert_eq!(ask(&mut world, other, "INCR n"), "2");

    // The last request of each batch finds nothing in flight.
    for (first, reply) in [
        (&["INCR", "m"][..], "1"),
        (&["GET", "n"], "2"),
        (&["ECHO", "a"], "a"),
    ] {
        world.send(redisson, &[first, &["TYPE", "n"]]);
        world.run_ms(100);
        assert_eq!(world.replies(redisson), [reply, "string"]);
    }
}

#[test]
fn the_shell_can_prolong_a_drain_up_to_its_limit() {
    let mut world = cluster(3);
    let node = world.follower();
    let (busy, idle) = (world.client(node), world.client(node));
    stop(&mut world, node);
    let began_us = world.now.mono_us;
    world.run_ms(NOTICE_MS - 500);
    ask(&mut world, busy, "INCR n");
    assert_eq!(
        [busy, idle].map(|it| world.replica(node).gateway.client_is_busy(it.id)),
        [true, false]
    );
    world.run_until("the stop ends", |it| {
        it.replica(node).gateway.prolong_drain();
        it.replica(node).shutdown_finished()
    });
    let late_ms = (world.now.mono_us - began_us) / 1_000 - NOTICE_MS - CLOSING_MS;
    assert!((1_000..1_000 + QUIET_MS).contains(&late_ms), "{late_ms}");
}

/// A connection group of StackExchange.Redis 3.1.31 polls `/readyz`, and sends a heartbeat on each connection. It fails
/// the requests of a connection that closes, so all must be answered long after the node has turned unready.
#[test]
fn stack_exchange_redis_has_the_whole_notice_to_choose_another_member_of_its_group() {
    let mut world = cluster(3);
    let (old, other) = (world.leader(), world.follower());
    let [busy, sparse, next] = [old, old, other].map(|it| world.client(it));
    for client in [busy, sparse, next] {
        ask(&mut world, client, "HELLO 3");
        let name = "CLIENT SETINFO lib-name SE.Redis";
        assert_eq!(ask(&mut world, client, name), "OK");
    }
    stop(&mut world, old);
    let end_us = world.now.mono_us + (NOTICE_MS - 100) * 1_000;
    let mut count = 0;
    while world.now.mono_us < end_us {
        assert!(!world.replica(old).metrics().ready);
        // Without a ready member, the group would fail every request.
        assert!(world.replica(other).metrics().ready);
        assert_eq!(ask(&mut world, busy, "ECHO tracer"), "tracer");
        assert_eq!(ask(&mut world, busy, "PING"), "PONG");
        count += 1;
        assert_eq!(ask(&mut world, busy, "INCR n"), count.to_string());
        world.run_ms(20);
    }
    assert_eq!(ask(&mut world, sparse, "INCR n"), (count + 1).to_string());
    stop_ms(&mut world, old);
    assert!(is_closed(&mut world, busy) && is_closed(&mut world, sparse));
    assert_eq!(ask(&mut world, next, "INCR n"), (count + 2).to_string());
}

#[test]
fn wait_needs_no_follower_that_drains() {
    let mut world = cluster(3);
    world.set_cluster_mode();
    let (leader, follower) = (world.leader(), world.follower());
    let client = world.client(leader);
    world.client(follower);
    assert!(ask(&mut world, client, "INFO replication").contains("connected_slaves:2"));
    stop(&mut world, follower);
    assert!(ask(&mut world, client, "INFO replication").contains("connected_slaves:1"));
}

#[test]
fn a_transfer_to_a_node_that_drains_is_refused_with_that_reason() {
    let mut world = cluster(3);
    let (leader, follower) = (world.leader(), world.follower());
    let operator = world.client(leader);
    world.client(follower);
    stop(&mut world, follower);
    let transfer = format!("QUORATE TRANSFER {follower}");
    assert!(ask(&mut world, operator, &transfer).contains("is stopping"));
    world.crash(follower);
    world.run_ms(100);
    assert!(ask(&mut world, operator, &transfer).contains("does not answer"));
}

fn is_member(world: &mut World, node: u64) -> bool {
    let leader = world.leader();
    let members = world.replica(leader).group().members();
    members.contains_key(&raft::NodeId(node))
}

#[test]
fn a_removal_waits_until_the_clients_of_its_node_have_left() {
    for role in ["leader", "follower", "learner"] {
        let mut world = cluster(4);
        let leader = world.leader();
        let node = if role == "leader" {
            leader
        } else {
            world.follower()
        };
        let (operator, client) = (world.client(leader), world.client(node));
        if role == "learner" {
            assert_eq!(
                ask(&mut world, operator, &format!("QUORATE DEMOTE {node}")),
                "OK"
            );
        }
        world.send(operator, &[&["QUORATE", "REMOVE-NODE", &node.to_string()]]);
        world.run_ms(NOTICE_MS / 2);
        assert!(is_member(&mut world, node), "{role}");
        assert!(!world.replica(node).metrics().ready, "{role}");
        let leader = world.leader();
        let second = world.client(leader);
        let refusal = ask(&mut world, second, &format!("QUORATE PROMOTE {node}"));
        assert!(refusal.contains("is being removed"), "{role}: {refusal}");

        outlast_notice(&mut world, &[client]);
        world.run_ms(QUIET_MS);
        assert!(is_closed(&mut world, client), "{role}");
        world.run_ms(QUIET_MS + 100);
        assert!(!is_member(&mut world, node), "{role}");
        assert_eq!(world.replies(operator), ["OK"], "{role}");
    }
}

#[test]
fn a_new_leader_waits_for_the_drain_too() {
    let mut world = cluster(4);
    world.latency_ms = 20;
    let (leader, node) = (world.leader(), world.follower());
    let (operator, client) = (world.client(leader), world.client(node));
    world.send(operator, &[&["QUORATE", "REMOVE-NODE", &node.to_string()]]);
    world.run_ms(300);
    world.crash(leader);
    world.run_ms(NOTICE_MS / 2);
    assert!(is_member(&mut world, node));
    assert_eq!(ask(&mut world, client, "INCR n"), "1");
    world.run_until("the removal ends", |it| !is_member(it, node));
    assert!(is_closed(&mut world, client));
}

#[test]
fn a_removal_waits_neither_for_an_unused_node_nor_for_one_that_has_died() {
    for has_client in [false, true] {
        let mut world = cluster(4);
        let (leader, node) = (world.leader(), world.follower());
        let operator = world.client(leader);
        if has_client {
            world.client(node);
        }
        world.send(operator, &[&["QUORATE", "REMOVE-NODE", &node.to_string()]]);
        world.run_ms(200);
        assert_eq!(is_member(&mut world, node), has_client);
        world.crash(node);
        world.run_ms(100);
        assert_eq!(world.replies(operator), ["OK"]);
    }
}
