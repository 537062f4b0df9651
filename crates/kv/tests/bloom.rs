//! Bloom filters: limits, chunks, payloads and copies. `golden/bloom.txt` has RedisBloom's replies.

use rdb::{Decoder, Element, Kind, Malformed, Pieces};
use resp::{Encoder, Protocol, Value};

use crate::allocations::Meter;
use crate::dump::dump;
use crate::support::{Replica, commands_in, spec_of};

const TOO_LARGE: &str =
    "-ERR the filter would exceed 512 MiB, so this was not stored; use several smaller filters|";
const BAD_FORMAT: &str = "-ERR Bad data format|";

fn items(count: usize) -> String {
    Vec::from_iter((0..count).map(|number| format!("m{number}"))).join(" ")
}

/// Returns a replica whose key `k` has two layers, of 40 bytes and of more than a mebibyte.
fn with_large_filter() -> Replica {
    let mut replica = Replica::new();
    replica.run("BF.RESERVE k 0.0000001 9 EXPANSION 30000");
    replica.run(&format!("BF.MADD k {}", items(14)));
    replica.expect(&[("BF.INFO k FILTERS", "*1|:2|"), ("BF.CARD k", ":14|")]);
    replica
}

fn digest(replica: &Replica, key: &str) -> u64 {
    rdb::crc64(0, rdb::payload::summed(&dump(replica, key)))
}

fn scandump(replica: &Replica, key: &str, iterator: i64) -> (i64, Vec<u8>) {
    let (iterator, mut reply) = (iterator.to_string(), Vec::new());
    let args = [b"bf.scandump", key.as_bytes(), iterator.as_bytes()];
    let (env, out) = (
        kv::ReadEnv {
            wall_ms: 0,
            seed: 1,
        },
        &mut Encoder::new(&mut reply, Protocol::Resp2),
    );
    let outcome = replica.store.read(spec_of(&args), 0, &args, &env, out);
    assert_eq!(outcome, kv::ReadOutcome::Done);
    let parsed = resp::ReplyParser::new().parse(&reply).expect("RESP");
    match parsed.expect("a whole reply").0.as_slice() {
        Some([Value::Integer(next), Value::Bulk(chunk)]) => (*next, chunk.clone()),
        other => panic!("{other:?}"),
    }
}

/// Cuts the payload of a filter into pieces of about `bytes`.
fn pieces_of(payload: &[u8], bytes: usize) -> Vec<Vec<u8>> {
    let payload = rdb::payload::open(payload).expect("a payload");
    let (mut pieces, mut done) = (Pieces::new(Kind::Bloom), Vec::new());
    let mut each = |element: Element<'_>| -> Result<(), Malformed> {
        pieces.push(element);
        if pieces.byte_count() >= bytes || matches!(element, Element::BloomHeader(_)) {
            done.push(pieces.next_piece());
        }
        Ok(())
    };
    let read = Decoder::new(payload.dialect).value(7, &mut &payload.contents[1..], &mut each);
    assert_eq!(read, Ok(rdb::Completeness::Whole));
    done
}

/// Gives `copy` the changes that `source` has recorded. Returns the names of their commands.
fn replay(source: &mut Replica, copy: &mut Replica) -> Vec<String> {
    let changes = source.store.take_changes().expect("the changes fit");
    let mut names = Vec::new();
    for words in commands_in(&changes) {
        let name = String::from_utf8_lossy(&words[0]).into_owned();
        if !["SELECT", "MULTI", "EXEC"].contains(&name.as_str()) {
            let reply = copy.run_args(&Vec::from_iter(words.iter().map(Vec::as_slice)));
            assert!(!reply.contains('-'), "{name}: {reply}");
            names.push(name);
        }
    }
    names
}

/// These replies come from the source of RedisBloom 8.8.
#[test]
fn parameters_have_the_ranges_of_redis_8() {
    let rate = "-ERR error rate must be in the range (0.000000, 1.000000)|";
    let capacity = "-ERR capacity must be in the range [1, 1073741824]|";
    let expansion = "-ERR expansion must be in the range [0, 32768]|";
    let mut replica = Replica::new();
    replica.expect(&[
        ("BF.RESERVE k 0 1", rate),
        ("BF.RESERVE k 1 1", rate),
        ("BF.RESERVE k 0.1 0", capacity),
        ("BF.RESERVE k 0.1 1073741825", capacity),
        ("BF.RESERVE k 0.1 1 EXPANSION -1", expansion),
        ("BF.RESERVE k 0.1 1 EXPANSION 32769", expansion),
        ("BF.RESERVE k 5e-324 1", "-ERR could not create filter|"),
        ("BF.INSERT k ERROR 1 ITEMS a", "-Bad error rate|"),
        ("BF.INSERT k CAPACITY 0 ITEMS a", "-Bad capacity|"),
        ("BF.INSERT k EXPANSION 32769 ITEMS a", "-Bad expansion|"),
        ("EXISTS k", ":0|"),
        ("BF.RESERVE a 0.9 100 EXPANSION 0", "+OK|"),
        ("BF.RESERVE b 0.25 100 NONSCALING EXPANSION 0", "+OK|"),
        ("BF.INFO a EXPANSION", "*1|$-1|"),
        ("BF.INSERT c EXPANSION 0 ITEMS a", "*1|:1|"),
        ("BF.INFO c EXPANSION", "*1|$-1|"),
    ]);
    assert_eq!(dump(&replica, "a"), dump(&replica, "b"));
}

#[test]
fn a_filter_has_all_its_items_and_keeps_its_error_rate_while_it_grows() {
    let (mut whole, mut paused) = (Replica::new(), Replica::new());
    paused.steps_per_turn = 2_000;
    let line = format!("BF.MADD k {}", items(3_000));
    assert_eq!(paused.run(&line), whole.run(&line));
    assert!(paused.pause_count > 10);
    assert_eq!(paused.store.state_hash(), whole.store.state_hash());
    assert_eq!(paused.effects.events.last(), whole.effects.events.last());
    let reply = paused.run(&format!("BF.MEXISTS k {}", items(6_000)));
    let answers = Vec::from_iter(reply.split('|').skip(1));
    assert!(answers[..3_000].iter().all(|it| *it == ":1"));
    let false_count = answers[3_000..].iter().filter(|it| **it == ":1").count();
    assert!((1..45).contains(&false_count), "{false_count}");
}

#[test]
fn a_known_item_is_no_change() {
    let mut replica = Replica::new();
    replica.run("BF.ADD k a");
    let event = (kv::KeyEvent::Module("bf.add"), 0, "k".to_owned());
    assert_eq!(std::mem::take(&mut replica.effects.events), [event]);
    replica.store.state_mut().changes.set_recording(true);
    replica.expect(&[("BF.MADD k a a", "*2|:0|:0|")]);
    assert_eq!(replica.effects.events, []);
    assert_eq!(replica.store.take_changes(), Ok(Vec::new()));
}

#[test]
fn a_huge_filter_is_refused_before_it_takes_memory() {
    let (mut replica, meter) = (Replica::new(), Meter::start());
    replica.expect(&[
        ("BF.RESERVE k 0.01 1073741824", TOO_LARGE),
        ("BF.INSERT k CAPACITY 1073741824 ITEMS a", TOO_LARGE),
        ("EXISTS k", ":0|"),
    ]);
    assert!(meter.peak_bytes() < 100_000, "{}", meter.peak_bytes());

    replica.run("BF.RESERVE k 1e-300 100 EXPANSION 32768");
    replica.run(&format!("BF.MADD k {}", items(100)));
    let before = digest(&replica, "k");
    let mixed = format!("*2|{TOO_LARGE}:0|");
    replica.expect(&[("BF.ADD k a", TOO_LARGE), ("BF.MADD k a m0", &mixed)]);
    assert_eq!(digest(&replica, "k"), before);
}

#[test]
fn a_filter_ends_its_growth_when_its_error_rate_reaches_zero() {
    let mut replica = Replica::new();
    replica.run("BF.RESERVE k 1e-322 1 EXPANSION 1");
    let reply = replica.run(&format!("BF.MADD k {}", items(9)));
    assert!(reply.ends_with("|-ERR problem inserting into filter|"));
    assert_eq!(digest(&replica.reloaded(), "k"), digest(&replica, "k"));
}

#[test]
fn maxmemory_counts_all_bits_and_undoes_a_layer_that_does_not_fit() {
    let mut replica = Replica::new();
    replica.run("QUORATE SET maxmemory 1mb");
    assert!(
        replica
            .run("BF.RESERVE k 0.01 100000000")
            .starts_with("-OOM")
    );
    replica.expect(&[("BF.RESERVE k 1e-100 100 EXPANSION 32768", "+OK|")]);
    let before = digest(&replica, "k");
    let reply = replica.run(&format!("BF.MADD k {}", items(101)));
    assert!(reply.starts_with("-OOM"), "{reply}");
    assert_eq!(digest(&replica, "k"), before);
    replica.expect(&[("BF.RESERVE large 0.01 2000000", "+OK|")]);
    assert!(replica.run("BF.ADD k a").starts_with("-OOM"));
}

#[test]
fn an_item_copies_little_of_a_filter_that_a_snapshot_shares() {
    let mut replica = Replica::new();
    replica.run("BF.RESERVE k 0.01 1000000");
    replica.run(&format!("BF.MADD k {}", items(200)));
    let (_frozen, meter) = (replica.store.freeze(), Meter::start());
    replica.expect(&[("BF.ADD k new", ":1|")]);
    assert!(meter.peak_bytes() < 100_000, "{}", meter.peak_bytes());
}

#[test]
fn chunks_payloads_and_snapshots_rebuild_a_large_filter() {
    let mut replica = with_large_filter();
    let (mut iterator, mut lengths) = (0, Vec::new());
    while let (next @ 1.., chunk) = scandump(&replica, "k", iterator) {
        let word = next.to_string();
        let reply = replica.run_args(&[b"bf.loadchunk", b"loaded", word.as_bytes(), &chunk]);
        assert_eq!(reply, "+OK|");
        lengths.push(chunk.len());
        iterator = next;
    }
    assert_eq!(lengths[..3], [126, 40, 1 << 20]);
    let payload = dump(&replica, "k");
    replica.steps_per_turn = 500;
    let reply = replica.run_args(&[b"restore", b"restored", b"0", &payload]);
    assert_eq!(reply, "+OK|");
    assert!(replica.pause_count > 0);
    let reloaded = replica.reloaded();
    assert_eq!(reloaded.store.state_hash(), replica.store.state_hash());
    for key in ["loaded", "restored"] {
        assert!(dump(&reloaded, key) == payload, "{key}");
    }
}

#[test]
fn no_damage_to_a_header_or_a_payload_causes_a_panic() {
    let mut replica = Replica::new();
    replica.run("BF.INSERT k CAPACITY 2 ITEMS a b c");
    let (header, payload) = (scandump(&replica, "k", 0).1, dump(&replica, "k"));
    replica.run("QUORATE SET maxmemory 1mb");
    let mut counts = [0, 0];
    for (is_header, whole) in [(true, &header[..]), (false, &payload[..payload.len() - 10])] {
        let cut = (0..whole.len()).map(|end| whole[..end].to_vec());
        let changed = (0..whole.len()).flat_map(|at| {
            [0, 1, 0x7f, 0xff].map(|byte| [&whole[..at], &[byte], &whole[at + 1..]].concat())
        });
        for mut bytes in cut.chain(changed) {
            let meter = Meter::start();
            let reply = if is_header {
                replica.run_args(&[b"bf.loadchunk", b"new", b"1", &bytes])
            } else {
                bytes.extend([10, 0]);
                bytes.extend(rdb::crc64(0, &bytes).to_le_bytes());
                replica.run_args(&[b"restore", b"new", b"0", &bytes])
            };
            assert!(meter.peak_bytes() < 100_000, "{bytes:?}");
            counts[usize::from(reply == "+OK|")] += 1;
            for line in [
                "BF.MADD new d e f",
                "BF.INFO new",
                "BF.DEBUG new",
                "DEL new",
            ] {
                replica.run(line);
            }
        }
    }
    assert!(counts[0] > 500 && counts[1] > 100, "{counts:?}");

    // The bytes and the bits of the first layer agree, and are too many.
    let mut huge = header;
    huge[20..36].copy_from_slice(&[1_u64 << 40, 1 << 43].map(u64::to_le_bytes).concat());
    let reply = replica.run_args(&[b"bf.loadchunk", b"new", b"1", &huge]);
    assert_eq!(reply, TOO_LARGE);
}

#[test]
fn a_filter_appears_with_its_last_piece_and_a_repeated_piece_changes_nothing() {
    let source = with_large_filter();
    let (mut replica, mut copy) = (Replica::new(), Replica::new());
    replica.store.state_mut().changes.set_recording(true);
    let mut count = "0".to_owned();
    for piece in pieces_of(&dump(&source, "k"), 400_000) {
        assert_eq!(replica.run("BF.EXISTS t m0"), ":0|");
        assert_eq!(
            replica.run_args(&[b"restore", b"r", b"0", &piece]),
            BAD_FORMAT
        );
        let words: [&[u8]; 5] = [b"quorate", b"upload", b"t", count.as_bytes(), &piece];
        let reply = replica.run_args(&words);
        assert!(reply.starts_with(':') && replica.run_args(&words).starts_with(':'));
        count = reply.trim_matches([':', '|']).to_owned();
        replay(&mut replica, &mut copy);
        assert_eq!(digest(&copy, "t"), digest(&replica, "t"));
    }
    assert_eq!(digest(&replica, "t"), digest(&source, "k"));
}

#[test]
fn a_replica_gets_the_sizes_and_the_new_items() {
    let (mut source, mut copy) = (Replica::new(), Replica::new());
    source.store.state_mut().changes.set_recording(true);
    source.run("BF.INSERT k CAPACITY 2 NONSCALING ITEMS a a b c");
    assert_eq!(
        replay(&mut source, &mut copy),
        ["DEL", "BF.LOADCHUNK", "BF.MADD"]
    );
    assert!(source.store.state().changes.has_taken_module());
    // RedisBloom refuses COPY.
    source.run("COPY k copied");
    assert_eq!(replay(&mut source, &mut copy), ["RESTORE"]);
    assert!(source.store.state().changes.has_taken_module());
    assert_eq!(digest(&copy, "copied"), digest(&source, "k"));
    assert_eq!(digest(&copy, "k"), digest(&source, "k"));

    // A large filter goes as chunks, without those that have no set bit.
    source.run("BF.INSERT large CAPACITY 800000 ITEMS a");
    replay(&mut source, &mut copy);
    source.run("COPY large other");
    let names = replay(&mut source, &mut copy);
    assert!((3..=10).contains(&names.len()), "{names:?}");
    assert!(source.store.state().changes.has_taken_module());
    assert_eq!(digest(&copy, "other"), digest(&source, "large"));
}

#[test]
fn level_5_refuses_a_filter_as_any_module_value() {
    let mut replica = Replica::new();
    replica.run("BF.ADD k a");
    let payload = dump(&replica, "k");
    let mut replica = Replica::new();
    replica.store.set_feature_level(5);
    assert!(replica.run("BF.ADD k a").contains("needs feature level 6"));
    for bytes in pieces_of(&payload, 1).iter().chain([&payload]) {
        assert_eq!(
            replica.run_args(&[b"restore", b"k", b"0", bytes]),
            BAD_FORMAT
        );
        let reply = replica.run_args(&[b"quorate", b"upload", b"k", b"0", bytes]);
        assert_eq!(reply, BAD_FORMAT);
    }
}
