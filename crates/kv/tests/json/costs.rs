//! The work and the memory of documents, and their limits.

use std::ops::ControlFlow;

use kv::MemoryRoom;
use kv::export::{Contents, Export, Survey, Target};

use super::{assert_reloads, at_level_5, call, container, contents, run};
use crate::allocations::Meter;
use crate::support::{Replica, spec_of};

fn with_document(text: &str) -> Replica {
    let mut replica = Replica::new();
    assert_eq!(call(&mut replica, &["JSON.SET", "k", "$", text]), "+OK");
    replica
}

/// Returns an object of two children: an array and an object of `count` children each.
fn wide(count: usize) -> String {
    let array = container("[]", count, |number| number.to_string());
    let object = container("{}", count, |number| format!("\"m{number}\":{number}"));
    format!(r#"{{"array":{array},"object":{object}}}"#)
}

#[test]
fn a_change_among_100_000_children_costs_its_path_also_under_a_snapshot() {
    let mut replica = with_document(&wide(100_000));
    for line in [
        "JSON.NUMINCRBY k $.array[54321] 1",
        "JSON.ARRINSERT k $.array 777 true",
        "JSON.ARRPOP k $.array 0",
        "JSON.SET k $.object.m54321 [1]",
        "JSON.SET k $.object.new 1",
        "JSON.MERGE k $.object {\"m7\":null,\"m8\":{}}",
        "JSON.DEL k $.object.m500",
        "JSON.ARRTRIM k $.array 30000 60000",
        "JSON.CLEAR k $.object",
    ] {
        let snapshot = replica.store.freeze();
        let (meter, before) = (Meter::start(), replica.store.applied_steps());
        let reply = run(&mut replica, line);
        let (bytes, steps) = (meter.peak_bytes(), replica.store.applied_steps() - before);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
        assert!(
            bytes < 20_000 && steps < 1_000,
            "{line}: {bytes} bytes, {steps} steps"
        );
        drop(snapshot);
    }
}

#[test]
fn a_snapshot_spans_blocks_and_does_not_see_later_changes() {
    let text = wide(12_000);
    let mut replica = with_document(&text);
    let snapshot = replica.store.freeze();
    let blocks = Vec::from_iter(replica.store.freeze().blocks().map(Result::unwrap));
    assert!(blocks.len() > 2, "{} blocks", blocks.len());
    assert_eq!(run(&mut assert_reloads(&replica), "JSON.GET k"), text);
    run(&mut replica, "JSON.SET k $.*[5] 0");
    run(&mut replica, "JSON.DEL k $.object");
    assert!(snapshot.blocks().map(Result::unwrap).eq(blocks));
}

#[test]
fn changed_copies_load_in_the_memory_that_they_had() {
    let meter = Meter::start();
    let mut replica = with_document(&wide(4_000));
    for copy in 0..10 {
        run(&mut replica, &format!("COPY k c{copy}"));
        run(&mut replica, "JSON.ARRINSERT k $.array 0 1");
        run(&mut replica, &format!("JSON.DEL k $.object.m{copy}"));
    }
    let (held, meter) = (meter.bytes(), Meter::start());
    let _loaded = replica.reloaded();
    assert!(
        meter.bytes() < held + held / 4,
        "{held} bytes became {}",
        meter.bytes()
    );
}

#[test]
fn small_parts_with_many_owners_load_in_the_memory_that_they_had() {
    let text = |number: usize| format!("\"{number:0300}\"");
    let rows = container("[]", 100, |row| format!("[{row}{}]", ",0".repeat(20)));
    let small = format!(r#"{{"a":[[1],{{}}],{}:{{"b":2}}}}"#, text(0));
    let strings = container("{}", 32, |number| format!("\"{number}\":{}", text(number)));
    let on_matches = |value: &str| vec![format!("JSON.SET k $[*][1:] {value}")];
    let copies = (0..100).flat_map(|it| [format!("COPY k {it}"), format!("JSON.SET {it} 0 {it}")]);
    for (document, lines) in [
        (&rows, on_matches(&text(1))),
        (&rows, on_matches(&small)),
        (&strings, copies.collect()),
    ] {
        let mut replica = with_document("1");
        run(&mut replica, "EXISTS k");
        let meter = Meter::start();
        let empty = replica.reloaded();
        let (empty_bytes, meter) = (meter.bytes(), Meter::start());
        call(&mut replica, &["JSON.SET", "k", "$", document]);
        for line in &lines {
            assert!(!run(&mut replica, line).starts_with('-'), "{line}");
        }
        while replica.store.tidy() {}
        let (held, meter) = (meter.bytes(), Meter::start());
        let loaded = assert_reloads(&replica);
        let bytes = meter.bytes() - empty_bytes;
        assert!(bytes < held + held / 4, "{held} bytes became {bytes}");
        drop((empty, loaded));
    }
}

/// Gives writes their least room, 16 MiB.
fn fill_memory(replica: &mut Replica) {
    let (bytes, data_bytes) = (1, replica.store.data_bytes());
    let args = MemoryRoom { bytes, data_bytes }.to_args();
    let spec = spec_of(&[b"QUORATE", b"SET"]);
    replica.write_as(spec, &args.each_ref().map(Vec::as_slice));
}

#[test]
fn a_write_pays_for_the_shared_parts_that_it_copies() {
    let string = format!("\"{}\"", "x".repeat(100_000));
    let object = |child: &str| {
        container("{}", 32, |it| {
            format!("\"{it}\":{}", [child, "0"][it.min(1)])
        })
    };
    let nested = (0..20).fold("[true,1]".to_owned(), |child, _| object(&child));
    let deep = format!("$[*]{}", ".0".repeat(20));
    for (count, value, write) in [
        (300, &string, r#"JSON.STRAPPEND k $[*] "!""#.to_owned()),
        (800, &nested, format!("JSON.TOGGLE k {deep}[0]")),
        (800, &nested, format!("JSON.MERGE k {deep} 1")),
    ] {
        let mut replica = with_document(&container("[]", count, |_| "0".into()));
        assert_eq!(call(&mut replica, &["JSON.SET", "k", "$[*]", value]), "+OK");
        run(&mut replica, "COPY k kept");
        fill_memory(&mut replica);
        let meter = Meter::start();
        let reply = run(&mut replica, &write);
        assert!(reply.contains("the free memory"), "{write}: {reply:.99}");
        assert!(meter.peak_bytes() < 20 << 20, "{}", meter.peak_bytes());
    }
}

#[test]
fn a_transaction_pays_for_the_strings_that_its_commands_copy() {
    let mut replica = with_document("[0,0,0,0]");
    let string = format!("\"{}\"", "x".repeat(1 << 20));
    call(&mut replica, &["JSON.SET", "k", "$[*]", &string]);
    let keys = ["a", "b", "c", "d", "e"];
    for key in keys {
        call(&mut replica, &["COPY", "k", key]);
    }
    fill_memory(&mut replica);
    replica.begin_entry();
    replica.store.begin_transaction();
    let mut append =
        |key: &str| replica.run_in_entry(&[b"JSON.STRAPPEND", key.as_bytes(), b"$[*]", b"\"!\""]);
    assert_eq!(
        keys.iter().position(|key| append(key).starts_with("-OOM")),
        Some(3)
    );
}

#[test]
fn a_filter_pays_for_an_operand_with_many_values() {
    let mut replica = with_document(&("[".repeat(100) + &"]".repeat(100)));
    fill_memory(&mut replica);
    let reply = run(&mut replica, "JSON.DEL k $[?(@..*..*..*..*)]");
    assert!(reply.contains("the free memory"), "{reply}");
}

#[test]
fn a_repeated_class_counts_with_its_ranges() {
    let class = String::from_iter(('\u{80}'..'\u{7fe}').step_by(2));
    let line = format!("JSON.GET k $[?(@=~'[{class}]{{1000}}x')]");
    let mut replica = with_document(r#"["ann@example.org"]"#);
    let reply = run(&mut replica, &line);
    assert!(
        reply.contains("expression in the path is too large"),
        "{reply}"
    );
    let address = "JSON.GET k $[?(@=~'^[a-zA-Z0-9._%+-]{1,64}@[a-zA-Z0-9.-]{1,255}$')]";
    assert_eq!(run(&mut replica, address), r#"["ann@example.org"]"#);
    let mut replica = at_level_5();
    run(&mut replica, "JSON.SET k $ []");
    assert_eq!(run(&mut replica, &line), "[]");
}

#[test]
fn an_export_holds_no_whole_text() {
    let string = format!("\"{}\"", "x".repeat(1 << 20));
    let mut replica = with_document("[0,0,0,0]");
    call(&mut replica, &["JSON.SET", "k", "$[*]", &string]);
    let frozen = replica.store.freeze();
    let (survey, meter, mut bytes) = (
        Survey::of(Contents::ALL, &frozen).unwrap(),
        Meter::start(),
        0,
    );
    let mut sink = |piece: &[u8]| {
        bytes += piece.len();
        ControlFlow::Continue(())
    };
    let mut export = Export::new(&survey, Target::Redis70, &mut sink);
    assert!(export.add_frozen(frozen).unwrap().is_continue());
    assert_eq!(export.finish(), ControlFlow::Continue(1));
    assert!(
        bytes > 4 << 20 && meter.peak_bytes() < 1 << 20,
        "{}",
        meter.peak_bytes()
    );
}

#[test]
fn memory_stays_below_twice_its_count_and_is_freed_in_steps() {
    let shapes = ["1", "[1]", "{}", r#"{"a":1}"#, r#""fifteen letters""#];
    let arrays = shapes.map(|shape| container("[]", 6_000, |_| shape.into()));
    for text in arrays.into_iter().chain([wide(3_000)]) {
        let mut replica = with_document("1");
        // The first key that is found allocates the keyspace's hints, whose size is fixed.
        run(&mut replica, "EXISTS k");
        let (meter, before) = (Meter::start(), replica.store.data_bytes());
        call(
            &mut replica,
            &["JSON.SET", "k", "$", &format!("[0,{text}]")],
        );
        run(&mut replica, "JSON.DEL k $[1][::2]");
        while replica.store.tidy() {}
        let (held, counted) = (meter.bytes(), replica.store.data_bytes() - before);
        assert!(held < 2 * counted, "{}: {held} of {counted}", &text[..20]);
        let usage: u64 = run(&mut replica, "MEMORY USAGE k")[1..]
            .parse()
            .expect("a number");
        assert!(usage.abs_diff(counted) < 300, "{usage} and {counted}");

        run(&mut replica, "JSON.DEL k $[1]");
        assert!(
            meter.bytes() > held / 2,
            "{} was freed at once",
            &text[..20]
        );
        while replica.store.tidy() {}
        assert!(meter.bytes() < 4_000, "{} bytes are left", meter.bytes());
    }
}

#[test]
fn no_command_nests_deeper_than_the_limit() {
    const TOO_DEEP: &str = "-ERR recursion limit exceeded";
    let nested = |depth: usize| {
        format!(
            "{}[]{}",
            r#"{"a":"#.repeat(depth - 1),
            "}".repeat(depth - 1)
        )
    };
    let mut replica = with_document(&nested(127));
    let deepest = format!("${}", ".a".repeat(126));
    for text in [nested(128), "[".repeat(1_000_000)] {
        let reply = call(&mut replica, &["JSON.SET", "k", "$", &text]);
        assert!(reply.starts_with("-recursion limit exceeded at"), "{reply}");
    }
    for (command, path, text) in [
        ("JSON.SET", deepest.as_str(), "[[]]"),
        ("JSON.SET", "$.new", &nested(127)),
        ("JSON.MSET", "$.a", &nested(127)),
        ("JSON.MERGE", &deepest, &nested(127)),
        ("JSON.ARRAPPEND", &deepest, "{}"),
    ] {
        assert_eq!(call(&mut replica, &[command, "k", path, text]), TOO_DEEP);
    }
    assert_eq!(run(&mut replica, "JSON.GET k"), nested(127));
    assert_eq!(
        call(&mut replica, &["JSON.ARRAPPEND", "k", &deepest, "1"]),
        "*1 :1"
    );
    assert_reloads(&replica);
    let filters = format!("${}{}", "[?@".repeat(5_000), "]".repeat(5_000));
    let reply = call(&mut replica, &["JSON.GET", "k", &filters]);
    assert!(
        reply.starts_with("-ERR a path may nest at most 32"),
        "{reply}"
    );
}

#[test]
fn no_command_grows_a_document_beyond_the_limit() {
    let text = container("[]", 3_000, |_| "0".into());
    let mut replica = with_document(&text);
    let large = format!("\"{}\"", "a".repeat(100_000));
    let reply = call(&mut replica, &["JSON.SET", "k", "$[*]", &large]);
    assert!(
        reply.starts_with("-ERR a JSON document may take at most 256 MiB"),
        "{reply}"
    );
    assert_eq!(run(&mut replica, "JSON.GET k"), text);
}

#[test]
fn costly_paths_pause_and_end_by_the_budget() {
    let text = format!(
        "{}\"{}\"{}",
        "[".repeat(100),
        "a".repeat(5_000),
        "]".repeat(100)
    );
    let mut replica = with_document(&text);
    replica.steps_per_turn = 10_000;
    run(&mut replica, "QUORATE SET command-steps-max 100000");
    let before = contents(&replica);
    for (line, pauses) in [
        ("JSON.GET k $..*..*..*..*..no", true),
        ("JSON.SET k $..*..*..*..* 1", true),
        ("JSON.DEL k $[?(@..*..*..*..*..no)]", false),
        ("JSON.DEL k $..[?(@=~'(a{1,30}){1,30}b')]", false),
    ] {
        let (reply, pause_count) = (
            run(&mut replica, line),
            std::mem::take(&mut replica.pause_count),
        );
        assert!(
            reply.contains("100000 steps (command-steps-max)"),
            "{line}: {reply}"
        );
        assert!(!pauses || pause_count > 5, "{line}: {pause_count} pauses");
        assert!(contents(&replica) == before, "{line}");
    }
    run(&mut replica, "QUORATE SET command-steps-max 300000000");
    for (pattern, error) in [
        ("(a{1,90}){1,90}b", "-ERR a filter in the path took more"),
        (
            "((a{99}){99}){99}",
            "-ERR a regular expression in the path is too large",
        ),
    ] {
        let reply = run(&mut replica, &format!("JSON.GET k $..[?(@=~'{pattern}')]"));
        assert!(reply.starts_with(error), "{pattern}: {reply}");
    }
}

#[test]
fn pauses_change_neither_replies_nor_charges() {
    let text = wide(1_500);
    let lines = [
        &format!("JSON.MSET k $ {text} j $ {text} k $.array[*] 1"),
        &format!("JSON.MERGE j $ {text}"),
        "JSON.NUMINCRBY k $..* 2",
        "JSON.GET k INDENT · $.array $..m7 object",
        "JSON.MGET k j $..*",
        "JSON.RESP j $.*",
        "JSON.OBJKEYS j object",
        "JSON.ARRINDEX j $['array','array'] 1499",
        "JSON.DEL j $.*[?(@>5)]",
    ];
    let [mut whole, mut paused] = [Replica::new(), Replica::new()];
    paused.steps_per_turn = 1;
    for line in lines {
        assert_eq!(run(&mut paused, line), run(&mut whole, line));
        assert_eq!(paused.store.applied_steps(), whole.store.applied_steps());
        assert!(
            std::mem::take(&mut paused.pause_count) > 0,
            "{}",
            &line[..12]
        );
    }
    assert_eq!(paused.store.state_hash(), whole.store.state_hash());
}
