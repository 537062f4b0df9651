//! Formats doubles exactly as Redis does.
//!
//! The text must be identical on every platform, so no C library is used. Redis 8 prints few digits
//! that read back as the same double. Redis 7.0 printed C's `%.17g`, which scripts in old logs see.

use std::fmt::Write;

use crate::grisu;
use crate::number::parse_i64;

/// The significant digits of `%.17g`: enough that every double reads back as itself.
const SIGNIFICANT_DIGITS: usize = 17;

/// Whole numbers up to this size print with all their digits.
const INTEGER_MAX: f64 = (1_u64 << 62) as f64;

/// The same limit for `%.17g`, where it only selects a faster path.
const LONG_INTEGER_MAX: f64 = 1e15;

/// A double as Redis 8 prints it.
///
/// ```
/// assert_eq!(resp::format_double(3.0), "3");
/// assert_eq!(resp::format_double(0.1), "0.1");
/// assert_eq!(resp::format_double(1e300), "1e+300");
/// assert_eq!(resp::format_double(f64::NEG_INFINITY), "-inf");
/// ```
pub fn format_double(value: f64) -> String {
    String::from_utf8_lossy(DoubleText::new(value).as_bytes()).into_owned()
}

/// Appends a double as [`format_double`] gives it, without allocating for it.
pub fn write_double(out: &mut Vec<u8>, value: f64) {
    out.extend_from_slice(DoubleText::new(value).as_bytes());
}

/// A double as text, on the stack. The longest has a sign and 24 digits.
#[derive(Debug, Default)]
pub(crate) struct DoubleText {
    bytes: [u8; 32],
    length: usize,
}

impl DoubleText {
    pub(crate) fn new(value: f64) -> DoubleText {
        DoubleText::without_fraction(value, INTEGER_MAX).unwrap_or_else(|| {
            let mut text = DoubleText::default();
            if value < 0.0 {
                text.push(b"-");
            }
            text.lay_out_short(grisu::decimal(value.abs()));
            text
        })
    }

    /// Prints like `%.17g`: 17 correctly rounded digits, without trailing zeros.
    pub(crate) fn long(value: f64) -> DoubleText {
        DoubleText::without_fraction(value, LONG_INTEGER_MAX).unwrap_or_else(|| {
            let (mut text, mut scientific) = (DoubleText::default(), DoubleText::default());
            // Writing to a `DoubleText` never fails, and the text always fits.
            let _ = write!(scientific, "{:.*e}", SIGNIFICANT_DIGITS - 1, value);
            text.lay_out_long(scientific.as_bytes());
            text
        })
    }

    /// Prints NaN, the infinities, and whole numbers up to `integer_max`.
    fn without_fraction(value: f64, integer_max: f64) -> Option<DoubleText> {
        let mut text = DoubleText::default();
        if value.is_nan() {
            text.push(b"nan");
        } else if value.is_infinite() {
            text.push(if value > 0.0 { b"inf" } else { b"-inf" });
        } else if value.abs() <= integer_max && value as i64 as f64 == value {
            if value.is_sign_negative() && value == 0.0 {
                text.push(b"-");
            }
            text.push(itoa::Buffer::new().format(value as i64).as_bytes());
        } else {
            return None;
        }
        Some(text)
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }

    /// Chooses between plain and scientific notation by the rules of Redis 8.
    fn lay_out_short(&mut self, decimal: grisu::Decimal) {
        let mut buffer = itoa::Buffer::new();
        let digits = buffer.format(decimal.digits).as_bytes();
        // The powers of ten of the last digit and of the first.
        let last = decimal.exponent;
        let first = last + digits.len() as i32 - 1;
        let is_plain = (-6..=7).contains(&last) || (last < 0 && first.abs() < 4);
        if !is_plain {
            self.push_with_point(digits, 1);
            self.push(if first < 0 { b"e-" } else { b"e+" });
            self.push(itoa::Buffer::new().format(first.abs()).as_bytes());
        } else if first < 0 {
            self.push(b"0.");
            (1..-first).for_each(|_| self.push(b"0"));
            self.push(digits);
        } else {
            self.push_with_point(digits, first as usize + 1);
        }
    }

    /// Turns `-d.dddddddddddddddde-x` into what `%g` prints for it.
    fn lay_out_long(&mut self, scientific: &[u8]) {
        let unsigned = scientific.strip_prefix(b"-").unwrap_or(scientific);
        if unsigned.len() < scientific.len() {
            self.push(b"-");
        }
        let mut halves = unsigned.split(|byte| *byte == b'e');
        let mantissa = halves.next().unwrap_or_default();
        let exponent = halves.next().and_then(parse_i64).unwrap_or_default();

        let mut digits = [0u8; SIGNIFICANT_DIGITS];
        let written = mantissa.iter().filter(|byte| byte.is_ascii_digit());
        digits
            .iter_mut()
            .zip(written)
            .for_each(|(place, digit)| *place = *digit);
        // The first digit is not zero: zero itself is printed as an integer.
        let count = digits
            .iter()
            .rposition(|digit| *digit != b'0')
            .map_or(1, |last| last + 1);
        let digits = &digits[..count];

        if !(-4..SIGNIFICANT_DIGITS as i64).contains(&exponent) {
            self.push_with_point(digits, 1);
            self.push(if exponent < 0 { b"e-" } else { b"e+" });
            if exponent.unsigned_abs() < 10 {
                self.push(b"0");
            }
            self.push(
                itoa::Buffer::new()
                    .format(exponent.unsigned_abs())
                    .as_bytes(),
            );
        } else if exponent < 0 {
            self.push(b"0.");
            (1..exponent.unsigned_abs()).for_each(|_| self.push(b"0"));
            self.push(digits);
        } else {
            self.push_with_point(digits, exponent as usize + 1);
        }
    }

    /// Appends `digits` with a decimal point after the first `integral`, padding with zeros if
    /// there are fewer.
    fn push_with_point(&mut self, digits: &[u8], integral: usize) {
        if digits.len() <= integral {
            self.push(digits);
            (digits.len()..integral).for_each(|_| self.push(b"0"));
        } else {
            self.push(&digits[..integral]);
            self.push(b".");
            self.push(&digits[integral..]);
        }
    }

    fn push(&mut self, text: &[u8]) {
        let end = self.length + text.len();
        if let Some(room) = self.bytes.get_mut(self.length..end) {
            room.copy_from_slice(text);
            self.length = end;
        }
    }
}

impl Write for DoubleText {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        self.push(text.as_bytes());
        Ok(())
    }
}

#[cfg(test)]
#[path = "double_tests.rs"]
mod tests;
