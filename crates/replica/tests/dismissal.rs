//! A node that cannot serve closes the connections of applications, and one that thaws runs no stale write.

use gateway::ClientPort;
use group::{Condition, PeerMessage};

use crate::common::{Client, Fate, World};
use crate::conditions::cluster_with;

const TIMEOUT_MS: u64 = 2_000;

/// A node that is cut off has closed its idle clients after this time.
const CLOSED_MS: u64 = 5_500 + TIMEOUT_MS;

pub(crate) fn turn_on(world: &mut World) {
    for replica in world.nodes.iter_mut().flat_map(|it| &mut it.replica) {
        replica.gateway.dismissal.timeout_us = TIMEOUT_MS * 1_000;
    }
}

/// Returns a cluster with its leader and a follower.
fn cluster() -> (World, u64, u64) {
    let mut world = World::ready(3);
    turn_on(&mut world);
    world.run_ms(500);
    let (leader, follower) = (world.leader(), world.follower());
    (world, leader, follower)
}

fn send(world: &mut World, client: Client, line: &str) {
    world.send(client, &[&Vec::from_iter(line.split(' '))]);
}

fn ask(world: &mut World, client: Client, line: &str) -> String {
    world.show(client, &Vec::from_iter(line.split(' ')))
}

fn client_after(world: &mut World, node: u64, line: &str) -> Client {
    let client = world.client(node);
    send(world, client, line);
    world.run_ms(20);
    world.replies(client);
    client
}

fn is_closed(world: &mut World, client: Client) -> bool {
    world.node(client.node).closed.contains(&client.id)
}

#[test]
fn a_node_that_is_cut_off_closes_applications_and_keeps_tools() {
    for is_leader in [false, true] {
        let (mut world, leader, follower) = cluster();
        let cut = if is_leader { leader } else { follower };
        let lines = [
            "GET k",
            "PING",
            "INFO",
            "MULTI",
            "WATCH k",
            "SUBSCRIBE a",
            "MONITOR",
            "BLPOP jobs 0",
            "XREAD BLOCK 0 STREAMS s $",
        ];
        let applications = lines.map(|line| client_after(&mut world, cut, line));
        let operator = client_after(&mut world, cut, "CONFIG GET timeout");
        let (status, sentinel) = (
            world.client(cut),
            world.client_at(cut, ClientPort::Sentinel),
        );
        ask(&mut world, sentinel, "SUBSCRIBE +switch-master");
        world.isolate(cut);
        for second in 0..20 {
            let closed = applications.map(|it| is_closed(&mut world, it));
            assert!(second > 6 || closed == [false; 9], "{second}: {closed:?}");
            assert!(second < 8 || closed == [true; 9], "{second}: {closed:?}");
            assert!(ask(&mut world, status, "INFO raft").contains("raft_role"));
            world.run_ms(1_000);
        }
        let tools = [operator, status, sentinel];
        assert_eq!(tools.map(|it| is_closed(&mut world, it)), [false; 3]);
    }
}

#[test]
fn a_write_in_flight_gets_its_error_and_no_later_request_runs() {
    let (mut world, leader, hung) = cluster();
    let client = client_after(&mut world, hung, "GET k");
    world.node(hung).disk_stalled = true;
    let other = world.client(leader);
    for _ in 0..300 {
        ask(&mut world, other, "INCR filler");
    }
    world.run_ms(CLOSED_MS - 1_000);
    send(&mut world, client, "INCR first");
    world.run_ms(1_500);
    send(&mut world, client, "INCR second");
    assert!(!is_closed(&mut world, client));
    world.run_until("it is closed", |it| is_closed(it, client));
    let replies = world.replies(client);
    assert!(
        replies.len() == 1 && replies[0].starts_with("-UNCERTAIN"),
        "{replies:?}"
    );
    world.node(hung).disk_stalled = false;
    world.run_ms(1_000);
    assert_eq!(ask(&mut world, other, "MGET first second"), "[1 nil]");
}

#[test]
fn a_busy_client_does_not_wait_for_a_second_request_timeout() {
    for line in ["GET k", "SET k v"] {
        let (mut world, _, node) = cluster();
        let client = client_after(&mut world, node, line);
        world.isolate(node);
        let began_us = world.now.mono_us;
        while !is_closed(&mut world, client) {
            send(&mut world, client, line);
            world.run_until("it has its error, or is closed", |it| {
                !it.replies(client).is_empty() || is_closed(it, client)
            });
        }
        let waited_ms = (world.now.mono_us - began_us) / 1_000;
        assert!(waited_ms <= CLOSED_MS + TIMEOUT_MS, "{line}: {waited_ms}");
    }
}

#[test]
fn a_write_that_has_waited_through_a_freeze_does_not_run() {
    let (mut world, leader, node) = cluster();
    let client = client_after(&mut world, node, "SET k old");
    freeze(&mut world, TIMEOUT_MS);
    send(&mut world, client, "SET k late");
    world.run_until("it is closed", |it| is_closed(it, client));
    world.run_ms(1_000);
    let reader = world.client(leader);
    assert_eq!(ask(&mut world, reader, "GET k"), "old");
}

#[test]
fn a_client_that_comes_back_learns_the_cause_in_each_condition_and_is_closed_again() {
    for condition in Condition::ALL {
        let (mut world, node, other) = cluster_with(condition);
        client_after(&mut world, other, "SET k v");
        turn_on(&mut world);
        world.run_ms(CLOSED_MS);
        let (client, began_us) = (world.client(node), world.now.mono_us);
        while !is_closed(&mut world, client) {
            let reply = ask(&mut world, client, "GET k");
            assert!(
                reply.contains("another node") || reply.contains("other region"),
                "{reply}"
            );
            world.run_ms(300);
            assert!(world.now.mono_us < began_us + 6_000_000, "{condition:?}");
        }
        assert!(world.now.mono_us >= began_us + TIMEOUT_MS * 1_000);
    }
}

#[test]
fn a_node_that_a_balancer_may_have_left_closes_its_clients_although_it_is_ready_again() {
    for (outage_ms, closes) in [(300, false), (700, true)] {
        let (mut world, _, node) = cluster();
        let old = client_after(&mut world, node, "GET k");
        world.isolate(node);
        world.run_until("it is unready", |it| !it.replica(node).metrics().ready);
        world.run_ms(outage_ms);
        world.heal();
        world.run_ms(TIMEOUT_MS);
        let new = client_after(&mut world, node, "GET k");
        world.run_ms(10_000);
        assert_eq!(
            [old, new].map(|it| is_closed(&mut world, it)),
            [closes, false]
        );
    }
}

#[test]
fn an_election_closes_nobody_and_a_lost_majority_closes_all() {
    let (mut world, leader, node) = cluster();
    let clients = ["GET k", "SUBSCRIBE a"].map(|line| client_after(&mut world, node, line));
    world.latency_ms = 20;
    world.crash(leader);
    world.run_ms(15_000);
    assert_eq!(clients.map(|it| is_closed(&mut world, it)), [false; 2]);
    world.crash(6 - leader - node);
    world.run_ms(CLOSED_MS);
    assert_eq!(clients.map(|it| is_closed(&mut world, it)), [true; 2]);
    let client = world.client(node);
    assert!(ask(&mut world, client, "GET k").starts_with("-NOQUORUM"));
}

#[test]
fn a_start_closes_nobody_while_it_has_a_leader() {
    let (mut world, leader, node) = cluster();
    world.crash(node);
    client_after(&mut world, leader, "SET k v");
    world.fate = Box::new(move |_, to, message| match message {
        PeerMessage::Raft(raft::Message::AppendEntries(_)) if to == node => Fate::IsLost,
        _ => Fate::Arrives,
    });
    world.start(node);
    turn_on(&mut world);
    let client = client_after(&mut world, node, "GET k");
    world.run_ms(15_000);
    assert!(!world.replica(node).metrics().ready && !is_closed(&mut world, client));
    world.isolate(node);
    world.run_ms(CLOSED_MS);
    assert!(is_closed(&mut world, client));
}

#[test]
fn the_only_node_keeps_its_clients() {
    let mut world = World::ready(1);
    turn_on(&mut world);
    world.node(1).disk_stalled = true;
    let client = client_after(&mut world, 1, "SET k v");
    world.run_ms(15_000);
    assert!(!world.replica(1).metrics().ready && !is_closed(&mut world, client));
}

/// Lets time pass without a tick.
pub(crate) fn freeze(world: &mut World, ms: u64) {
    world.now.mono_us += ms * 1_000;
    world.now.wall_ms += ms;
}

#[test]
fn no_connection_from_before_a_thaw_writes_whatever_the_timeout_is() {
    for timeout_ms in [0, TIMEOUT_MS, 60_000] {
        let mut world = World::ready(3);
        let (leader, node) = (world.leader(), world.follower());
        (world.replica(node)).gateway.dismissal.timeout_us = timeout_ms * 1_000;
        let earlier = ["GET k", "PING", "CONFIG GET timeout", "MULTI", "PING"];
        let [used, pooled, operator, queuing, resending] =
            earlier.map(|line| client_after(&mut world, node, line));
        ask(&mut world, queuing, "SET queued late");
        freeze(&mut world, 3_000);
        let unaccepted = world.client(node);
        send(&mut world, used, "SET used late");
        send(&mut world, pooled, "SET pooled late");
        send(&mut world, operator, "CONFIG SET maxmemory 1gb");
        send(&mut world, queuing, "EXEC");
        send(&mut world, unaccepted, "SET unaccepted late");
        world.run_ms(500);
        let new = world.client(node);
        assert_eq!(ask(&mut world, new, "SET new 1"), "OK");
        // TCP repeats the packets that a paused machine has missed.
        world.run_ms(2_000);
        send(&mut world, resending, "SET resent late");
        world.run_ms(500);
        let old = [used, pooled, operator, queuing, unaccepted, resending];
        assert_eq!(old.map(|it| is_closed(&mut world, it)), [true; 6]);
        let reader = world.client(leader);
        assert_eq!(ask(&mut world, reader, "KEYS *"), "[new]", "{timeout_ms}");
        let limit = ask(&mut world, reader, "CONFIG GET maxmemory");
        assert_eq!(limit, "[maxmemory 0]");
    }
}

#[test]
fn without_a_timeout_a_thaw_spares_readers_and_later_writers() {
    let mut world = World::ready(3);
    let node = world.follower();
    let client = client_after(&mut world, node, "SET k v");
    freeze(&mut world, 3_000);
    assert_eq!(ask(&mut world, client, "GET k"), "v");
    world.run_ms(3_100);
    assert_eq!(ask(&mut world, client, "SET k w"), "OK");
}

#[test]
fn the_only_node_holds_writes_after_a_thaw_until_their_clients_could_leave() {
    let mut world = World::ready(1);
    turn_on(&mut world);
    let [gone, patient] = ["GET a", "GET b"].map(|line| client_after(&mut world, 1, line));
    freeze(&mut world, 3_000);
    send(&mut world, gone, "SET gone late");
    send(&mut world, patient, "SET patient 1");
    world.run_ms(100);
    assert!(world.replica(1).gateway.client_state(gone.id).is_paused);
    world.replica(1).gateway.client_disconnected(gone.id);
    world.run_ms(500);
    assert_eq!(world.replies(patient), ["OK"]);
    assert_eq!(ask(&mut world, patient, "KEYS *"), "[patient]");
}
