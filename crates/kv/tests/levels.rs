//! At a lower feature level, newer requests in the log are treated as the first release treats
//! them. They change nothing, and later keys get the same versions.

use crate::support::{Replica, spec_of};

/// Applies an entry of several commands at a level. Returns the replies and the last key's version.
fn apply(level: u32, lines: &[&str]) -> (Vec<String>, u64) {
    let mut replica = Replica::new();
    replica.store.set_feature_level(level);
    replica.begin_entry();
    let run = |line: &&str| {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        replica.run_in_entry(&args)
    };
    let replies = lines.iter().map(run).collect();
    (replies, replica.store.version(0, b"last"))
}

#[test]
fn an_unknown_command_is_skipped_and_an_unknown_argument_is_an_error_without_effect() {
    // The first release does not know MSETEX and does not count it. It does execute SET, and
    // reports a syntax error.
    let lines = ["MSETEX 1 a 1", "SET b 1 IFNE 2", "SET last 1"];
    let (replies, version) = apply(1, &lines);
    let running = "this cluster runs at 1|";
    let refused = [
        format!("-ERR MSETEX needs feature level 2, {running}"),
        format!("-ERR these arguments of SET need feature level 2, {running}"),
        "+OK|".to_owned(),
    ];
    assert_eq!(replies, refused);
    let (_, of_release_before) = apply(1, &["SET b 1 UNKNOWN 2", "SET last 1"]);
    assert_eq!(version, of_release_before);

    let (replies, version) = apply(2, &lines);
    assert_eq!(replies, [":1|", "+OK|", "+OK|"]);
    assert_ne!(version, of_release_before);
}

/// The first release serves SCRIPT FLUSH locally and skips it in the log.
#[test]
fn a_command_that_was_not_logged_before_is_not_counted_below_its_level() {
    let (replies, version) = apply(1, &["SCRIPT FLUSH", "SET last 1"]);
    assert_eq!(replies, ["+OK|", "+OK|"]);
    assert_eq!(version, apply(1, &["SET last 1"]).1);
    assert_ne!(apply(2, &["SCRIPT FLUSH", "SET last 1"]).1, version);
}

#[test]
fn a_request_tells_its_level() {
    let level = |line: &str| {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        spec_of(&args).level_of(&args)
    };
    assert_eq!(level("get k"), 1);
    assert_eq!(level("set k v"), 1);
    assert_eq!(level("set k ifne"), 1);
    assert_eq!(level("set k v ifeq ifne"), 1);
    assert_eq!(level("set k v get ifne x"), 2);
    assert_eq!(level("msetex 1 k v"), 2);
}

#[test]
fn a_greek_index_needs_level_7() {
    for (options, needs_it) in [
        ("LANGUAGE Greek", true),
        ("LANGUAGE greek LANGUAGE german", true),
        (
            "PREFIX 1 schema SCORE_FIELD schema ON HASH LANGUAGE greek",
            true,
        ),
        ("PREFIX 2 LANGUAGE greek STOPWORDS 2 LANGUAGE greek", false),
        ("LANGUAGE german LANGUAGE_FIELD greek", false),
    ] {
        let line = format!("FT.CREATE i {options} SCHEMA language TAG greek TEXT");
        let old = apply(6, &[&line]).0.remove(0);
        assert_eq!(old.contains("need feature level 7"), needs_it, "{old}");
        assert_eq!(old == "+OK|", !needs_it, "{old}");
        assert_eq!(apply(7, &[&line]).0, ["+OK|"], "{line}");
    }
}

/// `quorate/tests/formats.rs` replays a log of release 0.2.0 with all such corrections.
#[test]
fn a_script_sees_the_shortest_doubles_from_level_5() {
    let lines = [
        "ZADD z 1.1 a",
        "ZSCORE z a",
        "EVAL return(redis.call('ZSCORE','z','a')) 0",
        "EVAL return(redis.call('ECHO',19.99)) 0",
    ];
    let old = [
        "$3|1.1|",
        "$18|1.1000000000000001|",
        "$18|19.989999999999998|",
    ];
    assert_eq!(apply(4, &lines).0[1..], old);
    assert_eq!(apply(5, &lines).0[1..], ["$3|1.1|", "$3|1.1|", "$5|19.99|"]);
}
