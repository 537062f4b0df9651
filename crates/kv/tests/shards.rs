//! Copies values that keep changing, in pieces of any size, to a target that keeps restarting.

use kv::{RangeCopy, SLOT_COUNT};
use shards::SlotRange;

use crate::support::Replica;

/// Commands on the key `k`. `#` is a random number below [`ELEMENTS`], and `@` a random one below 3.
struct Workload {
    /// Runs once for each element, with its number for `#`.
    fill: &'static str,
    /// Changes of a few elements.
    changes: &'static [&'static str],
    /// Changes that may cost any number of bytes.
    upheavals: &'static [&'static str],
}

const ELEMENTS: u64 = 3_000;

const LIST: Workload = Workload {
    fill: "RPUSH k element-of-a-list-#",
    changes: &[
        "RPUSH k new-#;LPOP k",
        "LPUSH k new-#;RPOP k",
        "LSET k # set-#",
        "LINSERT k BEFORE element-of-a-list-# inserted",
        "LREM k 1 element-of-a-list-#",
        "LTRIM k 9 -9",
        "LMOVE k k LEFT RIGHT",
    ],
    upheavals: &["LTRIM k # -1", "LTRIM k 0 @", "SORT k ALPHA STORE k"],
};

const SORTED_SET: Workload = Workload {
    fill: "ZADD k # member-of-a-sorted-set-#",
    changes: &[
        "ZADD k -#.5 member-of-a-sorted-set-#",
        "ZADD k inf new-#",
        "ZREM k member-of-a-sorted-set-#",
        "ZPOPMIN k @",
    ],
    upheavals: &["ZREMRANGEBYRANK k @ #", "ZUNIONSTORE k 1 k WEIGHTS @"],
};

const SET: Workload = Workload {
    fill: "SADD k member-of-a-large-set-#",
    changes: &["SADD k #", "SREM k member-of-a-large-set-#"],
    upheavals: &["SPOP k #", "SUNIONSTORE k k"],
};

const HASH: Workload = Workload {
    fill: "HSET k field-# value-of-a-hash",
    changes: &[
        "HSET k field-# #",
        "HSET k new-# #",
        "HDEL k field-#",
        "HEXPIRE k 9# FIELDS 2 field-# field-@",
        "HPERSIST k FIELDS 2 field-# field-@",
    ],
    upheavals: &["EVAL for~i=1,300~do~redis.call('HEXPIRE','k',9#,'FIELDS',1,'field-'..i)end 1 k"],
};

const STRING: Workload = Workload {
    fill: "SETRANGE k #00 text-#",
    changes: &["SETBIT k #00 1", "SETRANGE k #00 #", "APPEND k #"],
    upheavals: &["SETBIT k #000 0", "BITOP NOT k k"],
};

const BLOOM: Workload = Workload {
    fill: "BF.INSERT k CAPACITY 60000 ERROR 0.01 ITEMS item-#",
    changes: &["BF.ADD k new-#", "BF.LOADCHUNK k #9 #"],
    upheavals: &[
        "DEL k;BF.RESERVE k 0.01 1@0000;BF.ADD k a",
        "DEL k;BF.RESERVE k 0.01 5@000;BF.ADD k a",
        "DEL k;BF.INSERT k CAPACITY 5 EXPANSION 20000 ITEMS a b c d e",
    ],
};

const STREAM: Workload = Workload {
    fill: "XADD k #-1 field value-of-a-stream-#",
    changes: &[
        "XADD k * name-@ #",
        "XADD k IDMP producer-@ @# * field #",
        "XDEL k #-1",
        "XTRIM k MINID @0",
        "XGROUP CREATE k g@ #;XREADGROUP GROUP g@ c@ COUNT 5 STREAMS k >",
        "XREADGROUP GROUP g@ c@ COUNT 5 STREAMS k >",
        "XAUTOCLAIM k g@ c@ 0 0 COUNT 2",
        "XCLAIM k g@ c@ 0 @-1 FORCE",
        "XNACK k g@ FAIL IDS 1 @-1",
        "XACK k g@ @-1",
        "XGROUP DELCONSUMER k g@ c@",
        "XGROUP DESTROY k g@",
    ],
    upheavals: &[
        "XTRIM k MAXLEN #",
        "XCFGSET k IDMP-MAXSIZE 1@",
        "XREADGROUP GROUP g@ c@ COUNT # STREAMS k >",
        "DEL k;XADD k 9999999-1 field #;XGROUP CREATE k g@ 0;XREADGROUP GROUP g@ c@ STREAMS k >",
    ],
};

/// The average number of bytes between two restarts.
const RESTART_BYTES: u64 = 30_000;

struct Dice(u64);

impl Dice {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = self.0.wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }

    /// Picks a line, and fills in its numbers.
    fn line(&mut self, lines: &[&str]) -> String {
        let line = lines[self.below(lines.len() as u64) as usize];
        let parts = line.chars().map(|letter| match letter {
            '#' => self.below(ELEMENTS).to_string(),
            '@' => self.below(3).to_string(),
            _ => letter.to_string(),
        });
        parts.collect()
    }
}

/// Runs commands, which may find nothing to change. `~` is a space within a word.
fn run(replica: &mut Replica, lines: &str) {
    for line in lines.split(';') {
        let words = Vec::from_iter(line.split(' ').map(|it| it.replace('~', " ")));
        let reply = replica.run_args(&Vec::from_iter(words.iter().map(String::as_bytes)));
        let is_wrong = ["syntax", "unknown", "level"]
            .iter()
            .any(|it| reply.contains(it));
        assert!(!is_wrong, "{line}: {reply}");
    }
}

fn fill(replica: &mut Replica, workload: &Workload) {
    for number in 0..ELEMENTS {
        run(replica, &workload.fill.replace('#', &number.to_string()));
    }
}

fn patch(replica: &mut Replica, bytes: &[u8]) {
    replica.begin_entry();
    replica.store.apply_patch(bytes);
}

/// Two replicas of a target. Only the second restarts.
struct Target([Replica; 2]);

impl Target {
    fn new() -> Target {
        Target([Replica::new(), Replica::new()])
    }

    fn patch(&mut self, bytes: &[u8], restarts: bool) {
        self.0.iter_mut().for_each(|it| patch(it, bytes));
        if restarts {
            self.0[1] = self.0[1].reloaded();
        }
        let stores = self.0.each_ref().map(|it| &it.store);
        let [steady, restarted] = stores.map(|it| (it.transit_digest(), it.data_bytes()));
        assert_eq!(steady, restarted);
    }
}

fn all_slots() -> SlotRange {
    SlotRange::new(0, SLOT_COUNT - 1)
}

struct Move {
    source: Replica,
    copy: RangeCopy,
    target: Target,
    dice: Dice,
    piece_bytes: usize,
}

impl Move {
    fn new(workload: &Workload, seed: u64) -> Move {
        let (mut source, mut dice) = (Replica::new(), Dice(seed));
        fill(&mut source, workload);
        Move {
            source,
            copy: RangeCopy::default(),
            target: Target::new(),
            piece_bytes: 100 << dice.below(9),
            dice,
        }
    }

    fn change(&mut self, lines: &[&str]) {
        run(&mut self.source, &self.dice.line(lines));
    }

    /// Runs a round, with some of `changes` between its pieces. Returns its bytes.
    fn round(&mut self, changes: &[&str]) -> usize {
        let mut bytes = 0;
        loop {
            let store = &self.source.store;
            let chunk = store.next_chunk(&mut self.copy, all_slots(), self.piece_bytes);
            assert!(chunk.bytes.len() <= self.piece_bytes);
            bytes += chunk.bytes.len();
            let cut = self.dice.below(chunk.bytes.len() as u64 + 1) as usize;
            for part in [&chunk.bytes[..cut], &chunk.bytes[cut..]] {
                let restarts = self.dice.below(RESTART_BYTES) < part.len() as u64;
                self.target.patch(part, restarts);
            }
            if let Some(digest) = chunk.end {
                assert_eq!(self.target.0[0].store.transit_digest(), digest);
                return bytes;
            }
            if !changes.is_empty() && self.dice.below(8) == 0 {
                self.change(changes);
            }
        }
    }

    /// Runs a round without changes, and compares the values. Returns its bytes.
    fn last_round(&mut self) -> usize {
        let bytes = self.round(&[]);
        // With room for everything, a new copy sends the value whole, in the encoding of snapshots.
        let (store, mut whole) = (&self.source.store, Replica::new());
        let chunk = store.next_chunk(&mut RangeCopy::default(), all_slots(), 1 << 30);
        whole.index = self.target.0[0].index - 1;
        patch(&mut whole, &chunk.bytes);
        for replica in &self.target.0 {
            assert_eq!(replica.store.state_hash(), whole.store.state_hash());
        }
        bytes
    }
}

fn check_moves(workload: &Workload, change_bytes_max: usize) {
    for seed in 0..2 {
        println!("seed {seed}");
        let mut moving = Move::new(workload, seed);
        assert!(moving.round(workload.changes) > 60_000);
        moving.last_round();
        assert_eq!(moving.last_round(), 0);
        for _ in 0..10 {
            let count = 1 + moving.dice.below(6) as usize;
            for _ in 0..count {
                moving.change(workload.changes);
            }
            let bytes = moving.last_round();
            assert!(bytes <= count * change_bytes_max, "{bytes} for {count}");
        }
        for line in ["EXPIRE k 1000", "PERSIST k"] {
            run(&mut moving.source, line);
            assert!((1..100).contains(&moving.last_round()), "{line}");
        }
        for _ in 0..5 {
            moving.change(workload.upheavals);
            for _ in 0..moving.dice.below(100) {
                moving.change(workload.changes);
            }
            moving.round(workload.changes);
        }
        moving.last_round();
    }
}

#[test]
fn a_round_sends_the_changes_of_a_list() {
    // A change may cost the rest of its leaf and of the next one.
    check_moves(&LIST, 5_000);
}

#[test]
fn a_round_sends_the_changes_of_a_sorted_set() {
    check_moves(&SORTED_SET, 500);
}

#[test]
fn a_round_sends_the_changes_of_a_set() {
    check_moves(&SET, 500);
}

#[test]
fn a_round_sends_the_changes_of_a_hash() {
    check_moves(&HASH, 500);
}

#[test]
fn a_round_sends_the_changes_of_a_string() {
    check_moves(&STRING, 500);
}

#[test]
fn a_round_sends_the_changes_of_a_bloom_filter() {
    // An item changes a block for each of its eight bits.
    check_moves(&BLOOM, 1_500);
}

#[test]
fn a_round_sends_the_changes_of_a_stream() {
    check_moves(&STREAM, 500);
}

#[test]
fn a_key_may_get_another_type_or_form() {
    let mut moving = Move::new(&LIST, 0);
    for workload in [&STRING, &SET, &STREAM, &HASH, &SORTED_SET, &SORTED_SET] {
        moving.piece_bytes = 50_000;
        moving.last_round();
        run(&mut moving.source, "DEL k");
        fill(&mut moving.source, workload);
    }
    for line in ["DEL k;ZADD k 1 small", "DEL k;JSON.SET k $ [1]", "DEL k"] {
        run(&mut moving.source, line);
        moving.last_round();
    }
}

#[test]
fn a_new_stream_may_give_the_old_numbers_to_other_names() {
    let mut moving = Move::new(&STREAM, 0);
    moving.piece_bytes = 100;
    for (group, consumer) in [("a", "x"), ("b", "x"), ("b", "y")] {
        run(
            &mut moving.source,
            &format!(
                "DEL k;XADD k 1-1 f v;XGROUP CREATE k {group} 0;\
             XREADGROUP GROUP {group} {consumer} STREAMS k >"
            ),
        );
        moving.last_round();
    }
}

#[test]
fn a_move_goes_on_without_the_values_that_it_has_kept() {
    let mut moving = Move::new(&LIST, 0);
    // The first chunk ends within the value.
    let chunk = (moving.source.store).next_chunk(&mut moving.copy, all_slots(), moving.piece_bytes);
    moving.target.patch(&chunk.bytes, false);
    for _ in 0..2 {
        moving.change(LIST.changes);
        assert!(moving.source.store.keeps_old_values());
        moving.source.store.revoke_stalled_views();
        assert!(!moving.source.store.keeps_old_values());
        assert!(moving.last_round() > 60_000);
    }
}

#[test]
fn a_dropped_copy_is_freed_in_steps() {
    let (mut source, mut copy) = (Replica::new(), RangeCopy::default());
    let line = format!("RPUSH k {}", "x".repeat(1_900));
    (0..3_000).for_each(|_| run(&mut source, &line));
    source.store.next_chunk(&mut copy, all_slots(), 1_000);
    run(&mut source, "DEL k");
    assert!(!source.store.tidy(), "the copy holds the list");
    drop(copy);
    assert!(source.store.tidy(), "one step has freed all");
}

#[test]
fn arbitrary_edits_leave_a_value_that_a_snapshot_holds() {
    let mut dice = Dice(1);
    // The shapes of all edits, and one that is too large.
    let shapes = [
        0x01, 0x02, 0x10, 0x11, 0x20, 0x21, 0x22, 0x30, 0x40, 0x41, 0x60, 0x73,
    ];
    for (type_number, tag_count) in [(0, 2), (1, 3), (2, 2), (3, 2), (4, 4), (6, 14)] {
        let (mut target, mut has_made_a_value) = (Target::new(), false);
        for count in 0..400 * tag_count {
            let shape: u8 = shapes[dice.below(shapes.len() as u64) as usize];
            let mut edit = vec![dice.below(tag_count) as u8, shape];
            for _ in 0..shape >> 4 {
                match dice.below(30) {
                    0 => edit.extend([0xff; 9].into_iter().chain([1])),
                    _ => edit.push(dice.below(4) as u8),
                }
            }
            for _ in 0..shape & 0xf {
                edit.extend([2, 1, dice.below(3) as u8]);
            }
            let body = [&[type_number << 3][..], &[0; 8], &[1, 0, 0, 0], b"k", &edit].concat();
            let item = [&[4][..], &(body.len() as u32).to_le_bytes(), &body].concat();
            target.patch(&item, count % 20 == 0);
            has_made_a_value |= target.0[1].store.transit_digest().key_count == 1;
        }
        assert!(has_made_a_value, "type {type_number}");
    }
}
