//! Blocking commands whose elements cannot go back, and whose clients give up before the log has them.

use group::PeerMessage;

use crate::common::{Client, Fate, World, show};

const TAKE: [&str; 2] = [
    "BLMOVE jobs taken LEFT LEFT 0",
    "XREADGROUP GROUP g c NOACK BLOCK 0 STREAMS events >",
];

fn send(world: &mut World, node: u64, lines: &str) -> Client {
    let client = world.client(node);
    world.receive(
        client,
        format!("{}\r\n", lines.replace(';', "\r\n")).as_bytes(),
    );
    client
}

fn replies(world: &mut World, client: Client, count: usize) -> String {
    Vec::from_iter(world.pipeline_rest(client, count).iter().map(show)).join(";")
}

/// Returns a cluster with two jobs, and a follower whose batches are lost.
fn with_lost_batches() -> (World, u64) {
    let mut world = World::ready(3);
    let node = world.follower();
    let producer = send(
        &mut world,
        node,
        "RPUSH jobs job;XADD events 1-1 f v;XGROUP CREATE events g 0",
    );
    replies(&mut world, producer, 3);
    world.fate = Box::new(|_, _, message| match message {
        PeerMessage::Forward(_) => Fate::IsLost,
        _ => Fate::Arrives,
    });
    (world, node)
}

fn assert_served(world: &mut World, workers: [Client; 2]) {
    assert_eq!(
        workers.map(|it| replies(world, it, 1)),
        ["job", "[[events [[1-1 [f v]]]]]"]
    );
}

#[test]
fn a_new_leader_gets_the_batch_without_the_pops_of_gone_clients() {
    let (mut world, node) = with_lost_batches();
    let other = send(&mut world, node, "MULTI;INCR n;GET n;INCR n;EXEC");
    let gone = TAKE.map(|take| send(&mut world, node, &format!("INCR n;{take}")));
    let patient = TAKE.map(|take| send(&mut world, node, take));
    world.settle();
    gone.iter()
        .for_each(|it| world.replica(node).gateway.client_disconnected(it.id));
    let leader = world.leader();
    world.crash(leader);
    world.fate = Box::new(|_, _, _| Fate::Arrives);
    assert_served(&mut world, patient);
    assert!(replies(&mut world, other, 5).ends_with("[1 1 2]"));
    assert_eq!(world.show(other, &["GET", "n"]), "4");
}

#[test]
fn a_pop_that_has_timed_out_is_not_sent_again() {
    let (mut world, node) = with_lost_batches();
    for worker in TAKE.map(|take| send(&mut world, node, take)) {
        assert!(replies(&mut world, worker, 1).starts_with("-UNCERTAIN"));
    }
    let leader = world.leader();
    world.crash(leader);
    world.fate = Box::new(|_, _, _| Fate::Arrives);
    let next = TAKE.map(|take| send(&mut world, node, take));
    assert_served(&mut world, next);
}

#[test]
fn the_shell_learns_of_a_pop_that_waits_for_room() {
    let mut world = World::ready_with(3, |config| config.unapplied_bytes_max = 1_000);
    let node = world.follower();
    world.isolate(node);
    send(&mut world, node, &format!("SET k {}", "v".repeat(1_000)));
    world.settle();
    let clients = [TAKE[0], "INCR n"].map(|line| send(&mut world, node, line));
    let states = clients.map(|it| world.replica(node).gateway.client_state(it.id));
    assert_eq!(states.map(|it| it.may_block), [true, false]);
}

#[test]
fn a_late_copy_for_an_earlier_term_is_refused() {
    let (mut world, node) = with_lost_batches();
    let (sender, lost) = std::sync::mpsc::channel();
    world.fate = Box::new(move |_, _, message| match message {
        PeerMessage::Forward(forward) => {
            sender.send(forward.clone()).expect("a receiver");
            Fate::IsLost
        }
        _ => Fate::Arrives,
    });
    send(&mut world, node, TAKE[0]);
    world.settle();
    let (forward, leader) = (lost.try_recv().expect("a batch"), world.leader());
    let observer = world.client(leader);
    for (age, length) in [(1, "1"), (0, "0")] {
        let (mut copy, now) = (forward.clone(), world.now);
        copy.term.0 -= age;
        world
            .replica(leader)
            .peer_message(now, raft::NodeId(node), PeerMessage::Forward(copy));
        world.settle();
        assert_eq!(world.show(observer, &["LLEN", "jobs"]), length);
    }
}
