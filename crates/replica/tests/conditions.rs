//! A node in each condition behaves as the table of conditions says.

use group::{Condition, Requests};

use crate::common::{World, show};

/// Returns a cluster, a node of it in this condition, and a node that serves.
pub(crate) fn cluster_with(condition: Condition) -> (World, u64, u64) {
    let mut world = World::ready(3);
    world.run_until("all have served", |it| {
        (1..=3).all(|id| it.replica(id).group().is_available())
    });
    let (leader, follower) = (world.leader(), world.follower());
    match condition {
        Condition::MissedFailover => return (crate::regions::failed_over_without_4(), 4, 2),
        Condition::Superseded => return (crate::regions::failed_over_without_4(), 1, 2),
        Condition::Aside => return crate::memory::disks::with_node_aside(),
        Condition::OverfullStandby => return (crate::memory::standbys::with_overfull(), 2, 1),
        Condition::BelowFloor => return crate::floor::with_node_below(),
        Condition::BehindOnFullDisk => {
            let now = world.now;
            world
                .replica(follower)
                .at(now)
                .group_mut()
                .set_disk_full(true);
        }
        Condition::Emptied => {
            assert_eq!(crate::snapshots::emptied(&mut world).0, follower);
            world.heal();
        }
        Condition::HungDisk | Condition::SlowDisk => world.node(follower).disk_stalled = true,
    }
    // A node with a hung disk gets entries until the leader's window is full.
    let client = world.client(leader);
    for _ in 0..300 {
        world.call(client, &["INCR", "filler"]);
    }
    world.run_until("the condition", |it| {
        it.replica(follower).group().condition() == Some(condition)
    });
    (world, follower, leader)
}

fn check(condition: Condition) {
    let (mut world, node, other) = cluster_with(condition);
    let rules = condition.rules();
    assert_eq!(world.replica(node).group().condition(), Some(condition));
    assert!(rules.may_be_ready || !world.replica(node).metrics().ready);

    let progress = |world: &mut World| {
        let replica = world.replica(node);
        let applied = replica.group().consensus().applied;
        (replica.raft().durable(), applied)
    };
    let (before, client) = (progress(&mut world), world.client(other));
    assert_eq!(world.show(client, &["SET", "k", "v"]), "OK");
    world.run_ms(100);
    let after = progress(&mut world);
    // Only lost entries keep a node below the floor while another one serves.
    let gets_entries = rules.stores_entries && condition != Condition::BelowFloor;
    assert_eq!(after.0 > before.0, gets_entries, "{condition:?}");
    assert!(rules.applies || after.1 == before.1, "{condition:?}");

    let pipelines: [&[&[&str]]; 6] = [
        &[&["GET", "k"]],
        &[&["SET", "k", "w"]],
        &[&["WATCH", "k"]],
        &[&["MULTI"], &["GET", "k"], &["EXEC"]],
        &[&["MULTI"], &["GET", "k"], &["CLIENT", "ID"], &["EXEC"]],
        &[&["MULTI"], &["SET", "k", "w"], &["EXEC"]],
    ];
    let clients = pipelines.map(|requests| {
        let client = world.client(node);
        world.send(client, requests);
        client
    });
    let began_us = world.now.mono_us;
    for (client, requests) in clients.into_iter().zip(pipelines) {
        let replies = world.pipeline_rest(client, requests.len());
        // A node that has never caught up refuses a queued command already.
        let mut replies = replies.iter().rev().map(show).filter(|it| it != "QUEUED");
        let reply = replies
            .find(|it| !it.starts_with("-EXECABORT Transaction discarded because of previous"));
        let reply = reply.expect("a reply");
        let is_right = match rules.requests {
            // A slow disk has become a hung one by now.
            Requests::Wait => {
                let cause = world.replica(node).group().cause().expect("a condition");
                reply.contains(cause) && reply.contains("another node")
            }
            Requests::Refused(error) | Requests::RefusedForGood(error) => {
                reply.ends_with(error) && world.now.mono_us < began_us + 100_000
            }
        };
        assert!(is_right, "{condition:?}, {requests:?}: {reply}");
    }
}

#[test]
fn an_operator_can_administer_a_node_whose_disk_hangs_or_is_full() {
    for condition in [Condition::HungDisk, Condition::BehindOnFullDisk] {
        let (mut world, node, _) = cluster_with(condition);
        let client = world.client(node);
        let reply = world.show(client, &["CONFIG", "GET", "timeout"]);
        assert_eq!(reply, "[timeout 0]", "{condition:?}");
    }
}

#[test]
fn a_node_that_has_stepped_aside_follows_the_table() {
    check(Condition::Aside);
}

#[test]
fn a_node_in_any_other_condition_follows_the_table() {
    let others = Condition::ALL.into_iter();
    others.filter(|it| *it != Condition::Aside).for_each(check);
}

#[test]
fn the_first_write_at_a_hung_disk_is_uncertain_and_names_the_disk() {
    let mut world = World::ready(1);
    world.node(1).disk_stalled = true;
    let client = world.client(1);
    let reply = world.show(client, &["SET", "k", "v"]);
    assert!(reply.starts_with("-UNCERTAIN"), "{reply}");
    assert!(reply.contains("the disk hangs"), "{reply}");
}
