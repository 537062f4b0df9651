//! `string.format`, by the rules of C's `printf`.

use crate::vm::{Arguments, Next, Raise, Text, Vm};
use crate::{Host, cost, number};

/// The longest conversion of a number: `%.99f` of 1e308.
const CONVERSION_BYTES_MAX: usize = 420;

/// The flags, width and precision of a conversion such as `%-5.2f`.
#[derive(Clone, Copy, Debug, Default)]
struct Specification {
    is_left: bool,
    has_plus: bool,
    has_space: bool,
    is_alternate: bool,
    has_zeros: bool,
    width: usize,
    precision: Option<usize>,
}

pub(super) fn format(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Result<Next, Raise> {
    let template = vm.text(arguments, 1)?;
    let (mut out, mut at, mut index) = (vm.new_text(), 0, 1);
    loop {
        let rest = vm.heap.bytes(template).get(at..).unwrap_or_default();
        let literal = memchr::memchr(b'%', rest).unwrap_or(rest.len());
        vm.charge(cost::ITEM);
        out.push(vm, &rest[..literal])?;
        let Some(rest) = rest.get(literal + 1..) else {
            return vm.give_built(out);
        };
        if rest.first() == Some(&b'%') {
            out.push(vm, b"%")?;
            at += literal + 2;
            continue;
        }
        index += 1;
        let (specification, length) = parse(rest)?;
        at += literal + length + 2;
        let conversion = rest.get(length).copied();
        convert(vm, arguments, index, conversion, specification, &mut out)?;
        vm.coarse_fit_large(out.len())?;
    }
}

fn parse(text: &[u8]) -> Result<(Specification, usize), Raise> {
    let mut found = Specification::default();
    let mut at = 0;
    while let Some(flag) = text.get(at) {
        match flag {
            b'-' => found.is_left = true,
            b'+' => found.has_plus = true,
            b' ' => found.has_space = true,
            b'#' => found.is_alternate = true,
            b'0' => found.has_zeros = true,
            _ => break,
        }
        at += 1;
        if at > 5 {
            return Err(Raise::message("invalid format (repeated flags)"));
        }
    }
    let mut digits = || {
        let mut value = 0;
        for _ in 0..2 {
            if let Some(digit) = text.get(at).filter(|byte| byte.is_ascii_digit()) {
                value = value * 10 + usize::from(digit - b'0');
                at += 1;
            }
        }
        (value, text.get(at).copied())
    };
    let (width, mut next) = digits();
    found.width = width;
    if next == Some(b'.') {
        at += 1;
        let mut digits = 0;
        let mut value = 0;
        while digits < 2
            && let Some(digit) = text.get(at).filter(|byte| byte.is_ascii_digit())
        {
            value = value * 10 + usize::from(digit - b'0');
            at += 1;
            digits += 1;
        }
        found.precision = Some(value);
        next = text.get(at).copied();
    }
    match next {
        Some(b'0'..=b'9') => {
            let message = "invalid format (width or precision too long)";
            Err(Raise::message(message))
        }
        _ => Ok((found, at)),
    }
}

fn convert(
    vm: &mut Vm,
    arguments: Arguments,
    index: usize,
    conversion: Option<u8>,
    specification: Specification,
    text: &mut Text,
) -> Result<(), Raise> {
    if !vm.has(arguments, index) {
        return Err(Raise::Argument(index, "no value".into()));
    }
    match conversion {
        Some(b'q') => {
            let quoted = vm.text(arguments, index)?;
            quote(vm, vm.heap.bytes(quoted), text)
        }
        Some(b's') => {
            let string = vm.text(arguments, index)?;
            let string = vm.heap.bytes(string);
            let length = specification
                .precision
                .unwrap_or(usize::MAX)
                .min(string.len());
            let out = text.reserve(vm, length.max(specification.width))?;
            specification.pad(out, b"", &string[..length], false);
            Ok(())
        }
        _ => {
            let out = text.reserve(vm, CONVERSION_BYTES_MAX)?;
            convert_number(vm, arguments, index, conversion, specification, out)
        }
    }
}

fn convert_number(
    vm: &Vm,
    arguments: Arguments,
    index: usize,
    conversion: Option<u8>,
    specification: Specification,
    out: &mut Vec<u8>,
) -> Result<(), Raise> {
    let precision = specification.precision.unwrap_or(6);
    vm.charge(cost::scanning(precision + specification.width));
    match conversion {
        Some(b'c') => {
            let byte = vm.integer(arguments, index)? as u8;
            specification.pad(out, b"", &[byte], false);
        }
        Some(b'd' | b'i') => {
            let value = vm.integer(arguments, index)?;
            let mut buffer = itoa::Buffer::new();
            let digits = buffer.format(value.unsigned_abs());
            specification.integer(out, value < 0, "", digits, true);
        }
        Some(letter @ (b'o' | b'u' | b'x' | b'X')) => {
            let number = vm.number(arguments, index)?;
            let value = match number {
                number if number < 0.0 => number::to_integer(number) as u64,
                number => number as u64,
            };
            let (prefix, digits) = match letter {
                b'o' => ("0", format!("{value:o}")),
                b'x' => ("0x", format!("{value:x}")),
                b'X' => ("0X", format!("{value:X}")),
                _ => ("", value.to_string()),
            };
            let has_prefix = specification.is_alternate && value != 0;
            let prefix = if has_prefix { prefix } else { "" };
            specification.integer(out, false, prefix, &digits, false);
        }
        Some(letter @ (b'e' | b'E' | b'f' | b'g' | b'G')) => {
            let number = vm.number(arguments, index)?;
            // `%f` also prints every digit before the point.
            let whole = match letter {
                b'f' => libm::frexp(number).1.max(0) as usize / 3,
                _ => 0,
            };
            vm.charge(cost::formatting(number, whole + precision));
            specification.float(out, letter, number);
        }
        other => {
            let other = other.map_or_else(String::new, |other| char::from(other).to_string());
            let message = format!("invalid option '%{other}' to 'format'");
            return Err(Raise::message(message));
        }
    }
    Ok(())
}

impl Specification {
    /// Appends text padded to the width. If `may_have_zeros`, the padding may be zeros after the
    /// sign.
    fn pad(self, out: &mut Vec<u8>, sign: &[u8], text: &[u8], may_have_zeros: bool) {
        let missing = self.width.saturating_sub(sign.len() + text.len());
        let fill = |out: &mut Vec<u8>, byte| out.extend(std::iter::repeat_n(byte, missing));
        let has_zeros = self.has_zeros && may_have_zeros && !self.is_left;
        if !self.is_left && !has_zeros {
            fill(out, b' ');
        }
        out.extend_from_slice(sign);
        if has_zeros {
            fill(out, b'0');
        }
        out.extend_from_slice(text);
        if self.is_left {
            fill(out, b' ');
        }
    }

    fn sign(self, is_negative: bool) -> &'static str {
        match () {
            () if is_negative => "-",
            () if self.has_plus => "+",
            () if self.has_space => " ",
            () => "",
        }
    }

    fn integer(
        self,
        out: &mut Vec<u8>,
        is_negative: bool,
        prefix: &str,
        digits: &str,
        is_signed: bool,
    ) {
        let sign = if is_signed {
            self.sign(is_negative)
        } else {
            prefix
        };
        let precision = self.precision.unwrap_or(1);
        let digits = match (precision, digits) {
            (0, "0") => "",
            _ if digits.len() >= precision => digits,
            _ => &format!("{digits:0>precision$}"),
        };
        let may_have_zeros = self.precision.is_none();
        self.pad(out, sign.as_bytes(), digits.as_bytes(), may_have_zeros);
    }

    fn float(self, out: &mut Vec<u8>, letter: u8, number: f64) {
        let precision = self.precision.unwrap_or(6);
        let mut text = Vec::new();
        match letter.to_ascii_lowercase() {
            b'e' => number::write_exponential(&mut text, number.abs(), precision),
            b'f' => number::write_fixed(&mut text, number.abs(), precision),
            _ => number::write_general(&mut text, number.abs(), precision, self.is_alternate),
        }
        if letter.is_ascii_uppercase() {
            text.make_ascii_uppercase();
        }
        if number.is_nan() {
            return self.pad(out, b"", &text, false);
        }
        let sign = self.sign(number.is_sign_negative());
        self.pad(out, sign.as_bytes(), &text, number.is_finite());
    }
}

/// Appends a string as Lua source.
fn quote(vm: &Vm, text: &[u8], quoted: &mut Text) -> Result<(), Raise> {
    quoted.push(vm, b"\"")?;
    for part in text.chunks(4_096) {
        let out = quoted.reserve(vm, 4 * part.len())?;
        for byte in part {
            match byte {
                b'"' | b'\\' | b'\n' => out.extend([b'\\', *byte]),
                b'\r' => out.extend(b"\\r"),
                0 => out.extend(b"\\000"),
                other => out.push(*other),
            }
        }
    }
    quoted.push(vm, b"\"")
}
