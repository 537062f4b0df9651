//! Makes the clauses that both the text of a query and its options can ask for.

use super::{Circle, Clause, NumberRange};
use crate::arguments::{is, number, shown};
use crate::schema::FieldKind;
use crate::{Definition, Error};

const METERS: [(&str, f64); 4] = [
    ("m", 1.0),
    ("km", 1_000.0),
    ("mi", 1_609.34),
    ("ft", 0.3048),
];

/// One end of a range.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bound {
    pub(super) number: f64,
    pub(super) is_open: bool,
}

impl Bound {
    pub(super) fn closed(number: f64) -> Bound {
        Bound {
            number,
            is_open: false,
        }
    }

    /// Parses `5` or `(5`. `end` is "lower" or "upper".
    pub(super) fn parse(text: &[u8], end: &str) -> Result<Bound, Error> {
        let open = text.strip_prefix(b"(");
        match number(open.unwrap_or(text)) {
            Some(number) => Ok(Bound {
                number,
                is_open: open.is_some(),
            }),
            None => Err(Error::invalid(format!("Bad {end} range: {}", shown(text)))),
        }
    }

    pub(super) fn to(self, upper: Bound) -> NumberRange {
        // No number lies beyond an infinity.
        if self.is_open && self.number == f64::INFINITY
            || upper.is_open && upper.number == f64::NEG_INFINITY
        {
            return NumberRange {
                min: f64::INFINITY,
                max: f64::NEG_INFINITY,
            };
        }
        NumberRange {
            min: if self.is_open {
                self.number.next_up()
            } else {
                self.number
            },
            max: if upper.is_open {
                upper.number.next_down()
            } else {
                upper.number
            },
        }
    }
}

pub(super) fn number_clause(
    definition: &Definition,
    position: Option<usize>,
    range: NumberRange,
) -> Clause {
    match indexed(definition, position) {
        Some((field, FieldKind::Numeric)) => Clause::Numeric { field, range },
        _ => Clause::Nothing,
    }
}

pub(super) fn circle_clause(
    definition: &Definition,
    position: Option<usize>,
    [longitude, latitude, radius]: [f64; 3],
    unit: &[u8],
) -> Result<Clause, Error> {
    let Some((_, meters)) = METERS.iter().find(|it| is(unit, it.0)) else {
        return Err(Error::invalid("Invalid GeoFilter unit"));
    };
    if longitude.abs() > 180.0 || latitude.abs() > 90.0 {
        return Err(Error::invalid("Invalid GeoFilter lat/lon"));
    } else if radius <= 0.0 {
        return Err(Error::invalid("Invalid GeoFilter radius"));
    }
    let circle = Circle {
        longitude,
        latitude,
        radius_meters: radius * meters,
    };
    Ok(match indexed(definition, position) {
        Some((field, FieldKind::Geo)) => Clause::Geo { field, circle },
        _ => Clause::Nothing,
    })
}

/// Returns the bit of an indexed TEXT field, and 0 for any other.
pub(super) fn text_field(definition: &Definition, position: Option<usize>) -> u128 {
    match indexed(definition, position) {
        Some((_, FieldKind::Text(text))) => 1 << text.ordinal,
        _ => 0,
    }
}

fn indexed(definition: &Definition, position: Option<usize>) -> Option<(usize, &FieldKind)> {
    let field = &definition.fields[position?];
    position
        .filter(|_| field.is_indexed)
        .map(|it| (it, &field.kind))
}
