//! HyperLogLogs: both encodings hold the same, a count changes nothing, and no string causes a panic.

use crate::support::Replica;
use proptest::collection::vec;
use proptest::prelude::*;

fn sketch(encoding: u8, estimate: u64, registers: &[u8]) -> Vec<u8> {
    let head = [b"HYLL".as_slice(), &[encoding, 0, 0, 0]].concat();
    [&head, &estimate.to_le_bytes()[..], registers].concat()
}

#[test]
fn sparse_and_dense_hold_the_same() {
    let mut replica = Replica::new();
    replica.run("PFADD dense");
    replica.run("PFDEBUG TODENSE dense");
    let mut added = 0;
    for length in [1, 9, 90, 900, 9_000] {
        let elements: Vec<String> = (added..added + length)
            .map(|number| format!("element:{number}"))
            .collect();
        added += length;
        for key in ["sparse", "dense"] {
            let command = format!("PFADD {key} {}", elements.join(" "));
            assert_eq!(replica.run(&command), ":1|");
            assert_eq!(replica.run(&command), ":0|", "all are there");
        }
        let count = replica.run("PFCOUNT sparse");
        assert_eq!(count, replica.run("PFCOUNT dense"));
        let count: i64 = count[1..count.len() - 1].parse().expect("a number");
        assert!(
            (count - added).abs() <= 1 + added / 30,
            "{count} of {added}"
        );
        replica.run("COPY sparse copy REPLACE");
        let registers = replica.run("PFDEBUG GETREG copy");
        assert_eq!(registers, replica.run("PFDEBUG GETREG dense"));
    }
    assert_eq!(replica.run("PFDEBUG ENCODING sparse"), "+dense|");
}

#[test]
fn a_count_changes_nothing_and_takes_the_estimate_that_is_there() {
    let mut replica = Replica::new();
    replica.run("PFADD key a b c");
    let before = replica.store.state_hash();
    assert_eq!(replica.run("PFCOUNT key"), ":3|");
    assert_eq!(replica.store.state_hash(), before);
    let counted = sketch(1, 42, b"\x7f\xff");
    replica.run_args(&[b"SET", b"key", &counted]);
    assert_eq!(replica.run("PFCOUNT key"), ":42|");
    assert_eq!(replica.run("PFCOUNT key key"), ":0|");
    assert_eq!(replica.run("PFADD key a"), ":1|");
    assert_eq!(replica.run("PFCOUNT key"), ":1|");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_string_is_served_or_refused(
        encoding in 0..3_u8,
        registers in vec(any::<u8>(), 0..3_100),
        zeros in 0..64_u8,
    ) {
        // Leading zeros leave room for the rest, so that some inputs are well-formed.
        let registers = [&[1 << 6 | zeros, 255], registers.as_slice()].concat();
        let mut replica = Replica::new();
        replica.run("PFADD other x");
        for line in [
            "PFCOUNT key",
            "PFCOUNT other key",
            "PFADD key a b c d e f",
            "PFMERGE merged key other",
            "PFMERGE key other",
            "PFDEBUG DECODE key",
            "PFDEBUG GETREG key",
        ] {
            replica.run_args(&[b"SET", b"key", &sketch(encoding, 1 << 63, &registers)]);
            let reply = replica.run(line);
            prop_assert!(!reply.is_empty(), "{line}");
        }
    }
}
