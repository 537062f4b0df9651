//! Parses doubles like C's `strtod`, with the same result on every platform.

/// Reads a score or a weight as Redis' `string2d` does: the whole text, without space around it.
/// NaN and numbers too large or too small to be represented are refused.
#[must_use]
pub(crate) fn parse_double(text: &[u8]) -> Option<f64> {
    let value = parse(text)?;
    let digits = text.strip_prefix(b"-").or(text.strip_prefix(b"+"));
    let digits = digits.unwrap_or(text);
    let is_out_of_range = match value {
        0.0 => !is_zero(digits),
        _ => value.is_infinite() && !digits[0].eq_ignore_ascii_case(&b'i'),
    };
    (!is_out_of_range).then_some(value)
}

/// Parses a bound like Redis's `zslParseRange`. Leading space is allowed, an empty text is 0, and a
/// NUL ends the text.
#[must_use]
pub(crate) fn parse_bound(text: &[u8]) -> Option<f64> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let is_space = |byte: &u8| matches!(byte, b'\t'..=b'\r' | b' ');
    match text.iter().position(|byte| !is_space(byte)) {
        Some(start) => parse(&text[start..]),
        None => text.is_empty().then_some(0.0),
    }
}

/// The number nearest to a decimal or hexadecimal text, or an infinity. NaN yields `None`.
fn parse(text: &[u8]) -> Option<f64> {
    crate::work::charge(1 + text.len() / 8);
    let (sign, digits) = match text {
        [b'-', digits @ ..] => (-1.0, digits),
        [b'+', digits @ ..] => (1.0, digits),
        digits => (1.0, digits),
    };
    let value = match digits {
        // The standard library would accept a second sign.
        [b'-' | b'+', ..] => return None,
        [b'0', b'x' | b'X', digits @ ..] => parse_hexadecimal(digits)?,
        digits => std::str::from_utf8(digits).ok()?.parse::<f64>().ok()?,
    };
    (!value.is_nan()).then_some(sign * value)
}

/// Returns true if an unsigned number has only zeros before its exponent.
fn is_zero(digits: &[u8]) -> bool {
    let (digits, exponent) = match digits {
        [b'0', b'x' | b'X', digits @ ..] => (digits, b'p'),
        digits => (digits, b'e'),
    };
    let mut digits = digits
        .iter()
        .take_while(|byte| !byte.eq_ignore_ascii_case(&exponent));
    digits.all(|byte| matches!(byte, b'0' | b'.'))
}

/// Reads hexadecimal digits with a point and a binary exponent, without `0x`.
fn parse_hexadecimal(text: &[u8]) -> Option<f64> {
    let is_exponent = |byte: &u8| byte.eq_ignore_ascii_case(&b'p');
    let (digits, mut exponent) = match text.iter().position(is_exponent) {
        Some(end) => {
            let written = std::str::from_utf8(&text[end + 1..]).ok()?;
            let is_number = written.trim_start_matches(['-', '+']).bytes();
            let is_number = is_number.len() > 0 && is_number.clone().all(|it| it.is_ascii_digit());
            let beyond = if written.starts_with('-') {
                i64::MIN / 2
            } else {
                i64::MAX / 2
            };
            let exponent = written.parse::<i64>().unwrap_or(beyond);
            (&text[..end], is_number.then_some(exponent)?)
        }
        None => (text, 0),
    };
    let (mut magnitude, mut has_digits, mut has_point) = (0_u64, false, false);
    for byte in digits {
        if *byte == b'.' && !has_point {
            has_point = true;
            continue;
        }
        let digit = char::from(*byte).to_digit(16)?;
        has_digits = true;
        if magnitude >> 60 == 0 {
            magnitude = magnitude << 4 | u64::from(digit);
            exponent = exponent.saturating_sub(if has_point { 4 } else { 0 });
        } else {
            // The significand is full. Its lowest bit becomes a sticky bit for rounding.
            magnitude |= u64::from(digit != 0);
            exponent = exponent.saturating_add(if has_point { 0 } else { 4 });
        }
    }
    has_digits.then(|| scale(magnitude as f64, exponent))
}

/// `value * 2^exponent`.
fn scale(mut value: f64, exponent: i64) -> f64 {
    const STEP: i64 = 1_000;
    let power = |exponent: i64| f64::from_bits(((exponent + 1_023) as u64) << 52);
    // Beyond this, every nonzero number overflows or underflows.
    let mut exponent = exponent.clamp(-3 * STEP, 3 * STEP);
    while exponent.abs() > STEP {
        value *= power(STEP * exponent.signum());
        exponent -= STEP * exponent.signum();
    }
    value * power(exponent)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected results come from redis-server 7.0.15.
    #[test]
    fn scores_are_what_redis_takes_for_one() {
        let numbers = [
            ("0", 0.0),
            ("1", 1.0),
            ("+1.5", 1.5),
            ("-.5", -0.5),
            ("5.", 5.0),
            ("1e3", 1e3),
            ("0e999", 0.0),
            ("0x10", 16.0),
            ("-0X1.8P1", -3.0),
            ("0x.1", 0.0625),
            ("0x123456789abcdef01234", 8.596_805_828_370_696e22),
            ("0x1p-1074", 5e-324),
            ("inf", f64::INFINITY),
            ("-Infinity", f64::NEG_INFINITY),
            ("5e-324", 5e-324),
        ];
        for (text, value) in numbers {
            assert_eq!(parse_double(text.as_bytes()), Some(value), "{text}");
        }
        let refused = [
            "",
            " 1",
            "1 ",
            "nan",
            "-nan",
            "x",
            "1e",
            "e1",
            ".",
            "--1",
            "+-1",
            "1e999",
            "1e-999",
            "0x",
            "0x.",
            "0x1p",
            "0x1p+-1",
            "0x1p9999",
            "0x1p-9999",
            "0x1g",
            "in",
            "1_0",
            "1\0",
        ];
        for text in refused {
            assert_eq!(parse_double(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn bounds_are_read_more_freely() {
        let numbers = [
            ("", 0.0),
            (" 1", 1.0),
            ("\t\n-2", -2.0),
            ("1\0x", 1.0),
            ("1e999", f64::INFINITY),
            ("1e-999", 0.0),
        ];
        for (text, value) in numbers {
            assert_eq!(parse_bound(text.as_bytes()), Some(value), "{text:?}");
        }
        for text in [" ", "1 ", "nan", "x", "(1"] {
            assert_eq!(parse_bound(text.as_bytes()), None, "{text:?}");
        }
    }
}
