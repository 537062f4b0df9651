//! Makes and joins sets of documents, and charges for that.

use roaring::RoaringBitmap;

use super::terms::Postings;
use crate::{Budget, Error};

/// Collects the documents of many lists.
#[derive(Default)]
pub(super) struct Union {
    bitmap: RoaringBitmap,
    /// Numbers in any order. Adding a batch is faster than inserting each.
    batch: Vec<u32>,
}

impl Union {
    const BATCH_MAX: usize = 1 << 14;

    /// Setting bits is faster than sorting if the batch has one in so many numbers.
    const SPARSENESS_MAX: usize = 512;

    /// Adds a list. It may leave out the documents that are not in `within`.
    pub(super) fn add(
        &mut self,
        postings: Postings<'_>,
        within: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let Some((documents, hidden)) = postings.bitmaps() else {
            budget.charge(1 + postings.len() / 4)?;
            self.batch.extend(postings.listed());
            return self.flush(Union::BATCH_MAX, budget);
        };
        let mut more = intersect(documents, within, budget)?;
        if !hidden.is_empty() {
            budget.charge(intersection_steps(&more, hidden))?;
            more -= hidden;
        }
        if self.bitmap.is_empty() {
            self.bitmap = more;
        } else if more.len() as usize <= 4 * pass_steps(&self.bitmap) {
            self.batch.extend(more);
        } else {
            budget.charge(pass_steps(&self.bitmap) + pass_steps(&more))?;
            self.bitmap |= more;
        }
        self.flush(Union::BATCH_MAX, budget)
    }

    /// Returns the documents that are in `within`.
    pub(super) fn finish(
        mut self,
        within: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<RoaringBitmap, Error> {
        self.flush(1, budget)?;
        intersect(&self.bitmap, within, budget)
    }

    /// Adds the batch to the bitmap, if it has at least `count_min` numbers.
    fn flush(&mut self, count_min: usize, budget: &mut Budget) -> Result<(), Error> {
        if self.batch.len() < count_min {
            return Ok(());
        }
        budget.charge(self.batch.len() / 2 + pass_steps(&self.bitmap))?;
        let end = self.batch.iter().max().map_or(0, |it| *it as usize + 1);
        if end <= self.batch.len() * Union::SPARSENESS_MAX {
            let mut bits = vec![0_u8; end.div_ceil(8)];
            (self.batch.drain(..)).for_each(|it| bits[it as usize / 8] |= 1 << (it % 8));
            self.bitmap |= RoaringBitmap::from_lsb0_bytes(0, &bits);
        } else {
            self.batch.sort_unstable();
            self.batch.dedup();
            self.bitmap |= sorted(self.batch.drain(..));
        }
        Ok(())
    }
}

/// Returns the documents of `within` that are in one of the lists.
pub(super) fn unite<'a>(
    lists: impl Iterator<Item = Postings<'a>>,
    within: &RoaringBitmap,
    budget: &mut Budget,
) -> Result<RoaringBitmap, Error> {
    let mut union = Union::default();
    for postings in lists {
        union.add(postings, within, budget)?;
    }
    union.finish(within, budget)
}

pub(super) fn filter(
    numbers: &RoaringBitmap,
    mut keeps: impl FnMut(u32) -> Result<bool, Error>,
) -> Result<RoaringBitmap, Error> {
    let mut kept = Ok(());
    let numbers = numbers.iter().map_while(|number| match keeps(number) {
        Ok(is_kept) => Some(is_kept.then_some(number)),
        Err(error) => {
            kept = Err(error);
            None
        }
    });
    let found = sorted(numbers.flatten());
    kept.map(|()| found)
}

/// Visits the numbers in rising batches of at most `count_max`.
pub(super) fn in_batches(
    numbers: &RoaringBitmap,
    count_max: usize,
    budget: &mut Budget,
    mut visit: impl FnMut(&[u32], &mut Budget) -> Result<(), Error>,
) -> Result<(), Error> {
    let count = count_max.min(numbers.len() as usize);
    budget.charge_bytes(count * size_of::<u32>())?;
    let (mut batch, mut rest) = (vec![0; count], numbers.iter());
    while let batch @ [_, ..] = rest.next_many(&mut batch) {
        budget.charge(1 + batch.len() / 16)?;
        visit(batch, budget)?;
    }
    budget.release_bytes(count * size_of::<u32>());
    Ok(())
}

/// Makes a set of rising numbers.
pub(super) fn sorted(numbers: impl IntoIterator<Item = u32>) -> RoaringBitmap {
    RoaringBitmap::from_sorted_iter(numbers).expect("the numbers rise")
}

pub(super) fn intersect(
    left: &RoaringBitmap,
    right: &RoaringBitmap,
    budget: &mut Budget,
) -> Result<RoaringBitmap, Error> {
    budget.charge(intersection_steps(left, right))?;
    Ok(left & right)
}

/// Returns the steps of an intersection. Each number of the smaller set is looked up, or merged with a short array.
fn intersection_steps(left: &RoaringBitmap, right: &RoaringBitmap) -> usize {
    let smaller = left.len().min(right.len()) as usize;
    4 + (smaller * 4).min(pass_steps(left) + pass_steps(right))
}

pub(super) fn copy(bitmap: &RoaringBitmap, budget: &mut Budget) -> Result<RoaringBitmap, Error> {
    budget.charge(pass_steps(bitmap))?;
    Ok(bitmap.clone())
}

/// Returns the steps for passing over a bitmap once.
pub(super) fn pass_steps(bitmap: &RoaringBitmap) -> usize {
    1 + bitmap.serialized_size() / 32
}

/// Returns the most memory that a subset of a bitmap takes.
pub(super) fn subset_bytes(bitmap: &RoaringBitmap) -> usize {
    64 + 2 * bitmap.serialized_size()
}
