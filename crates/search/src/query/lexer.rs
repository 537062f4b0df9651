//! Cuts the text of a query into tokens. Punctuation without a meaning separates words, as a blank does.

use crate::Error;
use crate::arguments::{is, number, shown};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    Term(Term<'a>),
    /// `@name`, with its escapes.
    Field(&'a [u8]),
    /// The word `ismissing` before `(@`.
    IsMissing,
    /// One of `( ) [ ] { } : ; | - ~ % *`, or a `"` without an end.
    Sign(u8),
    /// `=>{`
    Attributes,
    /// `=>[`
    Knn,
    End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Term<'a> {
    /// The text with its escapes, but without quotes, stars or `$`.
    pub(super) text: &'a [u8],
    pub(super) form: Form,
    pub(super) stars: Stars,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Word,
    /// A number is one word, with its sign and its point.
    Number,
    Quoted,
    Parameter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stars {
    None,
    Prefix,
    Suffix,
    Infix,
    /// `w'…'`
    Wildcard,
}

#[derive(Clone, Debug)]
pub(super) struct Lexer<'a> {
    text: &'a [u8],
    /// The end of the last token that was taken.
    at: usize,
    /// The start of the last token that was examined. An error points there.
    start: usize,
    /// The next token and its end.
    peeked: Option<(Token<'a>, usize)>,
    has_single_quotes: bool,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a [u8], dialect: u8) -> Lexer<'a> {
        Lexer {
            text,
            at: 0,
            start: 0,
            peeked: None,
            has_single_quotes: dialect > 1,
        }
    }

    pub(super) fn peek(&mut self) -> Token<'a> {
        let mut start = self.at;
        loop {
            if let Some((token, _)) = self.peeked {
                return token;
            }
            (self.start, self.peeked) = (start, self.token_at(start));
            start += 1;
        }
    }

    pub(super) fn take(&mut self) -> Token<'a> {
        let token = self.peek();
        self.at = self.peeked.take().map_or(self.at, |it| it.1);
        token
    }

    pub(super) fn accept(&mut self, sign: u8) -> bool {
        self.peek() == Token::Sign(sign) && self.take() != Token::End
    }

    pub(super) fn expect(&mut self, sign: u8) -> Result<(), Error> {
        if self.accept(sign) {
            Ok(())
        } else {
            Err(self.error())
        }
    }

    /// Takes a word if it is this keyword.
    pub(super) fn accept_word(&mut self, word: &str) -> bool {
        let found = matches!(self.peek(), Token::Term(Term { text, form: Form::Word, stars: Stars::None }) if is(text, word));
        found && self.take() != Token::End
    }

    /// Returns true if these bytes follow, behind any blanks and commas.
    pub(super) fn is_before(&mut self, bytes: &[u8]) -> bool {
        self.skip_blanks().starts_with(bytes)
    }

    pub(super) fn accept_bytes(&mut self, bytes: &[u8]) -> bool {
        let found = self.is_before(bytes);
        self.at += if found { bytes.len() } else { 0 };
        found
    }

    /// Takes the signs before a number or a parameter, and any punctuation without a meaning. Returns their factor.
    pub(super) fn take_signs(&mut self) -> f64 {
        let mut factor = 1.0;
        loop {
            match self.skip_blanks() {
                [b'-', ..] => factor = -factor,
                [b'.', b'0'..=b'9', ..] => return factor,
                [b'$', name @ ..] if word_length(name) > 0 => return factor,
                [byte, ..] if b"+.$#^&!?/`".contains(byte) => {}
                _ => return factor,
            }
            self.at += 1;
        }
    }

    /// Takes a number without a sign, such as `.5`, `1.e+3` or `inf`, unless it is the start of a word.
    pub(super) fn take_number(&mut self) -> Option<&'a [u8]> {
        let rest = self.skip_blanks();
        let mut length = run(rest, |it| it.is_ascii_digit());
        if rest.get(length) == Some(&b'.') {
            length += 1 + run(&rest[length + 1..], |it| it.is_ascii_digit());
        }
        length = exponent_end(rest, length);
        // `1.inf` is two numbers.
        if !rest[..length].ends_with(b".") {
            length += word_length(&rest[length..]);
        }
        number(&rest[..length])?;
        self.at += length;
        Some(&rest[..length])
    }

    /// Takes a number or a name that begins with a dot, which would otherwise separate words.
    pub(super) fn take_dotted(&mut self) -> &'a [u8] {
        self.take_number().unwrap_or_else(|| {
            let rest = self.skip_blanks();
            let length = run(rest, |it| {
                it.is_ascii_alphanumeric() || b".+-".contains(&it)
            });
            self.at += length;
            &rest[..length]
        })
    }

    /// Returns the start of the last token that was examined.
    pub(super) fn offset(&self) -> usize {
        self.start
    }

    /// Returns the error for the last token that was examined.
    pub(super) fn error(&self) -> Error {
        let rest = &self.text[self.start..];
        let near = match run(rest, |it| !it.is_ascii_whitespace()) {
            0 => "the end".into(),
            length => shown(&rest[..length.min(32)]),
        };
        Error::invalid(format!("Syntax error at offset {} near {near}", self.start))
    }

    fn skip_blanks(&mut self) -> &'a [u8] {
        self.at += run(&self.text[self.at..], |it| {
            it.is_ascii_whitespace() || it == b','
        });
        (self.start, self.peeked) = (self.at, None);
        &self.text[self.at..]
    }

    /// Returns the token that begins at `start`, with its end. Returns nothing for a separator.
    fn token_at(&self, start: usize) -> Option<(Token<'a>, usize)> {
        let rest = &self.text[start..];
        let (token, length) = match (self.starred_term(rest), rest) {
            (Some((term, length)), _) if is_missing_call(term, &rest[length..]) => {
                (Token::IsMissing, length)
            }
            (Some((term, length)), _) => (Token::Term(term), length),
            (_, []) => (Token::End, 0),
            (_, [b'@', name @ ..]) => match word_length(name) {
                0 => return None,
                length => (Token::Field(&name[..length]), 1 + length),
            },
            (_, [b'=', b'>', behind @ ..]) => match behind.trim_ascii_start() {
                [b'{', behind @ ..] => (Token::Attributes, rest.len() - behind.len()),
                [b'[', behind @ ..] => (Token::Knn, rest.len() - behind.len()),
                _ => (Token::Sign(b'='), 2),
            },
            (_, [sign, ..]) if b"()[]{}:;|-~%*\"".contains(sign) => (Token::Sign(*sign), 1),
            _ => return None,
        };
        Some((token, start + length))
    }

    fn starred_term(&self, rest: &'a [u8]) -> Option<(Term<'a>, usize)> {
        if let [b'w', quoted @ ..] = rest
            && let Some((text, Form::Quoted, length)) = self.plain_term(quoted)
            && self.has_single_quotes
        {
            let (text, form) = match text {
                [b'$', name @ ..] if !name.is_empty() && word_length(name) == name.len() => {
                    (name, Form::Parameter)
                }
                _ => (text, Form::Quoted),
            };
            return Some((
                Term {
                    text,
                    form,
                    stars: Stars::Wildcard,
                },
                1 + length,
            ));
        }
        let before = usize::from(rest.first() == Some(&b'*'));
        let (text, form, length) = self.plain_term(&rest[before..])?;
        let behind = usize::from(rest.get(before + length) == Some(&b'*'));
        let stars = [[Stars::None, Stars::Prefix], [Stars::Suffix, Stars::Infix]][before][behind];
        Some((Term { text, form, stars }, before + length + behind))
    }

    fn plain_term(&self, rest: &'a [u8]) -> Option<(&'a [u8], Form, usize)> {
        let (text, form, length) = match rest {
            [quote @ (b'"' | b'\''), inside @ ..] if *quote == b'"' || self.has_single_quotes => {
                let length = quoted_length(inside, *quote)?;
                return Some((&inside[..length], Form::Quoted, length + 2));
            }
            [b'$', name @ ..] => {
                let length = word_length(name);
                (&name[..length], Form::Parameter, 1 + length)
            }
            _ => match (number_length(rest), word_length(rest)) {
                (number, word) if number >= word => (&rest[..number], Form::Number, number),
                (_, word) => (&rest[..word], Form::Word, word),
            },
        };
        (!text.is_empty()).then_some((text, form, length))
    }
}

fn is_missing_call(term: Term<'_>, behind: &[u8]) -> bool {
    (term.form, term.stars) == (Form::Word, Stars::None)
        && is(term.text, "ismissing")
        && matches!(behind.trim_ascii_start(), [b'(', inside @ ..] if inside.trim_ascii_start().starts_with(b"@"))
}

fn run(text: &[u8], test: fn(u8) -> bool) -> usize {
    text.iter().position(|&it| !test(it)).unwrap_or(text.len())
}

fn is_escapable(byte: u8) -> bool {
    byte.is_ascii_punctuation() || byte.is_ascii_whitespace()
}

/// Returns the length of the word at the start of `text`, with its escapes.
pub(super) fn word_length(text: &[u8]) -> usize {
    let mut length = 0;
    loop {
        length += match text[length..] {
            [b'\\', escaped, ..] if is_escapable(escaped) => 2,
            [byte, ..] if byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii() => 1,
            _ => return length,
        };
    }
}

/// Measures `-12.5e-3`.
fn number_length(text: &[u8]) -> usize {
    match digits_end(text, 0, usize::from(text.starts_with(b"-"))) {
        0 => 0,
        length if text.get(length) == Some(&b'.') => {
            exponent_end(text, digits_end(text, length, 1))
        }
        length => exponent_end(text, length),
    }
}

/// Returns the end of the exponent at `start`, or `start` if there is none.
fn exponent_end(text: &[u8], start: usize) -> usize {
    match text[start..] {
        [b'e' | b'E', b'-' | b'+', ..] => digits_end(text, start, 2),
        [b'e' | b'E', ..] => digits_end(text, start, 1),
        _ => start,
    }
}

/// Returns the end of the digits that begin `gap` bytes behind `start`, or `start` if there are none.
fn digits_end(text: &[u8], start: usize, gap: usize) -> usize {
    match run(&text[start + gap..], |it| it.is_ascii_digit()) {
        0 => start,
        count => start + gap + count,
    }
}

fn quoted_length(inside: &[u8], quote: u8) -> Option<usize> {
    let mut length = 0;
    loop {
        length += match *inside.get(length)? {
            byte if byte == quote => return Some(length),
            b'\\' => 2,
            _ => 1,
        };
    }
}

/// Drops each backslash before punctuation or a blank.
pub(super) fn unescape(mut text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    loop {
        let (byte, rest) = match text {
            [b'\\', byte, rest @ ..] if is_escapable(*byte) => (byte, rest),
            [byte, rest @ ..] => (byte, rest),
            [] => return plain,
        };
        plain.push(*byte);
        text = rest;
    }
}
