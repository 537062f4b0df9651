//! A store loaded from a snapshot equals the original and behaves identically. Invalid blocks are
//! refused.

use std::ops::ControlFlow;

use crate::support::{Recorder, Replica};
use kv::compression::{Compressor, INPUT_BYTES_MAX, decompress};
use kv::export::{Contents, Export, Survey, Target};
use kv::{BLOCK_BYTES_TARGET, DATABASE_COUNT, Frozen, LoadError, Revoked, SnapshotLoader, Store};
use proptest::prelude::*;
use resp::Protocol;

const SECRET: [u8; 16] = *b"0123456789abcdef";

fn loader(applied: u64) -> SnapshotLoader {
    SnapshotLoader::new(SECRET, applied, 1, kv::Spill::in_memory())
}

/// Encodes a frozen view and loads it into a new store.
fn load(frozen: Frozen) -> Store {
    let mut loader = SnapshotLoader::new(
        SECRET,
        frozen.applied(),
        frozen.time_ms(),
        kv::Spill::in_memory(),
    );
    let key_count = frozen.key_count();
    for block in frozen.compressed_blocks().map(Result::unwrap) {
        loader.block(&block).expect("our own block");
    }
    assert_eq!(loader.key_count(), key_count);
    loader.finish()
}

fn assert_same(left: &Store, right: &Store) {
    assert_eq!(left.state_hash(), right.state_hash());
    assert_eq!(left.rolling_hash(), right.rolling_hash());
    assert_eq!(left.data_bytes(), right.data_bytes());
    assert_eq!(left.next_expiry(), right.next_expiry());
    assert_eq!(
        (left.applied(), left.time_ms()),
        (right.applied(), right.time_ms())
    );
    for database in 0..DATABASE_COUNT {
        assert_eq!(left.key_count(database), right.key_count(database));
        assert_eq!(left.expires_count(database), right.expires_count(database));
    }
}

/// Creates a replica that continues from `store`.
fn replica_of(store: Store, like: &Replica) -> Replica {
    Replica {
        store,
        index: like.index,
        time_ms: like.time_ms,
        wall_ms: like.wall_ms,
        database: like.database,
        protocol: Protocol::Resp2,
        effects: Recorder::default(),
        seed: like.seed,
        steps_per_turn: u64::MAX,
        verdicts: 0,
        pause_count: 0,
        wanted_share: None,
        sequel: None,
    }
}

#[test]
fn an_empty_store_has_one_block_and_is_loaded() {
    let mut replica = Replica::with_secret(SECRET);
    replica.advance(5);
    let blocks: Vec<Vec<u8>> = replica
        .store
        .freeze()
        .blocks()
        .map(Result::unwrap)
        .collect();
    assert_eq!(blocks, [[2, 0, 0, 0, 0, 0, 0, 0]]);
    assert_same(&load(replica.store.freeze()), &replica.store);
    replica.store.set_feature_level(1);
    let blocks: Vec<Vec<u8>> = replica
        .store
        .freeze()
        .blocks()
        .map(Result::unwrap)
        .collect();
    assert_eq!(blocks, [[1, 0, 0, 0, 0, 0, 0, 0]]);
}

#[test]
fn the_bytes_of_a_block_are_as_documented() {
    for encoding in [1, 2] {
        compare_bytes(encoding);
    }
}

fn compare_bytes(encoding: u8) {
    let mut replica = Replica::with_secret(SECRET);
    replica.store.set_feature_level(encoding.into());
    replica.database = 3;
    replica.run("SET a -2");
    replica.run("SET b text PXAT 4096000");
    replica.run("APPEND c grows");
    let version = |index: u64| (index << 20 | 1).to_le_bytes();
    let mut a = vec![1, 0];
    a.extend(version(1));
    a.extend([1, 0, 0, 0, b'a']);
    if encoding == 2 {
        a.extend([8, 0, 0, 0]);
    }
    a.extend((-2_i64).to_le_bytes());
    let mut b = vec![2, 1];
    b.extend(version(2));
    b.extend(4_096_000_u64.to_le_bytes());
    b.extend(b"\x01\0\0\0b\x04\0\0\0text");
    let mut c = vec![2, 0];
    c.extend(version(3));
    c.extend(b"\x01\0\0\0c\x05\0\0\0grows");
    let grown = replica
        .store
        .freeze()
        .blocks()
        .map(Result::unwrap)
        .next()
        .expect("a block");
    // The order is that of slots: CRC16 of the key.
    let mut by_slot = [
        (kv::key_slot(b"a"), a),
        (kv::key_slot(b"b"), b),
        (kv::key_slot(b"c"), c),
    ];
    by_slot.sort();
    let mut expected = vec![encoding, 3, 0, 0, 3, 0, 0, 0];
    by_slot
        .into_iter()
        .for_each(|(_, entry)| expected.extend(entry));
    assert_eq!(grown, expected);
    // A string changed in place keeps its representation, so OBJECT ENCODING does not change.
    replica.run("APPEND c more");
    let mut loaded = replica_of(load(replica.store.freeze()), &replica);
    for key in ["a", "b", "c"] {
        let line = format!("OBJECT ENCODING {key}");
        assert_eq!(loaded.run(&line), replica.run(&line));
    }
}

#[test]
fn blocks_are_of_the_target_size_and_depend_on_the_data_alone() {
    let mut replica = Replica::with_secret(SECRET);
    let mut backwards = Replica::with_secret(SECRET);
    replica.begin_entry();
    backwards.begin_entry();
    let value = "v".repeat(100);
    let key = |number: usize| format!("key:{number}");
    for number in 0..3_000 {
        replica.run_in_entry(&[b"SET", key(number).as_bytes(), value.as_bytes()]);
    }
    for number in (0..6_000).rev() {
        backwards.run_in_entry(&[b"SET", key(number).as_bytes(), b"other"]);
    }
    for number in 3_000..6_000 {
        backwards.run_in_entry(&[b"DEL", key(number).as_bytes()]);
    }
    // The same contents and versions, in other segments.
    backwards.begin_entry();
    replica.begin_entry();
    for number in 0..3_000 {
        for replica in [&mut replica, &mut backwards] {
            replica.run_in_entry(&[b"SET", key(number).as_bytes(), b"same"]);
        }
    }
    let blocks: Vec<Vec<u8>> = replica
        .store
        .freeze()
        .blocks()
        .map(Result::unwrap)
        .collect();
    // The record of deletions follows the keys.
    let of_keys = backwards
        .store
        .freeze()
        .blocks()
        .map(Result::unwrap)
        .filter(|it| it[0] < 4);
    assert_eq!(blocks, of_keys.collect::<Vec<_>>());
    let (last, full) = blocks.split_last().expect("there are blocks");
    assert!(full.iter().all(|block| block.len() >= BLOCK_BYTES_TARGET));
    assert!(
        full.iter()
            .all(|block| block.len() < BLOCK_BYTES_TARGET + 100)
    );
    assert!(last.len() < BLOCK_BYTES_TARGET + 100);
}

#[test]
fn a_long_value_goes_on_in_the_next_blocks() {
    let mut replica = Replica::with_secret(SECRET);
    let long: Vec<u8> = (0..1_000_000_u32)
        .map(|place| (place % 251) as u8)
        .collect();
    for key in 0..10_u8 {
        replica.run_args(&[b"SET", &[key], &long[usize::from(key)..]]);
        replica.run_args(&[b"APPEND", &[key, key], &long[..64 << 10]]);
        replica.run_args(&[b"APPEND", &[key, key], b"more"]);
        replica.database = key;
    }
    let blocks: Vec<Vec<u8>> = replica
        .store
        .freeze()
        .blocks()
        .map(Result::unwrap)
        .collect();
    let (last, full) = blocks.split_last().expect("there are blocks");
    assert!(full.len() > 10 * long.len() / BLOCK_BYTES_TARGET);
    assert!(
        blocks
            .iter()
            .all(|block| block.len() < BLOCK_BYTES_TARGET + 100)
    );
    assert_same(&load(replica.store.freeze()), &replica.store);

    // An open entry must continue in the next block, and only an open entry may.
    let head: [u8; 4] = full[0][..4].try_into().expect("a header");
    assert_eq!((head, full[1][3]), ([2, 0, 0, 0], 1));
    assert_eq!(loader(100).block(&full[1]), Err(LoadError::Malformed));
    for next in [
        &full[0],
        last,
        &vec![2, 0, 0, 0, 0, 0, 0, 0],
        &vec![2, 9, 0, 1, 0, 0, 0, 0],
    ] {
        let mut loader = loader(100);
        assert_eq!(loader.block(&full[0]), Ok(()));
        assert_eq!(loader.block(next), Err(LoadError::Malformed));
    }
    // An unfinished entry is not loaded.
    let mut cut = loader(100);
    cut.block(&full[0]).expect("the first block");
    assert_eq!(cut.key_count(), 0);
    assert_eq!(cut.finish().key_count(0), 0);
}

#[test]
fn what_a_frozen_view_took_in_memory_is_given_back() {
    let mut replica = Replica::with_secret(SECRET);
    replica.begin_entry();
    let value = |byte: u8| vec![byte; 2_000];
    for number in 0..20_000 {
        replica.run_in_entry(&[b"SET", format!("key:{number}").as_bytes(), &value(b'a')]);
    }
    let before = replica.store.keyspace_bytes();
    let frozen = replica.store.freeze();
    for number in (0..20_000).step_by(50) {
        replica.run_in_entry(&[b"SET", format!("key:{number}").as_bytes(), &value(b'b')]);
    }
    let hash = replica.store.state_hash();
    assert!(replica.store.keyspace_bytes() > before);
    assert!(
        !replica.store.tidy(),
        "nothing to do while the view is there"
    );
    assert!(replica.store.keyspace_bytes() > before);
    drop(frozen);
    assert!(replica.store.tidy(), "20,000 keys were walked at once");
    while replica.store.tidy() {}
    assert!(replica.store.keyspace_bytes() <= before);
    assert_eq!(replica.store.state_hash(), hash);
}

#[test]
fn large_values_and_binary_keys_go_through() {
    let mut replica = Replica::with_secret(SECRET);
    let every_byte: Vec<u8> = (0..=255).collect();
    let large = vec![0xe9; 3 << 20];
    for database in [0, 7, 15] {
        replica.database = database;
        for byte in 0..=255_u8 {
            replica.run_args(&[b"SET", &[byte], &every_byte]);
            replica.run_args(&[b"SET", &[&[byte][..], &every_byte].concat(), &[byte]]);
        }
        replica.run_args(&[b"SET", b"", b""]);
        replica.run_args(&[b"SET", "caf\u{e9}".as_bytes(), &large]);
        replica.run_args(&[b"SET", b"caf\xe9", b"-9223372036854775808"]);
    }
    let mut loaded = replica_of(load(replica.store.freeze()), &replica);
    assert_same(&loaded.store, &replica.store);
    assert_eq!(
        loaded.run_args(&[b"STRLEN", "caf\u{e9}".as_bytes()]),
        ":3145728|"
    );
}

#[test]
fn keys_that_are_due_and_not_removed_yet_stay_so() {
    let mut replica = Replica::with_secret(SECRET);
    replica.begin_entry();
    for number in 0..3_000 {
        let key = format!("key:{number}");
        replica.run_in_entry(&[b"SET", key.as_bytes(), b"v", b"PX", b"10"]);
    }
    replica.advance(20);
    assert_eq!(replica.store.key_count(0), 2_000);
    let mut loaded = replica_of(load(replica.store.freeze()), &replica);
    for _ in 0..3 {
        assert_same(&loaded.store, &replica.store);
        loaded.advance(1);
        replica.advance(1);
    }
    assert_eq!(loaded.store.key_count(0), 0);
}

/// A block of encoding 1, of database `database` with these entries, each of version 1 << 20.
fn block_of(database: u8, entries: &[(&[u8], Option<u64>)]) -> Vec<u8> {
    let mut block = vec![1, database, 0, 0];
    block.extend((entries.len() as u32).to_le_bytes());
    for (key, expire_at) in entries {
        block.extend([1, u8::from(expire_at.is_some())]);
        block.extend((1_u64 << 20).to_le_bytes());
        block.extend(expire_at.iter().flat_map(|at| at.to_le_bytes()));
        block.extend((key.len() as u32).to_le_bytes());
        block.extend_from_slice(key);
        block.extend(7_i64.to_le_bytes());
    }
    block
}

#[test]
fn what_cannot_be_is_refused() {
    let (low, high) = match kv::key_slot(b"a") < kv::key_slot(b"b") {
        true => (b"a", b"b"),
        false => (b"b", b"a"),
    };
    let good = block_of(1, &[(low, None), (high, Some(5))]);
    assert_eq!(loader(1).block(&good), Ok(()));
    let refused = |block: &[u8]| loader(1).block(block).expect_err("refused");
    let out_of_order = LoadError::OutOfOrder { database: 1 };
    assert_eq!(
        refused(&block_of(1, &[(high, None), (low, None)])),
        out_of_order
    );
    assert_eq!(
        refused(&block_of(1, &[(low, None), (low, None)])),
        out_of_order
    );
    let mut again = loader(1);
    again.block(&good).expect("the first time");
    assert_eq!(again.block(&good), Err(out_of_order));
    let mut back = loader(1);
    back.block(&block_of(2, &[])).expect("an empty block");
    assert_eq!(back.block(&good), Err(out_of_order));

    assert_eq!(
        refused(&block_of(18, &[])),
        LoadError::Database { database: 18 }
    );
    assert_eq!(
        refused(&block_of(1, &[(low, Some(0))])),
        LoadError::Malformed
    );
    let later = loader(0).block(&good);
    assert_eq!(later, Err(LoadError::Version { version: 1 << 20 }));
    let mut never = good.clone();
    never[10..18].fill(0);
    assert_eq!(refused(&never), LoadError::Version { version: 0 });
    let mut newer = good.clone();
    newer[0] = 6;
    let error = refused(&newer);
    let (version, known) = (6, 5);
    assert_eq!(error, LoadError::NewerVersion { version, known });
    assert!(error.is_newer() && !out_of_order.is_newer());
    let compressed = LoadError::UnknownCompression { compression: 9 };
    assert_eq!(refused(&[2, 1, 9, 0, 0, 0, 0, 0]), compressed);
    assert_eq!(refused(&[1, 1, 9, 0, 0, 0, 0, 0]), LoadError::Malformed);
    assert_eq!(refused(&[2, 1, 0, 2, 0, 0, 0, 0]), LoadError::Malformed);
    let mut unknown = good.clone();
    unknown[8] = 0xff;
    assert_eq!(refused(&unknown), LoadError::UnknownType { kind: 0xff });
    for len in 0..good.len() {
        assert_eq!(refused(&good[..len]), LoadError::Malformed, "cut at {len}");
    }
    assert_eq!(refused(&[&good[..], &[0]].concat()), LoadError::Malformed);
    // An announced length must not cause an allocation.
    let mut long = block_of(1, &[(low, None)]);
    long[18..22].fill(0xff);
    assert_eq!(refused(&long), LoadError::Malformed);
    assert_eq!(
        refused(&[1, 1, 0, 0, 255, 255, 255, 255]),
        LoadError::Malformed
    );
}

#[test]
fn blocks_are_compressed_from_level_3_on() {
    let mut replica = Replica::with_secret(SECRET);
    replica.run_args(&[b"SET", b"text", &b"many words ".repeat(20_000)]);
    for level in 1..=3 {
        replica.store.set_feature_level(level);
        let plain: Vec<u8> = replica
            .store
            .freeze()
            .blocks()
            .flat_map(Result::unwrap)
            .collect();
        let mut blocks = replica.store.freeze().compressed_blocks();
        let written: Vec<u8> = blocks.by_ref().flat_map(Result::unwrap).collect();
        assert_eq!(blocks.saved_bytes(), (plain.len() - written.len()) as u64);
        match level {
            3 => assert!(written.len() < plain.len() / 10),
            _ => assert_eq!(written, plain),
        }
    }
}

#[test]
fn a_compressed_block_is_read_as_documented() {
    // The entry has 39 bytes: 20 literals, a match of 14 bytes at distance 1, and 5 literals.
    let mut block = vec![2, 0, 1, 0, 1, 0, 0, 0, 39, 0, 0, 0, 0xfa, 5, 2, 0];
    block.extend((1_u64 << 20).to_le_bytes());
    block.extend(b"\x01\0\0\0k\x14\0\0\0v\x01\0\x50vvvvv");
    let mut good = loader(1);
    assert_eq!(good.block(&block), Ok(()));
    let plain = good
        .finish()
        .freeze()
        .blocks()
        .map(Result::unwrap)
        .next()
        .expect("a block");
    assert_eq!(plain[27..], [b'v'; 20]);
    for length in [0, 38, 40, 1 << 20, u32::MAX] {
        block[8..12].copy_from_slice(&length.to_le_bytes());
        assert_eq!(loader(1).block(&block), Err(LoadError::Malformed));
    }
}

#[test]
fn compression_backs_off_while_data_does_not_shrink() {
    let noise: Vec<u8> = (0..500_u16).flat_map(u16::to_le_bytes).collect();
    let skipped_after = |failures: usize| {
        let mut compressor = Compressor::default();
        assert!((0..failures).all(|_| compressor.compress(&noise).is_none()));
        let skipped = (0..100).position(|_| compressor.compress(&[7; 1000]).is_some());
        assert!(compressor.compress(&[7; 1000]).is_some());
        skipped.expect("it tries again")
    };
    assert_eq!(
        [0, 1, 2, 4, 64, 640].map(skipped_after),
        [0, 0, 1, 3, 63, 63]
    );
}

#[test]
fn the_longest_input_with_the_best_ratio_is_restored() {
    let zeros = vec![0; INPUT_BYTES_MAX + 1];
    assert_eq!(Compressor::default().compress(&zeros), None);
    let compressed = Compressor::default()
        .compress(&zeros[1..])
        .expect("it shrinks");
    assert!(decompress(&compressed, INPUT_BYTES_MAX).is_some_and(|it| it == zeros[1..]));
    assert_eq!(decompress(&compressed, INPUT_BYTES_MAX - 1), None);
}

/// A database and a command.
type Command = (u8, Vec<Vec<u8>>);

/// A command on few keys and all databases.
fn command() -> impl Strategy<Value = Command> {
    let key = || prop::collection::vec(prop_oneof![Just(0_u8), Just(0xe9), Just(b'k')], 0..3);
    let long_key = || key().prop_map(|key| [&key[..], &[b'x'; 30]].concat());
    let key = move || prop_oneof![key(), long_key()];
    let value = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..60),
        (0..1_000_i64).prop_map(|number| number.to_string().into_bytes()),
    ];
    let words = |words: &[&[u8]]| words.iter().map(|word| word.to_vec()).collect::<Vec<_>>();
    let number = |number: u64| number.to_string().into_bytes();
    let command = prop_oneof![
        6 => (key(), value.clone()).prop_map(move |(k, v)| words(&[b"SET", &k, &v])),
        4 => (key(), value.clone(), 1..300_u64)
            .prop_map(move |(k, v, t)| words(&[b"SET", &k, &v, b"PX", &number(t)])),
        2 => (key(), value).prop_map(move |(k, v)| words(&[b"APPEND", &k, &v])),
        2 => key().prop_map(move |k| words(&[b"INCR", &k])),
        2 => key().prop_map(move |k| words(&[b"DEL", &k])),
        1 => key().prop_map(move |k| words(&[b"PERSIST", &k])),
        1 => (0..16_u64, 0..16_u64)
            .prop_map(move |(a, b)| words(&[b"SWAPDB", &number(a), &number(b)])),
        1 => Just(words(&[b"FLUSHDB"])),
    ];
    (prop_oneof![Just(0_u8), Just(15), 0..16_u8], command)
}

fn apply(replica: &mut Replica, entries: &[(u64, Command)]) -> Vec<String> {
    let mut replies = Vec::new();
    for (pause_ms, (database, command)) in entries {
        replica.advance(*pause_ms);
        replica.database = *database;
        let words: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        replies.push(replica.run_in_entry(&words));
    }
    replies
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn a_loaded_store_is_the_frozen_one_and_goes_on_like_it(
        before in prop::collection::vec((0..50_u64, command()), 0..120),
        after in prop::collection::vec((0..50_u64, command()), 0..60),
    ) {
        let mut original = Replica::with_secret(SECRET);
        apply(&mut original, &before);
        let (hash, frozen) = (original.store.state_hash(), original.store.freeze());
        let loaded = load(frozen.clone());
        assert_same(&loaded, &original.store);
        let mut loaded = replica_of(loaded, &original);
        prop_assert_eq!(apply(&mut loaded, &after), apply(&mut original, &after));
        assert_same(&loaded.store, &original.store);
        // Later writes do not affect the frozen view.
        prop_assert_eq!(frozen.state_hash().unwrap(), hash);
        prop_assert_eq!(load(frozen).state_hash(), hash);
    }

    #[test]
    fn no_bytes_make_a_loader_panic(
        bytes in prop::collection::vec(any::<u8>(), 0..200),
        edits in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        level in 1..=3_u32,
    ) {
        let _ = loader(1).block(&bytes);
        let mut replica = Replica::with_secret(SECRET);
        replica.store.set_feature_level(level);
        for number in 0..20 {
            replica.run(&format!("SET key:{number} value PX 1000"));
            replica.run(&format!("SET integer:{number} {number}"));
        }
        let mut block = replica.store.freeze().compressed_blocks().map(Result::unwrap).next().expect("a block");
        for (place, byte) in edits {
            let place = place.index(block.len());
            block[place] = byte;
        }
        let mut edited = loader(100);
        if edited.block(&block).is_ok() {
            edited.finish().begin_entry(101, u64::MAX);
        }
    }
}

#[test]
fn a_revoked_view_frees_its_old_values_although_its_consumer_lives() {
    let mut replica = Replica::new();
    let write = |replica: &mut Replica, byte: u8| {
        for number in 0..200 {
            replica.run_args(&[b"SET", format!("{number}").as_bytes(), &[byte; 10_000]]);
        }
    };
    write(&mut replica, b'a');
    let frozen = replica.store.freeze();
    let (mut blocks, meter) = (frozen.clone().blocks(), crate::allocations::Meter::start());
    assert!(matches!(blocks.next(), Some(Ok(_))));
    write(&mut replica, b'b');
    assert!(
        !replica.store.revoke_stalled_views(),
        "the first call only notes the progress"
    );
    assert!(matches!(blocks.next(), Some(Ok(_))) && !replica.store.revoke_stalled_views());
    assert!(meter.bytes() > 2_000_000);

    assert!(replica.store.revoke_stalled_views());
    while replica.store.tidy() {}
    assert!(meter.bytes() < 1_000_000, "{}", meter.bytes());
    assert!(!replica.store.keeps_old_values() && frozen.lease().is_revoked());
    assert_eq!(blocks.next(), Some(Err(Revoked)));
}

/// Returns a replica whose keys need several blocks, and several pieces of an RDB file.
fn with_many_blocks() -> Replica {
    let mut replica = Replica::new();
    for number in 0..200_u32 {
        let scattered = |at: u32| ((at + number).wrapping_mul(at * at + 0x9e37_79b9) >> 24) as u8;
        let value = Vec::from_iter((0..5_000).map(scattered));
        replica.run_args(&[b"SET", format!("{number}").as_bytes(), &value]);
    }
    replica
}

#[test]
fn a_snapshot_that_is_revoked_at_any_block_of_keys_never_ends() {
    let replica = with_many_blocks();
    let whole = Vec::from_iter(replica.store.freeze().blocks().map(Result::unwrap));
    // The record of deletions follows the keys, and needs no view.
    let count = whole.iter().filter(|it| it[0] < 4).count();
    assert!(count > 1, "{count} blocks");
    for passed in 0..count {
        let mut blocks = replica.store.freeze().blocks();
        assert!(blocks.by_ref().take(passed).all(|it| it.is_ok()));
        blocks.lease().revoke();
        assert_eq!(
            [blocks.next(), blocks.next()],
            [Some(Err(Revoked)), Some(Err(Revoked))]
        );
    }
}

#[test]
fn an_export_that_is_revoked_at_any_piece_fails() {
    let replica = with_many_blocks();
    let survey = Survey::of(Contents::ALL, &replica.store.freeze()).unwrap();
    // Returns the result, and the number of pieces.
    let export = |revoked_at: usize| {
        let frozen = replica.store.freeze();
        let (lease, mut count) = (frozen.lease(), 0);
        let mut sink = |_: &[u8]| {
            count += 1;
            if count == revoked_at {
                lease.revoke();
            }
            ControlFlow::Continue(())
        };
        let result = Export::new(&survey, Target::Redis74, &mut sink).add_frozen(frozen);
        (result, count)
    };
    let (result, count) = export(usize::MAX);
    assert!(
        result == Ok(ControlFlow::Continue(())) && count > 1,
        "{count} pieces"
    );
    for revoked_at in 1..=count {
        assert_eq!(export(revoked_at).0, Err(Revoked), "piece {revoked_at}");
    }

    let frozen = replica.store.freeze();
    frozen.lease().revoke();
    assert_eq!(Survey::of(Contents::ALL, &frozen).err(), Some(Revoked));
    assert_eq!(frozen.state_hash(), Err(Revoked));
}
