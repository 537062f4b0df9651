//! PUBSUB counts the subscribers of all nodes.

use super::{cluster, received, run};
use crate::common::World;

fn subscribe_everywhere(world: &mut World) {
    for node in 1..=3 {
        let client = world.client(node);
        run(
            world,
            client,
            &format!("SUBSCRIBE all only{node}; PSUBSCRIBE p* p{node}*; SSUBSCRIBE s"),
        );
    }
}

#[test]
fn every_node_answers_for_the_cluster() {
    let (mut world, at_leader, at_follower) = cluster();
    subscribe_everywhere(&mut world);
    let requests = "PUBSUB NUMSUB all only2 none all; PUBSUB NUMPAT; PUBSUB CHANNELS o*; \
                    PUBSUB SHARDNUMSUB s; PUBSUB SHARDCHANNELS; PUBSUB NUMSUB";
    for client in [at_leader, at_follower] {
        assert_eq!(
            run(&mut world, client, requests),
            "[all 3 only2 1 none 0 all 3] 4 [only1 only2 only3] [s 3] [s] []"
        );
    }
}

#[test]
fn a_cluster_client_that_adds_up_all_nodes_counts_each_subscriber_once() {
    let (mut world, at_leader, at_follower) = cluster();
    subscribe_everywhere(&mut world);
    let requests = "READONLY; PUBSUB NUMSUB all";
    assert_eq!(run(&mut world, at_leader, requests), "OK [all 3]");
    assert_eq!(run(&mut world, at_follower, requests), "OK [all 0]");
    assert_eq!(
        run(&mut world, at_follower, "READWRITE; PUBSUB NUMSUB all"),
        "OK [all 3]"
    );
}

#[test]
fn a_silent_node_is_left_out() {
    let (mut world, client, at_follower) = cluster();
    subscribe_everywhere(&mut world);
    world.isolate(at_follower.node);
    assert_eq!(run(&mut world, client, "PUBSUB NUMSUB all; PING"), "");
    world.run_ms(1_000);
    assert_eq!(received(&mut world, client), "[all 2] PONG");
}
