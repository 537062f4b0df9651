//! Version 4: CBOR (RFC 8949) with definite lengths, and arrays of one type of number (RFC 8746).
//!
//! Source: `cbor.rs` of RedisJSON's fork of `ijson`. RESTORE runs this code on every replica, so
//! the set of accepted inputs must not change with the version of a library.

use super::DAMAGED;
use super::floats::Short;
use super::output::{DEPTH_MAX, Output};
use crate::input::Input;
use crate::malformed::Malformed;

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;

pub(super) fn read(mut input: &[u8], output: &mut Output) -> Result<(), Malformed> {
    item(&mut input, output, 0)?;
    match input.is_empty() || output.text().is_none() {
        true => Ok(()),
        false => Err(DAMAGED),
    }
}

fn item(input: &mut &[u8], output: &mut Output, depth: usize) -> Result<(), Malformed> {
    match head(input)? {
        (UNSIGNED, _, number) => output.integer(number),
        (NEGATIVE, _, number) => output.integer(-1 - i128::from(number)),
        (TEXT, _, length) => output.string(take(input, length)?),
        (major @ (ARRAY | MAP), _, count) if depth < DEPTH_MAX => {
            output.raw(if major == MAP { b"{" } else { b"[" });
            for place in 0..count {
                if output.text().is_none() {
                    break;
                }
                output.separate(place);
                if major == MAP {
                    output.string(string(TEXT, input)?);
                    output.raw(b":");
                }
                item(input, output, depth + 1)?;
            }
            output.raw(if major == MAP { b"}" } else { b"]" });
        }
        (TAG, _, tag) => typed_array(tag, string(BYTES, input)?, output)?,
        (SIMPLE, 20, _) => output.raw(b"false"),
        (SIMPLE, 21, _) => output.raw(b"true"),
        (SIMPLE, 22, _) => output.raw(b"null"),
        // A single number is a double, stored in the fewest bytes that lose nothing.
        (SIMPLE, 25, bits) => output.float(Short::HALF.exact(bits as u16)),
        (SIMPLE, 26, bits) => output.float(f64::from(f32::from_bits(bits as u32))),
        (SIMPLE, 27, bits) => output.float(f64::from_bits(bits)),
        _ => return Err(DAMAGED),
    }
    Ok(())
}

/// Reads the major type of an item, the five bits after it, and its argument.
fn head(input: &mut &[u8]) -> Result<(u8, u8, u64), Malformed> {
    let first = take(input, 1)?[0];
    let minor = first & 31;
    let argument = match minor {
        ..24 => u64::from(minor),
        24..28 => {
            let bytes = take(input, 1 << (minor - 24))?.iter();
            bytes.fold(0, |number, byte| number << 8 | u64::from(*byte))
        }
        _ => return Err(DAMAGED),
    };
    Ok((first >> 5, minor, argument))
}

fn string<'a>(major: u8, input: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    match head(input)? {
        (found, _, length) if found == major => take(input, length),
        _ => Err(DAMAGED),
    }
}

fn take<'a>(input: &mut &'a [u8], count: u64) -> Result<&'a [u8], Malformed> {
    let all = *input;
    input.skip(count).map_err(|_| DAMAGED)?;
    Ok(&all[..count as usize])
}

/// Adds an array of little-endian numbers. Floats get the digits that RedisJSON prints for them.
fn typed_array(tag: u64, bytes: &[u8], output: &mut Output) -> Result<(), Malformed> {
    let (width, add): (usize, fn(&mut Output, u64)) = match tag {
        64 => (1, Output::integer),
        69 => (2, Output::integer),
        70 => (4, Output::integer),
        71 => (8, Output::integer),
        72 => (1, |out, bits| out.integer(bits as i8)),
        77 => (2, |out, bits| out.integer(bits as i16)),
        78 => (4, |out, bits| out.integer(bits as i32)),
        79 => (8, |out, bits| out.integer(bits as i64)),
        84 => (2, |out, bits| out.float(Short::HALF.rounded(bits as u16))),
        85 => (4, |out, bits| out.float(f32::from_bits(bits as u32))),
        86 => (8, |out, bits| out.float(f64::from_bits(bits))),
        // RFC 8746 has no tag for bfloat16.
        0x1_0000 => (2, |out, bits| out.float(Short::BRAIN.rounded(bits as u16))),
        _ => return Err(DAMAGED),
    };
    if !bytes.len().is_multiple_of(width) {
        return Err(DAMAGED);
    }
    output.raw(b"[");
    for (place, number) in (0..).zip(bytes.chunks_exact(width)) {
        if output.text().is_none() {
            break;
        }
        let mut bits = [0; 8];
        bits[..width].copy_from_slice(number);
        output.separate(place);
        add(output, u64::from_le_bytes(bits));
    }
    output.raw(b"]");
    Ok(())
}
