//! The reads beside a write are in the log. Each replica runs them once, and a start skips the old ones.

use super::limits::{lose_replies, writer};
use super::rights::raw;
use super::{Bed, Fault};
use crate::common::Client;

/// Returns the number of keys that the reads of each node have found.
fn hits(bed: &mut Bed) -> [u64; 3] {
    bed.run_ms(100);
    [1, 2, 3].map(|id| bed.world().replica(id).metrics().keyspace_hits)
}

/// Opens a session with the secret 5, and returns its client and its id.
fn open(bed: &mut Bed, node: u64) -> (Client, String) {
    let client = bed.world().client(node);
    let id = raw(bed, client, "@open 5")[1..].trim().to_owned();
    assert_eq!(raw(bed, client, &format!("@attach {id} 5 0")), "+OK ");
    (client, id)
}

fn resume(bed: &mut Bed, node: u64, id: &str, generation: u32) -> Client {
    let client = bed.world().client(node);
    let requests = format!("@resume {id} 5 {generation}; @attach {id} 5 {generation}");
    assert_eq!(raw(bed, client, &requests), "+OK +OK ");
    client
}

#[test]
fn each_node_runs_a_logged_read_once() {
    let bed = &mut Bed::new();
    let app = writer(bed);
    let replies = bed.ask(
        app,
        "SET k v; GET k; MULTI; GET k; PING; SET n 1; GET n; EXEC",
    );
    assert!(
        replies.starts_with("OK; v; ") && replies.ends_with("[v PONG OK 1]"),
        "{replies}"
    );
    assert_eq!(hits(bed), [3; 3]);
}

#[test]
fn a_node_keeps_the_reply_that_its_client_has_got() {
    let bed = &mut Bed::new();
    let members = String::from_iter((0..100).map(|it| format!(" {it}")));
    assert_eq!(bed.direct(&format!("SADD s{members}")), "100");
    let (client, id) = open(bed, 1);
    let requests = "@number 1 0 5; SRANDMEMBER s 9; MULTI; SRANDMEMBER s 9; INCR n; EXEC";
    let replies = raw(bed, client, requests);
    assert!(
        replies.starts_with("*9 ") && replies.ends_with(":1 "),
        "{replies}"
    );
    let client = resume(bed, 1, &id, 1);
    assert_eq!(raw(bed, client, requests), replies);
}

#[test]
fn a_read_that_the_log_refuses_or_that_is_silenced_keeps_the_replies_in_order() {
    let bed = &mut Bed::new();
    let (client, id) = open(bed, 1);
    let requests = "CLIENT REPLY OFF; @number 1 0 2; GET n; INCR n; CLIENT REPLY ON";
    assert_eq!(raw(bed, client, requests), "+OK ");
    let next = resume(bed, 1, &id, 1);
    assert_eq!(raw(bed, next, "@number 1 0 2; GET n; INCR n"), "$-1 :1 ");
    assert_eq!(
        raw(bed, client, "@number 3 0 2; GET n; INCR n"),
        "$1 1 @lost "
    );
}

#[test]
fn the_kept_reply_of_a_long_read_has_the_parts_of_all_turns() {
    let bed = &mut Bed::new();
    let app = writer(bed);
    let elements = " e".repeat(30_000);
    assert_eq!(bed.direct(&format!("RPUSH l{elements}")), "30000");
    let (requests, list) = ("LRANGE l 0 -1; DEL n", format!("[{}]; 0", &elements[1..]));
    // The early steps cut the link between two turns of the read.
    for step in 0..12 {
        bed.armed = Some((step, Fault::Cut));
        assert!(bed.ask(app, requests) == list, "step {step}");
    }
    bed.armed = None;
    lose_replies(bed, app, requests, Fault::Cut);
    assert!(bed.take(app, 2) == list);

    // An error replaces the parts of a read that is stopped.
    assert_eq!(bed.direct("CONFIG SET command-steps-max 100000"), "OK");
    let stopped = bed.direct(requests);
    assert!(stopped.starts_with('-'));
    lose_replies(bed, app, requests, Fault::Cut);
    assert_eq!(bed.take(app, 2), stopped);
}

#[test]
fn a_start_skips_old_reads_and_reaches_the_same_state() {
    let bed = &mut Bed::new();
    let setup = "CONFIG SET maxmemory-policy allkeys-lfu; SET k v PX 60000; SET brief v PX 2000";
    assert_eq!(bed.direct(setup), "OK; OK; OK");
    let (leader, node) = (bed.world().leader(), bed.bystander());
    let (client, id) = open(bed, leader);
    let script = "EVAL_RO redis.call('time')~return~redis.call('get','k') 0";
    let old = format!("@number 1 0 7; GET brief; {script}; MULTI; GET k; INCR n; EXEC; INCR n");
    let replies = raw(bed, client, &old);
    assert_eq!(replies, "$1 v $1 v +OK +QUEUED +QUEUED *2 $1 v :1 :2 ");
    bed.run_ms(4_100);
    let recent = "@number 8 0 2; GET k; INCR n";
    assert_eq!(raw(bed, client, recent), "$1 v :3 ");

    bed.run_ms(100);
    bed.world().crash(node);
    bed.world().start(node);
    bed.run_until("equal replicas", |bed| {
        let hashes = [1, 2, 3].map(|id| bed.world().replica(id).group().machine().state_hash());
        hashes.iter().all(|it| *it == hashes[0])
    });
    let hits = hits(bed);
    assert_eq!((hits[leader as usize - 1], hits[node as usize - 1]), (4, 1));

    let client = resume(bed, node, &id, 1);
    let replies = raw(bed, client, &old);
    assert_eq!(replies.matches("-UNCERTAIN").count(), 3, "{replies}");
    assert!(replies.ends_with(" :2 "), "{replies}");
    assert_eq!(raw(bed, client, recent), "$1 v :3 ");
    assert_eq!(bed.direct("GET n"), "3");
}
