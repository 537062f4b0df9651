//! Every node refuses commands above the feature level. Once one node has served such a command,
//! all do.

use crate::common::{Fate, World, show};
use group::PeerMessage;
use group::entry::features::FeatureLevels;
use raft::{EntryKind, Message};

const MSETEX: [&str; 4] = ["MSETEX", "1", "k", "v"];

/// Three nodes of the first release, all but the last of them upgraded to this one.
fn half_upgraded() -> World {
    let mut world = World::of_release(FeatureLevels::OF_FIRST_RELEASE, 3, |_| {});
    world.await_ready();
    upgrade(&mut world, 1);
    upgrade(&mut world, 2);
    world
}

fn upgrade(world: &mut World, id: u64) {
    world.crash(id);
    world.node(id).levels = FeatureLevels::OF_THIS_RELEASE;
    world.start(id);
    world.await_ready();
}

fn level(world: &mut World, id: u64) -> u64 {
    world.replica(id).metrics().feature_level
}

fn ask(world: &mut World, node: u64, request: &[&str]) -> String {
    let client = world.client(node);
    world.show(client, request)
}

#[test]
fn a_newer_command_is_refused_with_what_the_cluster_waits_for_and_served_when_the_level_has_risen()
{
    let mut world = half_upgraded();
    let waits = "feature level 2, this cluster runs at 1: it rises by itself when all nodes run this \
                 release; node 3 runs an older one (test)";
    let refused = format!("-ERR MSETEX needs {waits}");
    for node in 1..=2 {
        assert_eq!(ask(&mut world, node, &MSETEX), refused);
        let ifne = ask(&mut world, node, &["SET", "k", "v", "IFNE", "w"]);
        assert_eq!(ifne, format!("-ERR these arguments of SET need {waits}"));
        assert_eq!(ask(&mut world, node, &["GET", "k"]), "nil");
    }
    upgrade(&mut world, 3);
    world.run_until("the level has risen somewhere", |world| {
        (1..=3).any(|id| level(world, id) == u64::from(kv::FEATURE_LEVEL))
    });
    for node in 1..=3 {
        assert_eq!(ask(&mut world, node, &MSETEX), "1");
        let ifne = ask(&mut world, node, &["SET", "k", "v", "IFNE", "w"]);
        assert_eq!(ifne, "OK");
    }
}

#[test]
fn a_refused_command_spoils_its_transaction() {
    let mut world = half_upgraded();
    let client = world.client(1);
    let requests: [&[&str]; 6] = [
        &["SET", "k", "before"],
        &["MULTI"],
        &["SET", "k", "inside"],
        &MSETEX,
        &["EXEC"],
        &["GET", "k"],
    ];
    let replies = world.pipeline(client, &requests);
    let replies: Vec<String> = replies.iter().map(show).collect();
    assert!(replies[3].starts_with("-ERR MSETEX needs feature level 2"));
    let aborted = "-EXECABORT Transaction discarded because of previous errors.";
    assert_eq!(replies[4], aborted);
    assert_eq!(replies[5], "before");
}

#[test]
fn a_node_that_has_not_applied_the_new_level_waits_for_it_and_refuses_nothing() {
    let mut world = half_upgraded();
    world.run_until("a node that is not to lag leads", |world| {
        let leader = world.leader();
        leader != 3 || ask(world, leader, &["QUORATE", "TRANSFER", "1"]) == "OK"
    });
    world.fate = Box::new(|_, to, message| match message {
        PeerMessage::Raft(Message::AppendEntries(append))
            if to == 3
                && append
                    .entries
                    .iter()
                    .any(|entry| entry.kind == EntryKind::FeatureLevel) =>
        {
            Fate::IsLost
        }
        _ => Fate::Arrives,
    });
    upgrade(&mut world, 3);
    world.run_until("the others have risen", |world| {
        level(world, 1) == u64::from(kv::FEATURE_LEVEL)
    });
    assert_eq!(ask(&mut world, 1, &MSETEX), "1");
    let client = world.client(3);
    world.send(client, &[&MSETEX, &["PING"]]);
    world.run_ms(1_000);
    assert_eq!(level(&mut world, 3), 1);
    assert_eq!(world.replies(client), [""; 0]);
    world.fate = Box::new(|_, _, _| Fate::Arrives);
    let replies = world.pipeline_rest(client, 2);
    let replies: Vec<String> = replies.iter().map(show).collect();
    assert_eq!(replies, ["1", "PONG"]);
}
