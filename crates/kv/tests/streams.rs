//! Stream ids derived from log time, and other behaviour that the recorded replies do not cover.

use crate::support::Replica;

#[test]
fn automatic_ids_are_the_log_time_and_always_increase() {
    let mut replica = Replica::new();
    replica.time_ms = 5_000;
    replica.expect(&[
        ("XADD s * a 1", "$6|5000-0|"),
        ("XADD s * a 1", "$6|5000-1|"),
        ("XADD s 7000-5 a 1", "$6|7000-5|"),
        ("XADD s * a 1", "$6|7000-6|"),
    ]);
    replica.time_ms = 7_001;
    replica.expect(&[("XADD s * a 1", "$6|7001-0|")]);
}

#[test]
fn an_empty_stream_is_a_value() {
    let mut replica = Replica::new();
    replica.expect(&[
        ("XADD s 5-5 a 1", "$3|5-5|"),
        ("XDEL s 5-5", ":1|"),
        ("EXISTS s", ":1|"),
        ("COPY s t", ":1|"),
        (
            "XADD t 5-5 a 1",
            "-ERR The ID specified in XADD is equal or smaller than the target stream top item|",
        ),
        ("XADD t 5-* a 1", "$3|5-6|"),
        ("XLEN s", ":0|"),
    ]);
}
