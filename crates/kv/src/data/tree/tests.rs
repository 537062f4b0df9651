//! Trees and strips beside `Vec` and `BTreeMap`.

use std::collections::BTreeMap;
use std::ops::Range;

use proptest::prelude::*;

use super::inner::Inner;
use super::node::{Child, Node};
use super::*;

impl<L: Layout> Tree<L> {
    /// Checks every invariant that the fields state.
    fn check(&self) {
        if !self.is_empty() {
            self.root.check();
        }
        if let Node::Inner(inner) = &self.root.node {
            assert!(
                inner.children().len() > 1 || self.baled_bytes() > 0,
                "the tree is higher than necessary"
            );
        }
    }
}

impl<L: Layout> Child<L> {
    /// Returns the height.
    fn check(&self) -> usize {
        match &self.node {
            Node::Leaf(strip) => {
                assert!(leaf::holds::<L>(strip.len(), strip.packed_bytes()));
                let mut again = Strip::<L>::new();
                strip.iter().for_each(|element| again.push(element));
                assert_eq!(strip.sum(), again.sum());
                assert_eq!(self.sum, strip.sum());
                assert_eq!(self.heap_bytes, strip.heap_bytes());
                assert_eq!(self.weight_min, strip.weight_min(0));
                0
            }
            Node::Baled(_) => {
                let mut loose = self.clone();
                loose.loosen();
                assert_eq!(self.sum, loose.sum);
                loose.check()
            }
            Node::Inner(inner) => {
                inner.check();
                let heights: Vec<usize> = inner.children().iter().map(Child::check).collect();
                assert!(heights.iter().all(|height| *height == heights[0]));
                let again = Child::of_inner(Inner::new(inner.children().to_vec()));
                assert_eq!(self.sum, again.sum);
                assert_eq!(self.heap_bytes, again.heap_bytes);
                assert_eq!(self.baled_bytes(), again.baled_bytes());
                assert_eq!(self.weight_min, again.weight_min);
                heights[0] + 1
            }
        }
    }
}

/// A step by place. Places are parts of 2^16 of the length.
#[derive(Clone, Debug)]
enum Operation {
    Insert(u16, Bytes),
    PushFront(usize, Bytes),
    PushBack(usize, Bytes),
    Replace(u16, Bytes),
    Remove(u16),
    RemoveRange(u16, u16),
    /// Cuts the list to a range of few elements less, as LTRIM does.
    Trim(u8, u8),
    Snapshot,
}

/// An element of equal bytes.
#[derive(Clone, Copy, Debug)]
struct Bytes {
    byte: u8,
    length: usize,
}

impl Bytes {
    fn to_vec(self) -> Vec<u8> {
        vec![self.byte; self.length]
    }
}

fn bytes() -> impl Strategy<Value = Bytes> {
    let length = prop_oneof![8 => 0..40usize, 4 => 60..120usize, 1 => 200..250usize, 1 => 16_380..16_400usize];
    (length, any::<u8>()).prop_map(|(length, byte)| Bytes { byte, length })
}

fn step() -> impl Strategy<Value = Operation> {
    let place = any::<u16>;
    prop_oneof![
        4 => (place(), bytes()).prop_map(|(at, bytes)| Operation::Insert(at, bytes)),
        2 => (1..200usize, bytes()).prop_map(|(count, bytes)| Operation::PushFront(count, bytes)),
        2 => (1..200usize, bytes()).prop_map(|(count, bytes)| Operation::PushBack(count, bytes)),
        4 => (place(), bytes()).prop_map(|(at, bytes)| Operation::Replace(at, bytes)),
        4 => place().prop_map(Operation::Remove),
        2 => (place(), place()).prop_map(|(from, to)| Operation::RemoveRange(from.min(to), from.max(to))),
        1 => any::<(u8, u8)>().prop_map(|(front, back)| Operation::Trim(front, back)),
        2 => Just(Operation::Snapshot),
    ]
}

/// The index that a part of 2^16 means.
fn scaled(part: u16, length: usize) -> usize {
    (usize::from(part) * length) >> 16
}

fn equal(tree: &Tree<Items>, model: &[Vec<u8>]) {
    assert_eq!(tree.len(), model.len());
    assert!(tree.iter().eq(model));
    assert!(tree.iter().rev().eq(model.iter().rev()));
}

fn built(model: &[Vec<u8>]) -> Tree<Items> {
    let mut builder = Builder::<Items>::new();
    for element in model {
        builder.push_back(element);
    }
    builder.finish()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn by_place_it_behaves_as_a_vec(steps in prop::collection::vec(step(), 1..60)) {
        let mut tree = Tree::<Items>::new();
        let mut model: Vec<Vec<u8>> = Vec::new();
        let mut snapshots = Vec::new();
        for step in steps {
            let length = model.len();
            match step {
                Operation::Insert(at, bytes) => {
                    let bytes = bytes.to_vec();
                    let at = scaled(at, length + 1);
                    tree.insert_at(at, &bytes);
                    model.insert(at, bytes);
                }
                Operation::PushFront(count, bytes) => {
                    let bytes = bytes.to_vec();
                    (0..count).for_each(|_| tree.push_front(&bytes));
                    model.splice(0..0, vec![bytes; count]);
                }
                Operation::PushBack(count, bytes) => {
                    let bytes = bytes.to_vec();
                    (0..count).for_each(|_| tree.push_back(&bytes));
                    model.extend(vec![bytes; count]);
                }
                Operation::Replace(at, bytes) if length > 0 => {
                    let bytes = bytes.to_vec();
                    let at = scaled(at, length);
                    tree.replace_at(at, &bytes);
                    model[at] = bytes;
                }
                Operation::Remove(at) if length > 0 => {
                    let at = scaled(at, length);
                    tree.remove_at(at);
                    prop_assert_eq!(tree.at(at), model.get(at + 1).map(|bytes| &bytes[..]));
                    model.remove(at);
                }
                Operation::RemoveRange(from, to) => {
                    let range = scaled(from, length + 1)..scaled(to, length + 1);
                    free(tree.remove_range(range.clone()));
                    model.drain(range);
                }
                Operation::Trim(front, back) => {
                    let front = usize::from(front).min(length);
                    let back = length - usize::from(back).min(length - front);
                    free(tree.remove_range(back..length));
                    free(tree.remove_range(0..front));
                    model.truncate(back);
                    model.drain(..front);
                }
                Operation::Snapshot => snapshots.push((tree.clone(), tree.hash(), model.clone())),
                Operation::Replace(..) | Operation::Remove(_) => {}
            }
            tree.check();
            prop_assert_eq!(tree.len(), model.len());
        }
        snapshots.push((tree.clone(), tree.hash(), model));
        for (snapshot, hash, model) in snapshots {
            equal(&snapshot, &model);
            snapshot.check();
            let built = built(&model);
            built.check();
            equal(&built, &model);
            prop_assert_eq!(hash, snapshot.hash());
            prop_assert_eq!(hash, built.hash());
        }
    }

    #[test]
    fn a_strip_behaves_as_a_vec(steps in prop::collection::vec(step(), 1..40)) {
        let mut strip = Strip::<Items>::new();
        let mut model: Vec<Vec<u8>> = Vec::new();
        let mut snapshots = Vec::new();
        for step in steps {
            let length = model.len();
            match step {
                Operation::Insert(at, bytes) => {
                    let bytes = bytes.to_vec();
                    let at = scaled(at, length + 1);
                    strip.insert_at(at, &bytes);
                    model.insert(at, bytes);
                }
                Operation::PushBack(_, bytes) => {
                    let bytes = bytes.to_vec();
                    strip.push(&bytes);
                    model.push(bytes);
                }
                Operation::Replace(at, bytes) if length > 0 => {
                    let bytes = bytes.to_vec();
                    let at = scaled(at, length);
                    strip.replace_at(at, &bytes);
                    model[at] = bytes;
                }
                Operation::RemoveRange(from, to) => {
                    let range = scaled(from, length + 1)..scaled(to, length + 1);
                    strip.remove_range(range.clone());
                    model.drain(range);
                }
                Operation::Snapshot => snapshots.push((strip.clone(), model.clone())),
                _ => {}
            }
            prop_assert!(strip.iter().eq(&model));
            prop_assert_eq!(strip.hash(), built(&model).hash());
        }
        for (snapshot, model) in snapshots {
            prop_assert!(snapshot.iter().eq(&model));
        }
    }

    #[test]
    fn a_range_is_read_from_both_ends(
        length in 0..400usize,
        from in any::<u16>(),
        to in any::<u16>(),
        turns in prop::collection::vec(any::<(bool, u8)>(), 0..200),
    ) {
        let model: Vec<Vec<u8>> = (0..length).map(|number| number.to_string().into_bytes()).collect();
        let tree = built(&model);
        let range = scaled(from.min(to), length + 1)..scaled(from.max(to), length + 1);
        let mut strip = Strip::<Items>::new();
        model.iter().for_each(|element| strip.push(element));
        let (mut elements, mut of_strip) = (tree.range(range.clone()), strip.range(range.clone()));
        let mut expected = model[range].iter().map(|bytes| &bytes[..]);
        for (forwards, skipped) in turns {
            let skipped = usize::from(skipped / 4);
            let next = match forwards {
                true => [elements.nth(skipped), of_strip.nth(skipped), expected.nth(skipped)],
                false => [elements.next_back(), of_strip.next_back(), expected.next_back()],
            };
            prop_assert_eq!(next, [next[2]; 3]);
            prop_assert_eq!([elements.len(), of_strip.len()], [expected.len(); 2]);
        }
    }

    #[test]
    fn a_strip_finds_every_key_among_runs_of_equal_lengths(
        runs in prop::collection::vec((1..30usize, prop_oneof![0..4usize, 120..130usize]), 0..6),
    ) {
        let lengths = runs.into_iter().flat_map(|(count, length)| vec![length; count]);
        let model: Vec<_> = (1..).step_by(2).zip(lengths.map(|length| vec![7; length])).collect();
        let mut strip = Strip::<Members>::new();
        model.iter().for_each(|(hash, member)| strip.push((*hash, member)));
        for (index, (hash, member)) in model.iter().enumerate() {
            let spot = strip.spot(index);
            prop_assert_eq!(strip.search((*hash, member)), Ok(spot));
            prop_assert_eq!(strip.search((hash - 1, member)), Err(spot));
            prop_assert_eq!(strip.find(|it| it.0 == *hash), Some((spot, (*hash, &member[..]))));
        }
        prop_assert_eq!(strip.search((u32::MAX, b"")), Err(strip.end()));
    }
}

#[test]
fn one_search_gives_the_results_and_the_charges_of_two() {
    let charged = |change: &mut dyn FnMut()| meter::run(meter::Meter::UNLIMITED, change);
    let (mut once, mut twice) = (Tree::<Ids>::new(), Tree::<Ids>::new());
    for round in 0..600_usize {
        let (id, value) = ((round * 7 % 101) as u128, vec![1; round % 300]);
        let (mut found, mut expected) = (None, None);
        let own = charged(&mut || match round % 3 {
            0 => found = once.take(id, |it| it.1.len()),
            _ => once.exchange((id, &value), |old| found = old.map(|it| it.1.len())),
        });
        let other = charged(&mut || {
            expected = twice.get(id).map(|it| it.1.len());
            if round % 3 > 0 {
                twice.insert((id, &value));
            } else if expected.is_some() {
                twice.remove(id);
            }
        });
        assert_eq!((found, own), (expected, other), "round {round}");
    }
    assert!(once.iter().eq(&twice));
}

fn free(mut garbage: Garbage) {
    let mut nodes_max = 3;
    while garbage.free(&mut nodes_max) {
        assert_eq!(nodes_max, 0);
        nodes_max = 3;
    }
    assert!(garbage.is_empty());
}

/// A step by key.
#[derive(Clone, Debug)]
enum KeyStep {
    Insert(Range<u16>, usize),
    Remove(Range<u16>),
    RemoveRange(u16, u16),
    Snapshot,
}

fn key_step() -> impl Strategy<Value = KeyStep> {
    let range = || (0..600u16, 1..60u16).prop_map(|(from, count)| from..from + count);
    let length = prop_oneof![4 => Just(6usize), 2 => 0..200usize, 1 => Just(1_500usize)];
    prop_oneof![
        6 => (range(), length).prop_map(|(range, length)| KeyStep::Insert(range, length)),
        3 => range().prop_map(KeyStep::Remove),
        1 => any::<(u16, u16)>().prop_map(|(from, to)| KeyStep::RemoveRange(from.min(to), from.max(to))),
        1 => Just(KeyStep::Snapshot),
    ]
}

/// The name of a number, in an order of its own.
fn name(number: u16) -> Vec<u8> {
    format!("{}", number.wrapping_mul(40_503)).into_bytes()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn by_key_it_behaves_as_a_map(steps in prop::collection::vec(key_step(), 1..60), hashes in 1..2_000u32) {
        // Few hashes make many equal ones, whose order the field decides.
        let hash = |number: u16| u32::from(number.wrapping_mul(25_173)) % hashes;
        let mut tree = Tree::<Fields>::new();
        let mut model: BTreeMap<(u32, Vec<u8>), Vec<u8>> = BTreeMap::new();
        let mut snapshots = Vec::new();
        for step in steps {
            match step {
                KeyStep::Insert(numbers, length) => for number in numbers {
                    let (hash, field, value) = (hash(number), name(number), vec![number as u8; length]);
                    let is_new = tree.insert(((hash, &field), &value));
                    prop_assert_eq!(model.insert((hash, field), value).is_none(), is_new);
                },
                KeyStep::Remove(numbers) => for number in numbers {
                    let (hash, field) = (hash(number), name(number));
                    let removed = tree.remove((hash, &field));
                    prop_assert_eq!(model.remove(&(hash, field)).is_some(), removed);
                },
                KeyStep::RemoveRange(from, to) => {
                    let range = scaled(from, model.len() + 1)..scaled(to, model.len() + 1);
                    free(tree.remove_range(range.clone()));
                    let mut index = 0..;
                    model.retain(|_, _| !range.contains(&index.next().expect("it is endless")));
                }
                KeyStep::Snapshot => snapshots.push((tree.clone(), model.clone())),
            }
            tree.check();
        }
        for (rank, ((hash, field), value)) in model.iter().enumerate() {
            let key = (*hash, &field[..]);
            prop_assert_eq!(tree.rank(key), Ok(rank));
            prop_assert_eq!(tree.get(key), Some((key, &value[..])));
            prop_assert_eq!(tree.at(rank), Some((key, &value[..])));
            let longer = [field, &b"!"[..]].concat();
            prop_assert_eq!(tree.rank((*hash, &longer)), Err(rank + 1));
            prop_assert_eq!(tree.get((*hash, &longer)), None);
        }
        snapshots.push((tree, model));
        for (snapshot, model) in snapshots {
            let mut builder = Builder::<Fields>::new();
            let elements = || model.iter().map(|((hash, field), value)| ((*hash, &field[..]), &value[..]));
            for element in elements() {
                prop_assert_eq!(builder.push(element), Ok(()));
                prop_assert_eq!(builder.push(element), Err(OutOfOrder));
            }
            let built = builder.finish();
            built.check();
            snapshot.check();
            prop_assert!(snapshot.iter().eq(elements()));
            prop_assert!(built.iter().rev().eq(elements().rev()));
            prop_assert_eq!(snapshot.hash(), built.hash());
        }
    }
}

/// Batches of members. Most are sorted, because only those take the fast way.
fn batches() -> impl Strategy<Value = Vec<(Vec<u16>, bool)>> {
    let batch = (
        prop::collection::vec(0..900u16, 0..300),
        prop::bool::weighted(0.8),
    );
    prop::collection::vec(batch, 1..6)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn many_keys_have_the_results_and_charges_of_single_ones(batches in batches(), hashes in 1..3_000u32) {
        let member = |number: &u16| {
            let repeats = if number.is_multiple_of(50) { usize::from(*number) / 10 + 1 } else { 1 };
            (u32::from(number.wrapping_mul(25_173)) % hashes, name(*number).repeat(repeats))
        };
        let start = meter::Meter::new(1 << 40, 1 << 40);
        let (mut tree, mut model) = (Tree::<Members>::new(), Tree::<Members>::new());
        for (numbers, is_sorted) in batches {
            let mut members: Vec<_> = numbers.iter().map(member).collect();
            if is_sorted {
                members.sort();
            }
            let keys = || members.iter().map(|(hash, member)| (*hash, &member[..]));
            let (before, snapshot) = (model.clone(), tree.clone());
            let (mut found, mut expected) = (Vec::new(), Vec::new());
            let charged = meter::run(start, || {
                let mut finder = tree.finder();
                found.extend(keys().map(|key| finder.contains(key)));
                tree.insert_absent(keys(), |key| *key);
            });
            let expected_charge = meter::run(start, || {
                expected.extend(keys().map(|key| model.get(key).is_some()));
                for key in keys() {
                    model.upsert(key, |found| found.is_none().then_some(key));
                }
            });
            prop_assert_eq!((found, charged), (expected, expected_charge));
            tree.check();
            prop_assert!(tree.iter().eq(&model));
            prop_assert!(snapshot.iter().eq(&before));
        }
    }
}

/// Numbers by place, which are their own weights.
enum Weights {}

impl Layout for Weights {
    type Order = ByPlace;
    type Element<'a> = u64;
    type Key<'a> = ();
    type Mark = ();

    const WEIGHT: Option<fn(&[u8]) -> u64> = Some(Weights::read);

    fn write(weight: u64, record: &mut impl Write) {
        record.put(&weight.to_le_bytes());
    }

    fn read(record: &[u8]) -> u64 {
        u64::from_le_bytes(record.try_into().expect("eight bytes"))
    }

    fn key(_: Self::Element<'_>) -> Self::Key<'_> {}

    fn mark(_key: ()) {}

    fn compare(_record: &[u8], _key: ()) -> std::cmp::Ordering {
        std::cmp::Ordering::Equal
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, ..ProptestConfig::default() })]

    #[test]
    fn the_lightest_element_is_that_of_a_scan(
        weights in prop::collection::vec(0..500_u64, 0..900),
        steps in prop::collection::vec((0..6, any::<[u16; 2]>(), 0..500_u64), 1..100),
    ) {
        let mut tree = Tree::<Weights>::new();
        weights.into_iter().for_each(|weight| tree.push_back(weight));
        for (kind, ends, weight) in steps {
            let [one, other] = ends.map(|end| scaled(end, tree.len() + 1));
            let range = one.min(other)..one.max(other);
            let lightest = tree.range(range.clone()).zip(range.clone()).min();
            assert_eq!(tree.lightest(range.clone()), lightest);
            match (kind, lightest) {
                (0, Some((_, index))) => tree.remove_at(index),
                (1, Some((_, index))) => tree.replace_at(index, weight),
                (2, _) => drop(tree.remove_range(range.start..range.start + range.len() / 4)),
                (3, _) => tree.push_front(weight),
                _ => (0..10).for_each(|_| tree.insert_at(one, weight)),
            }
            tree.check();
        }
    }
}
