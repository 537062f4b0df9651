//! Formats and parses numbers as C's `printf` and `strtod` do for Lua.

use std::io::Write as _;

/// The precision of a number converted to a string: `%.14g`.
const DIGITS: usize = 14;

/// Appends a number as Lua prints it.
pub(crate) fn write(out: &mut Vec<u8>, number: f64) {
    if number.trunc() == number
        && number.abs() < 1e14
        && (number != 0.0 || number.is_sign_positive())
    {
        out.extend_from_slice(itoa::Buffer::new().format(number as i64).as_bytes());
        return;
    }
    write_general(out, number, DIGITS, false);
}

/// Appends `inf` or `nan` as C does. Returns false for a finite number.
///
/// The sign of a NaN depends on the processor, so it is always the one that x86 gives.
fn write_special(out: &mut Vec<u8>, number: f64) -> bool {
    let text: &[u8] = match number {
        _ if number.is_nan() => b"-nan",
        f64::INFINITY => b"inf",
        f64::NEG_INFINITY => b"-inf",
        _ => return false,
    };
    out.extend_from_slice(text);
    true
}

/// Appends `%.{precision}g`; with `keeps_zeros`, `%#.{precision}g`.
pub(crate) fn write_general(out: &mut Vec<u8>, number: f64, precision: usize, keeps_zeros: bool) {
    if write_special(out, number) {
        return;
    }
    let precision = precision.max(1);
    let text = format!("{number:.*e}", precision - 1);
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let is_exponential = exponent < -4 || exponent >= precision as i32;
    let text = match is_exponential {
        true => digits.to_owned(),
        false => format!("{number:.*}", (precision as i32 - 1 - exponent) as usize),
    };
    let text = match text.contains('.') && !keeps_zeros {
        true => text.trim_end_matches('0').trim_end_matches('.'),
        false => &text,
    };
    out.extend_from_slice(text.as_bytes());
    if is_exponential {
        write_exponent(out, exponent);
    }
}

/// Appends `%.{precision}f`.
pub(crate) fn write_fixed(out: &mut Vec<u8>, number: f64, precision: usize) {
    if !write_special(out, number) {
        let _ = write!(out, "{number:.precision$}");
    }
}

/// Appends `%.{precision}e`.
pub(crate) fn write_exponential(out: &mut Vec<u8>, number: f64, precision: usize) {
    if write_special(out, number) {
        return;
    }
    let text = format!("{number:.precision$e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    out.extend_from_slice(digits.as_bytes());
    write_exponent(out, exponent.parse().unwrap_or(0));
}

fn write_exponent(out: &mut Vec<u8>, exponent: i32) {
    let sign = if exponent < 0 { '-' } else { '+' };
    let _ = write!(out, "e{sign}{:02}", exponent.unsigned_abs());
}

/// Parses a decimal or hexadecimal number with optional surrounding whitespace, as Lua does.
pub(crate) fn parse(text: &[u8]) -> Option<f64> {
    // Most numbers are short integers. Up to 15 digits are exact in a double.
    if (1..=15).contains(&text.len()) && text.iter().all(u8::is_ascii_digit) {
        return Some(
            text.iter()
                .fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0')) as f64,
        );
    }
    let (is_negative, digits) = match trim(text) {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    };
    let number = match digits {
        [b'-' | b'+', ..] => return None,
        [b'0', b'x' | b'X', digits @ ..] => parse_hexadecimal(digits)?,
        // Rust reads words such as "inf" and "nan" as numbers, and so does C's strtod.
        digits => std::str::from_utf8(digits).ok()?.parse().ok()?,
    };
    Some(if is_negative { -number } else { number })
}

/// Trims whitespace. C includes the vertical tab, and Rust does not.
fn trim(text: &[u8]) -> &[u8] {
    let is_blank = |byte: &u8| byte.is_ascii_whitespace() || *byte == 0x0b;
    let start = text.iter().position(|byte| !is_blank(byte));
    let end = text.iter().rposition(|byte| !is_blank(byte));
    match (start, end) {
        (Some(start), Some(end)) => &text[start..=end],
        _ => &[],
    }
}

/// Hexadecimal digits with an optional fraction and binary exponent, as `strtod` of C99 reads them.
fn parse_hexadecimal(text: &[u8]) -> Option<f64> {
    let end = text.iter().position(|byte| matches!(byte, b'p' | b'P'));
    let (digits, exponent) = match end {
        Some(end) => {
            let exponent = std::str::from_utf8(&text[end + 1..]).ok()?;
            (&text[..end], exponent.parse::<i32>().ok()?)
        }
        None => (text, 0),
    };
    let (mut number, mut scale, mut digit_count, mut is_fraction) = (0.0, 0_i32, 0, false);
    for &byte in digits {
        match (byte as char).to_digit(16) {
            Some(digit) => {
                number = number * 16.0 + f64::from(digit);
                scale -= if is_fraction { 4 } else { 0 };
                digit_count += 1;
            }
            None if byte == b'.' && !is_fraction => is_fraction = true,
            None => return None,
        }
    }
    (digit_count > 0).then(|| libm::ldexp(number, scale.saturating_add(exponent)))
}

/// Converts to an integer as C does on x86: a value out of range becomes `i64::MIN`.
pub(crate) fn to_integer(number: f64) -> i64 {
    match number >= -(2_f64.powi(63)) && number < 2_f64.powi(63) {
        true => number as i64,
        false => i64::MIN,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(number: f64) -> String {
        let mut out = Vec::new();
        write(&mut out, number);
        String::from_utf8(out).expect("ASCII")
    }

    #[test]
    fn numbers_print_as_in_lua() {
        let cases = [
            (0.0, "0"),
            (-0.0, "-0"),
            (1e14, "1e+14"),
            (99_999_999_999_999.0, "99999999999999"),
            (123_456_789_012_345_678.0, "1.2345678901235e+17"),
            (0.1, "0.1"),
            (1.0 / 3.0, "0.33333333333333"),
            (1e-5, "1e-05"),
            (0.0001, "0.0001"),
            (1e100, "1e+100"),
            (-2.5, "-2.5"),
            (99_999_999_999_999.9, "1e+14"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "-nan"),
        ];
        for (number, expected) in cases {
            assert_eq!(text(number), expected);
        }
    }

    #[test]
    fn strings_are_numbers_where_c_says_so() {
        let cases: [(&[u8], Option<f64>); 16] = [
            (b" 10 ", Some(10.0)),
            (b"\t-1.5e3\n\x0b", Some(-1500.0)),
            (b"0x10", Some(16.0)),
            (b"-0xA", Some(-10.0)),
            (b"0x1p4", Some(16.0)),
            (b"0x.8", Some(0.5)),
            (b".5", Some(0.5)),
            (b"5.", Some(5.0)),
            (b"", None),
            (b" ", None),
            (b"1 2", None),
            (b"0x", None),
            (b"1e", None),
            (b"--1", None),
            (b"1\0", None),
            (b"abc", None),
        ];
        for (text, expected) in cases {
            assert_eq!(parse(text), expected, "{}", text.escape_ascii());
        }
    }
}
