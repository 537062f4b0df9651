//! Makes and joins sets of documents, and charges for that.

use std::borrow::Cow;

use roaring::RoaringBitmap;

use super::terms::Postings;
use crate::{Budget, Error};

/// Collects the documents of many lists.
#[derive(Default)]
pub(super) struct Union {
    bitmap: RoaringBitmap,
    /// Numbers in any order. Adding a batch is faster than inserting each.
    batch: Vec<u32>,
    /// One bit for each number of the dense batches. It takes at most about 1 MiB.
    bits: Vec<u8>,
}

impl Union {
    const BATCH_MAX: usize = 1 << 14;

    /// Setting bits is faster than sorting if the batch has one in so many numbers.
    const SPARSENESS_MAX: usize = 512;

    /// A list of this length joins the bitmap directly, if the bitmap has nothing in its range.
    const COPIED_MIN: u64 = 1 << 10;

    /// Adds a list. It may leave out the documents that are not in `within`.
    pub(super) fn add(
        &mut self,
        postings: Postings<'_>,
        within: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let Some((documents, hidden)) = postings.bitmaps() else {
            budget.charge(1 + postings.len() / 4)?;
            postings.append_listed(&mut self.batch);
            return self.flush(Union::BATCH_MAX, budget);
        };
        // A large `within` would remove little, and `finish` applies it anyway.
        let mut more = match documents
            .max()
            .is_some_and(|it| within.len() > u64::from(it / 2))
        {
            true => Cow::Borrowed(documents),
            false => Cow::Owned(intersect(documents, within, budget)?),
        };
        if !hidden.is_empty() {
            budget.charge(intersection_steps(&more, hidden))?;
            more = Cow::Owned(&*more - hidden);
        }
        let Some((first, last)) = more.min().zip(more.max()) else {
            return Ok(());
        };
        // Roaring keeps sparse numbers in arrays, and is slow to merge them.
        let is_dense = more.serialized_size() < 2 * more.len() as usize;
        let is_apart =
            || more.len() >= Union::COPIED_MIN && self.bitmap.range(first..=last).next().is_none();
        if is_dense || self.bitmap.is_empty() || is_apart() {
            let passed_steps = pass_steps(&self.bitmap).min((last - first) as usize / 256);
            budget.charge(passed_steps + pass_steps(&more))?;
            self.bitmap |= &*more;
            return Ok(());
        }
        budget.charge(4)?;
        let (mut rest, mut numbers) = (more.iter(), [0; 256]);
        while let numbers @ [_, ..] = rest.next_many(&mut numbers) {
            self.batch.extend_from_slice(numbers);
            self.flush(Union::BATCH_MAX, budget)?;
        }
        Ok(())
    }

    /// Returns the documents that are in `within`.
    pub(super) fn finish(
        mut self,
        within: &RoaringBitmap,
        budget: &mut Budget,
    ) -> Result<RoaringBitmap, Error> {
        self.flush(1, budget)?;
        if !self.bits.is_empty() {
            budget.charge(self.bits.len() / 32 + pass_steps(&self.bitmap))?;
            self.bitmap |= RoaringBitmap::from_lsb0_bytes(0, &self.bits);
        }
        intersect(&self.bitmap, within, budget)
    }

    /// Empties the batch into the bits or the bitmap, if it has at least `count_min` numbers.
    fn flush(&mut self, count_min: usize, budget: &mut Budget) -> Result<(), Error> {
        if self.batch.len() < count_min {
            return Ok(());
        }
        let end = self.batch.iter().fold(0, |max, it| max.max(*it)) as usize + 1;
        if end <= (self.batch.len() * Union::SPARSENESS_MAX).max(8 * self.bits.len()) {
            budget.charge(self.batch.len() / 4)?;
            let size = end.div_ceil(8).max(self.bits.len());
            self.bits.reserve_exact(size - self.bits.len());
            self.bits.resize(size, 0);
            let bits = &mut self.bits[..];
            (self.batch.drain(..)).for_each(|it| bits[it as usize / 8] |= 1 << (it % 8));
        } else {
            budget.charge(self.batch.len() / 2 + pass_steps(&self.bitmap))?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::terms::Terms;

    /// A document has the term of each stride that divides its number. So there are dense, sparse and short lists.
    #[test]
    fn a_union_joins_lists_of_any_density() {
        let (strides, end) = ([13_u32, 17, 18, 19, 100, 1_001, 30_001], 140_000);
        let mut terms = Terms::new(false);
        let of = |strides: &[u32]| {
            RoaringBitmap::from_iter(strides.iter().flat_map(|it| (0..end).step_by(*it as usize)))
        };
        for number in of(&strides) {
            terms.begin(number, None, &mut 0);
            (strides.iter().filter(|it| number % **it == 0))
                .for_each(|it| terms.push(&it.to_be_bytes(), 0));
        }
        terms.seal();
        let mut wide = RoaringBitmap::new();
        wide.insert_range(1_000..end);
        for hidden in [of(&[]), of(&[45])] {
            hidden.iter().for_each(|it| terms.remove(it));
            for chosen in [&strides[..], &[17, 13], &[100, 19], &[1_001], &[30_001]] {
                let (texts, all) = (
                    Vec::from_iter(chosen.iter().map(|it| it.to_be_bytes())),
                    of(chosen) - &hidden,
                );
                for within in [&wide, &of(&[22]), &sorted([1])] {
                    let lists = texts.iter().flat_map(|it| terms.find(it));
                    assert_eq!(
                        unite(lists, within, &mut { Budget::UNLIMITED }),
                        Ok(&all & within),
                        "{chosen:?}"
                    );
                }
            }
        }
    }
}
