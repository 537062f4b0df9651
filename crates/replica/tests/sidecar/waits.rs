//! Blocked clients, subscribers and caches, where a plain connection is no model.

use super::limits::writer;
use super::{Bed, FAULTS, Fault, options};

/// Returns a bed with a client that waits in a request.
fn waiting(request: &str) -> (Bed, sidecar::Socket) {
    let mut bed = Bed::new();
    let app = bed.connect();
    bed.send(app, request);
    bed.settle();
    (bed, app)
}

#[test]
fn an_element_stays_if_its_client_leaves_before_the_claim() {
    for dies in [false, true] {
        let bed = &mut Bed::new();
        let mut returned_count = 0;
        for step in 0..12 {
            let app = bed.connect();
            bed.send(app, "BLPOP l 0");
            bed.settle();
            let node = bed.bystander();
            let pusher = bed.world().client(node);
            bed.world().send(pusher, &[&["RPUSH", "l", "job"]]);
            (0..step).for_each(|_| _ = bed.step());
            let is_delivered = !bed.shell.apps[&app].received.is_empty();
            let leader = bed.shell.linked_nodes()[0].1;
            match dies {
                true => bed.restart_sidecar(options()),
                false => bed.leave(app),
            }
            bed.run_ms(50);
            let left = bed.direct("LLEN l; DEL l");
            assert!(
                left == "0; 0" || (left == "1; 1" && !is_delivered),
                "{left}"
            );
            assert!(step > 1 || left == "1; 1", "step {step}");
            returned_count += usize::from(left == "1; 1");
            assert_eq!(bed.figure(leader, "blocked_clients"), 0);
            assert_eq!(bed.status().client_count, 0);
        }
        assert!((3..10).contains(&returned_count), "{returned_count}");
    }
}

#[test]
fn a_client_that_half_closes_gets_all_its_replies() {
    let bed = &mut Bed::new();
    let app = bed.connect();
    bed.send(
        app,
        "RPUSH l x; LPOP l; INCR n; WAIT 2 0; BLPOP l 0; INCR n",
    );
    bed.shell.sidecar.finished(bed.now_us(), app);
    assert_eq!(bed.take(app, 5), "1; x; 1; 2");
    assert_eq!(bed.direct("RPUSH l y; LLEN l; GET n"), "1; 1; 1");
}

#[test]
fn a_pop_that_has_waited_in_the_sidecar_takes_no_job_after_its_client_has_left() {
    for pop in ["BRPOP l 0", "BLMOVE l other LEFT LEFT 0"] {
        let bed = &mut Bed::new();
        let (producer, worker) = (writer(bed), bed.connect());
        bed.ask(worker, "PING");
        bed.send(worker, pop);
        bed.shell.sidecar.finished(bed.now_us(), worker);
        assert_eq!(bed.ask(producer, "LPUSH l job"), "1");
        assert!(bed.is_closed(worker));
        assert_eq!(bed.ask(producer, "LLEN l"), "1", "{pop}");
    }
}

#[test]
fn a_message_does_not_overtake_an_earlier_subscription() {
    let bed = &mut Bed::new();
    let publisher = writer(bed);
    for has_link in [true, false] {
        let subscriber = bed.connect();
        if has_link {
            bed.ask(subscriber, "PING");
        }
        let began_us = bed.now_us();
        bed.send(subscriber, &format!("SUBSCRIBE {has_link}"));
        assert_eq!(bed.ask(publisher, &format!("PUBLISH {has_link} m")), "1");
        assert!(bed.take(subscriber, 2).ends_with(" m]"));
        assert_eq!(
            bed.now_us(),
            began_us,
            "no check has to release the message"
        );
    }
}

#[test]
fn cancelled_waits_hold_up_no_new_connection() {
    let bed = &mut Bed::new();
    for round in 0..3 {
        let poller = bed.connect();
        bed.send(poller, "XREAD BLOCK 0 STREAMS s 0");
        bed.settle();
        bed.leave(poller);
        bed.settle();
        assert_eq!(bed.shell.linked_nodes().len(), round, "its link has ended");
        let (app, began_us) = (bed.connect(), bed.now_us());
        assert_eq!(bed.ask(app, "GET k"), "nil");
        assert_eq!(bed.now_us(), began_us);
    }
}

#[test]
fn client_kill_ends_a_client_that_has_no_session() {
    let (mut bed, app) = waiting("XREAD BLOCK 0 STREAMS s 0");
    let idle = bed.connect();
    let id = bed.ask(idle, "CLIENT ID");
    assert_eq!(bed.direct(&format!("CLIENT KILL ID {id}")), "1");
    assert!(bed.is_closed(idle) && !bed.is_closed(app));
    bed.direct("CLIENT KILL TYPE normal");
    assert!(bed.is_closed(app));
}

#[test]
fn a_watch_outlasts_a_login_and_its_node() {
    for (change, expected) in [("PING", "[2]"), ("SET k 5", "nil")] {
        let bed = &mut Bed::new();
        bed.direct("ACL SETUSER u on >secret allkeys +@all; SET k 1");
        let app = bed.connect();
        assert_eq!(bed.ask(app, "WATCH k; AUTH u secret"), "OK; OK");
        bed.strike(Fault::Kill);
        bed.direct(change);
        let replies = bed.ask(app, "MULTI; INCR k; EXEC");
        assert_eq!(replies, format!("OK; QUEUED; {expected}"));
    }
}

#[test]
fn a_repeated_wait_has_only_the_rest_of_its_time() {
    let (mut bed, app) = waiting("BLPOP l 1; BLPOP l 2");
    let began_us = bed.now_us();
    assert_eq!(bed.take(app, 1), "nil");
    bed.run_ms(1_000);
    bed.strike(Fault::Cut);
    assert_eq!(bed.take(app, 1), "nil");
    let waited_ms = (bed.now_us() - began_us) / 1_000;
    assert!((3_000..3_100).contains(&waited_ms), "{waited_ms}");
}

#[test]
fn xread_gets_the_entries_that_were_added_while_it_had_no_node() {
    for fault in FAULTS {
        let bed = &mut Bed::new();
        bed.direct("XADD s 1-1 old v");
        let app = bed.connect();
        bed.send(app, "XREAD BLOCK 0 STREAMS t s $ $");
        bed.settle();
        bed.strike(fault);
        bed.direct("XADD s 2-1 new v");
        assert_eq!(bed.take(app, 1), "[[s [[2-1 [new v]]]]]", "{fault:?}");
    }
}

#[test]
fn a_resp3_subscriber_that_publishes_gets_each_message_once() {
    let large = "x".repeat(20_000);
    let bed = &mut Bed::new();
    for fault in FAULTS {
        bed.at_each_step(fault, |bed, case| {
            let app = bed.connect();
            bed.ask(app, "HELLO 3; SUBSCRIBE c");
            bed.send(
                app,
                &format!("PUBLISH c 1; HSET h f v; PUBLISH c {large}; HGETALL h"),
            );
            let replies = bed.take(app, 6).replace(&large, "2");
            let (messages, replies): (Vec<_>, Vec<_>) =
                replies.split("; ").partition(|it| it.contains("message"));
            assert_eq!(messages, ["[message c 1]", "[message c 2]"], "{case}");
            assert!(
                replies[1] == "1" && replies[3].starts_with("Map"),
                "{case}: {replies:?}"
            );
            assert_eq!(bed.ask(app, "PING"), "PONG", "{case}");
        });
    }
}

#[test]
fn a_subscriber_is_disconnected_only_if_it_has_missed_too_much() {
    let bed = &mut Bed::new();
    for id in 1..=3 {
        let client = bed.world().client(id);
        bed.ask_node(client, "CONFIG SET maxmemory-clients 1mb");
    }
    let flood = vec![format!("PUBLISH other {}", "x".repeat(10_000)); 10].join(";");
    let app = bed.connect();
    bed.ask(app, "SUBSCRIBE c");
    (0..5).for_each(|_| _ = bed.direct(&flood));
    bed.strike(Fault::Cut);
    bed.direct("PUBLISH c 1");
    assert_eq!(bed.take(app, 1), "[message c 1]");

    bed.strike(Fault::Cut);
    let client = bed.world().client(1);
    for _ in 0..5 {
        bed.world().receive(client, &super::encode(&flood));
        bed.world().settle();
    }
    assert_eq!(bed.take(app, 1), "");
    let kept_bytes = bed.figure(1, "session_message_bytes");
    assert!((200_000..=256 << 10).contains(&kept_bytes), "{kept_bytes}");
}

/// Reads a key, lets another client change it, and expects an invalidation of the key or of all.
fn check_cache(bed: &mut Bed, [reader, receiver]: [sidecar::Socket; 2], case: &str) {
    bed.send(reader, "GET k; INCR n");
    let has = |bed: &Bed, app, text: &[u8]| {
        let received = &bed.shell.apps[&app].received;
        received.windows(text.len()).rposition(|it| it == text)
    };
    bed.run_until(case, |it| has(it, reader, b":1\r\n").is_some());
    // An invalidation before the reply says nothing about it.
    let after = has(bed, reader, b"$3\r\nold").filter(|_| reader == receiver);
    let seen = after.unwrap_or(0);
    bed.direct("SET k new");
    bed.run_until(case, |it| {
        has(it, receiver, b"invalidate").is_some_and(|it| it > seen)
    });
}

#[test]
fn a_cache_hears_of_each_change() {
    let bed = &mut Bed::new();
    for fault in [Fault::Cut, Fault::Kill] {
        bed.at_each_step(fault, |bed, case| {
            bed.direct("SET k old");
            let app = bed.connect();
            bed.ask(app, "HELLO 3; CLIENT TRACKING ON OPTIN; CLIENT CACHING YES");
            check_cache(bed, [app; 2], case);
        });
    }
}

#[test]
fn redirected_invalidations_follow_their_receiver() {
    for fault in FAULTS {
        let bed = &mut Bed::new();
        let [reader, receiver] = [bed.connect(), bed.connect()];
        let id = bed.ask(receiver, "CLIENT ID");
        bed.ask(receiver, "SUBSCRIBE __redis__:invalidate");
        assert_eq!(
            bed.ask(reader, &format!("CLIENT TRACKING ON REDIRECT {id}; GET k")),
            "OK; nil"
        );
        bed.strike(fault);
        assert_eq!(bed.take(receiver, 1), "[message __redis__:invalidate nil]");
        assert_eq!(bed.ask(reader, "GET k"), "nil");
        bed.direct("SET k 1");
        let messages = bed.take(receiver, 1);
        assert!(
            messages.ends_with("[message __redis__:invalidate [k]]"),
            "{messages}"
        );

        bed.leave(receiver);
        assert_eq!(bed.ask(reader, "GET k"), "1", "as at a node");
    }
}

#[test]
fn an_opaque_connection_passes_all_bytes_and_ends_with_its_node() {
    let bed = &mut Bed::new();
    let [monitor, app] = [bed.connect(), bed.connect()];
    assert_eq!(bed.ask(monitor, "INCR n; MONITOR"), "1; OK");
    assert_eq!(bed.ask(app, "INCR n; GET n"), "2; 2");
    let lines = bed.take(monitor, 2);
    let commands = Vec::from_iter(lines.split("; ").flat_map(|it| it.split("] ").nth(1)));
    assert_eq!(commands, [r#""INCR" "n""#, r#""GET" "n""#]);
    let replies = bed.ask(app, "MULTI; INCR n; SUBSCRIBE c; EXEC");
    assert_eq!(replies, "OK; QUEUED; QUEUED; [3 [subscribe c 1]]");
    bed.direct("PUBLISH c m");
    assert_eq!(bed.take(app, 1), "[message c m]");
    assert_eq!(bed.ask(app, "QUIT"), "OK");
    assert!(bed.is_closed(app) && bed.counts().clients_given_up == 0);
    bed.strike(Fault::Kill);
    assert!(bed.is_closed(monitor));
}

#[test]
fn a_stop_ends_waits_and_lets_transactions_finish() {
    let (mut bed, worker) = waiting("BLPOP l 0");
    let [idle, busy] = [bed.connect(), bed.connect()];
    bed.ask(busy, "MULTI; INCR n");
    bed.shell.sidecar.begin_stop(bed.now_us());
    assert!(bed.is_closed(worker) && bed.is_closed(idle));
    assert_eq!(bed.ask(busy, "EXEC"), "[1]");
    assert_eq!(bed.status().client_count, 0);
    assert_eq!(bed.direct("RPUSH l x; LLEN l"), "1; 1");
}
