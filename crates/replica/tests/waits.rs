//! Clients that wait for lists, on clusters whose nodes die, get lost and are replaced.

mod abandoned;
mod receipts;

use crate::common::{Client, Fate, World, show};
use group::PeerMessage;

/// Sends a command that is to wait, and lets it get into the log.
fn wait(world: &mut World, node: u64, request: &[&str]) -> Client {
    let client = world.client(node);
    world.send(client, &[request]);
    world.settle();
    let replies = world.replies(client);
    assert!(replies.is_empty(), "{request:?} waits, not {replies:?}");
    client
}

fn disconnect(world: &mut World, client: Client) {
    world
        .replica(client.node)
        .gateway
        .client_disconnected(client.id);
    world.settle();
}

fn info(world: &mut World, client: Client, field: &str) -> String {
    let text = world.show(client, &["INFO", "clients"]);
    let line = text.lines().find_map(|line| line.strip_prefix(field));
    line.expect("a field").trim_start_matches(':').to_owned()
}

#[test]
fn clients_of_all_nodes_are_served_in_the_order_in_which_they_began() {
    let mut world = World::ready(3);
    let leader = world.leader();
    let pusher = world.client(leader);
    let mut waiting = Vec::new();
    for number in 0..30 {
        waiting.push(wait(
            &mut world,
            number % 3 + 1,
            &["BLPOP", "none", "jobs", "0"],
        ));
    }
    for number in 0..30 {
        assert_eq!(
            world.show(pusher, &["RPUSH", "jobs", &number.to_string()]),
            "1"
        );
        assert_eq!(world.show(pusher, &["LLEN", "jobs"]), "0");
    }
    for (number, client) in waiting.into_iter().enumerate() {
        assert_eq!(world.replies(client), [format!("[jobs {number}]")]);
    }
}

#[test]
fn commands_behind_one_that_waits_keep_their_order() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let client = world.client(follower);
    world.send(
        client,
        &[
            &["SET", "a", "1"],
            &["BLPOP", "list", "0"],
            &["INCR", "a"],
            &["GET", "a"],
            &["SELECT", "1"],
            &["BLPOP", "list", "0.05"],
            &["ECHO", "end"],
        ],
    );
    world.settle();
    assert_eq!(world.replies(client), ["OK"]);
    let other = world.client(follower);
    assert_eq!(world.show(other, &["GET", "a"]), "1");
    assert_eq!(info(&mut world, other, "blocked_clients"), "1");
    world.call(other, &["RPUSH", "list", "x"]);
    world.settle();
    assert_eq!(world.replies(client), ["[list x]", "2", "2", "OK"]);
    world.run_ms(100);
    assert_eq!(world.replies(client), ["nil", "end"]);
    assert_eq!(info(&mut world, other, "blocked_clients"), "0");
}

#[test]
fn a_time_is_over_on_an_idle_cluster_and_not_early() {
    let mut world = World::ready(3);
    for node in 1..=3 {
        let client = wait(&mut world, node, &["BRPOPLPUSH", "list", "to", "1"]);
        world.run_ms(980);
        assert!(world.replies(client).is_empty());
        world.run_ms(40);
        assert_eq!(world.replies(client), ["nil"]);
    }
}

#[test]
fn a_pause_does_not_hold_the_answer_to_those_who_wait() {
    let mut world = World::ready(3);
    let leader = world.leader();
    let waiting = wait(&mut world, leader, &["BLPOP", "list", "0"]);
    let timed = wait(&mut world, leader, &["BLPOP", "list", "0.1"]);
    let client = world.client(leader);
    world.call(client, &["CLIENT", "PAUSE", "10000"]);
    world.run_ms(200);
    assert_eq!(world.replies(timed), ["nil"]);
    let follower = world.follower();
    let pusher = world.client(follower);
    world.call(pusher, &["RPUSH", "list", "x"]);
    world.run_ms(20);
    assert_eq!(world.replies(waiting), ["[list x]"]);
}

#[test]
fn a_new_leader_keeps_the_order_and_nobody_sees_an_error() {
    let mut world = World::ready(3);
    let leader = world.leader();
    let living: Vec<u64> = (1..=3).filter(|node| *node != leader).collect();
    let first = wait(&mut world, living[0], &["BLPOP", "list", "0"]);
    let second = wait(&mut world, living[1], &["BLPOP", "list", "0"]);
    let timed = wait(&mut world, living[1], &["BLPOP", "other", "2"]);
    world.crash(leader);
    world.run_ms(500);
    let pusher = world.client(living[1]);
    world.call(pusher, &["RPUSH", "list", "1", "2"]);
    world.run_ms(50);
    assert_eq!(world.replies(first), ["[list 1]"]);
    assert_eq!(world.replies(second), ["[list 2]"]);
    world.run_ms(2_000);
    assert_eq!(world.replies(timed), ["nil"]);
}

#[test]
fn a_node_that_dies_with_clients_that_wait_swallows_nothing() {
    let mut world = World::ready(3);
    for victim in [world.follower(), world.leader()] {
        for _ in 0..50 {
            wait(&mut world, victim, &["BLPOP", "jobs", "0"]);
        }
        let survivor = victim % 3 + 1;
        let patient = wait(&mut world, survivor, &["BLPOP", "jobs", "0"]);
        world.crash(victim);
        world.leader();
        let pusher = world.client(survivor);
        for number in 0..20 {
            world.call(pusher, &["RPUSH", "jobs", &number.to_string()]);
        }
        world.run_ms(1_500);
        assert_eq!(world.replies(patient), ["[jobs 0]"]);
        let expected: Vec<String> = (1..20).map(|number| number.to_string()).collect();
        let left = world.show(pusher, &["LRANGE", "jobs", "0", "-1"]);
        assert_eq!(left, format!("[{}]", expected.join(" ")));
        world.call(pusher, &["DEL", "jobs"]);
        world.start(victim);
        world.await_ready();
    }
}

#[test]
fn a_node_that_restarts_at_once_forgets_its_clients_of_before() {
    let mut world = World::ready(1);
    for _ in 0..5 {
        wait(&mut world, 1, &["BLPOP", "jobs", "0"]);
    }
    world.crash(1);
    world.start(1);
    world.await_ready();
    world.run_ms(50);
    let client = world.client(1);
    assert_eq!(world.show(client, &["RPUSH", "jobs", "1", "2"]), "2");
    assert_eq!(world.show(client, &["BLPOP", "jobs", "0"]), "[jobs 1]");
}

#[test]
fn a_node_that_was_cut_off_keeps_its_clients_in_their_places() {
    let mut world = World::ready(3);
    let leader = world.leader();
    let lost = world.follower();
    let other = (1..=3).find(|node| *node != leader && *node != lost);
    let other = other.expect("three nodes");
    let first = wait(&mut world, lost, &["BLPOP", "jobs", "0"]);
    let mover = wait(
        &mut world,
        lost,
        &["BLMOVE", "jobs", "done", "LEFT", "RIGHT", "0"],
    );
    let second = wait(&mut world, other, &["BLPOP", "jobs", "0"]);
    world.isolate(lost);
    let pusher = world.client(leader);
    world.run_ms(2_000);
    world.call(pusher, &["RPUSH", "jobs", "1"]);
    world.settle();
    assert_eq!(
        world.replies(second),
        ["[jobs 1]"],
        "the others do not answer"
    );
    let second = wait(&mut world, other, &["BLPOP", "jobs", "0"]);
    world.heal();
    world.run_ms(1_000);
    world.call(pusher, &["RPUSH", "jobs", "2", "3", "4"]);
    world.run_ms(50);
    assert_eq!(world.replies(first), ["[jobs 2]"]);
    assert_eq!(world.replies(mover), ["3"]);
    assert_eq!(world.replies(second), ["[jobs 4]"]);
}

#[test]
fn a_wait_whose_renewal_is_slow_takes_effect_once() {
    let mut world = World::ready(3);
    let (leader, lost) = (world.leader(), world.follower());
    let pusher = world.client(leader);
    world.call(pusher, &["XGROUP", "CREATE", "jobs", "g", "0", "MKSTREAM"]);
    let request = "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS jobs >";
    let consumer = wait(&mut world, lost, &Vec::from_iter(request.split(' ')));
    world.isolate(lost);
    world.run_ms(2_000);
    for id in ["1-1", "1-2"] {
        world.call(pusher, &["XADD", "jobs", id, "f", "v"]);
    }
    // The node learns that its wait was dropped, and its note is late by more than request-timeout.
    world.fate = Box::new(|_, _, message| match message {
        PeerMessage::Forward(_) => Fate::IsLost,
        _ => Fate::Arrives,
    });
    world.heal();
    world.run_ms(7_000);
    world.fate = Box::new(|_, _, _| Fate::Arrives);
    world.heal();
    world.run_ms(1_000);
    assert_eq!(world.replies(consumer), ["[[jobs [[1-1 [f v]]]]]"]);
    assert_eq!(
        world.show(pusher, &["XPENDING", "jobs", "g"]),
        "[1 1-1 1-1 [[c 1]]]"
    );
}

#[test]
fn a_client_that_leaves_is_forgotten() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let gone = wait(&mut world, follower, &["BLPOP", "list", "0"]);
    let killed = wait(&mut world, follower, &["BLPOP", "list", "0"]);
    let client = world.client(follower);
    assert!(world.replica(follower).gateway.client_is_idle(gone.id));
    disconnect(&mut world, gone);
    let list = world.show(client, &["CLIENT", "LIST"]);
    let waits = list.lines().find(|line| line.contains("cmd=blpop"));
    let id = waits
        .and_then(|line| line.split([' ', '=']).nth(1))
        .expect("an id");
    assert_eq!(world.show(client, &["CLIENT", "KILL", "ID", id]), "1");
    world.settle();
    assert!(world.node(follower).closed.contains(&killed.id));
    assert_eq!(world.show(client, &["RPUSH", "list", "1"]), "1");
    assert_eq!(world.show(client, &["LLEN", "list"]), "1");
}

#[test]
fn a_client_that_leaves_before_it_waits_is_forgotten() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let gone = world.client(follower);
    world.send(gone, &[&["BLPOP", "list", "0"]]);
    world.replica(follower).gateway.client_disconnected(gone.id);
    world.settle();
    let client = world.client(follower);
    world.call(client, &["RPUSH", "list", "1"]);
    assert_eq!(world.show(client, &["LLEN", "list"]), "1");
}

#[test]
fn an_element_for_a_client_that_leaves_meanwhile_goes_back() {
    for turns in 0..12 {
        let mut world = World::ready(3);
        let follower = world.follower();
        let gone = wait(&mut world, follower, &["BRPOP", "list", "0"]);
        let leader = world.leader();
        let pusher = world.client(leader);
        world.send(pusher, &[&["RPUSH", "list", "1", "2"]]);
        for _ in 0..turns {
            world.settle_once();
        }
        let is_answered = !world.replies(gone).is_empty();
        disconnect(&mut world, gone);
        world.run_ms(50);
        assert_eq!(world.replies(pusher), ["2"]);
        let left = world.show(pusher, &["LRANGE", "list", "0", "-1"]);
        let expected = if is_answered { "[1]" } else { "[1 2]" };
        assert_eq!(left, expected, "after {turns} turns");
    }
}

#[test]
fn clients_are_unblocked_by_time_or_error_or_not_at_all() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let client = world.client(follower);
    let waiting = world.client(follower);
    let id = world.show(waiting, &["CLIENT", "ID"]);
    let unblock = ["CLIENT", "UNBLOCK", &id];
    assert_eq!(world.show(client, &unblock), "0");
    for (end, reply) in [
        ("TIMEOUT", "nil"),
        ("ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK"),
    ] {
        world.send(waiting, &[&["BLPOP", "list", "0"]]);
        world.settle();
        assert_eq!(world.show(client, &["CLIENT", "UNBLOCK", &id, end]), "1");
        assert_eq!(world.replies(waiting), [reply]);
    }
    world.send(waiting, &[&["BLPOP", "list", "0"]]);
    world.settle();
    let replies = world.pipeline(client, &[&["RPUSH", "list", "x"], &unblock]);
    assert_eq!(replies.iter().map(show).collect::<Vec<_>>(), ["1", "0"]);
    world.settle();
    assert_eq!(world.replies(waiting), ["[list x]"]);
}

#[test]
fn a_snapshot_in_the_place_of_the_log_brings_the_elements() {
    let mut world = World::ready_with(3, |config| config.snapshot_log_bytes_min = 1 << 10);
    let leader = world.leader();
    let lost = world.follower();
    let waiting = wait(&mut world, lost, &["BLPOP", "jobs", "0"]);
    let mover = wait(
        &mut world,
        lost,
        &["BLMOVE", "other", "done", "LEFT", "LEFT", "0"],
    );
    let patient = wait(&mut world, lost, &["BLPOP", "third", "0"]);
    let pusher = world.client(leader);
    world.call(pusher, &["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"]);
    let read: Vec<&str> = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"
        .split(' ')
        .collect();
    let consumer = wait(&mut world, lost, &read);
    world.isolate(lost);
    world.call(pusher, &["XADD", "s", "*", "f", "v"]);
    world.call(pusher, &["RPUSH", "jobs", "1"]);
    world.call(pusher, &["RPUSH", "other", "2"]);
    let now = world.now;
    world.replica(leader).at(now).group_mut().request_snapshot();
    world.settle();
    let stored = world.node(leader).stored.clone().expect("a snapshot");
    world.install(lost, stored);
    world.heal();
    world.run_ms(100);
    assert_eq!(world.replies(waiting), ["[jobs 1]"]);
    assert_eq!(world.replies(mover), ["2"]);
    let reply = world.replies(consumer);
    assert!(reply[0].starts_with("-UNCERTAIN"), "{reply:?}");
    world.call(pusher, &["RPUSH", "third", "3"]);
    world.settle();
    assert_eq!(world.replies(patient), ["[third 3]"]);
}

#[test]
fn a_read_goes_on_waiting_while_its_key_has_another_type() {
    let mut world = World::ready(1);
    let reader = wait(&mut world, 1, &["XREAD", "BLOCK", "0", "STREAMS", "s", "$"]);
    let writer = world.client(1);
    world.call(writer, &["SET", "s", "text"]);
    world.call(writer, &["DEL", "s"]);
    world.call(writer, &["XADD", "s", "1", "f", "v"]);
    assert_eq!(world.replies(reader), ["[[s [[1-0 [f v]]]]]"]);
}

#[test]
fn a_node_that_stops_lets_its_clients_go_and_leaves_nothing_behind() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let waiting = wait(&mut world, follower, &["BLPOP", "jobs", "0"]);
    let now = world.now;
    world.replica(follower).begin_shutdown(now);
    world.run_until("the node may end", |world| {
        world.replica(follower).shutdown_finished()
    });
    assert!(world.node(follower).closed.contains(&waiting.id));
    let leader = world.leader();
    let client = world.client(leader);
    world.call(client, &["RPUSH", "jobs", "1"]);
    assert_eq!(world.show(client, &["LLEN", "jobs"]), "1");
}

#[test]
fn a_transaction_and_a_script_do_not_wait() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let client = world.client(follower);
    let waiting = wait(&mut world, follower, &["BLPOP", "list", "0"]);
    let replies = world.pipeline(
        client,
        &[
            &["MULTI"],
            &["BLPOP", "none", "0"],
            &["RPUSH", "list", "1"],
            &["LLEN", "list"],
            &["EXEC"],
            &["LLEN", "list"],
            &["EVAL", "return redis.call('BLPOP', 'none', 0)", "0"],
        ],
    );
    let replies: Vec<String> = replies.iter().map(show).collect();
    assert_eq!(replies[4..6], ["[nil 1 1]", "0"]);
    assert_eq!(replies[6], "nil");
    world.settle();
    assert_eq!(world.replies(waiting), ["[list 1]"]);
}

#[test]
fn a_silenced_client_waits_and_gets_no_reply() {
    let mut world = World::ready(1);
    let client = world.client(1);
    world.send(
        client,
        &[
            &["CLIENT", "REPLY", "SKIP"],
            &["BLPOP", "list", "0"],
            &["ECHO", "next"],
        ],
    );
    world.settle();
    let pusher = world.client(1);
    world.call(pusher, &["RPUSH", "list", "1"]);
    world.settle();
    assert_eq!(world.replies(client), ["next"]);
}

#[test]
fn readers_of_streams_get_what_comes_behind_the_place_where_they_began() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let pusher = world.client(leader);
    world.call(pusher, &["XADD", "s", "1-1", "f", "old"]);
    let read = |world: &mut World, node, rest: &[&str]| {
        let request = [&["XREAD", "BLOCK", "0", "STREAMS"], rest].concat();
        wait(world, node, &request)
    };
    let first = read(&mut world, follower, &["s", "$"]);
    let second = read(&mut world, leader, &["t", "s", "$", "1-1"]);
    let other = world.client(follower);
    assert_eq!(info(&mut world, other, "blocked_clients"), "1");
    world.call(pusher, &["XADD", "u", "1-1", "f", "elsewhere"]);
    world.call(pusher, &["XADD", "s", "2-1", "f", "new"]);
    world.settle();
    assert_eq!(world.replies(first), ["[[s [[2-1 [f new]]]]]"]);
    assert_eq!(world.replies(second), ["[[s [[2-1 [f new]]]]]"]);
    assert_eq!(info(&mut world, other, "blocked_clients"), "0");
}

#[test]
fn readers_of_streams_stop_waiting_in_every_way() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let client = world.client(follower);
    let timed = wait(
        &mut world,
        follower,
        &["XREAD", "BLOCK", "100", "STREAMS", "s", "$"],
    );
    world.run_ms(90);
    assert!(world.replies(timed).is_empty());
    world.run_ms(20);
    assert_eq!(world.replies(timed), ["nil"]);
    let gone = wait(
        &mut world,
        follower,
        &["XREAD", "BLOCK", "0", "STREAMS", "s", "$"],
    );
    disconnect(&mut world, gone);
    let freed = world.client(follower);
    let id = world.show(freed, &["CLIENT", "ID"]);
    world.send(
        freed,
        &[
            &["XREAD", "BLOCK", "0", "STREAMS", "s", "$"],
            &["ECHO", "x"],
        ],
    );
    world.settle();
    assert_eq!(
        world.show(client, &["CLIENT", "UNBLOCK", &id, "ERROR"]),
        "1"
    );
    world.settle();
    let error = "-UNBLOCKED client unblocked via CLIENT UNBLOCK";
    assert_eq!(world.replies(freed), [error, "x"]);
    let replies = world.pipeline(
        client,
        &[
            &["MULTI"],
            &["XREAD", "BLOCK", "0", "STREAMS", "s", "$"],
            &["EXEC"],
            &["GET", "x"],
        ],
    );
    assert_eq!(show(&replies[2]), "[nil]");
    assert_eq!(info(&mut world, client, "blocked_clients"), "0");
}

#[test]
fn a_client_without_a_majority_does_not_wait_much_longer_than_it_wanted() {
    let mut world = World::ready(3);
    let lost = world.follower();
    let timed = wait(&mut world, lost, &["BLPOP", "list", "1"]);
    let patient = wait(&mut world, lost, &["BLPOP", "list", "0"]);
    world.isolate(lost);
    world.run_ms(5_900);
    assert!(world.replies(timed).is_empty());
    world.run_ms(200);
    let reply = world.replies(timed);
    assert!(reply[0].starts_with("-UNCERTAIN"), "{reply:?}");
    world.heal();
    world.run_ms(1_000);
    let leader = world.leader();
    let pusher = world.client(leader);
    world.call(pusher, &["RPUSH", "list", "1"]);
    world.run_ms(50);
    assert_eq!(world.replies(patient), ["[list 1]"]);
}

#[test]
fn a_restart_that_applies_the_log_again_returns_nothing_twice() {
    let mut world = World::ready(1);
    for number in 0..10 {
        let worker = wait(&mut world, 1, &["BLPOP", "jobs", "0"]);
        let client = world.client(1);
        world.call(client, &["RPUSH", "jobs", &number.to_string()]);
        world.settle();
        assert_eq!(world.replies(worker), [format!("[jobs {number}]")]);
    }
    let waiting = wait(&mut world, 1, &["BLPOP", "jobs", "0"]);
    disconnect(&mut world, waiting);
    world.crash(1);
    world.start(1);
    world.await_ready();
    world.run_ms(100);
    let client = world.client(1);
    assert_eq!(world.show(client, &["LLEN", "jobs"]), "0");
}

/// Pushes at the leader and cuts `node` off as it sends its claim. The claim meets `fate`.
fn cut_off_at_claim(world: &mut World, node: u64, push: &[&str], fate: Fate) -> Client {
    let mut is_cut = false;
    world.fate = Box::new(move |from, to, message| {
        if is_cut && (from == node || to == node) {
            return Fate::IsLost;
        }
        if from == node && matches!(message, PeerMessage::Forward(_)) {
            is_cut = true;
            return fate;
        }
        Fate::Arrives
    });
    let leader = world.leader();
    let pusher = world.client(leader);
    world.call(pusher, push);
    pusher
}

fn reconnect(world: &mut World) {
    world.fate = Box::new(|_, _, _| Fate::Arrives);
    world.heal();
    world.run_ms(1_000);
}

fn reconnect_by_snapshot(world: &mut World, node: u64) {
    let (leader, now) = (world.leader(), world.now);
    world.replica(leader).at(now).group_mut().request_snapshot();
    world.settle();
    let stored = world.node(leader).stored.clone().expect("a snapshot");
    world.install(node, stored);
    reconnect(world);
}

#[test]
fn a_snapshot_that_hides_a_claim_neither_loses_nor_repeats_the_element() {
    // A late claim follows the entry that drops the wait, and has no effect.
    for fate in [Fate::Arrives, Fate::IsLate { ms: 2_000 }, Fate::IsLost] {
        for leaves in [false, true] {
            let mut world = World::ready(3);
            let node = world.follower();
            let worker = wait(&mut world, node, &["BLPOP", "jobs", "0"]);
            let idle = wait(&mut world, node, &["BLPOP", "other", "0"]);
            let pusher = cut_off_at_claim(&mut world, node, &["RPUSH", "jobs", "1", "2"], fate);
            if leaves {
                disconnect(&mut world, worker);
            }
            world.run_ms(2_500);
            assert!(world.replies(worker).is_empty());
            reconnect_by_snapshot(&mut world, node);
            let reply = world.replies(worker).concat();
            let left = world.show(pusher, &["LRANGE", "jobs", "0", "-1"]);
            let expected = if leaves {
                ["", "[1 2]"]
            } else {
                ["[jobs 1]", "[2]"]
            };
            assert_eq!([reply, left], expected, "{fate:?}");
            world.call(pusher, &["RPUSH", "other", "3"]);
            assert_eq!(world.replies(idle), ["[other 3]"]);
            assert_eq!(world.replica(node).group().waiting_gateways().count(), 0);
        }
    }
}

#[test]
fn a_claim_without_a_majority_times_out_and_its_element_goes_back() {
    for fate in [Fate::Arrives, Fate::IsLost] {
        let mut world = World::ready(3);
        let node = world.follower();
        let worker = wait(&mut world, node, &["BLPOP", "jobs", "1"]);
        let pusher = cut_off_at_claim(&mut world, node, &["RPUSH", "jobs", "1"], fate);
        world.run_ms(5_900);
        assert!(world.replies(worker).is_empty());
        world.run_ms(200);
        assert!(world.replies(worker).concat().starts_with("-UNCERTAIN"));
        reconnect(&mut world);
        assert_eq!(world.show(pusher, &["LLEN", "jobs"]), "1");
        assert_eq!(world.replica(node).group().waiting_gateways().count(), 0);
    }
}

#[test]
fn a_node_that_stays_dead_loses_an_element_only_if_its_claim_reaches_the_log() {
    for (request, fate, expected) in [
        (&["BLPOP", "jobs", "0"][..], Fate::IsLost, "[jobs]"),
        (&["BLPOP", "jobs", "0"], Fate::Arrives, "[]"),
        (
            &["BRPOPLPUSH", "jobs", "taken", "0"],
            Fate::IsLost,
            "[jobs]",
        ),
        (
            &["BRPOPLPUSH", "jobs", "taken", "0"],
            Fate::Arrives,
            "[taken]",
        ),
    ] {
        let mut world = World::ready(3);
        let node = world.follower();
        wait(&mut world, node, request);
        let pusher = cut_off_at_claim(&mut world, node, &["RPUSH", "jobs", "1"], fate);
        world.crash(node);
        world.run_ms(2_000);
        assert_eq!(world.show(pusher, &["KEYS", "*"]), expected);
        world.call(pusher, &["QUORATE", "REMOVE-NODE", &node.to_string()]);
        world.run_ms(1_500);
        assert_eq!(
            world
                .replica(pusher.node)
                .group()
                .waiting_gateways()
                .count(),
            0
        );
    }
}

#[test]
fn elements_that_exceed_one_entry_go_back_in_order() {
    for (add, pop, end, range) in [
        ("'rpush', 'k'", "BLMPOP", "RIGHT", "LRANGE"),
        ("'zadd', 'k', i", "BZMPOP", "MIN", "ZRANGE"),
    ] {
        let mut world = World::ready_with(3, |config| {
            (config.entry_bytes_max, config.batch_bytes_max) = (16 << 10, 16 << 10);
        });
        let node = world.follower();
        let worker = wait(&mut world, node, &[pop, "0", "1", "k", end, "COUNT", "9"]);
        let script = format!("for i = 1, 9 do redis.call({add}, string.rep(i, 5000)) end");
        let pusher = cut_off_at_claim(&mut world, node, &["EVAL", &script, "0"], Fate::Arrives);
        disconnect(&mut world, worker);
        reconnect(&mut world);
        let mut left = world.show(pusher, &[range, "k", "0", "-1"]).into_bytes();
        left.dedup();
        assert_eq!(left, b"[1 2 3 4 5 6 7 8 9]");
    }
}

#[test]
fn a_wait_that_begins_during_a_shutdown_does_not_delay_it() {
    let mut world = World::ready(3);
    let (node, now) = (world.follower(), world.now);
    let worker = world.client(node);
    world.send(worker, &[&["BLPOP", "jobs", "0"]]);
    world.replica(node).begin_shutdown(now);
    world.run_ms(100);
    assert!(world.replica(node).shutdown_finished());
}

#[test]
fn without_confirmation_a_waiting_client_needs_no_claim() {
    let mut world = World::ready_with(3, |it| it.feature_level_max = 10);
    let node = world.follower();
    let admin = world.client(node);
    let name = "confirm-blocking-pops";
    assert_eq!(
        world.show(admin, &["CONFIG", "GET", name]),
        format!("[{name} yes]")
    );
    assert_eq!(world.show(admin, &["CONFIG", "SET", name, "no"]), "OK");
    let worker = wait(&mut world, node, &["BZPOPMIN", "jobs", "0"]);
    cut_off_at_claim(&mut world, node, &["ZADD", "jobs", "1", "a"], Fate::IsLost);
    assert_eq!(world.replies(worker), ["[jobs a 1]"]);
}

#[test]
fn an_invalidation_follows_the_reply_to_a_move_unless_the_claim_is_slow() {
    for (ms, expected) in [
        (50, ["1", "[invalidate [to]]"]),
        (400, ["[invalidate [to]]", "1"]),
    ] {
        let mut world = World::ready(3);
        let (leader, node) = (world.leader(), world.follower());
        let (pusher, worker) = (world.client(leader), world.client(node));
        world.pipeline(
            worker,
            &[
                &["HELLO", "3"],
                &["CLIENT", "TRACKING", "ON"],
                &["LLEN", "to"],
            ],
        );
        world.send(worker, &[&["BRPOPLPUSH", "jobs", "to", "0"]]);
        world.settle();
        world.fate = Box::new(move |_, _, message| match message {
            PeerMessage::Forward(_) => Fate::IsLate { ms },
            _ => Fate::Arrives,
        });
        world.call(pusher, &["RPUSH", "jobs", "1"]);
        world.run_ms(500);
        assert_eq!(world.replies(worker), expected);
    }
}
