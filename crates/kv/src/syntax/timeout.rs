//! The timeout of a command that waits: seconds with a fraction.

use super::extended::Extended;
use super::number::parse_integer;

/// Returns the deadline of a wait that begins now; 0 for never. A positive timeout lasts at least a
/// millisecond. Like Redis, this computes with `long double` and reports an overflow as negative.
pub(crate) fn parse_timeout(text: &[u8], now_ms: u64) -> Result<u64, &'static str> {
    const NEGATIVE: &str = "ERR timeout is negative";
    // Whole seconds are exact, so they need no arithmetic on big numbers.
    let timeout_ms = match parse_integer(text).map(u32::try_from) {
        Some(Ok(seconds)) => Some(u64::from(seconds) * 1_000),
        _ => {
            milliseconds(Extended::parse(text).ok_or("ERR timeout is not a float or out of range")?)
        }
    };
    match timeout_ms {
        None => Err(NEGATIVE),
        Some(0) => Ok(0),
        Some(milliseconds) => Ok(now_ms.saturating_add(milliseconds)),
    }
}

/// A number of seconds in milliseconds, rounded up; `None` if that is negative or more than 63 bits.
fn milliseconds(seconds: Extended) -> Option<u64> {
    let Extended::Finite {
        negative,
        significand,
        exponent,
    } = seconds
    else {
        return None;
    };
    // The product of two `long double`s has 64 bits.
    let product = u128::from(significand) * 1_000;
    let dropped_bits = (128 - product.leading_zeros()).saturating_sub(64);
    let half = (1_u128 << dropped_bits) >> 1;
    let rest = product & ((1 << dropped_bits) - 1);
    let mut rounded = product >> dropped_bits;
    let is_odd = rounded & 1 == 1;
    rounded += u128::from(rest > half || (rest == half && half > 0 && is_odd));
    let exponent = exponent + dropped_bits as i32;
    let (whole, has_fraction) = match exponent {
        0..=63 => (rounded << exponent, false),
        64.. if rounded > 0 => return None,
        -127..0 => {
            let whole = rounded >> -exponent;
            (whole, whole << -exponent != rounded)
        }
        _ => (0, rounded > 0),
    };
    let milliseconds = match negative {
        true if whole > 0 => return None,
        true => 0,
        false => whole + u128::from(has_fraction),
    };
    u64::try_from(milliseconds)
        .ok()
        .filter(|milliseconds| *milliseconds <= i64::MAX as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_seconds_equal_their_decimal_form() {
        for seconds in [0, 1, 7, 86_400, (1 << 32) - 1, 1_u64 << 32] {
            let parse = |end| parse_timeout(format!("{seconds}{end}").as_bytes(), 5);
            assert_eq!(parse(""), parse(".0"), "{seconds}");
        }
    }

    #[test]
    fn a_timeout_is_rounded_up_to_milliseconds() {
        let cases: [(&str, Result<u64, &str>); 16] = [
            ("0", Ok(0)),
            ("-0.0001", Ok(0)),
            ("0.0001", Ok(1_001)),
            ("0.001", Ok(1_001)),
            ("0.0011", Ok(1_002)),
            ("1.005", Ok(2_005)),
            ("0.1", Ok(1_100)),
            ("0x1", Ok(2_000)),
            ("1e3", Ok(1_001_000)),
            ("1e-4000", Ok(1_001)),
            ("9223372036854775", Ok(9_223_372_036_854_776_000)),
            ("0x7FFFFFFFFFFFFF", Err("ERR timeout is negative")),
            ("inf", Err("ERR timeout is negative")),
            ("-1", Err("ERR timeout is negative")),
            ("", Err("ERR timeout is not a float or out of range")),
            (" 1", Err("ERR timeout is not a float or out of range")),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_timeout(text.as_bytes(), 1_000), expected, "{text:?}");
        }
        // As with `long double`, some products are a little more than they should be.
        let mut late = 0;
        for milliseconds in 1..5_000 {
            let text = format!("{}.{:03}", milliseconds / 1_000, milliseconds % 1_000);
            let until_ms = parse_timeout(text.as_bytes(), 0).expect("a timeout");
            assert!(
                (milliseconds..=milliseconds + 1).contains(&until_ms),
                "{text}"
            );
            late += until_ms - milliseconds;
        }
        assert_eq!(late, 49);
    }
}
