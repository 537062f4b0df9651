//! PFADD, PFCOUNT and PFMERGE.

use resp::Encoder;

use super::estimate::estimate;
use super::sketch::{self, PASS_STEPS, REGISTER_COUNT, Registers};
use crate::data::{Expiry, KeyEvent, StringValue, Value, Variant};
use crate::runtime::{ReadContext, Replied, WriteContext};
use crate::syntax::{errors, or_reply, or_return};
use crate::work::{meter, steps};

/// The event of every change.
pub(super) const PFADD: KeyEvent = KeyEvent::String("pfadd");

/// `PFADD key [element [element ...]]`
pub(crate) fn pfadd(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, elements) = (args[1], &args[2..]);
    let found = or_return!(context.lookup::<StringValue>(key, out));
    let Some(string) = found else {
        return create(context, key, elements, out);
    };
    or_reply!(out, string.with_head(sketch::encoding));
    let (mut task, (mut known, mut is_changed)) = context.task::<(usize, bool)>();
    // Most elements were added before. Skipping them avoids copying a string that a snapshot shares.
    task.repeat_until(0..elements.len(), steps::REPLY, |part| {
        known += string.with_bytes(|bytes| {
            elements[part.clone()]
                .iter()
                .take_while(|element| !sketch::is_new(bytes, element))
                .count()
        });
        known < part.end
    });
    let mut added = Ok(false);
    task.repeat_until(known..elements.len(), steps::REPLY, |part| {
        context.try_update(key, |string: &mut StringValue| {
            let sketch = string.make_mut();
            added = add_all(sketch, &elements[part.clone()]);
            // Elements before an error may have been added.
            is_changed |= added.unwrap_or(true);
            if is_changed {
                sketch::drop_estimate(sketch);
            }
            let is_last = part.end == elements.len() || added.is_err();
            (
                (),
                is_changed.then_some(if is_last { PFADD } else { KeyEvent::Hidden }),
            )
        });
        added.is_err()
    });
    or_reply!(out, added);
    if task.finish(context.work(), (known, is_changed)).is_some() {
        out.integer(i64::from(is_changed));
    }
}

/// Runs PFADD on an absent key.
fn create(context: &mut WriteContext<'_>, key: &[u8], elements: &[&[u8]], out: &mut Encoder<'_>) {
    let (mut task, mut sketch) = context.task::<Vec<u8>>();
    task.once(|| sketch = sketch::empty());
    if let Err(error) = task.try_each(elements, steps::REPLY, |element| {
        sketch::add(&mut sketch, element).map(drop)
    }) {
        return out.error(error);
    }
    if let Some(mut sketch) = task.finish(context.work(), sketch) {
        sketch::drop_estimate(&mut sketch);
        context.set(PFADD, key, StringValue::growing(sketch), Expiry::Clear);
        out.integer(1);
    }
}

/// Adds elements up to an error. Returns true if that changes a register.
fn add_all(sketch: &mut Vec<u8>, elements: &[&[u8]]) -> Result<bool, &'static str> {
    let mut is_changed = false;
    for element in elements {
        is_changed |= sketch::add(sketch, element)?;
    }
    Ok(is_changed)
}

/// `PFCOUNT key [key ...]`
pub(crate) fn pfcount(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let keys = &args[1..];
    let (mut task, mut union) = context.task::<Union>();
    let merged = match keys {
        [key] => {
            let value = context.get(key);
            let kept = |head: &[u8]| sketch::encoding(head).ok().and(sketch::kept_estimate(head));
            if let Some(estimate) = value
                .and_then(StringValue::of)
                .and_then(|it| it.with_head(kept))
            {
                return out.integer(estimate);
            }
            union.add(value)
        }
        _ => task.try_each(keys, PASS_STEPS as u64, |key| union.add(context.get(key))),
    };
    or_reply!(out, merged);
    if let Some(union) = task.finish(context.work(), union) {
        out.integer(estimate(&union.registers));
    }
}

/// The union of some sketches.
struct Union {
    registers: Box<Registers>,
    /// At least one of the sketches is dense.
    is_dense: bool,
}

impl Union {
    fn add(&mut self, value: Option<&Value>) -> Result<(), &'static str> {
        let Some(value) = value else {
            return Ok(());
        };
        let string = StringValue::of(value).ok_or(errors::WRONG_TYPE)?;
        self.is_dense |= string.with_head(sketch::encoding)? == sketch::Encoding::Dense;
        string.with_bytes(|bytes| sketch::merge(bytes, &mut self.registers))
    }
}

impl Default for Union {
    fn default() -> Self {
        Union {
            registers: Box::new([0; REGISTER_COUNT]),
            is_dense: false,
        }
    }
}

/// `PFMERGE destkey [sourcekey [sourcekey ...]]`: what is at `destkey` is merged, too.
pub(crate) fn pfmerge(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let destination = args[1];
    let (mut task, mut union) = context.task::<Union>();
    if let Err(error) = task.try_each(&args[1..], PASS_STEPS as u64, |key| {
        union.add(context.get(key))
    }) {
        return out.error(error);
    }
    let Some(Union {
        registers,
        is_dense,
    }) = task.finish(context.work(), union)
    else {
        return;
    };
    let merged = if context.exists(destination) {
        context.update(destination, out, |string: &mut StringValue| {
            let merged = raise_all(string.make_mut(), &registers, is_dense);
            (merged, Some(PFADD))
        })
    } else {
        let mut sketch = sketch::empty();
        let merged = raise_all(&mut sketch, &registers, is_dense);
        let value = StringValue::growing(sketch);
        context.set(PFADD, destination, value, Expiry::Clear);
        Ok(merged)
    };
    match merged {
        Ok(Ok(())) => out.ok(),
        Ok(Err(error)) => out.error(error),
        Err(Replied) => {}
    }
}

/// Gives a sketch the values of `registers`, none of which is lower than its own.
fn raise_all(
    sketch: &mut Vec<u8>,
    registers: &Registers,
    is_dense: bool,
) -> Result<(), &'static str> {
    if is_dense && sketch::encoding(sketch)? == sketch::Encoding::Sparse {
        sketch::make_dense(sketch)?;
    }
    meter::charge(2 * PASS_STEPS);
    if sketch::encoding(sketch)? == sketch::Encoding::Dense {
        sketch::set_dense(sketch, registers);
    } else {
        let registers = registers.iter().enumerate();
        for (index, value) in registers.filter(|(_, value)| **value > 0) {
            sketch::raise(sketch, index, *value)?;
        }
    }
    sketch::drop_estimate(sketch);
    Ok(())
}
