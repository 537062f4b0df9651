//! Prints JSON text as RedisJSON does.

use super::Stop;
use super::node::Json;
use super::text::Text;
use super::walk::{Children, Event, Walk};
use crate::data::rolling::padded_words;
use crate::work::{Quantum, meter};

/// The bytes that a step escapes and copies.
const BYTES_PER_STEP: usize = 24;

/// A longer string must not make its text double.
const RESERVED_BYTES_MIN: usize = 1 << 20;

/// The white space of JSON.GET. The default is none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Format<'a> {
    pub(crate) indent: &'a [u8],
    pub(crate) newline: &'a [u8],
    pub(crate) space: &'a [u8],
}

/// Prints one value, with pauses.
#[derive(Debug)]
pub(crate) struct Printer {
    walk: Walk,
    text: Vec<u8>,
}

impl Printer {
    pub(crate) fn new(value: Json) -> Printer {
        Printer {
            // Most texts take less than a third of their value's memory.
            text: Vec::with_capacity((value.bytes() / 3).clamp(64, 4096)),
            walk: Walk::new(value),
        }
    }

    /// Returns the text once it is complete.
    pub(crate) fn run(&mut self, format: Format<'_>, quantum: &Quantum) -> Result<&[u8], Stop> {
        while !self.walk.is_done() {
            Stop::check(quantum)?;
            let text = &mut self.text;
            self.walk
                .step(|event, depth| print(event, depth, format, text));
        }
        Ok(&self.text)
    }
}

#[inline]
pub(super) fn print(event: Event<'_>, depth: usize, format: Format<'_>, out: &mut Vec<u8>) {
    let start = out.len();
    let mut charged = 0;
    let mut break_line = |out: &mut Vec<u8>| {
        // A request can repeat a long indent many times, so its memory is charged first.
        charged = format.newline.len() + depth * format.indent.len();
        if charged > 0 {
            meter::charge_bytes(charged);
            out.extend_from_slice(format.newline);
            (0..depth).for_each(|_| out.extend_from_slice(format.indent));
        }
    };
    match event {
        Event::Value(child) => {
            if child.index > 0 {
                out.push(b',');
            }
            if depth > 0 {
                break_line(out);
            }
            if let Some(name) = child.name {
                print_string(name, &mut |part| out.extend_from_slice(part));
                out.push(b':');
                if !format.space.is_empty() {
                    out.extend_from_slice(format.space);
                }
            }
            if let Json::String(text) = child.value
                && text.as_bytes().len() > RESERVED_BYTES_MIN
            {
                reserve(text.as_bytes().len(), out);
            }
            print_value(child.value, &mut |part| out.extend_from_slice(part));
        }
        Event::End {
            is_object,
            is_empty,
        } => {
            if !is_empty {
                break_line(out);
            }
            out.push(if is_object { b'}' } else { b']' });
        }
    }
    meter::charge(2 + (out.len() - start) / BYTES_PER_STEP);
    meter::charge_bytes(out.len() - start - charged);
}

/// Judges a long string before its copy, and makes room for it and the text around it.
#[cold]
fn reserve(bytes: usize, out: &mut Vec<u8>) {
    meter::require_bytes(bytes);
    out.reserve(bytes + bytes / 8);
}

impl Json {
    /// Passes the compact text to `put` in parts. It allocates, pauses and charges nothing.
    pub(crate) fn write_text(&self, put: &mut impl FnMut(&[u8])) {
        print_value(self, put);
        let Some(mut children) = Children::of(self) else {
            return;
        };
        while let Some(child) = children.advance() {
            if child.index > 0 {
                put(b",");
            }
            if let Some(name) = child.name {
                print_string(name, put);
                put(b":");
            }
            child.value.write_text(put);
        }
        let is_object = matches!(self, Json::Object(_));
        put(if is_object { b"}" } else { b"]" });
    }

    /// Returns the bytes of the compact text. It reads the whole value.
    pub(crate) fn text_length(&self) -> usize {
        let mut length = 0;
        self.write_text(&mut |part| length += part.len());
        length
    }
}

/// Prints a scalar, or the opening bracket of an array or object.
#[inline]
fn print_value(value: &Json, put: &mut impl FnMut(&[u8])) {
    match value {
        Json::Null => put(b"null"),
        Json::Bool(true) => put(b"true"),
        Json::Bool(false) => put(b"false"),
        Json::Integer(number) => put(itoa::Buffer::new().format(*number).as_bytes()),
        Json::Unsigned(number) => put(itoa::Buffer::new().format(*number).as_bytes()),
        Json::Float(number) => put(ryu::Buffer::new().format_finite(*number).as_bytes()),
        Json::String(text) => print_string(text, put),
        Json::Array(_) => put(b"["),
        Json::Object(_) => put(b"{"),
    }
}

fn print_string(text: &Text, put: &mut impl FnMut(&[u8])) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut rest = text.as_bytes();
    put(b"\"");
    loop {
        let at = plain_length(rest);
        put(&rest[..at]);
        let Some(&byte) = rest.get(at) else {
            return put(b"\"");
        };
        match byte {
            b'"' | b'\\' => put(&[b'\\', byte]),
            0x08 => put(b"\\b"),
            0x0c => put(b"\\f"),
            b'\n' => put(b"\\n"),
            b'\r' => put(b"\\r"),
            b'\t' => put(b"\\t"),
            _ => {
                put(b"\\u00");
                put(&[byte >> 4, byte & 15].map(|it| DIGITS[usize::from(it)]));
            }
        }
        rest = &rest[at + 1..];
    }
}

/// Returns the number of bytes before the first quote, backslash or control character.
#[inline]
pub(super) fn plain_length(bytes: &[u8]) -> usize {
    let (words, rest) = bytes.as_chunks();
    for (index, word) in words.iter().enumerate() {
        if let length @ ..8 = plain_length_of(u64::from_le_bytes(*word)) {
            return 8 * index + length;
        }
    }
    // The padding is a control character.
    8 * words.len() + plain_length_of(padded_words(rest).0)
}

/// Does [`plain_length`] for eight bytes at once.
#[inline]
fn plain_length_of(word: u64) -> usize {
    let each = |byte: u8| u64::from_le_bytes([byte; 8]);
    // Sets the high bit of the first byte below `limit`. Its borrow can only mark later bytes.
    let below = |word: u64, limit: u8| word.wrapping_sub(each(limit)) & !word & each(0x80);
    let marks = below(word, b' ') | below(word ^ each(b'"'), 1) | below(word ^ each(b'\\'), 1);
    marks.trailing_zeros() as usize / 8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_that_needs_an_escape_is_found_at_every_place() {
        for plain in [b' ', b'#', b']', 0x7f, 0x80, 0xff] {
            for byte in 0..=u8::MAX {
                let is_special = byte < b' ' || byte == b'"' || byte == b'\\';
                for place in 0..19 {
                    let mut bytes = [plain; 19];
                    bytes[place] = byte;
                    let expected = if is_special { place } else { bytes.len() };
                    assert_eq!(plain_length(&bytes), expected, "{bytes:?}");
                }
            }
        }
    }
}
