//! Finds all terms that match a pattern. Only the budget limits their number.

use memchr::memmem::Finder;

use super::terms::Part;
use super::words;
use crate::query::Pattern;
use crate::{Budget, Error};

/// Stands for `*` and `?` among the letters of a wildcard.
const ANY_TEXT: u32 = u32::MAX;
const ANY_LETTER: u32 = u32::MAX - 1;

/// The letter of a byte that is not UTF-8 is that byte above this.
const BYTES_START: u32 = char::MAX as u32 + 1;

pub(super) struct Matcher {
    /// The start of all matching terms.
    prefix: Vec<u8>,
    test: Test,
    /// Room for the letters of a term, and for a row of distances.
    letters: Vec<u32>,
    row: Vec<usize>,
    /// The least term that can match after the last mismatch, or nothing.
    next: Vec<u8>,
}

enum Test {
    Exact,
    Prefix,
    Suffix(Vec<u8>),
    Infix(Box<Finder<'static>>),
    Wildcard(Vec<u32>),
    Fuzzy(Vec<u32>, usize),
}

impl Matcher {
    pub(super) fn new(
        pattern: &Pattern,
        is_case_sensitive: bool,
        budget: &mut Budget,
    ) -> Result<Matcher, Error> {
        use Pattern::{Exact, Fuzzy, Infix, Prefix, Suffix, Wildcard};
        let (Exact(text)
        | Prefix(text)
        | Suffix(text)
        | Infix(text)
        | Wildcard(text)
        | Fuzzy { word: text, .. }) = pattern;
        let is_spelled = matches!(pattern, Wildcard(_) | Fuzzy { .. });
        budget.charge(4 + text.len() / 4)?;
        budget.charge_bytes(text.len() * if is_spelled { 24 } else { 3 })?;
        let mut text = text.clone();
        if !is_case_sensitive {
            words::lower(&mut text);
        }
        let (prefix, test) = match pattern {
            Exact(_) => (text, Test::Exact),
            Prefix(_) => (text, Test::Prefix),
            Suffix(_) => (Vec::new(), Test::Suffix(text)),
            Infix(_) => {
                let finder = Finder::new(&text).into_owned();
                (Vec::new(), Test::Infix(Box::new(finder)))
            }
            Wildcard(_) => {
                let letters = parse_wildcard(&text);
                let literal = text.iter().take_while(|it| !b"*?\\".contains(it));
                (literal.copied().collect(), Test::Wildcard(letters))
            }
            Fuzzy { distance, .. } => {
                let letters = letters(&text).collect();
                (Vec::new(), Test::Fuzzy(letters, usize::from(*distance)))
            }
        };
        let (letters, row) = (Vec::new(), Vec::new());
        Ok(Matcher {
            prefix,
            test,
            letters,
            row,
            next: Vec::new(),
        })
    }

    /// Returns the only term of an exact pattern.
    pub(super) fn exact(&self) -> Option<&[u8]> {
        matches!(self.test, Test::Exact).then_some(&self.prefix)
    }

    /// Visits the ranks of a segment's matching terms, from the term `least` on.
    pub(super) fn expand(
        &mut self,
        part: &Part,
        least: &[u8],
        budget: &mut Budget,
        visit: &mut dyn FnMut(usize, &mut Budget) -> Result<(), Error>,
    ) -> Result<(), Error> {
        budget.charge(10 + self.prefix.len() / 16)?;
        let (mut rank, end) = (
            part.seek(least.max(&self.prefix), part.ranks()),
            part.ranks().end,
        );
        while rank < end && part.term(rank).starts_with(&self.prefix) {
            let term = part.term(rank);
            budget.charge(1 + term.len() / 32)?;
            self.next.clear();
            if self.accepts(term, budget)? {
                visit(rank, budget)?;
            }
            rank += 1;
            if !self.next.is_empty() {
                // The next term is mostly near, so the leaps double.
                let mut leap = 1;
                while rank + leap < end && part.term(rank + leap) < &self.next[..] {
                    leap *= 2;
                }
                budget.charge(leap.ilog2() as usize)?;
                rank = part.seek(&self.next, rank + leap / 2..end.min(rank + leap));
            }
        }
        Ok(())
    }

    /// Tests a term that has the prefix.
    fn accepts(&mut self, term: &[u8], budget: &mut Budget) -> Result<bool, Error> {
        match &self.test {
            Test::Exact => Ok(term == self.prefix),
            Test::Prefix => Ok(true),
            Test::Suffix(suffix) => Ok(term.ends_with(suffix)),
            Test::Infix(finder) => Ok(finder.find(term).is_some()),
            Test::Wildcard(pattern) => {
                spell(term, &mut self.letters, budget)?;
                fits(pattern, &self.letters, budget)
            }
            Test::Fuzzy(word, distance) => {
                // No more letters than these can match, and a letter has one to four bytes.
                let start = &term[..term.len().min((word.len() + distance + 2) * 4)];
                spell(start, &mut self.letters, budget)?;
                let verdict = compare(word, &self.letters, *distance, &mut self.row, budget)?;
                if let Verdict::FailsAt(at) = verdict {
                    write_next(word, &self.letters[..=at], *distance, &mut self.next);
                }
                Ok(verdict == Verdict::Near)
            }
        }
    }
}

fn letters(text: &[u8]) -> impl Iterator<Item = u32> {
    text.utf8_chunks().flat_map(|chunk| {
        let bytes = (chunk.invalid().iter()).map(|it| BYTES_START + u32::from(*it));
        chunk.valid().chars().map(u32::from).chain(bytes)
    })
}

fn spell(term: &[u8], into: &mut Vec<u32>, budget: &mut Budget) -> Result<(), Error> {
    budget.charge(term.len() / 8)?;
    into.clear();
    if term.len() > into.capacity() {
        budget.charge_bytes((term.len() - into.capacity()) * size_of::<u32>())?;
        into.reserve_exact(term.len());
    }
    into.extend(letters(term));
    Ok(())
}

fn parse_wildcard(text: &[u8]) -> Vec<u32> {
    let (mut pattern, mut letters) = (Vec::new(), letters(text));
    while let Some(letter) = letters.next() {
        pattern.push(match u8::try_from(letter) {
            Ok(b'\\') => letters.next().unwrap_or(letter),
            Ok(b'*') => ANY_TEXT,
            Ok(b'?') => ANY_LETTER,
            _ => letter,
        });
    }
    pattern
}

/// Matches a wildcard. After a mismatch, only the last `*` takes one more letter.
fn fits(pattern: &[u32], term: &[u32], budget: &mut Budget) -> Result<bool, Error> {
    let (mut in_pattern, mut in_term, mut last_star) = (0, 0, None);
    for turn in 1_usize.. {
        budget.charge(usize::from(turn.is_multiple_of(8)))?;
        match (pattern.get(in_pattern), term.get(in_term), last_star) {
            (None, None, _) => return Ok(true),
            (Some(&ANY_TEXT), ..) => {
                in_pattern += 1;
                last_star = Some((in_pattern, in_term));
            }
            (Some(wanted), Some(letter), _) if wanted == letter || *wanted == ANY_LETTER => {
                (in_pattern, in_term) = (in_pattern + 1, in_term + 1);
            }
            (_, Some(_), Some((behind_star, start))) => {
                (in_pattern, in_term) = (behind_star, start + 1);
                last_star = Some((in_pattern, in_term));
            }
            _ => break,
        }
    }
    Ok(false)
}

#[derive(Clone, Copy, PartialEq)]
enum Verdict {
    Near,
    /// A longer term with the same start may be near.
    Far,
    /// No term that begins with the letters up to this one is near.
    FailsAt(usize),
}

/// Tests the Levenshtein distance, row by row, until no entry of a row is small enough.
fn compare(
    word: &[u32],
    term: &[u32],
    distance: usize,
    row: &mut Vec<usize>,
    budget: &mut Budget,
) -> Result<Verdict, Error> {
    row.clear();
    row.extend(0..=word.len());
    for (letter_at, letter) in term.iter().enumerate() {
        budget.charge(1 + word.len() / 16)?;
        let mut diagonal = row[0];
        row[0] += 1;
        for (at, wanted) in word.iter().enumerate() {
            let replaced = diagonal + usize::from(wanted != letter);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + 1).min(row[at] + 1);
        }
        if row.iter().all(|it| *it > distance) {
            return Ok(Verdict::FailsAt(letter_at));
        }
    }
    Ok(match row[word.len()] <= distance {
        true => Verdict::Near,
        false => Verdict::Far,
    })
}

/// Writes the least term behind a start that has failed at its last letter. Only a nearby letter of the word can do better there.
///
/// It writes nothing if a letter is not UTF-8, because the bytes are then in another order.
fn write_next(word: &[u32], start: &[u32], distance: usize, next: &mut Vec<u8>) {
    let (at, failed) = (start.len() - 1, start[start.len() - 1]);
    let nearby =
        &word[at.saturating_sub(distance).min(word.len())..word.len().min(at + distance + 1)];
    if start.iter().chain(nearby).any(|it| *it >= BYTES_START) {
        return;
    }
    let better = nearby.iter().filter(|it| **it > failed).min();
    for letter in start[..at]
        .iter()
        .chain(better)
        .filter_map(|it| char::from_u32(*it))
    {
        next.extend(letter.encode_utf8(&mut [0; 4]).as_bytes());
    }
    next.extend(better.is_none().then_some(u8::MAX));
}
