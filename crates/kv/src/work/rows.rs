//! Intermediate results of a task, and a sort that can pause.

use std::cmp::Ordering;
use std::ops::Range;

use super::meter;
use super::task::{Task, steps};

/// The number of rows that are sorted without a pause. Longer runs are merged.
const RUN_LENGTH: usize = 1 << 10;

/// The average size from which rows are merged one by one.
const LONG_ROW_BYTES: usize = 1 << 10;

/// Byte strings with a score each. They share one allocation, so millions are freed quickly.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    bytes: Vec<u8>,
    slots: Vec<Slot>,
    /// The output of the current pass over `slots`.
    output: Vec<Slot>,
    /// The length of the sorted runs in `slots`. 0 before the first pass of a sort.
    run_length: usize,
    /// The rests of the two runs that are being merged.
    left: Range<usize>,
    right: Range<usize>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Row<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) score: f64,
    /// A number for the command's own use.
    pub(crate) tag: u64,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    start: usize,
    end: usize,
    score: f64,
    tag: u64,
}

impl Rows {
    /// Makes room for rows of `bytes`, or stops the command at once if they would not fit.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        meter::require_bytes(bytes);
        self.bytes.reserve_exact(bytes);
    }

    /// Adds a row that holds the concatenation of `pieces`.
    pub(crate) fn push(&mut self, pieces: &[&[u8]], score: f64, tag: u64) {
        let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
        // A sort needs each slot twice.
        meter::charge_stored(bytes + 2 * size_of::<Slot>());
        let start = self.bytes.len();
        for piece in pieces {
            self.bytes.extend_from_slice(piece);
        }
        let end = self.bytes.len();
        self.slots.push(Slot {
            start,
            end,
            score,
            tag,
        });
    }

    /// Sorts the rows. Equal rows keep their order.
    pub(crate) fn sort(&mut self, task: &mut Task, compare: impl Fn(Row<'_>, Row<'_>) -> Ordering) {
        task.repeat_until(0..usize::MAX, steps::VISIT, |part| {
            self.sort_some(part.len(), &compare)
        });
    }

    /// Replaces each run of rows with equal bytes by its first row, with the score that `join` returns.
    pub(crate) fn join_equal(
        &mut self,
        task: &mut Task,
        mut join: impl FnMut(&mut dyn Iterator<Item = Row<'_>>) -> f64,
    ) {
        task.repeat(0..self.len(), steps::VISIT, |part| {
            for index in part {
                let row = self.slots[index].row(&self.bytes);
                meter::charge_read(row.bytes.len());
                if self
                    .output
                    .last()
                    .is_none_or(|last| last.row(&self.bytes).bytes != row.bytes)
                {
                    let rest = self.slots[index..].iter().map(|slot| slot.row(&self.bytes));
                    let score = join(&mut rest.take_while(|other| other.bytes == row.bytes));
                    self.output.push(Slot {
                        score,
                        ..self.slots[index]
                    });
                }
            }
        });
        task.once(|| self.end_pass());
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn range(&self, range: Range<usize>) -> impl DoubleEndedIterator<Item = Row<'_>> {
        let rows = self.slots[range].iter().map(|slot| slot.row(&self.bytes));
        rows.inspect(|row| meter::charge_read(row.bytes.len()))
    }

    /// Continues a bottom-up merge sort for about `comparisons_max` comparisons. Returns true when it is done.
    fn sort_some(
        &mut self,
        comparisons_max: usize,
        compare: &impl Fn(Row<'_>, Row<'_>) -> Ordering,
    ) -> bool {
        // A run of long rows would take too long without a pause.
        let first_length = match self.bytes.len() / self.len().max(1) {
            ..LONG_ROW_BYTES => RUN_LENGTH,
            _ => 1,
        };
        let mut comparisons = 0;
        while self.run_length < self.len() {
            if comparisons >= comparisons_max {
                return false;
            }
            if self.run_length == 0 {
                let start = self.output.len();
                let end = self.len().min(start + first_length);
                // The library's sort may compare differently in another release, so this is a formula.
                let levels = (end - start).ilog2() as usize + 1;
                let run = self.slots[start..end].iter();
                let run_bytes: usize = run.map(|slot| slot.end - slot.start).sum();
                meter::charge(levels * (end - start + run_bytes / meter::READ_BYTES_PER_STEP));
                self.output.extend_from_slice(&self.slots[start..end]);
                let bytes = &self.bytes;
                self.output[start..].sort_by(|a, b| compare(a.row(bytes), b.row(bytes)));
                comparisons += (end - start) * levels;
            } else {
                self.merge_one(compare);
                comparisons += 1;
            }
            if self.output.len() == self.len() {
                self.end_pass();
                self.run_length = first_length.max(2 * self.run_length);
            }
        }
        self.run_length = 0;
        true
    }

    fn merge_one(&mut self, compare: &impl Fn(Row<'_>, Row<'_>) -> Ordering) {
        if self.left.is_empty() && self.right.is_empty() {
            let start = self.output.len();
            let middle = self.len().min(start + self.run_length);
            self.left = start..middle;
            self.right = middle..self.len().min(middle + self.run_length);
        }
        let row = |index: usize| self.slots[index].row(&self.bytes);
        let takes_left = self.right.is_empty()
            || (!self.left.is_empty()
                && compare(row(self.left.start), row(self.right.start)).is_le());
        let run = match takes_left {
            true => &mut self.left,
            false => &mut self.right,
        };
        let slot = self.slots[run.start];
        meter::charge_read(slot.end - slot.start);
        self.output.push(slot);
        run.start += 1;
    }

    fn end_pass(&mut self) {
        std::mem::swap(&mut self.slots, &mut self.output);
        self.output.clear();
    }
}

impl Row<'_> {
    /// Orders by score, then by bytes.
    pub(crate) fn by_score(left: Row<'_>, right: Row<'_>) -> Ordering {
        let by_score = left
            .score
            .partial_cmp(&right.score)
            .unwrap_or(Ordering::Equal);
        by_score.then_with(|| left.bytes.cmp(right.bytes))
    }

    /// Orders by the lower half of the tag, then by bytes.
    pub(crate) fn by_tag(left: Row<'_>, right: Row<'_>) -> Ordering {
        (left.tag as u32, left.bytes).cmp(&(right.tag as u32, right.bytes))
    }
}

impl Slot {
    fn row(self, bytes: &[u8]) -> Row<'_> {
        Row {
            bytes: &bytes[self.start..self.end],
            score: self.score,
            tag: self.tag,
        }
    }
}
