//! Scores the matches of a query with the formulas of RediSearch 8.
//!
//! Each term adds its share to all its documents, in the order of the query. So a sum never depends on documents' numbers,
//! or on the segments that have them.

use roaring::RoaringBitmap;

use super::plan::{Kind, List, Plan, Term};
use super::select::Selection;
use super::sets::{in_batches, sorted, subset_bytes, unite};
use super::terms::{Hit, Targets};
use super::{View, positions};
use crate::paged::prefetch;
use crate::query::Scorer;
use crate::{Budget, Error};

/// The parameters of BM25. RediSearch keeps them in single precision, and clients' tests compare all digits.
const K1: f64 = 1.2_f32 as f64;
const K1_PLUS_ONE: f64 = (1.2_f32 + 1.0) as f64;
const B: f32 = 0.75;

/// The older scorer `BM25` has another `b`.
const OLD_B: f64 = 0.5;

/// The matches that are scored together.
const BATCH_MIN: u64 = 1 << 10;
const BATCH_MAX: u64 = 1 << 16;
const BATCH_ROOM_BYTES: u64 = 256;

/// A batch of this many matches stays in the processor's cache. Each batch passes all lists, so more lists enlarge it.
const BATCH_CACHED: u64 = 1 << 14;
const BATCH_PER_LIST: u64 = 4;

struct Scoring<'a, 'b> {
    selection: &'a mut Selection<'b>,
    view: &'b View,
    scorer: Scorer,
    length_mean: f64,
}

/// Some documents that all match the part of the plan that is being scored.
struct Batch<'a> {
    targets: Targets<'a>,
    /// The count at which a term gives each document half of its greatest share.
    saturations: Vec<f64>,
    /// The weighted counts of one term in several fields. They are 0 between terms.
    counts: Vec<f64>,
}

/// Visits the documents of `found` in rising batches, with their scores. No score is NaN or -0.
pub(super) fn score(
    selection: &mut Selection<'_>,
    (plan, scorer): (&Plan<'_>, Scorer),
    found: &RoaringBitmap,
    budget: &mut Budget,
    visit: &mut dyn FnMut(&[u32], &[f64]),
) -> Result<(), Error> {
    let view = selection.view;
    let mut scoring = Scoring {
        selection,
        view,
        scorer,
        length_mean: view.length_total as f64 / view.indexed.len().max(1) as f64,
    };
    let wanted = list_count(plan).map_or(BATCH_MAX, |it| BATCH_CACHED + it * BATCH_PER_LIST);
    let count_max = wanted
        .min(budget.bytes_left() / BATCH_ROOM_BYTES)
        .clamp(BATCH_MIN, BATCH_MAX) as usize;
    in_batches(found, count_max, budget, |numbers, budget| {
        let mut scores = scoring.sums(plan, 1.0, numbers, budget)?;
        scoring.normalize(plan, numbers, &mut scores, budget)?;
        visit(numbers, &scores);
        budget.release_bytes(size_of_val(&scores[..]));
        Ok(())
    })
}

/// Counts the lists of a plan. Returns `None` if it has other clauses, which each batch may have to select again.
fn list_count(plan: &Plan<'_>) -> Option<u64> {
    match &plan.kind {
        Kind::Words(terms) | Kind::Tags(terms) => {
            Some(terms.iter().map(|it| it.lists.len() as u64).sum())
        }
        Kind::All | Kind::And(..) | Kind::Or(_) | Kind::Optional(_) => {
            plan.parts().iter().map(list_count).sum()
        }
        _ => None,
    }
}

impl Scoring<'_, '_> {
    /// Returns a plan's share in the scores of documents that match it. The caller releases the result's bytes.
    fn sums(
        &mut self,
        plan: &Plan<'_>,
        weight: f64,
        numbers: &[u32],
        budget: &mut Budget,
    ) -> Result<Vec<f64>, Error> {
        let bytes =
            Targets::bytes(numbers) + numbers.len() * (2 * size_of::<f64>() + size_of::<u32>());
        budget.charge(numbers.len() / 4)?;
        budget.charge_bytes(bytes + numbers.len() * size_of::<f64>())?;
        let mut scores = vec![0.0; numbers.len()];
        if self.scorer != Scorer::DocScore {
            let mut batch = Batch {
                targets: Targets::new(numbers),
                saturations: self.saturations(numbers),
                counts: Vec::new(),
            };
            self.add(plan, weight, &mut batch, &mut scores, budget)?;
        }
        budget.release_bytes(bytes);
        Ok(scores)
    }

    /// Turns the sums into scores.
    fn normalize(
        &self,
        plan: &Plan<'_>,
        numbers: &[u32],
        scores: &mut [f64],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let (view, definition) = (self.view, &*self.view.definition);
        budget.charge(numbers.len() / 8)?;
        let own = |number| match definition.score_field {
            Some(_) => f64::from(view.slot(number).score),
            None => f64::from(definition.score as f32),
        };
        // A norm of 0 gives the score 0.
        let divide = |score: f64, norm: u32| {
            if norm == 0 {
                0.0
            } else {
                score / f64::from(norm)
            }
        };
        let keeps_sums = self.scorer == Scorer::Bm25Std
            && definition.score_field.is_none()
            && definition.score == 1.0;
        for (&number, score) in numbers.iter().zip(&mut *scores).take_while(|_| !keeps_sums) {
            *score = match self.scorer {
                Scorer::Bm25 | Scorer::Bm25Std => own(number) * *score,
                Scorer::TfIdf => divide(own(number) * *score, view.slot(number).frequency_max),
                Scorer::TfIdfDocNorm => divide(own(number) * *score, *view.lengths.at(number)),
                Scorer::DisMax => *score,
                Scorer::DocScore => own(number),
            };
        }
        if matches!(
            self.scorer,
            Scorer::TfIdf | Scorer::TfIdfDocNorm | Scorer::Bm25
        ) {
            penalize_spread(plan, numbers, scores, budget)?;
        }
        // Huge weights can give NaN, and the sum turns -0 into 0.
        (scores.iter_mut()).for_each(|it| *it = if it.is_nan() { 0.0 } else { *it + 0.0 });
        Ok(())
    }

    /// Adds a plan's share to the scores of a batch.
    fn add(
        &mut self,
        plan: &Plan<'_>,
        outer_weight: f64,
        batch: &mut Batch<'_>,
        scores: &mut [f64],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let weight = outer_weight * plan.weight;
        budget.charge(1)?;
        match &plan.kind {
            _ if !self.has_share(plan) => Ok(()),
            Kind::And(parts, _) => {
                (parts.iter()).try_for_each(|it| self.add(it, weight, batch, scores, budget))
            }
            Kind::Words(terms) | Kind::Tags(terms) => self.add_union(
                terms.len(),
                scores,
                budget,
                &mut |this, at, scores, budget| {
                    // The lists of a pattern's many terms do not stay in the cache between batches.
                    prefetch(terms.get(at + 2).map_or(&[], |it| &it.lists[..]));
                    this.add_term(&terms[at], weight, batch, scores, budget)
                },
            ),
            Kind::Or(_) | Kind::Optional(_) => {
                let parts = plan.parts();
                self.add_union(
                    parts.len(),
                    scores,
                    budget,
                    &mut |this, at, scores, budget| {
                        this.add_where_matched(&parts[at], weight, batch, scores, budget)
                    },
                )
            }
            _ => {
                budget.charge(scores.len() / 4)?;
                for (place, score) in scores.iter_mut().enumerate() {
                    *score += weight * self.share(1.0, 1.0, batch.saturations[place]);
                }
                Ok(())
            }
        }
    }

    fn has_share(&self, plan: &Plan<'_>) -> bool {
        match plan.kind {
            Kind::Not(_) | Kind::VectorRange(_) => false,
            Kind::Keys(_) | Kind::Missing(_) => self.scorer != Scorer::Bm25Std,
            _ => true,
        }
    }

    /// Adds a plan's share to those documents of a batch that match it.
    fn add_where_matched(
        &mut self,
        plan: &Plan<'_>,
        weight: f64,
        batch: &mut Batch<'_>,
        scores: &mut [f64],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        // Terms and unions find their own documents.
        let finds = matches!(
            plan.kind,
            Kind::Words(_) | Kind::Tags(_) | Kind::Or(_) | Kind::Optional(_)
        );
        if finds || !self.has_share(plan) {
            return self.add(plan, weight, batch, scores, budget);
        }
        budget.charge(scores.len() / 4)?;
        let within = sorted(batch.targets.numbers().iter().copied());
        let bytes = subset_bytes(&within) + scores.len() * (size_of::<u32>() + size_of::<Hit>());
        budget.charge_bytes(bytes)?;
        let numbers = Vec::from_iter(self.selection.select(plan, &within, budget)?);
        if !numbers.is_empty() {
            let sums = self.sums(plan, weight, &numbers, budget)?;
            for hit in (batch.targets).meet(&numbers, 0, &mut vec![Hit::default(); numbers.len()]) {
                scores[hit.place as usize] += sums[hit.rank as usize];
            }
            budget.release_bytes(size_of_val(&sums[..]));
        }
        budget.release_bytes(bytes);
        Ok(())
    }

    /// Adds the shares of a union's parts. DISMAX adds only the greatest.
    fn add_union(
        &mut self,
        part_count: usize,
        scores: &mut [f64],
        budget: &mut Budget,
        add: &mut AddPart<'_, Self>,
    ) -> Result<(), Error> {
        if self.scorer != Scorer::DisMax || part_count < 2 {
            return (0..part_count).try_for_each(|at| add(self, at, scores, budget));
        }
        budget.charge_bytes(2 * size_of_val(scores))?;
        let (mut shares, mut greatest) = (scores.to_vec(), vec![0.0_f64; scores.len()]);
        for at in 0..part_count {
            budget.charge(1 + scores.len() / 16)?;
            shares.fill(0.0);
            add(self, at, &mut shares, budget)?;
            (greatest.iter_mut().zip(&shares)).for_each(|(most, it)| *most = most.max(*it));
        }
        (scores.iter_mut().zip(greatest)).for_each(|(it, most)| *it += most);
        budget.release_bytes(2 * size_of_val(scores));
        Ok(())
    }

    /// Adds a term's share to those documents of a batch that have it in a searched field.
    fn add_term(
        &self,
        term: &Term<'_>,
        weight: f64,
        batch: &mut Batch<'_>,
        scores: &mut [f64],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let Some(idf) = self.idf(term, budget)? else {
            return Ok(());
        };
        let (targets, saturations) = (&batch.targets, &batch.saturations[..]);
        let counts_once = self.view.definition.flags.no_frequencies;
        // The usual case gets a loop without other branches.
        if self.scorer == Scorer::Bm25Std && !counts_once && term.is_in_one_field() {
            return term.lists.iter().try_for_each(|list| {
                let scores = &mut scores[..];
                visit_counts(list, targets, budget, move |place, count| {
                    scores[place] += weight * bm25(idf, count, saturations[place]);
                })
            });
        }
        let mut add = |place: usize, count| {
            let count = if counts_once { 1.0 } else { count };
            scores[place] += weight * self.share(idf, count, saturations[place]);
        };
        let (counts, mut places) = (&mut batch.counts, Vec::new());
        counts.resize(saturations.len(), 0.0);
        for is_searched in [true, false] {
            for list in term.lists.iter().filter(|it| it.is_searched == is_searched) {
                visit_counts(list, targets, budget, |place, count| {
                    if is_searched && counts[place] == 0.0 {
                        places.push(place as u32);
                    }
                    if is_searched || counts[place] > 0.0 {
                        counts[place] += count;
                    }
                })?;
            }
        }
        (places.into_iter())
            .for_each(|it| add(it as usize, std::mem::take(&mut counts[it as usize])));
        Ok(())
    }

    /// Returns the inverse frequency of a term, unless only hidden documents have it.
    fn idf(&self, term: &Term<'_>, budget: &mut Budget) -> Result<Option<f64>, Error> {
        if let Some(known) = term.idf.get() {
            return Ok(*known);
        }
        let (lists, all) = (term.lists.iter().map(|it| it.postings), &*self.view.indexed);
        let some = match term.is_in_one_field() {
            true => {
                budget.charge(lists.clone().map(|it| 1 + it.len() / 64).sum())?;
                lists.map(|it| it.shown_count() as u64).sum()
            }
            false => {
                budget.charge_bytes(3 * subset_bytes(all))?;
                budget.release_bytes(3 * subset_bytes(all));
                unite(lists, all, budget)?.len()
            }
        };
        let idf = (some > 0).then(|| match (self.scorer, all.len()) {
            (Scorer::Bm25Std, all) => {
                libm::log(1.0 + ((all - some) as f64 + 0.5) / (some as f64 + 0.5))
            }
            (_, all) => f64::from((1 + (all + 1) / some).ilog2()),
        });
        Ok(*term.idf.get_or_init(|| idf))
    }

    fn saturations(&self, numbers: &[u32]) -> Vec<f64> {
        let of_length =
            |length| K1 * (f64::from(1.0 - B) + f64::from(B * length) / self.length_mean);
        match self.scorer {
            Scorer::Bm25Std => {
                // The second loop waits for no memory, and divides several numbers at once.
                let lengths = self.view.lengths.gather(numbers);
                lengths.iter().map(|it| of_length(*it as f32)).collect()
            }
            _ => vec![K1 * (1.0 - OLD_B + OLD_B * self.length_mean); numbers.len()],
        }
    }

    /// Returns the share of a term that a document has `count` times.
    #[inline]
    fn share(&self, idf: f64, count: f64, saturation: f64) -> f64 {
        match self.scorer {
            Scorer::Bm25Std => bm25(idf, count, saturation),
            Scorer::Bm25 => idf * count / (count + saturation),
            Scorer::TfIdf | Scorer::TfIdfDocNorm => count * idf,
            Scorer::DisMax | Scorer::DocScore => count,
        }
    }
}

/// Adds the share of a union's part, which it gets by position.
type AddPart<'a, S> = dyn FnMut(&mut S, usize, &mut [f64], &mut Budget) -> Result<(), Error> + 'a;

#[inline]
fn bm25(idf: f64, count: f64, saturation: f64) -> f64 {
    idf * count * K1_PLUS_ONE / (count + saturation)
}

/// Visits the targets that are in a list, each with its weighted count.
#[inline]
fn visit_counts(
    list: &List<'_>,
    targets: &Targets<'_>,
    budget: &mut Budget,
    mut visit: impl FnMut(usize, f64),
) -> Result<(), Error> {
    if list.postings.misses(targets) {
        return budget.charge(1);
    }
    let (postings, mut reader) = (list.postings, list.postings.reader());
    budget
        .charge(postings.visit_steps(targets) + postings.len().min(targets.numbers().len()) / 4)?;
    let weight = f64::from(list.weight);
    postings.visit(targets, &mut move |hits| {
        for hit in hits {
            visit(
                hit.place as usize,
                f64::from(reader.count(hit.rank)) * weight,
            );
        }
    });
    Ok(())
}

/// The older scorers prefer documents in which the query's words are close.
fn penalize_spread(
    plan: &Plan<'_>,
    numbers: &[u32],
    scores: &mut [f64],
    budget: &mut Budget,
) -> Result<(), Error> {
    let parts = plan.parts();
    let divisor = |spread: u64| match (spread, &plan.kind) {
        (0, Kind::And(..)) => parts.len().max(2) as f64 - 1.0,
        _ => spread.max(1) as f64,
    };
    if parts.iter().filter(|it| it.has_words()).count() < 2 {
        scores.iter_mut().for_each(|it| *it /= divisor(0));
        return Ok(());
    }
    let batches = numbers.chunks(positions::BATCH_MAX);
    for (numbers, scores) in batches.zip(scores.chunks_mut(positions::BATCH_MAX)) {
        positions::visit(parts, numbers, false, budget, |place, lists, budget| {
            scores[place] /= divisor(positions::spread(lists, budget)?);
            Ok(())
        })?;
    }
    Ok(())
}
