//! Runs a command as a state machine that can pause.
//!
//! The body of a command is called once for each quantum, always from its start. Its jobs keep their
//! positions in the state. A finished job returns its result at once, and charges nothing.

use std::any::Any;

use resp::Encoder;

use crate::data::values::json::{Json, Parser, Stop};
use crate::data::{JsonValue, Value, Variant};
use crate::runtime::{ReadContext, WriteContext};
use crate::syntax::parse_integer;
use crate::work::{Quantum, Task, meter};

/// RedisJSON's text in place of WRONGTYPE.
const WRONG_TYPE: &str = "Existing key has wrong Redis type";
pub(super) const NO_KEY: &str = "ERR could not perform this operation on a key that doesn't exist";
pub(super) const NO_PATH: &str = "ERR Path does not exist";
pub(super) const NOT_AN_ARRAY: &str = "ERR Path does not exist or not an array";
pub(super) const EXPECTED_STRING: &str = "WRONGTYPE wrong type of path value - expected string";

/// Unwraps the result of parsing an argument. For an error, replies it and returns from the handler.
macro_rules! or_stop {
    ($out:expr, $result:expr) => {
        match $result {
            Ok(value) => value,
            Err(stop) => return $crate::types::json::job::refuse(stop, $out),
        }
    };
}
pub(super) use or_stop;

pub(super) fn refuse(stop: impl Into<Stop>, out: &mut Encoder<'_>) {
    if let Stop::Error(error) = stop.into() {
        out.error(&*error);
    }
}

pub(super) fn integer(text: &[u8]) -> Result<i64, Stop> {
    Ok(parse_integer(text).ok_or("Couldn't parse as integer")?)
}

/// Runs or continues a read. `body` must not fail once it has begun its reply.
pub(super) fn read<S: Any + Default + Send>(
    context: &ReadContext<'_>,
    out: &mut Encoder<'_>,
    mut body: impl FnMut(&mut S, &Quantum, &mut Encoder<'_>) -> Result<(), Stop>,
) {
    let (mut task, mut state) = context.task::<S>();
    drive(&mut task, out, |quantum, out| {
        body(&mut state, quantum, out)
    });
    task.finish(context.work(), state);
}

/// Runs or continues a write. `body` must not fail once it has stored a document.
pub(super) fn write<S: Any + Default + Send>(
    context: &mut WriteContext<'_>,
    out: &mut Encoder<'_>,
    mut body: impl FnMut(&mut WriteContext<'_>, &mut S, &Quantum, &mut Encoder<'_>) -> Result<(), Stop>,
) {
    let (mut task, mut state) = context.task::<S>();
    drive(&mut task, out, |quantum, out| {
        body(context, &mut state, quantum, out)
    });
    task.finish(context.work(), state);
}

fn drive(
    task: &mut Task,
    out: &mut Encoder<'_>,
    mut body: impl FnMut(&Quantum, &mut Encoder<'_>) -> Result<(), Stop>,
) {
    task.drive(|quantum| match body(quantum, out) {
        Ok(()) => Some(()),
        Err(Stop::Paused) => None,
        Err(error) => {
            refuse(error, out);
            Some(())
        }
    });
}

/// A clone of a key's document, for a read.
#[derive(Debug, Default)]
pub(super) struct Document {
    is_loaded: bool,
    root: Option<Json>,
}

impl Document {
    /// Returns the root, or `None` for an absent key. Only the first call looks the key up.
    pub(super) fn load<'v>(
        &mut self,
        look_up: impl FnOnce() -> Option<&'v Value>,
    ) -> Result<Option<&Json>, Stop> {
        if !std::mem::replace(&mut self.is_loaded, true)
            && let Some(value) = look_up()
        {
            self.root = Some(root_of(value)?);
        }
        Ok(self.root.as_ref())
    }
}

/// Returns a clone of a key's document.
pub(super) fn root_of(value: &Value) -> Result<Json, Stop> {
    Ok(JsonValue::of(value).ok_or(WRONG_TYPE)?.root().clone())
}

/// Parses the arguments that are JSON texts.
#[derive(Debug, Default)]
pub(super) struct Values {
    parser: Parser,
    values: Vec<Json>,
    /// See [`Parser::element_float_max`]. It belongs to the last value.
    pub(super) element_float_max: f64,
}

impl Values {
    pub(super) fn run(&mut self, texts: &[&[u8]], quantum: &Quantum) -> Result<&[Json], Stop> {
        while let Some(text) = texts.get(self.values.len()) {
            self.values.push(self.parser.run(text, quantum)?);
            self.element_float_max = std::mem::take(&mut self.parser).element_float_max();
            meter::charge(1);
        }
        Ok(&self.values)
    }
}
