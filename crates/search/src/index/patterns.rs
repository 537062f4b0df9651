//! Finds all terms that match a pattern. Only the budget limits their number.

use memchr::memmem::Finder;

use super::fuzzy::Automaton;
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
    /// Room for the letters of a term.
    letters: Vec<u32>,
    /// The least term that can match after the last mismatch, or nothing.
    next: Vec<u8>,
}

enum Test {
    Exact,
    Prefix,
    Suffix(Vec<u8>),
    Infix(Box<Finder<'static>>),
    Wildcard(Vec<u32>),
    Fuzzy(Automaton),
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
            Fuzzy { distance, .. } => (
                Vec::new(),
                Test::Fuzzy(Automaton::new(letters(&text), *distance)),
            ),
        };
        Ok(Matcher {
            prefix,
            test,
            letters: Vec::new(),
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
        // Comparing with an empty vector reads at its dangling address under a mask, which is slow with AVX-512.
        while rank < end && (self.prefix.is_empty() || part.term(rank).starts_with(&self.prefix)) {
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
        match &mut self.test {
            Test::Exact => Ok(term == self.prefix),
            Test::Prefix => Ok(true),
            Test::Suffix(suffix) => Ok(term.ends_with(suffix)),
            Test::Infix(finder) => Ok(finder.find(term).is_some()),
            Test::Wildcard(pattern) => {
                spell(term, &mut self.letters, budget)?;
                fits(pattern, &self.letters, budget)
            }
            Test::Fuzzy(automaton) => {
                // No more letters than these can match, and a letter has one to four bytes.
                let start = &term[..term.len().min((automaton.letter_count_max() + 2) * 4)];
                spell(start, &mut self.letters, budget)?;
                budget.charge(2 + self.letters.len() / 2)?;
                Ok(automaton.accepts(&self.letters, &mut self.next))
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
    match term.is_ascii() {
        true => into.extend(term.iter().map(|it| u32::from(*it))),
        false => into.extend(letters(term)),
    }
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::index::terms::Terms;

    /// Few letters make many terms near. Some bytes are UTF-8 only together.
    fn text() -> impl Strategy<Value = Vec<u8>> {
        let odd: &[&[u8]] = &[
            b"\0",
            b"\xc3\xa4",
            b"\xe2\x82\xac",
            b"\xc3",
            b"\xa4",
            b"\xff",
        ];
        let letter = prop_oneof![
            6 => (b'a'..b'd').prop_map(|it| vec![it]),
            1 => prop::sample::select(odd).prop_map(Vec::from),
        ];
        prop::collection::vec(letter, 0..10).prop_map(|it| it.concat())
    }

    fn levenshtein(word: &[u8], term: &[u8]) -> usize {
        let mut row = Vec::from_iter(0..=letters(word).count());
        for letter in letters(term) {
            let above = row.clone();
            row[0] += 1;
            for (at, wanted) in letters(word).enumerate() {
                let replaced = above[at] + usize::from(wanted != letter);
                row[at + 1] = replaced.min(above[at + 1] + 1).min(row[at] + 1);
            }
        }
        row[row.len() - 1]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(8))]

        #[test]
        fn a_fuzzy_word_leaps_over_no_near_term(texts in prop::collection::vec(text(), 500)) {
            let (mut terms, budget) = (Terms::new(false), &mut { Budget::UNLIMITED });
            terms.begin(0, None, &mut 0);
            texts.iter().for_each(|it| terms.push(it, 0));
            terms.seal();
            let part = &terms.parts()[0];
            for (word, distance) in texts[..30].iter().zip((1..=3).cycle()) {
                let (pattern, mut found) = (Pattern::Fuzzy { word: word.clone(), distance }, Vec::new());
                Matcher::new(&pattern, true, budget)?.expand(part, b"", budget, &mut |rank, _| {
                    found.push(rank);
                    Ok(())
                })?;
                let near = part.ranks().filter(|it| levenshtein(word, part.term(*it)) <= distance.into());
                prop_assert_eq!(found, Vec::from_iter(near), "{:?}", pattern);
            }
        }
    }
}
