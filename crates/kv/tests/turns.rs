//! The turn to restart, which one node has at a time.

use crate::support::Replica;

#[test]
fn one_node_has_the_turn_until_it_gives_it_up() {
    let mut replica = Replica::new();
    replica.expect(&[
        ("QUORATE TURN 1 60", ":1|"),
        ("QUORATE TURN 2 60", ":1|"),
        ("QUORATE TURN 2 0", ":1|"),
        ("DBSIZE", ":0|"),
        ("FLUSHALL", "+OK|"),
    ]);
    let mut replica = replica.reloaded();
    replica.expect(&[
        ("QUORATE TURN 2 60", ":1|"),
        ("QUORATE TURN 1 0", ":0|"),
        ("QUORATE TURN 2 60", ":2|"),
    ]);
}

#[test]
fn a_turn_ends_by_itself_unless_it_is_renewed() {
    let mut replica = Replica::new();
    replica.expect(&[("QUORATE TURN 1 60", ":1|")]);
    replica.advance(59_000);
    replica.expect(&[("QUORATE TURN 1 60", ":1|")]);
    replica.advance(59_999);
    replica.expect(&[("QUORATE TURN 2 60", ":1|")]);
    replica.advance(1);
    replica.expect(&[("QUORATE TURN 2 60", ":2|"), ("QUORATE TURN 1 0", ":2|")]);
}

#[test]
fn a_malformed_request_takes_no_turn() {
    let mut replica = Replica::new();
    for words in ["0 60", "-1 60", "a 60", "1 -1", "1 a"] {
        let reply = replica.run(&format!("QUORATE TURN {words}"));
        assert!(reply.starts_with("-ERR a node id"), "{words}: {reply}");
    }
    replica.expect(&[("QUORATE TURN 2 0", ":0|")]);
}
