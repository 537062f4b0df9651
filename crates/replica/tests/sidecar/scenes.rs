//! Each scene runs on plain connections, and then through a sidecar with a fault at one step after the other.
//! The clients must get the same bytes, and leave the same data.
//!
//! A line is one pipeline, which begins with its client. The clients `a` and `b` are the subject.
//! The client `p` is a plain client of another node, whose replies are not compared.

use std::collections::BTreeMap;

use super::{Bed, FAULTS, encode, options};

/// The outcome on plain connections.
struct Expected {
    /// The bytes that `a` and `b` have after each line.
    received: Vec<[Vec<u8>; 2]>,
    data: Vec<String>,
}

fn lines(scene: &str) -> impl Iterator<Item = (Option<usize>, &str)> {
    scene.trim().lines().map(|line| {
        let (client, requests) = line.trim().split_once(": ").expect("a client");
        (["a", "b"].iter().position(|it| *it == client), requests)
    })
}

fn rehearse(bed: &mut Bed, scene: &str) -> Expected {
    bed.direct("FLUSHALL");
    let leader = bed.world().leader();
    let clients = [(); 2].map(|()| bed.world().client(leader));
    let mut received = Vec::new();
    for (client, requests) in lines(scene) {
        match client {
            Some(at) => bed.world().receive(clients[at], &encode(requests)),
            None => _ = bed.direct(requests),
        }
        // Each message between shards takes a tick.
        bed.run_ms(if bed.cluster.groups.len() > 1 {
            600
        } else {
            50
        });
        let sent = &bed.world().node(leader).sent;
        received.push(clients.map(|it| sent.get(&it.id).cloned().unwrap_or_default()));
    }
    for client in clients {
        bed.world()
            .replica(leader)
            .gateway
            .client_disconnected(client.id);
    }
    let data = data(bed);
    Expected { received, data }
}

fn perform(bed: &mut Bed, scene: &str, expected: &Expected, case: &str) {
    let apps = [bed.connect(), bed.connect()];
    // It is chosen before the fault, which then spares it.
    let node = bed.bystander();
    let plain = bed.world().client(node);
    for ((client, requests), received) in lines(scene).zip(&expected.received) {
        match client {
            Some(at) => bed.send(apps[at], requests),
            None => _ = bed.ask_node(plain, requests),
        }
        bed.run_until(&format!("{case}: {requests}"), |bed| {
            apps.iter().zip(received).all(|(app, expected)| {
                let app = &bed.shell.apps[app];
                let is_over = app.is_closed || !expected.starts_with(&app.received);
                let is_equal = app.received == *expected;
                let [got, wanted] = [&app.received, expected].map(|it| it.escape_ascii());
                assert!(is_equal || !is_over, "{case}: {requests}\n{got}\n{wanted}");
                is_equal
            })
        });
    }
    let armed = bed.armed.take();
    bed.world()
        .replica(node)
        .gateway
        .client_disconnected(plain.id);
    bed.recover();
    let received = apps.map(|it| bed.shell.apps[&it].received.clone());
    assert!(expected.received.last() == Some(&received), "{case}");
    assert_eq!(data(bed), expected.data, "{case}");
    bed.armed = armed;
}

/// Returns the keys of the first two databases with their values. All replicas must agree.
fn data(bed: &mut Bed) -> Vec<String> {
    let mut values = BTreeMap::new();
    for database in 0..2 {
        let mut ask = |request: &str| bed.direct(&format!("SELECT {database}; {request}"));
        for key in ask("KEYS *")[4..]
            .split(['[', ' ', ']'])
            .filter(|it| !it.is_empty())
        {
            // The dump of a stream has the times of its deliveries.
            let value = ask(&match key.starts_with("stream") {
                true => format!("XRANGE {key} - +; XPENDING {key} g"),
                false => format!("DUMP {key}"),
            });
            values.insert((database, key.to_owned()), value);
        }
    }
    bed.run_until("equal replicas", |bed| {
        let hashes = [1, 2, 3].map(|id| bed.world().replica(id).group().machine().state_hash());
        hashes.iter().all(|it| *it == hashes[0])
    });
    values.iter().map(|it| format!("{it:?}")).collect()
}

pub fn check_in(bed: &mut Bed, scene: &str) {
    let expected = rehearse(bed, scene);
    for fault in FAULTS {
        bed.at_each_step(fault, |bed, case| perform(bed, scene, &expected, case));
    }
}

fn check(scene: &str) {
    check_in(&mut Bed::new(), scene);
}

/// Cuts the links after each byte in each direction.
fn check_each_byte(scene: &str) {
    let bed = &mut Bed::new();
    let expected = rehearse(bed, scene);
    for is_request in [true, false] {
        for count in 1.. {
            bed.restart_sidecar(options());
            bed.direct("FLUSHALL");
            bed.shell.request_bytes_left = is_request.then_some(count);
            bed.shell.reply_bytes_left = (!is_request).then_some(count);
            let case = format!("byte {count}, of requests: {is_request}");
            perform(bed, scene, &expected, &case);
            if (bed.shell.request_bytes_left.or(bed.shell.reply_bytes_left)).is_some() {
                break;
            }
        }
    }
}

#[test]
fn a_pipeline_of_reads_and_writes() {
    check(
        "a: GET n; INCR n; GET n; PING; RPUSH l x y; LRANGE l 0 -1; LPOP l; NOTHING; GET; INCR l
         a: GET n; SELECT 1; INCR n; HELLO 4; ECHO e; GET n; SELECT 0; GETDEL n; EXISTS n",
    );
}

#[test]
fn a_pipeline_that_is_cut_at_any_byte() {
    check_each_byte("a: GET n; INCR n; MULTI; GET n; INCR n; EXEC; GET n");
}

#[test]
fn transactions_with_reads_and_errors() {
    check(
        "a: MULTI; GET n; INCR n; LPOP n; GET n; EXEC; MULTI; GET n; EXEC; INCR n
         a: MULTI; INCR n; NOTHING; EXEC; EXEC; MULTI; INCR n; DISCARD; MULTI; EXEC; INCR n",
    );
}

#[test]
fn a_transaction_that_is_sent_line_by_line() {
    check(
        "a: SELECT 1; MULTI
         a: INCR n; MULTI; BLPOP l 0
         a: GET n
         a: EXEC
         a: MULTI; INCR n; GET
         a: EXEC",
    );
}

#[test]
fn a_transaction_ends_where_the_node_ends_it() {
    check(
        "a: MULTI; INCR n; EXEC now
         a: INCR n
         a: MULTI; SELECT 1; GET n; EXEC
         a: INCR n",
    );
}

#[test]
fn a_watch_holds_or_is_overtaken() {
    check(
        "a: WATCH kept gone; SELECT 1; WATCH kept
         a: MULTI; INCR kept; EXEC; WATCH kept
         p: SELECT 1; INCR kept
         a: MULTI; INCR kept; EXEC; GET kept",
    );
}

#[test]
fn scripts_that_fail_or_are_stopped() {
    let bed = &mut Bed::new();
    assert_eq!(bed.direct("CONFIG SET script-steps-max 100000"), "OK");
    let endless = "EVAL redis.call('incr','n')~while~true~do~end 0";
    let failing = "EVAL redis.call('incr','n')~return~redis.call('lpop','n') 0";
    let scene = format!("a: {failing}; {endless}; MULTI; INCR n; GET n; {endless}; EXEC; GET n");
    check_in(bed, &scene);
}

#[test]
fn scripts_that_take_several_turns() {
    let sum = "local~s=0~for~i=1,3e5~do~s=s+1~end~return~{s,redis.call";
    check(&format!(
        "a: EVAL_RO {sum}('get','n')}} 0; EVAL {sum}('incr','n')}} 0"
    ));
}

#[test]
fn the_state_of_a_connection() {
    let bed = &mut Bed::new();
    bed.direct("ACL SETUSER u on >secret allkeys +@all; ACL SETUSER v on >other allkeys +@all");
    check_in(
        bed,
        "a: AUTH u secret; CLIENT SETNAME x; SELECT 1; INCR n; AUTH v wrong
         a: ACL WHOAMI; AUTH v other; INCR n
         a: ACL WHOAMI; CLIENT GETNAME; RESET; INCR n
         a: ACL WHOAMI; CLIENT GETNAME; INCR n; QUIT; INCR n",
    );
}

#[test]
fn silenced_replies() {
    check(
        "a: CLIENT REPLY OFF; INCR n; GET n; CLIENT REPLY ON; CLIENT REPLY SKIP; INCR n; INCR n
         a: CLIENT REPLY OFF; MULTI; INCR n; EXEC; RESET; GET n",
    );
}

#[test]
fn waiting_for_copies() {
    let bed = &mut Bed::new();
    for fault in FAULTS {
        bed.at_each_step(fault, |bed, case| {
            let app = bed.connect();
            assert_eq!(bed.ask(app, "INCR n"), "1", "{case}");
            let copies = bed.ask(app, "WAIT 1 0");
            assert!(copies == "1" || copies == "2", "{case}: {copies}");
        });
    }
}

const SUBSCRIBERS: &str = "a: SUBSCRIBE news sport; PSUBSCRIBE n*; SSUBSCRIBE part
     p: PUBLISH news 1; SPUBLISH part 2; PUBLISH other 3; EVAL redis.call('publish','sport',4) 0
     a: UNSUBSCRIBE news; PING
     p: PUBLISH news 5
     a: PUNSUBSCRIBE; UNSUBSCRIBE; SUNSUBSCRIBE; RPUSH l message x y; LRANGE l 0 -1";

#[test]
fn subscribers() {
    check(SUBSCRIBERS);
}

#[test]
fn a_subscriber_that_is_cut_at_any_byte() {
    check_each_byte(
        "a: SUBSCRIBE n m; PSUBSCRIBE n*
         p: PUBLISH n 1; PUBLISH m 2",
    );
}

#[test]
fn keyspace_events() {
    let bed = &mut Bed::new();
    assert_eq!(bed.direct("CONFIG SET notify-keyspace-events KEA"), "OK");
    check_in(
        bed,
        "a: PSUBSCRIBE __key*__:*; SUBSCRIBE __keyevent@0__:set c
         p: SET k 1; PUBLISH c m; MULTI; RPUSH l x; LPOP l; EXEC
         b: INCR k; DEL k",
    );
}

#[test]
fn pops_that_find_elements() {
    check(
        "p: RPUSH l 1 2 3 4 5 6; ZADD z 1 a 2 b 3 c 4 d
         a: BLPOP l 0; BRPOP l 0; BLMOVE l m LEFT RIGHT 0; BRPOPLPUSH l m 0; LLEN l
         a: BLMPOP 0 1 l LEFT COUNT 1; BZPOPMIN z 0; BZPOPMAX z 0; BZMPOP 0 1 z MIN; ZCARD z",
    );
}

#[test]
fn pops_of_lists_that_wait() {
    check(
        "a: BLPOP l 0; LLEN l
         p: RPUSH l 1 2
         a: BLMOVE k m LEFT RIGHT 0
         p: RPUSH k 3 4
         a: BLMPOP 0 1 j RIGHT COUNT 2
         b: RPUSH j 5 6 7",
    );
}

#[test]
fn pops_of_sorted_sets_and_groups_that_wait() {
    check(
        "a: XGROUP CREATE stream g $ MKSTREAM; BZPOPMIN z 0
         p: ZADD z 1 a 2 b
         a: BZMPOP 0 1 y MAX COUNT 2; XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS stream >
         p: ZADD y 1 a 2 b 3 c
         p: XADD stream 1-1 f v; XADD stream 2-1 f v",
    );
}

#[test]
fn a_pop_that_times_out() {
    check("a: INCR n; BLPOP l 0.02; INCR n; BLPOP n 0");
}
