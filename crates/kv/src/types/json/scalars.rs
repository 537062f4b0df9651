//! The writes on numbers, booleans and strings.

use resp::{Encoder, Protocol};

use super::draft::Action;
use super::edit::{Change, Order, Progress, Round, Update};
use super::job::{self, EXPECTED_STRING, or_stop};
use super::reply::{self, Part};
use crate::data::values::json::{
    Array, ChildKey, DOCUMENT_BYTES_MAX, Format, Json, Printer, Stop, TOO_LARGE,
};
use crate::runtime::WriteContext;
use crate::runtime::json_path::{Path, Rules, VERSION_8_8};
use crate::work::meter;

/// `JSON.TOGGLE key path`
pub(super) fn toggle(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let path = or_stop!(out, Path::parse(context.state(), args[2]));
    let change = Change {
        event: "json.toggle",
        key: args[1],
        path: &path,
        texts: &[],
        accepts: |value| matches!(value, Json::Bool(_)),
        order: Order::Found,
        legacy_error: "ERR Path does not exist or not a bool",
    };
    change.run(context, out, |round| {
        let is_true = matches!(round.target, Json::Bool(false));
        let result = match path.is_legacy {
            true => Part::Text(Json::Bool(is_true)),
            false => Part::length(is_true.into()),
        };
        Ok((Action::Replace(Json::Bool(is_true)), Progress::Done(result)))
    });
}

/// `JSON.STRAPPEND key [path] value`
pub(super) fn strappend(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let path = or_stop!(
        out,
        Path::parse_or_root(context.state(), args.get(3).map(|_| &args[2]))
    );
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
    change.run(context, out, |round| {
        let (Json::String(text), [Json::String(added)]) = (round.target, round.values) else {
            return Err(EXPECTED_STRING.into());
        };
        let length = text.len() + added.len();
        if length > DOCUMENT_BYTES_MAX {
            return Err(TOO_LARGE.into());
        }
        // The text is copied and hashed.
        meter::charge(2 * length / meter::STORED_BYTES_PER_STEP);
        Ok((
            Action::Append(added.clone()),
            Progress::Done(Part::length(length)),
        ))
    });
}

/// `JSON.NUMINCRBY key path number`
pub(super) fn numincrby(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let operation = Operation {
        event: "json.numincrby",
        on_integers: i128::checked_add,
        on_floats: |left, right| left + right,
    };
    operation.run(context, args, out);
}

/// `JSON.NUMMULTBY key path number`
pub(super) fn nummultby(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let operation = Operation {
        event: "json.nummultby",
        on_integers: i128::checked_mul,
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
    on_integers: fn(i128, i128) -> Option<i128>,
    on_floats: fn(f64, f64) -> f64,
}

impl Operation {
    fn run(&self, context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
        let path = or_stop!(out, Path::parse(context.state(), args[2]));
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
                    let rules = Rules::of(context.state());
                    change.edit(context, update, quantum, |round| {
                        let result = self.apply(&round, rules)?;
                        let progress = Progress::Done(Part::Native(result.clone()));
                        Ok((Action::Replace(result), progress))
                    })?;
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

    fn apply(&self, round: &Round<'_>, rules: Rules) -> Result<Json, Stop> {
        const OVERFLOW: &str = "ERR numeric overflow";
        meter::charge(4);
        let (value, operand) = (round.target, &round.values[0]);
        // RedisJSON has its own arithmetic for the elements of arrays of numbers.
        let is_element =
            rules != Rules::Level5 && matches!(round.place.last(), Some(ChildKey::Index(_)));
        let integer = |value: &Json| match *value {
            Json::Integer(number) => Some(i128::from(number)),
            Json::Unsigned(number) if is_element => Some(i128::from(number)),
            _ => None,
        };
        if let (Some(left), Some(right)) = (integer(value), integer(operand)) {
            let result = (self.on_integers)(left, right).ok_or(OVERFLOW)?;
            if left.max(right).max(result) > i128::from(i64::MAX) {
                rules.require(|it| it >= VERSION_8_8, "integers from 2^63 on")?;
            }
            return match (i64::try_from(result), u64::try_from(result)) {
                (Ok(result), _) => Ok(Json::Integer(result)),
                (_, Ok(result)) if is_element => Ok(Json::Unsigned(result)),
                _ => Err(OVERFLOW.into()),
            };
        }
        let (left, right) = (value.as_float().zip(operand.as_float())).ok_or("bad input number")?;
        let result = Some((self.on_floats)(left, right)).filter(|it| it.is_finite());
        let error = if is_element {
            OVERFLOW
        } else {
            "ERR result is not a number"
        };
        Ok(Json::Float(result.ok_or(error)?))
    }
}

/// Returns the result of an operation on one match.
fn number(result: &Part) -> Json {
    match result {
        Part::Native(value) => value.clone(),
        _ => Json::Null,
    }
}
