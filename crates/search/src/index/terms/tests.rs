//! Compares the segments with a plain map, while documents come and go during merges.

use std::collections::BTreeMap;
use std::iter::StepBy;

use proptest::prelude::*;

use super::*;

/// The positions of each term in each document.
type Model = BTreeMap<(Vec<u8>, u32), Vec<u32>>;

#[derive(Clone, Debug)]
enum Change {
    /// Replaces every so many documents of a range. The seed chooses their terms.
    Put(Range<u32>, usize, u32),
    Remove(Range<u32>, usize),
    Seal,
    Tend(u64),
}

const TERMS: [&[u8]; 6] = [b"", b"a", b"a\0", b"12345678", b"123456789", b"12345678z"];

fn change() -> impl Strategy<Value = Change> {
    // The numbers cross the border between two parts of a bitmap.
    let range =
        || (64_500..66_000_u32, 1..1_500_u32).prop_map(|(start, count)| start..start + count);
    prop_oneof![
        3 => (range(), 1..4_usize, any::<u32>()).prop_map(|(range, stride, seed)| Change::Put(range, stride, seed)),
        1 => (range(), 1..4_usize).prop_map(|(range, stride)| Change::Remove(range, stride)),
        3 => Just(Change::Seal),
        3 => (1..2_000_u64).prop_map(Change::Tend),
    ]
}

fn apply(change: Change, terms: &mut Terms, model: &mut Model) {
    match change {
        Change::Put(range, stride, seed) => {
            replace(range.step_by(stride), Some(seed), terms, model)
        }
        Change::Remove(range, stride) => replace(range.step_by(stride), None, terms, model),
        Change::Seal => _ = terms.seal(),
        Change::Tend(mut steps) => _ = terms.tend(&mut steps),
    }
}

fn replace(numbers: StepBy<Range<u32>>, seed: Option<u32>, terms: &mut Terms, model: &mut Model) {
    for number in numbers.rev() {
        terms.remove(number);
        TERMS
            .iter()
            .for_each(|it| _ = model.remove(&(it.to_vec(), number)));
        let Some(seed) = seed else { continue };
        terms.begin(number, None, &mut 0);
        let mixed = (seed ^ number).wrapping_mul(0x9e37_79b9) >> 8;
        for at in 0..if mixed % 97 == 0 { 600 } else { mixed % 4 } {
            // The first terms are common, and some counts and gaps exceed a byte.
            let term = TERMS[((mixed >> 4) + at % 2).trailing_zeros() as usize % TERMS.len()];
            terms.push(term, at * (1 + mixed % 300));
            model
                .entry((term.to_vec(), number))
                .or_default()
                .push(at * (1 + mixed % 300));
        }
    }
}

fn check(terms: &Terms, model: &Model) {
    for term in TERMS {
        let of_term = || model.iter().filter(|it| it.0.0 == term);
        assert_eq!(
            terms.find(term).map(|it| it.shown_count()).sum::<usize>(),
            of_term().count()
        );
        // Each stride takes another way through a list.
        // A far target leaves the others without a table.
        let strides = [1, 2, 40, 1_000, 10_000].map(|it| (it, None));
        for (stride, far) in strides.into_iter().chain([(2, Some(1 << 30))]) {
            let numbers = Vec::from_iter((65_000..67_500).step_by(stride).chain(far));
            let (targets, mut found) = (Targets::new(&numbers), Vec::new());
            for postings in terms.find(term) {
                let (mut counts, mut positions) = (postings.reader(), postings.reader());
                postings.visit(&targets, &mut |hits| {
                    for hit in hits {
                        let positions = Vec::from_iter(positions.positions(hit.rank).1);
                        assert_eq!(counts.count(hit.rank) as usize, positions.len());
                        found.push((numbers[hit.place as usize], positions));
                    }
                });
            }
            found.sort();
            let expected = of_term().filter(|it| numbers.binary_search(&it.0.1).is_ok());
            assert_eq!(
                found,
                Vec::from_iter(expected.map(|it| (it.0.1, it.1.clone())))
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn each_share_keeps_the_postings_of_its_moment(changes in prop::collection::vec(change(), 1..24)) {
        let (mut terms, mut model, mut shares) = (Terms::new(true), Model::new(), Vec::new());
        for (count, change) in changes.into_iter().enumerate() {
            apply(change, &mut terms, &mut model);
            shares.extend((count % 4 == 0).then(|| (terms.share(), model.clone())));
        }
        terms.seal();
        prop_assert!(!terms.tend(&mut { u64::MAX }), "work remains");
        prop_assert!(terms.parts.len() <= 4);
        shares.push((terms, model));
        shares.iter().for_each(|(terms, model)| check(terms, model));
    }
}
