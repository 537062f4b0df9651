//! One long element in each type: snapshots, loads and moves must not multiply it.

use kv::export::KeyReader;
use kv::{LoadError, RangeCopy, SLOT_COUNT, SnapshotLoader};
use shards::SlotRange;

use crate::allocations::Meter;
use crate::support::{Replica, SECRET};

const MIB: u64 = 1 << 20;

/// The commands that store a long element in the place of `@`, between short ones.
const FILLS: [&[&str]; 7] = [
    &["RPUSH k @"],
    &["RPUSH k a @ b"],
    &["HSET k a 1 long @ b 2", "HEXPIRE k 1000 FIELDS 1 long"],
    &["SADD k a @ b"],
    &["ZADD k 1 a 2 @ 3 b"],
    &["XADD k 1 f a", "XADD k 2 f @", "XGROUP CREATE k g 0"],
    &["JSON.SET k $ [1,2]", "JSON.ARRINSERT k $ 1 @"],
];

/// Returns a JSON string of this size, whose parts all differ.
fn element(bytes: u64) -> Vec<u8> {
    let mut text = Vec::from(*b"\"");
    for number in 0..bytes.div_ceil(1_000) {
        text.extend_from_slice(format!("{number:x<1000}").as_bytes());
    }
    text.truncate(bytes as usize - 1);
    text.push(b'"');
    text
}

fn filled(lines: &[&str], element: &[u8]) -> Replica {
    let mut replica = Replica::new();
    for line in lines {
        let words = line.split(' ').map(str::as_bytes);
        let args = Vec::from_iter(words.map(|it| if it == b"@" { element } else { it }));
        assert!(!replica.run_args(&args).starts_with('-'), "{line}");
    }
    replica
}

fn load(replica: &Replica, blocks: &[Vec<u8>]) -> Result<SnapshotLoader, LoadError> {
    let store = &replica.store;
    let mut loader = SnapshotLoader::new(
        SECRET,
        store.applied(),
        store.time_ms(),
        kv::Spill::in_memory(),
    );
    blocks.iter().try_for_each(|it| loader.block(it))?;
    Ok(loader)
}

#[test]
fn a_snapshot_never_holds_a_long_element_and_each_reader_joins_it() {
    let element = element(5 * MIB);
    for lines in FILLS {
        let mut replica = filled(lines, &element);
        replica.run("MSET a 1 b 2 c 3 d 4");
        assert!(replica.store.longest_element_bytes() > 4 * MIB, "{lines:?}");
        let meter = Meter::start();
        let longest = replica
            .store
            .freeze()
            .blocks()
            .map(Result::unwrap)
            .map(|it| it.len())
            .max();
        assert!(meter.peak_bytes() < 4 * MIB, "{}", meter.peak_bytes());
        assert!(longest < Some(MIB as usize + 100), "{lines:?}");

        let mut reader = KeyReader::new(kv::Spill::in_memory());
        for block in replica
            .store
            .freeze()
            .compressed_blocks()
            .map(Result::unwrap)
        {
            reader.block(&block).expect("a valid block");
        }
        assert_eq!(reader.finish(), Ok(()));
        let in_jobs = replica.reloaded_in_jobs(kv::Spill::in_memory(), &[3]);
        for loaded in [replica.reloaded(), in_jobs] {
            assert_eq!(loaded.store.rolling_hash(), replica.store.rolling_hash());
            assert_eq!(loaded.store.data_bytes(), replica.store.data_bytes());
            assert!(loaded.store.longest_element_bytes() > 4 * MIB);
        }
    }
}

#[test]
fn a_load_copies_a_long_element_only_once() {
    let replica = filled(FILLS[2], &element(17 * MIB));
    let blocks = Vec::from_iter(replica.store.freeze().blocks().map(Result::unwrap));
    let meter = Meter::start();
    load(&replica, &blocks).expect("valid blocks");
    assert!(meter.peak_bytes() < 37 * MIB, "{}", meter.peak_bytes());
}

#[test]
fn elements_around_the_size_of_a_fragment_survive_at_both_levels() {
    // A piece has three bytes more than its element.
    for (bytes, fragment_count) in [(MIB - 3, 0), (MIB - 2, 2), (2 * MIB - 3, 2)] {
        let lines = ["RPUSH k @ @", "SWAPDB 0 1", "RPUSH k @"];
        let mut replica = filled(&lines, &element(bytes));
        for (level, count) in [(11, 3 * fragment_count), (10, 0)] {
            replica.store.set_feature_level(level);
            let fragments = replica
                .store
                .freeze()
                .blocks()
                .map(Result::unwrap)
                .filter(|it| it[0] == 5);
            assert_eq!(fragments.count(), count, "{bytes}");
            let loaded = replica.reloaded();
            assert_eq!(loaded.store.rolling_hash(), replica.store.rolling_hash());
        }
    }
}

#[test]
fn misplaced_fragments_are_refused() {
    let replica = filled(FILLS[0], &element(2 * MIB + 100));
    let mut blocks = replica.store.freeze().blocks().map(Result::unwrap);
    let [head, first, second, last] = [(); 4].map(|()| blocks.next().expect("a block"));
    let mut longer = second.clone();
    longer[8] += 1;
    let pieces = vec![2, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0];
    assert!(load(&replica, &[&head, &first, &second, &last].map(Vec::clone)).is_ok());
    for blocks in [
        vec![&first],
        vec![&head, &first, &longer],
        vec![&head, &first, &pieces],
        vec![&head, &first, &second, &second],
        vec![&head, &first, &second, &last, &last],
    ] {
        let blocks = Vec::from_iter(blocks.into_iter().cloned());
        assert_eq!(load(&replica, &blocks).err(), Some(LoadError::Malformed));
    }
}

#[test]
fn the_room_for_a_long_element_is_kept_until_a_snapshot_has_missed_it() {
    let mut replica = filled(&["RPUSH k a @", "SET ballast @"], &element(5 * MIB));
    let longest_after = |replica: &Replica, block_count: usize| {
        (replica
            .store
            .freeze()
            .blocks()
            .map(Result::unwrap)
            .take(block_count))
        .for_each(drop);
        replica.store.longest_element_bytes() / MIB
    };
    assert_eq!(longest_after(&replica, usize::MAX), 5);
    replica.run("LTRIM k 0 0");
    assert_eq!(longest_after(&replica, 1), 5);
    assert_eq!(longest_after(&replica, usize::MAX), 0);
}

#[test]
fn a_full_node_moves_a_long_job_without_a_copy() {
    let mut replica = filled(&["RPUSH jobs a @", "RPUSH busy b"], &element(2 * MIB));
    replica.run("QUORATE SET command-bytes-max 64kb");
    replica.set_room(0);
    for line in [
        "RPOPLPUSH jobs new",
        "LMOVE new new LEFT RIGHT",
        "LMOVE new busy LEFT RIGHT",
        "LMOVE busy jobs RIGHT LEFT",
        "LMOVE jobs jobs LEFT RIGHT",
    ] {
        let args = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let (spec, meter) = (crate::support::spec_of(&args), Meter::start());
        let charged_bytes = replica.store.state().work().charged_bytes();
        replica.begin_entry();
        let out = &mut resp::Encoder::discard(resp::Protocol::Resp2);
        let outcome = (replica.store).write(spec, 0, &args, &mut replica.effects, out);
        assert_eq!(outcome, kv::WriteOutcome::Done, "{line}");
        assert!(meter.peak_bytes() < MIB / 4, "{line}");
        assert!(replica.store.state().work().charged_bytes() - charged_bytes < 1_000);
    }
    replica.expect(&[("LINDEX jobs 0", "$1|a|"), ("LLEN jobs", ":2|")]);
    replica.expect(&[("LLEN busy", ":1|"), ("EXISTS new", ":0|")]);
    let loaded = replica.reloaded();
    assert_eq!(loaded.store.rolling_hash(), replica.store.rolling_hash());
}

#[test]
fn shared_jobs_keep_their_order_at_both_ends_of_a_high_tree() {
    let script = "for i = 1, 80 do \
        local side = i % 2 == 0 and 'left' or 'right' \
        redis.call('rpush', 'from', i .. string.rep('x', 66000)) \
        redis.call('lmove', 'from', 'k', 'left', side) \
        redis.call(side:sub(1, 1) .. 'push', 'k', i) end";
    let [moved, pushed] = [
        script.to_owned(),
        script.replace(
            "'lmove', 'from', 'k', 'left', side",
            "side:sub(1, 1) .. 'push', 'k', redis.call('lpop', 'from')",
        ),
    ]
    .map(|script| {
        let mut replica = Replica::new();
        let reply = replica.run_args(&[b"EVAL", script.as_bytes(), b"0"]);
        assert_eq!(reply, "$-1|");
        let loaded = replica.reloaded();
        assert_eq!(loaded.store.rolling_hash(), replica.store.rolling_hash());
        replica.run("LRANGE k 0 -1")
    });
    assert!(moved == pushed && moved.starts_with("*160|"));
}

#[test]
fn the_source_of_a_moving_slot_copies_a_long_element_only_once() {
    let element = element(5 * MIB);
    let range = SlotRange::new(0, SLOT_COUNT - 1);
    for lines in FILLS {
        let source = filled(lines, &element);
        let round = |take: &mut dyn FnMut(&[u8])| {
            let mut copy = RangeCopy::default();
            loop {
                let chunk = source.store.next_chunk(&mut copy, range, 1 << 18);
                take(&chunk.bytes);
                if let Some(digest) = chunk.end {
                    return digest;
                }
            }
        };
        let meter = Meter::start();
        round(&mut |_| ());
        let peak_bytes = meter.peak_bytes();
        assert!(peak_bytes < 8 * MIB, "{lines:?}: {peak_bytes}");
        let mut target = Replica::new();
        let digest = round(&mut |bytes| {
            target.begin_entry();
            target.store.apply_patch(bytes);
        });
        assert_eq!(target.store.transit_digest(), digest, "{lines:?}");
    }
}
