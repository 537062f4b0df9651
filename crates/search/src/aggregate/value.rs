//! The values in the rows of an aggregation.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::io;

use borsh::{BorshDeserialize, BorshSerialize};
use resp::Encoder;

use crate::{Budget, Error};

/// One cell of a row.
///
/// The order is total: numbers, texts, lists, null, missing. All NaNs are equal and follow the other numbers.
#[derive(Clone, Debug, Default)]
pub(super) enum Value {
    Number(f64),
    Text(Vec<u8>),
    /// Each GROUPBY can nest lists by one level, so the limit of those steps bounds all recursion.
    List(Vec<Value>),
    Null,
    /// The document lacks the field. A reply leaves it out.
    #[default]
    Missing,
}

impl Value {
    pub(super) fn boolean(value: bool) -> Value {
        Value::Number(f64::from(u8::from(value)))
    }

    /// Copies a text, and charges the copy.
    pub(super) fn text(text: &[u8], budget: &mut Budget) -> Result<Value, Error> {
        charge_copy(size_of::<Value>() + text.len(), budget)?;
        Ok(Value::Text(text.to_vec()))
    }

    /// Copies the value, and charges the copy.
    pub(super) fn copy(&self, budget: &mut Budget) -> Result<Value, Error> {
        charge_copy(self.bytes(), budget)?;
        Ok(self.clone())
    }

    /// Returns the memory of the value and of its contents.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Value>()
            + match self {
                Value::Text(text) => text.len(),
                Value::List(items) => items.iter().map(Value::bytes).sum(),
                _ => 0,
            }
    }

    /// Returns the steps of one comparison or conversion.
    pub(super) fn steps(&self) -> usize {
        1 + self.bytes() / 32
    }

    pub(super) fn is_absent(&self) -> bool {
        matches!(self, Value::Null | Value::Missing)
    }

    pub(super) fn is_true(&self) -> bool {
        match self {
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(items) => !items.is_empty(),
            Value::Null | Value::Missing => false,
        }
    }

    /// Returns the number, also that of a text which spells one.
    pub(super) fn to_number(&self) -> Option<f64> {
        match self {
            Value::Number(number) => Some(*number),
            Value::Text(text) => parse_number(text),
            _ => None,
        }
    }

    /// Returns the text, or that of a number. Other values are empty.
    pub(super) fn to_text(&self) -> Cow<'_, [u8]> {
        match self {
            Value::Number(number) => format_number(*number).into_bytes().into(),
            Value::Text(text) => text.into(),
            _ => Cow::Borrowed(b""),
        }
    }

    /// Compares for a sort. Absent values come last in both directions.
    pub(super) fn order(&self, other: &Value, is_descending: bool) -> Ordering {
        match (self.is_absent(), other.is_absent()) {
            (false, false) if is_descending => other.cmp(self),
            (false, false) => self.cmp(other),
            (left, right) => left.cmp(&right),
        }
    }

    pub(super) fn write(&self, out: &mut Encoder<'_>) {
        match self {
            Value::Number(_) | Value::Text(_) => out.bulk(&self.to_text()),
            Value::List(items) => {
                out.array(items.len());
                items.iter().for_each(|it| it.write(out));
            }
            Value::Null | Value::Missing => out.null(),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Value::Number(_) => 0,
            Value::Text(_) => 1,
            Value::List(_) => 2,
            Value::Null => 3,
            Value::Missing => 4,
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Number(left), Value::Number(right)) => left
                .partial_cmp(right)
                .unwrap_or_else(|| left.is_nan().cmp(&right.is_nan())),
            (Value::Text(left), Value::Text(right)) => left.cmp(right),
            (Value::List(left), Value::List(right)) => left.cmp(right),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

/// Shards send only loaded values and the keys of a first GROUPBY, which are never lists. So a peer's bytes cause no recursion.
impl BorshSerialize for Value {
    fn serialize<W: io::Write>(&self, writer: &mut W) -> io::Result<()> {
        self.rank().serialize(writer)?;
        match self {
            // Borsh refuses NaN.
            Value::Number(number) => number.to_bits().serialize(writer),
            Value::Text(text) => text.serialize(writer),
            Value::List(_) => Err(io::ErrorKind::InvalidInput.into()),
            Value::Null | Value::Missing => Ok(()),
        }
    }
}

impl BorshDeserialize for Value {
    fn deserialize_reader<R: io::Read>(reader: &mut R) -> io::Result<Value> {
        match u8::deserialize_reader(reader)? {
            0 => u64::deserialize_reader(reader).map(|it| Value::Number(f64::from_bits(it))),
            1 => Vec::deserialize_reader(reader).map(Value::Text),
            3 => Ok(Value::Null),
            4 => Ok(Value::Missing),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

/// Charges an allocation, and the work of filling it.
pub(super) fn charge_copy(bytes: usize, budget: &mut Budget) -> Result<(), Error> {
    budget.charge(2 + bytes / 32)?;
    budget.charge_bytes(bytes)
}

/// Returns the comparisons that find a place among `count` sorted items.
pub(super) fn search_depth(count: usize) -> usize {
    (usize::BITS - count.leading_zeros()) as usize + 1
}

pub(super) fn parse_number(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.trim_ascii_start().parse().ok()
}

/// Prints a whole number in full, and any other like C's `%.12g`.
fn format_number(number: f64) -> String {
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:.11e}");
    let parts = scientific.split_once('e');
    let Some((digits, Ok(exponent))) = parts.map(|it| (it.0, it.1.parse::<i32>())) else {
        return scientific.to_lowercase();
    };
    let trim = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    match exponent {
        -4..12 => trim(&format!("{number:.*}", (11 - exponent) as usize)),
        _ => format!("{}e{exponent:+03}", trim(digits)),
    }
}

/// Returns the start of a client's text, for an error.
pub(super) fn quoted(text: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&text[..text.len().min(128)])
}
