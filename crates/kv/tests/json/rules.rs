//! The behaviour that depends on the feature level, or on the release of a source.

use kv::Store;

use super::{at_level_5, call, check, check_on};
use crate::support::Replica;

/// Returns a replica that repeats the writes of a Redis.
pub(super) fn replaying(release: &str) -> Replica {
    let mut replica = Replica::new();
    replica.store = std::mem::replace(&mut replica.store, Store::new()).replaying_redis();
    replica.store.set_replayed_release(release);
    replica
}

#[test]
fn a_path_with_a_json_escape_names_the_member_that_the_encoder_meant() {
    check(
        r#"
        JSON.SET k $ {"café":1,"😀":"a·b","a/\n\t\b":"\n"} => +OK
        JSON.SET k $["caf\u00e9"] 2 => +OK
        JSON.GET k $['caf\u00E9',"\ud83d\ude00","a\/\n\t\b"] => [2,"a b","\n"]
        JSON.GET k $[?(@=="\u000a")] => ["\n"]
        JSON.GET k $[?(@=~"^\u0061\b\s\\w$")] => ["a b"]
        JSON.SET k $["\x"] 1 => -Error occurred at position 3, expected one of the following: <JSON escape>
        JSON.SET k $["\ud83d"] 1 => -Error occurred…
        JSON.SET k $["\u00 1 => -Error occurred…
        JSON.SET k $["\ 1 => -Error occurred…
        JSON.OBJLEN k => :3
        "#,
    );
}

#[test]
fn the_last_member_takes_the_place_of_a_removed_one() {
    check(
        r#"
        JSON.SET k $ {"a":1,"b":2,"c":3,"d":4,"e":5} => +OK
        JSON.DEL k a => :1
        JSON.MERGE k $ {"b":null,"f":6} => +OK
        JSON.GET k => {"e":5,"d":4,"c":3,"f":6}
        "#,
    );
}

#[test]
fn only_the_elements_of_arrays_compute_with_unsigned_integers() {
    check(
        r#"
        JSON.SET k $ {"n":9223372036854775807,"l":[9223372036854775807,5]} => +OK
        JSON.NUMINCRBY k n 1 => -ERR numeric overflow
        JSON.NUMINCRBY k l[0] 2 => 9223372036854775809 => *1 ,…
        JSON.NUMINCRBY k l[1] 9223372036854775808 => 9223372036854775813 => *1 ,…
        JSON.NUMMULTBY k l[0] 2 => -ERR numeric overflow
        JSON.NUMMULTBY k l[0] 1e308 => -ERR numeric overflow
        JSON.NUMMULTBY k l[0] -1 => -ERR numeric overflow
        JSON.NUMINCRBY k l[0] -2 => 9223372036854775807 => *1 :9223372036854775807
        JSON.GET k l => [9223372036854775807,9223372036854775813]
        "#,
    );
}

#[test]
fn a_space_is_no_path_and_a_format_may_follow_a_path() {
    check(
        r#"
        JSON.SET k · null => -Error occurred…
        JSON.SET k $ {"a":[1]} => +OK
        JSON.GET k $.a[0] FORMAT EXPAND => [1] => *1 *1 :1
        JSON.GET k $.a[0] FORMAT NO => -ERR wrong reply format
        "#,
    );
}

#[test]
fn level_5_keeps_its_results() {
    check_on(
        at_level_5,
        r#"
        JSON.SET k · {"a":1,"b":2,"l":[9223372036854775807,9223372036854775808]} => +OK
        JSON.SET k $["\u00e9\x"] 3 => +OK
        JSON.DEL k a => :1
        JSON.NUMINCRBY k l[0] 1 => -ERR numeric overflow
        JSON.NUMINCRBY k l[1] 1 => 9.223372036854776e18 => *1 ,…
        JSON.GET k => {"b":2,"l":[9223372036854775807,9.223372036854776e18],"\\u00e9\\x":3}
        JSON.GET k $.b FORMAT EXPAND => -ERR FORMAT argument… => *1 *1 :2
        "#,
    );
}

#[test]
fn the_release_of_a_source_decides_about_an_emptied_document() {
    for (release, reply, text) in [
        ("7.4.0", ":1", "{}"),
        ("8.0.0", ":1", "_"),
        (
            "",
            "-ERR the source's RedisJSON (version unknown…",
            r#"{"a":1}"#,
        ),
    ] {
        let script = format!(
            "JSON.SET k $ {{\"a\":1}} => +OK \n JSON.DEL k $.a => {reply} \n JSON.GET k => {text}"
        );
        check_on(|| replaying(release), &script);
    }
}

#[test]
fn the_writes_of_a_source_follow_the_rules_that_all_releases_share() {
    check_on(
        || replaying("8.8.0"),
        r#"
        JSON.SET k $ {"a":1} => +OK
        JSON.SET k $["·a"] 2 => +OK
        JSON.MSET k $.b 3 k $.b 4 k $.c 5 => +OK
        JSON.GET k => {"a":2,"b":3,"c":5}
        JSON.MSET k $ {"b":0} k $.a 6 k $.b 7 => +OK
        JSON.GET k => {"b":7}
        "#,
    );
}

#[test]
fn a_write_that_its_source_may_have_read_differently_fails() {
    let text = r#"{"a":[9223372036854775807],"ab":[1,2],"s":"é"}"#;
    for (words, old, new) in [
        (["JSON.SET", r#"$["\\"]"#, "1"], "8.4.0", Some("8.6.0")),
        (["JSON.SET", "$[?(@[*]==2)]", "1"], "8.6.0", Some("8.8.0")),
        (["JSON.SET", "$.*", "1"], "8.0.0", Some("8.4.0")),
        (["JSON.NUMINCRBY", "$.a[0]", "1"], "7.4.0", Some("8.8.0")),
        (["JSON.SET", "$[?(@=~'(?i)É')]", "1"], "8.8.0", None),
    ] {
        let reply = |release: &str| {
            let mut replica = replaying(release);
            call(&mut replica, &["JSON.SET", "k", "$", text]);
            call(&mut replica, &[words[0], "k", words[1], words[2]])
        };
        let error = reply(old);
        assert!(
            error.contains("may differ from Quorate"),
            "{words:?}: {error}"
        );
        assert!(
            !new.is_some_and(|it| reply(it).starts_with('-')),
            "{words:?}"
        );
    }
}
