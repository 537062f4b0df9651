//! Parses numbers by Redis's rules.

use std::ops::Range;

/// The longest text of a 64-bit integer, `-9223372036854775808`.
const INTEGER_BYTES_MAX: usize = 20;

/// Parses an integer in canonical form, like Redis's `string2ll`. Rejects spaces, `+`, leading
/// zeros and `-0`.
///
/// An accepted string can be stored as an integer without loss.
#[must_use]
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    if text.len() > INTEGER_BYTES_MAX {
        return None;
    }
    resp::parse_i64(text)
}

/// Returns the length of `value` in decimal.
#[must_use]
pub fn integer_text_len(value: i64) -> usize {
    let digits = value.unsigned_abs().checked_ilog10().unwrap_or(0) as usize + 1;
    digits + usize::from(value < 0)
}

/// Converts inclusive indexes to a range, as LRANGE and ZRANGE do. Negative indexes count from the
/// end. The result is clamped to `length`.
pub(crate) fn index_range(start: i64, stop: i64, length: usize) -> Range<usize> {
    let length = length as i64;
    let place = |index: i64| if index < 0 { length + index } else { index };
    let start = place(start).clamp(0, length);
    let end = place(stop).saturating_add(1).clamp(start, length);
    start as usize..end as usize
}

/// Parses a size as Redis's CONFIG SET does: `100`, `100b`, `2k` (2,000), `2kb` (2,048), up to `gb`.
/// A text without digits means 0.
///
/// # Errors
/// Returns Redis's reason if the text is not a size.
pub fn parse_size(text: &[u8]) -> Result<i64, &'static str> {
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (digits, unit) = text.split_at(digits);
    let factor = match &unit.to_ascii_lowercase()[..] {
        b"" | b"b" => Some(1),
        b"k" => Some(1_000),
        b"kb" => Some(1 << 10),
        b"m" => Some(1_000_000),
        b"mb" => Some(1 << 20),
        b"g" => Some(1_000_000_000),
        b"gb" => Some(1 << 30),
        _ => None,
    };
    let count = if digits.is_empty() {
        Some(0)
    } else {
        parse_integer(digits)
    };
    let bytes = count.zip(factor);
    bytes
        .and_then(|(count, factor)| count.checked_mul(factor))
        .ok_or("argument must be a memory value")
}

/// Splits off a sign. Returns true for a minus.
pub(super) fn split_sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        _ => (false, text),
    }
}

/// Parses a cursor like Redis's `strtoul`: empty means 0, a sign is allowed, and negative numbers
/// wrap. Leading spaces, trailing bytes and overflow are errors.
pub(crate) fn parse_cursor(text: &[u8]) -> Option<u64> {
    if text.is_empty() {
        return Some(0);
    }
    let (negative, digits) = split_sign(text);
    if digits.is_empty() {
        return None;
    }
    let magnitude = digits.iter().try_fold(0u64, |number, digit| {
        let digit = digit.is_ascii_digit().then(|| u64::from(digit - b'0'))?;
        number.checked_mul(10)?.checked_add(digit)
    })?;
    Some(if negative {
        magnitude.wrapping_neg()
    } else {
        magnitude
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_integer_is_only_the_text_it_prints_as() {
        for value in [0, 1, -1, 10, 42, -42, i64::MAX, i64::MIN] {
            assert_eq!(parse_integer(value.to_string().as_bytes()), Some(value));
            assert_eq!(integer_text_len(value), value.to_string().len());
        }
        for text in [
            "",
            "-",
            "+1",
            " 1",
            "1 ",
            "01",
            "-0",
            "-01",
            "00",
            "1.0",
            "1e3",
            "0x1",
            "9223372036854775808",
            "-9223372036854775809",
            "99999999999999999999",
            "123456789012345678901",
            "1\0",
        ] {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text:?}");
        }
    }

    #[test]
    fn ranges_of_indexes_are_within_the_length() {
        let cases = [
            ((0, -1), 0..5),
            ((1, 2), 1..3),
            ((-2, 100), 3..5),
            ((-100, 0), 0..1),
            ((3, 1), 3..3),
            ((5, 9), 5..5),
            ((i64::MIN, i64::MAX), 0..5),
            ((i64::MAX, i64::MIN), 5..5),
        ];
        for ((start, stop), range) in cases {
            assert_eq!(index_range(start, stop, 5), range, "{start} {stop}");
        }
        assert_eq!(index_range(0, -1, 0), 0..0);
    }
}
