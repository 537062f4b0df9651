//! Lua patterns.
//!
//! The matcher backtracks, with one [`Choice`] per quantifier or capture, so the pattern bounds its
//! memory. [`STEPS_MAX`] bounds its time, because a pattern such as `.-.-.-x` can run almost
//! forever. It works in pieces, so that a run can pause within a search.

use smallvec::SmallVec;

use crate::cost;
use crate::vm::Raise;

pub(super) const CAPTURES_MAX: usize = 32;
/// The limit on open choices, which is PUC Lua's recursion limit.
const DEPTH_MAX: usize = 200;
/// The most characters that one search examines. They take a few tenths of a second.
pub(super) const STEPS_MAX: usize = 30_000_000;

/// The work after which a piece ends.
const PIECE_WORK: u64 = 20_000;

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

/// A search for the first match. Its text and its pattern are passed to each piece.
pub(super) struct Search {
    /// The start of the current attempt, and of the match in the end.
    pub(super) start: usize,
    pub(super) captures: SmallVec<Capture, 4>,
    /// The characters examined so far.
    pub(super) steps: usize,
    is_anchored: bool,
    choices: SmallVec<Choice, 4>,
    action: Action,
}

/// The result of one piece of a search.
#[derive(Clone, Copy)]
pub(super) enum Progress {
    Found { end: usize },
    NotFound,
    Unfinished,
}

/// The next move of a search. `at` is an offset in the text, the others are offsets in the pattern.
#[derive(Clone, Copy)]
enum Action {
    /// Begins an attempt at [`Search::start`].
    Attempt,
    /// Matches the rest of the pattern.
    Follow {
        at: usize,
        item: usize,
    },
    /// Skips all characters that match an item. A match needs those before `least`.
    Repeat {
        at: usize,
        item: usize,
        item_end: usize,
        least: usize,
    },
    /// Looks for the end of `%b`, within `depth` pairs.
    Balance {
        at: usize,
        item: usize,
        depth: usize,
    },
    /// Returns to the last choice.
    Backtrack,
    Succeed {
        end: usize,
    },
    Fail,
}

/// A place to return to if the rest of the pattern does not match.
#[derive(Clone, Copy)]
enum Choice {
    /// `?` matches nothing instead.
    Optional { at: usize, next: usize },
    /// `*` or `+` gives a character back.
    Longest {
        at: usize,
        least: usize,
        next: usize,
    },
    /// `-` takes one more character.
    Shortest {
        at: usize,
        item: usize,
        item_end: usize,
    },
    /// The last capture is dropped.
    Opened,
    /// A capture is opened again.
    Closed { level: usize, open: Capture },
}

impl Search {
    /// Begins a search at `from`. If `is_anchored`, the pattern's first byte is skipped, and the match
    /// must start there.
    pub(super) fn new(from: usize, is_anchored: bool) -> Search {
        Search {
            start: from,
            captures: SmallVec::new(),
            steps: 0,
            is_anchored,
            choices: SmallVec::new(),
            action: Action::Attempt,
        }
    }

    /// Does one piece of the search. Also returns its work.
    pub(super) fn advance(
        &mut self,
        text: &[u8],
        pattern: &[u8],
    ) -> (Result<Progress, Raise>, u64) {
        let mut matcher = Matcher {
            text,
            pattern,
            search: self,
            work: 0,
        };
        (matcher.advance(), matcher.work)
    }
}

struct Matcher<'a> {
    text: &'a [u8],
    pattern: &'a [u8],
    search: &'a mut Search,
    /// The work of this piece.
    work: u64,
}

type Move = Result<Action, Raise>;

impl Matcher<'_> {
    fn advance(&mut self) -> Result<Progress, Raise> {
        let mut action = self.search.action;
        while self.work < PIECE_WORK {
            action = match action {
                Action::Attempt => {
                    self.count(1)?;
                    let (at, item) = (self.search.start, usize::from(self.search.is_anchored));
                    self.follow(at, item)?
                }
                Action::Follow { at, item } => self.follow(at, item)?,
                Action::Repeat {
                    at,
                    item,
                    item_end,
                    least,
                } => self.repeat(at, item, item_end, least)?,
                Action::Balance { at, item, depth } => self.balance(at, item, depth)?,
                Action::Backtrack => self.backtrack()?,
                Action::Succeed { end } => return Ok(Progress::Found { end }),
                Action::Fail => return Ok(Progress::NotFound),
            };
        }
        self.search.action = action;
        Ok(Progress::Unfinished)
    }

    #[inline]
    fn count(&mut self, steps: usize) -> Result<(), Raise> {
        self.search.steps += steps;
        self.work += steps as u64 * cost::MATCH;
        match self.search.steps > STEPS_MAX {
            true => Err(too_complex()),
            false => Ok(()),
        }
    }

    /// Records a choice, and continues with the rest of the pattern.
    #[inline]
    fn choose(&mut self, choice: Choice, at: usize, item: usize) -> Move {
        self.count(1)?;
        self.work += cost::MATCH;
        self.search.choices.push(choice);
        match self.search.choices.len() >= DEPTH_MAX {
            true => Err(too_complex()),
            false => Ok(Action::Follow { at, item }),
        }
    }

    #[inline]
    fn backtrack(&mut self) -> Move {
        let Some(choice) = self.search.choices.pop() else {
            if self.search.is_anchored || self.search.start >= self.text.len() {
                return Ok(Action::Fail);
            }
            self.search.start += 1;
            return Ok(Action::Attempt);
        };
        match choice {
            Choice::Optional { at, next } => return Ok(Action::Follow { at, item: next }),
            Choice::Longest { at, least, next } if at > least => {
                let at = at - 1;
                return self.choose(Choice::Longest { at, least, next }, at, next);
            }
            Choice::Shortest { at, item, item_end } => {
                if self.matches(at, item, item_end)? {
                    let at = at + 1;
                    return self.choose(Choice::Shortest { at, item, item_end }, at, item_end + 1);
                }
            }
            Choice::Longest { .. } => {}
            Choice::Opened => drop(self.search.captures.pop()),
            Choice::Closed { level, open } => self.search.captures[level] = open,
        }
        Ok(Action::Backtrack)
    }

    /// Matches the item at `item` against `text[at..]`.
    #[inline]
    fn follow(&mut self, at: usize, item: usize) -> Move {
        match self.pattern[item..] {
            [] => return Ok(Action::Succeed { end: at }),
            [b'(', b')', ..] => return self.open(at, item + 2, Capture::Position(at)),
            [b'(', ..] => return self.open(at, item + 1, Capture::Open(at)),
            [b')', ..] => return self.close(at, item + 1),
            [b'$'] => return Ok(follow_if(at == self.text.len(), at, item + 1)),
            [ESCAPE, b'b', begin, _, ..] => {
                return Ok(match self.text.get(at) == Some(&begin) {
                    true => Action::Balance {
                        at: at + 1,
                        item,
                        depth: 1,
                    },
                    false => Action::Backtrack,
                });
            }
            [ESCAPE, b'b', ..] => return Err(Raise::message("unbalanced pattern")),
            [ESCAPE, b'f', ..] => return self.frontier(at, item + 2),
            [ESCAPE, digit @ b'0'..=b'9', ..] => return self.repeated(at, item + 2, digit),
            _ => {}
        }
        let item_end = self.item_end(item)?;
        let next = item_end + 1;
        match self.pattern.get(item_end) {
            Some(b'?') => match self.matches(at, item, item_end)? {
                true => self.choose(Choice::Optional { at, next }, at + 1, next),
                false => Ok(Action::Follow { at, item: next }),
            },
            Some(b'*') => self.repeat(at, item, item_end, at),
            Some(b'+') => self.repeat(at, item, item_end, at + 1),
            Some(b'-') => self.choose(Choice::Shortest { at, item, item_end }, at, next),
            _ => Ok(follow_if(
                self.matches(at, item, item_end)?,
                at + 1,
                item_end,
            )),
        }
    }

    /// Matches `%f` with the set at `set`.
    fn frontier(&mut self, at: usize, set: usize) -> Move {
        if self.pattern.get(set) != Some(&b'[') {
            return Err(Raise::message("missing '[' after '%f' in pattern"));
        }
        let end = self.item_end(set)?;
        self.count(end - set)?;
        let before = at.checked_sub(1).map_or(0, |before| self.text[before]);
        let here = self.text.get(at).copied().unwrap_or(0);
        let is_frontier = !self.in_set(before, set, end - 1) && self.in_set(here, set, end - 1);
        Ok(follow_if(is_frontier, at, end))
    }

    /// The end of the single item at `at`: a character, a class or a set.
    #[inline]
    fn item_end(&mut self, at: usize) -> Result<usize, Raise> {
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
                    self.work += cost::scanning(1);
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
    #[inline]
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
    fn in_set(&mut self, byte: u8, start: usize, end: usize) -> bool {
        let mut at = start + 1;
        let is_negated = self.pattern[at] == b'^';
        at += usize::from(is_negated);
        while at < end {
            self.work += cost::MATCH / 2;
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

    fn repeat(&mut self, mut at: usize, item: usize, item_end: usize, least: usize) -> Move {
        while self.matches(at, item, item_end)? {
            at += 1;
            if self.work >= PIECE_WORK {
                return Ok(Action::Repeat {
                    at,
                    item,
                    item_end,
                    least,
                });
            }
        }
        let next = item_end + 1;
        match at >= least {
            true => self.choose(Choice::Longest { at, least, next }, at, next),
            false => Ok(Action::Backtrack),
        }
    }

    fn open(&mut self, at: usize, next: usize, capture: Capture) -> Move {
        if self.search.captures.len() >= CAPTURES_MAX {
            return Err(Raise::message("too many captures"));
        }
        self.search.captures.push(capture);
        self.choose(Choice::Opened, at, next)
    }

    fn close(&mut self, at: usize, next: usize) -> Move {
        let captures = &mut self.search.captures;
        let is_open = |capture: &Capture| matches!(capture, Capture::Open(_));
        let Some(level) = captures.iter().rposition(is_open) else {
            return Err(Raise::message("invalid pattern capture"));
        };
        let open = captures[level];
        if let Capture::Open(start) = open {
            captures[level] = Capture::Text(start, at);
        }
        self.choose(Choice::Closed { level, open }, at, next)
    }

    fn balance(&mut self, mut at: usize, item: usize, mut depth: usize) -> Move {
        let (begin, end) = (self.pattern[item + 2], self.pattern[item + 3]);
        while self.work < PIECE_WORK {
            let Some(&byte) = self.text.get(at) else {
                return Ok(Action::Backtrack);
            };
            self.count(1)?;
            at += 1;
            if byte == end {
                depth -= 1;
                if depth == 0 {
                    return Ok(Action::Follow { at, item: item + 4 });
                }
            } else if byte == begin {
                depth += 1;
            }
        }
        Ok(Action::Balance { at, item, depth })
    }

    /// Matches a back reference to an earlier capture.
    fn repeated(&mut self, at: usize, next: usize, digit: u8) -> Move {
        let index = usize::from(digit.wrapping_sub(b'1'));
        let Some(&Capture::Text(start, end)) = self.search.captures.get(index) else {
            return Err(Raise::message("invalid capture index"));
        };
        let text = &self.text[start..end];
        self.count(1 + text.len() / 64)?;
        Ok(follow_if(
            self.text[at..].starts_with(text),
            at + text.len(),
            next,
        ))
    }
}

fn follow_if(has_matched: bool, at: usize, item: usize) -> Action {
    match has_matched {
        true => Action::Follow { at, item },
        false => Action::Backtrack,
    }
}

#[cold]
pub(super) fn too_complex() -> Raise {
    Raise::message("pattern too complex")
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
