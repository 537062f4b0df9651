//! Sets of slots behave like sets of numbers.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use shards::{SLOT_COUNT, SlotRange, SlotSet};

/// Ranges near both ends of the slots, so that they often touch.
fn range() -> impl Strategy<Value = SlotRange> {
    (0..20_u16, 0..6_u16, any::<bool>()).prop_map(|(first, more, is_high)| match is_high {
        true => SlotRange::new(SLOT_COUNT - 1 - first - more, SLOT_COUNT - 1 - first),
        false => SlotRange::new(first, first + more),
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_set_has_the_slots_of_its_changes(
        changes in prop::collection::vec((range(), any::<bool>()), 0..20),
        probe in range(),
    ) {
        let (mut set, mut model) = (SlotSet::default(), BTreeSet::new());
        for (range, is_added) in changes {
            match is_added {
                true => (set.insert(range), model.extend(range.slots())),
                false => (set.remove(range), model.retain(|slot| !range.contains(*slot))),
            };
        }
        assert!(set.slots().eq(model.iter().copied()));
        assert!(set.ranges().windows(2).all(|it| it[0].last() + 1 < it[1].first()));
        assert_eq!(set.covers(probe), probe.slots().all(|slot| model.contains(&slot)));
        assert!(set.within(&probe.into()).slots().eq(model.range(probe.slots()).copied()));
    }
}

#[test]
fn a_set_is_written_as_in_cluster_nodes() {
    let ranges = [(7, 7), (0, 3), (4, 5)].map(|(first, last)| SlotRange::new(first, last));
    assert_eq!(SlotSet::from_iter(ranges).to_string(), "0-5,7");
}
