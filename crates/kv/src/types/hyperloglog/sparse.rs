//! The encoding of a sketch in which most registers are 0: runs of registers with equal values.
//!
//! | bits | run |
//! | --- | --- |
//! | `00nnnnnn` | n + 1 zeros |
//! | `01nnnnnn nnnnnnnn` | n + 1 zeros, the higher bits of n first |
//! | `1vvvvvnn` | n + 1 registers of the value v + 1 |
//!
//! The same registers have several encodings. This module chooses as Redis does, so the same
//! commands give the same bytes.

use super::sketch::{CORRUPTED, HEADER_BYTES, REGISTER_COUNT};
use crate::data::values::capacity;
use crate::work::meter;

/// A longer sketch becomes dense: Redis's default for `hll-sparse-max-bytes`.
pub(super) const BYTES_MAX: usize = 3_000;

const VALUE_MAX: u8 = 32;
const VALUES_MAX: usize = 4;
pub(super) const SHORT_ZEROS_MAX: usize = 64;

/// The number of runs that are looked at, after a change, for those that can be joined.
const JOINED_RUNS_MAX: usize = 5;

/// Neighbouring registers with one value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    pub(super) value: u8,
    pub(super) length: usize,
}

/// The outcome of [`raise`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Raised {
    /// The register has such a value, or a higher one.
    No,
    Yes,
    /// The encoding has no room for the value: nothing is changed.
    NoRoom,
}

/// Reads the first run, and the number of its bytes; `None` at the end, or in front of half a run.
fn first_run(runs: &[u8]) -> Option<(Run, usize)> {
    let first = *runs.first()?;
    let low = usize::from(first % 64);
    Some(match first >> 6 {
        0 => (zeros(low + 1), 1),
        1 => (zeros((low << 8 | usize::from(*runs.get(1)?)) + 1), 2),
        _ => {
            let value = first >> 2 & 31;
            let length = low % VALUES_MAX + 1;
            (
                Run {
                    value: value + 1,
                    length,
                },
                1,
            )
        }
    })
}

fn zeros(length: usize) -> Run {
    Run { value: 0, length }
}

/// Iterates over runs up to the first that is incomplete.
pub(super) fn runs(mut runs: &[u8]) -> impl Iterator<Item = Run> {
    std::iter::from_fn(move || {
        let (run, size) = first_run(runs)?;
        runs = &runs[size..];
        Some(run)
    })
}

/// Iterates over runs that cover each register once; an error if these do not.
pub(super) fn all_runs(bytes: &[u8]) -> Result<impl Iterator<Item = Run>, &'static str> {
    let (mut rest, mut covered) = (bytes, 0);
    while !rest.is_empty() && covered <= REGISTER_COUNT {
        let (run, size) = first_run(rest).ok_or(CORRUPTED)?;
        covered += run.length;
        rest = &rest[size..];
    }
    match covered {
        REGISTER_COUNT => Ok(runs(bytes)),
        _ => Err(CORRUPTED),
    }
}

/// The value of a register; `None` if the runs end before it.
pub(super) fn value(sketch: &[u8], index: usize) -> Option<u8> {
    charge_scan(sketch);
    let mut end = 0;
    let mut runs = runs(&sketch[HEADER_BYTES..]);
    let run = runs.find(|run| {
        end += run.length;
        index < end
    });
    run.map(|run| run.value)
}

/// Charges for finding a register among the runs.
fn charge_scan(sketch: &[u8]) {
    meter::charge(sketch.len() / 16);
}

/// Gives a register a value unless it has a higher one.
pub(super) fn raise(sketch: &mut Vec<u8>, index: usize, value: u8) -> Result<Raised, &'static str> {
    if value > VALUE_MAX {
        return Ok(Raised::NoRoom);
    }
    charge_scan(sketch);
    let (mut at, mut previous_at, mut first) = (HEADER_BYTES, HEADER_BYTES, 0);
    let (run, size) = loop {
        let (run, size) = first_run(&sketch[at..]).ok_or(CORRUPTED)?;
        if index < first + run.length {
            break (run, size);
        }
        previous_at = at;
        at += size;
        first += run.length;
    };
    if run.value >= value {
        return Ok(Raised::No);
    }
    let mut instead = Vec::with_capacity(5);
    let before = index - first;
    put(
        Run {
            length: before,
            ..run
        },
        &mut instead,
    );
    put(Run { value, length: 1 }, &mut instead);
    let behind = run.length - before - 1;
    put(
        Run {
            length: behind,
            ..run
        },
        &mut instead,
    );
    let is_longer = instead.len() > size;
    if is_longer && sketch.len() + instead.len() - size > BYTES_MAX {
        return Ok(Raised::NoRoom);
    }
    capacity::reserve(sketch, sketch.len() + instead.len() - size);
    sketch.splice(at..at + size, instead);
    join_runs(sketch, previous_at);
    capacity::release(sketch);
    Ok(Raised::Yes)
}

/// Joins neighbouring runs of one value, from the run at `at` on.
fn join_runs(sketch: &mut Vec<u8>, mut at: usize) {
    for _ in 0..JOINED_RUNS_MAX {
        let Some((run, size)) = first_run(&sketch[at..]) else {
            return;
        };
        let next = first_run(&sketch[at + size..]);
        let length = next.map_or(0, |(next, _)| run.length + next.length);
        let is_equal = next.is_some_and(|(next, _)| run.value > 0 && next.value == run.value);
        if is_equal && length <= VALUES_MAX {
            sketch.remove(at);
            sketch[at] = byte_of(run.value, length);
        } else {
            at += size;
        }
    }
}

/// Appends a run, unless it is empty.
fn put(run: Run, out: &mut Vec<u8>) {
    match run {
        Run { length: 0, .. } => {}
        Run { value: 0, length } => put_zeros(length, out),
        Run { value, length } => out.push(byte_of(value, length)),
    }
}

/// Appends a run of zeros, which is not empty.
pub(super) fn put_zeros(length: usize, out: &mut Vec<u8>) {
    let number = length - 1;
    if length > SHORT_ZEROS_MAX {
        out.push(1 << 6 | (number >> 8) as u8);
    }
    out.push(number as u8);
}

/// The byte of a run of 1 to 4 registers that are not 0.
fn byte_of(value: u8, length: usize) -> u8 {
    1 << 7 | (value - 1) << 2 | (length - 1) as u8
}
