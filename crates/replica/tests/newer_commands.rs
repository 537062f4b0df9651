//! Every node refuses commands above the feature level.
//!
//! No command is newer than the floor, so these clusters pose as the first release.

use crate::common::show;
use crate::floor::{ask, of_release, upgrade_together};

const MSETEX: [&str; 4] = ["MSETEX", "1", "k", "v"];

#[test]
fn a_newer_command_is_refused_with_what_the_cluster_waits_for_and_served_when_the_level_has_risen()
{
    let mut world = of_release(1, 3, |_| {});
    let waits = "feature level 2, this cluster runs at 1: it rises by itself when all nodes run this release";
    let ifne = ["SET", "k", "v", "IFNE", "w"];
    for node in 1..=3 {
        let replies = [&MSETEX[..], &ifne].map(|it| ask(&mut world, node, it));
        assert!(replies[0].starts_with(&format!("-ERR MSETEX needs {waits}")));
        assert!(replies[1].starts_with(&format!("-ERR these arguments of SET need {waits}")));
        assert_eq!(ask(&mut world, node, &["GET", "k"]), "nil");
    }
    upgrade_together(&mut world, &[1, 2, 3]);
    world.await_ready();
    for node in 1..=3 {
        assert_eq!(ask(&mut world, node, &MSETEX), "1");
        assert_eq!(ask(&mut world, node, &ifne), "OK");
    }
}

#[test]
fn a_refused_command_spoils_its_transaction() {
    let mut world = of_release(1, 3, |_| {});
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
