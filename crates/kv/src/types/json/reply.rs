//! Writes replies that hold JSON values, with pauses.

use std::collections::VecDeque;

use resp::Encoder;

use crate::data::values::json::{Children, Event, Format, Json, Printer, Stop, Text, Walk};
use crate::work::{Quantum, meter};

/// A part of a reply.
#[derive(Clone, Debug)]
pub(super) enum Part {
    /// The head of an array. Its elements are the next parts.
    Array(usize),
    /// A value as JSON text.
    Text(Json),
    /// A value in the types of RESP3.
    Native(Json),
    /// A value in the form of JSON.RESP.
    Resp(Json),
    /// The names of an object.
    Names(Json),
}

/// The forms of the option FORMAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    /// `STRING` or `STRINGS`: JSON text.
    Text,
    /// `EXPAND1`: the types of RESP3 for null, booleans and numbers, and JSON text for the rest.
    Scalars,
    /// `EXPAND`: the types of RESP3.
    Native,
}

impl Style {
    /// `text_name` is the name of [`Style::Text`] in this command.
    pub(super) fn parse(name: &[u8], text_name: &[u8]) -> Result<Style, Stop> {
        match name {
            b"EXPAND1" => Ok(Style::Scalars),
            b"EXPAND" => Ok(Style::Native),
            _ if name == text_name => Ok(Style::Text),
            _ => Err("ERR wrong reply format".into()),
        }
    }

    pub(super) fn part(self, value: Json) -> Part {
        match (self, &value) {
            (Style::Text, _)
            | (Style::Scalars, Json::String(_) | Json::Array(_) | Json::Object(_)) => {
                Part::Text(value)
            }
            _ => Part::Native(value),
        }
    }
}

impl Part {
    pub(super) const NULL: Part = Part::Native(Json::Null);

    pub(super) fn length(length: usize) -> Part {
        Part::Native(Json::of_length(length))
    }

    pub(super) fn string(text: &str) -> Part {
        Part::Native(Json::String(Text::new(text)))
    }
}

/// The parts of a reply that are not written yet.
#[derive(Debug, Default)]
pub(super) struct Reply {
    pub(super) parts: VecDeque<Part>,
    writing: Option<Writing>,
}

#[derive(Debug)]
enum Writing {
    Text(Printer),
    Native(Walk),
    Resp(Walk),
    Names(Children),
}

impl Reply {
    /// Writes all parts. The charges depend neither on the protocol nor on the client.
    pub(super) fn run(
        &mut self,
        format: Format<'_>,
        quantum: &Quantum,
        out: &mut Encoder<'_>,
    ) -> Result<(), Stop> {
        while self.writing.is_some() || !self.parts.is_empty() {
            Stop::check(quantum)?;
            let is_done = match &mut self.writing {
                None => {
                    self.writing = self.parts.pop_front().and_then(|part| begin(part, out));
                    false
                }
                Some(Writing::Text(printer)) => {
                    out.bulk(printer.run(format, quantum)?);
                    true
                }
                Some(Writing::Native(walk)) => step(walk, native, out),
                Some(Writing::Resp(walk)) => step(walk, resp, out),
                Some(Writing::Names(children)) => {
                    let name = children.advance().and_then(|child| child.name);
                    name.inspect(|name| string(name, out)).is_none()
                }
            };
            if is_done {
                self.writing = None;
            }
        }
        Ok(())
    }
}

fn begin(part: Part, out: &mut Encoder<'_>) -> Option<Writing> {
    meter::charge(2);
    match part {
        Part::Array(count) => {
            out.array(count);
            None
        }
        Part::Text(value) => Some(Writing::Text(Printer::new(value))),
        Part::Native(value) => Some(Writing::Native(Walk::new(value))),
        Part::Resp(value) => Some(Writing::Resp(Walk::new(value))),
        Part::Names(object) => {
            out.array(object.child_count().unwrap_or(0));
            Children::of(&object).map(Writing::Names)
        }
    }
}

/// Writes the next value of a walk. Returns true at its end.
fn step(walk: &mut Walk, write: fn(&Json, &mut Encoder<'_>), out: &mut Encoder<'_>) -> bool {
    meter::charge(2);
    walk.step(|event, _| {
        if let Event::Value(child) = event {
            child.name.inspect(|name| string(name, out));
            write(child.value, out);
        }
    });
    walk.is_done()
}

/// Writes a scalar, or the head of an array or object.
pub(super) fn native(value: &Json, out: &mut Encoder<'_>) {
    match value {
        Json::Null => out.null(),
        Json::Bool(value) => out.boolean(*value),
        Json::Integer(number) => out.integer(*number),
        Json::Unsigned(number) => out.double(*number as f64),
        Json::Float(number) => out.double(*number),
        Json::String(text) => string(text, out),
        Json::Array(array) => out.array(array.len()),
        Json::Object(object) => out.map(object.len()),
    }
}

fn resp(value: &Json, out: &mut Encoder<'_>) {
    match value {
        Json::Bool(value) => out.simple(if *value { "true" } else { "false" }),
        Json::Array(array) => {
            out.array(1 + array.len());
            out.simple("[");
        }
        Json::Object(object) => {
            out.array(1 + 2 * object.len());
            out.simple("{");
        }
        _ => native(value, out),
    }
}

fn string(text: &Text, out: &mut Encoder<'_>) {
    meter::charge(2 + text.len() / meter::STORED_BYTES_PER_STEP);
    out.bulk(text.as_bytes());
}
