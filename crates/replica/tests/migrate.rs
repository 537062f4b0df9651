//! MIGRATE deletes exactly the keys that the target has confirmed, and that have not changed since.

use gateway::{MigrateAnswer, MigrateError, MigrateRequest};

use crate::common::{Client, World};

/// Sends inline requests, with `; ` between them. Returns the replies that have arrived at rest.
fn run(world: &mut World, client: Client, requests: &str) -> String {
    let inline = requests.replace("; ", "\r\n") + "\r\n";
    world.receive(client, inline.as_bytes());
    world.run_ms(50);
    world.replies(client).join(" ")
}

/// Returns a cluster, a client of a follower, and a client of the leader.
fn cluster() -> (World, Client, Client) {
    let mut world = World::ready(3);
    let (follower, leader) = (world.follower(), world.leader());
    let clients = (world.client(follower), world.client(leader));
    (world, clients.0, clients.1)
}

/// Runs a MIGRATE up to its request for the shell.
fn begin(world: &mut World, client: Client, requests: &str) -> MigrateRequest {
    assert_eq!(run(world, client, requests), "");
    world.node(client.node).migrations.pop().expect("a request")
}

/// Answers for the shell, and returns the client's replies.
fn end(
    world: &mut World,
    client: Client,
    restored: &[bool],
    error: Option<MigrateError>,
) -> String {
    let (now, restored) = (world.now, restored.to_vec());
    let answer = MigrateAnswer { restored, error };
    let replica = world.replica(client.node);
    replica.at(now).gateway.answer_migration(client.id, answer);
    world.run_ms(50);
    world.replies(client).join(" ")
}

#[test]
fn the_target_gets_each_present_key_once_and_later_requests_wait() {
    let (mut world, client, _) = cluster();
    run(&mut world, client, "SELECT 2; SET a 1; SET b 2 PX 5000");
    let dump = world.call(client, &["DUMP", "a"]);
    let migrate = "MIGRATE h 7 \"\" 5 0 REPLACE AUTH2 u p KEYS a none b a; EXISTS a b";
    let request = begin(&mut world, client, migrate);
    assert_eq!(
        (&*request.host, request.port, request.timeout_ms),
        ("h", 7, 1_000)
    );
    assert_eq!(
        request.preparations,
        [vec!["AUTH", "u", "p"], vec!["SELECT", "5"]]
    );
    let [a, b] = &request.restores[..] else {
        panic!("{request:?}");
    };
    let payload = dump.as_bytes().expect("a payload");
    let expected: [&[u8]; 5] = [b"RESTORE", b"a", b"0", payload, b"REPLACE"];
    assert_eq!(a[..], expected);
    let ttl_ms: u64 = String::from_utf8_lossy(&b[2]).parse().expect("a number");
    assert!((4_000..=5_000).contains(&ttl_ms), "{ttl_ms}");
    assert_eq!(end(&mut world, client, &[true; 2], None), "OK 0");
}

#[test]
fn a_large_value_is_encoded_later_as_it_was_read() {
    let (mut world, client, other) = cluster();
    run(&mut world, client, "SET small 1; SETRANGE large 600000 end");
    let dump = world.call(client, &["DUMP", "large"]);
    let request = begin(
        &mut world,
        client,
        "MIGRATE h 7 \"\" 0 10 KEYS small none large",
    );
    run(&mut world, other, "SETRANGE large 0 new");
    let [None, Some(payload)] = &request.payloads[..] else {
        panic!("{:?}", request.restores);
    };
    assert!(request.restores[1][MigrateRequest::PAYLOAD_PLACE].is_empty());
    let mut pieces = Vec::new();
    let written = payload.write(&mut |piece| {
        pieces.push(piece.to_vec());
        std::ops::ControlFlow::Continue(())
    });
    assert!(written.is_continue() && pieces.len() == 3);
    assert!(Some(&pieces.concat()[..]) == dump.as_bytes());
}

#[test]
fn a_key_that_changes_meanwhile_stays() {
    let (mut world, client, other) = cluster();
    for (before, change) in [
        ("SET k 1", "SET k 2"),
        ("SET k 1", "EXPIRE k 100"),
        ("SET k 1", "DEL k; SET k 1"),
        ("SET k 1; SET j 2", "RENAME j k"),
        ("RPUSH k a b", "LPOP k"),
        (
            "XADD k 1 f v; XGROUP CREATE k g 0",
            "XREADGROUP GROUP g c STREAMS k >",
        ),
        (
            "XADD k 1 f v; XGROUP CREATE k g 0; XREADGROUP GROUP g c STREAMS k >",
            "XACK k g 1",
        ),
    ] {
        run(
            &mut world,
            other,
            &format!("FLUSHALL; SET same 1; {before}"),
        );
        begin(&mut world, client, "MIGRATE h 7 \"\" 0 10 KEYS same k");
        run(&mut world, other, change);
        let reply = end(&mut world, client, &[true; 2], None);
        let expected =
            "-ERR another command changed the key 'k' meanwhile: the current data stays here";
        assert!(reply.starts_with(expected), "{change}: {reply}");
        assert_eq!(run(&mut world, other, "EXISTS k; EXISTS same"), "1 0");
    }
}

#[test]
fn a_deletion_meanwhile_is_reported_and_an_expiry_is_not() {
    let (mut world, client, other) = cluster();
    run(&mut world, other, "SET k 1; SET short 1 PX 500");
    begin(&mut world, client, "MIGRATE h 7 short 0 10");
    world.run_ms(600);
    assert_eq!(end(&mut world, client, &[true], None), "OK");
    begin(&mut world, client, "MIGRATE h 7 k 0 10");
    run(&mut world, other, "DEL k");
    assert!(end(&mut world, client, &[true], None).starts_with("-ERR another command"));
}

#[test]
fn only_confirmed_keys_are_deleted_and_copy_deletes_none() {
    let (mut world, client, _) = cluster();
    run(&mut world, client, "HELLO 3; MSET a 1 b 2 c 3");
    begin(
        &mut world,
        client,
        "MIGRATE h 7 \"\" 0 10 COPY KEYS a b c none",
    );
    assert_eq!(end(&mut world, client, &[true; 3], None), "OK");
    begin(
        &mut world,
        client,
        "MIGRATE h 7 \"\" 0 10 KEYS a b c; MGET a b c",
    );
    let error = MigrateError::Read("timed out".into());
    let replies = end(&mut world, client, &[false, true], Some(error));
    assert!(
        replies.starts_with("-IOERR") && replies.ends_with(" [1 nil 3]"),
        "{replies}"
    );
}

#[test]
fn a_deletion_without_a_majority_is_uncertain() {
    let (mut world, client, _) = cluster();
    run(&mut world, client, "SET k 1");
    begin(&mut world, client, "MIGRATE h 7 k 0 10");
    world.isolate(client.node);
    assert_eq!(end(&mut world, client, &[true], None), "");
    let reply = crate::common::show(&world.pipeline_rest(client, 1)[0]);
    assert!(
        reply.starts_with("-UNCERTAIN the target has the key 'k'"),
        "{reply}"
    );
    let reply = world.show(client, &["MIGRATE", "h", "7", "k", "0", "10"]);
    assert!(reply.starts_with("-NOQUORUM"), "{reply}");
}

#[test]
fn a_user_needs_only_migrate_and_the_keys_also_at_the_deletion() {
    let (mut world, client, admin) = cluster();
    run(
        &mut world,
        admin,
        "MSET a 1 aa 1 b 2; ACL SETUSER mover on >p +migrate ~a*",
    );
    assert_eq!(run(&mut world, client, "AUTH mover p"), "OK");
    assert!(run(&mut world, client, "MIGRATE h 7 \"\" 0 10 KEYS a b").starts_with("-NOPERM"));
    begin(&mut world, client, "MIGRATE h 7 a 0 10");
    assert_eq!(end(&mut world, client, &[true], None), "OK");
    begin(&mut world, client, "MIGRATE h 7 aa 0 10");
    run(&mut world, admin, "ACL SETUSER mover resetkeys");
    let reply = end(&mut world, client, &[true], None);
    assert!(
        reply.contains("the deletion here failed (NOPERM"),
        "{reply}"
    );
    assert_eq!(run(&mut world, admin, "MGET a aa b"), "[nil 1 2]");
}

#[test]
fn a_monitor_sees_one_command_without_its_password_and_a_silenced_client_none() {
    let (mut world, client, _) = cluster();
    run(&mut world, client, "SET k 1");
    let monitor = world.client(client.node);
    run(&mut world, monitor, "MONITOR");
    begin(
        &mut world,
        client,
        "CLIENT REPLY SKIP; MIGRATE h 7 k 0 10 AUTH secret; EXISTS k",
    );
    assert_eq!(end(&mut world, client, &[true], None), "0");
    let seen = world.replies(monitor).join("\n");
    assert_eq!(seen.matches("MIGRATE").count(), 1, "{seen}");
    assert!(seen.contains("\"AUTH\" \"(redacted)\""), "{seen}");
}

#[test]
fn the_deletion_waits_for_the_end_of_a_pause() {
    let (mut world, client, _) = cluster();
    let admin = world.client(client.node);
    run(&mut world, client, "SET k 1");
    begin(&mut world, client, "MIGRATE h 7 k 0 10");
    run(&mut world, admin, "CLIENT PAUSE 60000 WRITE");
    assert_eq!(end(&mut world, client, &[true], None), "");
    assert_eq!(run(&mut world, admin, "EXISTS k; CLIENT UNPAUSE"), "1 OK");
    assert_eq!(world.replies(client), ["OK"]);
}

#[test]
fn transfers_are_limited_even_if_their_clients_leave() {
    let mut world = World::ready(1);
    let client = world.client(1);
    run(&mut world, client, "SET k 1");
    let mut last = client;
    for _ in 0..64 {
        last = world.client(1);
        begin(&mut world, last, "MIGRATE h 7 k 0 10");
        world.replica(1).gateway.client_disconnected(last.id);
    }
    assert!(run(&mut world, client, "MIGRATE h 7 k 0 10").starts_with("-ERR this node runs 64"));
    end(&mut world, last, &[true], None);
    begin(&mut world, client, "MIGRATE h 7 k 0 10");
}

#[test]
fn scripts_transactions_and_following_refuse_it() {
    let mut world = World::ready(1);
    let client = world.client(1);
    let replies = run(&mut world, client, "MULTI; MIGRATE h 7 k 0 10; EXEC");
    assert!(replies.contains("not allowed inside a transaction") && replies.contains("-EXECABORT"));
    let script = "return redis.call('migrate', 'h', 7, 'k', 0, 10)";
    let reply = world.show(client, &["EVAL", script, "0"]);
    assert!(reply.contains("not allowed from script"), "{reply}");
    // This world opens no connections.
    assert_eq!(run(&mut world, client, "SET k 1; REPLICAOF h 7"), "OK OK");
    assert!(run(&mut world, client, "MIGRATE h 7 k 0 10").starts_with("-READONLY"));
}
