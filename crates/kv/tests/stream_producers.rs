//! XADD IDMP, and the other parts of Redis 8.8's streams that depend on time or the feature level.

use crate::support::Replica;

/// Returns the field of `XINFO STREAM s` with this name.
fn info(replica: &mut Replica, name: &str) -> String {
    let reply = replica.run("XINFO STREAM s");
    let mut parts = reply.split('|').skip_while(|part| *part != name);
    parts.nth(1).unwrap_or_default().to_owned()
}

fn dump(replica: &Replica, key: &str) -> Vec<u8> {
    let (args, mut reply): ([&[u8]; 2], _) = ([b"DUMP", key.as_bytes()], Vec::new());
    let env = kv::ReadEnv {
        wall_ms: 0,
        seed: 0,
    };
    let out = &mut resp::Encoder::new(&mut reply, resp::Protocol::Resp2);
    let spec = crate::support::spec_of(&args);
    assert_eq!(
        replica.store.read(spec, 0, &args, &env, out),
        kv::ReadOutcome::Done
    );
    let start = reply
        .iter()
        .position(|byte| *byte == b'\n')
        .expect("a header");
    reply[start + 1..reply.len() - 2].to_vec()
}

/// Returns a replica whose stream `s` has receipts of two producers and two released entries.
fn filled() -> Replica {
    let mut replica = Replica::new();
    for line in [
        "XADD s IDMP p a * f 1",
        "XADD s IDMP p b * f 2",
        "XADD s IDMPAUTO q * f 3",
        "XGROUP CREATE s g 0",
        "XGROUP CREATE s h 0",
        "XREADGROUP GROUP g c STREAMS s >",
        "XNACK s g FAIL IDS 2 1000000-2 1000000-0",
    ] {
        assert!(!replica.run(line).starts_with('-'), "{line}");
    }
    replica
}

#[test]
fn an_id_is_remembered_for_its_duration_of_log_time() {
    let mut replica = Replica::new();
    replica.run("QUORATE SET stream-idmp-duration 2");
    replica.expect(&[("XADD s IDMP p a * f 1", "$9|1000000-0|")]);
    replica.advance(1_999);
    replica.expect(&[
        ("XADD s IDMP p a * f 2", "$9|1000000-0|"),
        ("XLEN s", ":1|"),
    ]);
    assert_eq!(info(&mut replica, "pids-tracked"), ":1");
    replica.advance(1);
    assert_eq!(info(&mut replica, "pids-tracked"), ":0");
    assert_eq!(info(&mut replica, "iids-tracked"), ":0");
    replica.expect(&[
        ("XADD s IDMP p a * f 3", "$9|1002000-0|"),
        ("XLEN s", ":2|"),
    ]);
    assert_eq!(info(&mut replica, "iids-added"), ":2");
    assert_eq!(info(&mut replica, "iids-duplicates"), ":1");
}

#[test]
fn the_memory_of_ids_is_counted_and_bounded() {
    // One busy producer meets the limit of ids. Many short-lived ones meet the duration.
    for (producer_count, step_ms) in [(1, 0), (10_000, 100)] {
        let mut replica = Replica::new();
        replica.run("QUORATE SET stream-idmp-duration 1 stream-idmp-maxsize 10");
        let mut sizes = Vec::new();
        for round in 1_000..1_600 {
            replica.advance(step_ms);
            let producer = 10_000 + round % producer_count;
            replica.run(&format!("XADD s IDMP {producer} {round} MAXLEN 0 * f v"));
            sizes.push(replica.store.data_bytes());
        }
        assert_eq!(info(&mut replica, "iids-tracked"), ":10");
        assert!(sizes[0] < sizes[9]);
        assert_eq!(sizes[200], sizes[599]);
    }
}

#[test]
fn producers_with_similar_names_keep_their_own_ids() {
    let mut replica = Replica::new();
    replica.run("QUORATE SET stream-idmp-maxsize 1");
    let names: [[&[u8]; 2]; 5] = [
        [b"a", b"bc"],
        [b"ab", b"c"],
        [b"a\xff", b"c"],
        [b"b\0", b"c"],
        [b"\xff", b"c"],
    ];
    for [producer, id] in names.iter().chain(&names) {
        replica.run_args(&[b"XADD", b"s", b"IDMP", producer, id, b"*", b"f", b"v"]);
    }
    replica.expect(&[("XLEN s", ":5|")]);
    assert_eq!(info(&mut replica, "pids-tracked"), ":5");
}

#[test]
fn ids_and_released_entries_survive_snapshots_copies_and_dumps() {
    let original = filled();
    let mut replica = original.reloaded();
    assert_eq!(replica.store.state_hash(), original.store.state_hash());
    assert_eq!(replica.store.rolling_hash(), original.store.rolling_hash());
    assert_eq!(replica.store.data_bytes(), original.store.data_bytes());
    replica.run("COPY s copy");
    let payload = dump(&replica, "s");
    assert_eq!(
        replica.run_args(&[b"RESTORE", b"restored", b"0", &payload]),
        "+OK|"
    );
    let claimed =
        "*2|*4|$9|1000000-2|*2|$1|f|$1|3|:1000000|:1|*4|$9|1000000-0|*2|$1|f|$1|1|:1000000|:1|";
    for key in ["s", "copy", "restored"] {
        assert_eq!(
            replica.run(&format!("XADD {key} IDMP p b * f 9")),
            "$9|1000000-1|"
        );
        assert_eq!(
            replica.run(&format!("XADD {key} IDMPAUTO q * f 3")),
            "$9|1000000-2|"
        );
        let reply = replica.run(&format!("XREADGROUP GROUP g d CLAIM 500 STREAMS {key} >"));
        assert!(reply.ends_with(claimed), "{reply}");
    }
}

#[test]
fn the_hashes_of_the_state_cover_the_ids() {
    let [first, second] = ["a", "b"].map(|id| {
        let mut replica = Replica::new();
        replica.run(&format!("XADD s IDMP p {id} * f v"));
        [
            replica.store.state_hash().to_string(),
            replica.store.rolling_hash().to_string(),
        ]
    });
    assert!(first[0] != second[0] && first[1] != second[1]);
}

#[test]
fn level_4_has_the_streams_of_redis_7() {
    let payload = dump(&filled(), "s");
    let mut replica = Replica::new();
    replica.store.set_feature_level(4);
    assert_eq!(
        replica.run_args(&[b"RESTORE", b"s", b"0", &payload]),
        "+OK|"
    );
    assert_eq!(info(&mut replica, "iids-added"), "");
    for line in [
        "XADD s IDMP p a * f v",
        "XADD s ACKED * f v",
        "XTRIM s MAXLEN 0 DELREF",
        "XREADGROUP GROUP g c CLAIM 0 STREAMS s >",
        "XDELEX s IDS 1 1",
    ] {
        assert!(replica.run(line).contains("feature level 5"), "{line}");
    }
    replica.expect(&[
        ("XPENDING s g - + 1", "*1|*4|$9|1000000-0|$0||:1000000|:1|"),
        ("XADD s 2000000 idmp acked", "$9|2000000-0|"),
        ("XDEL s 2000000", ":1|"),
        ("XSETID s 1500000", "+OK|"),
        ("XGROUP SETID s h 0 ENTRIESREAD 99", "+OK|"),
    ]);
    assert!(replica.run("XINFO GROUPS s").contains("entries-read|:99|"));
    assert!(
        replica
            .run("XREAD STREAMS a b 0")
            .contains("Unbalanced XREAD")
    );
    replica.store.set_feature_level(5);
    assert_eq!(info(&mut replica, "iids-added"), ":0");
}

#[test]
fn a_read_in_a_script_does_not_wait() {
    let mut replica = Replica::new();
    let script = b"return redis.call('XREAD', 'BLOCK', 0, 'STREAMS', 's', '$')";
    for name in ["EVAL", "EVAL_RO"] {
        assert_eq!(replica.run_args(&[name.as_bytes(), script, b"0"]), "$-1|");
        assert!(replica.sequel.is_none());
    }
}
