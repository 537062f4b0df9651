//! A connection gets a reply to every request, in order.

use crate::common::{Client, World, show};

fn encoded(request: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    resp::encode_request(&mut bytes, request);
    bytes
}

/// Sends bytes as a socket would: in pieces, and only while the replica wants them.
fn stream(world: &mut World, client: Client, bytes: &[u8], piece: usize) {
    let mut wanted = true;
    for piece in bytes.chunks(piece) {
        if !wanted {
            world.run_until("the client may be read again", |world| {
                world.node(client.node).resumed.contains(&client.id)
            });
        }
        world.receive(client, piece);
        wanted = world.wants_input(client);
    }
}

#[test]
fn a_large_request_behind_one_in_flight_is_read_to_its_end() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let value = "v".repeat(1 << 20);
    for first in [
        &["GET", "a"][..],
        &["INCR", "a"],
        &["SELECT", "1"],
        &["MULTI"],
    ] {
        let client = world.client(follower);
        let mut bytes = encoded(first);
        bytes.extend(encoded(&["GET", "b"]));
        bytes.extend(encoded(&["SELECT", "0"]));
        bytes.extend(encoded(&["ECHO", &value]));
        stream(&mut world, client, &bytes, 100 << 10);
        assert_eq!(world.pipeline_rest(client, 4).len(), 4, "behind {first:?}");
    }
}

#[test]
fn a_refused_transaction_that_changes_the_session_does_not_block_it() {
    let mut world = World::ready(3);
    let leader = world.leader();
    let client = world.client(leader);
    let now = world.now;
    world
        .replica(leader)
        .at(now)
        .group_mut()
        .set_disk_full(true);
    let requests: [&[&str]; 4] = [&["MULTI"], &["SELECT", "1"], &["SET", "a", "1"], &["EXEC"]];
    let replies = world.pipeline(client, &requests);
    assert!(show(&replies[3]).starts_with("-DISKFULL"), "{replies:?}");
    assert_eq!(world.show(client, &["PING"]), "PONG");
}

#[test]
fn a_refused_batch_is_answered_behind_those_before_it() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let client = world.client(follower);
    for node in &mut world.nodes {
        node.disk_stalled = true;
    }
    world.send(client, &[&["INCR", "a"]]);
    world.settle();
    let now = world.now;
    world
        .replica(leader)
        .at(now)
        .group_mut()
        .set_disk_full(true);
    world.send(client, &[&["INCR", "b"]]);
    world.settle();
    assert!(
        world.replies(client).is_empty(),
        "the first is not known yet"
    );
    for node in &mut world.nodes {
        node.disk_stalled = false;
    }
    world.settle();
    let replies = world.replies(client);
    assert_eq!(replies.len(), 2, "{replies:?}");
    assert_eq!(replies[0], "1");
    assert!(replies[1].starts_with("-DISKFULL"), "{replies:?}");
    let now = world.now;
    world
        .replica(leader)
        .at(now)
        .group_mut()
        .set_disk_full(false);
    world.settle();
    assert_eq!(world.show(client, &["INCR", "b"]), "1");
    assert_eq!(world.show(client, &["INCR", "a"]), "2");
}

#[test]
fn while_the_leaders_disk_is_full_nothing_piles_up_at_a_gateway() {
    // With two nodes, the follower alone is not a majority, so the leader stays.
    let mut world = World::ready(2);
    let (leader, follower) = (world.leader(), world.follower());
    let client = world.client(follower);
    let now = world.now;
    world
        .replica(leader)
        .at(now)
        .group_mut()
        .set_disk_full(true);
    for _ in 0..100 {
        let reply = world.show(client, &["INCR", "n"]);
        assert!(reply.starts_with("-DISKFULL"), "{reply}");
        world.run_ms(crate::common::TICK_MS);
    }
    let metrics = world.replica(follower).metrics();
    assert!(metrics.batches_unapplied <= 1, "{metrics:?}");
    let now = world.now;
    world
        .replica(leader)
        .at(now)
        .group_mut()
        .set_disk_full(false);
    world.run_ms(100);
    assert_eq!(world.show(client, &["INCR", "n"]), "1");
}

#[test]
fn reads_are_confirmed_over_links_slower_than_an_election_timeout() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let client = world.client(follower);
    assert_eq!(world.show(client, &["SET", "far", "1"]), "OK");
    world.latency_ms = 60;
    assert_eq!(world.show(client, &["GET", "far"]), "1");
}

#[test]
fn a_node_that_stops_hands_over_to_another_if_the_first_it_chose_does_not_answer() {
    let mut world = World::ready(3);
    let leader = world.leader();
    let chosen = world.follower();
    world.cut.insert((leader, chosen));
    let now = world.now;
    world.replica(leader).begin_shutdown(now);
    world.run_until("the shutdown is finished", |world| {
        world.replica(leader).shutdown_finished()
    });
    assert_ne!(world.replica(leader).metrics().leader, leader);
}

#[test]
fn what_was_received_before_a_stop_is_answered_and_what_comes_after_is_not_read() {
    let mut world = World::ready(3);
    let node = world.follower();
    let client = world.client(node);
    world.send(
        client,
        &[
            &["INCR", "n"],
            &["SELECT", "1"],
            &["INCR", "n"],
            &["GET", "n"],
        ],
    );
    let now = world.now;
    world.replica(node).begin_shutdown(now);
    assert!(!world.wants_input(client));
    world.send(client, &[&["INCR", "n"]]);
    world.run_until("the shutdown is finished", |world| {
        world.replica(node).shutdown_finished()
    });
    assert_eq!(world.replies(client), ["1", "OK", "1", "1"]);
}

#[test]
fn a_transaction_that_is_queued_may_not_take_more_memory_than_an_entry() {
    let mut world = World::with(1, |config| config.entry_bytes_max = 10_000);
    world.leader();
    let client = world.client(1);
    assert_eq!(world.show(client, &["MULTI"]), "OK");
    let key = "k".repeat(4_000);
    for expected in ["QUEUED", "QUEUED"] {
        assert_eq!(world.show(client, &["GET", &key]), expected);
    }
    let reply = world.show(client, &["GET", &key]);
    assert!(reply.contains("max-entry-size (10000)"), "{reply}");
    assert!(world.show(client, &["EXEC"]).starts_with("-EXECABORT"));
    assert_eq!(world.show(client, &["PING"]), "PONG");
}

#[test]
fn skipped_replies_are_those_that_redis_skips() {
    let mut world = World::ready(1);
    let client = world.client(1);
    let skip: &[&str] = &["CLIENT", "REPLY", "SKIP"];
    world.send(client, &[skip, skip, &["ECHO", "skipped"], &["ECHO", "a"]]);
    world.send(client, &[skip, &["GET", "skipped"], &["GET", "b"]]);
    world.send(client, &[skip, &["INCR", "c"], &["INCR", "c"]]);
    world.send(client, &[skip, &["CLIENT", "REPLY", "ON"]]);
    world.settle();
    world.send(
        client,
        &[&["CLIENT", "REPLY", "OFF"], &["INCR", "c"], &["PING"]],
    );
    world.send(client, &[&["CLIENT", "REPLY", "ON"], &["GET", "c"]]);
    world.settle();
    assert_eq!(world.replies(client), ["a", "nil", "2", "OK", "OK", "3"]);
}

#[test]
fn a_transaction_whose_read_is_put_off_does_its_other_commands_once() {
    let mut world = World::ready(3);
    let follower = world.follower();
    world.node(follower).clock_offset_ms = 5_000;
    let (client, victim) = (world.client(follower), world.client(follower));
    let id = world.show(victim, &["CLIENT", "ID"]);
    assert_eq!(world.show(client, &["SET", "due", "v", "PX", "1000"]), "OK");
    let requests: [&[&str]; 4] = [
        &["MULTI"],
        &["CLIENT", "KILL", "ID", &id],
        &["GET", "due"],
        &["EXEC"],
    ];
    let replies = world.pipeline(client, &requests);
    assert_eq!(show(&replies[3]), "[1 v]");
}

#[test]
fn time_spent_in_a_pause_is_not_counted_against_a_write() {
    let mut world = World::with(3, |config| {
        config.unapplied_bytes_max = 1_000;
        config.batch_bytes_max = 300;
    });
    let node = {
        world.leader();
        world.follower()
    };
    let other = world.client(node);
    assert_eq!(
        world.show(other, &["CLIENT", "PAUSE", "10000", "WRITE"]),
        "OK"
    );
    let value = "v".repeat(200);
    let clients: Vec<_> = (0..20).map(|_| world.client(node)).collect();
    for &client in &clients {
        world.send(client, &[&["SET", "k", &value]]);
    }
    world.run_ms(11_000);
    for &client in &clients {
        assert_eq!(world.replies(client), ["OK"]);
    }
}

#[test]
fn a_client_is_idle_when_all_it_sent_is_answered_and_not_before() {
    let mut world = World::ready(3);
    let node = world.follower();
    let (client, other) = (world.client(node), world.client(node));
    let idle = |world: &mut World| world.replica(node).gateway.client_is_idle(client.id);
    assert!(idle(&mut world));
    world.receive(client, b"*2\r\n$3\r\nGE");
    assert!(idle(&mut world), "half a request may never be whole");
    world.receive(client, b"T\r\n$1\r\nk\r\n");
    assert!(!idle(&mut world));
    world.settle();
    assert!(idle(&mut world));
    assert_eq!(world.show(other, &["CLIENT", "PAUSE", "1000"]), "OK");
    world.send(client, &[&["GET", "k"]]);
    world.settle();
    assert!(!idle(&mut world), "it is held back, not forgotten");
    world.run_ms(1_100);
    assert!(idle(&mut world));
    assert_eq!(world.replies(client), ["nil", "nil"]);
}

#[test]
fn debug_sleep_is_answered_when_it_is_over_and_holds_up_nobody_else() {
    let mut world = World::ready(3);
    let leader = world.leader();
    let (sleeper, other) = (world.client(leader), world.client(leader));
    world.show(
        other,
        &["CONFIG", "SET", "slowlog-log-slower-than", "100000"],
    );
    let requests: [&[&str]; 4] = [
        &["SET", "a", "1"],
        &["DEBUG", "SLEEP", "0.2"],
        &["DEBUG", "SLEEP", "0.2"],
        &["GET", "a"],
    ];
    world.send(sleeper, &requests);
    world.run_ms(150);
    assert_eq!(world.replies(sleeper), ["OK"]);
    assert_eq!(world.show(other, &["INCR", "a"]), "2");
    world.run_ms(150);
    assert_eq!(world.replies(sleeper), ["OK"]);
    world.run_ms(300);
    assert_eq!(world.replies(sleeper), ["OK", "2"]);
    assert_eq!(world.show(other, &["SLOWLOG", "LEN"]), "2");
    assert_eq!(world.show(sleeper, &["DEBUG", "SLEEP", "0"]), "OK");
}

#[test]
fn client_list_counts_the_request_that_asks_for_it() {
    let mut world = World::ready(3);
    let leader = world.leader();
    let (client, idle) = (world.client(leader), world.client(leader));
    world.show(idle, &["PING"]);
    let list = world.show(client, &["CLIENT", "LIST"]);
    let input = |line: &str| line.split(' ').any(|field| field == "qbuf=26");
    let counted: Vec<bool> = list.lines().map(input).collect();
    assert_eq!(counted, [true, false], "{list}");
}

#[test]
fn a_client_whose_output_is_half_written_may_ask_for_figures_about_it() {
    let mut world = World::ready(1);
    let client = world.client(1);
    world.node(1).socket_bytes_max = 1;
    for request in [&["CLIENT", "LIST"][..], &["INFO", "clients"]] {
        // Alone, and in its place behind a write.
        for before in [&[][..], &[&["SET", "k", "v"][..]]] {
            world.send(client, &[&["PING"]]);
            world.settle_once();
            world.send(client, before);
            world.send(client, &[request]);
            world.pipeline_rest(client, before.len() + 2);
        }
    }
}

/// Requests 50 values of 200 KiB without reading, then reads them all. Returns how much output had
/// been buffered.
fn waits_for_a_deaf_client(world: &mut World) -> usize {
    const READS: usize = 50;
    let leader = world.leader();
    let (slow, other) = (world.client(leader), world.client(leader));
    let value = "v".repeat(200 << 10);
    world.call(other, &["SET", "k", &value]);

    world.node(leader).socket_bytes_max = 0;
    world.send(slow, &[&["GET", "k"][..]; READS]);
    world.send(slow, &[&["INCR", "n"]]);
    for _ in 0..20 {
        world.settle_once();
    }
    let waiting = world.replica(leader).gateway.client_output(slow.id).len();

    world.node(leader).socket_bytes_max = usize::MAX;
    let replies = world.pipeline_rest(slow, READS + 1);
    let (last, reads) = replies.split_last().expect("replies");
    assert!(
        reads
            .iter()
            .all(|reply| crate::common::show(reply) == value)
    );
    assert_eq!(crate::common::show(last), "1");
    waiting
}

#[test]
fn a_client_that_asks_for_much_and_reads_nothing_is_made_little() {
    let waiting = waits_for_a_deaf_client(&mut World::ready(3));
    assert!((1 << 20..3 << 19).contains(&waiting), "{waiting} bytes");
}

#[test]
fn a_client_that_only_reads_is_held_and_not_disconnected_by_a_low_limit() {
    let mut world = World::ready_with(3, |config| config.output_bytes_max = 64 << 10);
    let waiting = waits_for_a_deaf_client(&mut world);
    assert!((1 << 19..3 << 18).contains(&waiting), "{waiting} bytes");
}

#[test]
fn the_command_log_keeps_large_requests_and_replies_apart() {
    let mut world = World::ready(3);
    let follower = world.follower();
    let client = world.client(follower);
    for name in [
        "commandlog-request-larger-than",
        "commandlog-reply-larger-than",
    ] {
        world.show(client, &["CONFIG", "SET", name, "1000"]);
    }
    let large = "v".repeat(1_000);
    world.show(client, &["SET", "k", &large]);
    world.show(client, &["GET", "k"]);
    let mut ask = |line: &str| world.show(client, &Vec::from_iter(line.split(' ')));
    let requests = ask("COMMANDLOG GET -1 large-request");
    assert!(requests.contains(" 1029 [SET k vvv"), "{requests}");
    let replies = ask("COMMANDLOG GET -1 large-reply");
    assert!(replies.contains(" 1009 [GET k]"), "{replies}");
    assert_eq!(ask("COMMANDLOG RESET large-reply"), "OK");
    assert_eq!(ask("COMMANDLOG LEN large-reply"), "0");
    assert_eq!(ask("COMMANDLOG LEN large-request"), "1");
    ask("CONFIG SET commandlog-large-request-max-len 0");
    assert_eq!(ask("COMMANDLOG LEN large-request"), "0");
    ask("CONFIG SET commandlog-execution-slower-than 0 commandlog-slow-execution-max-len 1");
    assert_eq!(ask("SLOWLOG LEN"), "1");
    assert!(ask("COMMANDLOG GET 9 slow").contains("[SLOWLOG LEN]"));
}

#[test]
fn a_script_gets_the_reports_that_are_equal_on_all_nodes() {
    let mut world = World::ready(3);
    let (client, subscriber) = (world.client(1), world.client(2));
    world.show(subscriber, &["SUBSCRIBE", "news"]);
    world.show(client, &["SET", "k", "v"]);
    let mut call = |line: &str| {
        let script = ["EVAL", "return redis.pcall(unpack(ARGV))", "0"];
        world.show(
            client,
            &Vec::from_iter(script.into_iter().chain(line.split(' '))),
        )
    };
    assert_eq!(call("CLUSTER KEYSLOT foo"), "12182");
    assert_eq!(call("PUBSUB NUMSUB news none"), "[news 1 none 0]");
    assert_eq!(call("PUBSUB CHANNELS n*"), "[news]");
    assert_eq!(call("WAITAOF 0 1 0"), "[0 0]");
    assert!(call("CLUSTER INFO").contains("not allowed from script"));
    let info = call("INFO server KEYSPACE");
    assert!(
        info.contains("redis_version:8.8.0") && info.contains("db0:keys=1,"),
        "{info}"
    );
    assert!(!info.contains("used_memory"), "{info}");
}
