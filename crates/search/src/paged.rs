//! An array whose clones share their pages, so that a view of an index copies almost nothing.

use std::sync::Arc;

use branches::prefetch_read_data;

/// The items of a page. A change copies one page if a clone has it too.
///
/// It is just below a power of two, so that a page with its counters fills a block of the allocator.
pub(crate) const PAGE_COUNT: usize = 248;

/// The pages of a branch.
const BRANCH_COUNT: usize = 64;

/// The items that [`Paged::gather`] requests from memory before it reads the first.
const GATHER_COUNT: usize = 128;

type Page<T> = Arc<[T]>;

/// An endless array. Each item is the `filler` until it is changed.
#[derive(Clone, Debug)]
pub(crate) struct Paged<T> {
    /// Invariant: only the last branch is short, and a page is short only if it is the only one.
    branches: Vec<Arc<[Page<T>]>>,
    /// The items in all pages.
    capacity: usize,
    filler: T,
}

impl<T: Clone> Paged<T> {
    pub(crate) fn new(filler: T) -> Paged<T> {
        Paged {
            branches: Vec::new(),
            capacity: 0,
            filler,
        }
    }

    pub(crate) fn at_mut(&mut self, position: u32) -> &mut T {
        let position = position as usize;
        while self.capacity <= position {
            self.grow();
        }
        let page = position / PAGE_COUNT;
        let branch = Arc::make_mut(&mut self.branches[page / BRANCH_COUNT]);
        &mut Arc::make_mut(&mut branch[page % BRANCH_COUNT])[position % PAGE_COUNT]
    }

    /// Frees the room from `end` on. The caller has no use for those items.
    pub(crate) fn truncate(&mut self, end: usize) {
        if end == 0 {
            (self.branches, self.capacity) = (Vec::new(), 0);
        } else if end.next_power_of_two() < self.capacity.min(PAGE_COUNT) {
            self.resize_only_page(end.next_power_of_two());
        } else if end.next_multiple_of(PAGE_COUNT) < self.capacity {
            let page_count = end.div_ceil(PAGE_COUNT);
            self.branches.truncate(page_count.div_ceil(BRANCH_COUNT));
            let last = self.branches.last_mut().expect("a branch stays");
            *last = last[..=(page_count - 1) % BRANCH_COUNT].into();
            self.capacity = page_count * PAGE_COUNT;
        }
    }

    #[inline]
    pub(crate) fn at(&self, position: u32) -> &T {
        let item = position % PAGE_COUNT as u32;
        self.page(position)
            .get(item as usize)
            .unwrap_or(&self.filler)
    }

    /// Returns the items at many positions. It is faster than [`Paged::at`], because its cache misses overlap.
    #[inline(never)]
    pub(crate) fn gather(&self, positions: &[u32]) -> Vec<T> {
        let mut all = Vec::with_capacity(positions.len());
        let mut items = [&self.filler; GATHER_COUNT];
        let (mut start, mut page) = (0, self.page(0));
        for positions in positions.chunks(GATHER_COUNT) {
            for (item, position) in items.iter_mut().zip(positions) {
                *item = page
                    .get(position.wrapping_sub(start) as usize)
                    .unwrap_or_else(|| {
                        (start, page) = (
                            position - position % PAGE_COUNT as u32,
                            self.page(*position),
                        );
                        page.get((position - start) as usize)
                            .unwrap_or(&self.filler)
                    });
                prefetch_read_data::<T, 0>(*item);
            }
            all.extend(items[..positions.len()].iter().copied().cloned());
        }
        all
    }

    /// Returns the pages in their order. All items behind them are fillers.
    pub(crate) fn pages(&self) -> impl Iterator<Item = &[T]> {
        (self.branches.iter()).flat_map(|branch| branch.iter().map(|page| &page[..]))
    }

    pub(crate) fn capacity(&self) -> usize {
        self.capacity
    }

    pub(crate) fn bytes(&self) -> usize {
        crate::budget::heap_bytes(self.capacity * size_of::<T>())
    }

    /// Returns the page of a position. Beyond the last page, it is empty.
    #[inline]
    fn page(&self, position: u32) -> &[T] {
        let page = (position / PAGE_COUNT as u32) as usize;
        let branch = self.branches.get(page / BRANCH_COUNT);
        branch
            .and_then(|it| it.get(page % BRANCH_COUNT))
            .map_or(&[], |it| it)
    }

    fn grow(&mut self) {
        if self.capacity < PAGE_COUNT {
            return self.resize_only_page((2 * self.capacity).clamp(1, PAGE_COUNT));
        }
        let page = Page::from(vec![self.filler.clone(); PAGE_COUNT]);
        match self.branches.last_mut() {
            Some(last) if last.len() < BRANCH_COUNT => {
                *last = last.iter().cloned().chain([page]).collect();
            }
            _ => self.branches.push([page].into()),
        }
        self.capacity += PAGE_COUNT;
    }

    fn resize_only_page(&mut self, count: usize) {
        let page = Page::from_iter((0..count as u32).map(|it| self.at(it).clone()));
        (self.branches, self.capacity) = (vec![[page].into()], count);
    }
}

/// Asks the processor to load some items into its second cache.
#[inline(always)]
pub(crate) fn prefetch<T>(items: &[T]) {
    for line in 0..size_of_val(items).div_ceil(64) {
        prefetch_read_data::<T, 1>(items.as_ptr().wrapping_byte_add(64 * line));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const END: usize = 3 * BRANCH_COUNT * PAGE_COUNT;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn each_clone_keeps_its_items(changes in prop::collection::vec((0..END, 0..16_u32, any::<bool>()), 1..12)) {
            let (mut paged, mut model, mut clones) = (Paged::new(0), vec![0; END], Vec::new());
            for (position, shift, truncates) in changes {
                let position = position >> shift;
                if truncates {
                    for at in (position..END).filter(|it| model[*it] != 0) {
                        *paged.at_mut(at as u32) = 0;
                    }
                    model[position..].fill(0);
                    paged.truncate(position);
                    prop_assert!(paged.capacity() <= (2 * position).min(position + PAGE_COUNT));
                } else {
                    (*paged.at_mut(position as u32), model[position]) = (shift + 1, shift + 1);
                }
                clones.push((paged.clone(), model.clone()));
            }
            for (paged, model) in clones {
                prop_assert!((0..END).all(|it| *paged.at(it as u32) == model[it]));
                prop_assert!(paged.gather(&Vec::from_iter(1..END as u32)) == model[1..]);
                prop_assert!(paged.gather(&Vec::from_iter((0..END as u32).rev())).iter().rev().eq(&model));
                prop_assert!(paged.pages().flatten().eq(&model[..paged.capacity()]));
            }
        }
    }
}
