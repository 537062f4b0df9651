//! SORT behaviour that the recorded replies do not cover.

use crate::support::Replica;
use kv::ReadOutcome;

#[test]
fn elements_that_by_makes_equal_keep_their_order_in_both_directions() {
    let mut replica = Replica::new();
    replica.run("RPUSH list c a d b");
    replica.run("MSET w_a x w_c x w_d w");
    let by_weight = "SORT list BY w_* ALPHA";
    let ascending = "*4|$1|b|$1|d|$1|c|$1|a|";
    assert_eq!(replica.run(by_weight), ascending);
    let descending = "*4|$1|c|$1|a|$1|d|$1|b|";
    assert_eq!(replica.run(&format!("{by_weight} DESC")), descending);
}

#[test]
fn a_set_without_an_order_is_sorted_by_its_bytes() {
    let mut replica = Replica::new();
    let members: Vec<String> = (0..200).map(|number| format!("m{number:03}")).collect();
    replica.run(&format!("SADD set {}", members.join(" ")));
    let sorted = members.iter().map(|member| format!("$4|{member}|"));
    let sorted = format!("*200|{}", sorted.collect::<String>());
    assert_eq!(replica.run("SORT_RO set BY nosort"), sorted);
}

/// A key found through a pattern must not be shown if it may have expired on another node.
#[test]
fn a_key_of_a_pattern_that_is_due_by_the_clock_stops_the_read() {
    let mut replica = Replica::new();
    replica.run("RPUSH list 1 2");
    replica.run("SET w_1 9 PX 100");
    replica.wall_ms = replica.time_ms + 50;
    assert_eq!(replica.outcome("SORT_RO list BY w_*"), ReadOutcome::Done);
    replica.wall_ms = replica.time_ms + 100;
    let outcome = replica.outcome("SORT_RO list BY w_*");
    assert_eq!(outcome, ReadOutcome::DueByClock);
    assert_eq!(replica.outcome("SORT_RO list"), ReadOutcome::Done);
}

#[test]
fn scripts_sort_by_keys_that_they_do_not_name() {
    let mut replica = Replica::new();
    replica.run("RPUSH list 1 2");
    replica.run("MSET w_1 9 w_2 3");
    let script = b"return redis.call('SORT', KEYS[1], 'BY', 'w_*', 'GET', '#')";
    let reply = replica.run_args(&[b"EVAL", script, b"1", b"list"]);
    assert_eq!(reply, "*2|$1|2|$1|1|");
}
