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
        result: Value::Nil,
    };
    vm.in_pieces(move |vm| match decoder.token(vm)? {
        Some(token) => decoder.accept(vm, token),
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
    /// The outermost value, once it is complete.
    result: Value,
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
    End,
}

#[derive(Clone, Copy)]
struct Open {
    table: TableId,
    /// The key of the next value: a number in an array, a string in an object.
    key: Value,
}

/// Its parts are plain scalars, so that it stays in the processor's registers.
#[derive(Clone, Copy)]
struct Token {
    kind: Kind,
    /// The value of a [`Kind::Value`].
    value: Value,
    /// The byte offset of the token, or of its fault.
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
    Value,
    End,
    Invalid,
    InvalidNumber,
    InvalidEscape,
    InvalidUnicode,
    UnfinishedString,
}

impl Token {
    #[inline]
    fn new(kind: Kind, at: usize) -> Token {
        let value = Value::Nil;
        Token { kind, value, at }
    }

    #[inline]
    fn of(value: Value, at: usize) -> Token {
        let kind = Kind::Value;
        Token { kind, value, at }
    }

    #[cold]
    fn unexpected(self, expected: &str) -> Raise {
        let found = match (self.kind, self.value) {
            (Kind::ObjectBegin, _) => "T_OBJ_BEGIN",
            (Kind::ObjectEnd, _) => "T_OBJ_END",
            (Kind::ArrayBegin, _) => "T_ARR_BEGIN",
            (Kind::ArrayEnd, _) => "T_ARR_END",
            (Kind::Colon, _) => "T_COLON",
            (Kind::Comma, _) => "T_COMMA",
            (Kind::Value, Value::Number(_)) => "T_NUMBER",
            (Kind::Value, Value::False | Value::True) => "T_BOOLEAN",
            (Kind::Value, Value::String(_)) => "T_STRING",
            (Kind::Value, _) => "T_NULL",
            (Kind::End, _) => "T_END",
            (Kind::Invalid, _) => "invalid token",
            (Kind::InvalidNumber, _) => "invalid number",
            (Kind::InvalidEscape, _) => "invalid escape code",
            (Kind::InvalidUnicode, _) => "invalid unicode escape code",
            (Kind::UnfinishedString, _) => "unexpected end of string",
        };
        let place = self.at + 1;
        Raise::message(format!(
            "Expected {expected} but found {found} at character {place}"
        ))
    }
}

impl Decoder {
    #[inline(always)]
    fn accept(&mut self, vm: &mut Vm, token: Token) -> Piece {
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
                Kind::Value => self.store(vm, token.value)?,
                Kind::ObjectBegin => self.begin(vm, Value::Nil, Expected::FirstKey)?,
                Kind::ArrayBegin => self.begin(vm, Value::Number(1.0), Expected::FirstElement)?,
                _ => return Err(token.unexpected("value")),
            },
            (Expected::Key | Expected::FirstKey, Kind::Value)
                if matches!(token.value, Value::String(_)) =>
            {
                if let Some(object) = self.open.last_mut() {
                    object.key = token.value;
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
            (Expected::End, Kind::End) => return vm.give(self.result).map(Some),
            (Expected::End, _) => return Err(token.unexpected("the end")),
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
            self.result = value;
            return Ok(Expected::End);
        };
        vm.charge(cost::ITEM);
        vm.heap.set_lazily(*table, *key, value)?;
        if let Value::Number(index) = key {
            *index += 1.0;
        }
        Ok(Expected::Separator)
    }

    /// Reads a token. Returns `None` within a long string.
    #[inline(always)]
    fn token(&mut self, vm: &mut Vm) -> Result<Option<Token>, Raise> {
        if self.string.is_some() {
            return self.escaped_string(vm);
        }
        let text = vm.heap.bytes(self.text);
        let is_blank = |byte: &&u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\r');
        let blanks = text[self.at..].iter().take_while(is_blank).count();
        vm.charge(cost::scanning(blanks));
        let at = self.at + blanks;
        let rest = &text[at..];
        let (token, length) = match rest.first() {
            None => (Token::new(Kind::End, at), 0),
            Some(b'{') => (Token::new(Kind::ObjectBegin, at), 1),
            Some(b'}') => (Token::new(Kind::ObjectEnd, at), 1),
            Some(b'[') => (Token::new(Kind::ArrayBegin, at), 1),
            Some(b']') => (Token::new(Kind::ArrayEnd, at), 1),
            Some(b':') => (Token::new(Kind::Colon, at), 1),
            Some(b',') => (Token::new(Kind::Comma, at), 1),
            Some(b'"') => match plain_length(vm, &rest[1..]) {
                length if rest.get(1 + length) == Some(&b'"') => {
                    let part = Source::Part(self.text, at + 1..at + 1 + length);
                    let text = Value::String(vm.heap.intern(part)?);
                    (Token::of(text, at), length + 2)
                }
                _ => {
                    (self.at, self.string) = (at + 1, Some((vm.new_text(), at)));
                    return self.escaped_string(vm);
                }
            },
            Some(b'-' | b'0'..=b'9') => number(vm, rest, at),
            Some(_) => word(vm, rest, at),
        };
        self.at = at + length;
        Ok(Some(token))
    }

    /// Continues the unfinished string token.
    #[inline(always)]
    fn escaped_string(&mut self, vm: &mut Vm) -> Result<Option<Token>, Raise> {
        let (mut out, at) = self.string.take().expect("a string has begun");
        let fault = |kind, at| Ok(Some(Token::new(kind, at)));
        for _ in 0..ESCAPES_PER_PIECE {
            let rest = &vm.heap.bytes(self.text)[self.at..];
            let (plain, rest) = rest.split_at(plain_length(vm, rest));
            out.push(vm, plain)?;
            self.at += plain.len();
            let (character, length) = match *rest {
                [] => return fault(Kind::UnfinishedString, self.at),
                [b'"', ..] => {
                    self.at += 1;
                    return Ok(Some(Token::of(Value::String(vm.finish(out)?), at)));
                }
                [_, b'b', ..] => ('\x08', 2),
                [_, b't', ..] => ('\t', 2),
                [_, b'n', ..] => ('\n', 2),
                [_, b'f', ..] => ('\x0c', 2),
                [_, b'r', ..] => ('\r', 2),
                [_, byte @ (b'"' | b'\\' | b'/'), ..] => (char::from(byte), 2),
                [_, b'u', ..] => match unicode(rest) {
                    Some(found) => found,
                    None => return fault(Kind::InvalidUnicode, self.at),
                },
                _ => return fault(Kind::InvalidEscape, self.at),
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
#[inline]
fn plain_length(vm: &Vm, text: &[u8]) -> usize {
    // Most strings end before a search with vectors has started.
    let (head, tail) = text.split_at(text.len().min(16));
    let near = head.iter().position(|byte| matches!(byte, b'"' | b'\\'));
    let far = || head.len() + memchr::memchr2(b'"', b'\\', tail).unwrap_or(tail.len());
    let length = near.unwrap_or_else(far);
    vm.charge(cost::ITEM + cost::copying(length));
    length
}

/// Reads a token that begins with a letter. Returns it with its length.
#[inline(always)]
fn word(vm: &Vm, rest: &[u8], at: usize) -> (Token, usize) {
    let words: [(&[u8], Value); 3] = [
        (b"true", Value::True),
        (b"false", Value::False),
        (b"null", Value::Null),
    ];
    for (word, value) in words {
        if rest.starts_with(word) {
            return (Token::of(value, at), word.len());
        }
    }
    match vm.json.decode_invalid && rest[0].is_ascii_alphabetic() && number::prefix(rest).is_some()
    {
        true => number(vm, rest, at),
        false => (Token::new(Kind::Invalid, at), 0),
    }
}

#[inline(always)]
fn number(vm: &Vm, rest: &[u8], at: usize) -> (Token, usize) {
    match number::prefix(rest) {
        Some((number, length)) if vm.json.decode_invalid || !is_invalid(&rest[..length]) => {
            vm.charge(cost::digesting(length) + cost::parsing(length));
            (Token::of(Value::Number(number), at), length)
        }
        _ => {
            // The text ends here with an error, so this is charged once.
            vm.charge(cost::scanning(rest.len()));
            (Token::new(Kind::InvalidNumber, at), 0)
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
