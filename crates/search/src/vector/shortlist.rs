//! Collects the documents that their codes cannot rule out, and rereads as few as possible.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use roaring::RoaringBitmap;

use super::distance::{Bounds, Ruler};
use super::kernels::code_products;
use super::shape::Shape;
use super::store::Store;
use crate::{Budget, Error};

/// The codes that are compared in one go.
const RUN_COUNT: usize = 8;
/// The codes that are loaded ahead of the one that is compared.
pub(super) const PREFETCH_COUNT: usize = 4;
/// A candidate's entries in the lists, heaps and sets of a query, with their spare room.
const CANDIDATE_BYTES: usize = 128;
const CANDIDATE_STEPS: usize = 4;

/// Rereads a document: visits blobs that together hold the vectors that were inserted for it.
pub type Originals<'a> =
    dyn FnMut(u32, &mut Budget, &mut dyn FnMut(&[u8])) -> Result<(), Error> + 'a;

/// A document with the distance of its nearest vector.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Neighbour {
    pub document: u32,
    /// Never NaN, and the same on every processor.
    pub distance: f64,
}

/// A number with the document, slot or partition that has it. The number decides the order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ranked(pub(super) f64, pub(super) u32);

impl Ord for Ranked {
    fn cmp(&self, other: &Ranked) -> Ordering {
        // This is the order of `total_cmp`, but one comparison of integers needs no branch.
        let key = |it: &Ranked| {
            let bits = it.0.to_bits() as i64;
            i128::from(bits ^ (bits >> 63 & i64::MAX)) << 64 | i128::from(it.1)
        };
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Ranked) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Ranked) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked {}

/// The state of one query.
#[derive(Debug)]
pub(super) struct Shortlist<'a> {
    shape: Shape,
    store: &'a Store,
    pub(super) ruler: Ruler,
    /// The documents that are wanted, unless the query has a radius instead.
    count: Option<usize>,
    /// No document of the answer is farther than this.
    limit: f64,
    /// The least upper bounds, of `count` different documents.
    uppers: BinaryHeap<Ranked>,
    /// The documents in `uppers`, if any document has several vectors.
    counted: RoaringBitmap,
    /// Lower bounds, with their documents.
    candidates: Vec<Ranked>,
}

impl<'a> Shortlist<'a> {
    pub(super) fn new(
        shape: Shape,
        store: &'a Store,
        blob: &[u8],
        count: Option<usize>,
        radius: f64,
    ) -> Shortlist<'a> {
        let ruler = Ruler::new(shape, blob);
        Shortlist {
            shape,
            store,
            count,
            limit: ruler.rounded(radius),
            ruler,
            uppers: BinaryHeap::new(),
            counted: RoaringBitmap::new(),
            candidates: Vec::new(),
        }
    }

    pub(super) fn offer_all(&mut self, budget: &mut Budget) -> Result<(), Error> {
        budget.charge(self.shape.code_steps(self.store.count()))?;
        let mut products = [0; RUN_COUNT];
        for (rows, bytes) in self.store.runs(RUN_COUNT) {
            code_products(&self.ruler.code.integers, bytes, &mut products);
            for (row, &product) in rows.iter().zip(&products) {
                let bounds = self.ruler.bounds(&row.code, product);
                if bounds.lower <= self.limit {
                    self.keep(row.document, bounds, budget)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn offer_documents(
        &mut self,
        documents: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        budget.charge(documents.len() as usize / 4)?;
        let store = self.store;
        let slots = || documents.iter().flat_map(|it| store.slots(it));
        let mut ahead = slots().skip(2 * PREFETCH_COUNT);
        for slot in slots() {
            if let Some(later) = ahead.next() {
                store.prefetch(later);
            }
            self.offer(slot, budget)?;
        }
        Ok(())
    }

    /// Returns true if the slot's code does not rule it out.
    #[inline]
    pub(super) fn offer(&mut self, slot: usize, budget: &mut Budget) -> Result<bool, Error> {
        budget.charge(self.shape.code_steps(2))?;
        let (row, bytes) = self.store.at(slot);
        let mut product = [0];
        code_products(&self.ruler.code.integers, bytes, &mut product);
        let bounds = self.ruler.bounds(&row.code, product[0]);
        let is_kept = bounds.lower <= self.limit;
        if is_kept {
            self.keep(row.document, bounds, budget)?;
        }
        Ok(is_kept)
    }

    /// Rereads the candidates, best first, until the lower bounds rule out the rest.
    pub(super) fn finish(
        mut self,
        originals: &mut Originals<'_>,
        budget: &mut Budget,
    ) -> Result<Vec<Neighbour>, Error> {
        let mut candidates = std::mem::take(&mut self.candidates);
        let charged_bytes = candidates.len() * CANDIDATE_BYTES;
        candidates.retain(|it| it.0 <= self.limit);
        candidates.sort_unstable();
        // From here on, the heap holds true distances.
        self.uppers.clear();
        let (mut found, mut reread) = (Vec::new(), RoaringBitmap::new());
        for Ranked(lower, document) in candidates {
            if lower > self.limit {
                break;
            }
            if self.store.has_document_with_several() && !reread.insert(document) {
                continue;
            }
            budget.charge(self.store.slots(document).count() * 2 * self.shape.pass_steps())?;
            let mut distance = f64::NAN;
            originals(document, budget, &mut |blobs| {
                for blob in blobs.chunks_exact(self.shape.blob_size()) {
                    distance = distance.min(self.ruler.distance(blob));
                }
            })?;
            if distance <= self.limit {
                found.push(Ranked(distance, document));
                self.tighten(Ranked(distance, document));
            }
        }
        found.retain(|it| it.0 <= self.limit);
        found.sort_unstable();
        budget.release_bytes(charged_bytes - found.len() * size_of::<Neighbour>());
        Ok((found.iter())
            .map(|&Ranked(distance, document)| Neighbour { document, distance })
            .collect())
    }

    /// Returns true while it has fewer documents than the query wants.
    pub(super) fn is_short(&self) -> bool {
        self.count.is_some() && self.limit == f64::INFINITY
    }

    pub(super) fn limit(&self) -> f64 {
        self.limit
    }

    pub(super) fn store(&self) -> &'a Store {
        self.store
    }

    fn keep(&mut self, document: u32, bounds: Bounds, budget: &mut Budget) -> Result<(), Error> {
        budget.charge(CANDIDATE_STEPS)?;
        budget.charge_bytes(CANDIDATE_BYTES)?;
        self.candidates.push(Ranked(bounds.lower, document));
        let is_new = bounds.upper < self.limit
            && (!self.store.has_document_with_several() || self.counted.insert(document));
        if is_new && let Some(dropped) = self.tighten(Ranked(bounds.upper, document)) {
            self.counted.remove(dropped);
        }
        Ok(())
    }

    /// Notes an upper bound for a document that is not in the heap. Returns the one that leaves it.
    fn tighten(&mut self, upper: Ranked) -> Option<u32> {
        let count = self.count?;
        self.uppers.push(upper);
        let dropped = (self.uppers.len() > count)
            .then(|| self.uppers.pop())
            .flatten();
        if self.uppers.len() == count {
            self.limit = self.limit.min(self.uppers.peek()?.0);
        }
        dropped.map(|it| it.1)
    }
}
