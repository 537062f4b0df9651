//! However a snapshot's blocks are divided among jobs, they load to the same store, or are refused.

use kv::{LoadError, SnapshotLoader, Store};
use proptest::prelude::*;

use crate::support::{Replica, load_in_jobs};

const SECRET: [u8; 16] = *b"0123456789abcdef";

/// Returns a store with keys of all sizes, whose expiries often have equal times.
fn filled() -> Replica {
    let mut replica = Replica::with_secret(SECRET);
    for number in 0..6_000_usize {
        let length = match number % 1_000 {
            0 => 70_000,
            500 => 200_000,
            _ if number % 20 == 0 => 1_000,
            _ => number % 100,
        };
        replica.database = [0, 0, 0, 7][number % 4];
        let (key, value) = (format!("key:{number}"), vec![number as u8; length]);
        let seconds = (1 + number % 5).to_string();
        let set: [&[u8]; 5] = [b"SET", key.as_bytes(), &value, b"EX", seconds.as_bytes()];
        assert_eq!(replica.run_args(&set[..[3, 5, 5][number % 3]]), "+OK|");
    }
    for number in 0..300 {
        replica.run(&format!("RPUSH list {number:0>999}"));
        replica.run(&format!("HSETEX hash:{number} EX 2 FIELDS 1 field value"));
    }
    replica.run("COPY list copy");
    replica
}

fn blocks_of(store: &Store) -> Vec<Vec<u8>> {
    store.freeze().blocks().map(Result::unwrap).collect()
}

fn load(like: &Store, blocks: &[Vec<u8>], job_sizes: &[usize]) -> Result<Store, LoadError> {
    let loader = SnapshotLoader::new(
        SECRET,
        like.applied(),
        like.time_ms(),
        kv::Spill::in_memory(),
    );
    load_in_jobs(loader, blocks.iter().cloned(), job_sizes)
}

#[test]
fn any_jobs_load_the_same_store_and_it_expires_the_same_keys() {
    let original = filled();
    let blocks = blocks_of(&original.store);
    assert!(blocks.len() > 40, "{} blocks", blocks.len());
    let hashes_while_expiring = |store: Store| {
        let (index, time_ms) = (original.index, original.time_ms);
        let mut replica = Replica {
            store,
            index,
            time_ms,
            ..Replica::new()
        };
        Vec::from_iter((0..12).map(|_| {
            replica.advance(500);
            (replica.store.rolling_hash(), replica.store.data_bytes())
        }))
    };
    let expected = hashes_while_expiring(filled().store);
    assert_ne!(expected[0], expected[11]);
    proptest!(ProptestConfig::with_cases(8), |(sizes in prop::collection::vec(1..20_usize, 1..5))| {
        let loaded = load(&original.store, &blocks, &sizes).expect("our own blocks");
        prop_assert_eq!(loaded.rolling_hash(), original.store.rolling_hash());
        prop_assert_eq!(loaded.data_bytes(), original.store.data_bytes());
        prop_assert_eq!(loaded.total_key_count(), original.store.total_key_count());
        prop_assert!(blocks_of(&loaded) == blocks);
        prop_assert_eq!(&hashes_while_expiring(loaded), &expected);
    });
}

#[test]
fn blocks_out_of_order_are_refused_within_a_job_and_between_jobs() {
    let mut replica = Replica::with_secret(SECRET);
    // The first encoding never continues an entry, so only the order of keys can show the fault.
    replica.store.set_feature_level(1);
    for number in 0..400 {
        replica.run(&format!("SET key:{number} {number:0>999}"));
    }
    let blocks = blocks_of(&replica.store);
    let refusal = Some(LoadError::OutOfOrder { database: 0 });
    for at in 1..6 {
        let (mut swapped, mut doubled) = (blocks.clone(), blocks.clone());
        swapped.swap(at - 1, at);
        doubled.insert(at, blocks[at].clone());
        for (blocks, size) in [(&swapped, 1), (&swapped, 3), (&doubled, 2)] {
            assert_eq!(load(&replica.store, blocks, &[size]).err(), refusal);
        }
    }
}

#[test]
fn a_value_that_is_interrupted_or_cut_is_refused_by_any_job() {
    let mut replica = Replica::with_secret(SECRET);
    replica.run_args(&[b"SET", b"key", &[7; 250_000]]);
    let blocks = blocks_of(&replica.store);
    let empty = vec![2, 0, 0, 0, 0, 0, 0, 0];
    for (at, size) in (1..4).flat_map(|at| (1..5).map(move |size| (at, size))) {
        let (mut interrupted, mut cut) = (blocks.clone(), blocks.clone());
        interrupted.insert(at, empty.clone());
        cut[at].pop();
        for blocks in [interrupted, cut] {
            let refusal = load(&replica.store, &blocks, &[size]).err();
            assert_eq!(refusal, Some(LoadError::Malformed), "{at} {size}");
        }
    }
}
