//! INCREX, as the documentation of Redis 8.8 describes it.

use crate::support::Replica;
use resp::Protocol;

#[test]
fn integers_stay_within_their_bounds() {
    let mut replica = Replica::new();
    replica.expect(&[
        ("INCREX n", "*2|:1|:1|"),
        ("INCREX n BYINT 9 UBOUND 10", "*2|:10|:9|"),
        ("INCREX n UBOUND 10", "*2|:10|:0|"),
        ("INCREX n BYINT 10 UBOUND 15 SATURATE", "*2|:15|:5|"),
        ("INCREX n BYINT -20 LBOUND 5", "*2|:15|:0|"),
        ("INCREX n lbound 5 byint -20 saturate", "*2|:5|:-10|"),
        ("INCREX n BYINT 1 UBOUND 3", "*2|:5|:0|"),
        ("INCREX n BYINT 1 UBOUND 3 SATURATE", "*2|:3|:-2|"),
        ("INCREX n BYINT 9223372036854775807", "*2|:3|:0|"),
        (
            "INCREX n BYINT 9223372036854775807 SATURATE",
            "*2|:9223372036854775807|:9223372036854775804|",
        ),
        ("OBJECT ENCODING n", "$3|int|"),
        (
            "INCREX n UBOUND -5 SATURATE",
            "-ERR applied increment would overflow|",
        ),
        ("INCREX none BYINT 5 LBOUND 10", "*2|:0|:0|"),
        ("EXISTS none", ":0|"),
    ]);
}

#[test]
fn floats_stay_within_their_bounds() {
    let mut replica = Replica::new();
    replica.expect(&[
        ("SET f 1.5", "+OK|"),
        ("INCREX f BYFLOAT 0.25", "*2|$4|1.75|$4|0.25|"),
        ("INCREX f BYFLOAT 10 UBOUND 5.5", "*2|$4|1.75|$1|0|"),
        (
            "INCREX f BYFLOAT 10 UBOUND 5.5 SATURATE",
            "*2|$3|5.5|$4|3.75|",
        ),
        (
            "INCREX f BYFLOAT -10 LBOUND -2 UBOUND inf SATURATE",
            "*2|$2|-2|$4|-7.5|",
        ),
        (
            "INCREX f BYFLOAT inf",
            "-ERR BYFLOAT increment cannot be Infinity|",
        ),
        ("INCREX f BYFLOAT x", "-ERR Increment is not a valid float|"),
        ("SET f inf", "+OK|"),
        ("INCREX f BYFLOAT 1", "-ERR value cannot be Infinity|"),
    ]);
    replica.protocol = Protocol::Resp3;
    assert_eq!(replica.run("INCREX g BYFLOAT 0.5"), "*2|,0.5|,0.5|");
}

#[test]
fn the_expiry_changes_with_the_number() {
    let mut replica = Replica::new();
    replica.expect(&[
        ("INCREX n EX 10 ENX", "*2|:1|:1|"),
        ("INCREX n EX 99 ENX", "*2|:2|:1|"),
        ("TTL n", ":10|"),
        ("INCREX n", "*2|:3|:1|"),
        ("INCREX n UBOUND 3 EX 99", "*2|:3|:0|"),
        ("TTL n", ":10|"),
        ("INCREX n PXAT 1 ENX", "*2|:4|:1|"),
        ("INCREX n PX 5000", "*2|:5|:1|"),
        ("TTL n", ":5|"),
        ("INCREX n PERSIST", "*2|:6|:1|"),
        ("TTL n", ":-1|"),
        ("INCREX n PXAT 1", "*2|:7|:1|"),
        ("EXISTS n", ":0|"),
    ]);
}

#[test]
fn wrong_arguments_are_refused() {
    let mut replica = Replica::new();
    for options in [
        "x",
        "BYINT",
        "BYINT 1 BYINT 1",
        "BYINT 1 BYFLOAT 1",
        "EX 1 PX 1",
        "EX 1 EX 1",
        "PERSIST ENX",
        "ENX PERSIST",
        "PERSIST PERSIST",
        "SATURATE SATURATE",
        "EX 1 PERSIST",
    ] {
        let reply = replica.run(&format!("INCREX n {options}"));
        assert_eq!(reply, "-ERR syntax error|", "{options}");
    }
    let integer = "is not an integer or out of range";
    for (options, error) in [
        ("BYINT 1.5", format!("Increment {integer}")),
        ("LBOUND x", format!("LBOUND {integer}")),
        ("UBOUND 1.5", format!("UBOUND {integer}")),
        (
            "LBOUND 2 UBOUND 1",
            "LBOUND can't be greater than UBOUND".into(),
        ),
        ("ENX", "ENX flag requires an expiration".into()),
        ("EX 0", "invalid expire time in 'increx' command".into()),
    ] {
        let reply = replica.run(&format!("INCREX n {options}"));
        assert_eq!(reply, format!("-ERR {error}|"), "{options}");
    }
    replica.run("RPUSH l 1");
    assert!(replica.run("INCREX l").starts_with("-WRONGTYPE"));
}
