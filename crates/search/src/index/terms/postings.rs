//! Reads the documents that have one term in one segment.

use std::hint::select_unpredictable;

use multiversion::multiversion;
use roaring::RoaringBitmap;

use super::segment::{BLOCK_COUNT, List, MANY, Posting, SHORT_MAX, take};

/// Asking a bitmap for the rank of one document costs as much as passing this many.
const RANK_COST: usize = 512;

/// [`Targets`] have a table if they are at least one in so many numbers.
const TABLE_SPARSENESS_MAX: usize = 512;

/// A list of this length is read into a small buffer, which is quicker to clear.
const TINY_MAX: usize = 16;

/// A list without the hidden documents. A document's *rank* is its position among all, also the hidden ones.
#[derive(Clone, Copy, Debug)]
pub(in crate::index) struct Postings<'a> {
    list: List<'a>,
    hidden: &'a RoaringBitmap,
    /// The lowest number in the list, and the highest in the segment.
    first: u32,
    last: u32,
}

/// Reads the counts and positions of a list, at rising ranks.
#[derive(Debug)]
pub(in crate::index) struct Reader<'a> {
    counts: &'a [u8],
    positions: &'a [u8],
    blocks: &'a [u32],
    /// The positions from this rank on.
    rank: usize,
    rest: &'a [u8],
}

/// Some documents that a query looks for in many lists.
#[derive(Debug)]
pub(in crate::index) struct Targets<'a> {
    /// They rise, and there is at least one.
    numbers: &'a [u32],
    /// The targets among all numbers from the first on. Sparse targets have no table.
    table: Vec<Group>,
}

/// The targets among 32 consecutive numbers. A bit for each number keeps the table in the processor's cache.
#[derive(Clone, Copy, Debug, Default)]
struct Group {
    bits: u32,
    /// The place behind the group's last target.
    end: u32,
}

/// A target that is in a list.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::index) struct Hit {
    /// Its place among the targets.
    pub(in crate::index) place: u32,
    pub(in crate::index) rank: u32,
}

impl<'a> Postings<'a> {
    #[inline]
    pub(super) fn new(list: List<'a>, hidden: &'a RoaringBitmap, last: u32) -> Postings<'a> {
        let first = match list.long {
            Some(long) => long.documents.min(),
            None => sums(list.gaps).next(),
        };
        Postings {
            list,
            hidden,
            first: first.unwrap_or(0),
            last,
        }
    }

    /// Returns true if both are the list of one term in one segment.
    pub(in crate::index) fn is(&self, other: &Postings<'_>) -> bool {
        std::ptr::eq(self.list.rest, other.list.rest)
            && std::ptr::eq(self.list.gaps, other.list.gaps)
    }

    /// Counts the hidden documents too.
    #[inline]
    pub(in crate::index) fn len(&self) -> usize {
        self.list.length
    }

    pub(in crate::index) fn shown_count(&self) -> usize {
        match self.list.long {
            _ if self.hidden.is_empty() => self.len(),
            Some(long) => long.documents.difference_len(self.hidden) as usize,
            None => self.listed().count(),
        }
    }

    /// Returns the documents of a long list, and those to leave out.
    #[inline]
    pub(in crate::index) fn bitmaps(&self) -> Option<(&'a RoaringBitmap, &'a RoaringBitmap)> {
        self.list.long.map(|it| (&it.documents, self.hidden))
    }

    /// Returns the documents of a short list.
    #[inline]
    pub(in crate::index) fn listed(&self) -> impl Iterator<Item = u32> {
        self.short().filter(|it| !self.hides(*it))
    }

    /// Appends the documents of a short list.
    pub(in crate::index) fn append_listed(&self, out: &mut Vec<u32>) {
        let start = out.len();
        out.resize(start + self.len(), 0);
        write_sums(self.list.gaps, &mut out[start..]);
        if !self.hidden.is_empty() {
            let count = retain(&mut out[start..], |it| !self.hidden.contains(it)).len();
            out.truncate(start + count);
        }
    }

    #[inline]
    pub(in crate::index) fn reader(&self) -> Reader<'a> {
        let (counts, positions) = self
            .list
            .rest
            .split_at_checked(self.len())
            .unwrap_or_default();
        Reader {
            counts,
            positions,
            blocks: self.list.long.map_or(&[], |it| &it.blocks),
            rank: 0,
            rest: positions,
        }
    }

    /// Returns the steps of [`Postings::visit`], without those of the visitor.
    pub(in crate::index) fn visit_steps(&self, targets: &Targets<'_>) -> usize {
        let passed = match self.list.long {
            _ if self.misses(targets) => 0,
            Some(long) => long.documents.range_cardinality(targets.range()) as usize,
            None => 4 * self.len(),
        };
        4 + passed.min(targets.numbers.len() * RANK_COST) / 16
    }

    /// Visits the targets that have the term, in rising batches.
    pub(in crate::index) fn visit(&self, targets: &Targets<'_>, visit: &mut dyn FnMut(&[Hit])) {
        match self.list.long {
            _ if self.misses(targets) => {}
            // Most terms of a pattern are this rare.
            None if self.len() <= TINY_MAX => self.visit_short::<TINY_MAX>(targets, visit),
            None => self.visit_short::<SHORT_MAX>(targets, visit),
            Some(long) => self.visit_long(&long.documents, targets, visit),
        }
    }

    /// Returns true if the targets are all before the list or behind its segment.
    #[inline]
    pub(in crate::index) fn misses(&self, targets: &Targets<'_>) -> bool {
        self.last < targets.numbers[0] || self.first > *targets.range().end()
    }

    fn visit_short<const N: usize>(&self, targets: &Targets<'_>, visit: &mut dyn FnMut(&[Hit])) {
        let (mut batch, mut hits) = ([0; N], [Hit::default(); N]);
        write_sums(self.list.gaps, &mut batch);
        let hits = targets.meet(&batch[..self.len()], 0, &mut hits);
        visit(match self.hidden.is_empty() {
            true => hits,
            false => retain(hits, |it| !self.hidden.contains(targets.number(it))),
        });
    }

    fn visit_long(
        &self,
        documents: &RoaringBitmap,
        targets: &Targets<'_>,
        visit: &mut dyn FnMut(&[Hit]),
    ) {
        let numbers = targets.numbers;
        if numbers.len() * RANK_COST < documents.range_cardinality(targets.range()) as usize {
            for (place, &number) in (0..).zip(numbers) {
                if documents.contains(number) && !self.hides(number) {
                    let rank = documents.rank(number) as u32 - 1;
                    visit(&[Hit { place, rank }]);
                }
            }
            return;
        }
        let (mut batch, mut hits) = ([0; SHORT_MAX], [Hit::default(); SHORT_MAX]);
        let mut first_rank = documents.range_cardinality(..numbers[0]) as u32;
        let mut rest = documents.range(targets.range());
        // Passing the hidden documents costs less than asking for each hit, unless they are far more.
        let is_passed = self.hidden.range_cardinality(targets.range())
            < 8 * numbers.len().min(self.len()) as u64;
        let mut hidden = self.hidden.range(targets.range()).peekable();
        while let batch @ [_, ..] = rest.next_many(&mut batch) {
            let hits = targets.meet(batch, first_rank, &mut hits);
            first_rank += batch.len() as u32;
            visit(match hidden.peek() {
                None => hits,
                Some(_) if is_passed => retain(hits, |hit| {
                    while hidden.next_if(|it| *it < targets.number(hit)).is_some() {}
                    hidden.peek() != Some(&targets.number(hit))
                }),
                Some(_) => retain(hits, |it| !self.hidden.contains(targets.number(it))),
            });
        }
    }

    /// Returns true if a merge can copy the list as it is.
    pub(super) fn is_whole_and_short(&self) -> bool {
        self.list.long.is_none() && self.shown_count() == self.len()
    }

    /// Appends all postings, for a merge.
    pub(super) fn append_to(&self, out: &mut Vec<Posting<'a>>) {
        let (mut reader, mut rank) = (self.reader(), 0);
        let mut push = |number| {
            if !self.hides(number) {
                let (count, positions) = reader.encoded(rank);
                out.push(Posting {
                    number,
                    count,
                    positions,
                });
            }
            rank += 1;
        };
        match self.list.long {
            Some(long) => long.documents.iter().for_each(push),
            None => self.short().for_each(&mut push),
        }
    }

    #[inline]
    fn short(&self) -> impl Iterator<Item = u32> + use<'a> {
        sums(self.list.gaps)
    }

    #[inline]
    fn hides(&self, number: u32) -> bool {
        !self.hidden.is_empty() && self.hidden.contains(number)
    }
}

impl<'a> Reader<'a> {
    /// Returns how often a document has the term.
    #[inline]
    pub(in crate::index) fn count(&mut self, rank: u32) -> u32 {
        match self.counts.get(rank as usize) {
            None => 1,
            Some(&MANY) => self.large_count(rank),
            Some(count) => u32::from(*count),
        }
    }

    /// Returns the count and the positions of a document. Ask at most once for each.
    #[inline]
    pub(in crate::index) fn positions(
        &mut self,
        rank: u32,
    ) -> (u32, impl Iterator<Item = u32> + use<'a>) {
        let (count, gaps) = self.encoded(rank as usize);
        (count, sums(gaps))
    }

    #[cold]
    fn large_count(&mut self, rank: u32) -> u32 {
        self.encoded(rank as usize).0
    }

    #[inline(always)]
    fn encoded(&mut self, rank: usize) -> (u32, &'a [u8]) {
        if self.counts.is_empty() {
            return (1, &[]);
        }
        let block = rank / BLOCK_COUNT;
        if block > self.rank / BLOCK_COUNT && !self.blocks.is_empty() {
            self.rest = &self.positions[self.blocks[block] as usize..];
            self.rank = block * BLOCK_COUNT;
        }
        let mut passed = 0;
        for count in &self.counts[self.rank..rank] {
            if *count == MANY {
                self.pass(passed);
                passed = take(&mut self.rest);
            } else {
                passed += u32::from(*count);
            }
        }
        self.pass(passed);
        let count = match self.counts[rank] {
            MANY => take(&mut self.rest),
            count => count.into(),
        };
        self.rank = rank + 1;
        (count, self.pass(count))
    }

    /// Passes some integers, and returns their bytes.
    #[inline]
    fn pass(&mut self, mut count: u32) -> &'a [u8] {
        let mut size = 0;
        // Most integers have one byte, and a loop over a few of them would be mispredicted.
        if let Some(eight) = self.rest.first_chunk()
            && count < 8
            && u64::from_le_bytes(*eight) & 0x8080_8080_8080_8080 & ((1 << (8 * count)) - 1) == 0
        {
            (size, count) = (count as usize, 0);
        }
        while count > 0 {
            count -= u32::from(self.rest[size] < 0x80);
            size += 1;
        }
        self.rest.split_off(..size).expect("the bytes were read")
    }
}

impl<'a> Targets<'a> {
    /// # Panics
    /// If there is no number.
    pub(in crate::index) fn new(numbers: &'a [u32]) -> Targets<'a> {
        let mut table = vec![Group::default(); Targets::bytes(numbers) / size_of::<Group>()];
        if !table.is_empty() {
            let (first, mut last_at, mut bits) = (numbers[0], 0, 0);
            for (end, number) in (1..).zip(numbers) {
                let (at, bit) = ((number - first) / 32, (number - first) % 32);
                bits = select_unpredictable(at == last_at, bits, 0) | 1 << bit;
                (table[at as usize], last_at) = (Group { bits, end }, at);
            }
        }
        Targets { numbers, table }
    }

    /// Returns the memory that [`Targets::new`] takes.
    pub(in crate::index) fn bytes(numbers: &[u32]) -> usize {
        let span = (numbers[numbers.len() - 1] - numbers[0]) as usize + 1;
        usize::from(span <= numbers.len() * TABLE_SPARSENESS_MAX)
            * span.div_ceil(32)
            * size_of::<Group>()
    }

    pub(in crate::index) fn numbers(&self) -> &'a [u32] {
        self.numbers
    }

    /// Returns the targets among some rising numbers, whose ranks begin at `first_rank`. `hits` has room for all.
    #[inline]
    pub(in crate::index) fn meet<'b>(
        &self,
        others: &[u32],
        first_rank: u32,
        hits: &'b mut [Hit],
    ) -> &'b mut [Hit] {
        let (numbers, mut count) = (self.numbers, 0);
        if !self.table.is_empty() {
            count = look_up(&self.table, numbers[0], others, first_rank, hits);
            return &mut hits[..count];
        }
        let start = numbers.partition_point(|it| Some(it) < others.first());
        let near = &numbers[start..];
        let near = &near[..near.partition_point(|it| Some(it) <= others.last())];
        let is_near_shorter = near.len() < others.len();
        let (few, many) = if is_near_shorter {
            (near, others)
        } else {
            (others, near)
        };
        for (in_few, number) in few.iter().enumerate() {
            if let Ok(in_many) = many.binary_search(number) {
                let (place, at) = if is_near_shorter {
                    (in_few, in_many)
                } else {
                    (in_many, in_few)
                };
                let (place, rank) = ((start + place) as u32, first_rank + at as u32);
                hits[count] = Hit { place, rank };
                count += 1;
            }
        }
        &mut hits[..count]
    }

    #[inline]
    fn number(&self, hit: Hit) -> u32 {
        self.numbers[hit.place as usize]
    }

    fn range(&self) -> std::ops::RangeInclusive<u32> {
        self.numbers[0]..=self.numbers[self.numbers.len() - 1]
    }
}

/// Writes the hits among some numbers, and returns their count. The table begins at the number `first`.
#[multiversion(targets("x86_64+bmi2+popcnt"))]
fn look_up(
    table: &[Group],
    first: u32,
    numbers: &[u32],
    first_rank: u32,
    hits: &mut [Hit],
) -> usize {
    let mut count = 0;
    for (rank, number) in (first_rank..).zip(numbers) {
        let offset = number.wrapping_sub(first);
        if let Some(group) = table.get(offset as usize / 32) {
            // No branch depends on a hit, because it would be mispredicted.
            let bits = group.bits >> (offset % 32);
            let place = group.end - bits.count_ones();
            hits[count] = Hit { place, rank };
            count += bits as usize & 1;
        }
    }
    count
}

#[inline]
fn retain<T: Copy>(items: &mut [T], mut keeps: impl FnMut(T) -> bool) -> &mut [T] {
    let mut count = 0;
    for at in 0..items.len() {
        let item = items[at];
        items[count] = item;
        count += usize::from(keeps(item));
    }
    &mut items[..count]
}

/// Returns the rising integers that have these gaps.
#[inline]
fn sums(mut gaps: &[u8]) -> impl Iterator<Item = u32> {
    let mut sum = 0;
    std::iter::from_fn(move || {
        sum += (!gaps.is_empty()).then(|| take(&mut gaps))?;
        Some(sum)
    })
}

/// Writes all [`sums`]. No branch depends on the size of a gap, because it would be mispredicted.
#[inline]
fn write_sums(gaps: &[u8], out: &mut [u32]) {
    let (mut sum, mut factor, mut count) = (0, 1, 0);
    for &byte in gaps {
        sum += u32::from(byte & 0x7f) * factor;
        out[count] = sum;
        count += usize::from(byte < 0x80);
        factor = select_unpredictable(byte < 0x80, 1, factor << 7);
    }
}
