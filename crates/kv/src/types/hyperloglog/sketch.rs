//! The bytes of a HyperLogLog: a header, and 16,384 registers of 6 bits.
//!
//! | bytes | contents |
//! | --- | --- |
//! | 0–3 | `HYLL` |
//! | 4 | the encoding: 0 for dense, 1 for sparse |
//! | 5–7 | zeros |
//! | 8–15 | the last estimate, little-endian; the highest bit is set if it is out of date |
//! | 16– | the registers |
//!
//! Dense registers follow each other without gaps, the lowest bits of a byte first. Module
//! [`sparse`] has the other encoding. A sketch comes from a client: any bytes may follow the header.

use multiversion::multiversion;

use super::element::register_of;
use super::sparse::{self, Raised};
use crate::work::meter;

/// The bits of an element's hash that choose its register.
pub(super) const REGISTER_BITS: u32 = 14;
pub(super) const REGISTER_COUNT: usize = 1 << REGISTER_BITS;

/// The steps of one pass over all registers.
pub(super) const PASS_STEPS: usize = 500;

/// The values of all registers.
pub(super) type Registers = [u8; REGISTER_COUNT];

pub(super) const HEADER_BYTES: usize = 16;
const DENSE_BYTES: usize = HEADER_BYTES + REGISTER_COUNT * VALUE_BITS / 8;
const VALUE_BITS: usize = 6;

const MAGIC: &[u8] = b"HYLL";
const ENCODING_AT: usize = 4;
const ESTIMATE_AT: usize = 8;

const NOT_A_SKETCH: &str = "WRONGTYPE Key is not a valid HyperLogLog string value.";
pub(super) const CORRUPTED: &str = "INVALIDOBJ Corrupted HLL object detected";

/// The form of the registers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Encoding {
    Dense,
    Sparse,
}

/// Returns a sketch without elements.
pub(super) fn empty() -> Vec<u8> {
    let mut sketch = MAGIC.to_vec();
    sketch.push(1);
    sketch.resize(HEADER_BYTES, 0);
    sparse::put_zeros(REGISTER_COUNT, &mut sketch);
    sketch
}

/// Reads the header of a string that may be a sketch.
pub(super) fn encoding(string: &[u8]) -> Result<Encoding, &'static str> {
    let is_sketch = string.len() >= HEADER_BYTES && string.starts_with(MAGIC);
    match string.get(ENCODING_AT).filter(|_| is_sketch) {
        Some(0) if string.len() == DENSE_BYTES => Ok(Encoding::Dense),
        Some(1) => Ok(Encoding::Sparse),
        _ => Err(NOT_A_SKETCH),
    }
}

/// The estimate in the header of a sketch; `None` if it is out of date.
pub(super) fn kept_estimate(sketch: &[u8]) -> Option<i64> {
    let estimate = sketch.get(ESTIMATE_AT..)?.first_chunk()?;
    Some(i64::from_le_bytes(*estimate)).filter(|estimate| *estimate >= 0)
}

/// Marks the estimate in the header as out of date.
pub(super) fn drop_estimate(sketch: &mut [u8]) {
    sketch[HEADER_BYTES - 1] |= 0x80;
}

/// Returns true if an element would change a sketch, or if the sketch is malformed.
pub(super) fn is_new(sketch: &[u8], element: &[u8]) -> bool {
    let (index, value) = register_of(element);
    let before = match encoding(sketch) {
        Ok(Encoding::Dense) => Some(dense_value(&sketch[HEADER_BYTES..], index)),
        Ok(Encoding::Sparse) => sparse::value(sketch, index),
        Err(_) => None,
    };
    before.is_none_or(|before| before < value)
}

/// Adds an element. Returns true if that changes a register.
pub(super) fn add(sketch: &mut Vec<u8>, element: &[u8]) -> Result<bool, &'static str> {
    let (index, value) = register_of(element);
    raise(sketch, index, value)
}

/// Gives a register a value unless it has a higher one. Returns true if that changes it.
pub(super) fn raise(sketch: &mut Vec<u8>, index: usize, value: u8) -> Result<bool, &'static str> {
    if encoding(sketch)? == Encoding::Sparse {
        match sparse::raise(sketch, index, value)? {
            Raised::No => return Ok(false),
            Raised::Yes => return Ok(true),
            Raised::NoRoom => make_dense(sketch)?,
        }
    }
    let registers = &mut sketch[HEADER_BYTES..];
    let is_higher = value > dense_value(registers, index);
    if is_higher {
        set_dense_value(registers, index, value);
    }
    Ok(is_higher)
}

/// Raises `registers` to the values that a sketch has.
pub(super) fn merge(sketch: &[u8], registers: &mut Registers) -> Result<(), &'static str> {
    meter::charge(PASS_STEPS);
    let kept = &sketch[HEADER_BYTES..];
    match encoding(sketch)? {
        Encoding::Dense => merge_dense(kept, registers),
        Encoding::Sparse => {
            let mut rest = &mut registers[..];
            for run in sparse::all_runs(kept)? {
                let (covered, behind) = rest.split_at_mut(run.length);
                if run.value > 0 {
                    for register in covered {
                        *register = run.value.max(*register);
                    }
                }
                rest = behind;
            }
        }
    }
    Ok(())
}

/// Raises `registers` to dense ones, of which three bytes hold four.
#[multiversion(targets("x86_64+avx2"))]
fn merge_dense(dense: &[u8], registers: &mut Registers) {
    let groups = dense.as_chunks::<3>().0.iter();
    for (&[a, b, c], registers) in groups.zip(registers.as_chunks_mut::<4>().0) {
        let values = [a, a >> 6 | b << 2, b >> 4 | c << 4, c >> 2];
        for (register, value) in registers.iter_mut().zip(values) {
            *register = (value % (1 << VALUE_BITS)).max(*register);
        }
    }
}

/// Overwrites all registers of a dense sketch.
#[multiversion(targets("x86_64+avx2"))]
pub(super) fn set_dense(sketch: &mut [u8], registers: &Registers) {
    let groups = sketch[HEADER_BYTES..].as_chunks_mut::<3>().0.iter_mut();
    for (bytes, &[a, b, c, d]) in groups.zip(registers.as_chunks::<4>().0) {
        *bytes = [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
    }
}

/// Changes a sparse sketch into a dense one.
pub(super) fn make_dense(sketch: &mut Vec<u8>) -> Result<(), &'static str> {
    let mut registers = [0; REGISTER_COUNT];
    merge(sketch, &mut registers)?;
    meter::charge(4 * PASS_STEPS);
    meter::charge_bytes(DENSE_BYTES);
    sketch[ENCODING_AT] = 0;
    sketch.truncate(HEADER_BYTES);
    sketch.resize(DENSE_BYTES, 0);
    set_dense(sketch, &registers);
    Ok(())
}

fn dense_value(registers: &[u8], index: usize) -> u8 {
    let (at, shift) = dense_place(index);
    let next = registers.get(at + 1).copied().unwrap_or(0);
    let both = u16::from_le_bytes([registers[at], next]);
    (both >> shift) as u8 % (1 << VALUE_BITS)
}

fn set_dense_value(registers: &mut [u8], index: usize, value: u8) {
    let (at, shift) = dense_place(index);
    let mask = !(((1_u16 << VALUE_BITS) - 1) << shift);
    let [low, high] = (u16::from(value) << shift).to_le_bytes();
    let [low_mask, high_mask] = mask.to_le_bytes();
    registers[at] = registers[at] & low_mask | low;
    // The last register ends with the last byte.
    if let Some(next) = registers.get_mut(at + 1) {
        *next = *next & high_mask | high;
    }
}

/// The byte in which a dense register begins, and the bits in front of it.
fn dense_place(index: usize) -> (usize, usize) {
    let bit = index * VALUE_BITS;
    (bit / 8, bit % 8)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4))]

        #[test]
        fn all_registers_are_read_and_written_as_single_ones(
            dense in prop::collection::vec(any::<u8>(), DENSE_BYTES - HEADER_BYTES),
            others in prop::collection::vec(0..64_u8, REGISTER_COUNT),
        ) {
            let mut registers = Registers::try_from(&others[..]).expect("all registers");
            merge_dense(&dense, &mut registers);
            let mut sketch = vec![0xFF; DENSE_BYTES];
            set_dense(&mut sketch, &registers);
            for (index, other) in others.into_iter().enumerate() {
                let expected = dense_value(&dense, index).max(other);
                prop_assert_eq!(registers[index], expected);
                prop_assert_eq!(dense_value(&sketch[HEADER_BYTES..], index), expected);
            }
        }
    }
}
