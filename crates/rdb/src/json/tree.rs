//! Version 0: each node is its kind, followed by its contents.

use super::output::{DEPTH_MAX, Output};
use super::{DAMAGED, expect, number, string};
use crate::decoder::Decoder;
use crate::input::Input;
use crate::module::part;

const NULL: u64 = 0x01;
const STRING: u64 = 0x02;
const FLOAT: u64 = 0x04;
const INTEGER: u64 = 0x08;
const BOOLEAN: u64 = 0x10;
const OBJECT: u64 = 0x20;
const ARRAY: u64 = 0x40;
const MEMBER: u64 = 0x80;

pub(super) fn read<I: Input>(
    decoder: &mut Decoder,
    input: &mut I,
    output: &mut Output,
    depth: usize,
) -> Result<(), I::Error> {
    match number(input)? {
        NULL => output.raw(b"null"),
        STRING => output.string(string(decoder, input)?),
        FLOAT => {
            expect(part::DOUBLE, input)?;
            output.float(f64::from_le_bytes(input.array()?));
        }
        INTEGER => output.integer(number(input)?.cast_signed()),
        BOOLEAN => match string(decoder, input)? {
            b"1" => output.raw(b"true"),
            _ => output.raw(b"false"),
        },
        kind @ (OBJECT | ARRAY) if depth < DEPTH_MAX => {
            output.raw(if kind == OBJECT { b"{" } else { b"[" });
            for place in 0..number(input)? {
                output.separate(place);
                if kind == OBJECT {
                    if number(input)? != MEMBER {
                        return Err(input.error(DAMAGED));
                    }
                    output.string(string(decoder, input)?);
                    output.raw(b":");
                }
                read(decoder, input, output, depth + 1)?;
            }
            output.raw(if kind == OBJECT { b"}" } else { b"]" });
        }
        _ => return Err(input.error(DAMAGED)),
    }
    Ok(())
}
