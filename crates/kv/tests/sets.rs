//! The algebra of sets against a model, in all representations.

use std::collections::BTreeSet;

use crate::support::Replica;
use proptest::prelude::*;

/// Sets of integers, of short members and of long ones. They overlap, and some have many leaves.
fn set() -> impl Strategy<Value = BTreeSet<String>> {
    let count = prop_oneof![1..140_usize, 500..2_000_usize];
    let width = prop_oneof![Just(0_usize), Just(8), Just(70)];
    (count, 1..4_usize, width).prop_map(|(count, step, width)| {
        let member = |number: usize| match number % 3 {
            0 => number.to_string(),
            _ => format!("{number:x<width$}"),
        };
        (0..).step_by(step).take(count).map(member).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn results_are_those_of_the_model(
        sets in [set(), set(), set()],
        steps_per_turn in 1..20_000_u64,
    ) {
        let mut replica = Replica::new();
        replica.steps_per_turn = steps_per_turn;
        for (key, set) in ["a", "b", "c"].iter().zip(&sets) {
            replica.run(&format!("SADD {key} {}", Vec::from_iter(set.clone()).join(" ")));
        }
        let [a, b, c] = &sets;
        let common = &(a & b) & c;
        for limit in [1, 200, 5_000] {
            let reply = replica.run(&format!("SINTERCARD 3 a b c LIMIT {limit}"));
            prop_assert_eq!(reply, format!(":{}|", common.len().min(limit)));
        }
        for (name, model) in [("SINTER", common), ("SUNION", &(a | b) | c), ("SDIFF", &(a - b) - c)] {
            let reply = replica.run(&format!("{name}STORE result a b c"));
            prop_assert_eq!(reply, format!(":{}|", model.len()));
            let reply = replica.run("SMEMBERS result");
            prop_assert_eq!(&replica.run(&format!("{name} a b c")), &reply);
            let members = reply.split('|').skip(2).step_by(2);
            prop_assert_eq!(members.map(String::from).collect::<BTreeSet<_>>(), model);
            prop_assert_eq!(replica.reloaded().store.rolling_hash(), replica.store.rolling_hash());
        }
    }
}
