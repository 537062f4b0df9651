//! Integers of any width in a string: BITFIELD and BITFIELD_RO.

use resp::Encoder;

use super::bits;
use super::commands::{SETBIT, parse_offset};
use crate::data::StringValue;
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::{errors, or_reply, parse_integer};

const TYPE: &str = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";

/// `BITFIELD key [GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] <SET encoding offset value | INCRBY
/// encoding offset increment> ...]`
pub(crate) fn bitfield(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let operations = or_reply!(out, parse(&args[2..]));
    let Some(last_bit) = operations
        .iter()
        .filter_map(Operation::last_bit_written)
        .max()
    else {
        if let Ok(string) = context.lookup::<StringValue>(args[1], out) {
            read_all(string, &operations, out);
        }
        return;
    };
    let replies = context.update(args[1], out, |string: &mut StringValue| {
        let mut is_changed = string.grow(bits::byte_of(last_bit) + 1);
        let execute = |operation: &Operation| {
            let before = operation.field.read(string);
            let (reply, after) = operation.result(before);
            if after != before {
                operation.field.write(string, after);
                is_changed = true;
            }
            reply
        };
        let replies: Vec<Option<i64>> = operations.iter().map(execute).collect();
        (replies, is_changed.then_some(SETBIT))
    });
    if let Ok(replies) = replies {
        reply_all(replies.into_iter(), out);
    }
}

/// Returns the length to which BITFIELD pads a string.
pub(super) fn length(args: &[&[u8]]) -> u64 {
    let operations = parse(&args[2..]).unwrap_or_default();
    let last_bits = operations.iter().filter_map(Operation::last_bit_written);
    last_bits.max().map_or(0, |bit| bit / 8 + 1)
}

/// `BITFIELD_RO key [GET encoding offset [GET encoding offset ...]]`
pub(crate) fn bitfield_ro(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let operations = or_reply!(out, parse(&args[2..]));
    if operations
        .iter()
        .any(|operation| operation.last_bit_written().is_some())
    {
        return out.error("ERR BITFIELD_RO only supports the GET subcommand");
    }
    if let Ok(string) = context.lookup::<StringValue>(args[1], out) {
        read_all(string, &operations, out);
    }
}

fn read_all(string: Option<&StringValue>, operations: &[Operation], out: &mut Encoder<'_>) {
    let read = |operation: &Operation| Some(string.map_or(0, |it| operation.field.read(it)));
    reply_all(operations.iter().map(read), out);
}

fn reply_all(replies: impl ExactSizeIterator<Item = Option<i64>>, out: &mut Encoder<'_>) {
    out.array(replies.len());
    for reply in replies {
        match reply {
            Some(number) => out.integer(number),
            None => out.null(),
        }
    }
}

/// An integer in a string: `i8` or `u8` and the like, and where it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Field {
    is_signed: bool,
    /// 1 to 64 bits; to 63 without a sign.
    width: u32,
    offset: u64,
}

impl Field {
    fn parse(encoding: &[u8], offset: &[u8]) -> Result<Field, &'static str> {
        let (is_signed, width_max, width) = match encoding {
            [b'i', width @ ..] => (true, 64, width),
            [b'u', width @ ..] => (false, 63, width),
            _ => return Err(TYPE),
        };
        let width = parse_integer(width).filter(|width| (1..=width_max).contains(width));
        let width = width.ok_or(TYPE)? as u32;
        Ok(Field {
            is_signed,
            width,
            offset: parse_offset(offset, Some(width))?,
        })
    }

    fn read(self, string: &StringValue) -> i64 {
        self.truncate(bits::load(string, self.offset, self.width))
    }

    fn write(self, string: &mut StringValue, value: i64) {
        bits::store(string, self.offset, self.width, value as u64);
    }

    /// The integer that the lowest bits of a number are.
    fn truncate(self, number: u64) -> i64 {
        let unused = 64 - self.width;
        match self.is_signed {
            true => (number << unused) as i64 >> unused,
            false => (number << unused >> unused) as i64,
        }
    }

    /// The least and the greatest integer of the field.
    fn bounds(self) -> (i64, i64) {
        match self.is_signed {
            true => (i64::MIN >> (64 - self.width), i64::MAX >> (64 - self.width)),
            false => (0, i64::MAX >> (63 - self.width)),
        }
    }
}

/// One subcommand.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Operation {
    field: Field,
    action: Action,
    overflow: Overflow,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Get,
    /// The reply is the previous value.
    Set(i64),
    /// The reply is the sum.
    Add(i64),
}

/// The treatment of a number that does not fit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Overflow {
    /// Its lowest bits are taken.
    Wrap,
    /// The nearest number that fits is.
    Saturate,
    /// Nothing is written, and the reply is null.
    Fail,
}

fn parse(mut args: &[&[u8]]) -> Result<Vec<Operation>, &'static str> {
    let mut operations = Vec::new();
    let mut overflow = Overflow::Wrap;
    loop {
        let is = |name: &str| {
            let word = args.first();
            word.is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
        };
        let (is_get, is_set, is_add) = (is("GET"), is("SET"), is("INCRBY"));
        let (field, action) = match *args {
            [] => return Ok(operations),
            [_, encoding, offset, ref rest @ ..] if is_get => {
                args = rest;
                (Field::parse(encoding, offset)?, Action::Get)
            }
            [_, encoding, offset, number, ref rest @ ..] if is_set || is_add => {
                let field = Field::parse(encoding, offset)?;
                let number = parse_integer(number).ok_or(errors::NOT_AN_INTEGER)?;
                args = rest;
                (
                    field,
                    if is_set {
                        Action::Set(number)
                    } else {
                        Action::Add(number)
                    },
                )
            }
            [_, kind, ref rest @ ..] if is("OVERFLOW") => {
                overflow = Overflow::parse(kind)?;
                args = rest;
                continue;
            }
            _ => return Err(errors::SYNTAX),
        };
        operations.push(Operation {
            field,
            action,
            overflow,
        });
    }
}

impl Overflow {
    fn parse(text: &[u8]) -> Result<Overflow, &'static str> {
        const NAMES: [(&[u8], Overflow); 3] = [
            (b"WRAP", Overflow::Wrap),
            (b"SAT", Overflow::Saturate),
            (b"FAIL", Overflow::Fail),
        ];
        let found = NAMES
            .iter()
            .find(|(name, _)| text.eq_ignore_ascii_case(name));
        found
            .map(|found| found.1)
            .ok_or("ERR Invalid OVERFLOW type specified")
    }
}

impl Operation {
    /// The last bit that it may write; `None` if it only reads.
    fn last_bit_written(&self) -> Option<u64> {
        let Field { width, offset, .. } = self.field;
        (self.action != Action::Get).then_some(offset + u64::from(width) - 1)
    }

    /// Returns the reply and the field's new value.
    fn result(&self, before: i64) -> (Option<i64>, i64) {
        match self.action {
            Action::Get => (Some(before), before),
            Action::Set(number) => match self.fit(number, 0) {
                Some(after) => (Some(before), after),
                None => (None, before),
            },
            Action::Add(increment) => match self.fit(before, increment) {
                Some(after) => (Some(after), after),
                None => (None, before),
            },
        }
    }

    /// The sum, made to fit; `None` if the operation fails.
    fn fit(&self, number: i64, increment: i64) -> Option<i64> {
        let field = self.field;
        let (least, greatest) = field.bounds();
        // A number that is set in an unsigned field is one without a sign, too: -1 is the greatest.
        let exact = match field.is_signed {
            true => i128::from(number),
            false => i128::from(number as u64),
        } + i128::from(increment);
        // As in Redis, which looks for room by subtraction: a number that is below any narrow field by more
        // than fits into 64 bits counts as above it.
        let has_no_difference = self.field.width < 64 && greatest.checked_sub(number).is_none();
        let is_above = exact > i128::from(greatest) || (field.is_signed && has_no_difference);
        if !is_above && exact >= i128::from(least) {
            return Some(exact as i64);
        }
        match self.overflow {
            Overflow::Wrap => Some(field.truncate(exact as u64)),
            Overflow::Saturate if is_above => Some(greatest),
            Overflow::Saturate => Some(least),
            Overflow::Fail => None,
        }
    }
}
