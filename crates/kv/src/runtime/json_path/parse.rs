//! Parses paths.

use smallvec::SmallVec;

use super::filter::{Filter, Operator, Term};
use super::pattern::Pattern;
use super::rules::Rules;
use super::{Path, Segment};
use crate::data::values::json::{Json, NOT_UTF8, Stop, Text, unescape};
use crate::runtime::State;
use crate::work::meter;

const PATH_BYTES_MAX: usize = 64 << 10;

/// The most filters and parentheses that may enclose each other.
const NESTING_MAX: usize = 32;

/// The most regular expressions in one path. Compiling them cannot pause.
const PATTERNS_MAX: usize = 64;

const OPERATORS: [(&str, Operator); 6] = [
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<=", Operator::AtMost),
    (">=", Operator::AtLeast),
    ("<", Operator::Less),
    (">", Operator::Greater),
];

impl Path {
    pub(crate) fn parse(state: &State, text: &[u8]) -> Result<Path, Stop> {
        Path::parse_by(Rules::of(state), text)
    }

    pub(crate) fn parse_by(rules: Rules, text: &[u8]) -> Result<Path, Stop> {
        if text.len() > PATH_BYTES_MAX {
            return Err("ERR a path may have at most 65536 bytes".into());
        }
        meter::charge(text.len());
        let is_legacy = Path::is_legacy(text);
        let text = str::from_utf8(text).map_err(|_| NOT_UTF8)?;
        let mut input = Input {
            text,
            rest: if is_legacy { text } else { &text[1..] },
            rules,
            nesting: 0,
            pattern_count: 0,
        };
        let segments = match text {
            "." => Vec::new(),
            _ => input.segments()?,
        };
        let is_blank = is_legacy && segments.is_empty() && input.rules != Rules::Level5;
        if text.is_empty() || (text != "." && (is_blank || !input.rest.is_empty())) {
            return Err(input.expected("'.', '..', '['"));
        }
        Ok(Path {
            is_legacy,
            segments,
        })
    }

    /// Parses an optional argument. The default is the root, as a legacy path.
    pub(crate) fn parse_or_root(state: &State, text: Option<&&[u8]>) -> Result<Path, Stop> {
        Path::parse(state, text.copied().unwrap_or(b"."))
    }
}

struct Input<'a> {
    text: &'a str,
    rest: &'a str,
    rules: Rules,
    nesting: usize,
    pattern_count: usize,
}

impl<'a> Input<'a> {
    /// Parses as many segments as follow. The first needs no dot.
    fn segments(&mut self) -> Result<Vec<Segment>, Stop> {
        let mut segments = Vec::from_iter(self.name_or_star());
        loop {
            let descends = self.accept("..");
            let has_dot = descends || self.accept(".");
            if descends {
                segments.push(Segment::Descend);
            }
            if self.accept("[") {
                segments.push(self.bracket()?);
                self.expect("]")?;
            } else if has_dot {
                let segment = self.name_or_star();
                segments.push(segment.ok_or_else(|| self.expected("<string>, '*'"))?);
            } else {
                return Ok(segments);
            }
        }
    }

    fn name_or_star(&mut self) -> Option<Segment> {
        if self.accept("*") {
            return Some(Segment::All);
        }
        let name = self.take_while(|it| {
            it.is_ascii_alphanumeric()
                || matches!(
                    it,
                    '-' | '_' | '`' | '~' | '+' | '#' | '%' | '$' | '^' | '/' | ':'
                )
                || !it.is_ascii()
        });
        (!name.is_empty()).then(|| Segment::Names(SmallVec::from([Text::new(name)])))
    }

    /// Parses the contents of square brackets.
    fn bracket(&mut self) -> Result<Segment, Stop> {
        if self.accept("*") {
            return Ok(Segment::All);
        } else if self.accept("?") {
            return Ok(Segment::Filter(self.filter()?, self.rules));
        } else if let Some(first) = self.string(false)? {
            let mut names = SmallVec::from([first]);
            while self.accept(",") {
                names.push(
                    self.string(false)?
                        .ok_or_else(|| self.expected("<string>"))?,
                );
            }
            return Ok(Segment::Names(names));
        }
        let first = self.integer();
        if self.accept(":") {
            let (start, end) = (first.unwrap_or(0), self.integer().unwrap_or(i64::MAX));
            let step = self.accept(":").then(|| self.integer()).flatten();
            return match usize::try_from(step.unwrap_or(1)) {
                Ok(step @ 1..) => Ok(Segment::Slice { start, end, step }),
                _ => Err(self.expected("<positive number>")),
            };
        }
        let any = "'<number>[,<number>,...]', '<string>[,<string>,...]', ['start:end:steps'], '*', \
            '[?(filter_expression)]'";
        let mut indexes = SmallVec::from([first.ok_or_else(|| self.expected(any))?]);
        while self.accept(",") {
            indexes.push(self.integer().ok_or_else(|| self.expected("'<number>'"))?);
        }
        Ok(Segment::Indexes(indexes))
    }

    /// Parses conditions that are joined by `&&` and `||`. The former binds more tightly.
    fn filter(&mut self) -> Result<Filter, Stop> {
        if self.nesting == NESTING_MAX {
            return Err("ERR a path may nest at most 32 filters and parentheses".into());
        }
        self.nesting += 1;
        let mut alternatives = Vec::new();
        while alternatives.is_empty() || self.accept("||") {
            let mut conditions = vec![self.condition()?];
            while self.accept("&&") {
                conditions.push(self.condition()?);
            }
            alternatives.push(conditions);
        }
        self.nesting -= 1;
        Ok(Filter::AnyOfAll(alternatives))
    }

    fn condition(&mut self) -> Result<Filter, Stop> {
        if self.accept("(") {
            let filter = self.filter()?;
            return self.expect(")").map(|()| filter);
        }
        let left = self.term(false)?;
        if let Some((_, operator)) = OPERATORS.iter().find(|(sign, _)| self.accept(sign)) {
            return Ok(Filter::Compare(
                Box::new([left, self.term(false)?]),
                *operator,
            ));
        } else if !self.accept("=~") {
            return Ok(Filter::Exists(left));
        }
        match self.term(true)? {
            Term::Literal(Json::String(_)) if self.pattern_count == PATTERNS_MAX => {
                Err("ERR a path may have at most 64 regular expressions".into())
            }
            Term::Literal(Json::String(text)) => {
                self.pattern_count += 1;
                let pattern = Pattern::new(&text, self.rules, true)?;
                Ok(Filter::Matches(Box::new((left, pattern))))
            }
            right => Ok(Filter::Compare(Box::new([left, right]), Operator::Matches)),
        }
    }

    fn term(&mut self, is_pattern: bool) -> Result<Term, Stop> {
        if self.accept("@") {
            return self.segments().map(Term::Current);
        } else if self.accept("$") {
            return self.segments().map(Term::Root);
        } else if let Some(text) = self.string(is_pattern)? {
            return Ok(Term::Literal(Json::String(text)));
        }
        let word = self.take_while(|it| it.is_ascii_alphanumeric() || "+-.".contains(it));
        let float = || word.parse().ok().filter(|it: &f64| it.is_finite());
        let literal = match word {
            "true" => Some(Json::Bool(true)),
            "false" => Some(Json::Bool(false)),
            "null" => Some(Json::Null),
            _ => (word.parse().ok().map(Json::Integer)).or_else(|| float().map(Json::Float)),
        };
        let any = "'@', '$', <number>, <string>, true, false, null";
        literal.map(Term::Literal).ok_or_else(|| self.expected(any))
    }

    /// Parses a quoted string, if one follows.
    fn string(&mut self, is_pattern: bool) -> Result<Option<Text>, Stop> {
        let Some(quote) = ["'", "\""].into_iter().find(|quote| self.accept(quote)) else {
            return Ok(None);
        };
        // RedisJSON skips the spaces that begin a string.
        if self.rules.is_source() {
            self.rest = self.rest.trim_start_matches(' ');
        }
        let mut text = String::new();
        loop {
            text += self.take_while(|it| it != '\\' && !quote.contains(it));
            let Some(escaped) = self.rest.strip_prefix('\\') else {
                return self.expect(quote).map(|()| Some(Text::new(&text)));
            };
            self.rules
                .require(|it| it >= 80_600, "a path with a backslash")?;
            let (character, length) = self.escape(escaped, quote, is_pattern)?;
            text.push(character);
            self.rest = &escaped[length..];
        }
    }

    /// Reads the escape that follows a backslash. Returns its character and its length. A regular
    /// expression keeps the escapes that JSON lacks, and `\b`.
    fn escape(&self, text: &str, quote: &str, is_pattern: bool) -> Result<(char, usize), Stop> {
        const KEPT: (char, usize) = ('\\', 0);
        let is_old = self.rules == Rules::Level5;
        match text.chars().next() {
            Some(first) if first == '\\' || quote.contains(first) => Ok((first, 1)),
            _ if is_old => Ok(KEPT),
            Some('\'') => Ok(('\'', 1)),
            Some('b') if is_pattern => Ok(KEPT),
            _ => (unescape(text.as_bytes()).or(is_pattern.then_some(KEPT)))
                .ok_or_else(|| self.expected("<JSON escape>")),
        }
    }

    /// Parses an integer, if one follows. It saturates.
    fn integer(&mut self) -> Option<i64> {
        let start = self.rest;
        let sign = if self.accept("-") { -1 } else { 1 };
        let digits = self.take_while(|it| it.is_ascii_digit());
        if digits.is_empty() {
            self.rest = start;
            return None;
        }
        Some(sign * digits.parse().unwrap_or(i64::MAX))
    }

    /// Skips spaces, and then `token` if it follows.
    #[inline(always)]
    fn accept(&mut self, token: &str) -> bool {
        while let Some(rest) = self.rest.strip_prefix(' ') {
            self.rest = rest;
        }
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expect(&mut self, token: &str) -> Result<(), Stop> {
        match self.accept(token) {
            true => Ok(()),
            false => Err(self.expected(&format!("'{token}'"))),
        }
    }

    fn take_while(&mut self, is_taken: impl Fn(char) -> bool) -> &'a str {
        let end = self.rest.find(|it| !is_taken(it));
        let taken;
        (taken, self.rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        taken
    }

    fn expected(&self, what: &str) -> Stop {
        let position = self.text.len() - self.rest.len();
        format!("Error occurred at position {position}, expected one of the following: {what}")
            .into()
    }
}
