//! JSON to values.

use crate::heap::Source;
use crate::value::{StringId, TableId, Value};
use crate::vm::{Arguments, Next, Piece, Raise, Text, Vm};
use crate::{Host, cost, number};

/// The escape sequences of a string that one piece reads.
const ESCAPES_PER_PIECE: usize = 256;

pub(in crate::library) fn decode(
    vm: &mut Vm,
    _: &mut dyn Host,
    arguments: Arguments,
) -> Result<Next, Raise> {
    if arguments.count != 1 {
        return Err(Raise::Argument(1, "expected 1 argument".into()));
    }
    let text = vm.text(arguments, 1)?;
    let bytes = vm.heap.bytes(text);
    if bytes.len() >= 2 && (bytes[0] == 0 || bytes[1] == 0) {
        let message = "JSON parser does not support UTF-16 or UTF-32";
        return Err(Raise::message(message));
    }
    vm.coarse_steps(bytes.len() / 4);
    vm.charge(cost::OBJECT);
    let mut decoder = Decoder {
        text,
        at: 0,
        expected: Expected::Value,
        open: Vec::new(),
        string: None,
    };
    vm.in_pieces(move |vm| match decoder.token(vm)? {
        Some(token) => decoder.accept(vm, &token),
        None => Ok(None),
    })
}

/// A parser that reads one token in each piece.
struct Decoder {
    text: StringId,
    at: usize,
    expected: Expected,
    /// The unfinished tables, innermost last.
    open: Vec<Open>,
    /// The string token that the last piece has not finished, with its offset.
    string: Option<(Text, usize)>,
}

#[derive(Clone, Copy)]
enum Expected {
    Value,
    FirstElement,
    Key,
    FirstKey,
    Colon,
    /// A comma, or the end of the innermost table.
    Separator,
    /// The end of the text, after this value.
    End(Value),
}

#[derive(Clone, Copy)]
struct Open {
    table: TableId,
    /// The key of the next value: a number in an array, a string in an object.
    key: Value,
}

struct Token {
    kind: Kind,
    /// The token's byte offset.
    at: usize,
}

#[derive(Clone, Copy)]
enum Kind {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    Colon,
    Comma,
    Value(Value),
    Text(StringId),
    End,
    /// Invalid input, with the reason and offset.
    Error(&'static str, usize),
}

impl Token {
    fn unexpected(&self, expected: &str) -> Raise {
        let found = match self.kind {
            Kind::ObjectBegin => "T_OBJ_BEGIN",
            Kind::ObjectEnd => "T_OBJ_END",
            Kind::ArrayBegin => "T_ARR_BEGIN",
            Kind::ArrayEnd => "T_ARR_END",
            Kind::Colon => "T_COLON",
            Kind::Comma => "T_COMMA",
            Kind::Value(Value::Number(_)) => "T_NUMBER",
            Kind::Value(Value::Boolean(_)) => "T_BOOLEAN",
            Kind::Value(_) => "T_NULL",
            Kind::Text(_) => "T_STRING",
            Kind::End => "T_END",
            Kind::Error(reason, _) => reason,
        };
        let place = match self.kind {
            Kind::Error(_, at) => at + 1,
            _ => self.at + 1,
        };
        Raise::message(format!(
            "Expected {expected} but found {found} at character {place}"
        ))
    }
}

impl Decoder {
    fn accept(&mut self, vm: &mut Vm, token: &Token) -> Piece {
        let is_array = matches!(
            self.open.last(),
            Some(Open {
                key: Value::Number(_),
                ..
            })
        );
        self.expected = match (self.expected, token.kind) {
            (Expected::FirstElement | Expected::Separator, Kind::ArrayEnd) if is_array => {
                self.close(vm)?
            }
            (Expected::FirstKey | Expected::Separator, Kind::ObjectEnd) if !is_array => {
                self.close(vm)?
            }
            (Expected::Value | Expected::FirstElement, kind) => match kind {
                Kind::Value(value) => self.store(vm, value)?,
                Kind::Text(text) => self.store(vm, Value::String(text))?,
                Kind::ObjectBegin => self.begin(vm, Value::Nil, Expected::FirstKey)?,
                Kind::ArrayBegin => self.begin(vm, Value::Number(1.0), Expected::FirstElement)?,
                _ => return Err(token.unexpected("value")),
            },
            (Expected::Key | Expected::FirstKey, Kind::Text(key)) => {
                if let Some(object) = self.open.last_mut() {
                    object.key = Value::String(key);
                }
                Expected::Colon
            }
            (Expected::Key | Expected::FirstKey, _) => {
                return Err(token.unexpected("object key string"));
            }
            (Expected::Colon, Kind::Colon) => Expected::Value,
            (Expected::Colon, _) => return Err(token.unexpected("colon")),
            (Expected::Separator, Kind::Comma) if is_array => Expected::Value,
            (Expected::Separator, Kind::Comma) => Expected::Key,
            (Expected::Separator, _) if is_array => {
                return Err(token.unexpected("comma or array end"));
            }
            (Expected::Separator, _) => return Err(token.unexpected("comma or object end")),
            (Expected::End(value), Kind::End) => return vm.give(value).map(Some),
            (Expected::End(_), _) => return Err(token.unexpected("the end")),
        };
        Ok(None)
    }

    fn begin(&mut self, vm: &mut Vm, key: Value, next: Expected) -> Result<Expected, Raise> {
        let (depth, place) = (self.open.len() as i64 + 1, self.at);
        if depth > vm.json.decode_depth {
            let message =
                format!("Found too many nested data structures ({depth}) at character {place}");
            return Err(Raise::message(message));
        }
        vm.coarse_fit(0)?;
        let table = vm.heap.new_table(0, 0)?;
        if vm.json.marks_arrays && matches!(next, Expected::FirstElement) {
            vm.heap.table_mut(table)?.metatable = vm.array_mark.map(|mark| mark.metatable);
        }
        self.open.push(Open { table, key });
        Ok(next)
    }

    fn close(&mut self, vm: &mut Vm) -> Result<Expected, Raise> {
        let table = self.open.pop().map(|open| Value::Table(open.table));
        self.store(vm, table.unwrap_or(Value::Nil))
    }

    fn store(&mut self, vm: &mut Vm, value: Value) -> Result<Expected, Raise> {
        let Some(Open { table, key }) = self.open.last_mut() else {
            return Ok(Expected::End(value));
        };
        vm.charge(cost::ITEM);
        vm.heap.set_lazily(*table, *key, value)?;
        if let Value::Number(index) = key {
            *index += 1.0;
        }
        Ok(Expected::Separator)
    }

    /// Reads a token. Returns `None` within a long string.
    fn token(&mut self, vm: &mut Vm) -> Result<Option<Token>, Raise> {
        if let Some((text, at)) = self.string.take() {
            return self.escaped_string(vm, text, at);
        }
        let text = vm.heap.bytes(self.text);
        let is_blank = |byte: &&u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\r');
        let blanks = text[self.at..].iter().take_while(is_blank).count();
        vm.charge(cost::scanning(blanks));
        let at = self.at + blanks;
        let rest = &text[at..];
        let (kind, length) = match rest.first() {
            None => (Kind::End, 0),
            Some(b'{') => (Kind::ObjectBegin, 1),
            Some(b'}') => (Kind::ObjectEnd, 1),
            Some(b'[') => (Kind::ArrayBegin, 1),
            Some(b']') => (Kind::ArrayEnd, 1),
            Some(b':') => (Kind::Colon, 1),
            Some(b',') => (Kind::Comma, 1),
            Some(b'"') => match plain_length(vm, &rest[1..]) {
                length if rest.get(1 + length) == Some(&b'"') => {
                    let part = Source::Part(self.text, at + 1..at + 1 + length);
                    (Kind::Text(vm.heap.intern(part)?), length + 2)
                }
                _ => {
                    self.at = at + 1;
                    let text = vm.new_text();
                    return self.escaped_string(vm, text, at);
                }
            },
            Some(b'-' | b'0'..=b'9') => number(vm, rest, at),
            Some(_) => word(vm, rest, at),
        };
        self.at = at + length;
        Ok(Some(Token { kind, at }))
    }

    /// Continues the string token that begins at `at`.
    fn escaped_string(
        &mut self,
        vm: &mut Vm,
        mut out: Text,
        at: usize,
    ) -> Result<Option<Token>, Raise> {
        let token = |kind| Ok(Some(Token { kind, at }));
        for _ in 0..ESCAPES_PER_PIECE {
            let rest = &vm.heap.bytes(self.text)[self.at..];
            let (plain, rest) = rest.split_at(plain_length(vm, rest));
            out.push(vm, plain)?;
            self.at += plain.len();
            let (character, length) = match *rest {
                [] => return token(Kind::Error("unexpected end of string", self.at)),
                [b'"', ..] => {
                    self.at += 1;
                    return token(Kind::Text(vm.finish(out)?));
                }
                [_, b'b', ..] => ('\x08', 2),
                [_, b't', ..] => ('\t', 2),
                [_, b'n', ..] => ('\n', 2),
                [_, b'f', ..] => ('\x0c', 2),
                [_, b'r', ..] => ('\r', 2),
                [_, byte @ (b'"' | b'\\' | b'/'), ..] => (char::from(byte), 2),
                [_, b'u', ..] => match unicode(rest) {
                    Some(found) => found,
                    None => return token(Kind::Error("invalid unicode escape code", self.at)),
                },
                _ => return token(Kind::Error("invalid escape code", self.at)),
            };
            vm.charge(length as u64 * cost::SLOT);
            out.push(vm, character.encode_utf8(&mut [0; 4]).as_bytes())?;
            self.at += length;
        }
        self.string = Some((out, at));
        Ok(None)
    }
}

/// Returns the number of bytes before the first quote or backslash.
fn plain_length(vm: &Vm, text: &[u8]) -> usize {
    let length = memchr::memchr2(b'"', b'\\', text).unwrap_or(text.len());
    vm.charge(cost::ITEM + cost::copying(length));
    length
}

/// Reads a token that begins with a letter. Returns it with its length.
fn word(vm: &Vm, rest: &[u8], at: usize) -> (Kind, usize) {
    let words: [(&[u8], Value); 3] = [
        (b"true", Value::Boolean(true)),
        (b"false", Value::Boolean(false)),
        (b"null", Value::Null),
    ];
    for (word, value) in words {
        if rest.starts_with(word) {
            return (Kind::Value(value), word.len());
        }
    }
    match vm.json.decode_invalid && rest[0].is_ascii_alphabetic() && number::prefix(rest).is_some()
    {
        true => number(vm, rest, at),
        false => (Kind::Error("invalid token", at), 0),
    }
}

fn number(vm: &Vm, rest: &[u8], at: usize) -> (Kind, usize) {
    match number::prefix(rest) {
        Some((number, length)) if vm.json.decode_invalid || !is_invalid(&rest[..length]) => {
            vm.charge(cost::digesting(length) + cost::parsing(length));
            (Kind::Value(Value::Number(number)), length)
        }
        _ => {
            // The text ends here with an error, so this is charged once.
            vm.charge(cost::scanning(rest.len()));
            (Kind::Error("invalid number", at), 0)
        }
    }
}

/// Reads `\uXXXX` or a surrogate pair. Returns the character and the bytes consumed.
fn unicode(text: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = match text.get(at..at + 6)? {
            [b'\\', b'u', digits @ ..] => std::str::from_utf8(digits).ok()?,
            _ => return None,
        };
        let is_hexadecimal = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        u32::from_str_radix(digits, 16)
            .ok()
            .filter(|_| is_hexadecimal)
    };
    let first = unit(0)?;
    if !(0xd800..0xdc00).contains(&first) {
        return char::from_u32(first).map(|character| (character, 6));
    }
    let second = unit(6).filter(|second| (0xdc00..0xe000).contains(second))?;
    let code = 0x1_0000 + ((first - 0xd800) << 10) + (second - 0xdc00);
    char::from_u32(code).map(|character| (character, 12))
}

/// Returns true for numbers that C accepts but JSON does not.
fn is_invalid(text: &[u8]) -> bool {
    match text {
        [b'-', rest @ ..] => is_invalid(rest),
        [b'0', b'0'..=b'9' | b'x' | b'X', ..] => true,
        [first, ..] => !first.is_ascii_digit(),
        [] => true,
    }
}
