//! Changes baled lists and streams at random while they move to another shard. A store without bales is the model.

use kv::{RangeCopy, SLOT_COUNT};
use kv_testing::execution::Mode;
use kv_testing::requests::below;
use shards::SlotRange;

use super::node::{Node, Pair, TURNS_MAX, numbered, request, text};
use super::rows::may_stall;

/// They fill three levels of a tree.
const ELEMENTS: usize = 500;
const ELEMENT_BYTES: usize = 400;

/// Such an element gets a bale of its own.
const HUGE_BYTES: usize = 270_000;

/// `#` is the number of an element, and `@` an element. `%` is a small count, and `!` a huge element.
const LIST: &[&str] = &[
    "RPUSH k @ @ @ @ @ @ @ @ @ @ @ @",
    "LPUSH k @ @ @ @ @ @ @ @ @ @ @ @",
    "LPOP k %;RPOP k",
    "RPOP k %;LPOP k",
    "LMPOP 2 none k RIGHT COUNT %",
    "LMOVE k k LEFT RIGHT;LMOVE k copy RIGHT LEFT",
    "LSET k # short;LSET k -# @",
    "LSET k # !",
    "LINSERT k BEFORE @ @;LINSERT k AFTER @ short",
    "LREM k 0 @;LREM k -2 short",
    "LTRIM k % -%",
    "LINDEX k #;LRANGE k # #",
    "LPOS k @ RANK -1;LPOS k @ COUNT 0 MAXLEN #",
    "COPY k copy REPLACE;LTRIM copy # -%;LPUSH copy @;RPOP copy #",
    "COPY k copy REPLACE;LSET copy # @;RENAME copy k",
    "EVAL redis.call('ltrim','k',#,-%)redis.call('lpush','k','a')while(1)do^redis.call('lrange','k',0,0)end 0",
];

const STREAM: &[&str] = &[
    "XADD k * f @;XADD k * f @ name% @;XADD k * f @",
    "XADD k MAXLEN ~ 4%0 * f @",
    "XADD k * f !",
    "XDEL k # # # # #",
    "XDELEX k DELREF IDS 2 # %;XACKDEL k g ACKED IDS 2 % %",
    "XTRIM k MINID %",
    "XTRIM k MINID ~ # LIMIT % ACKED",
    "XRANGE k # + COUNT %;XREVRANGE k # #;XREAD COUNT % STREAMS k k # #",
    "XREADGROUP GROUP g c COUNT % STREAMS k >;XREADGROUP GROUP g c COUNT % STREAMS k %",
    "XREADGROUP GROUP g d COUNT % CLAIM 0 STREAMS k >",
    "XGROUP SETID k g #;XINFO STREAM k FULL COUNT %",
    "XCLAIM k g d 0 # # FORCE;XAUTOCLAIM k g c 0 # COUNT %",
    "COPY k copy REPLACE;XTRIM copy MAXLEN #;XADD copy * f @",
    "COPY k copy REPLACE;XDEL copy #;RENAME copy k",
    "EVAL redis.call('xtrim','k','minid',#)redis.call('xadd','k','*','f','v')while(1)do^redis.call('xlen','k')end 0",
];

#[test]
fn a_baled_list_equals_its_model() {
    check("DEL k", "RPUSH k @", LIST);
}

#[test]
fn a_baled_stream_equals_its_model() {
    check("XGROUP CREATE k g 0 MKSTREAM", "XADD k # f @", STREAM);
}

fn check(first: &str, fill: &str, changes: &[&str]) {
    let seeds = std::env::var("QUORATE_TEST_SEEDS").map_or(1, |it| it.parse().expect("a number"));
    for (seed, end_bytes) in (0..3 * seeds).zip([0, 2_000, 12_000].into_iter().cycle()) {
        println!("seed {seed}");
        let (mut pair, dice) = (Pair::new(end_bytes), &mut { seed });
        let (mut target, mut copy) = (Node::new(end_bytes), RangeCopy::default());
        pair.run(first);
        for number in 1..=ELEMENTS {
            pair.run(&numbered(fill, number, ELEMENT_BYTES));
        }
        for round in 0..3 {
            pair.cold.cool();
            assert!(pair.cold.disk_bytes() > 0);
            // Each change comes once in a round.
            let mut left = changes.to_vec();
            while !left.is_empty() {
                change(&mut pair, left.swap_remove(below(dice, left.len())), dice);
                send_chunk(&pair.cold, &mut copy, &mut target);
            }
            pair.compare();
            if round == 1 {
                pair.cold.reload();
                target.reload();
            }
        }
        // The second round of the move begins after the last change.
        for _ in 0..2 {
            assert!((0..TURNS_MAX).any(|_| send_chunk(&pair.cold, &mut copy, &mut target)));
        }
        let whole =
            (pair.resident.store).next_chunk(&mut RangeCopy::default(), all_slots(), 1 << 30);
        assert_eq!(Some(target.store().transit_digest()), whole.end);
        assert!(target.disk_bytes() > 0);
    }
}

fn change(pair: &mut Pair, lines: &str, dice: &mut u64) {
    for line in lines.split(';') {
        let request = request(&String::from_iter(line.chars().map(
            |letter| match letter {
                '#' => below(dice, ELEMENTS).to_string(),
                '%' => (1 + below(dice, 25)).to_string(),
                '@' => text(below(dice, ELEMENTS), ELEMENT_BYTES),
                '!' => text(0, HUGE_BYTES),
                _ => letter.into(),
            },
        )));
        if below(dice, 4) > 0 {
            pair.cold.cool();
        }
        pair.cold.replica.steps_per_turn = [300, u64::MAX][below(dice, 2)];
        if line.starts_with("EVAL") {
            pair.run("QUORATE SET command-steps-max 5000 script-steps-max 5000");
            let before = pair.cold.store().freeze();
            assert!(pair.run_in(&request, Mode::Alone).contains("5000 steps"));
            assert!(
                before.blocks().map(Result::unwrap).eq(pair
                    .cold
                    .store()
                    .freeze()
                    .blocks()
                    .map(Result::unwrap))
            );
            pair.run("QUORATE SET command-steps-max 300000000 script-steps-max 300000000");
        } else {
            let modes = Mode::all_of(&request);
            pair.cold.disk.take_counts();
            let reply = pair.run_in(&request, modes[below(dice, modes.len())]);
            let (_, stall_count) = pair.cold.disk.take_counts();
            assert!(
                stall_count == 0 || may_stall(&request, false),
                "{request}stalls"
            );
            assert!(
                !reply.starts_with('-') || reply.contains("out of range"),
                "{request}{reply}"
            );
        }
    }
}

/// Continues a move. Returns true at the end of a round.
pub(super) fn send_chunk(source: &Node, copy: &mut RangeCopy, target: &mut Node) -> bool {
    let chunk = source.store().next_chunk(copy, all_slots(), 60_000);
    source.disk.serve(&source.spill);
    target.replica.begin_entry();
    target.replica.store.apply_patch(&chunk.bytes);
    target.cool();
    let digest = target.store().transit_digest();
    assert!(chunk.end.is_none_or(|it| it == digest));
    chunk.end.is_some()
}

pub(super) fn all_slots() -> SlotRange {
    SlotRange::new(0, SLOT_COUNT - 1)
}
