//! A mark holds writes back, and yields a snapshot only if no write has passed it.

use crate::common::{Client, World};

/// Returns a world with the key `before`, its leader, a client of that, and the name of a new mark.
fn marked(hold_ms: u64) -> (World, u64, Client, String) {
    let mut world = World::ready(3);
    let leader = world.leader();
    let tool = world.client(leader);
    assert_eq!(world.show(tool, &["SET", "before", "1"]), "OK");
    let mark = world.show(tool, &["QUORATE", "BACKUP", "MARK", &hold_ms.to_string()]);
    assert!(mark.parse::<u64>().is_ok(), "{mark}");
    (world, leader, tool, mark)
}

fn step(world: &mut World, tool: Client, name: &str, mark: &str) -> String {
    world.show(tool, &["QUORATE", "BACKUP", name, mark])
}

#[track_caller]
fn assert_void(reply: &str) {
    assert!(reply.starts_with("-TRYAGAIN the mark is void"), "{reply}");
}

#[test]
fn the_snapshot_of_a_mark_has_only_the_writes_before_it() {
    let (mut world, leader, tool, mark) = marked(200);
    let follower = world.follower();
    let writers = [leader, follower].map(|node| world.client(node));
    for (writer, key) in writers.into_iter().zip(["own", "forwarded"]) {
        world.send(writer, &[&["SET", key, "1"]]);
    }
    world.run_ms(50);
    for writer in writers {
        assert_eq!(world.reply(writer), None);
    }
    assert_eq!(world.show(tool, &["GET", "before"]), "1");
    assert_void(&step(&mut world, tool, "WRITE", &mark));
    assert_void(&step(&mut world, tool, "MARK", "200"));
    let index = step(&mut world, tool, "RELEASE", &mark);
    for writer in writers {
        world.run_until("the write", |world| world.replies(writer) == ["OK"]);
    }
    assert_eq!(step(&mut world, tool, "WRITE", &mark), "OK");
    let stored = world.node(leader).stored.as_ref().expect("a snapshot");
    assert_eq!(stored.meta.last.index.to_string(), index);
    assert_eq!(stored.load().store().key_count(0), 1);
}

#[test]
fn a_mark_waits_for_an_earlier_snapshot_and_no_later_one_overtakes_it() {
    let mut world = World::ready(1);
    let (tool, other) = (world.client(1), world.client(1));
    world.node(1).snapshots_stalled = true;
    world.show(other, &["BGSAVE"]);
    world.show(other, &["SET", "before", "1"]);
    let mark = step(&mut world, tool, "MARK", "200");
    let index = step(&mut world, tool, "RELEASE", &mark);
    world.show(other, &["SET", "after", "1"]);
    world.send(tool, &[&["QUORATE", "BACKUP", "WRITE", &mark]]);
    world.run_ms(10_000);
    assert_eq!(world.reply(tool), None);
    world.node(1).snapshots_stalled = false;
    world.run_until("the snapshot", |world| world.replies(tool) == ["OK"]);
    let stored = world.node(1).stored.as_ref().expect("a snapshot");
    assert_eq!(stored.meta.last.index.to_string(), index);
    assert_eq!(world.show(other, &["SAVE"]), "OK");
    let stored = world.node(1).stored.as_ref().expect("a snapshot");
    assert_eq!(stored.load().store().key_count(0), 2);
}

#[test]
fn a_tool_that_vanishes_pauses_writes_only_until_the_deadline() {
    let (mut world, leader, tool, mark) = marked(200);
    let writer = world.client(leader);
    world.send(writer, &[&["SET", "after", "1"]]);
    world.run_ms(220);
    assert_eq!(world.replies(writer), ["OK"]);
    assert_void(&step(&mut world, tool, "RELEASE", &mark));
    assert_eq!(world.show(tool, &["SAVE"]), "OK");
}

#[test]
fn a_leader_that_is_cut_off_confirms_no_mark() {
    let (mut world, leader, tool, mark) = marked(2_000);
    let follower = world.follower();
    let other = world.client(follower);
    assert_void(&step(&mut world, other, "MARK", "200"));
    world.isolate(leader);
    assert_void(&step(&mut world, tool, "RELEASE", &mark));
}
