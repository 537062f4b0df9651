//! Finds the positions of a query's words by reading a document again, for phrases, slop and some scorers.
//!
//! As in RediSearch, a stop word has no position, and the positions run on from one field to the next.

use std::cell::OnceCell;

use super::contents::{Values, language};
use super::fields::text_options;
use super::plan::{Kind, Plan, Term};
use super::terms::Name;
use super::{Index, words};
use crate::query::Proximity;
use crate::schema::Stemming;
use crate::{Budget, Error};

/// The distance between the last word of one text in a JSON array and the first of the next.
const TEXT_GAP: u64 = 100;

/// The words of one document, in their order.
pub(super) struct Tokens {
    tokens: Vec<Token>,
    language: Stemming,
    /// A copy of the budget that pays for this document's memory.
    room: Budget,
}

struct Token {
    word: Name,
    stem: OnceCell<Option<Vec<u8>>>,
    field: usize,
    position: u64,
}

impl Tokens {
    pub(super) fn read(index: &Index, number: u32, budget: &mut Budget) -> Result<Tokens, Error> {
        let (definition, slot) = (&*index.definition, index.slot(number));
        let (document, time_ms) = (&*slot.document, slot.time_ms);
        let (mut room, mut tokens, mut position) = (*budget, Vec::new(), 0);
        room.charge(definition.fields.len() / 4)?;
        for (field, it) in definition.fields.iter().enumerate() {
            if !it.is_indexed || text_options(it).is_none() {
                continue;
            }
            let values = Values::read(definition.source, it, document, time_ms, &mut room)?;
            let Some(values @ Values::Texts(texts)) = &values else {
                continue;
            };
            let (steps, bytes) = values.cost();
            room.charge(steps / 8)?;
            room.charge_bytes(bytes)?;
            for (rank, text) in texts.iter().enumerate() {
                position += if rank == 0 { 0 } else { TEXT_GAP - 1 };
                words::split(definition, text, &mut |word| {
                    position += 1;
                    let (word, stem) = (Name::from_slice(word), OnceCell::new());
                    tokens.push(Token {
                        word,
                        stem,
                        field,
                        position,
                    });
                });
            }
        }
        let language = language(definition, document, time_ms, &mut room)?;
        budget.charge((room.steps_taken() - budget.steps_taken()) as usize)?;
        Ok(Tokens {
            tokens,
            language,
            room,
        })
    }

    /// Tests the positions of the parts of an intersection. A part that matches no word is left out.
    pub(super) fn are_close(
        &self,
        parts: &[Plan<'_>],
        proximity: Proximity,
        budget: &mut Budget,
    ) -> Result<bool, Error> {
        let lists = self.position_lists(parts, budget)?;
        if lists.len() < 2 {
            return Ok(true);
        }
        let span_max = u64::from(proximity.slop) + lists.len() as u64 - 1;
        // The narrowest window begins at one of the positions, and takes the next of each list from there.
        let starts = &lists[..if proximity.is_ordered { 1 } else { lists.len() }];
        for start in starts.iter().flatten().copied() {
            budget.charge(lists.len())?;
            let next =
                |list: &Vec<u64>, from| list.get(list.partition_point(|it| *it < from)).copied();
            let end = match proximity.is_ordered {
                true => (lists[1..].iter()).try_fold(start, |last, it| next(it, last + 1)),
                false => (lists.iter()).try_fold(start, |end, it| Some(end.max(next(it, start)?))),
            };
            if end.is_some_and(|end| end - start <= span_max) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the root of the sum of the squared distances between neighbouring parts, rounded down.
    pub(super) fn spread(&self, parts: &[Plan<'_>], budget: &mut Budget) -> Result<u64, Error> {
        let mut sum = 0_u64;
        for pair in self.position_lists(parts, budget)?.windows(2) {
            budget.charge(pair[0].len())?;
            let distances = pair[0].iter().flat_map(|position| {
                let at = pair[1].partition_point(|it| it < position);
                let around = pair[1][at.saturating_sub(1)..].iter().take(2);
                around.map(|it| it.abs_diff(*position))
            });
            sum = sum.saturating_add(distances.min().unwrap_or(0).saturating_pow(2));
        }
        Ok(sum.isqrt())
    }

    /// Returns the sorted positions of each part that has some.
    fn position_lists(
        &self,
        parts: &[Plan<'_>],
        budget: &mut Budget,
    ) -> Result<Vec<Vec<u64>>, Error> {
        let (mut lists, mut room) = (Vec::new(), self.room);
        for part in parts {
            budget.charge(2 + self.tokens.len() / 16)?;
            let mut is_hit = vec![false; self.tokens.len()];
            self.mark(part, &mut is_hit, budget)?;
            room.charge_bytes(48 + is_hit.iter().filter(|it| **it).count() * 16)?;
            let hits = self.tokens.iter().zip(is_hit).filter(|it| it.1);
            lists.push(Vec::from_iter(hits.map(|it| it.0.position)));
        }
        lists.retain(|it| !it.is_empty());
        Ok(lists)
    }

    fn mark(&self, plan: &Plan<'_>, is_hit: &mut [bool], budget: &mut Budget) -> Result<(), Error> {
        budget.charge(1)?;
        let Kind::Words(terms) = &plan.kind else {
            return (plan.parts().iter()).try_for_each(|it| self.mark(it, is_hit, budget));
        };
        budget.charge(self.tokens.len() * (1 + terms.len().max(1).ilog2() as usize / 2))?;
        let (words, stems) = terms.split_at(terms.partition_point(|it| !it.is_stem));
        for (token, is_hit) in self.tokens.iter().zip(is_hit) {
            *is_hit |= finds(words, &token.word, token.field);
            if !*is_hit && !stems.is_empty() {
                budget.charge(if token.stem.get().is_none() { 20 } else { 0 })?;
                let stem =
                    (token.stem).get_or_init(|| words::indexed_stem(&token.word, self.language));
                *is_hit = (stem.as_ref()).is_some_and(|it| finds(stems, it, token.field));
            }
        }
        Ok(())
    }
}

fn finds(terms: &[Term<'_>], text: &[u8], field: usize) -> bool {
    let found = terms.binary_search_by(|it| it.text[..].cmp(text));
    found.is_ok_and(|at| terms[at].searched().any(|it| it.field == field))
}
