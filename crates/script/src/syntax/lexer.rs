//! Source text to tokens.

use std::sync::Arc;

use super::SyntaxError;
use crate::number;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Token {
    Name(Arc<[u8]>),
    String(Arc<[u8]>),
    Number(f64),
    /// A reserved word or an operator.
    Symbol(&'static str),
    /// An invalid character. The parser reports it.
    Other(u8),
    End,
}

/// Longer operators come before their prefixes.
const OPERATORS: [&str; 26] = [
    "...", "..", "==", "~=", "<=", ">=", ".", "=", "<", ">", "+", "-", "*", "/", "%", "^", "#",
    "(", ")", "{", "}", "[", "]", ";", ":", ",",
];

const WORDS: [&str; 21] = [
    "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local",
    "nil", "not", "or", "repeat", "return", "then", "true", "until", "while",
];

pub(crate) struct Lexer<'a> {
    text: &'a [u8],
    at: usize,
    pub(crate) line: u32,
    /// The offset of the last token.
    token_at: usize,
    name: &'a str,
    tokens_left: &'a mut usize,
}

impl<'a> Lexer<'a> {
    pub(crate) fn new(text: &'a [u8], name: &'a str, tokens_left: &'a mut usize) -> Lexer<'a> {
        Lexer {
            text,
            at: 0,
            line: 1,
            token_at: 0,
            name,
            tokens_left,
        }
    }

    /// The bytes between two offsets of the source.
    pub(crate) fn text(&self, from: usize, to: usize) -> &'a [u8] {
        &self.text[from..to]
    }

    /// Returns the byte range of the last token.
    pub(crate) fn token_range(&self) -> (usize, usize) {
        (self.token_at, self.at)
    }

    pub(crate) fn error(&self, line: u32, message: &str, near: Option<&[u8]>) -> SyntaxError {
        let name = self.name;
        let near = near.map(|near| format!(" near '{}'", String::from_utf8_lossy(near)));
        SyntaxError(format!(
            "{name}:{line}: {message}{}",
            near.unwrap_or_default()
        ))
    }

    pub(crate) fn next(&mut self) -> Result<Token, SyntaxError> {
        self.skip_blanks_and_comments()?;
        self.token_at = self.at;
        if *self.tokens_left == 0 {
            let message = "chunk has too many tokens: pass its data as arguments";
            return Err(self.error(self.line, message, None));
        }
        *self.tokens_left -= 1;
        let Some(first) = self.peek(0) else {
            return Ok(Token::End);
        };
        match first {
            b'"' | b'\'' => return self.quoted(first),
            b'[' => match self.long_bracket() {
                Bracket::Level(level) => {
                    let text = self.long_text(level, "string")?;
                    return Ok(Token::String(text.into()));
                }
                Bracket::Broken => {
                    return Err(self.error_here("invalid long string delimiter"));
                }
                Bracket::None => {}
            },
            b'0'..=b'9' => return self.number(),
            b'.' if self.peek(1).is_some_and(|next| next.is_ascii_digit()) => return self.number(),
            b'_' | b'a'..=b'z' | b'A'..=b'Z' => return Ok(self.word()),
            _ => {}
        }
        let rest = &self.text[self.at..];
        let operator = OPERATORS
            .into_iter()
            .filter(|operator| operator.as_bytes()[0] == first)
            .find(|operator| rest.starts_with(operator.as_bytes()));
        self.at += operator.map_or(1, str::len);
        Ok(operator.map_or(Token::Other(first), Token::Symbol))
    }

    fn peek(&self, ahead: usize) -> Option<u8> {
        self.text.get(self.at + ahead).copied()
    }

    /// Builds an error that quotes the token read so far.
    fn error_here(&self, message: &str) -> SyntaxError {
        let read = &self.text[self.token_at..self.at.min(self.text.len())];
        self.error(self.line, message, Some(read))
    }

    fn skip_blanks_and_comments(&mut self) -> Result<(), SyntaxError> {
        while let Some(byte) = self.peek(0) {
            match byte {
                b'\n' | b'\r' => self.new_line(),
                b' ' | b'\t' | 0x0b | 0x0c => self.at += 1,
                b'-' if self.peek(1) == Some(b'-') => {
                    self.token_at = self.at;
                    self.at += 2;
                    if self.peek(0) == Some(b'[')
                        && let Bracket::Level(level) = self.long_bracket()
                    {
                        self.long_text(level, "comment")?;
                        continue;
                    }
                    while !matches!(self.peek(0), None | Some(b'\n' | b'\r')) {
                        self.at += 1;
                    }
                }
                _ => break,
            }
        }
        Ok(())
    }

    /// Skips a line end: `\n`, `\r`, or both in any order.
    fn new_line(&mut self) {
        let first = self.peek(0);
        self.at += 1;
        if matches!(self.peek(0), Some(b'\n' | b'\r')) && self.peek(0) != first {
            self.at += 1;
        }
        self.line += 1;
    }

    /// Consumes an opening long bracket such as `[==[`, if there is one.
    fn long_bracket(&mut self) -> Bracket {
        let mut level = 0;
        while self.peek(1 + level) == Some(b'=') {
            level += 1;
        }
        if self.peek(1 + level) == Some(b'[') {
            self.at += level + 2;
            return Bracket::Level(level);
        }
        if level == 0 {
            Bracket::None
        } else {
            Bracket::Broken
        }
    }

    /// Returns the text up to the closing bracket, and consumes the bracket.
    fn long_text(&mut self, level: usize, what: &str) -> Result<Vec<u8>, SyntaxError> {
        let mut text = Vec::new();
        if matches!(self.peek(0), Some(b'\n' | b'\r')) {
            self.new_line();
        }
        loop {
            match self.peek(0) {
                None => {
                    let message = format!("unfinished long {what}");
                    return Err(self.error(self.line, &message, Some(b"<eof>")));
                }
                Some(b'\n' | b'\r') => {
                    self.new_line();
                    text.push(b'\n');
                }
                Some(b']') if self.closes(level) => {
                    self.at += level + 2;
                    return Ok(text);
                }
                Some(b'[') if level == 0 && self.peek(1) == Some(b'[') => {
                    let message = "nesting of [[...]] is deprecated";
                    return Err(self.error(self.line, message, Some(b"[")));
                }
                Some(byte) => {
                    text.push(byte);
                    self.at += 1;
                }
            }
        }
    }

    fn closes(&self, level: usize) -> bool {
        (1..=level).all(|ahead| self.peek(ahead) == Some(b'='))
            && self.peek(level + 1) == Some(b']')
    }

    fn quoted(&mut self, quote: u8) -> Result<Token, SyntaxError> {
        let mut text = Vec::new();
        self.at += 1;
        loop {
            match self.peek(0) {
                None => return Err(self.error(self.line, "unfinished string", Some(b"<eof>"))),
                Some(b'\n' | b'\r') => return Err(self.error_here("unfinished string")),
                Some(b'\\') => self.escape(&mut text)?,
                Some(byte) => {
                    self.at += 1;
                    if byte == quote {
                        return Ok(Token::String(text.into()));
                    }
                    text.push(byte);
                }
            }
        }
    }

    fn escape(&mut self, text: &mut Vec<u8>) -> Result<(), SyntaxError> {
        let start = self.at;
        self.at += 1;
        let Some(byte) = self.peek(0) else {
            return Ok(());
        };
        let meant = match byte {
            b'a' => 0x07,
            b'b' => 0x08,
            b'f' => 0x0c,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 0x0b,
            b'\n' | b'\r' => {
                self.new_line();
                text.push(b'\n');
                return Ok(());
            }
            b'0'..=b'9' => {
                let mut code = 0;
                for _ in 0..3 {
                    let Some(digit) = self.peek(0).filter(u8::is_ascii_digit) else {
                        break;
                    };
                    code = code * 10 + u32::from(digit - b'0');
                    self.at += 1;
                }
                let Ok(code) = u8::try_from(code) else {
                    self.at = start;
                    return Err(self.error_here("escape sequence too large"));
                };
                text.push(code);
                return Ok(());
            }
            other => other,
        };
        text.push(meant);
        self.at += 1;
        Ok(())
    }

    fn number(&mut self) -> Result<Token, SyntaxError> {
        while self
            .peek(0)
            .is_some_and(|byte| byte.is_ascii_digit() || byte == b'.')
        {
            self.at += 1;
        }
        if matches!(self.peek(0), Some(b'e' | b'E')) {
            self.at += 1;
            if matches!(self.peek(0), Some(b'+' | b'-')) {
                self.at += 1;
            }
        }
        while self.peek(0).is_some_and(is_word) {
            self.at += 1;
        }
        match number::parse(&self.text[self.token_at..self.at]) {
            Some(number) => Ok(Token::Number(number)),
            None => Err(self.error_here("malformed number")),
        }
    }

    fn word(&mut self) -> Token {
        while self.peek(0).is_some_and(is_word) {
            self.at += 1;
        }
        let text = &self.text[self.token_at..self.at];
        let word = WORDS.into_iter().find(|word| word.as_bytes() == text);
        word.map_or_else(|| Token::Name(text.into()), Token::Symbol)
    }
}

enum Bracket {
    /// An opening long bracket with this many equals signs.
    Level(usize),
    /// Equals signs without a second bracket.
    Broken,
    None,
}

fn is_word(byte: u8) -> bool {
    byte == b'_' || byte.is_ascii_alphanumeric()
}
