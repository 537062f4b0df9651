//! Bounds the memory of large collections, to catch smaller or emptier leaves.

use kv::tree::{Builder, Items, MemberScores, Members, Scores, Tree};

/// Mixes the bits of a number, as the hash of a member does.
fn hash(number: u32) -> u32 {
    let number = (number ^ (number >> 16)).wrapping_mul(0x7feb_352d);
    let number = (number ^ (number >> 15)).wrapping_mul(0x846c_a68b);
    number ^ (number >> 16)
}

#[test]
fn a_set_of_the_integers_below_1000_takes_12_kb() {
    let mut set = Tree::<Members>::new();
    for number in 0..1_000 {
        set.insert((hash(number), number.to_string().as_bytes()));
    }
    assert!(set.heap_bytes() <= 12_000, "{set:?}");
}

#[test]
fn a_list_that_grew_at_one_end_is_full() {
    let [mut behind, mut before] = [Tree::<Items>::new(), Tree::new()];
    for number in 0..20_000 {
        let element = format!("{number:020}");
        behind.push_back(element.as_bytes());
        before.push_front(element.as_bytes());
    }
    for list in [behind, before] {
        assert!(list.heap_bytes() <= 20_000 * 225 / 10, "{list:?}");
    }
}

#[test]
fn a_backlog_keeps_no_room_in_its_full_leaves() {
    for sizes in [700..701, 520..521, 1_400..1_401, 200..1_200] {
        let (mut list, mut bytes) = (Tree::<Items>::new(), 0);
        for number in 0..4_000 {
            let size = sizes.start + hash(number) as usize % sizes.len();
            list.push_front(&vec![0; size]);
            bytes += size;
        }
        assert!(list.heap_bytes() <= bytes / 5 * 6, "{sizes:?}: {list:?}");
    }
}

#[test]
fn large_elements_fill_their_blocks() {
    for size in (100..2_000).step_by(37).chain([1_010, 1_024, 1_036]) {
        let (element, mut builder) = (vec![0; size], Builder::<Items>::new());
        let [mut behind, mut before] = [Tree::<Items>::new(), Tree::new()];
        for _ in 0..2_000 {
            behind.push_back(&element);
            before.push_front(&element);
            builder.push_back(&element);
        }
        for list in [behind, before, builder.finish()] {
            let percent = 100 * list.heap_bytes() / list.packed_bytes();
            assert!(percent < 116, "elements of {size} bytes take {percent} %");
        }
    }
}

#[test]
fn a_sorted_set_takes_80_bytes_for_a_member_of_20() {
    let mut by_member = Tree::<MemberScores>::new();
    let mut by_score = Tree::<Scores>::new();
    for number in 0..20_000 {
        let member = format!("{number:020}");
        let score = f64::from(hash(!number));
        by_member.insert(((hash(number), member.as_bytes()), score));
        by_score.insert((score, member.as_bytes()));
    }
    // Allocator overhead adds about seven bytes.
    let bytes = by_member.heap_bytes() + by_score.heap_bytes();
    assert!(bytes <= 20_000 * 73, "{by_member:?} {by_score:?}");
}
