//! An ordered map from terms to the documents that have them. A term is a word, a stem, a tag, a number or a sort value.
//!
//! New documents collect in a buffer, which is then *sealed* into an immutable *segment*. Views share the segments. A
//! removal only *hides* its document in the segment that has it. Merges keep the segments few, and drop hidden documents.
//!
//! | module | job |
//! |---|---|
//! | `fresh` | collects the terms of new documents |
//! | `segment` | the format of a segment, and its builder |
//! | `postings` | reads the documents of one term |
//! | `merge` | chooses segments, and joins them in steps |

mod fresh;
mod merge;
mod postings;
mod segment;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use roaring::RoaringBitmap;

use self::fresh::Fresh;
use self::merge::Merge;
pub(super) use self::postings::{Hit, Postings, Targets};
use self::segment::Segment;
use super::figures::bitmap_bytes;
use crate::schema::Language;

/// A stem is stored behind this byte. No word begins with it.
pub(super) const STEM_MARK: u8 = 1;

/// The buffer is sealed at this size, which takes some milliseconds.
const FRESH_BYTES_MAX: usize = 1 << 20;

/// A larger buffer is sealed when there is time, so that the next query need not wait for it.
const IDLE_FRESH_BYTES_MAX: usize = 32 << 10;

/// Smaller segments are merged at once.
const SMALL_BYTES: usize = 2 << 10;

#[derive(Debug)]
pub(super) struct Terms {
    /// Invariant: each has a document that is not hidden, and no two show the same one.
    parts: Vec<Part>,
    fresh: Fresh,
    /// Each is much smaller than the one before it.
    merges: Vec<Merge>,
}

/// A segment, without the documents that were removed since it was made.
#[derive(Clone, Debug)]
pub(super) struct Part {
    segment: Arc<Segment>,
    hidden: Arc<RoaringBitmap>,
}

impl Terms {
    pub(super) fn new(has_positions: bool) -> Terms {
        Terms {
            parts: Vec::new(),
            fresh: Fresh::new(has_positions),
            merges: Vec::new(),
        }
    }

    /// Begins a document that is not in the map. With a language, its words bring their stems. Adds the steps to `work`.
    pub(super) fn begin(&mut self, number: u32, language: Option<Language>, work: &mut usize) {
        if self.fresh.bytes() >= FRESH_BYTES_MAX {
            *work += self.seal();
        }
        self.fresh.begin(number, language);
    }

    /// Adds a term to the last document. The positions must rise.
    #[inline]
    pub(super) fn push(&mut self, term: &[u8], position: u32) {
        self.fresh.push(term, position);
    }

    /// Removes a document, if the map has it. The time does not depend on its terms.
    pub(super) fn remove(&mut self, number: u32) {
        if self.fresh.remove(number) {
            return;
        }
        let shows = |it: &Part| it.segment.documents.contains(number) && !it.hides(number);
        let Some(at) = self.parts.iter().position(shows) else {
            return;
        };
        Arc::make_mut(&mut self.parts[at].hidden).insert(number);
        if self.parts[at].shown_count() == 0 {
            self.parts.swap_remove(at);
            let parts = &self.parts;
            (self.merges).retain(|merge| parts.iter().any(|it| merge.reads(it)));
        }
    }

    /// Turns the buffer into a segment. Returns the steps of that work.
    pub(super) fn seal(&mut self) -> usize {
        if self.fresh.is_empty() {
            return 0;
        }
        let mut steps = self.fresh.seal_steps();
        self.parts.extend(Part::new(self.fresh.take().seal()));
        let small = self.unmerged().filter(|it| it.shown_bytes() < SMALL_BYTES);
        let small = Vec::from_iter(small.cloned());
        if small.len() > 1 {
            let mut merge = Merge::new(small);
            steps += merge.step(u64::MAX) as usize;
            merge.finish(&mut self.parts);
        }
        steps
    }

    /// Takes about `steps` off the work that makes queries faster and frees memory. Returns true if more remains.
    pub(super) fn tend(&mut self, steps: &mut u64) -> bool {
        loop {
            let smallest_bytes = self.merges.last().map(Merge::input_bytes);
            let chosen = merge::choose(self.unmerged(), smallest_bytes);
            let seals = self.fresh.bytes() > IDLE_FRESH_BYTES_MAX;
            let has_work = chosen.is_some() || !self.merges.is_empty() || seals;
            if !has_work || *steps == 0 {
                return has_work;
            }
            self.merges.extend(chosen.map(Merge::new));
            let taken = match self.merges.last_mut() {
                Some(merge) => merge.step(*steps),
                None => self.seal() as u64,
            };
            *steps = steps.saturating_sub(taken);
            if let Some(merge) = self.merges.pop_if(|it| it.is_done()) {
                merge.finish(&mut self.parts);
            }
        }
    }

    /// Returns a map with the same documents, for queries. That is cheap if the buffer is sealed.
    pub(super) fn share(&self) -> Terms {
        let mut parts = self.parts.clone();
        if !self.fresh.is_empty() {
            parts.extend(Part::new(self.fresh.clone().seal()));
        }
        Terms {
            parts,
            ..Terms::new(false)
        }
    }

    pub(super) fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// Returns the postings of a term in each segment that has it.
    pub(super) fn find<'a>(&'a self, term: &[u8]) -> impl Iterator<Item = Postings<'a>> {
        self.parts.iter().filter_map(move |part| {
            let rank = part.seek(term, part.ranks());
            (part.ranks().contains(&rank) && part.term(rank) == term).then(|| part.postings(rank))
        })
    }

    /// A term counts once for each segment that has it, and hidden documents count until a merge.
    pub(super) fn term_count(&self) -> usize {
        self.parts.iter().map(|it| it.ranks().len()).sum()
    }

    pub(super) fn posting_count(&self) -> usize {
        self.parts.iter().map(|it| it.segment.posting_count).sum()
    }

    pub(super) fn hidden_count(&self) -> u64 {
        self.parts.iter().map(|it| it.hidden.len()).sum()
    }

    pub(super) fn bytes(&self) -> usize {
        let of_part = |it: &Part| it.segment.bytes + bitmap_bytes(&it.hidden);
        self.parts.iter().map(of_part).sum::<usize>()
            + self.merges.iter().map(Merge::bytes).sum::<usize>()
            + self.fresh.held_bytes()
    }

    fn unmerged(&self) -> impl Iterator<Item = &Part> {
        (self.parts.iter()).filter(|part| !self.merges.iter().any(|it| it.reads(part)))
    }
}

impl Part {
    /// Returns `None` for a segment without documents.
    fn new(segment: Segment) -> Option<Part> {
        (!segment.documents.is_empty()).then(|| Part {
            segment: Arc::new(segment),
            hidden: Arc::default(),
        })
    }

    /// Returns the *ranks* of all terms: their positions in the order of bytes.
    pub(super) fn ranks(&self) -> Range<usize> {
        0..self.segment.term_count()
    }

    #[inline]
    pub(super) fn term(&self, rank: usize) -> &[u8] {
        self.segment.term(rank)
    }

    #[inline]
    pub(super) fn postings(&self, rank: usize) -> Postings<'_> {
        Postings::new(self.segment.list(rank), &self.hidden, self.segment.last)
    }

    /// Returns the first of these ranks whose term is at least `term`, or else their end.
    pub(super) fn seek(&self, term: &[u8], mut ranks: Range<usize>) -> usize {
        while !ranks.is_empty() {
            let middle = ranks.start + ranks.len() / 2;
            match self.term(middle) < term {
                true => ranks.start = middle + 1,
                false => ranks.end = middle,
            }
        }
        ranks.start
    }

    #[inline]
    fn hides(&self, number: u32) -> bool {
        self.hidden.contains(number)
    }

    fn shown_count(&self) -> u64 {
        self.segment.documents.len() - self.hidden.len()
    }

    /// Estimates the size without the hidden documents.
    fn shown_bytes(&self) -> usize {
        (self.segment.bytes as u64 * self.shown_count() / self.segment.documents.len()) as usize
    }

    fn is_of(&self, other: &Part) -> bool {
        Arc::ptr_eq(&self.segment, &other.segment)
    }
}
