//! Gives each command that takes many keys or ids more cold ones than one fetch holds, and counts its stalls.

use kv::ReadOutcome;
use kv_testing::requests::commands;

use super::node::{Pair, numbered, request};
use crate::support::spec_of;

/// The cache then holds a few bales, and a backlog has loose ends.
const END_BYTES: usize = 8 << 10;

/// Each value has a bale of its own, and together they exceed a fetch by half.
const KEY_COUNT: usize = 1_000;
const VALUE_BYTES: usize = 13_000;

/// The same for the entries of one stream, of which a bale has about 30.
const ENTRY_COUNT: usize = 7_000;
const ENTRY_BYTES: usize = 1_900;

/// In a line, `<...>` is repeated with each number in place of `#`, and `?` is the number of repetitions.
const OF_STRINGS: &[&str] = &[
    "MGET <k#>",
    "EXISTS <k#>",
    "TOUCH <k#>",
    "MSETNX <k# v>",
    "MSETEX ? <k# v> NX",
    "PFCOUNT <k#>",
    "PFMERGE to <k#>",
    "BITOP OR to <k#>",
    "SORT numbers BY k* ALPHA GET k* LIMIT 5 900 STORE to",
    "SORT_RO members BY k* ALPHA LIMIT 0 1",
    "SORT_RO scores BY k* ALPHA LIMIT 0 1",
    "SINTER <k#>",
    "SUNION <k#>",
    "SDIFF <k#>",
    "SINTERCARD ? <k#>",
    "SINTERSTORE to <k#>",
    "SUNIONSTORE to <k#>",
    "SDIFFSTORE to <k#>",
    "ZINTER ? <k#>",
    "ZUNION ? <k#>",
    "ZDIFF ? <k#>",
    "ZINTERCARD ? <k#>",
    "ZINTERSTORE to ? <k#>",
    "ZUNIONSTORE to ? <k#>",
    "ZDIFFSTORE to ? <k#>",
    "ZMPOP ? <k#> MIN",
    "BZMPOP 1 ? <k#> MIN",
    "BZPOPMIN <k#> 1",
    "BZPOPMAX <k#> 1",
    "LMPOP ? <k#> LEFT",
    "BLMPOP 1 ? <k#> LEFT",
    "BLPOP <k#> 1",
    "BRPOP <k#> 1",
    "EVAL return#redis.call('mget',unpack(KEYS)) ? <k#>",
];

/// Each of these needs all values anew.
const REMOVALS: &[&str] = &["DEL <k#>", "UNLINK <k#>", "MSET <k# v>"];

const OF_DOCUMENTS: &[&str] = &[
    "JSON.MGET <k#> $.n",
    "EVAL return#redis.call('json.mget',unpack(ARGV)) 0 <k#> $.n",
    "JSON.MSET <k# $.n 0>",
];

/// The ids are far apart, and their entries are pending.
const OF_IDS: &[&str] = &[
    "XCLAIM k g d 0 <#> JUSTID",
    "XNACK k g FAIL IDS ? <#> FORCE",
    "XREADGROUP GROUP g e CLAIM 0 COUNT 200 STREAMS k >",
    "XREADGROUP GROUP g e CLAIM 0 STREAMS k >",
    "XAUTOCLAIM k g d 0 0 COUNT 9999 JUSTID",
    "XACK k other <#>",
    "XACKDEL k g IDS ? <#>",
    "XDELEX k DELREF IDS ? <#>",
    "XDEL k <#>",
    "XTRIM k MAXLEN 5 DELREF",
];

const OF_STREAMS: &[&str] = &[
    "XREAD COUNT 1 STREAMS <k#> <50>",
    "XREADGROUP GROUP g c COUNT 1 STREAMS <k#> <>>",
];

#[test]
fn each_command_with_many_keys_or_ids_has_a_line() {
    let lines = [OF_STRINGS, REMOVALS, OF_DOCUMENTS, OF_IDS, OF_STREAMS].concat();
    let names = Vec::from_iter(lines.iter().map(|it| spec_of(&request(it).args()).name));
    let repeats = |syntax: &str| {
        let mut repeated = syntax
            .split('[')
            .skip(1)
            .map(|it| it.split(']').next().unwrap_or(it));
        repeated.any(|it| it.ends_with("...") && (it.contains("key ") || it.starts_with("id ")))
    };
    // Each command of a script passes the gate by itself, and DEBUG is for tests.
    let is_exempt = |name: &str| {
        ["eval", "fcall", "digest"]
            .iter()
            .any(|it| name.starts_with(it))
    };
    let missing = commands()
        .filter(|it| repeats(it.arguments) && !is_exempt(it.name) && !names.contains(&it.name));
    assert_eq!(Vec::from_iter(missing.map(|it| it.name)), [""; 0]);
}

#[test]
fn many_cold_strings_cause_no_stall() {
    let mut pair = filled("SET k# @");
    for line in ["RPUSH numbers <#>", "SADD members <#>", "ZADD scores <# #>"] {
        pair.run(&expand(line, 1..=KEY_COUNT));
    }
    for replica in [&mut pair.cold.replica, &mut pair.resident] {
        replica.set_room(1 << 30);
    }
    check(&mut pair, OF_STRINGS, |_| 1..=KEY_COUNT);
}

#[test]
fn a_feed_shows_many_removed_values_without_a_stall() {
    for line in REMOVALS {
        let mut pair = filled("SET k# @");
        pair.run("QUORATE FEED CREATE feed VALUES 1mb");
        check(&mut pair, &[line], |_| 1..=KEY_COUNT);
    }
}

#[test]
fn many_cold_documents_cause_no_stall() {
    let mut pair = filled(r#"JSON.SET k# $ {"n":#,"t":"@"}"#);
    check(&mut pair, OF_DOCUMENTS, |_| 1..=KEY_COUNT);
}

#[test]
fn the_fields_of_an_entry_are_no_options_for_the_gate() {
    let mut pair = Pair::new(END_BYTES);
    for number in 1..=ENTRY_COUNT {
        pair.run(&numbered("XADD k # f @", number, ENTRY_BYTES));
    }
    let mut counts = |line: &str| {
        pair.cold.cool();
        pair.cold.disk.take_counts();
        pair.run(&line.replace('#', &(ENTRY_COUNT / 2).to_string()));
        pair.cold.disk.take_counts()
    };
    assert_eq!(counts("XADD k * maxlen # delref yes"), (0, 0));
    let (read_count, stall_count) = counts("XADD k MAXLEN # * f v");
    assert!(read_count > 0 && stall_count == 0);
}

#[test]
fn many_far_ids_cause_no_stall() {
    let mut pair = Pair::new(END_BYTES);
    for number in 1..=ENTRY_COUNT {
        pair.run(&numbered("XADD k # f @", number, ENTRY_BYTES));
    }
    pair.run("XGROUP CREATE k g 0");
    check(&mut pair, &["XREADGROUP GROUP g c STREAMS k >"], |_| 0..0);
    check(&mut pair, OF_IDS, |line| {
        (1 + line..ENTRY_COUNT).step_by(25)
    });
}

#[test]
fn many_long_streams_cause_no_stall() {
    const STREAM_COUNT: usize = 200;
    let mut pair = Pair::new(END_BYTES);
    let fill = "EVAL for^i=1,120^do^redis.call('xadd','k#',i,'f','@')end 0";
    for number in 1..=STREAM_COUNT {
        pair.run(&numbered(fill, number, ENTRY_BYTES));
        pair.run(&format!("XGROUP CREATE k{number} g 50"));
    }
    check(&mut pair, OF_STREAMS, |_| 1..=STREAM_COUNT);
}

fn filled(line: &str) -> Pair {
    let mut pair = Pair::new(END_BYTES);
    for number in 1..=KEY_COUNT {
        pair.run(&numbered(line, number, VALUE_BYTES));
    }
    pair
}

/// Runs each line on cold data, while changes are recorded for Redis replicas. `numbers` gets its place.
fn check<I: Iterator<Item = usize> + Clone>(
    pair: &mut Pair,
    lines: &[&str],
    numbers: impl Fn(usize) -> I,
) {
    let mut stalled = Vec::new();
    pair.cold
        .replica
        .store
        .state_mut()
        .changes
        .set_recording(true);
    for (place, line) in lines.iter().enumerate() {
        pair.cold.cool();
        assert!(pair.cold.store().spilled_bytes() > 10 << 20, "{line}");
        let reply = pair.run(&expand(line, numbers(place)));
        assert!(
            !reply.starts_with('-') || reply.starts_with("-WRONGTYPE"),
            "{line}: {reply}"
        );
        let (_, stall_count) = pair.cold.disk.take_counts();
        stalled.extend((stall_count > 0).then_some((line, stall_count)));
        pair.cold.replica.store.take_changes().expect("they fit");
    }
    assert_eq!(stalled, []);
}

fn expand(line: &str, numbers: impl Iterator<Item = usize> + Clone) -> String {
    let line = line.replace('?', &numbers.clone().count().to_string());
    let mut parts = line.split('<');
    let mut expanded = String::from_iter(parts.next());
    for part in parts {
        let (repeated, rest) = part.rsplit_once('>').expect("a repetition ends");
        let words = numbers
            .clone()
            .map(|it| repeated.replace('#', &it.to_string()));
        expanded += &(Vec::from_iter(words).join(" ") + rest);
    }
    expanded
}

/// While the disk hangs, each turn asks again for the bales of the next commands, and the cache drops most of them.
#[test]
fn a_bale_is_queued_once_however_often_it_is_requested() {
    const NEXT_COUNT: usize = 50;
    let mut pair = filled("SET k# @");
    let node = &mut pair.cold;
    node.disk.cool(&mut node.replica);
    let first: [&[u8]; 2] = [b"GET", b"k500"];
    node.replica.store.begin_turn(node.replica.steps_per_turn);
    assert_eq!(
        node.replica.execute_for_a_turn(&first).1,
        ReadOutcome::Paused
    );
    let (store, get) = (&node.replica.store, spec_of(&first));
    for _ in 0..10 {
        let mut prefetch = store
            .prefetch()
            .expect("the first command waits for the disk");
        for number in 1..=NEXT_COUNT {
            prefetch.add(Some(get), 0, &[b"GET", format!("k{number}").as_bytes()]);
        }
    }
    let queued = std::iter::from_fn(|| store.spill().read_next().then_some(()));
    // A few of the values stay in memory.
    let count = queued.count();
    assert!(
        (NEXT_COUNT / 2..=1 + NEXT_COUNT).contains(&count),
        "{count}"
    );
}
