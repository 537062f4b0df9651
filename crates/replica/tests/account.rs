//! All bytes that wait for clients come from one account of the node.

use resp::Value;

use crate::common::{Client, World, show};

const MIB: usize = 1 << 20;

/// Returns one node with this `maxmemory-clients`, and a client that reads.
fn world_with(limit: &str) -> (World, Client) {
    let mut world = World::ready_for_large_entries(1);
    let client = world.client(1);
    let set = ["CONFIG", "SET", "maxmemory-clients", limit];
    assert_eq!(world.show(client, &set), "OK");
    world.run_ms(200);
    (world, client)
}

/// Connects a client that gets the replies to `first`, and then stops reading.
fn slow_client(world: &mut World, first: &[&[&str]]) -> Client {
    let client = world.client(1);
    world.pipeline(client, first);
    world.node(1).full_sockets.insert(client.id);
    client
}

fn counted_bytes(world: &mut World) -> usize {
    world.replica(1).metrics().client_output_bytes as usize
}

fn is_closed(world: &mut World, client: Client) -> bool {
    world.node(1).closed.contains(&client.id)
}

/// Lets all clients read, in pieces that end anywhere.
fn open_sockets(world: &mut World) {
    world.node(1).full_sockets.clear();
    world.node(1).socket_bytes_max = 100_003;
    world.settle();
    assert_eq!(counted_bytes(world), 0);
}

#[test]
fn subscribers_share_a_large_message_and_get_all_in_order() {
    let (mut world, publisher) = world_with("8mb");
    let subscribers = Vec::from_iter((0..20).map(|at| {
        let pattern = format!("news{}", "*".repeat(at));
        let command = if at < 5 { "SUBSCRIBE" } else { "PSUBSCRIBE" };
        let protocol = if at % 2 == 0 { "2" } else { "3" };
        let name = if at < 5 { "news" } else { &pattern };
        slow_client(&mut world, &[&["HELLO", protocol], &[command, name]])
    }));
    let messages = ["a", &"b".repeat(MIB), &"c".repeat(MIB), "d"];
    for message in messages {
        assert_eq!(world.show(publisher, &["PUBLISH", "news", message]), "20");
    }
    // The first subscriber has a copy.
    assert!((2 * MIB..5 * MIB).contains(&counted_bytes(&mut world)));
    open_sockets(&mut world);
    for subscriber in subscribers {
        let replies = world.replies(subscriber);
        assert_eq!(replies.len(), messages.len());
        for (reply, message) in replies.iter().zip(messages) {
            assert!(reply.ends_with(&format!(" news {message}]")), "{reply:.40}");
        }
    }
}

#[test]
fn a_client_gets_its_own_large_message_before_the_reply() {
    let (mut world, first) = world_with("0");
    let publisher = world.client(1);
    for client in [first, publisher] {
        world.pipeline(client, &[&["HELLO", "3"], &["SUBSCRIBE", "news"]]);
    }
    let message = "x".repeat(MIB);
    world.send(publisher, &[&["INCR", "n"], &["PUBLISH", "news", &message]]);
    let replies = world.pipeline_rest(publisher, 3);
    let expected = ["1", &format!("[message news {message}]"), "2"];
    assert!(replies.iter().map(show).eq(expected));
}

#[test]
fn readers_of_a_stream_share_a_large_entry() {
    let (mut world, writer) = world_with("8mb");
    let readers = Vec::from_iter((0..20).map(|at| {
        let (reader, own) = (slow_client(&mut world, &[&["PING"]]), format!("own{at}"));
        let read = ["XREAD", "BLOCK", "0", "STREAMS", &own, "all", "$", "$"];
        world.send(reader, &[&read]);
        reader
    }));
    world.settle();
    let value = "x".repeat(MIB);
    world.call(writer, &["XADD", "all", "1-1", "f", &value]);
    assert!((MIB..3 * MIB).contains(&counted_bytes(&mut world)));
    open_sockets(&mut world);
    for reader in readers {
        assert!(world.replies(reader) == [format!("[[all [[1-1 [f {value}]]]]]")]);
    }
}

#[test]
fn large_reads_wait_for_room_while_small_ones_pass() {
    let (mut world, client) = world_with("3mb");
    let element = "x".repeat(100);
    let push = [vec!["RPUSH", "list"], vec![&element; 6_000]].concat();
    world.call(client, &push);
    world.call(client, &["SET", "text", &element.repeat(6_000)]);
    let kinds: [&[&[&str]]; 3] = [
        &[&["GET", "text"], &["GET", "text"]],
        &[&["LLEN", "list"], &["LRANGE", "list", "0", "-1"]],
        &[&["MULTI"], &["LLEN", "list"], &["GET", "text"], &["EXEC"]],
    ];
    let expected: Vec<Vec<Value>> = kinds.map(|it| world.pipeline(client, it)).into();
    let readers = Vec::from_iter((0..15).map(|at| {
        let reader = slow_client(&mut world, &[&["PING"]]);
        world.send(reader, kinds[at % 3]);
        reader
    }));
    world.run_ms(200);
    assert!((MIB..3 * MIB).contains(&counted_bytes(&mut world)));
    assert_eq!(world.show(client, &["LLEN", "list"]), "6000");
    assert_eq!(world.show(client, &["SET", "other", "1"]), "OK");
    world.node(1).full_sockets.clear();
    for (at, reader) in readers.into_iter().enumerate() {
        assert!(world.pipeline_rest(reader, kinds[at % 3].len()) == expected[at % 3]);
    }
    assert_eq!(counted_bytes(&mut world), 0);
}

#[test]
fn a_client_that_keeps_reads_waiting_is_disconnected() {
    let (mut world, client) = world_with("6mb");
    world.call(client, &["SET", "text", &"x".repeat(MIB)]);
    let spared = slow_client(&mut world, &[&["CLIENT", "NO-EVICT", "ON"]]);
    let small = slow_client(&mut world, &[&["PING"]]);
    let large = slow_client(&mut world, &[&["PING"]]);
    world.send(spared, &[&["GET", "text"]]);
    world.send(small, &[&["GETRANGE", "text", "0", "500000"]]);
    world.send(large, &[&["GETRANGE", "text", "0", "900000"]]);
    // Nobody needs the room yet.
    world.run_ms(10_000);
    assert!(world.node(1).closed.is_empty());
    assert_eq!(world.show(client, &["GET", "text"]).len(), MIB);
    let closed = [spared, small, large].map(|it| is_closed(&mut world, it));
    assert_eq!(closed, [false, false, true]);
    let stats = world.show(client, &["INFO", "stats"]);
    assert!(stats.contains("evicted_clients:1\r"), "{stats}");
}

#[test]
fn messages_that_overdraw_the_account_disconnect_the_largest_consumers() {
    let (mut world, publisher) = world_with("1mb");
    let reader = world.client(1);
    world.call(reader, &["SUBSCRIBE", "news"]);
    let slow = [(); 4].map(|()| slow_client(&mut world, &[&["SUBSCRIBE", "news"]]));
    let message = "x".repeat(500);
    for _ in 0..80 {
        world.pipeline(publisher, &[&["PUBLISH", "news", &message][..]; 10]);
        assert!(counted_bytes(&mut world) <= MIB);
    }
    assert_eq!(world.replies(reader).len(), 800);
    open_sockets(&mut world);
    let mut counts = slow.map(|it| (is_closed(&mut world, it), world.replies(it).len()));
    counts.sort_unstable();
    assert_eq!(counts, [(false, 800), (false, 800), (true, 0), (true, 0)]);
}

#[test]
fn the_element_of_an_evicted_worker_goes_back() {
    let (mut world, client) = world_with("1mb");
    let worker = world.client(1);
    world.send(worker, &[&["BLPOP", "jobs", "0"]]);
    world.settle();
    world.call(client, &["RPUSH", "jobs", &"x".repeat(2 * MIB)]);
    world.run_until("the eviction", |world| is_closed(world, worker));
    world.run_ms(200);
    assert!(world.replies(worker).is_empty());
    assert_eq!(world.show(client, &["LLEN", "jobs"]), "1");
}

#[test]
fn invalidations_without_room_become_one_of_the_whole_cache() {
    let (mut world, writer) = world_with("1mb");
    let caches = [(); 20].map(|()| {
        let tracking: &[&str] = &["CLIENT", "TRACKING", "ON", "BCAST"];
        slow_client(&mut world, &[&["HELLO", "3"], tracking])
    });
    world.call(writer, &["SET", &"k".repeat(100_000), "1"]);
    open_sockets(&mut world);
    for cache in caches {
        assert_eq!(world.replies(cache), ["[invalidate nil]"]);
    }
}

#[test]
fn the_writes_of_a_slow_reader_wait_before_their_replies_overdraw_the_account() {
    let (mut world, client) = world_with("3mb");
    world.call(client, &["SETRANGE", "text", "99999", "x"]);
    let slow = slow_client(&mut world, &[&["PING"]]);
    for _ in 0..50 {
        world.send(slow, &[&["GETEX", "text", "PERSIST"], &["SELECT", "0"]]);
        world.settle();
    }
    assert!(counted_bytes(&mut world) < MIB);
    open_sockets(&mut world);
    assert_eq!(world.pipeline_rest(slow, 100).len(), 100);
}

#[test]
fn clients_share_the_room_for_requests_that_are_read_ahead() {
    let (mut world, first) = world_with("8mb");
    let second = world.client(1);
    let replica = world.replica(1);
    replica.gateway.set_client_read_ahead(first.id, 3 * MIB);
    assert_eq!(
        replica
            .gateway
            .client_state(second.id)
            .read_ahead_room_bytes,
        MIB
    );
    replica.gateway.client_disconnected(first.id);
    assert_eq!(
        replica
            .gateway
            .client_state(second.id)
            .read_ahead_room_bytes,
        4 * MIB
    );
}

#[test]
fn a_write_among_many_reads_does_not_overdraw_the_account() {
    let (mut world, client) = world_with("4mb");
    world.call(client, &["SETRANGE", "text", "999", "x"]);
    for place in [0, 6_000] {
        let mut requests = vec![&["GET", "text"][..]; 6_000];
        requests.insert(place, &["INCR", "n"]);
        let slow = slow_client(&mut world, &[&["PING"]]);
        world.send(slow, &requests);
        world.settle();
        assert!(!is_closed(&mut world, slow));
        open_sockets(&mut world);
        assert_eq!(
            world.pipeline_rest(slow, requests.len()).len(),
            requests.len()
        );
    }
}

#[test]
fn the_timeout_spares_a_client_that_reads_or_has_requests_held_back() {
    let (mut world, client) = world_with("24mb");
    world.call(client, &["SETRANGE", "text", "1999999", "x"]);
    world.call(client, &["CONFIG", "SET", "timeout", "2"]);
    let clients = [(); 3].map(|()| slow_client(&mut world, &[&["PING"]]));
    let [reader, deaf, writer] = clients;
    world.send(reader, &[&["GET", "text"]]);
    world.send(deaf, &[&["GET", "text"]]);
    world.send(
        writer,
        &[&["MGET", "text", "text", "text"], &["SELECT", "0"]],
    );
    for _ in 0..5 {
        world.run_ms(1_000);
        world.replica(1).gateway.client_written(reader.id, 1_000);
    }
    assert_eq!(
        clients.map(|it| is_closed(&mut world, it)),
        [false, true, false]
    );
}

/// Adds an index with four documents of 1 MiB.
fn add_documents(world: &mut World, client: Client) {
    world.show(client, &["FT.CREATE", "i", "SCHEMA", "n", "NUMERIC"]);
    for key in ["a", "b", "c", "d"] {
        world.show(client, &["HSET", key, "body", &key.repeat(MIB)]);
    }
}

#[test]
fn cursors_leave_room_for_replies_and_lose_no_page_to_a_short_account() {
    let (mut world, client) = world_with("9mb");
    add_documents(&mut world, client);
    // A cursor would share a value that it only loads.
    let open = "FT.AGGREGATE i * LOAD 1 body APPLY @body AS body WITHCURSOR COUNT 1";
    let open = Vec::from_iter(open.split(' '));
    let page = world.show(client, &open);
    let id = page
        .rsplit(' ')
        .next()
        .expect("an id")
        .trim_end_matches(']');
    assert!(
        world
            .show(client, &open)
            .starts_with("-ERR the cursors of this node")
    );
    assert_eq!(world.show(client, &["HGET", "a", "body"]).len(), MIB);

    let slow = slow_client(&mut world, &[&["PING"]]);
    world.send(slow, &[&["FT.SEARCH", "i", "*"]]);
    world.settle();
    assert!(counted_bytes(&mut world) > 3 * MIB);
    let read = ["FT.CURSOR", "READ", "i", id];
    assert!(world.show(client, &read).contains("bbb"));
    let replies = world.pipeline(
        client,
        &[&["MULTI"], &read, &["HGET", "a", "body"], &["EXEC"]],
    );
    assert!(show(&replies[3]).contains("ccc"));
    open_sockets(&mut world);
}

#[test]
fn a_reply_counts_while_it_waits_for_searches() {
    let (mut world, client) = world_with("64mb");
    add_documents(&mut world, client);
    // The index then has a view, so each query is one job.
    world.show(client, &["FT.SEARCH", "i", "*", "NOCONTENT"]);
    let find = ["FT.SEARCH", "i", "*"];
    world.send(
        client,
        &[&["MULTI"], &["HGET", "a", "body"], &find, &find, &["EXEC"]],
    );
    for (job_count, expected) in [(0, 1), (1, 5), (usize::MAX, 0)] {
        world.node(1).search_jobs_left = job_count;
        world.settle();
        assert_eq!(counted_bytes(&mut world).div_ceil(MIB), expected);
    }
}
