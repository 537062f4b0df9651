//! Finds few decimal digits that identify a double, by the algorithm Grisu2.
//!
//! See Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers" (2010),
//! section 6. For about one double in a thousand, Grisu2 finds neither the fewest nor the nearest
//! digits. Redis prints its result, so the standard library's exact algorithm would differ there.

/// The number `digits × 10^exponent`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Decimal {
    pub(crate) digits: u64,
    pub(crate) exponent: i32,
}

/// Converts a finite double above zero.
pub(crate) fn decimal(value: f64) -> Decimal {
    const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;
    const HIDDEN_BIT: u64 = 1 << FRACTION_BITS;
    let fraction = value.to_bits() & (HIDDEN_BIT - 1);
    let (significand, exponent) = match (value.to_bits() >> FRACTION_BITS) as i32 {
        0 => (fraction, -1074),
        biased => (fraction | HIDDEN_BIT, biased - 1075),
    };
    // Numbers up to halfway to the neighbours read back as `value`. Below a power of two, the
    // neighbour is twice as near.
    let shift = significand.leading_zeros();
    let middle = significand << shift;
    let half_gap = 1 << (shift - 1);
    let high = middle + half_gap;
    let low = middle - (half_gap >> u32::from(significand == HIDDEN_BIT));
    let exponent = exponent - shift as i32;

    let power = power_for(exponent);
    let scale = |number: u64| {
        let product = u128::from(number) * u128::from(power.significand);
        ((product + (1 << 63)) >> 64) as u64
    };
    // Each product may be off by one, so the interval shrinks by that much.
    let (low, middle, high) = (scale(low) + 1, scale(middle), scale(high) - 1);
    let point = (exponent + power.binary_exponent + 64).unsigned_abs();
    let mut decimal = cut(low, middle, high, point);
    decimal.exponent -= power.decimal_exponent;
    decimal
}

/// Takes digits of `high` until they are not below `low`, and then moves them towards `middle`.
/// The three numbers have `point` bits after the binary point.
fn cut(low: u64, middle: u64, high: u64, point: u32) -> Decimal {
    let (mut width, mut distance) = (high - low, high - middle);
    // `rest` is what the digits lack of `high`, and `unit` is the weight of the last digit.
    let mut exponent = (high >> point).ilog10() as i32;
    let mut unit = 10_u64.pow(exponent as u32) << point;
    let (mut digits, mut rest) = (high / unit, high % unit);
    while rest > width || (exponent < 0 && rest == width) {
        if exponent > 0 {
            unit /= 10;
        } else {
            (rest, width, distance) = (rest * 10, width * 10, distance * 10);
        }
        exponent -= 1;
        (digits, rest) = (digits * 10 + rest / unit, rest % unit);
    }
    while rest < distance
        && width - rest >= unit
        && (rest + unit).abs_diff(distance) < distance - rest
    {
        (digits, rest) = (digits - 1, rest + unit);
    }
    Decimal { digits, exponent }
}

/// `10^decimal_exponent`, rounded to `significand × 2^binary_exponent`.
#[derive(Clone, Copy)]
struct Power {
    significand: u64,
    binary_exponent: i32,
    decimal_exponent: i32,
}

const FIRST_EXPONENT: i32 = -348;
const EXPONENT_STEP: i32 = 8;

static POWERS: [Power; 87] = {
    let mut powers = [power_of_ten(0); 87];
    let mut index = 0;
    while index < powers.len() {
        powers[index] = power_of_ten(FIRST_EXPONENT + index as i32 * EXPONENT_STEP);
        index += 1;
    }
    powers
};

/// Returns a power that leaves 32 to 60 bits after the point of a 64-bit number times
/// `2^exponent`. Where two powers do, the choice can change a digit, so it is that of Redis.
fn power_for(exponent: i32) -> Power {
    let estimate = (f64::from(-exponent - 87) * std::f64::consts::LOG10_2) as i32;
    let mut index = ((estimate - FIRST_EXPONENT) / EXPONENT_STEP) as usize;
    while exponent + POWERS[index].binary_exponent + 64 < -60 {
        index += 1;
    }
    POWERS[index]
}

/// Computes with 124 bits, so that the errors of all steps stay far below the last of 64.
const fn power_of_ten(decimal_exponent: i32) -> Power {
    let (mut significand, mut binary_exponent) = (1_u128 << 123, -123);
    let mut steps = decimal_exponent.abs();
    while steps > 0 {
        if decimal_exponent > 0 {
            significand *= 10;
        } else {
            significand = (significand << 4) / 10;
            binary_exponent -= 4;
        }
        let excess = 4 - significand.leading_zeros();
        significand >>= excess;
        binary_exponent += excess as i32;
        steps -= 1;
    }
    Power {
        significand: ((significand + (1 << 59)) >> 60) as u64,
        binary_exponent: binary_exponent + 60,
        decimal_exponent,
    }
}
