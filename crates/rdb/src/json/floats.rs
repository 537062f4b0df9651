//! Floats of 16 bits. Only exactly rounded operations are used, so all machines get equal results.

const SIGN: u16 = 1 << 15;

/// A layout: the sign, an exponent, and a fraction.
#[derive(Clone, Copy)]
pub(super) struct Short {
    fraction_bits: u32,
    bias: i32,
}

impl Short {
    /// IEEE 754's binary16.
    pub(super) const HALF: Short = Short {
        fraction_bits: 10,
        bias: 15,
    };

    /// bfloat16.
    pub(super) const BRAIN: Short = Short {
        fraction_bits: 7,
        bias: 127,
    };

    /// Returns the value of these bits. Infinities become NaN.
    pub(super) fn exact(self, bits: u16) -> f64 {
        let exponent = i32::from((bits & !SIGN) >> self.fraction_bits);
        if exponent > 2 * self.bias {
            return f64::NAN;
        }
        let one = 1_u16 << self.fraction_bits;
        let digits = bits % one + if exponent > 0 { one } else { 0 };
        let power = exponent.max(1) - self.bias - self.fraction_bits as i32;
        let magnitude = f64::from(digits) * f64::from_bits(((1023 + power) as u64) << 52);
        if bits & SIGN == 0 {
            magnitude
        } else {
            -magnitude
        }
    }

    /// Returns the number with the fewest decimals that becomes these bits: 0.3 for 0.300048828125.
    pub(super) fn rounded(self, bits: u16) -> f64 {
        let exact = self.exact(bits);
        if exact.is_nan() || exact.fract() == 0.0 {
            return exact;
        }
        let [below, above] = [bits - 1, bits + 1].map(|it| (self.exact(it) + exact).abs() / 2.0);
        let mut scale = 1.0;
        // The smallest bfloat16 is about 1e-40.
        for _ in 0..45 {
            scale *= 10.0;
            let rounded = (exact * scale).round() / scale;
            if below < rounded.abs() && rounded.abs() < above {
                return rounded;
            }
        }
        exact
    }
}
