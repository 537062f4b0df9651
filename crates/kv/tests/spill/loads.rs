//! Snapshots that are older than `spill yes` spill as they load, if the memory is critical.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use kv::Spill;
use kv::export::KeyReader;

use super::node::{Disk, Stopped, numbered, text};
use crate::allocations::Meter;
use crate::support::Replica;

const END_BYTES: usize = 4 << 10;

fn filled(lines: &[&str], count: usize, bytes: usize) -> Replica {
    let mut replica = Replica::new();
    for line in lines {
        for number in 1..=count {
            let reply = replica.run(&numbered(line, number, bytes));
            assert!(!reply.starts_with('-'), "{line}: {reply}");
        }
    }
    replica
}

/// Returns a spill whose memory is critical after this many blocks.
fn critical_after(count: usize) -> (Arc<Disk>, Arc<Spill>) {
    let (disk, spill) = Disk::with_spill(END_BYTES);
    disk.files().critical_after = Some(count);
    (disk, spill)
}

#[test]
fn a_load_with_enough_memory_makes_no_bale() {
    let replica = filled(&["RPUSH list @", "SET k# @"], 300, 1_000);
    let store = replica.reloaded_with(Disk::with_spill(END_BYTES).1).store;
    assert!(!store.uses_bales() && !store.state().overflows());
}

#[test]
fn a_load_can_begin_to_spill_within_any_value() {
    let lines = [
        "RPUSH list @",
        "XADD stream # f @",
        "HSET hash # @",
        "SADD set @",
        "ZADD ranks # @",
        "APPEND text @",
        "SET k# @",
    ];
    let mut replica = filled(&lines, 200, 1_000);
    replica.run("JSON.SET json $ []");
    for number in 0..200 {
        let element = format!("\"{}\"", text(number, 1_000));
        replica.run_args(&[b"JSON.ARRAPPEND", b"json", b"$", element.as_bytes()]);
    }
    replica.run("COPY list copy");
    let blocks = Vec::from_iter(replica.store.freeze().blocks().map(Result::unwrap));
    for count in 0..blocks.len() - 2 {
        let store = replica.reloaded_with(critical_after(count).1).store;
        assert!(
            store.state().overflows() && store.spilled_bytes() > 600_000,
            "{count}"
        );
        assert_eq!(store.rolling_hash(), replica.store.rolling_hash());
        assert!(
            store
                .freeze()
                .blocks()
                .map(Result::unwrap)
                .eq(blocks.iter().cloned()),
            "{count}"
        );
    }
}

#[test]
fn snapshots_of_every_level_are_the_same_with_bales() {
    let mut replica = filled(&["SET k# @"], 300, 1_000);
    let mut store = replica.reloaded_with(critical_after(0).1).store;
    assert!(store.spilled_bytes() > 0);
    for level in 1..=levels::NEWEST {
        store.set_feature_level(level);
        replica.store.set_feature_level(level);
        assert!(
            (store.freeze().compressed_blocks().map(Result::unwrap)).eq(replica
                .store
                .freeze()
                .compressed_blocks()
                .map(Result::unwrap))
        );
        assert_eq!(store.data_bytes(), replica.store.data_bytes());
    }
}

#[test]
fn a_load_holds_little_more_than_it_had_when_the_memory_became_critical() {
    const BYTES: usize = 2_000 * 8_000;
    for line in ["RPUSH list @", "XADD stream # f @", "SET k# @"] {
        let replica = filled(&[line], 2_000, 8_000);
        let meter = Meter::start();
        replica.reloaded_with(critical_after(40).1);
        let mut reader = KeyReader::new(critical_after(40).1);
        for block in replica.store.freeze().blocks().map(Result::unwrap) {
            reader.block(&block).expect("our own block");
        }
        let peak_bytes = meter.peak_bytes() as usize;
        assert!(peak_bytes < BYTES / 3, "{line}: {peak_bytes} bytes");
    }
}

#[test]
fn jobs_bale_their_values_once_the_memory_has_been_short() {
    let replica = filled(&["SET k# @"], 2_000, 8_000);
    let meter = Meter::start();
    let store = replica.reloaded_in_jobs(critical_after(2).1, &[8]).store;
    let peak_bytes = meter.peak_bytes();
    assert!(peak_bytes < 2_000 * 8_000 / 3, "{peak_bytes} bytes");
    assert_eq!(store.rolling_hash(), replica.store.rolling_hash());
    assert!(
        store.freeze().blocks().map(Result::unwrap).eq(replica
            .store
            .freeze()
            .blocks()
            .map(Result::unwrap))
    );
}

#[test]
fn a_load_that_cannot_fit_stops() {
    let replica = filled(&["SADD set @"], 300, 1_000);
    let (disk, spill) = critical_after(1);
    disk.files().is_out_of_memory = true;
    let stop = catch_unwind(AssertUnwindSafe(|| drop(replica.reloaded_with(spill))));
    assert!(stop.expect_err("it stops").is::<Stopped>());
}
