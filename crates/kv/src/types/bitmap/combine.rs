//! BITOP.

use std::ops::Range;

use multiversion::multiversion;
use resp::Encoder;

use super::commands::batches;
use crate::data::{Expiry, KeyEvent, StringValue};
use crate::runtime::{Propagation, WriteContext};
use crate::syntax::{errors, or_reply, or_return};

/// `BITOP <AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destkey key [key ...]`
///
/// An absent key counts as an empty string. Shorter strings are padded with zeros.
pub(crate) fn bitop(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let operation = Operation::parse(args[1]).filter(|it| it.level() <= context.feature_level());
    let operation = or_reply!(out, operation.ok_or(errors::SYNTAX));
    let (destination, keys) = (args[2], &args[3..]);
    or_reply!(out, operation.check_source_count(keys.len()));
    if operation.level() > 1 {
        // Redis 7.0 lacks the operation.
        context.state_mut().begin_changes(Propagation::Results);
    }
    let empty = StringValue::default();
    let mut sources = Vec::with_capacity(keys.len());
    for key in keys {
        let source = or_return!(context.lookup::<StringValue>(key, out));
        sources.push(source.unwrap_or(&empty));
    }
    let length = sources.iter().map(|it| it.length()).max().unwrap_or(0);
    let (mut task, mut result) = context.task::<StringValue>();
    task.once(|| {
        result.grow(length);
    });
    task.repeat_bytes(0..length, 1 + sources.len() as u64, |part| {
        batches(part)
            .for_each(|batch| result.write(batch.start, &operation.combine(&sources, batch)));
        false
    });
    let Some(result) = task.finish(context.work(), result) else {
        return;
    };
    if length > 0 {
        context.set(KeyEvent::SET, destination, result, Expiry::Clear);
    } else {
        context.remove(KeyEvent::DEL, destination);
    }
    out.integer(length as i64);
}

/// Returns the feature level that a BITOP needs.
pub(super) fn bitop_level(args: &[&[u8]]) -> u32 {
    Operation::parse(args[1]).map_or(1, Operation::level)
}

/// An operation of BITOP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
    /// The bits of the first source that no other has.
    Diff,
    /// The bits of the other sources that the first lacks.
    Diff1,
    /// The bits of the first source that some other has.
    AndOr,
    /// The bits that exactly one source has.
    One,
}

impl Operation {
    fn parse(text: &[u8]) -> Option<Operation> {
        const NAMES: [(&[u8], Operation); 8] = [
            (b"AND", Operation::And),
            (b"OR", Operation::Or),
            (b"XOR", Operation::Xor),
            (b"NOT", Operation::Not),
            (b"DIFF", Operation::Diff),
            (b"DIFF1", Operation::Diff1),
            (b"ANDOR", Operation::AndOr),
            (b"ONE", Operation::One),
        ];
        let found = NAMES
            .iter()
            .find(|(name, _)| text.eq_ignore_ascii_case(name))?;
        Some(found.1)
    }

    fn level(self) -> u32 {
        match self {
            Operation::And | Operation::Or | Operation::Xor | Operation::Not => 1,
            Operation::Diff | Operation::Diff1 | Operation::AndOr | Operation::One => {
                levels::NEWER_OPTIONS
            }
        }
    }

    fn check_source_count(self, count: usize) -> Result<(), &'static str> {
        Err(match (self, count) {
            (Operation::Not, 2..) => "ERR BITOP NOT must be called with a single source key.",
            (Operation::Diff, 1) => "ERR BITOP DIFF must be called with at least two source keys.",
            (Operation::Diff1, 1) => {
                "ERR BITOP DIFF1 must be called with at least two source keys."
            }
            (Operation::AndOr, 1) => {
                "ERR BITOP ANDOR must be called with at least two source keys."
            }
            _ => return Ok(()),
        })
    }

    /// Computes a range of the result.
    fn combine(self, sources: &[&StringValue], range: Range<usize>) -> Vec<u8> {
        let (first, others) = sources.split_at(1);
        let start = range.start;
        let (loaded, rest) = match self {
            Operation::Diff | Operation::Diff1 | Operation::AndOr => (others[0], &others[1..]),
            _ => (first[0], others),
        };
        let mut result = Vec::with_capacity(range.len());
        for_each_slice(loaded, range.clone(), |_, it| result.extend_from_slice(it));
        result.resize(range.len(), 0);
        match self {
            Operation::And => fold(&mut result, rest, start, |all, next| all & next),
            Operation::Or => fold(&mut result, rest, start, |any, next| any | next),
            Operation::Xor => fold(&mut result, rest, start, |odd, next| odd ^ next),
            Operation::Not => result.iter_mut().for_each(|byte| *byte = !*byte),
            Operation::Diff | Operation::Diff1 | Operation::AndOr => {
                fold(&mut result, rest, start, |any, next| any | next);
                match self {
                    Operation::Diff => fold(&mut result, first, start, |any, own| own & !any),
                    Operation::Diff1 => fold(&mut result, first, start, |any, own| any & !own),
                    _ => fold(&mut result, first, start, |any, own| any & own),
                }
            }
            Operation::One => keep_single_bits(&mut result, rest, range),
        }
        result
    }
}

/// Joins each source's bytes from `start` on into `result`. A short source is padded with zeros.
fn fold(result: &mut [u8], sources: &[&StringValue], start: usize, join: impl Fn(u8, u8) -> u8) {
    for source in sources {
        let count = for_each_slice(source, start..start + result.len(), |at, slice| {
            join_bytes(&mut result[at..], slice, &join);
        });
        for byte in &mut result[count..] {
            *byte = join(*byte, 0);
        }
    }
}

#[multiversion(targets("x86_64+avx2"))]
fn join_bytes(result: &mut [u8], others: &[u8], join: impl Fn(u8, u8) -> u8) {
    for (byte, other) in result.iter_mut().zip(others) {
        *byte = join(*byte, *other);
    }
}

/// Leaves in `result` the bits that exactly one has, of itself and the sources in `range`.
fn keep_single_bits(result: &mut [u8], sources: &[&StringValue], range: Range<usize>) {
    let mut seen = result.to_vec();
    for source in sources {
        for_each_slice(source, range.clone(), |at, slice| {
            for ((single, seen), next) in result[at..].iter_mut().zip(&mut seen[at..]).zip(slice) {
                *single = (*single & !next) | (next & !*seen);
                *seen |= next;
            }
        });
    }
}

/// Visits a source's bytes in `range`, with their offsets in that range. Returns their number.
fn for_each_slice(
    source: &StringValue,
    range: Range<usize>,
    mut visit: impl FnMut(usize, &[u8]),
) -> usize {
    let (start, end) = (range.start, source.length().clamp(range.start, range.end));
    if end > start {
        source.for_each_slice(start..end, |offset, slice| visit(offset - start, slice));
    }
    end - start
}
