//! BITCOUNT, BITPOS and BITOP against a model of single bits.

use crate::support::Replica;

/// All lengths up to two rounds of the widest vector loop, and some that span chunks and batches.
fn lengths() -> impl Iterator<Item = usize> {
    (1..=520).chain([8_176, 8_177, 32_769, 65_536, 65_537, 100_003])
}

/// Returns bytes without a pattern.
fn noise(length: usize, seed: u64) -> Vec<u8> {
    let byte = |at: u64| {
        let mixed = (at + (seed << 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        ((mixed ^ mixed >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 56) as u8
    };
    (0..length as u64).map(byte).collect()
}

/// Returns a bit of a string that is padded with zeros.
fn bit(bytes: &[u8], at: usize) -> bool {
    let byte = bytes.get(at / 8).unwrap_or(&0);
    byte << (at % 8) & 0x80 != 0
}

#[test]
fn bits_are_counted_at_every_length() {
    let mut replica = Replica::new();
    for length in lengths() {
        for bytes in [noise(length, 1), vec![0xFF; length]] {
            replica.run_args(&[b"SET", b"key", &bytes]);
            for first in [0, length * 3] {
                let count = (first..length * 8).filter(|at| bit(&bytes, *at)).count();
                let reply = replica.run(&format!("BITCOUNT key {first} -1 BIT"));
                assert_eq!(reply, format!(":{count}|"), "{first} of {length}");
            }
        }
    }
}

#[test]
fn a_single_bit_is_found_at_every_place() {
    let mut replica = Replica::new();
    for (value, others) in [(1, 0x00), (0, 0xFF)] {
        for length in lengths() {
            let mut bytes = vec![others; length + length % 70];
            bytes[length - 1] ^= 0x80 >> (length % 8);
            replica.run_args(&[b"SET", b"key", &bytes]);
            let place = (length - 1) * 8 + length % 8;
            let reply = replica.run(&format!("BITPOS key {value}"));
            assert_eq!(reply, format!(":{place}|"));
        }
    }
}

#[test]
fn strings_are_combined_at_every_length() {
    type Model = fn(bool, bool, bool) -> bool;
    let operations: [(&str, &str, Model); 8] = [
        ("AND", "a b c", |a, b, c| a & b & c),
        ("OR", "a b c", |a, b, c| a | b | c),
        ("XOR", "a b c", |a, b, c| a ^ b ^ c),
        ("DIFF", "a b c", |a, b, c| a & !(b | c)),
        ("DIFF1", "a b c", |a, b, c| !a & (b | c)),
        ("ANDOR", "a b c", |a, b, c| a & (b | c)),
        ("ONE", "a b c", |a, b, c| (a ^ b ^ c) & !(a & b & c)),
        ("NOT", "a", |a, _, _| !a),
    ];
    let mut replica = Replica::new();
    for length in lengths().filter(|it| !(300..=65_536).contains(it)) {
        // The sources take turns in being the longest.
        let mut sources =
            [(length, 1), (length - 1, 2), (length / 2, 3)].map(|it| noise(it.0, it.1));
        sources.rotate_left(length % 3);
        let [a, b, c] = &sources;
        replica.run_args(&[b"MSET", b"a", a, b"b", b, b"c", c]);
        for (name, keys, model) in operations {
            let length = if name == "NOT" { a.len() } else { length };
            let reply = replica.run(&format!("BITOP {name} result {keys}"));
            assert_eq!(reply, format!(":{length}|"));
            let mut expected = vec![0; length];
            for at in 0..length * 8 {
                expected[at / 8] |=
                    u8::from(model(bit(a, at), bit(b, at), bit(c, at))) << (7 - at % 8);
            }
            let is_equal = replica.run_args(&[b"DELEX", b"result", b"IFEQ", &expected]) == ":1|";
            assert_eq!(is_equal, length > 0, "{name} of {length}");
        }
    }
}
