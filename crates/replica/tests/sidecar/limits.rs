//! The places where the promise ends, and the bounds on memory.

use raft::Random;

use super::{Bed, FAULTS, Fault, encode, options};
use crate::common::World;
use crate::shards::Shards;

/// Sends requests, and lets the fault strike when they have run and no reply has arrived.
pub fn lose_replies(bed: &mut Bed, app: sidecar::Socket, requests: &str, fault: Fault) {
    bed.send(app, requests);
    (0..2).for_each(|_| _ = bed.step());
    bed.world().settle();
    bed.strike(fault);
}

/// Returns a client that has a session.
pub fn writer(bed: &mut Bed) -> sidecar::Socket {
    let app = bed.connect();
    assert_eq!(bed.ask(app, "DEL nothing"), "0");
    app
}

pub fn codes(replies: &str) -> Vec<&str> {
    let words = replies.split_whitespace();
    words
        .filter(|it| it.starts_with('-') && it.len() > 2)
        .collect()
}

#[test]
fn without_a_majority_requests_get_errors_after_four_seconds() {
    let bed = &mut Bed::new();
    let [app, idle] = [writer(bed), writer(bed)];
    let leader = bed.world().leader();
    (1..=3)
        .filter(|it| *it != leader)
        .for_each(|it| bed.world().crash(it));
    let began_us = bed.now_us();
    let replies = bed.ask(app, "INCR n; GET n");
    assert_eq!(codes(&replies), ["-UNCERTAIN", "-NOQUORUM"], "{replies}");
    let waited_ms = (bed.now_us() - began_us) / 1_000;
    assert!((4_000..4_500).contains(&waited_ms), "{waited_ms}");
    assert!(bed.is_closed(app) && !bed.status().is_ready);

    (1..=3)
        .filter(|it| *it != leader)
        .for_each(|it| bed.world().start(it));
    assert!(["1", "2"].contains(&&*bed.ask(idle, "INCR n")));
}

#[test]
fn a_reply_that_no_node_has_is_uncertain_and_its_write_runs_once() {
    let bed = &mut Bed::new();
    let app = writer(bed);
    assert_eq!(bed.ask(app, "INCRBY n 3"), "3");
    lose_replies(bed, app, "INCR n", Fault::Cut);
    for id in 1..=3 {
        let client = bed.world().client(id);
        assert_eq!(bed.world().show(client, &["SAVE"]), "OK");
    }
    (1..=3).for_each(|id| bed.world().crash(id));
    (1..=3).for_each(|id| bed.world().start(id));
    assert_eq!(codes(&bed.take(app, 1)), ["-UNCERTAIN"]);
    assert_eq!(bed.ask(app, "INCR n"), "5");
    assert_eq!(bed.counts().sessions_opened, 1, "the snapshots have it");
}

#[test]
fn a_transaction_with_commands_on_its_connection_outlasts_its_node() {
    for fault in [Fault::Cut, Fault::HalfOpen, Fault::Kill] {
        let bed = &mut Bed::new();
        let app = writer(bed);
        let queue = "MULTI; PING; INCR n; SELECT 2; ECHO e; UNWATCH; INCRBY n 5; GET n";
        bed.ask(app, &format!("WATCH k; {queue}"));
        lose_replies(bed, app, "EXEC", fault);
        assert_eq!(bed.take(app, 1), "[PONG 1 OK e OK 5 5]", "{fault:?}");
        assert_eq!(bed.counts().requests_repeated, 1, "{fault:?}");
        assert_eq!(bed.ask(app, "INCR n; SELECT 0; GET n"), "6; OK; 1");
        bed.recover();
        bed.await_choice();

        bed.ask(app, &format!("WATCH k; {queue}"));
        bed.direct("SET k changed");
        lose_replies(bed, app, "EXEC", fault);
        assert_eq!(bed.take(app, 1), "nil", "{fault:?}");
        assert_eq!(bed.ask(app, "GET n"), "1");
    }
}

#[test]
fn a_restart_of_all_nodes_makes_the_replies_again_from_the_log() {
    let bed = &mut Bed::new();
    let [app, subscriber] = [writer(bed), bed.connect()];
    bed.ask(subscriber, "SUBSCRIBE c");
    lose_replies(bed, app, "GET n; INCR n; PUBLISH c m", Fault::Cut);
    (1..=3).for_each(|id| bed.world().crash(id));
    (1..=3).for_each(|id| bed.world().start(id));
    assert!(bed.take(app, 3).starts_with("nil; 1; "));
    assert_eq!(bed.take(subscriber, 1), "[message c m]");
}

#[test]
fn a_session_lives_as_long_as_it_is_used() {
    let bed = &mut Bed::around(World::ready(1));
    let [app, vanished] = [writer(bed), writer(bed)];
    bed.leave(vanished);
    assert_eq!(bed.figure(1, "sessions"), 2);
    assert!(bed.figure(1, "session_reply_bytes") > 0);
    bed.rest_ms(kv::SESSION_LIFE_MS + 2_000);
    assert_eq!(bed.figure(1, "sessions"), 1);
    lose_replies(bed, app, "INCR n", Fault::Cut);
    assert_eq!(bed.take(app, 1), "1");

    bed.restart_sidecar(options());
    bed.world().run_ms(kv::SESSION_LIFE_MS + 2_000);
    for name in ["sessions", "session_reply_bytes", "session_message_bytes"] {
        assert_eq!(bed.figure(1, name), 0, "{name}");
    }
}

#[test]
fn short_connections_share_one_session_and_renew_it() {
    let bed = &mut Bed::around(World::ready(1));
    bed.direct("ACL SETUSER u on >secret allkeys +@all");
    for count in 1..=8 {
        let app = bed.connect();
        let replies = bed.ask(app, "AUTH u secret; INCR n; RESET; AUTH u secret; INCR m");
        assert_eq!(replies, format!("OK; {count}; RESET; OK; {count}"));
        bed.leave(app);
        bed.rest_ms(20_000);
    }
    let counts = bed.counts();
    assert_eq!((counts.sessions_opened, counts.sessions_resumed), (1, 0));
}

#[test]
fn an_expired_session_is_replaced_unless_a_write_is_in_doubt() {
    let bed = &mut Bed::around(World::ready(1));
    let [doubtful, watcher, linked] = [(); 3].map(|()| writer(bed));
    bed.ask(watcher, "WATCH k");
    lose_replies(bed, doubtful, "INCR n", Fault::Cut);
    // The sidecar stands still, and its next link is there only when the sessions have ended.
    bed.world().run_ms(kv::SESSION_LIFE_MS + 2_000);
    assert_eq!(codes(&bed.take(doubtful, 1)), ["-UNCERTAIN"]);
    assert_eq!(
        bed.ask(watcher, "MULTI; INCR n; EXEC; EXEC"),
        "OK; QUEUED; nil; -ERR EXEC without MULTI"
    );
    assert_eq!(bed.ask(linked, "INCR n"), "2");
}

#[test]
fn an_exec_that_waits_announces_its_number_once() {
    let bed = &mut Bed::around(World::ready(1));
    let app = writer(bed);
    bed.ask(app, "WATCH k");
    bed.shell.cut(bed.now_us(), false);
    bed.world().run_ms(kv::SESSION_LIFE_MS + 2_000);
    assert_eq!(bed.ask(app, "INCR m"), "1");
    // The watch is lost, so the EXEC waits for the earlier replies.
    bed.shell.request_bytes_left = Some(usize::MAX);
    assert_eq!(bed.ask(app, "MULTI; INCR n; EXEC"), "OK; QUEUED; nil");
    let expected = encode("@number 2 1 2; MULTI; INCR n; @number 4 3 1; DISCARD").len();
    assert_eq!(bed.shell.request_bytes_left, Some(usize::MAX - expected));
}

#[test]
fn a_node_that_starts_from_a_snapshot_has_the_messages_of_the_next_entry() {
    let bed = &mut Bed::around(World::ready(1));
    let subscriber = bed.connect();
    bed.ask(subscriber, "SUBSCRIBE c");
    bed.direct("PUBLISH c first");
    assert_eq!(bed.take(subscriber, 1), "[message c first]");
    bed.run_ms(2_000);
    assert_eq!(bed.direct("SAVE"), "OK");
    bed.world().crash(1);
    bed.world().start(1);
    bed.run_ms(1_000);
    bed.direct("PUBLISH c second");
    assert_eq!(bed.take(subscriber, 1), "[message c second]");
}

#[test]
fn an_exec_says_why_the_next_node_has_refused_its_queued_command() {
    let bed = &mut Bed::new();
    let app = writer(bed);
    assert_eq!(bed.ask(app, "MULTI; SET k 1"), "OK; QUEUED");
    bed.direct("CONFIG SET maxmemory 1");
    bed.strike(Fault::Cut);
    let reply = bed.ask(app, "EXEC");
    let expected = "-EXECABORT Transaction discarded because of: OOM ";
    assert!(reply.starts_with(expected), "{reply}");
    assert_eq!(bed.ask(app, "MULTI; GET k; EXEC"), "OK; QUEUED; [nil]");

    // A transaction that has run keeps its replies, although the next node has no room for it.
    for (answered, lost, expected) in [
        ("MULTI; INCR k", "EXEC", "[1]"),
        ("PING", "MULTI; INCR k; EXEC", "OK; QUEUED; [2]"),
    ] {
        bed.direct("CONFIG SET maxmemory 0");
        bed.ask(app, answered);
        lose_replies(bed, app, lost, Fault::Cut);
        let client = bed.world().client(1);
        bed.world()
            .call(client, &["CONFIG", "SET", "maxmemory", "1"]);
        assert_eq!(bed.take(app, lost.split(';').count()), expected);
    }
}

#[test]
fn a_user_at_its_limit_goes_on_without_sessions() {
    let bed = &mut Bed::around(World::ready(1));
    bed.direct("ACL SETUSER u on >secret allkeys +@all");
    let world = bed.world();
    let clients = Vec::from_iter((0..512).map(|_| world.client(1)));
    let requests = encode(&["@open 1"; kv::SESSIONS_PER_USER_MAX / 512].join(";"));
    clients.iter().for_each(|it| world.receive(*it, &requests));
    world.settle();
    let [app, other] = [bed.connect(), bed.connect()];
    assert_eq!(bed.ask(app, "INCR n"), "1");
    assert_eq!(bed.ask(other, "AUTH u secret; INCR n"), "OK; 2");
    let counts = bed.counts();
    assert_eq!(
        (counts.writes_without_session, counts.sessions_opened),
        (1, 1)
    );
    assert_eq!(
        bed.figure(1, "sessions"),
        kv::SESSIONS_PER_USER_MAX as u64 + 1
    );
}

#[test]
fn a_full_store_or_disk_still_serves_reads_and_deletions() {
    let bed = &mut Bed::new();
    bed.direct("MSET a 1 b 2 c 3; CONFIG SET maxmemory 1");
    let app = bed.connect();
    let replies = bed.ask(app, "SET d 4; GET a; DEL a");
    assert!(
        replies.starts_with("-OOM") && replies.ends_with("; 1; 1"),
        "{replies}"
    );
    bed.direct("CONFIG SET maxmemory 0");
    for id in 1..=3 {
        let now = bed.world().now;
        bed.world()
            .replica(id)
            .at(now)
            .group_mut()
            .set_disk_full(true);
    }
    bed.run_ms(200);
    let plain = bed.direct("SET d 4; GET b");
    assert!(
        plain.starts_with("-DISKFULL") && plain.ends_with("; 2"),
        "{plain}"
    );
    for app in [app, bed.connect()] {
        assert_eq!(bed.ask(app, "SET d 4; GET b"), plain);
    }

    // A refused client has the whole promise as soon as there is room.
    let late = bed.connect();
    assert_eq!(bed.ask(late, "SET d 4; GET b"), plain);
    for id in 1..=3 {
        let now = bed.world().now;
        bed.world()
            .replica(id)
            .at(now)
            .group_mut()
            .set_disk_full(false);
    }
    bed.run_ms(200);
    lose_replies(bed, late, "INCR n", Fault::Cut);
    assert_eq!(bed.take(late, 1), "1");
}

#[test]
fn large_writes_and_replies_outlast_faults() {
    let value = "v".repeat(1_500_000);
    for fault in [Fault::HalfOpen, Fault::Kill] {
        let bed = &mut Bed::around(World::ready_for_large_entries(3));
        let app = writer(bed);
        let requests = format!("APPEND k {value}; GET k; APPEND k {value}; GETDEL k");
        bed.armed = Some((5, fault));
        let replies = bed.ask(app, &requests).replace(&value, "V");
        assert_eq!((&*replies, bed.armed), ("1500000; V; 3000000; VV", None));
        bed.run_until("the buffers are free", |it| it.status().buffered_bytes == 0);
    }
}

#[test]
fn requests_that_wait_for_spilled_values_run_once() {
    let bed = &mut Bed::around(crate::spill_settings::spilled_world());
    let app = writer(bed);
    for step in 0..25 {
        let [a, b, c, d] = [0, 25, 50, 75].map(|it| format!("k{}", it + step));
        bed.armed = Some((step, Fault::Cut));
        let requests = format!(
            "GETRANGE {a} -2 -1; APPEND {b} x; APPEND {a} x; MULTI; APPEND {c} x; GETRANGE {d} 0 1; EXEC"
        );
        let replies = bed.ask(app, &requests);
        assert_eq!(replies, "vv; 10001; 10001; OK; QUEUED; QUEUED; [10001 vv]");
    }
    let node = bed.bystander();
    let client = bed.world().client(node);
    let info = bed.ask_node(client, "INFO everything");
    assert!(
        info.contains("spill_waits:") && !info.contains("spill_waits:0"),
        "{info}"
    );
    assert!(bed.counts().requests_repeated > 20);
}

#[test]
fn a_long_pipeline_keeps_its_order_across_faults() {
    let requests = ["INCR n; GET n"; 3_000].join(";");
    let expected = Vec::from_iter((1..=3_000).map(|it| format!("{it}; {it}"))).join("; ");
    for fault in FAULTS {
        let bed = &mut Bed::new();
        let app = writer(bed);
        bed.armed = Some((10, fault));
        assert!(
            bed.ask(app, &requests) == expected && bed.armed.is_none(),
            "{fault:?}"
        );
    }
}

#[test]
fn a_client_that_never_reads_is_held_back_and_then_evicted() {
    let bed = &mut Bed::new();
    bed.direct(&format!("SET k {}", "v".repeat(100_000)));
    let mut options = options();
    options.memory_bytes_max = 2 << 20;
    bed.restart_sidecar(options);
    let [deaf, other] = [bed.connect(), writer(bed)];
    bed.shell.apps.get_mut(&deaf).expect("a client").is_deaf = true;
    for _ in 0..50 {
        bed.send(deaf, "GET k");
        bed.settle();
    }
    assert!(bed.status().buffered_bytes < 500_000 && !bed.is_closed(deaf));
    for _ in 0..30 {
        bed.send(deaf, &format!("ECHO {}", "x".repeat(100_000)));
        assert!(bed.status().buffered_bytes <= 2 << 20);
    }
    assert!(bed.is_closed(deaf) && bed.counts().clients_evicted == 1);
    assert_eq!(bed.ask(other, "INCR n"), "1");
    bed.run_until("the buffers are free", |it| it.status().buffered_bytes == 0);
}

#[test]
fn a_request_beyond_maxmemory_gets_an_error_that_tells_its_effect() {
    let bed = &mut Bed::new();
    let value = "v".repeat(700_000);
    let mut options = options();
    options.memory_bytes_max = 1 << 20;
    bed.restart_sidecar(options);
    let app = bed.connect();
    bed.send_bytes(app, &encode(&format!("SET other {value}"))[..600_000]);
    let reply = bed.take(app, 1);
    assert!(reply.starts_with("-OOM ") && reply.ends_with("maxmemory; nothing was done"));
    assert!(bed.is_closed(app));

    let app = writer(bed);
    bed.send(app, &format!("INCR n; ECHO {value}"));
    assert_eq!(codes(&bed.take(app, 2)), ["-UNCERTAIN", "-OOM"]);
    assert!(bed.is_closed(app) && bed.counts().clients_evicted == 2);
}

/// Keeps a cluster at the level of the last release, at which shards have no sessions.
fn hold(config: &mut group::Config) {
    config.feature_level_max = levels::BRANCHES - 1;
}

/// Checks what remains of the promise if the cluster opens no sessions.
fn check_without_sessions(bed: &mut Bed, obstacle: &str) {
    bed.run_until("the obstacle is known", |it| {
        it.status().obstacle.as_deref() == Some(obstacle)
    });
    let [doubtful, reader, watcher, subscriber] = [(); 4].map(|()| writer(bed));
    bed.ask(watcher, "WATCH k");
    bed.ask(subscriber, "SUBSCRIBE c");
    bed.send(reader, "GET k");
    lose_replies(bed, doubtful, "INCR {b}n", Fault::Cut);
    assert_eq!(codes(&bed.take(doubtful, 1)), ["-UNCERTAIN"]);
    assert!(bed.is_closed(doubtful) && bed.is_closed(subscriber));
    assert_eq!(bed.take(reader, 1), "nil");
    assert_eq!(codes(&bed.ask(reader, "WAIT 1 0")), ["-UNCERTAIN"]);
    assert_eq!(
        bed.ask(watcher, "MULTI; INCR k; EXEC; GET {b}n"),
        "OK; QUEUED; nil; 1"
    );
}

#[test]
fn a_watcher_without_a_session_leaves_a_node_that_is_cut_off() {
    let bed = &mut Bed::of(Shards::new(3, hold));
    bed.cluster.add();
    bed.cluster.rest();
    bed.await_choice();
    let app = bed.connect();
    bed.ask(app, "SET {b}k 1; WATCH {b}k");
    let (node, began_us) = (bed.shell.linked_nodes()[0].1, bed.now_us());
    bed.world().isolate(node);
    assert_eq!(bed.ask(app, "GET {b}k"), "1");
    assert!(bed.now_us() < began_us + 3_000_000);
    assert_eq!(bed.ask(app, "MULTI; INCR {b}k; EXEC"), "OK; QUEUED; nil");
}

#[test]
fn a_write_that_arrives_only_after_the_first_added_shard_does_not_run_again() {
    let bed = &mut Bed::new();
    let app = writer(bed);
    bed.send(app, "INCR b");
    bed.step();
    bed.strike(Fault::HalfOpen);
    assert_eq!(bed.take(app, 1), "1");
    let group = bed.cluster.start_group();
    let request = format!("QUORATE SHARD ADD 127.0.0.{group}:8001");
    assert!(!bed.direct(&request).starts_with('-'));
    bed.recover();
    bed.run_ms(500);
    assert_eq!(bed.ask(app, "GET b"), "1");
}

#[test]
fn the_first_added_shard_ends_the_sessions_of_an_unfinished_upgrade() {
    let bed = &mut Bed::of(Shards::new(3, hold));
    let [app, doubtful] = [writer(bed), writer(bed)];
    let group = bed.cluster.start_group();
    let request = format!("QUORATE SHARD ADD 127.0.0.{group}:8001");
    assert!(!bed.direct(&request).starts_with('-'));
    for count in 1..=20 {
        let replies = bed.ask(app, "INCR a; GET a; INCR b");
        assert_eq!(replies, format!("{count}; {count}; {count}"));
        bed.run_ms(100);
    }
    assert_eq!(bed.ask(doubtful, "DEL nothing"), "0");
    lose_replies(bed, doubtful, "INCR b", Fault::Cut);
    assert_eq!(codes(&bed.take(doubtful, 1)), ["-UNCERTAIN"]);
    assert_eq!(bed.ask(app, "INCR a; GET b"), "21; 21");
    check_without_sessions(
        bed,
        "the cluster has shards, and has not finished its upgrade",
    );
}

const WORDS: &str = "GET k; INCR n; MULTI; EXEC; EXEC x; DISCARD; WATCH n; UNWATCH; SUBSCRIBE c d; \
    UNSUBSCRIBE; PSUBSCRIBE *; PUBLISH c m; HELLO 3; HELLO 2; RESET; SELECT 1; CLIENT REPLY OFF; \
    CLIENT REPLY SKIP; CLIENT REPLY ON; CLIENT ID; CLIENT TRACKING ON; CLIENT CACHING YES; AUTH x; \
    BLPOP l 0.01; RPUSH l x; XREAD BLOCK 1 STREAMS s $; WAIT 1 1; PING; CLIENT CAPA redirect; ; \
    @detach; @number 1 0 1";

/// Returns requests, of which some are damaged.
pub fn random_bytes(random: &mut Random, requests: &str) -> Vec<u8> {
    let requests = Vec::from_iter(requests.split(';'));
    let mut below = |bound: usize| random.next_u64() as usize % bound;
    let count = 1 + below(6);
    let mut bytes =
        Vec::from_iter((0..count).flat_map(|_| encode(requests[below(requests.len())])));
    if below(30) == 0 {
        let at = below(bytes.len());
        bytes[at] = below(256) as u8;
    }
    bytes
}

#[test]
fn random_requests_and_faults_leave_nothing_behind() {
    let (bed, random) = (&mut Bed::new(), &mut Random::new(97));
    let mut apps = [(); 4].map(|()| bed.connect());
    for _ in 0..2_000 {
        let app = &mut apps[random.next_u64() as usize % 4];
        match random.next_u64() % 40 {
            0 => bed.strike(Fault::Cut),
            1 => bed.shell.sidecar.finished(bed.now_us(), *app),
            2..6 => bed.run_ms(10),
            6..20 => _ = bed.step(),
            _ if bed.shell.apps[app].is_closed => *app = bed.connect(),
            _ => bed.send_bytes(*app, &random_bytes(random, WORDS)),
        }
    }
    apps.iter()
        .for_each(|it| bed.shell.sidecar.finished(bed.now_us(), *it));
    bed.run_until("all clients have ended", |it| it.status().client_count == 0);
    assert_eq!(
        (bed.status().buffered_bytes, bed.shell.linked_nodes()),
        (0, vec![])
    );
    for app in bed.shell.apps.values() {
        let mut buffer = resp::ReplyBuffer::default();
        buffer.feed(&app.received);
        while buffer.next_value().expect("only RESP").is_some() {}
    }
}

#[test]
fn random_frames_of_a_node_cause_no_panic() {
    let frames = "+OK :7 -ERR -NOSESSION -NOQUORUM @lost @killed @m~1~1 @p~2~0 @versions~1 @ids~1~2~3~4~5~6~7 \
        @ *0 *-1 _ >1|$9|subscribe *3|$9|subscribe|$1|c|:1 *1|$7|message $1 %1 ?";
    let frames = Vec::from_iter(frames.split_whitespace());
    let state = "id:1\nleader:1\navailable:1\nplain:1\nhistory:1";
    let state = format!("${}\r\n{state}\r\n", state.len());
    let random = &mut Random::new(97);
    let (mut sidecar, mut links) = (sidecar::Sidecar::new(options(), 0), Vec::new());
    let mut app = sidecar.client_connected().expect("room");
    for now_us in (0..10_000).map(|it| it * 5_000) {
        sidecar.tick(now_us);
        if now_us % 200_000 == 0 {
            sidecar.closed(now_us, app, "reset");
            app = sidecar.client_connected().expect("room");
        }
        if random.next_u64().is_multiple_of(4) {
            sidecar.received(now_us, app, &random_bytes(random, WORDS));
        }
        while let Some(action) = sidecar.next_action() {
            match action {
                sidecar::Action::Connect(link, _) => {
                    sidecar.connected(now_us, link);
                    links.push((link, sidecar.output(link).ends_with(b"@state\r\n")));
                }
                sidecar::Action::Close(it) if it == app => {
                    app = sidecar.client_connected().expect("room")
                }
                sidecar::Action::Finish(link) => sidecar.finished(now_us, link),
                sidecar::Action::Close(link) => links.retain(|it| it.0 != link),
                _ => {}
            }
        }
        for &(link, is_probe) in &links {
            let (count, bound) = (sidecar.output(link).len(), random.next_u64() as usize % 3);
            // Most frames are plausible, so that the connections reach their later states.
            let frame = frames[random.next_u64() as usize % [2, 2, frames.len()][bound]];
            let frame = frame.replace('~', " ").replace('|', "\r\n") + "\r\n";
            if count > 0 || !is_probe {
                let answer = if is_probe { &state } else { &frame };
                sidecar.written(now_us, link, count);
                sidecar.received(now_us, link, answer.as_bytes());
            }
        }
        sidecar.written(now_us, app, sidecar.output(app).len());
    }
    let counts = sidecar.status(0).counts;
    assert!(
        counts.sessions_opened > 10 && counts.links_lost > 10,
        "{counts:?}"
    );
}

#[test]
fn a_session_outlasts_a_moment_of_full_disks() {
    let mut bed = Bed::new();
    let subscriber = bed.connect();
    bed.ask(subscriber, "SUBSCRIBE news");
    let set_full = |bed: &mut Bed, is_full| {
        for id in 1..=3 {
            let now = bed.world().now;
            bed.world()
                .replica(id)
                .at(now)
                .group_mut()
                .set_disk_full(is_full);
        }
    };
    set_full(&mut bed, true);
    bed.run_ms(200);
    bed.strike(Fault::Cut);
    bed.run_ms(1_000);
    set_full(&mut bed, false);
    bed.run_ms(1_000);
    bed.direct("PUBLISH news late");
    assert!(bed.take(subscriber, 1).contains("late"));
}
