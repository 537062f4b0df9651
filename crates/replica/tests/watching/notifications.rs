//! Keyspace notifications: `notify-keyspace-events`.

use super::{cluster, received, run};
use crate::common::{Client, World};

/// Selects event classes, and returns a client of `node` that has subscribed to all channels.
fn listener(world: &mut World, node: u64, classes: &str) -> Client {
    let admin = world.client(node);
    let setting = &["CONFIG", "SET", "notify-keyspace-events", classes];
    assert_eq!(world.show(admin, setting), "OK");
    let listener = world.client(node);
    assert_eq!(
        world.show(listener, &["PSUBSCRIBE", "*"]),
        "[psubscribe * 1]"
    );
    listener
}

#[test]
fn the_setting_holds_on_every_node_and_each_subscriber_hears_an_event_once() {
    let (mut world, admin, writer) = cluster();
    run(&mut world, admin, "CONFIG SET notify-keyspace-events KEl");
    let listeners = [1, 2, 3].map(|node| world.client(node));
    for listener in listeners {
        run(&mut world, listener, "PSUBSCRIBE *");
    }
    run(&mut world, writer, "SET a 1; RPUSH l 1");
    for listener in listeners {
        assert_eq!(
            received(&mut world, listener),
            "[pmessage * __keyspace@0__:l rpush] [pmessage * __keyevent@0__:rpush l]"
        );
    }
}

#[test]
fn misses_and_evictions_are_events() {
    let (mut world, _, client) = cluster();
    let listener = listener(&mut world, client.node, "Eme");
    run(
        &mut world,
        client,
        "SET a 1; MGET a b; CONFIG SET maxmemory 1 maxmemory-policy allkeys-random",
    );
    assert_eq!(
        received(&mut world, listener),
        "[pmessage * __keyevent@0__:keymiss b] [pmessage * __keyevent@0__:evicted a]"
    );
}

#[test]
fn creation_and_expiry_of_keys_are_events() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let listener = listener(&mut world, follower, "Exn");
    let writer = world.client(follower);
    world.show(writer, &["SET", "a", "1"]);
    world.show(writer, &["SET", "a", "2", "PX", "50"]);
    world.show(writer, &["EVAL", "redis.call('RPUSH', 'l', 1)", "0"]);
    world.run_ms(200);
    assert_eq!(
        world.replies(listener),
        [
            "[pmessage * __keyevent@0__:new a]",
            "[pmessage * __keyevent@0__:new l]",
            "[pmessage * __keyevent@0__:expired a]",
        ]
    );
}
