//! Lua patterns.
//!
//! The matcher backtracks by recursion, one level per quantifier or capture, so the pattern bounds
//! its depth. [`STEPS_MAX`] bounds its time, because a pattern such as `.-.-.-x` can run almost
//! forever.

use crate::vm::Raise;

pub(super) const CAPTURES_MAX: usize = 32;
/// The recursion limit.
const DEPTH_MAX: usize = 200;
/// The most characters that one search examines. They take a few tenths of a second.
pub(super) const STEPS_MAX: usize = 30_000_000;

const ESCAPE: u8 = b'%';
const SPECIALS: &[u8] = b"^$*+?.([%-";

/// Returns true if the pattern has no special characters.
pub(super) fn is_plain(pattern: &[u8]) -> bool {
    !pattern.iter().any(|byte| SPECIALS.contains(byte))
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Capture {
    /// The start of a capture that is not closed yet.
    Open(usize),
    Text(usize, usize),
    Position(usize),
}

/// The position of a match.
#[derive(Clone, Debug)]
pub(super) struct Match {
    pub(super) start: usize,
    pub(super) end: usize,
    pub(super) captures: Vec<Capture>,
}

pub(super) struct Matcher<'a> {
    text: &'a [u8],
    pattern: &'a [u8],
    captures: Vec<Capture>,
    depth: usize,
    pub(super) steps: usize,
}

type Found = Result<Option<usize>, Raise>;

impl<'a> Matcher<'a> {
    pub(super) fn new(text: &'a [u8], pattern: &'a [u8]) -> Matcher<'a> {
        Matcher {
            text,
            pattern,
            captures: Vec::new(),
            depth: 0,
            steps: 0,
        }
    }

    /// Returns the first match at or after `from`. If `has_anchor`, a leading `^` anchors it at
    /// `from`.
    pub(super) fn search(&mut self, from: usize, has_anchor: bool) -> Result<Option<Match>, Raise> {
        let is_anchored = has_anchor && self.pattern.first() == Some(&b'^');
        for start in from..=self.text.len() {
            self.captures.clear();
            if let Some(end) = self.run(start, usize::from(is_anchored))? {
                let captures = std::mem::take(&mut self.captures);
                return Ok(Some(Match {
                    start,
                    end,
                    captures,
                }));
            }
            if is_anchored {
                break;
            }
        }
        Ok(None)
    }

    fn count(&mut self, steps: usize) -> Result<(), Raise> {
        self.steps += steps;
        if self.steps > STEPS_MAX {
            return Err(Raise::message("pattern too complex"));
        }
        Ok(())
    }

    fn run(&mut self, at: usize, pattern_at: usize) -> Found {
        self.count(1)?;
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Raise::message("pattern too complex"));
        }
        let found = self.follow(at, pattern_at)?;
        self.depth -= 1;
        Ok(found)
    }

    /// Matches `pattern[at_pattern..]` against `text[at..]`. Returns the end of the match.
    fn follow(&mut self, mut at: usize, mut pattern_at: usize) -> Found {
        loop {
            let rest = &self.pattern[pattern_at..];
            match rest {
                [] => return Ok(Some(at)),
                [b'(', b')', ..] => return self.open(at, pattern_at + 2, Capture::Position(at)),
                [b'(', ..] => return self.open(at, pattern_at + 1, Capture::Open(at)),
                [b')', ..] => return self.close(at, pattern_at + 1),
                [b'$'] => return Ok((at == self.text.len()).then_some(at)),
                [ESCAPE, b'b', ..] => {
                    let Some(end) = self.balanced(at, pattern_at + 2)? else {
                        return Ok(None);
                    };
                    (at, pattern_at) = (end, pattern_at + 4);
                    continue;
                }
                [ESCAPE, b'f', ..] => {
                    let set = pattern_at + 2;
                    if self.pattern.get(set) != Some(&b'[') {
                        let message = "missing '[' after '%f' in pattern";
                        return Err(Raise::message(message));
                    }
                    let end = self.item_end(set)?;
                    self.count(end - set)?;
                    let before = at.checked_sub(1).map_or(0, |before| self.text[before]);
                    let here = self.text.get(at).copied().unwrap_or(0);
                    if self.in_set(before, set, end - 1) || !self.in_set(here, set, end - 1) {
                        return Ok(None);
                    }
                    pattern_at = end;
                    continue;
                }
                [ESCAPE, digit @ b'0'..=b'9', ..] => {
                    let Some(end) = self.repeated(at, *digit)? else {
                        return Ok(None);
                    };
                    (at, pattern_at) = (end, pattern_at + 2);
                    continue;
                }
                _ => {}
            }
            let item_end = self.item_end(pattern_at)?;
            match self.pattern.get(item_end) {
                Some(b'?') => {
                    if self.matches(at, pattern_at, item_end)?
                        && let Some(end) = self.run(at + 1, item_end + 1)?
                    {
                        return Ok(Some(end));
                    }
                    pattern_at = item_end + 1;
                }
                Some(b'*') => return self.longest(at, pattern_at, item_end, 0),
                Some(b'+') => return self.longest(at, pattern_at, item_end, 1),
                Some(b'-') => return self.shortest(at, pattern_at, item_end),
                _ => {
                    if !self.matches(at, pattern_at, item_end)? {
                        return Ok(None);
                    }
                    (at, pattern_at) = (at + 1, item_end);
                }
            }
        }
    }

    /// The end of the single item at `at`: a character, a class or a set.
    fn item_end(&self, at: usize) -> Result<usize, Raise> {
        match self.pattern[at] {
            ESCAPE if at + 1 >= self.pattern.len() => {
                Err(Raise::message("malformed pattern (ends with '%')"))
            }
            ESCAPE => Ok(at + 2),
            b'[' => {
                let mut end = at + 1;
                if self.pattern.get(end) == Some(&b'^') {
                    end += 1;
                }
                // The first character is part of the set, even if it is a bracket.
                loop {
                    let Some(byte) = self.pattern.get(end) else {
                        return Err(Raise::message("malformed pattern (missing ']')"));
                    };
                    end += 1;
                    if *byte == ESCAPE && end < self.pattern.len() {
                        end += 1;
                    }
                    if self.pattern.get(end) == Some(&b']') {
                        return Ok(end + 1);
                    }
                }
            }
            _ => Ok(at + 1),
        }
    }

    /// Returns true if the item matches the character at `at`.
    fn matches(&mut self, at: usize, item: usize, item_end: usize) -> Result<bool, Raise> {
        self.count(1 + (item_end - item) / 8)?;
        let Some(&byte) = self.text.get(at) else {
            return Ok(false);
        };
        Ok(match self.pattern[item] {
            b'.' => true,
            ESCAPE => is_in_class(byte, self.pattern[item + 1]),
            b'[' => self.in_set(byte, item, item_end - 1),
            literal => literal == byte,
        })
    }

    /// Returns true if a character is in the set that begins with `[` at `start` and ends with `]` at `end`.
    fn in_set(&self, byte: u8, start: usize, end: usize) -> bool {
        let mut at = start + 1;
        let is_negated = self.pattern[at] == b'^';
        at += usize::from(is_negated);
        while at < end {
            let set = &self.pattern[at..end];
            let (is_in, length) = match *set {
                [ESCAPE, class, ..] => (is_in_class(byte, class), 2),
                [low, b'-', high, ..] => ((low..=high).contains(&byte), 3),
                [literal, ..] => (literal == byte, 1),
                [] => break,
            };
            if is_in {
                return !is_negated;
            }
            at += length;
        }
        is_negated
    }

    fn longest(&mut self, at: usize, item: usize, item_end: usize, least: usize) -> Found {
        let mut count = 0;
        while self.matches(at + count, item, item_end)? {
            count += 1;
        }
        while count >= least {
            if let Some(end) = self.run(at + count, item_end + 1)? {
                return Ok(Some(end));
            }
            match count {
                0 => break,
                _ => count -= 1,
            }
        }
        Ok(None)
    }

    fn shortest(&mut self, mut at: usize, item: usize, item_end: usize) -> Found {
        loop {
            if let Some(end) = self.run(at, item_end + 1)? {
                return Ok(Some(end));
            }
            if !self.matches(at, item, item_end)? {
                return Ok(None);
            }
            at += 1;
        }
    }

    fn open(&mut self, at: usize, pattern_at: usize, capture: Capture) -> Found {
        if self.captures.len() >= CAPTURES_MAX {
            return Err(Raise::message("too many captures"));
        }
        let level = self.captures.len();
        self.captures.push(capture);
        let found = self.run(at, pattern_at)?;
        if found.is_none() {
            self.captures.truncate(level);
        }
        Ok(found)
    }

    fn close(&mut self, at: usize, pattern_at: usize) -> Found {
        let is_open = |capture: &Capture| matches!(capture, Capture::Open(_));
        let Some(level) = self.captures.iter().rposition(is_open) else {
            return Err(Raise::message("invalid pattern capture"));
        };
        let open = self.captures[level];
        if let Capture::Open(start) = open {
            self.captures[level] = Capture::Text(start, at);
        }
        let found = self.run(at, pattern_at)?;
        if found.is_none() {
            self.captures[level] = open;
        }
        Ok(found)
    }

    fn balanced(&mut self, at: usize, pattern_at: usize) -> Found {
        let [begin, end, ..] = self.pattern[pattern_at.min(self.pattern.len())..] else {
            return Err(Raise::message("unbalanced pattern"));
        };
        if self.text.get(at) != Some(&begin) {
            return Ok(None);
        }
        let mut depth = 1;
        for (offset, &byte) in self.text[at + 1..].iter().enumerate() {
            self.count(1)?;
            if byte == end {
                depth -= 1;
                if depth == 0 {
                    return Ok(Some(at + offset + 2));
                }
            } else if byte == begin {
                depth += 1;
            }
        }
        Ok(None)
    }

    /// Matches a back reference to an earlier capture.
    fn repeated(&mut self, at: usize, digit: u8) -> Found {
        let index = usize::from(digit.wrapping_sub(b'1'));
        let Some(Capture::Text(start, end)) = self.captures.get(index) else {
            return Err(Raise::message("invalid capture index"));
        };
        let text = &self.text[*start..*end];
        self.count(1 + text.len() / 64)?;
        Ok(self.text[at..].starts_with(text).then(|| at + text.len()))
    }
}

fn is_in_class(byte: u8, class: u8) -> bool {
    let is_in = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => byte.is_ascii_whitespace() || byte == 0x0b,
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_in != class.is_ascii_uppercase()
}
