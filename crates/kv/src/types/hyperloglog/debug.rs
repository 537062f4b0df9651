//! PFDEBUG and PFSELFTEST.

use std::fmt::Write;

use resp::Encoder;

use super::commands::PFADD;
use super::estimate::estimate;
use super::sketch::{self, Encoding, HEADER_BYTES, REGISTER_COUNT};
use super::sparse;
use crate::data::StringValue;
use crate::runtime::{ReadContext, Replied, WriteContext};
use crate::syntax::{existing, or_reply};
use crate::work::meter;

/// `PFDEBUG <GETREG | DECODE | ENCODING | TODENSE> key`
///
/// As in Redis, GETREG leaves a dense HyperLogLog, too.
pub(crate) fn pfdebug(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (subcommand, key) = (args[1], args[2]);
    let string = existing!(
        context.lookup::<StringValue>(key, out),
        out.error("ERR The specified key does not exist")
    );
    let encoding = or_reply!(out, string.with_head(sketch::encoding));
    let is = |name: &str| subcommand.eq_ignore_ascii_case(name.as_bytes());
    let is_sparse = encoding == Encoding::Sparse;
    if is("getreg") {
        if let Some(registers) = registers(context, key, is_sparse, out) {
            meter::charge(registers.len() / 2);
            out.array(registers.len());
            for value in *registers {
                out.integer(i64::from(value));
            }
        }
    } else if is("decode") {
        match encoding {
            Encoding::Sparse => {
                let text = string.with_bytes(describe);
                if context.feature_level() >= levels::MORE_CHARGES {
                    meter::charge(text.len() / 2);
                }
                out.bulk(text.as_bytes());
            }
            Encoding::Dense => out.error("ERR HLL encoding is not sparse"),
        }
    } else if is("encoding") {
        out.simple(if is_sparse { "sparse" } else { "dense" });
    } else if is("todense") {
        if registers(context, key, is_sparse, out).is_some() {
            out.integer(i64::from(is_sparse));
        }
    } else {
        // Redis prints the name as a string of C.
        let name = subcommand.split(|byte| *byte == 0).next();
        let name = name.unwrap_or_default();
        out.error([b"ERR Unknown PFDEBUG subcommand '", name, b"'"].concat());
    }
}

/// Makes a sketch dense. Returns its registers; `None` if it is malformed, which is the reply.
fn registers(
    context: &mut WriteContext<'_>,
    key: &[u8],
    is_sparse: bool,
    out: &mut Encoder<'_>,
) -> Option<Box<sketch::Registers>> {
    let read = context.update(key, out, |string: &mut StringValue| {
        let sketch = string.make_mut();
        let mut registers = Box::new([0; REGISTER_COUNT]);
        let mut read = sketch::merge(sketch, &mut registers);
        if is_sparse && read.is_ok() {
            read = sketch::make_dense(sketch);
        }
        let event = (is_sparse && read.is_ok()).then_some(PFADD);
        (read.map(|()| registers), event)
    });
    match read {
        Ok(Ok(registers)) => Some(registers),
        Ok(Err(error)) => {
            out.error(error);
            None
        }
        Err(Replied) => None,
    }
}

/// Lists the runs of a sparse sketch.
fn describe(sketch: &[u8]) -> String {
    let mut text = String::new();
    for run in sparse::runs(&sketch[HEADER_BYTES..]) {
        let length = run.length;
        let _ = match run.value {
            0 if length > sparse::SHORT_ZEROS_MAX => write!(text, "Z:{length} "),
            0 => write!(text, "z:{length} "),
            value => write!(text, "v:{value},{length} "),
        };
    }
    text.truncate(text.trim_end().len());
    text
}

/// `PFSELFTEST`: adds ten thousand elements and looks at the estimates on the way. Redis adds ten million, for
/// which a node would not answer anybody for a second.
pub(crate) fn pfselftest(_: &ReadContext<'_>, _: &[&[u8]], out: &mut Encoder<'_>) {
    meter::charge(100_000);
    match self_test() {
        Ok(()) => out.ok(),
        Err(error) => out.error(error),
    }
}

fn self_test() -> Result<(), String> {
    let (mut sparse, mut dense) = (sketch::empty(), sketch::empty());
    sketch::make_dense(&mut dense)?;
    let mut checked_at = 1;
    for count in 1..=10_000_u64 {
        for sketch in [&mut sparse, &mut dense] {
            sketch::add(sketch, &count.to_le_bytes())?;
        }
        if count != checked_at {
            continue;
        }
        checked_at *= 10;
        let is_sparse = sketch::encoding(&sparse)? == Encoding::Sparse;
        if !is_sparse && count < sparse::BYTES_MAX as u64 / 2 {
            return Err("ERR TESTFAILED sparse encoding not used".into());
        }
        let estimates = [&sparse, &dense].map(|sketch| {
            let mut registers = [0; REGISTER_COUNT];
            sketch::merge(sketch, &mut registers).map(|()| estimate(&registers))
        });
        let [estimated, of_dense] = estimates;
        let (estimated, of_dense) = (estimated?, of_dense?);
        if estimated != of_dense {
            return Err("ERR TESTFAILED dense/sparse disagree".into());
        }
        // Six times the standard error, which is 1.04 / √16,384.
        let error = estimated.abs_diff(count as i64);
        if error > 1 + count * 49 / 1_000 {
            return Err(format!(
                "ERR TESTFAILED Too big error. card:{count} abserr:{error}"
            ));
        }
    }
    Ok(())
}
