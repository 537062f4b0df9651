//! Cold strings, hashes and documents in snapshots, moves, indexes, feeds and scripts.

use kv::RangeCopy;

use super::backlogs::{all_slots, send_chunk};
use super::node::{Node, Pair, TURNS_MAX, numbered, text};
use crate::allocations::Meter;
use crate::search_jobs::ask;
use crate::support::spec_of;

/// Returns a pair with 40 cold values of each type. They fill several blocks of a snapshot.
fn cold_pair() -> Pair {
    let mut pair = Pair::new(0);
    for number in 1..=40 {
        for line in [
            "SET s# @ EX 9#",
            "HSET h# n # t @",
            r#"JSON.SET j# $ {"n":#,"t":"@"}"#,
        ] {
            pair.run(&numbered(line, number, 400 + 50 * number));
        }
    }
    pair.cold.cool();
    assert!(pair.cold.store().spilled_bytes() > 120 * 1_400);
    pair
}

#[test]
fn cold_values_have_the_same_snapshot_and_export_and_load_cold() {
    let mut pair = cold_pair();
    pair.compare();
    pair.cold.reload();
    assert!(pair.cold.store().spilled_bytes() > 60 * 1_400);
    pair.compare();
}

#[test]
fn a_long_string_behaves_alike_however_it_was_built() {
    let mut pair = Pair::new(0);
    for bytes in [321, 65_536, 65_537, 150_000] {
        pair.run(&format!("MSET whole {} grown a sparse a", text(0, bytes)));
        pair.run(&format!("APPEND grown {}", text(0, bytes - 1)));
        pair.run(&format!("SETRANGE sparse {} z", bytes - 1));
        for line in [
            "GET ?",
            "DUMP ?",
            "OBJECT ENCODING ?",
            "BITPOS ? 1 9",
            "SETBIT ? 999 1",
            "APPEND ? z",
        ] {
            for key in ["whole", "grown", "sparse"] {
                pair.cold.cool();
                pair.run(&line.replace('?', key));
                assert_eq!(pair.cold.disk.take_counts(), (1, 0), "{line}");
            }
        }
        pair.cold.cool();
        pair.compare();
    }
}

#[test]
fn a_move_sends_cold_values_without_a_stall() {
    let (mut pair, mut target, mut copy) = (cold_pair(), Node::new(0), RangeCopy::default());
    for line in ["DBSIZE", "HSET h7 n 0", "EXPIRE j9 100", "DEL s3"] {
        pair.run(line);
        pair.cold.cool();
        assert!((0..TURNS_MAX).any(|_| send_chunk(&pair.cold, &mut copy, &mut target)));
        assert_eq!(pair.cold.disk.take_counts().1, 0, "{line}");
    }
    let whole = (pair.resident.store).next_chunk(&mut RangeCopy::default(), all_slots(), 1 << 30);
    assert_eq!(Some(target.store().transit_digest()), whole.end);
    assert!(target.store().spilled_bytes() > 100 * 1_400);
}

#[test]
fn an_index_finds_cold_documents() {
    let Pair { mut cold, .. } = cold_pair();
    cold.run("FT.CREATE h PREFIX 1 h SCHEMA n NUMERIC");
    cold.run("FT.CREATE j ON JSON PREFIX 1 j SCHEMA $.n AS n NUMERIC");
    for name in ["h", "j"] {
        let count = format!("FT.SEARCH {name} @n:[11,30] LIMIT 0 0");
        assert_eq!(ask(&mut cold.replica, &count), "*1 :20");
        for line in ["DEL ?11", "EXPIRE ?12 100", "RENAME ?13 other"] {
            cold.run(&line.replace('?', name));
        }
        assert_eq!(ask(&mut cold.replica, &count), "*1 :18");
        let found = ask(&mut cold.replica, &format!("FT.SEARCH {name} @n:[12,12]"));
        assert!(found.contains(&text(12, 1_000)), "{found}");
    }
}

#[test]
fn an_index_counts_its_copies_of_cold_documents() {
    let Pair {
        mut cold,
        mut resident,
    } = cold_pair();
    let [copying, sharing] = [&mut cold.replica, &mut resident].map(|replica| {
        replica.run("FT.CREATE h PREFIX 1 h SCHEMA n NUMERIC");
        assert_eq!(ask(replica, "FT.SEARCH h * LIMIT 0 0"), "*1 :40");
        replica.store.index_totals().bytes
    });
    assert!(copying > sharing + 40 * 1_400, "{copying}, {sharing}");
}

#[test]
fn a_feed_gets_cold_values() {
    let mut pair = cold_pair();
    pair.run("QUORATE FEED CREATE feed VALUES 1mb");
    for line in ["PERSIST s20", "EXPIRE h1 50", "DEL j1"] {
        pair.run(line);
    }
    pair.cold.replica.advance(100_000);
    pair.resident.advance(100_000);
    assert!(pair.run("XRANGE feed - +").contains(&text(20, 1_400)));
    pair.compare();
}

#[test]
fn a_script_that_could_read_too_much_stops_on_every_replica_and_is_undone() {
    let mut pair = Pair::new(0);
    // The five values are more than a cache holds for certain.
    for number in 0..5 {
        pair.run(&format!("SETRANGE k{number} 1000000 z"));
    }
    pair.cold.cool();
    assert!(pair.cold.store().spilled_bytes() > 5_000_000);
    let script = "EVAL redis.call('incr','runs')for^i=0,4^do^redis.call('setbit','k'..i,0,1)end^\
        for^i=1,1300^do^redis.pcall('strlen','k'..i%ARGV[1])end 0";
    let reply = pair.run(&format!("{script} 5"));
    assert!(reply.contains("300000000 steps"), "{reply}");
    assert!(pair.cold.store().baled_bytes() > 5_000_000);
    assert_eq!(pair.run("GETBIT k0 0"), ":0|");
    pair.run(&format!("{script} 4"));
    assert_eq!(pair.run("GET runs"), "$1|1|");
}

#[test]
fn a_script_builds_a_large_cold_value_once() {
    let mut node = Node::new(0);
    node.fill("HSET h # @", 200, 1_500);
    let script = "EVAL for^i=1,200^do^redis.call('hexists','h',i)end 0";
    let [resident, cold] = [(0, 0), (1, 0)].map(|counts| {
        let meter = Meter::start();
        node.run(script);
        let allocation_count = meter.allocation_count();
        assert_eq!(node.disk.take_counts(), counts);
        node.cool();
        allocation_count
    });
    assert!(cold < resident + 5_000, "{cold} and {resident}");
}

#[test]
fn no_command_opens_more_values_than_fit() {
    let mut pair = Pair::new(0);
    let keys = Vec::from_iter((0..20).map(|number| format!("k{number}")));
    for key in &keys {
        pair.run(&format!("SETRANGE {key} 1000000 x"));
    }
    pair.cold.cool();
    let room = kv::MemoryRoom {
        bytes: 16 << 20,
        data_bytes: pair.resident.store.data_bytes(),
    }
    .to_args();
    for replica in [&mut pair.cold.replica, &mut pair.resident] {
        replica.write_as(
            spec_of(&[b"QUORATE", b"SET"]),
            &room.each_ref().map(Vec::as_slice),
        );
    }
    assert!(
        pair.run(&format!("BITOP OR all {}", keys.join(" ")))
            .starts_with("-OOM")
    );
    assert_eq!(pair.run("BITOP OR all k1 k2"), ":1000001|");
}
