//! Scripts and commands that take several turns. The node stays responsive, and partial effects are
//! never visible.

use crate::common::{Client, World};

/// Counts the key up to the first argument, and returns the sum. Each iteration takes one or two
/// steps.
const LONG: &str = "
    redis.call('set', KEYS[1], 'half')
    local sum = 0
    for i = 1, tonumber(ARGV[1]) do sum = sum + i % 2 end
    redis.call('set', KEYS[1], sum)
    return sum";

/// Enough steps to last several turns.
const TURNS: &str = "1000000";

fn paused(world: &mut World, node: u64) -> bool {
    world.replica(node).is_busy()
}

/// Waits until a node is within a command.
fn await_pause(world: &mut World, node: u64) {
    for _ in 0..100 {
        if paused(world, node) {
            return;
        }
        world.settle_once();
    }
    panic!("node {node} does not pause");
}

fn rest(world: &mut World, client: Client, count: usize) -> Vec<String> {
    let replies = world.pipeline_rest(client, count);
    replies.iter().map(crate::common::show).collect()
}

#[test]
fn others_wait_for_a_long_script_and_see_all_of_it_or_nothing() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let term = world.replica(leader).raft().term();
    let (caller, writer, reader) = (
        world.client(follower),
        world.client(leader),
        world.client(follower),
    );
    world.call(caller, &["SET", "k", "before"]);
    world.send(
        caller,
        &[
            &["GET", "k"],
            &["EVAL", LONG, "1", "k", TURNS],
            &["GET", "k"],
        ],
    );
    for node in [leader, follower] {
        await_pause(&mut world, node);
    }
    world.send(writer, &[&["APPEND", "k", "!"]]);
    world.send(reader, &[&["GET", "k"]]);
    let applied = world.replica(leader).raft().applied_index();
    world.settle_once();
    assert!(paused(&mut world, leader), "it takes more turns than these");
    assert_eq!(world.replica(leader).raft().applied_index(), applied);
    assert_eq!(rest(&mut world, caller, 3), ["before", "500000", "500000"]);
    let read = rest(&mut world, reader, 1).remove(0);
    assert!(["500000", "500000!"].contains(&read.as_str()), "{read}");
    assert_eq!(rest(&mut world, writer, 1), ["7"]);
    world.run_ms(100);
    let hash = world.replica(1).group().machine().state_hash();
    assert!((2..=3).all(|id| world.replica(id).group().machine().state_hash() == hash));
    assert_eq!(world.replica(leader).raft().term(), term);
}

#[test]
fn a_transaction_pauses_within_its_commands_and_is_answered_whole() {
    let mut world = World::ready(3);
    let node = world.follower();
    let client = world.client(node);
    let transaction: [&[&str]; 9] = [
        &["MULTI"],
        &["INCR", "n"],
        &["GET", "n"],
        &["EVAL", LONG, "1", "a", TURNS],
        &["INCR", "n"],
        &[
            "EVAL_RO",
            "for i = 1, 500000 do end return redis.call('get', 'a')",
            "0",
        ],
        &["GET", "n"],
        &["EXEC"],
        &["INCR", "n"],
    ];
    world.send(client, &transaction);
    await_pause(&mut world, node);
    let replies = rest(&mut world, client, transaction.len());
    assert_eq!(replies[7..], ["[1 1 500000 2 500000 2]", "3"]);
    // The same without a write, at a confirmed point of the log.
    let reads: [&[&str]; 5] = [
        &["MULTI"],
        &["GET", "n"],
        &[
            "EVAL_RO",
            "for i = 1, 500000 do end return redis.call('get', 'n')",
            "0",
        ],
        &["GET", "n"],
        &["EXEC"],
    ];
    world.send(client, &reads);
    let writer = world.client(node);
    await_pause(&mut world, node);
    world.send(writer, &[&["INCR", "n"]]);
    let replies = rest(&mut world, client, reads.len());
    assert_eq!(replies[4], "[3 3 3]");
    assert_eq!(rest(&mut world, writer, 1), ["4"]);
}

#[test]
fn a_client_that_leaves_changes_nothing() {
    let mut world = World::ready(1);
    let client = world.client(1);
    let other = world.client(1);
    let script = &["EVAL", LONG, "1", "k", TURNS][..];
    world.send(
        client,
        &[
            &["MULTI"],
            &["INCR", "n"],
            script,
            &["INCR", "n"],
            &["EXEC"],
        ],
    );
    await_pause(&mut world, 1);
    world.replica(1).gateway.client_disconnected(client.id);
    world.send(other, &[&["MGET", "k", "n"]]);
    assert_eq!(rest(&mut world, other, 1), ["[500000 2]"]);
}

#[test]
fn a_node_that_dies_within_a_script_runs_it_again() {
    let mut world = World::ready(3);
    let node = world.follower();
    let leader = world.leader();
    let client = world.client(leader);
    world.send(client, &[&["EVAL", LONG, "1", "k", TURNS]]);
    await_pause(&mut world, node);
    world.crash(node);
    world.start(node);
    assert_eq!(rest(&mut world, client, 1), ["500000"]);
    world.await_ready();
    let hash = world.replica(leader).group().machine().state_hash();
    assert_eq!(world.replica(node).group().machine().state_hash(), hash);
}

#[test]
fn a_snapshot_waits_for_the_end_of_a_script() {
    let mut world = World::ready(1);
    let client = world.client(1);
    world.send(client, &[&["EVAL", LONG, "1", "k", TURNS]]);
    await_pause(&mut world, 1);
    let (now, taken) = (world.now, world.node(1).snapshots_taken);
    world.replica(1).at(now).group_mut().request_snapshot();
    while paused(&mut world, 1) {
        assert_eq!(world.node(1).snapshots_taken, taken);
        world.settle_once();
    }
    assert_eq!(rest(&mut world, client, 1), ["500000"]);
    assert_eq!(world.node(1).snapshots_taken, taken + 1);
    let stored = world.node(1).stored.clone().expect("a snapshot");
    stored.load();
}

#[test]
fn a_snapshot_of_another_node_ends_a_script_that_is_paused() {
    let mut world = World::ready(3);
    let (leader, node) = (world.leader(), world.follower());
    let client = world.client(node);
    let script = &["EVAL", LONG, "1", "k", TURNS][..];
    world.send(
        client,
        &[
            &["MULTI"],
            &["INCR", "n"],
            script,
            &["INCR", "n"],
            &["EXEC"],
        ],
    );
    await_pause(&mut world, node);
    world.isolate(node);
    world.frozen.insert(node);
    world.run_until("the leader has done it", |world| !paused(world, leader));
    let other = world.client(leader);
    world.call(other, &["INCR", "n"]);
    let now = world.now;
    world.replica(leader).at(now).group_mut().request_snapshot();
    world.run_until("a snapshot", |world| world.node(leader).stored.is_some());
    let stored = world.node(leader).stored.clone().expect("a snapshot");
    world.install(node, stored);
    assert!(!paused(&mut world, node));
    let metrics = world.replica(node).metrics();
    assert_eq!(
        metrics.entries_applied + metrics.entries_by_snapshot,
        metrics.applied_index
    );
    world.frozen.clear();
    world.heal();
    let replies = rest(&mut world, client, 5);
    let lost =
        "-UNCERTAIN this node caught up by a snapshot that includes the command, its reply is lost";
    assert_eq!(replies[4], format!("[1 {lost} {lost}]"));
    assert_eq!(world.show(client, &["GET", "n"]), "3");
}

#[test]
fn the_limit_of_steps_stands_in_the_log() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let (here, there) = (world.client(leader), world.client(follower));
    let set = ["CONFIG", "SET", "Script-Steps-Max", "150000"];
    assert_eq!(world.show(here, &set), "OK");
    world.run_ms(100);
    let get = ["CONFIG", "GET", "script-*"];
    assert_eq!(world.show(there, &get), "[script-steps-max 150000]");
    let script = ["EVAL", LONG, "1", "k", TURNS];
    let stopped = world.show(there, &script);
    let reason = "took more than 150000 steps (script-steps-max) and was stopped: nothing that it did took effect";
    assert!(stopped.contains(reason), "{stopped}");
    assert_eq!(world.show(there, &["EXISTS", "k"]), "0");
    for (request, reply) in [
        (
            &["CONFIG", "SET", "script-steps-max", "7"][..],
            "argument must be between 1000 and 9223372036854775807 inclusive",
        ),
        (
            &[
                "CONFIG",
                "SET",
                "script-steps-max",
                "5000",
                "script-steps-max",
                "5000",
            ],
            "duplicate parameter",
        ),
    ] {
        let expected = format!(
            "-ERR CONFIG SET failed (possibly related to argument 'script-steps-max') - {reply}"
        );
        assert_eq!(world.show(here, request), expected);
    }
    // The setting survives a restart of all nodes.
    for id in 1..=3 {
        world.crash(id);
    }
    for id in 1..=3 {
        world.start(id);
    }
    world.await_ready();
    let client = world.client(1);
    assert_eq!(world.show(client, &get), "[script-steps-max 150000]");
}

const BUSY: &str =
    "-BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";

/// Steps that take longer than the threshold of these tests, since a node takes a turn in 10 ms.
const LATE: &str = "10000000";

#[test]
fn others_are_told_when_a_script_takes_too_long() {
    let mut world = World::ready(3);
    let (leader, node) = (world.leader(), world.follower());
    let (caller, other) = (world.client(node), world.client(node));
    let (reader, writer) = (world.client(node), world.client(node));
    assert_eq!(world.show(other, &["SCRIPT", "KILL"]), NOT_BUSY);
    let set = ["CONFIG", "SET", "lua-time-limit", "100"];
    assert_eq!(world.show(other, &set), "OK");
    world.call(other, &["MULTI"]);
    world.call(other, &["INCR", "n"]);
    world.send(caller, &[&["EVAL", LONG, "1", "k", LATE]]);
    await_pause(&mut world, node);
    world.send(reader, &[&["GET", "k"]]);
    world.send(writer, &[&["APPEND", "k", "!"]]);
    world.run_ms(50);
    assert_eq!(world.replies(reader), [""; 0], "it waits at first");
    world.run_ms(100);
    assert_eq!(world.replies(reader), [BUSY]);
    for request in [&["PING"][..], &["GET", "k"], &["SET", "k", "v"], &["INFO"]] {
        assert_eq!(world.show(reader, request), BUSY);
    }
    let aborted = "-EXECABORT Transaction discarded because of: BUSY Redis is busy running a script. \
                   You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";
    assert_eq!(world.show(other, &["EXEC"]), aborted);
    assert_eq!(world.show(other, &["MULTI"]), "OK");
    assert_eq!(world.show(other, &["DISCARD"]), "OK");
    let killed = world.show(other, &["SCRIPT", "KILL"]);
    assert!(killed.starts_with("-UNKILLABLE Sorry the script already executed write commands"));
    // Each node has its own threshold.
    let there = world.client(leader);
    world.send(there, &[&["PING"]]);
    world.settle();
    assert_eq!(world.replies(there), ["PONG"]);
    assert_eq!(rest(&mut world, caller, 1), ["5000000"]);
    assert_eq!(rest(&mut world, writer, 1), ["8"]);
    assert_eq!(world.show(other, &["GET", "n"]), "nil");
}

const NOT_BUSY: &str = "-NOTBUSY No scripts in execution right now.";

#[test]
fn a_script_that_only_reads_can_be_killed_at_its_node() {
    let mut world = World::ready(3);
    let node = world.follower();
    let (caller, other) = (world.client(node), world.client(node));
    let endless = "local i = 0\nwhile true do\ni = i + 1\nend";
    world.send(caller, &[&["EVAL_RO", endless, "0"], &["INCR", "n"]]);
    await_pause(&mut world, node);
    assert_eq!(world.show(other, &["FUNCTION", "KILL"]), BUSY);
    assert_eq!(world.show(other, &["SCRIPT", "KILL"]), "OK");
    let replies = rest(&mut world, caller, 2);
    let killed = "-ERR Script killed by user with SCRIPT KILL... script: ";
    assert!(replies[0].starts_with(killed), "{replies:?}");
    assert!(replies[0].contains(", on @user_script:"), "{replies:?}");
    assert_eq!(replies[1], "1");
    assert_eq!(world.show(other, &["SCRIPT", "KILL"]), NOT_BUSY);
    // A read-only script is abandoned when its client disconnects.
    world.send(caller, &[&["EVAL_RO", endless, "0"]]);
    await_pause(&mut world, node);
    world.replica(node).gateway.client_disconnected(caller.id);
    world.run_ms(20);
    assert!(!paused(&mut world, node));
    assert_eq!(world.show(other, &["EVAL_RO", "return 1", "0"]), "1");
}

/// Loops for its first argument, and writes only then.
const LATE_WRITER: &str = "for i = 1, tonumber(ARGV[1]) do end return redis.call('incr', 'n')";

/// Checks the counter of [`LATE_WRITER`] on every node, also after they have replayed their logs.
fn assert_count_everywhere(world: &mut World, expected: &str) {
    for restarts in [false, true] {
        if restarts {
            (1..=3).for_each(|id| world.crash(id));
            (1..=3).for_each(|id| world.start(id));
        }
        world.await_ready();
        for id in 1..=3 {
            let client = world.client(id);
            assert_eq!(world.show(client, &["GET", "n"]), expected, "node {id}");
        }
    }
}

#[test]
fn a_script_that_has_not_written_is_killed_on_every_node() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    for (calling, killing) in [(leader, follower), (follower, leader)] {
        let (caller, killer) = (world.client(calling), world.client(killing));
        world.send(
            caller,
            &[&["EVAL", LATE_WRITER, "0", "1e8"], &["INCRBY", "n", "10"]],
        );
        await_pause(&mut world, killing);
        assert_eq!(world.show(killer, &["FUNCTION", "KILL"]), BUSY);
        assert_eq!(world.show(killer, &["SCRIPT", "KILL"]), "OK");
        let replies = rest(&mut world, caller, 2);
        assert!(
            replies[0].starts_with("-ERR Script killed by user"),
            "{replies:?}"
        );
        world.run_ms(100);
    }
    assert_count_everywhere(&mut world, "20");
}

#[test]
fn a_kill_that_races_with_the_first_write_has_one_outcome() {
    let mut outcomes = Vec::new();
    for delay in 0..14 {
        let mut world = World::ready(3);
        let (leader, follower) = (world.leader(), world.follower());
        let (caller, killer) = (world.client(leader), world.client(follower));
        world.send(caller, &[&["EVAL", LATE_WRITER, "0", "500000"]]);
        await_pause(&mut world, follower);
        for _ in 0..delay {
            world.settle_once();
        }
        let is_killed = world.show(killer, &["SCRIPT", "KILL"]) == "OK";
        assert_eq!(
            rest(&mut world, caller, 1) != ["1"],
            is_killed,
            "delay {delay}"
        );
        assert_count_everywhere(&mut world, if is_killed { "nil" } else { "1" });
        outcomes.push(is_killed);
    }
    outcomes.dedup();
    assert_eq!(outcomes, [true, false]);
}

#[test]
fn a_new_leader_lets_a_waiting_script_write() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let caller = world.client(follower);
    world.send(caller, &[&["EVAL", LATE_WRITER, "0", "500000"]]);
    await_pause(&mut world, follower);
    world.crash(leader);
    assert_eq!(rest(&mut world, caller, 1), ["1"]);
    world.start(leader);
    assert_count_everywhere(&mut world, "1");
}

#[test]
fn a_kill_without_a_majority_is_uncertain() {
    let mut world = World::ready(3);
    let (leader, follower) = (world.leader(), world.follower());
    let (caller, killer) = (world.client(leader), world.client(follower));
    world.send(caller, &[&["EVAL", LATE_WRITER, "0", "500000"]]);
    await_pause(&mut world, follower);
    world.isolate(follower);
    let reply = world.show(killer, &["SCRIPT", "KILL"]);
    assert!(reply.starts_with("-UNCERTAIN"), "{reply}");
    assert!(
        !world.replica(follower).has_work(),
        "it waits without spinning"
    );
    world.heal();
    assert_count_everywhere(&mut world, "1");
}

#[test]
fn a_slow_script_leaves_nodes_available_unless_it_waits_for_a_majority() {
    let mut world = World::ready_with(3, |config| {
        (config.request_timeout_ms, config.election_timeout_ms) = (1_000, 100);
        config.heartbeat_ms = 20;
    });
    let (leader, follower) = (world.leader(), world.follower());
    let caller = world.client(leader);
    crate::dismissal::turn_on(&mut world);
    world.run_ms(500);
    world.send(caller, &[&["EVAL", LONG, "1", "k", "30000000"]]);
    let mut was_unready = false;
    world.run_until("the script ends", |world| {
        was_unready |= !world.replica(leader).metrics().ready;
        assert!((1..=3).all(|id| world.replica(id).group().is_available()));
        world.reply(caller).is_some()
    });
    world.run_ms(3_000);
    assert!(was_unready && world.node(leader).closed.is_empty());

    world.send(caller, &[&["EVAL", LATE_WRITER, "0", "500000"]]);
    await_pause(&mut world, follower);
    world.isolate(follower);
    world.run_ms(2_000);
    assert!(paused(&mut world, follower) && !world.replica(follower).group().is_available());
}

#[test]
fn a_restart_does_not_run_a_stopped_script_again() {
    let mut world = World::ready_with(1, |config| config.snapshot_steps_min = 5_000_000);
    let client = world.client(1);
    world.call(client, &["CONFIG", "SET", "script-steps-max", "6000000"]);
    let reply = world.show(
        client,
        &["EVAL", "redis.call('incr', 'n') while true do end", "0"],
    );
    assert!(reply.contains("was stopped"), "{reply}");
    world.run_until("a snapshot", |world| world.node(1).stored.is_some());
    world.crash(1);
    world.start(1);
    world.run_until("it serves", |world| {
        assert!(!paused(world, 1));
        world.replica(1).is_ready()
    });
}

#[test]
fn endless_scripts_do_not_queue_in_the_log() {
    let mut world = World::ready(3);
    let (leader, node) = (world.leader(), world.follower());
    let first = world.client(leader);
    assert_eq!(
        world.show(first, &["CONFIG", "SET", "script-steps-max", "6000000"]),
        "OK"
    );
    let endless = &["EVAL", "while true do end", "0"][..];
    world.send(first, &[endless]);
    world.run_ms(100);
    let last = world.replica(leader).raft().last_index();
    let others: Vec<Client> = (0..20).map(|_| world.client(node)).collect();
    for &client in &others {
        world.send(client, &[endless, &["INCR", "n"]]);
    }
    world.run_ms(50);
    assert_eq!(world.replica(leader).raft().last_index(), last);
    for &client in &others {
        world.replica(node).gateway.client_disconnected(client.id);
    }
    let writer = world.client(node);
    world.send(writer, &[&["SET", "k", "v"]]);
    assert!(rest(&mut world, first, 1)[0].contains("took more than 6000000 steps"));
    // Held commands resume at once.
    world.settle();
    assert_eq!(world.replies(writer), ["OK"]);
}

/// Returns the words of `head`, followed by enough numbers for several turns.
fn with_numbers(head: &str) -> Vec<String> {
    let numbers = (0..30_000).map(|number| number.to_string());
    head.split(' ').map(str::to_owned).chain(numbers).collect()
}

fn words(request: &[String]) -> Vec<&str> {
    request.iter().map(String::as_str).collect()
}

#[test]
fn a_long_native_write_pauses_and_is_seen_whole() {
    let mut world = World::ready(3);
    let node = world.follower();
    let (writer, reader) = (world.client(node), world.client(node));
    world.send(writer, &[&words(&with_numbers("MSETNX"))]);
    await_pause(&mut world, node);
    world.send(reader, &[&["PING"], &["DBSIZE"]]);
    world.settle_once();
    assert!(paused(&mut world, node));
    assert_eq!(world.replies(reader), ["PONG"]);
    assert_eq!(rest(&mut world, reader, 1), ["15000"]);
    assert_eq!(rest(&mut world, writer, 1), ["1"]);
}

#[test]
fn a_transaction_of_many_short_commands_pauses_on_every_node() {
    let mut world = World::ready_for_large_entries(3);
    let (leader, node) = (world.leader(), world.follower());
    let (writer, reader) = (world.client(node), world.client(leader));
    world.call(writer, &["MULTI"]);
    world.pipeline(writer, &vec![&["INCR", "n"][..]; 40_000]);
    world.send(writer, &[&["EXEC"]]);
    await_pause(&mut world, leader);
    world.send(reader, &[&["GET", "n"]]);
    await_pause(&mut world, node);
    let counts: Vec<String> = (1..=40_000).map(|count| count.to_string()).collect();
    assert_eq!(
        rest(&mut world, writer, 1),
        [format!("[{}]", counts.join(" "))]
    );
    assert_eq!(rest(&mut world, reader, 1), ["40000"]);
}

#[test]
fn a_long_reply_arrives_whole_or_not_at_all() {
    let mut world = World::ready(3);
    let (leader, node) = (world.leader(), world.follower());
    let client = world.client(node);
    let push = with_numbers("RPUSH l");
    world.call(client, &words(&push));
    let all = format!("[{}]", push[2..].join(" "));
    let range = &["LRANGE", "l", "0", "-1"][..];
    world.send(client, &[&["LLEN", "l"], range, range]);
    assert_eq!(
        rest(&mut world, client, 3),
        ["30000", all.as_str(), all.as_str()]
    );

    let leaving = world.client(node);
    world.send(leaving, &[range]);
    await_pause(&mut world, node);
    world.replica(node).gateway.client_disconnected(leaving.id);
    assert_eq!(world.show(client, &["LRANGE", "l", "0", "1"]), "[0 1]");

    world.send(client, &[&["MULTI"], &["LLEN", "l"], range, &["EXEC"]]);
    await_pause(&mut world, node);
    world.isolate(node);
    world.frozen.insert(node);
    let other = world.client(leader);
    world.call(other, &["DEL", "l"]);
    world.call(other, &["SAVE"]);
    let stored = world.node(leader).stored.clone().expect("a snapshot");
    world.install(node, stored);
    world.frozen.clear();
    let replies = rest(&mut world, client, 4);
    assert!(replies[3].starts_with("[30000 -"), "{}", replies[3]);
}

#[test]
fn a_series_of_long_entries_does_not_starve_snapshots() {
    let mut world = World::ready(1);
    let client = world.client(1);
    for _ in 0..2 {
        world.send(client, &[&["EVAL", LONG, "1", "k", TURNS]]);
        world.settle_once();
    }
    await_pause(&mut world, 1);
    let (now, taken) = (world.now, world.node(1).snapshots_taken);
    world.replica(1).at(now).group_mut().request_snapshot();
    while paused(&mut world, 1) {
        world.settle_once();
    }
    assert_eq!(world.replies(client), ["500000"]);
    assert_eq!(world.node(1).snapshots_taken, taken + 1);
    assert_eq!(rest(&mut world, client, 1), ["500000"]);
}

/// Stores the key `k`, and starts an MSET of other keys at node 1 that takes fifteen turns.
fn begin_long_write(world: &mut World) -> Client {
    let writer = world.client(1);
    world.call(writer, &["SET", "k", "old"]);
    let mut request = vec!["MSET", "first", "1"];
    request.extend(["x", ""].repeat(28_000));
    request.extend(["last", "2"]);
    world.send(writer, &[&request]);
    await_pause(world, 1);
    writer
}

/// Sends each request from a new client, and runs enough turns for a commit or a read index.
fn send_in_pause<const N: usize>(world: &mut World, requests: [(u64, &str); N]) -> [Client; N] {
    let clients = requests.map(|(node, request)| {
        let client = world.client(node);
        world.receive(client, format!("{request}\r\n").as_bytes());
        client
    });
    (0..5).for_each(|_| world.settle_once());
    assert!(clients.iter().all(|client| paused(world, client.node)));
    clients
}

#[test]
fn reads_of_other_keys_are_answered_during_a_long_write() {
    let mut world = World::ready(3);
    let writer = begin_long_write(&mut world);
    send_in_pause(&mut world, [(2, "SET later new")]);
    let [first, own, changed, second, later, third] = send_in_pause(
        &mut world,
        [
            (1, "GET first"),
            (1, "MGET k absent"),
            (2, "MGET k last"),
            (2, "GET k"),
            (3, "GET later"),
            (3, "GET k"),
        ],
    );
    for (client, reply) in [(own, "[old nil]"), (second, "old"), (third, "old")] {
        assert_eq!(world.replies(client), [reply]);
    }
    let waiting = [
        (first, "1"),
        (changed, "[old 2]"),
        (later, "new"),
        (writer, "OK"),
    ];
    assert!(
        waiting
            .iter()
            .all(|(client, _)| world.replies(*client).is_empty())
    );
    for (client, reply) in waiting {
        assert_eq!(rest(&mut world, client, 1), [reply]);
    }
}

#[test]
fn a_read_waits_for_entries_that_reach_its_key_without_naming_it() {
    for (before, behind, expected) in [
        ("PING", "FLUSHALL", "nil"),
        ("PING", "EVAL \"redis.call('set','k','new')\" 0", "new"),
        ("PING", "ACL SETUSER default resetkeys", "-NOPERM"),
        ("BLMOVE source k LEFT LEFT 0", "RPUSH source x", "old"),
        (
            "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-random",
            "PING",
            "old",
        ),
    ] {
        let mut world = World::ready(1);
        let (other, admin) = (world.client(1), world.client(1));
        world.receive(other, format!("{before}\r\n").as_bytes());
        // A transaction lets ACL SETUSER into the log without waiting for the paused entry.
        world.receive(admin, format!("MULTI\r\n{behind}\r\n").as_bytes());
        assert_eq!(rest(&mut world, admin, 2), ["OK", "QUEUED"]);
        begin_long_write(&mut world);
        world.send(admin, &[&["EXEC"]]);
        send_in_pause(&mut world, []);
        let [reader] = send_in_pause(&mut world, [(1, "GET k")]);
        assert!(world.replies(reader).is_empty(), "{before}; {behind}");
        let reply = rest(&mut world, reader, 1).remove(0);
        assert!(reply.starts_with(expected), "{behind}: {reply}");
    }
}

#[test]
fn an_early_read_that_is_long_or_finds_an_expired_key_waits() {
    let mut world = World::ready(1);
    let client = world.client(1);
    let push = with_numbers("RPUSH l");
    world.call(client, &words(&push));
    world.call(client, &["SET", "brief", "v", "PX", "500"]);
    let writer = begin_long_write(&mut world);
    world.now.mono_us += 600_000;
    world.now.wall_ms += 600;
    let [long, expired] = send_in_pause(
        &mut world,
        [
            (1, "LRANGE l 0 1\r\nLRANGE l 0 -1\r\nGET k"),
            (1, "GET brief"),
        ],
    );
    assert_eq!(world.replies(long), ["[0 1]"]);
    assert!(world.replies(expired).is_empty());
    let all = format!("[{}]", push[2..].join(" "));
    assert_eq!(rest(&mut world, long, 2), [all.as_str(), "old"]);
    assert_eq!(rest(&mut world, expired, 1), ["nil"]);
    assert_eq!(rest(&mut world, writer, 1), ["OK"]);
}

#[test]
fn reads_are_answered_during_a_long_transaction_and_a_long_read() {
    let mut world = World::ready_for_large_entries(1);
    let client = world.client(1);
    world.call(client, &["MULTI"]);
    world.pipeline(client, &vec![&["INCR", "n"][..]; 40_000]);
    world.send(client, &[&["EXEC"]]);
    await_pause(&mut world, 1);
    let [same, other] = send_in_pause(&mut world, [(1, "GET n"), (1, "EXISTS k")]);
    assert_eq!(world.replies(other), ["0"]);
    assert_eq!(rest(&mut world, same, 1), ["40000"]);

    let mut request = vec!["n"; 50_001];
    request[0] = "EXISTS";
    world.send(same, &[&request]);
    await_pause(&mut world, 1);
    let [other] = send_in_pause(&mut world, [(1, "EXISTS n")]);
    assert_eq!(world.replies(other), ["1"]);
    assert_eq!(rest(&mut world, same, 1), ["50000"]);
}
