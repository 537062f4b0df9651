//! Keeps one bit for each dimension of some points, and estimates their scores for a query.
//!
//! The bits are the signs of a point's *residual*, its difference from the list's centre. They give
//! an estimate with a known deviation (Gao and Long, "RaBitQ", 2024).

use roaring::RoaringBitmap;

use super::kernels::{
    BLOCK_ROWS, Signs, TABLE_ENTRY_MAX, Table, product, round, signed_sum, table_sums,
};
use super::shortlist::Ranked;
use super::store::resize;
use crate::paged::prefetch;

/// The bytes of a row, beside its signs.
pub(super) const ROW_BYTES: usize = size_of::<Block>() / BLOCK_ROWS;

/// The sine of the angle between a rotated vector and its signs: the root of 1 - 2/π.
const SIGN_ERROR: f64 = 0.603;

/// A scan waits mostly for memory, so it loads this many blocks ahead.
const PREFETCH_BLOCKS: usize = 2;

/// The documents that a query may find.
pub(crate) trait Filter {
    fn passes(&self, document: u32) -> bool;
}

impl Filter for RoaringBitmap {
    fn passes(&self, document: u32) -> bool {
        self.contains(document)
    }
}

/// Rows without gaps: the vectors of one partition, or all centroids.
#[derive(Clone, Debug)]
pub(super) struct List {
    /// The bytes of one row's signs.
    height: usize,
    count: usize,
    blocks: Vec<Block>,
    signs: Vec<Signs>,
}

/// A row's score is about that of the centre, plus its bias, minus its factor times the product of
/// its signs and the query.
#[derive(Clone, Debug, Default)]
struct Block {
    biases: [f32; BLOCK_ROWS],
    factors: [f32; BLOCK_ROWS],
    slots: [u32; BLOCK_ROWS],
    documents: [u32; BLOCK_ROWS],
}

impl List {
    pub(super) fn new(width: usize) -> List {
        List {
            height: width / 8,
            count: 0,
            blocks: Vec::new(),
            signs: Vec::new(),
        }
    }

    /// Adds a row. Scores that are products do not depend on the `centre`, and need no bias.
    pub(super) fn push(
        &mut self,
        residual: &[f64],
        centre: Option<&[f64]>,
        (slot, document): (u32, u32),
    ) {
        let square = product(residual, residual);
        let factor = 2.0 * square / signed_sum(residual, residual).max(f64::MIN_POSITIVE);
        let bias = centre.map_or(0.0, |it| square + factor * signed_sum(residual, it));
        let (index, lane) = (self.count / BLOCK_ROWS, self.count % BLOCK_ROWS);
        self.set_count(self.count + 1);
        let block = &mut self.blocks[index];
        block.biases[lane] = bias as f32;
        block.factors[lane] = factor as f32;
        block.slots[lane] = slot;
        block.documents[lane] = document;
        let lines = self.signs[index * self.height..].iter_mut();
        for (signs, eight) in lines.zip(residual.as_chunks::<8>().0) {
            signs[lane] = (eight.iter().rev())
                .fold(0, |byte, it| byte << 1 | u8::from(it.is_sign_positive()));
        }
    }

    /// Overwrites a row with the last one, and returns the slot of that.
    pub(super) fn swap_remove(&mut self, row: usize) -> u32 {
        let (last, height) = (self.count - 1, self.height);
        let [(to, to_lane), (from, from_lane)] =
            [row, last].map(|it| (it / BLOCK_ROWS, it % BLOCK_ROWS));
        let blocks = &mut self.blocks;
        let slot = blocks[from].slots[from_lane];
        blocks[to].biases[to_lane] = blocks[from].biases[from_lane];
        blocks[to].factors[to_lane] = blocks[from].factors[from_lane];
        blocks[to].slots[to_lane] = slot;
        blocks[to].documents[to_lane] = blocks[from].documents[from_lane];
        for line in 0..height {
            self.signs[to * height + line][to_lane] = self.signs[from * height + line][from_lane];
        }
        self.set_count(last);
        slot
    }

    pub(super) fn set_slot(&mut self, row: usize, slot: u32) {
        self.blocks[row / BLOCK_ROWS].slots[row % BLOCK_ROWS] = slot;
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Returns the memory of the rows, with the usual spare room.
    pub(super) fn bytes(&self) -> usize {
        self.blocks.len() * BLOCK_ROWS * (ROW_BYTES + self.height) * 17 / 16
    }

    /// Returns the first row that passes the filter.
    pub(super) fn first_passing(&self, filter: Option<&dyn Filter>) -> Option<usize> {
        let document = |row: usize| self.blocks[row / BLOCK_ROWS].documents[row % BLOCK_ROWS];
        (0..self.count).find(|row| filter.is_none_or(|it| it.passes(document(*row))))
    }

    /// Replaces `hopes` with the slots that may score within `limit` of the centre.
    /// `margin` is added to each product of the query and the signs. The query scans `next` afterwards.
    pub(super) fn scan(
        &self,
        next: &List,
        tables: &Tables,
        margin: f64,
        limit: f64,
        filter: Option<&dyn Filter>,
        hopes: &mut Vec<Ranked>,
    ) {
        hopes.clear();
        // Extreme vectors can make the limit NaN. It then rules out nothing.
        let limit = (limit as f32).min(f32::INFINITY);
        let mut ahead = (self.signed_blocks().chain(next.signed_blocks())).skip(PREFETCH_BLOCKS);
        for (index, (block, signs)) in self.signed_blocks().enumerate() {
            let (later, later_signs) = ahead.next().unwrap_or((block, signs));
            prefetch(&later.biases);
            prefetch(&later.factors);
            if filter.is_some() {
                prefetch(&later.documents);
            }
            let scores = tables.scores(block, signs, later_signs, margin);
            if !scores.iter().fold(false, |any, it| any | (*it <= limit)) {
                continue;
            }
            // A branch for each row would often be mispredicted.
            let rows = scores.iter().enumerate();
            let mut near = rows.fold(0, |all, (lane, it)| all | u32::from(*it <= limit) << lane);
            near &= u32::MAX >> BLOCK_ROWS.saturating_sub(self.count - index * BLOCK_ROWS);
            while near != 0 {
                let lane = near.trailing_zeros() as usize;
                near &= near - 1;
                if filter.is_none_or(|it| it.passes(block.documents[lane])) {
                    hopes.push(Ranked(scores[lane].into(), block.slots[lane]));
                }
            }
        }
    }

    /// Returns the score of each row, less that of the centre. `margin` is as in [`List::scan`].
    pub(super) fn scores(&self, tables: &Tables, margin: f64) -> Vec<f32> {
        let blocks = self.signed_blocks();
        let scores = blocks.map(|(block, signs)| tables.scores(block, signs, signs, margin));
        let mut scores = Vec::from_iter(scores).into_flattened();
        scores.truncate(self.count);
        scores
    }

    fn signed_blocks(&self) -> impl Iterator<Item = (&Block, &[Signs])> {
        self.blocks.iter().zip(self.signs.chunks_exact(self.height))
    }

    fn set_count(&mut self, count: usize) {
        let block_count = count.div_ceil(BLOCK_ROWS);
        self.count = count;
        if block_count != self.blocks.len() {
            resize(&mut self.blocks, block_count, Block::default());
            resize(&mut self.signs, block_count * self.height, [0; BLOCK_ROWS]);
        }
    }
}

/// Gives the product of a query and any signs: `least`, plus `step` times the sum of the entries.
pub(super) struct Tables {
    pairs: Vec<[Table; 2]>,
    least: f64,
    step: f64,
    /// The variance that the rounding of the query adds to a product.
    variance: f64,
}

impl Tables {
    pub(super) fn new(point: &[f64]) -> Tables {
        // Byte n of a mask is one if the mask's sign is positive in pattern n.
        const MASKS: [i64; 3] = [
            0x0100_0100_0100_0100,
            0x0101_0000_0101_0000,
            0x0101_0101_0000_0000,
        ];
        const ONES: i64 = 0x0101_0101_0101_0101;
        let fours = point.as_chunks::<4>().0;
        // The rounding of four numbers can add two to an entry.
        let entry_max = TABLE_ENTRY_MAX.min(usize::from(u16::MAX) / fours.len()) - 2;
        let reach = |four: &[f64; 4]| four.iter().map(|it| it.abs()).sum::<f64>();
        let unit = (fours.iter().map(reach).fold(0.0, f64::max) / entry_max as f64).max(1e-300);
        let mut integers = vec![0; point.len()];
        let (_, error_square) = round(point, 1.0 / unit, &mut integers);
        let mut pairs = vec![[[0; 32]; 2]; fours.len() / 2];
        for (table, four) in pairs
            .as_flattened_mut()
            .iter_mut()
            .zip(integers.as_chunks::<4>().0)
        {
            // An entry sums the magnitudes whose signs match its pattern. One word holds eight entries.
            let four = four.map(i64::from);
            let start = four.iter().map(|it| (-it).max(0)).sum::<i64>() * ONES;
            let low = (four.iter().zip(MASKS)).fold(start, |sum, (it, mask)| sum + it * mask);
            let [low, high] = [low, low + four[3] * ONES].map(i64::to_le_bytes);
            table.copy_from_slice([low, high, low, high].as_flattened());
        }
        let magnitude: i32 = integers.iter().map(|it| i32::from(it.abs())).sum();
        Tables {
            pairs,
            least: -unit * f64::from(magnitude),
            step: 2.0 * unit,
            variance: unit * unit * error_square,
        }
    }

    /// Returns the standard deviation of a product with signs, for a query at this distance from their centre.
    pub(super) fn deviation(&self, distance: f64) -> f64 {
        (SIGN_ERROR * SIGN_ERROR * distance * distance + self.variance).sqrt()
    }

    #[inline]
    fn scores(
        &self,
        block: &Block,
        signs: &[Signs],
        later: &[Signs],
        margin: f64,
    ) -> [f32; BLOCK_ROWS] {
        let (step, least) = (self.step as f32, (self.least + margin) as f32);
        let (sums, mut scores) = (table_sums(&self.pairs, signs, later), block.biases);
        for lane in 0..BLOCK_ROWS {
            scores[lane] -= block.factors[lane] * (step * f32::from(sums[lane]) + least);
        }
        scores
    }
}
