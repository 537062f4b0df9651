//! Documents in scripts, transactions, events, feeds and feature levels.

use kv::{KeyEvent, WriteOutcome};

use super::{call, container, contents, run};
use crate::support::Replica;

#[test]
fn each_change_raises_one_event_of_class_d() {
    let mut replica = Replica::new();
    for (line, event) in [
        (r#"JSON.SET k $ {"a":[],"b":true,"n":1,"s":""}"#, "json.set"),
        ("JSON.SET k $.n 1 NX", ""),
        ("JSON.MSET k $.n 2", "json.mset"),
        ("JSON.MERGE k $.n 3", "json.merge"),
        ("JSON.NUMINCRBY k $.* 1", "json.numincrby"),
        ("JSON.NUMINCRBY k $.s 1", ""),
        ("JSON.NUMMULTBY k n 1", "json.nummultby"),
        ("JSON.NUMPOWBY k n 1", "json.numpowby"),
        ("JSON.TOGGLE k b", "json.toggle"),
        (r#"JSON.STRAPPEND k s "x""#, "json.strappend"),
        ("JSON.ARRPOP k $.a", ""),
        ("JSON.ARRAPPEND k a 1 2", "json.arrappend"),
        ("JSON.ARRINSERT k a 0 1", "json.arrinsert"),
        ("JSON.ARRINSERT k a 9 1", ""),
        ("JSON.ARRPOP k a", "json.arrpop"),
        ("JSON.ARRTRIM k a 0 0", "json.arrtrim"),
        ("JSON.CLEAR k a", "json.clear"),
        ("JSON.CLEAR k a", ""),
        ("JSON.DEL k $.no", ""),
        ("JSON.FORGET k a", "json.del"),
        ("JSON.DEL k", "json.del"),
    ] {
        let version = replica.store.version(0, b"k");
        run(&mut replica, line);
        let expected = (!event.is_empty()).then(|| (KeyEvent::Module(event), 0, "k".into()));
        let events = std::mem::take(&mut replica.effects.events);
        assert_eq!(events, Vec::from_iter(expected), "{line}");
        assert_eq!(
            replica.store.version(0, b"k") == version,
            event.is_empty(),
            "{line}"
        );
    }
    assert_eq!(replica.effects.created, ["k"]);
}

#[test]
fn a_feed_selects_changes_of_documents_by_class_d() {
    let mut replica = Replica::new();
    assert_eq!(run(&mut replica, "QUORATE FEED CREATE d EVENTS d"), "+OK");
    assert_eq!(run(&mut replica, "QUORATE FEED CREATE g EVENTS g"), "+OK");
    for line in [
        "JSON.SET k $ [1]",
        "SET s v",
        "JSON.ARRAPPEND k $ 2",
        "JSON.DEL k",
    ] {
        run(&mut replica, line);
    }
    let entries = run(&mut replica, "XRANGE d - +");
    let events = Vec::from_iter(entries.split(' ').filter(|it| it.starts_with("json.")));
    assert_eq!(events, ["json.set", "json.arrappend", "json.del"]);
    assert_eq!(run(&mut replica, "XLEN d"), ":3");
    assert_eq!(run(&mut replica, "XLEN g"), ":0");
}

#[test]
fn a_script_reads_and_changes_documents() {
    let script = "redis.call('JSON.SET', 'k', '$', cjson.encode({n = 1})) \
        local text = redis.call('JSON.NUMINCRBY', 'k', '$.n', 2) \
        local refused = redis.pcall('JSON.ARRPOP', 'k') \
        redis.setresp(3) \
        return {text, refused.err, redis.call('JSON.NUMINCRBY', 'k', '$.n', 2), redis.call('JSON.GET', 'k')}";
    let reply = call(&mut Replica::new(), &["EVAL", script, "0"]);
    assert_eq!(
        reply,
        r#"*4 [3] ERR Path does not exist or not an array *1 :5 {"n":5}"#
    );
}

#[test]
fn a_transaction_or_script_beyond_its_budget_is_undone() {
    let text = container("[]", 2_000, |number| number.to_string());
    let mut replica = Replica::new();
    call(&mut replica, &["JSON.SET", "k", "$", &text]);
    run(&mut replica, "QUORATE SET command-steps-max 20000");
    let before = contents(&replica);
    replica.effects.events.clear();

    replica.begin_entry();
    replica.store.begin_transaction();
    assert_eq!(replica.run_in_entry(&[b"JSON.ARRPOP", b"k"]), "$4|1999|");
    assert_eq!(
        replica.run_in_entry(&[b"JSON.SET", b"new", b"$", b"1"]),
        "+OK|"
    );
    let reply = replica.run_in_entry(&[b"JSON.NUMINCRBY", b"k", b"$[*]", b"1"]);
    assert!(reply.contains("nothing that it did took effect"), "{reply}");
    let script = "while true do redis.call('JSON.ARRAPPEND', 'k', '$', 1) end";
    let reply = call(&mut replica, &["EVAL", script, "0"]);
    assert!(reply.contains("nothing that it did took effect"), "{reply}");
    assert!(contents(&replica) == before);
    assert_eq!(replica.effects.events, []);

    replica.begin_entry();
    replica.store.begin_transaction();
    assert_eq!(
        replica.run_in_entry(&[b"JSON.ARRTRIM", b"k", b".", b"0", b"1"]),
        ":2|"
    );
    let outcome = replica.store.end_transaction(&mut replica.effects);
    assert_eq!(outcome, WriteOutcome::Done);
    assert_eq!(run(&mut replica, "JSON.GET k"), "[0,1]");
}

#[test]
fn level_4_has_no_documents() {
    let mut replica = Replica::new();
    replica.store.set_feature_level(4);
    let reply = run(&mut replica, "JSON.SET k $ 1");
    assert_eq!(
        reply,
        "-ERR JSON.SET needs feature level 5, this cluster runs at 4"
    );
    for call_json in ["'JSON.SET', 'k', '$', 1", "'JSON.GET', 'k'"] {
        let script = format!("return redis.pcall({call_json})");
        let reply = call(&mut replica, &["EVAL", &script, "0"]);
        assert_eq!(
            reply,
            call(
                &mut replica,
                &["EVAL", "return redis.pcall('NO.SUCH')", "0"]
            )
        );
    }
    assert_eq!(run(&mut replica, "DBSIZE"), ":0");
}
