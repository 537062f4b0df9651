//! JSON to values.

use crate::Host;
use crate::heap::Table;
use crate::number;
use crate::value::{StringId, Value};
use crate::vm::{Arguments, Next, Raise, Vm};

pub(in crate::library) fn decode(
    vm: &mut Vm,
    _: &mut dyn Host,
    arguments: Arguments,
) -> Result<Next, Raise> {
    if arguments.count != 1 {
        return Err(Raise::Argument(1, "expected 1 argument".into()));
    }
    let text = vm.text(arguments, 1)?;
    let bytes = vm.heap.bytes(text).to_vec();
    if bytes.len() >= 2 && (bytes[0] == 0 || bytes[1] == 0) {
        let message = "JSON parser does not support UTF-16 or UTF-32";
        return Err(Raise::message(message));
    }
    vm.charge(bytes.len() / 4);
    let mut decoder = Decoder {
        vm,
        text: &bytes,
        at: 0,
        depth: 0,
    };
    let first = decoder.token()?;
    let value = decoder.value(first)?;
    let last = decoder.token()?;
    if !matches!(last.kind, Kind::End) {
        return Err(last.unexpected("the end"));
    }
    vm.give(value)
}

struct Decoder<'a> {
    vm: &'a mut Vm,
    text: &'a [u8],
    at: usize,
    depth: i64,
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

impl Decoder<'_> {
    fn value(&mut self, token: Token) -> Result<Value, Raise> {
        match token.kind {
            Kind::Value(value) => Ok(value),
            Kind::Text(text) => Ok(Value::String(text)),
            Kind::ObjectBegin => self.nested(Self::object),
            Kind::ArrayBegin => self.nested(Self::array),
            _ => Err(token.unexpected("value")),
        }
    }

    fn nested(&mut self, parse: fn(&mut Self) -> Result<Value, Raise>) -> Result<Value, Raise> {
        self.depth += 1;
        if self.depth > self.vm.json.decode_depth {
            let (depth, place) = (self.depth, self.at);
            let message =
                format!("Found too many nested data structures ({depth}) at character {place}");
            return Err(Raise::message(message));
        }
        self.vm.check_memory(0)?;
        let value = parse(self)?;
        self.depth -= 1;
        Ok(value)
    }

    fn object(&mut self) -> Result<Value, Raise> {
        let table = self.vm.heap.new_table(Table::default());
        let mut token = self.token()?;
        if matches!(token.kind, Kind::ObjectEnd) {
            return Ok(Value::Table(table));
        }
        loop {
            let Kind::Text(key) = token.kind else {
                return Err(token.unexpected("object key string"));
            };
            let colon = self.token()?;
            if !matches!(colon.kind, Kind::Colon) {
                return Err(colon.unexpected("colon"));
            }
            let first = self.token()?;
            let value = self.value(first)?;
            self.vm.heap.set(table, Value::String(key), value);
            token = self.token()?;
            match token.kind {
                Kind::ObjectEnd => return Ok(Value::Table(table)),
                Kind::Comma => token = self.token()?,
                _ => return Err(token.unexpected("comma or object end")),
            }
        }
    }

    fn array(&mut self) -> Result<Value, Raise> {
        let table = self.vm.heap.new_table(Table::default());
        let mut token = self.token()?;
        if matches!(token.kind, Kind::ArrayEnd) {
            return Ok(Value::Table(table));
        }
        for index in 1.. {
            let value = self.value(token)?;
            self.vm.heap.set_index(table, index, value);
            token = self.token()?;
            match token.kind {
                Kind::ArrayEnd => break,
                Kind::Comma => token = self.token()?,
                _ => return Err(token.unexpected("comma or array end")),
            }
        }
        Ok(Value::Table(table))
    }

    fn token(&mut self) -> Result<Token, Raise> {
        while matches!(self.text.get(self.at), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
        let at = self.at;
        let Some(&first) = self.text.get(at) else {
            let kind = Kind::End;
            return Ok(Token { kind, at });
        };
        let single = match first {
            b'{' => Some(Kind::ObjectBegin),
            b'}' => Some(Kind::ObjectEnd),
            b'[' => Some(Kind::ArrayBegin),
            b']' => Some(Kind::ArrayEnd),
            b':' => Some(Kind::Colon),
            b',' => Some(Kind::Comma),
            _ => None,
        };
        if let Some(kind) = single {
            self.at += 1;
            return Ok(Token { kind, at });
        }
        let kind = match first {
            b'"' => self.string(),
            b'-' | b'0'..=b'9' => self.number(),
            _ => self.word(),
        };
        Ok(Token { kind, at })
    }

    fn word(&mut self) -> Kind {
        let rest = &self.text[self.at..];
        let words: [(&[u8], Value); 3] = [
            (b"true", Value::Boolean(true)),
            (b"false", Value::Boolean(false)),
            (b"null", Value::Null),
        ];
        for (word, value) in words {
            if rest.starts_with(word) {
                self.at += word.len();
                return Kind::Value(value);
            }
        }
        let begins_number = |word: &[u8]| {
            let start = rest.get(..word.len()).unwrap_or_default();
            start.eq_ignore_ascii_case(word)
        };
        match self.vm.json.decode_invalid && (begins_number(b"inf") || begins_number(b"nan")) {
            true => self.number(),
            false => Kind::Error("invalid token", self.at),
        }
    }

    fn number(&mut self) -> Kind {
        let rest = &self.text[self.at..];
        let is_part =
            |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'+' | b'-');
        let length = rest.iter().take_while(|byte| is_part(byte)).count();
        // Take the longest prefix that is a number, as `strtod` does.
        let found = (1..=length)
            .rev()
            .find_map(|length| number::parse(&rest[..length]).map(|number| (number, length)));
        let Some((number, length)) = found else {
            return Kind::Error("invalid number", self.at);
        };
        if !self.vm.json.decode_invalid && is_invalid(&rest[..length]) {
            return Kind::Error("invalid number", self.at);
        }
        self.at += length;
        Kind::Value(Value::Number(number))
    }

    fn string(&mut self) -> Kind {
        let mut text = Vec::new();
        let mut at = self.at + 1;
        loop {
            match self.text.get(at) {
                None => return Kind::Error("unexpected end of string", at),
                Some(b'"') => break,
                Some(b'\\') => {
                    let escaped = match self.text.get(at + 1) {
                        Some(b'b') => 0x08,
                        Some(b't') => b'\t',
                        Some(b'n') => b'\n',
                        Some(b'f') => 0x0c,
                        Some(b'r') => b'\r',
                        Some(byte @ (b'"' | b'\\' | b'/')) => *byte,
                        Some(b'u') => {
                            let Some((character, length)) = unicode(&self.text[at..]) else {
                                return Kind::Error("invalid unicode escape code", at);
                            };
                            let mut buffer = [0; 4];
                            text.extend_from_slice(character.encode_utf8(&mut buffer).as_bytes());
                            at += length;
                            continue;
                        }
                        _ => return Kind::Error("invalid escape code", at),
                    };
                    text.push(escaped);
                    at += 2;
                }
                Some(byte) => {
                    text.push(*byte);
                    at += 1;
                }
            }
        }
        self.at = at + 1;
        Kind::Text(self.vm.heap.intern(&text))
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
