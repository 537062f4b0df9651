//! Finds all terms that match a pattern. Only the budget limits their number.

use memchr::memmem::Finder;

use super::terms::Terms;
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
        })
    }

    /// Returns the only term of an exact pattern.
    pub(super) fn exact(&self) -> Option<&[u8]> {
        matches!(self.test, Test::Exact).then_some(&self.prefix)
    }

    /// Appends the matching terms. The empty term only matches exactly.
    pub(super) fn expand<'a>(
        &mut self,
        terms: &'a Terms,
        found: &mut Vec<&'a [u8]>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        budget.charge(10 + self.prefix.len() / 16)?;
        let prefix = self.prefix.clone();
        for term in terms.starting_with(&prefix).filter(|it| !it.is_empty()) {
            budget.charge(1 + term.len() / 32)?;
            if self.accepts(term, budget)? {
                budget.charge_bytes(2 * size_of::<&[u8]>())?;
                found.push(term);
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
                // A letter has one to four bytes.
                if term.len() + distance < word.len() || term.len() > (word.len() + distance) * 4 {
                    return Ok(false);
                }
                spell(term, &mut self.letters, budget)?;
                is_near(word, &self.letters, *distance, &mut self.row, budget)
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

/// Tests the Levenshtein distance, row by row, until no entry of a row is small enough.
fn is_near(
    word: &[u32],
    term: &[u32],
    distance: usize,
    row: &mut Vec<usize>,
    budget: &mut Budget,
) -> Result<bool, Error> {
    if word.len().abs_diff(term.len()) > distance {
        return Ok(false);
    }
    row.clear();
    row.extend(0..=word.len());
    for letter in term {
        budget.charge(1 + word.len() / 16)?;
        let mut diagonal = row[0];
        row[0] += 1;
        for (at, wanted) in word.iter().enumerate() {
            let replaced = diagonal + usize::from(wanted != letter);
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + 1).min(row[at] + 1);
        }
        if row.iter().all(|it| *it > distance) {
            return Ok(false);
        }
    }
    Ok(row[word.len()] <= distance)
}
