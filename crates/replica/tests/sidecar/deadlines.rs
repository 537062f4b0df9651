//! No write runs after the sidecar has answered it, and a deadline alone fails no request.

use super::limits::{lose_replies, writer};
use super::{Bed, Fault};

#[test]
fn a_write_that_reaches_its_node_after_the_answer_does_not_run() {
    let bed = &mut Bed::new();
    let app = writer(bed);
    bed.send(app, "SET address old");
    bed.step();
    // All nodes stand still with the request in a socket, so no other node resumes the session.
    bed.world().frozen.extend(1..=3);
    let reply = bed.take(app, 1);
    assert!(
        reply.starts_with("-UNCERTAIN") && reply.ends_with("may not take effect"),
        "{reply}"
    );
    bed.world().frozen.clear();
    bed.run_ms(3_000);
    assert_eq!(bed.direct("EXISTS address"), "0");
}

#[test]
fn the_error_for_a_write_of_an_ended_session_awaits_no_deadline() {
    let bed = &mut Bed::new();
    let (app, began_us) = (writer(bed), bed.now_us());
    lose_replies(bed, app, "INCR n", Fault::Cut);
    let world = bed.world();
    (1..=3).for_each(|id| world.crash(id));
    world.now.wall_ms += 10 * kv::SESSION_LIFE_MS;
    (1..=3).for_each(|id| world.start(id));
    let reply = bed.take(app, 1);
    assert!(reply.contains("the session has ended"), "{reply}");
    assert!(bed.now_us() < began_us + 3_000_000);
}

#[test]
fn requests_that_a_pause_holds_beyond_their_deadline_run_once_and_in_order() {
    let bed = &mut Bed::new();
    let app = writer(bed);
    let leader = bed.world().leader();
    let operator = bed.world().client(leader);
    assert_eq!(bed.ask_node(operator, "CLIENT PAUSE 6000 WRITE"), "OK");
    bed.send(app, "PING; INCR n; GET n; MULTI; INCR n; EXEC; INCR n");
    bed.run_ms(6_000);
    assert_eq!(bed.take(app, 7), "PONG; 1; 1; OK; QUEUED; [2]; 3");
    assert!(bed.counts().requests_repeated > 0);
    assert_eq!(bed.counts().links_lost, 0);
}
