//! Popped elements whose replies never reach a socket.

use group::PeerMessage;

use super::{cut_off_at_claim, disconnect, reconnect, reconnect_by_snapshot, wait};
use crate::common::{Client, Fate, World};

const POP: &[&str] = &["BLPOP", "jobs", "0"];

/// Returns a cluster with three jobs, a follower, and a client of the leader.
fn with_jobs() -> (World, u64, Client) {
    let mut world = World::ready(3);
    let (leader, node) = (world.leader(), world.follower());
    let admin = world.client(leader);
    world.call(admin, &["RPUSH", "jobs", "1", "2", "3"]);
    (world, node, admin)
}

fn jobs(world: &mut World, admin: Client) -> String {
    world.show(admin, &["LRANGE", "jobs", "0", "-1"])
}

/// Sends requests that commit while `node` hears nothing.
fn commit_unheard(world: &mut World, node: u64, requests: &[&[&str]]) -> Client {
    world.cut.extend((1..=3).map(|from| (from, node)));
    let client = world.client(node);
    world.send(client, requests);
    world.settle();
    client
}

/// Pops a job for a client whose socket is full.
fn pop_unwritten(world: &mut World, node: u64) -> Client {
    let client = world.client(node);
    world.node(node).full_sockets.insert(client.id);
    world.send(client, &[POP]);
    world.settle();
    client
}

fn restart(world: &mut World, node: u64) {
    world.kill(node);
    world.start(node);
    reconnect(world);
}

#[test]
fn unsent_pops_go_back_in_order_and_only_once() {
    let (mut world, node, admin) = with_jobs();
    let worker = world.client(node);
    assert_eq!(world.show(worker, POP), "[jobs 1]");
    commit_unheard(&mut world, node, &[POP]);
    commit_unheard(&mut world, node, &[POP]);
    assert_eq!(jobs(&mut world, admin), "[]");
    for _ in 0..3 {
        restart(&mut world, node);
        assert_eq!(jobs(&mut world, admin), "[2 3]");
    }
}

#[test]
fn a_claimed_pop_goes_back_and_a_claimed_move_stays() {
    for (request, push, expected) in [
        ("BRPOP jobs 0", "RPUSH jobs a", "[jobs]"),
        ("BZPOPMIN jobs 0", "ZADD jobs 1 a", "[jobs]"),
        ("BRPOPLPUSH jobs taken 0", "RPUSH jobs a", "[taken]"),
    ] {
        let mut world = World::ready(3);
        let node = world.follower();
        wait(&mut world, node, &Vec::from_iter(request.split(' ')));
        let push = Vec::from_iter(push.split(' '));
        let admin = cut_off_at_claim(&mut world, node, &push, Fate::Arrives);
        restart(&mut world, node);
        assert_eq!(world.show(admin, &["KEYS", "*"]), expected);
    }
}

#[test]
fn a_kill_after_any_turn_neither_loses_nor_repeats_a_job() {
    for (first, second) in (0..6).flat_map(|first| (0..12).map(move |second| (first, second))) {
        let (mut world, node, admin) = with_jobs();
        let mut found = Vec::new();
        for turns in [first, second] {
            let worker = world.client(node);
            world.send(worker, &[POP]);
            (0..turns).for_each(|_| world.settle_once());
            found.extend(world.replies(worker));
            world.kill(node);
            world.start(node);
            world.await_ready();
        }
        world.run_ms(100);
        found.push(jobs(&mut world, admin));
        let mut digits = found.concat().into_bytes();
        digits.retain(u8::is_ascii_digit);
        digits.sort_unstable();
        assert_eq!(digits, b"123", "{found:?} after {first} and {second} turns");
    }
}

#[test]
fn a_return_that_misses_the_log_is_made_by_the_next_run() {
    for arriving in 0..3 {
        let (mut world, node, admin) = with_jobs();
        commit_unheard(&mut world, node, &[POP]);
        world.kill(node);
        world.start(node);
        let mut batches = 0;
        world.fate = Box::new(move |_, _, message| {
            batches += u32::from(matches!(message, PeerMessage::Forward(_)));
            if batches > arriving && matches!(message, PeerMessage::Forward(_)) {
                Fate::IsLost
            } else {
                Fate::Arrives
            }
        });
        world.heal();
        world.run_ms(500);
        assert_eq!(jobs(&mut world, admin) == "[2 3]", arriving < 2);
        restart(&mut world, node);
        assert_eq!(jobs(&mut world, admin), "[1 2 3]");
    }
}

#[test]
fn a_reply_behind_a_full_socket_goes_back_although_a_later_one_was_sent() {
    for disconnects in [false, true] {
        let (mut world, node, admin) = with_jobs();
        let slow = pop_unwritten(&mut world, node);
        let worker = world.client(node);
        assert_eq!(world.show(worker, POP), "[jobs 2]");
        disconnect(&mut world, worker);
        if disconnects {
            disconnect(&mut world, slow);
            assert_eq!(jobs(&mut world, admin), "[1 3]");
        }
        restart(&mut world, node);
        assert_eq!(jobs(&mut world, admin), "[1 3]");
    }
}

#[test]
fn a_pop_goes_back_if_its_client_has_left_or_was_told_uncertain() {
    let (mut world, node, admin) = with_jobs();
    let gone = commit_unheard(&mut world, node, &[POP]);
    let told = commit_unheard(&mut world, node, &[POP]);
    disconnect(&mut world, gone);
    world.run_ms(6_000);
    assert!(world.replies(told).concat().starts_with("-UNCERTAIN"));
    assert_eq!(jobs(&mut world, admin), "[3]");
    reconnect(&mut world);
    assert_eq!(jobs(&mut world, admin), "[1 2 3]");
}

#[test]
fn silenced_pops_plain_pops_and_transactions_are_final() {
    let (mut world, node, admin) = with_jobs();
    let silent = world.client(node);
    world.send(silent, &[&["CLIENT", "REPLY", "OFF"], POP]);
    world.settle();
    disconnect(&mut world, silent);
    commit_unheard(&mut world, node, &[&["LPOP", "jobs"]]);
    commit_unheard(&mut world, node, &[&["MULTI"], POP, &["EXEC"]]);
    restart(&mut world, node);
    assert_eq!(jobs(&mut world, admin), "[]");
}

#[test]
fn nothing_goes_back_after_a_power_loss() {
    let (mut world, node, admin) = with_jobs();
    commit_unheard(&mut world, node, &[POP]);
    world.crash(node);
    for _ in 0..2 {
        restart(&mut world, node);
        wait(&mut world, node, &["BLPOP", "none", "0"]);
        assert_eq!(jobs(&mut world, admin), "[2 3]");
    }
}

#[test]
fn an_outdated_receipt_returns_nothing() {
    for (key, expected) in [("jobs", "[3]"), ("none", "[2 3]")] {
        for is_of_earlier_run in [false, true] {
            let (mut world, node, admin) = with_jobs();
            let worker = commit_unheard(&mut world, node, &[POP]);
            let old = world.node(node).receipt.clone();
            reconnect(&mut world);
            assert_eq!(world.replies(worker), ["[jobs 1]"]);
            if is_of_earlier_run {
                restart(&mut world, node);
            }
            let next = world.client(node);
            world.call(next, &["BLPOP", key, "0.01"]);
            world.node(node).receipt = old;
            restart(&mut world, node);
            assert_eq!(jobs(&mut world, admin), expected);
        }
    }
}

#[test]
fn a_snapshot_that_hides_a_return_does_not_repeat_it() {
    let (mut world, node, admin) = with_jobs();
    let slow = pop_unwritten(&mut world, node);
    // The next entry makes the pop's commit durable, so the restarted node replays it.
    world.call(admin, &["SET", "k", "v"]);
    world.cut.extend((1..=3).map(|from| (from, node)));
    disconnect(&mut world, slow);
    world.kill(node);
    world.start(node);
    world.settle();
    reconnect_by_snapshot(&mut world, node);
    assert_eq!(jobs(&mut world, admin), "[1 2 3]");
}

#[test]
fn a_pop_after_the_nodes_own_snapshot_goes_back() {
    let (mut world, node, admin) = with_jobs();
    let worker = world.client(node);
    world.call(worker, POP);
    world.call(worker, &["SAVE"]);
    commit_unheard(&mut world, node, &[POP]);
    restart(&mut world, node);
    assert_eq!(jobs(&mut world, admin), "[2 3]");
}
