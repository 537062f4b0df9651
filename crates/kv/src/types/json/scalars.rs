//! The writes on numbers, booleans and strings.

use resp::{Encoder, Protocol};

use super::edit::{Change, Order, Progress, Update};
use super::job::{self, EXPECTED_STRING, or_stop};
use super::path::Path;
use super::reply::{self, Part};
use crate::data::values::json::{
    Array, DOCUMENT_BYTES_MAX, Format, Json, Printer, Stop, TOO_LARGE, Text,
};
use crate::runtime::WriteContext;
use crate::work::meter;

/// `JSON.TOGGLE key path`
pub(super) fn toggle(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let path = or_stop!(out, Path::parse(args[2]));
    let change = Change {
        event: "json.toggle",
        key: args[1],
        path: &path,
        texts: &[],
        accepts: |value| matches!(value, Json::Bool(_)),
        order: Order::Found,
        legacy_error: "ERR Path does not exist or not a bool",
    };
    change.run(context, out, |value, _, _| {
        let is_true = matches!(value, Json::Bool(false));
        *value = Json::Bool(is_true);
        Ok(Progress::Done(match path.is_legacy {
            true => Part::Text(Json::Bool(is_true)),
            false => Part::length(is_true.into()),
        }))
    });
}

/// `JSON.STRAPPEND key [path] value`
pub(super) fn strappend(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let path = or_stop!(out, Path::parse_or_root(args.get(3).map(|_| &args[2])));
    let at = args.len().min(4) - 1;
    let change = Change {
        event: "json.strappend",
        key: args[1],
        path: &path,
        texts: &args[at..=at],
        accepts: |value| matches!(value, Json::String(_)),
        order: Order::Found,
        legacy_error: "ERR Path does not exist or not a string",
    };
    change.run(context, out, |value, values, _| {
        let (Json::String(text), [Json::String(added)]) = (value, values) else {
            return Err(EXPECTED_STRING.into());
        };
        if text.len() + added.len() > DOCUMENT_BYTES_MAX {
            return Err(TOO_LARGE.into());
        }
        // The text is copied and hashed. `Edit` charges the memory by which it grows.
        meter::charge(2 * (text.len() + added.len()) / meter::STORED_BYTES_PER_STEP);
        *text = Text::new(&[text.as_str(), added.as_str()].concat());
        Ok(Progress::Done(Part::length(text.len())))
    });
}

/// `JSON.NUMINCRBY key path number`
pub(super) fn numincrby(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let operation = Operation {
        event: "json.numincrby",
        on_integers: i64::checked_add,
        on_floats: |left, right| left + right,
    };
    operation.run(context, args, out);
}

/// `JSON.NUMMULTBY key path number`
pub(super) fn nummultby(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let operation = Operation {
        event: "json.nummultby",
        on_integers: i64::checked_mul,
        on_floats: |left, right| left * right,
    };
    operation.run(context, args, out);
}

/// `JSON.NUMPOWBY key path number`
pub(super) fn numpowby(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let operation = Operation {
        event: "json.numpowby",
        on_integers: |base, exponent| base.checked_pow(exponent.try_into().ok()?),
        on_floats: libm::pow,
    };
    operation.run(context, args, out);
}

/// Arithmetic. Two integers give an integer, and all other operands give a float.
struct Operation {
    event: &'static str,
    on_integers: fn(i64, i64) -> Option<i64>,
    on_floats: fn(f64, f64) -> f64,
}

impl Operation {
    fn run(&self, context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
        let path = or_stop!(out, Path::parse(args[2]));
        let change = Change {
            event: self.event,
            key: args[1],
            path: &path,
            texts: &args[3..],
            accepts: |value| value.as_float().is_some(),
            order: Order::Found,
            legacy_error: "ERR Path does not exist or does not contains a number",
        };
        job::write(
            context,
            out,
            |context, state: &mut (Update, Option<Printer>), quantum, out| {
                let (update, printer) = state;
                if printer.is_none() {
                    let root = change.edit(context, update, quantum, |value, values, _| {
                        *value = self.apply(value, &values[0])?;
                        Ok(Progress::Done(Part::Native(value.clone())))
                    })?;
                    if update.edit.count > 0 {
                        job::store(context, args[1], root, self.event);
                    }
                }
                let (results, last) = (&update.edit.results, update.edit.last);
                // RESP3 needs no text. It is printed anyway, because the charges must be equal.
                let printer = printer.get_or_insert_with(|| match path.is_legacy {
                    true => Printer::new(last.map_or(Json::Null, |last| number(&results[last]))),
                    false => Printer::new(Json::Array(Array::new(
                        results.iter().map(number).collect(),
                    ))),
                });
                let text = printer.run(Format::default(), quantum)?;
                match out.protocol() {
                    Protocol::Resp2 if path.is_legacy && last.is_none() => {
                        out.error(change.legacy_error)
                    }
                    Protocol::Resp2 => out.bulk(text),
                    Protocol::Resp3 => {
                        out.array(results.len());
                        results
                            .iter()
                            .for_each(|it| reply::native(&number(it), out));
                    }
                }
                Ok(())
            },
        );
    }

    fn apply(&self, value: &Json, operand: &Json) -> Result<Json, Stop> {
        meter::charge(4);
        if let (Json::Integer(left), Json::Integer(right)) = (value, operand) {
            let result = (self.on_integers)(*left, *right);
            return Ok(Json::Integer(result.ok_or("ERR numeric overflow")?));
        }
        let (left, right) = (value.as_float().zip(operand.as_float())).ok_or("bad input number")?;
        let result = Some((self.on_floats)(left, right)).filter(|it| it.is_finite());
        Ok(Json::Float(result.ok_or("ERR result is not a number")?))
    }
}

/// Returns the result of an operation on one match.
fn number(result: &Part) -> Json {
    match result {
        Part::Native(value) => value.clone(),
        _ => Json::Null,
    }
}
