//! Nodes that stop, alone and together: leadership goes to one that stays, and every client is answered.

use std::collections::BTreeSet;

use crate::common::{Client, Fate, World};
use group::PeerMessage;

/// Stops all nodes at once while a client of each waits for a write. Each node ends as soon as it may.
/// Returns the terms that began meanwhile.
fn stop_all(world: &mut World) -> u64 {
    let count = world.nodes.len() as u64;
    let leader = world.leader();
    let first_term = world.replica(leader).raft().term().0;
    let clients: Vec<Client> = (1..=count).map(|id| world.client(id)).collect();
    for &client in &clients {
        world.send(client, &[&["INCR", "n"], &["INCR", "n"]]);
    }
    let now = world.now;
    for id in 1..=count {
        world.replica(id).begin_shutdown(now);
    }
    let mut last_term = first_term;
    let mut stopped = BTreeSet::new();
    world.run_until("all have stopped", |world| {
        for id in 1..=count {
            if stopped.contains(&id) {
                continue;
            }
            last_term = last_term.max(world.replica(id).raft().term().0);
            if world.replica(id).shutdown_finished() {
                let replies = world.replies(clients[id as usize - 1]);
                assert_eq!(replies.len(), 2, "node {id} answered {replies:?}");
                assert!(replies.iter().all(|reply| !reply.starts_with('-')));
                world.crash(id);
                stopped.insert(id);
            }
        }
        stopped.len() as u64 == count
    });
    last_term - first_term
}

#[test]
fn nodes_that_stop_together_leave_leadership_where_it_is_and_answer_every_client() {
    for count in [2, 3, 5] {
        for latency_ms in [0, 1, 7, 30] {
            let mut world = World::ready(count);
            world.latency_ms = latency_ms;
            let terms = stop_all(&mut world);
            assert!(terms <= 1, "{terms} terms, {count} nodes, {latency_ms} ms");
        }
    }
}

#[test]
fn a_node_that_does_not_say_that_it_stops_delays_the_others_and_no_more() {
    let mut world = World::ready(3);
    // Nodes of the first release behave this way.
    world.fate = Box::new(|from, _, message| match message {
        PeerMessage::Stopping(_) if from == 2 => Fate::IsLost,
        _ => Fate::Arrives,
    });
    world.latency_ms = 5;
    let terms = stop_all(&mut world);
    assert!(terms <= 3, "{terms} terms");
}

#[test]
fn a_leader_whose_only_follower_stops_goes_on() {
    let mut world = World::ready(2);
    let (leader, follower) = (world.leader(), world.follower());
    let term = world.replica(leader).raft().term();
    let now = world.now;
    world.replica(follower).begin_shutdown(now);
    world.run_ms(1_000);
    assert!(world.replica(follower).shutdown_finished());
    let client = world.client(leader);
    assert_eq!(world.show(client, &["INCR", "n"]), "1");
    assert_eq!(world.leader(), leader);
    assert_eq!(world.replica(leader).raft().term(), term);
}

#[test]
fn leadership_goes_to_the_one_that_stays() {
    let mut world = World::ready(3);
    let leader = world.leader();
    let (stopping, staying) = match leader {
        1 => (2, 3),
        2 => (1, 3),
        _ => (1, 2),
    };
    let now = world.now;
    world.replica(stopping).begin_shutdown(now);
    world.replica(leader).begin_shutdown(now);
    world.run_until("the leader may go", |world| {
        world.replica(leader).shutdown_finished()
    });
    assert_eq!(world.leader(), staying);
}

#[test]
fn a_new_leader_hands_over_to_no_node_whose_stop_it_heard_as_a_follower() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let successor = 1 + 2 + 3 - leader - follower;
    let mut announced = BTreeSet::new();
    world.fate = Box::new(move |from, to, message| match message {
        PeerMessage::Stopping(_) if !announced.insert((from, to)) => Fate::IsLost,
        _ => Fate::Arrives,
    });
    for id in [follower, leader] {
        let now = world.now;
        world.replica(id).begin_shutdown(now);
        world.run_ms(200);
    }
    assert_eq!(world.leader(), successor);
    let now = world.now;
    world.replica(successor).begin_shutdown(now);
    for _ in 0..1_000 {
        assert_eq!(world.replica(successor).raft().status().transferring, None);
        world.run_ms(1);
    }
    assert_eq!(world.leader(), successor);
}
