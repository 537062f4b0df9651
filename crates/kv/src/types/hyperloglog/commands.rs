//! PFADD, PFCOUNT and PFMERGE.

use resp::Encoder;

use super::estimate::estimate;
use super::sketch::{self, REGISTER_COUNT, Registers};
use crate::context::{ReadContext, WriteContext};
use crate::database::Expiry;
use crate::events::KeyEvent;
use crate::types::{Replied, StringValue};

/// The event of every change.
pub(super) const PFADD: KeyEvent = KeyEvent::String("pfadd");

/// `PFADD key [element [element ...]]`
pub(crate) fn pfadd(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (key, elements) = (args[1], &args[2..]);
    let found = match context.lookup::<StringValue>(key, out) {
        Ok(found) => found,
        Err(Replied) => return,
    };
    let Some(string) = found else {
        let mut sketch = sketch::empty();
        if let Err(error) = add_all(&mut sketch, elements) {
            return out.error(error);
        }
        sketch::drop_estimate(&mut sketch);
        context.set(PFADD, key, StringValue::growing(sketch), Expiry::Clear);
        return out.integer(1);
    };
    // Most elements were added before. They cost no change, which might copy the string for a snapshot.
    let first_new: Result<_, &str> = string.with_bytes(|bytes| {
        sketch::encoding(bytes)?;
        let mut elements = elements.iter();
        Ok(elements.position(|element| sketch::is_new(bytes, element)))
    });
    let first_new = match first_new {
        Ok(Some(first_new)) => first_new,
        Ok(None) => return out.integer(0),
        Err(error) => return out.error(error),
    };
    let added = context.update(key, out, |string: &mut StringValue| {
        let sketch = string.make_mut();
        let added = add_all(sketch, &elements[first_new..]);
        // Elements before the error may have been added.
        let is_changed = *added.as_ref().unwrap_or(&true);
        if is_changed {
            sketch::drop_estimate(sketch);
        }
        (added, is_changed.then_some(PFADD))
    });
    match added {
        Ok(Ok(is_changed)) => out.integer(i64::from(is_changed)),
        Ok(Err(error)) => out.error(error),
        Err(Replied) => {}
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
    let mut registers = [0; REGISTER_COUNT];
    for key in keys {
        let string = match context.lookup::<StringValue>(key, out) {
            Ok(Some(string)) => string,
            Ok(None) => continue,
            Err(Replied) => return,
        };
        let kept = string.with_bytes(|bytes| {
            sketch::encoding(bytes)?;
            match sketch::kept_estimate(bytes) {
                Some(estimate) if keys.len() == 1 => Ok(Some(estimate)),
                _ => sketch::merge(bytes, &mut registers).map(|()| None),
            }
        });
        match kept {
            Ok(Some(estimate)) => return out.integer(estimate),
            Ok(None) => {}
            Err(error) => return out.error(error),
        }
    }
    out.integer(estimate(&registers));
}

/// `PFMERGE destkey [sourcekey [sourcekey ...]]`: what is at `destkey` is merged, too.
pub(crate) fn pfmerge(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let destination = args[1];
    let mut registers = [0; REGISTER_COUNT];
    let mut is_dense = false;
    for key in &args[1..] {
        let string = match context.lookup::<StringValue>(key, out) {
            Ok(Some(string)) => string,
            Ok(None) => continue,
            Err(Replied) => return,
        };
        let merged = string.with_bytes(|bytes| {
            is_dense |= sketch::encoding(bytes)? == sketch::Encoding::Dense;
            sketch::merge(bytes, &mut registers)
        });
        if let Err(error) = merged {
            return out.error(error);
        }
    }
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

/// Gives a sketch the values of `registers` where its own are lower.
fn raise_all(
    sketch: &mut Vec<u8>,
    registers: &Registers,
    is_dense: bool,
) -> Result<(), &'static str> {
    if is_dense && sketch::encoding(sketch)? == sketch::Encoding::Sparse {
        sketch::make_dense(sketch)?;
    }
    let registers = registers.iter().enumerate();
    for (index, value) in registers.filter(|(_, value)| **value > 0) {
        sketch::raise(sketch, index, *value)?;
    }
    sketch::drop_estimate(sketch);
    Ok(())
}
