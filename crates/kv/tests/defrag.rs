//! Compaction reaches every block of every type in bounded steps, and changes only addresses.

use std::any::Any;

use kv::{Allocator, DefragPass};

use crate::allocations::{Meter, block_count};
use crate::support::Replica;

/// An allocator whose pages are all sparse.
#[derive(Debug)]
pub(crate) struct Sparse;

impl Allocator for Sparse {
    fn live_bytes(&self) -> u64 {
        0
    }

    fn waste_bytes(&self) -> i64 {
        0
    }

    fn is_sparse(&self, _: &dyn Any) -> bool {
        true
    }

    fn collect(&self) {}

    fn purge(&self) {}
}

/// The commands that add element `#` to the key `@`. `~` is a text of 40 bytes.
const KINDS: [&[&str]; 14] = [
    &["SET @# #"],
    &["SET @~# ~~~~~~~~~~ EX 1000"],
    &["APPEND @ ~~~~"],
    &["SETRANGE @ 1#00 x"],
    &["RPUSH @ ~#"],
    &["SADD @ 1#000000000000"],
    &["SADD @ ~#"],
    &["HSET @ # ~"],
    &["HSETEX @ EX 900# FIELDS 1 ~# v"],
    &["ZADD @ # ~#"],
    &[
        "XADD @ IDMP p ~# * f ~",
        "XGROUP CREATE @ g# $",
        "XREADGROUP GROUP g0 c# STREAMS @ >",
    ],
    &["JSON.SET @ $ [] NX", r#"JSON.ARRAPPEND @ $ {"~":["~#",#]}"#],
    &["JSON.SET @ $ {} NX", r#"JSON.SET @ $.f# "~#""#],
    &["BF.ADD @ #"],
];

fn fill(replica: &mut Replica, lines: &[&str], key: usize, count: usize) {
    for number in 0..count {
        for line in lines {
            let line = line
                .replace('@', &format!("{key}:"))
                .replace('#', &number.to_string());
            let reply = replica.run(&line.replace('~', &"t".repeat(40)));
            assert!(!reply.starts_with('-'), "{line}: {reply}");
        }
    }
    replica.effects = Default::default();
    while replica.store.tidy() {}
}

/// Runs a pass in the smallest steps, and returns the number of moved blocks.
fn compact(replica: &mut Replica) -> isize {
    let mut pass = DefragPass::default();
    loop {
        let before = pass.moved_blocks;
        let has_more = replica.store.state_mut().defrag(&Sparse, &mut pass, 1);
        assert!(pass.moved_blocks - before <= 5, "{before}, then {pass:?}");
        if !has_more {
            return pass.moved_blocks as isize;
        }
    }
}

#[test]
fn every_block_moves_once_and_the_state_stays() {
    let mut misses = Vec::new();
    for lines in KINDS {
        for (key_count, count) in [(10, 20), (6, 150), (1, 1_200)] {
            let mut replica = Replica::new();
            // The first key also allocates the store's buffers.
            fill(&mut replica, lines, 0, 3);
            let unmoved = block_count() - compact(&mut replica);
            (1..=key_count).for_each(|key| fill(&mut replica, lines, key, count));
            let state = |replica: &mut Replica| {
                let (usage, store) = (replica.run("MEMORY USAGE 1:"), &replica.store);
                let hashes = (store.state_hash(), store.rolling_hash());
                (
                    usage,
                    hashes,
                    store.data_bytes(),
                    Vec::from_iter(store.freeze().blocks().map(Result::unwrap)),
                )
            };
            let blocks = block_count();
            let (before, meter) = (state(&mut replica), Meter::start());
            let moved = compact(&mut replica);
            let (missed, name) = (blocks - unmoved - moved, lines[0]);
            if missed.abs() >= 5 {
                misses.push((name, count, missed, moved));
            }
            assert!(meter.allocation_count() as isize >= moved, "{name}");
            assert_eq!(meter.bytes(), 0, "{name}");
            assert!(state(&mut replica) == before, "{name} x {count}");
        }
    }
    assert_eq!(misses, []);
}

#[test]
fn copies_and_snapshots_stay_shared() {
    for lines in KINDS {
        let mut replica = Replica::new();
        fill(&mut replica, lines, 1, 600);
        replica.run("COPY 1: 2:");
        for is_frozen in [false, true] {
            let _frozen = is_frozen.then(|| replica.store.freeze());
            fill(&mut replica, &lines[lines.len() - 1..], 2, 1);
            let meter = Meter::start();
            compact(&mut replica);
            assert_eq!(meter.bytes(), 0, "{lines:?}");
        }
    }
}

#[test]
fn a_pass_ends_although_the_value_at_its_cursor_changes_its_type() {
    let mut replica = Replica::new();
    let (mut pass, mut pass_count) = (DefragPass::default(), 0);
    for lines in KINDS[2..].iter().cycle().take(60) {
        replica.run("DEL 1:");
        fill(&mut replica, lines, 1, 150);
        let hash = replica.store.state_hash();
        pass_count += u32::from(!replica.store.state_mut().defrag(&Sparse, &mut pass, 200));
        assert_eq!(replica.store.state_hash(), hash);
    }
    assert!((2..60).contains(&pass_count), "{pass_count}");
}
