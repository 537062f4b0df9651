//! Builds JSON text of a bounded size.

use crate::text::STRING_BYTES_MAX;

/// The most arrays and objects that may enclose a value. It bounds the recursion of the readers.
pub(super) const DEPTH_MAX: usize = 128;

/// More numbers than a document of the keyspace holds. A few compressed bytes can announce far more.
const NUMBER_COUNT_MAX: usize = 1 << 24;

/// A text that stops growing when it is too long.
#[derive(Default)]
pub(super) struct Output {
    text: Vec<u8>,
    number_count: usize,
    is_too_long: bool,
}

impl Output {
    pub(super) fn raw(&mut self, bytes: &[u8]) {
        self.is_too_long |= (self.text.len() + bytes.len()) as u64 > STRING_BYTES_MAX;
        if !self.is_too_long {
            self.text.extend_from_slice(bytes);
        }
    }

    /// Adds the comma before each child but the first.
    pub(super) fn separate(&mut self, place: u64) {
        if place > 0 {
            self.raw(b",");
        }
    }

    pub(super) fn integer(&mut self, number: impl itoa::Integer) {
        self.number(itoa::Buffer::new().format(number));
    }

    /// Adds the shortest digits of a float. JSON has no infinity and no NaN, so these become null.
    pub(super) fn float(&mut self, number: impl ryu::Float) {
        match ryu::Buffer::new().format(number) {
            "NaN" | "inf" | "-inf" => self.number("null"),
            digits => self.number(digits),
        }
    }

    /// Adds a string in quotes. The parser of the text checks that it is UTF-8.
    pub(super) fn string(&mut self, bytes: &[u8]) {
        let is_special = |byte: &u8| matches!(byte, ..b' ' | b'"' | b'\\');
        self.raw(b"\"");
        for run in bytes.split_inclusive(is_special) {
            match run.split_last() {
                _ if self.is_too_long => return,
                Some((last, plain)) if is_special(last) => {
                    let [high, low] =
                        [last >> 4, last & 15].map(|it| b"0123456789abcdef"[usize::from(it)]);
                    self.raw(plain);
                    match last {
                        ..b' ' => self.raw(&[b'\\', b'u', b'0', b'0', high, low]),
                        _ => self.raw(&[b'\\', *last]),
                    }
                }
                _ => self.raw(run),
            }
        }
        self.raw(b"\"");
    }

    /// Returns the text, unless it is too long.
    pub(super) fn text(&self) -> Option<&[u8]> {
        (!self.is_too_long).then_some(&self.text)
    }

    fn number(&mut self, digits: &str) {
        self.number_count += 1;
        self.is_too_long |= self.number_count > NUMBER_COUNT_MAX;
        self.raw(digits.as_bytes());
    }
}
