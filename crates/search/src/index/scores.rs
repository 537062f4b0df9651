//! Scores the matches of a query with the formulas of RediSearch 2.10.
//!
//! Each term adds its share to all its documents, in the order of the query. So a sum never depends on documents' numbers.

use roaring::RoaringBitmap;

use super::plan::{Kind, Plan, Term};
use super::positions::Tokens;
use super::select::{Selection, intersection_steps, subset_bytes, unite};
use super::{Index, Match};
use crate::query::Scorer;
use crate::{Budget, Error};

/// The parameters of BM25. RediSearch keeps them in single precision, and clients' tests compare all digits.
const K1: f64 = 1.2_f32 as f64;
const K1_PLUS_ONE: f64 = (1.2_f32 + 1.0) as f64;
const B: f64 = 0.5;

struct Scoring<'a, 'b> {
    selection: &'a mut Selection<'b>,
    index: &'b Index,
    scorer: Scorer,
    length_mean: f64,
}

/// Sets the scores of `matches`, which are the documents of `found` in their order.
pub(super) fn score(
    selection: &mut Selection<'_>,
    (plan, scorer): (&Plan<'_>, Scorer),
    found: &RoaringBitmap,
    matches: &mut [Match],
    budget: &mut Budget,
) -> Result<(), Error> {
    let index = selection.index;
    let length_mean = index.length_total as f64 / index.indexed.len().max(1) as f64;
    let mut scoring = Scoring {
        selection,
        index,
        scorer,
        length_mean,
    };
    if scorer != Scorer::DocScore {
        scoring.add(plan, 1.0, found, matches, budget)?;
    }
    budget.charge(matches.len())?;
    let (penalizes, parts) = (
        matches!(scorer, Scorer::TfIdf | Scorer::TfIdfDocNorm | Scorer::Bm25),
        plan.parts(),
    );
    let has_spread = penalizes && parts.iter().filter(|it| it.has_words()).count() >= 2;
    for it in matches {
        let slot = index.slot(it.number);
        let (own, lengths) = (f64::from(slot.score), slot.lengths);
        it.score = match scorer {
            Scorer::TfIdf => own * it.score / f64::from(lengths.frequency_max.max(1)),
            Scorer::TfIdfDocNorm => own * it.score / f64::from(lengths.total.max(1)),
            Scorer::Bm25 | Scorer::Bm25Std => own * it.score,
            Scorer::DisMax => it.score,
            Scorer::DocScore => own,
        };
        if penalizes {
            // The older scorers prefer documents in which the query's words are close.
            let spread = match has_spread {
                true => Tokens::read(index, it.number, budget)?.spread(parts, budget)?,
                false => 0,
            };
            it.score /= match (spread, &plan.kind) {
                (0, Kind::And(..)) => parts.len().max(2) as f64 - 1.0,
                _ => spread.max(1) as f64,
            };
        }
        // Huge weights can give NaN, and the sum turns -0 into 0.
        it.score = if it.score.is_nan() {
            0.0
        } else {
            it.score + 0.0
        };
    }
    Ok(())
}

impl Scoring<'_, '_> {
    /// Adds a plan's share to the scores of `found`, which all match it.
    fn add(
        &mut self,
        plan: &Plan<'_>,
        weight: f64,
        found: &RoaringBitmap,
        matches: &mut [Match],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let weight = weight * plan.weight;
        budget.charge(1)?;
        match &plan.kind {
            _ if found.is_empty() => Ok(()),
            Kind::Not(_) | Kind::VectorRange(_) => Ok(()),
            Kind::Keys(_) | Kind::Missing(_) if self.scorer == Scorer::Bm25Std => Ok(()),
            Kind::All | Kind::Keys(_) | Kind::Missing(_) => {
                budget.charge(found.len() as usize)?;
                let mut rest = matches;
                for number in found {
                    seek(&mut rest, number).score += weight * self.share(1.0, 1, number);
                }
                Ok(())
            }
            Kind::And(parts, _) => {
                (parts.iter()).try_for_each(|it| self.add(it, weight, found, matches, budget))
            }
            Kind::Words(terms) | Kind::Tags(terms) => self.add_union(
                terms.len(),
                matches,
                budget,
                &mut |this, at, matches, budget| {
                    this.add_term(&terms[at], weight, found, matches, budget)
                },
            ),
            Kind::Or(_) | Kind::Optional(_) => {
                let (parts, bytes) = (plan.parts(), subset_bytes(found));
                budget.charge_bytes(bytes)?;
                self.add_union(
                    parts.len(),
                    matches,
                    budget,
                    &mut |this, at, matches, budget| {
                        if matches!(parts[at].kind, Kind::Words(_) | Kind::Tags(_)) {
                            // A term finds its own documents.
                            return this.add(&parts[at], weight, found, matches, budget);
                        }
                        let found = this.selection.select(&parts[at], found, budget)?;
                        this.add(&parts[at], weight, &found, matches, budget)
                    },
                )?;
                budget.release_bytes(bytes);
                Ok(())
            }
        }
    }

    /// Adds the shares of a union's parts. DISMAX adds only the greatest.
    fn add_union(
        &mut self,
        part_count: usize,
        matches: &mut [Match],
        budget: &mut Budget,
        add: &mut AddPart<'_, Self>,
    ) -> Result<(), Error> {
        if self.scorer != Scorer::DisMax || part_count < 2 {
            return (0..part_count).try_for_each(|at| add(self, at, matches, budget));
        }
        budget.charge_bytes(2 * size_of_val(matches))?;
        let (mut shares, mut greatest) = (matches.to_vec(), vec![0.0_f64; matches.len()]);
        for at in 0..part_count {
            budget.charge(1 + matches.len() / 8)?;
            shares.iter_mut().for_each(|it| it.score = 0.0);
            add(self, at, &mut shares, budget)?;
            (greatest.iter_mut().zip(&shares)).for_each(|(most, it)| *most = most.max(it.score));
        }
        (matches.iter_mut().zip(greatest)).for_each(|(it, most)| it.score += most);
        budget.release_bytes(2 * size_of_val(matches));
        Ok(())
    }

    /// Adds a term's share to those of `found` that have it in a searched field.
    fn add_term(
        &self,
        term: &Term<'_>,
        weight: f64,
        found: &RoaringBitmap,
        matches: &mut [Match],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let bytes = 2 * subset_bytes(&self.index.indexed);
        budget.charge_bytes(bytes)?;
        let (mut narrowed, mut document_count) = (None, term.lists[0].postings.len());
        if term.lists.len() > 1 {
            let lists = &mut term.lists.iter().map(|it| it.postings);
            document_count = unite(lists, &self.index.indexed, budget)?.len() as usize;
            narrowed = Some(unite(
                &mut term.searched().map(|it| it.postings),
                found,
                budget,
            )?);
        }
        let (found, idf) = (narrowed.as_ref().unwrap_or(found), self.idf(document_count));
        let (mut counts, mut count_bytes) = (Vec::new(), 0);
        for list in &term.lists {
            let most = list.postings.len().min(found.len() as usize);
            let finding = (list.postings.bitmap()).map(|it| intersection_steps(it, found));
            budget.charge(4 + finding.unwrap_or(list.postings.len() / 2) + most * 2)?;
            budget.charge_bytes(most * 32)?;
            count_bytes += most * 32;
            list.postings.visit(found, |number, count| {
                counts.push((number, u64::from(count) * u64::from(list.weight)));
            });
        }
        if term.lists.len() > 1 {
            counts.sort_by_key(|it| it.0);
        }
        let mut rest = matches;
        for of_document in counts.chunk_by(|left, right| left.0 == right.0) {
            let number = of_document[0].0;
            let count = match self.index.definition.flags.no_frequencies {
                true => 1,
                false => (of_document.iter()).fold(0, |sum, it| it.1.saturating_add(sum)),
            };
            seek(&mut rest, number).score += weight * self.share(idf, count, number);
        }
        budget.release_bytes(bytes + count_bytes);
        Ok(())
    }

    /// Returns the inverse frequency of a term that so many documents have.
    fn idf(&self, document_count: usize) -> f64 {
        let (all, some) = (self.index.indexed.len(), document_count as u64);
        match self.scorer {
            Scorer::Bm25Std => libm::log(1.0 + ((all - some) as f64 + 0.5) / (some as f64 + 0.5)),
            _ => f64::from((1 + (all + 1) / some).ilog2()),
        }
    }

    /// Returns the share of a term that a document has `count` times.
    fn share(&self, idf: f64, count: u64, number: u32) -> f64 {
        let count = count as f64;
        match self.scorer {
            Scorer::TfIdf | Scorer::TfIdfDocNorm => count * idf,
            Scorer::Bm25 => idf * count / (count + K1 * (1.0 - B + B * self.length_mean)),
            Scorer::Bm25Std => {
                // Without any words, all documents have the mean length.
                let relative = match self.index.length_total {
                    0 => B,
                    _ => B * f64::from(self.index.slot(number).lengths.total) / self.length_mean,
                };
                idf * count * K1_PLUS_ONE / (count + K1 * (1.0 - B + relative))
            }
            Scorer::DisMax | Scorer::DocScore => count,
        }
    }
}

/// Adds the share of a union's part, which it gets by position.
type AddPart<'a, S> = dyn FnMut(&mut S, usize, &mut [Match], &mut Budget) -> Result<(), Error> + 'a;

/// Returns the match of a document, and drops it and all before it from `rest`. The leaps double, so a near one is found fast.
fn seek<'a>(rest: &mut &'a mut [Match], number: u32) -> &'a mut Match {
    let mut end = 1;
    while end < rest.len() && rest[end - 1].number < number {
        end *= 2;
    }
    let at = rest[..end.min(rest.len())].partition_point(|it| it.number < number);
    let passed = rest.split_off_mut(..=at).expect("a match");
    debug_assert_eq!(passed[at].number, number);
    &mut passed[at]
}
