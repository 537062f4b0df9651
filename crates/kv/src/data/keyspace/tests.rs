//! The keyspace against a model: a map from keys to versions.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use proptest::prelude::*;

use super::*;
use crate::data::Value;
use crate::data::count::SMALL_BYTES_MAX;
use crate::data::{StringValue, rolling};

fn keyspace() -> Keyspace {
    Keyspace::of_kind(Placement::new(*b"a cluster secret"), None)
}

/// The length of a string that needs a whole entry.
const WHOLE_BYTES: usize = SMALL_BYTES_MAX + 1;

/// Returns a value whose length depends on key and version. One in eight needs a whole entry.
fn value_of(key: &[u8], version: u64) -> Vec<u8> {
    let hash = rolling::of_bytes(version, key);
    let length = match hash % 8 {
        0 => WHOLE_BYTES,
        1 => SMALL_BYTES_MAX,
        _ => (hash >> 8) as usize % 4 * 10,
    };
    vec![hash as u8; length]
}

fn entry(key: &[u8], version: u64) -> Stored<'static> {
    Stored::Whole(Entry {
        key: Key::new(key),
        value: StringValue::from_bytes(key).into(),
        version,
        expire_at: None,
    })
}

/// Sets a key to [`value_of`]. Odd versions expire, and change an existing entry in place.
fn put(keyspace: &mut Keyspace, key: &[u8], version: u64) {
    let value = value_of(key, version);
    match keyspace.find(key) {
        Ok(place) if version % 2 == 1 => keyspace.change(place, |entry| {
            entry.value = StringValue::from_bytes(&value).into();
            (entry.version, entry.expire_at) = (version, NonZeroU64::new(1));
        }),
        _ => set(keyspace, key, &value, version, NonZeroU64::new(version % 2)),
    }
}

fn put_whole(keyspace: &mut Keyspace, key: &[u8], version: u64) {
    set(keyspace, key, &[version as u8; WHOLE_BYTES], version, None);
}

fn set(
    keyspace: &mut Keyspace,
    key: &[u8],
    value: &[u8],
    version: u64,
    expire_at: Option<NonZeroU64>,
) {
    let value = value.into();
    let entry = NewEntry {
        key,
        value,
        version,
        expire_at,
    };
    match keyspace.find(key) {
        Ok(place) => keyspace.replace(place, entry, &mut GarbageQueue::default()),
        Err(place) => keyspace.insert(place, entry),
    }
}

/// Returns the key and the version of an entry that [`put`] wrote, after a check of the rest.
fn checked(entry: EntryRef<'_>) -> (Vec<u8>, u64) {
    let string = entry
        .value
        .of::<StringValue>()
        .expect("all values are strings");
    assert!(string.is(&value_of(entry.key, entry.version)), "{entry:?}");
    assert_eq!(entry.expire_at, NonZeroU64::new(entry.version % 2));
    (entry.key.to_vec(), entry.version)
}

fn delete(keyspace: &mut Keyspace, key: &[u8]) -> Option<u64> {
    keyspace
        .find(key)
        .ok()
        .map(|place| keyspace.remove(place).version)
}

impl Keyspace {
    /// Checks every invariant that the fields state.
    fn check(&self) {
        self.directory.check();
        let sum = self
            .entries()
            .fold(0, |sum: u64, entry| sum.wrapping_add(entry.rolling_hash()));
        assert_eq!(self.sum(), sum);
        let counted = self
            .entries()
            .map(|it| crate::data::entry_bytes_at_level(it, 6));
        assert_eq!(self.count().at_level(6), counted.sum::<u64>());
        let mut key_count = 0;
        let mut last: Option<(Position, Key)> = None;
        let mut at = Some(self.directory.find(Position::FIRST));
        while let Some(here) = at {
            at = self.directory.behind(here);
            let segment = self.directory.get(here);
            segment.check();
            assert!(
                segment.len() > 0 || self.directory.len() == 1,
                "segment {here:?} is empty"
            );
            let (start, end) = self.directory.range(here);
            for (position, entry) in segment.entries_from(0) {
                assert_eq!(position, self.placement.position(entry.key));
                assert!(position >= start && (position < end || end.0 == u64::MAX));
                let is_record = matches!(entry.value, ValueRef::Packed(_));
                assert_eq!(is_record, entry.is_small());
                let here = Some((position, Key::new(entry.key)));
                assert!(last < here, "{last:?} is before {here:?}");
                last = here;
                key_count += 1;
            }
        }
        assert_eq!(key_count, self.key_count);
    }

    fn contents(&self) -> BTreeMap<Vec<u8>, u64> {
        self.entries().map(checked).collect()
    }
}

#[test]
fn growth_to_many_segments_and_back_to_none() {
    let mut keyspace = keyspace();
    let key = |number: u64| format!("key:{number:08}").into_bytes();
    const KEY_COUNT: u64 = 200_000;
    for number in 0..KEY_COUNT {
        put(&mut keyspace, &key(number), number + 1);
    }
    keyspace.check();
    assert_eq!(keyspace.key_count(), KEY_COUNT as usize);
    let segment_count = keyspace.directory.len();
    assert!(
        (195..450).contains(&segment_count),
        "{segment_count} segments"
    );
    // Freezing copies only the shelf references.
    assert!(keyspace.freeze().shelves.len() <= segment_count / (directory::SHELF_SEGMENTS_MAX / 2));
    for number in 0..KEY_COUNT {
        assert_eq!(
            keyspace.lookup(&key(number)).map(|entry| entry.version),
            Some(number + 1)
        );
    }
    assert!(keyspace.lookup(b"key:absent").is_none());
    for number in (0..KEY_COUNT).filter(|number| number % 100 != 0) {
        assert_eq!(delete(&mut keyspace, &key(number)), Some(number + 1));
    }
    keyspace.check();
    let left = (KEY_COUNT / 100) as usize;
    assert_eq!(keyspace.key_count(), left);
    assert!(
        keyspace.directory.len() <= left / SEGMENT_KEYS_MIN + 1,
        "{}",
        keyspace.directory.len()
    );
    assert!(
        keyspace.allocated_bytes() < left * 400,
        "{}",
        keyspace.allocated_bytes()
    );
    for number in (0..KEY_COUNT).step_by(100) {
        assert_eq!(delete(&mut keyspace, &key(number)), Some(number + 1));
    }
    keyspace.check();
    assert_eq!(keyspace.directory.len(), 1);
    assert_eq!(keyspace.key_count(), 0);
}

#[test]
fn keys_of_one_hash_tag_are_split_like_all_others() {
    let mut keyspace = keyspace();
    let key = |number: u64| format!("{{tag}}:{number}").into_bytes();
    for number in 0..50_000 {
        put(&mut keyspace, &key(number), number + 1);
        // Neighbours of the crowded slot, so that segments begin with sparse ranges.
        if number % 1_000 == 0 {
            put(&mut keyspace, format!("other:{number}").as_bytes(), 1);
        }
    }
    keyspace.check();
    assert!(
        keyspace.directory.len() < 110,
        "{}",
        keyspace.directory.len()
    );
    let slot = key_slot(b"tag");
    let first = Position::of_slot(slot).expect("a slot in range");
    assert_eq!(
        keyspace.count_between(first, Position::of_slot(slot + 1)),
        50_000
    );
    for number in 0..50_000 {
        assert_eq!(delete(&mut keyspace, &key(number)), Some(number + 1));
    }
    keyspace.check();
    assert_eq!(keyspace.key_count(), 50);
}

#[test]
fn a_segment_of_equal_positions_is_searched_by_key_and_never_split() {
    let placement = Placement::new([0; 16]);
    let range = (Position(0), Position(u64::MAX));
    let mut segment = Segment::default();
    let position = Position(77);
    let keys: Vec<Vec<u8>> = (0..300)
        .map(|number| format!("{number}").into_bytes())
        .collect();
    for key in &keys {
        let rank = segment
            .find(position, key, range)
            .expect_err("not inserted yet");
        segment.insert(rank, position, entry(key, 1));
    }
    assert_eq!(segment.split_rank(), None);
    segment.check();
    for key in &keys {
        let rank = segment.find(position, key, range).expect("inserted");
        assert_eq!(segment.entry(rank).key, &key[..]);
    }
    let rank = segment
        .find(Position(80), b"next", range)
        .expect_err("not inserted yet");
    segment.insert(rank, Position(80), entry(b"next", 1));
    assert_eq!(segment.split_rank(), Some(300));
    let rank = segment
        .find(Position(80), b"next", range)
        .expect("inserted");
    segment.remove(rank, &placement);
    assert_eq!(segment.len(), 300);
}

#[test]
fn a_copy_stays_as_it_was_while_the_original_changes() {
    let mut keyspace = keyspace();
    for number in 0..5_000u64 {
        put(&mut keyspace, &number.to_be_bytes(), 1);
    }
    let before = keyspace.contents();
    let copy = keyspace.clone();
    for number in 0..10_000u64 {
        if number % 3 == 0 {
            delete(&mut keyspace, &number.to_be_bytes());
        } else {
            put(&mut keyspace, &number.to_be_bytes(), 2);
        }
    }
    keyspace.check();
    copy.check();
    assert_eq!(copy.contents(), before);
    assert_ne!(keyspace.contents(), before);
}

#[test]
fn random_entries_are_spread_evenly() {
    let mut keyspace = keyspace();
    for number in 0..20u64 {
        put(&mut keyspace, &number.to_be_bytes(), number + 1);
    }
    let mut state = 1u64;
    let mut random = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        state >> 33
    };
    let mut hits = [0u32; 20];
    for _ in 0..20_000 {
        let entry = keyspace.random_entry(&mut random).expect("there are keys");
        hits[entry.version as usize - 1] += 1;
    }
    assert!(
        hits.iter().all(|hits| (800..1_200).contains(hits)),
        "{hits:?}"
    );
    assert!(self::keyspace().random_entry(random).is_none());
}

#[derive(Clone, Debug)]
enum Operation {
    Put(Vec<u8>),
    Delete(Vec<u8>),
    /// Many keys at once, with one hash tag or with none.
    PutMany(u16, bool),
    DeleteMany(u16, bool),
    Take,
    /// Takes a frozen view, replacing any earlier one.
    Freeze,
    /// Drops the view.
    Thaw,
}

fn step() -> impl Strategy<Value = Operation> {
    let key = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..4),
        "[ab]{1,3}".prop_map(String::into_bytes),
        "k{254,257}".prop_map(String::into_bytes),
        "\\{[ab]\\}[0-9a-f]{0,30}".prop_map(String::into_bytes),
    ];
    prop_oneof![
        40 => key.clone().prop_map(Operation::Put),
        20 => key.prop_map(Operation::Delete),
        4 => (0..3_000u16, any::<bool>()).prop_map(|(count, tagged)| Operation::PutMany(count, tagged)),
        4 => (0..3_000u16, any::<bool>()).prop_map(|(count, tagged)| Operation::DeleteMany(count, tagged)),
        1 => Just(Operation::Take),
        6 => Just(Operation::Freeze),
        3 => Just(Operation::Thaw),
    ]
}

fn numbered(number: u16, tagged: bool) -> Vec<u8> {
    let tag = if tagged { "{tag}" } else { "" };
    format!("{tag}{}", u32::from(number) * 7 % 3_001).into_bytes()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn behaves_as_a_map(steps in prop::collection::vec(step(), 1..80), from in any::<u64>()) {
        let mut keyspace = keyspace();
        let mut model = BTreeMap::new();
        let mut frozen: Option<(FrozenKeyspace, BTreeMap<Vec<u8>, u64>)> = None;
        for (version, step) in (1u64..).zip(steps) {
            match step {
                Operation::Put(key) => {
                    put(&mut keyspace, &key, version);
                    model.insert(key, version);
                }
                Operation::Delete(key) => {
                    prop_assert_eq!(delete(&mut keyspace, &key), model.remove(&key));
                }
                Operation::PutMany(count, tagged) => {
                    for number in 0..count {
                        put(&mut keyspace, &numbered(number, tagged), version);
                        model.insert(numbered(number, tagged), version);
                    }
                }
                Operation::DeleteMany(count, tagged) => {
                    for number in 0..count {
                        let removed = delete(&mut keyspace, &numbered(number, tagged));
                        prop_assert_eq!(removed, model.remove(&numbered(number, tagged)));
                    }
                }
                Operation::Take => {
                    keyspace.take_all().for_each(drop);
                    model.clear();
                }
                Operation::Freeze => frozen = Some((keyspace.freeze(), model.clone())),
                Operation::Thaw => frozen = None,
            }
            if let Some((view, model)) = &frozen {
                let seen = view.entries().map(checked);
                prop_assert_eq!(&seen.collect::<BTreeMap<_, _>>(), model);
            }
        }
        keyspace.check();
        prop_assert_eq!(keyspace.contents(), model.clone());
        let placement = Placement::new(*b"a cluster secret");
        let from = Position(from);
        let walked = keyspace.entries_from(from).count();
        let expected = model.keys().filter(|key| placement.position(key) >= from).count();
        prop_assert_eq!(walked, expected);
        prop_assert_eq!(keyspace.count_between(from, None), expected);
    }
}

/// Counts the segments not shared with `frozen`, the patches, and the copied pages.
fn changed_beside(keyspace: &Keyspace, frozen: &FrozenKeyspace) -> (usize, usize, usize) {
    let (mut segments, mut patches, mut copied) = (0, 0, 0);
    let theirs = frozen.shelves.iter().flat_map(|shelf| shelf.segments());
    for (mine, theirs) in keyspace.directory.segments().zip(theirs) {
        let beside = mine.changed_beside(theirs);
        segments += usize::from(!std::ptr::eq(mine, Arc::as_ref(theirs)));
        patches += beside.0;
        copied += beside.1;
    }
    (segments, patches, copied)
}

#[test]
fn while_a_frozen_view_lives_a_change_copies_one_whole_entry() {
    let mut keyspace = keyspace();
    for number in 0..20_000 {
        put_whole(&mut keyspace, format!("key:{number}").as_bytes(), 1);
    }
    let frozen = keyspace.freeze();
    assert!(keyspace.directory.len() > 20);
    assert_eq!(changed_beside(&keyspace, &frozen), (0, 0, 0));
    put_whole(&mut keyspace, b"key:7", 2);
    assert_eq!(changed_beside(&keyspace, &frozen), (1, 1, 0));
    // A second change copies nothing more.
    put_whole(&mut keyspace, b"key:7", 3);
    assert_eq!(changed_beside(&keyspace, &frozen), (1, 1, 0));
    let is_old = |entry: EntryRef<'_>| entry.version == 1;
    assert!(frozen.entries().all(is_old), "the frozen view changed");
    assert_eq!(frozen.entries().count(), frozen.key_count());
    keyspace.check();
    // After the view is dropped, a change copies nothing and merges the patches.
    drop(frozen);
    let place = keyspace.find(b"key:7").expect("it was put");
    let segment: *const Segment = keyspace.directory.get(place.segment);
    put_whole(&mut keyspace, b"key:7", 4);
    assert!(std::ptr::eq(keyspace.directory.get(place.segment), segment));
    let frozen = keyspace.freeze();
    assert_eq!(changed_beside(&keyspace, &frozen), (0, 0, 0));
    assert_eq!(
        keyspace.lookup(b"key:7").map(|entry| entry.version),
        Some(4)
    );
    keyspace.check();
}

#[test]
fn a_page_that_changes_in_many_places_is_copied() {
    let mut keyspace = keyspace();
    for number in 0..200 {
        put_whole(&mut keyspace, format!("key:{number}").as_bytes(), 1);
    }
    let frozen = keyspace.freeze();
    for number in 0..200 {
        put_whole(&mut keyspace, format!("key:{number}").as_bytes(), 2);
        keyspace.check();
    }
    let (segments, patches, copied) = changed_beside(&keyspace, &frozen);
    assert_eq!((segments, patches), (1, 0));
    assert_eq!(copied, 200_usize.div_ceil(31));
    assert!(frozen.entries().all(|entry| entry.version == 1));
}

#[test]
fn entries_and_values_return_to_their_memory_after_a_frozen_view() {
    let key = |number: usize| format!("a key whose value is on the heap:{number:03}").into_bytes();
    let addresses = |keyspace: &Keyspace| -> Vec<(*const Value, *const u8)> {
        let of = |entry: EntryRef<'_>| match entry.value {
            ValueRef::Whole(value @ Value::String(text)) => {
                (&raw const *value, text.with_bytes(<[u8]>::as_ptr))
            }
            other => panic!("{other:?} is no string"),
        };
        keyspace.entries().map(of).collect()
    };
    // Few changes make patches. Many changes copy the pages.
    for step in [10, 1] {
        let mut keyspace = keyspace();
        (0..200).for_each(|number| put_whole(&mut keyspace, &key(number), 1));
        let before = addresses(&keyspace);
        let frozen = keyspace.freeze();
        for number in (0..200).step_by(step) {
            put_whole(&mut keyspace, &key(number), 2);
        }
        let sum = keyspace.sum();
        assert_ne!(addresses(&keyspace), before);
        drop(frozen);
        assert_eq!(keyspace.settle_patches(Position::FIRST, drop), None);
        assert_eq!(addresses(&keyspace), before);
        assert_eq!(keyspace.sum(), sum);
        keyspace.check();
    }
}

#[test]
fn while_a_frozen_view_lives_only_changed_records_take_new_pages() {
    let fill = |keyspace: &mut Keyspace, step: usize, version: u64| {
        for number in (0..1_000).step_by(step) {
            let key = format!("key:{number:03}");
            set(
                keyspace,
                key.as_bytes(),
                &[version as u8; 100],
                version,
                None,
            );
        }
        keyspace.check();
    };
    let new_pages = |keyspace: &Keyspace, frozen: &FrozenKeyspace| -> usize {
        let theirs = frozen.shelves.iter().flat_map(|shelf| shelf.segments());
        let pairs = keyspace.directory.segments().zip(theirs);
        pairs.map(|(mine, theirs)| mine.pages_beside(theirs)).sum()
    };
    let mut keyspace = keyspace();
    fill(&mut keyspace, 1, 1);
    let (bytes, frozen) = (keyspace.allocated_bytes(), keyspace.freeze());
    // The changes touch each of the 30 pages, and their records fill six.
    for version in 2..5 {
        fill(&mut keyspace, 5, version);
        assert_eq!(new_pages(&keyspace, &frozen), 7);
    }
    assert!(frozen.entries().all(|entry| entry.version == 1));
    drop(frozen);
    assert_eq!(keyspace.settle_patches(Position::FIRST, drop), None);
    assert!(keyspace.allocated_bytes() <= bytes);
    keyspace.check();
}

#[test]
fn records_that_change_their_size_take_little_more_than_their_bytes() {
    let mut keyspace = keyspace();
    for (version, length) in (1..).zip([10, 200, 150, 30, 31, 100]) {
        for number in 0..10_000 {
            let key = format!("key:{number:011}");
            set(
                &mut keyspace,
                key.as_bytes(),
                &vec![b'v'; length],
                version,
                None,
            );
        }
        let (bytes, count) = (keyspace.allocated_bytes(), keyspace.count().at_level(6));
        assert!(
            bytes as u64 <= count + count / 12,
            "{bytes} bytes count as {count}"
        );
    }
    keyspace.check();
}

#[test]
fn a_nearly_full_segment_has_no_spare_places() {
    let mut keyspace = keyspace();
    for number in 1..SEGMENT_KEYS_MAX {
        let key = format!("key:{number:011}");
        set(&mut keyspace, key.as_bytes(), b"12345", 1, None);
    }
    let sizes = keyspace.directory.segments().map(Segment::allocated_bytes);
    // The places take 12 KiB, and the records take eight pages.
    let page_bytes = 4_096 + size_of::<usize>();
    assert_eq!(Vec::from_iter(sizes), [12 * 1_024 + 8 * page_bytes]);
    set(&mut keyspace, b"last", b"12345", 1, None);
    assert_eq!(keyspace.directory.len(), 2);
}

#[test]
fn a_built_keyspace_is_as_one_that_was_filled() {
    for key_count in [0, 1, 767, 768, 769, 5_000] {
        let mut filled = keyspace();
        for number in 0..key_count {
            put(&mut filled, format!("key:{number}").as_bytes(), number + 1);
        }
        let mut builder = Builder::new(filled.placement.clone(), None);
        for entry in filled.entries() {
            builder.push(entry.to_entry()).expect("they are in order");
        }
        if let Some(first) = filled.entries().next() {
            let again = builder.push(first.to_entry());
            assert_eq!(again, Err(PushError::Order));
        }
        let mut built = builder.finish();
        built.check();
        assert_eq!(built.key_count(), filled.key_count());
        let versions = |keyspace: &Keyspace| -> Vec<u64> {
            keyspace.entries().map(|entry| entry.version).collect()
        };
        assert_eq!(versions(&built), versions(&filled));
        // The built keyspace accepts ordinary changes.
        for number in 0..2_000 {
            put(&mut built, format!("more:{number}").as_bytes(), 1);
        }
        for number in 0..key_count {
            let key = format!("key:{number}");
            assert_eq!(delete(&mut built, key.as_bytes()), Some(number + 1));
        }
        built.check();
    }
}

#[test]
fn a_search_finds_its_place_from_any_estimate() {
    // Half of the keys share a slot, so interpolation is far off.
    let mut keyspace = keyspace();
    let key = |number: u64| format!("{}:{number}", ["{tag}", "key"][number as usize % 2]);
    (0..300).for_each(|number| put(&mut keyspace, key(number).as_bytes(), 1));
    let at = keyspace.directory.find(Position::FIRST);
    let segment = keyspace.directory.get(at);
    let positions = (0..400).map(|number| keyspace.position(key(number).as_bytes()));
    for position in positions.chain([Position::FIRST, Position(u64::MAX)]) {
        let range = keyspace.directory.range(at);
        assert!(segment.interpolate(position, range, None) < segment.len());
        for estimate in 0..segment.len() {
            assert!(segment.interpolate(position, range, Some(estimate)) < segment.len());
            let found = segment.lower_bound_near(position, estimate);
            assert_eq!(found, segment.lower_bound(position), "from {estimate}");
        }
    }
}

#[test]
fn a_wrong_hint_changes_no_result() {
    let mut keyspace = keyspace();
    let key = |number: u64| format!("key:{number}").into_bytes();
    (0..3_000).for_each(|number| put(&mut keyspace, &key(number), number + 1));
    for number in (0..6_000).step_by(97) {
        let expected = (number < 3_000).then_some(number + 1);
        for (shelf, slot, rank) in [(0, 0, 0), (0, 1, 5), (0, 1, 5_000), (0, 99, 0), (7, 0, 0)] {
            let label = Label::of(&key(number));
            keyspace.hints.set(label, At { shelf, slot }, rank);
            assert_eq!(keyspace.lookup(&key(number)).map(|it| it.version), expected);
        }
    }
}

#[test]
fn a_prefetch_leaves_the_place_of_each_existing_key_as_its_hint() {
    let mut keyspace = keyspace();
    let key = |number: u64| format!("key:{number}").into_bytes();
    (0..3_000).for_each(|number| put(&mut keyspace, &key(number), 1));
    for key in (0..6_000).step_by(97).map(key) {
        keyspace.hints = Hints::default();
        let Some(probe) = keyspace.probe(&key) else {
            panic!("{key:?} has a hint already");
        };
        prefetch(&mut [probe]);
        let hint = keyspace.hints.get(Label::of(&key));
        assert_eq!(keyspace.probe(&key).is_none(), hint.is_some());
        let place = keyspace.find(&key).ok();
        assert_eq!(hint, place.map(|place| (place.segment, place.rank)));
    }
}
