//! Snapshot blocks of every released encoding must stay loadable.

use crate::support::Replica;
use kv::{SnapshotLoader, Store};

const SECRET: [u8; 16] = *b"0123456789abcdef";

/// The data of the fixtures: strings of every kind, in three databases, over several blocks.
fn strings() -> Store {
    let mut replica = Replica::with_secret(SECRET);
    for database in [0, 3, 15] {
        replica.database = database;
        replica.run("SET integer -9223372036854775808");
        replica.run("SET short text PXAT 4096000");
        replica.run("SET a-key-that-is-longer-than-an-inline-one 0012");
        replica.run("APPEND grown 12");
        replica.run("APPEND grown 34");
        replica.run("SET \"\" \"\"");
        let length = if database == 3 { 70_000 } else { 600 };
        replica.run_args(&[b"SET", b"\0\xff", &vec![0xe9; length]]);
        for number in 0..300 {
            replica.run(&format!("SET key:{number} {}", "v".repeat(number % 50)));
        }
    }
    replica.store
}

/// Loads a file of blocks, each preceded by a four-byte length.
fn load(mut file: &[u8], like: &Store) -> Store {
    let mut loader = SnapshotLoader::new(
        SECRET,
        like.applied(),
        like.time_ms(),
        kv::Spill::in_memory(),
    );
    while let Some((length, rest)) = file.split_first_chunk() {
        let (block, rest) = rest.split_at(u32::from_le_bytes(*length) as usize);
        loader.block(block).expect("a block of a release");
        file = rest;
    }
    loader.finish()
}

#[test]
fn blocks_of_encoding_1_are_loaded() {
    compare(include_bytes!("fixtures/snapshot-blocks-1.bin"));
}

#[test]
fn blocks_of_encoding_2_are_loaded() {
    compare(include_bytes!("fixtures/snapshot-blocks-2.bin"));
}

fn compare(file: &[u8]) {
    let expected = strings();
    let loaded = load(file, &expected);
    assert_eq!(loaded.state_hash(), expected.state_hash());
    assert_eq!(loaded.rolling_hash(), expected.rolling_hash());
    assert_eq!(loaded.next_expiry(), expected.next_expiry());
}
