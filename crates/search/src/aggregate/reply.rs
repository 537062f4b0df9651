//! Encodes the rows of an aggregation.

use std::collections::BTreeSet;
use std::ops::Range;

use resp::{Encoder, Protocol};

use super::load::Input;
use super::steps::Row;
use super::value::{Value, search_depth};
use crate::budget::heap_bytes;
use crate::{Budget, Error};

/// The most bytes of a row beside its pairs, and of a pair beside its name and value.
const ROW_BYTES: usize = 64;
const PAIR_BYTES: usize = 32;

/// The size up to which the chunks of a table grow, unless one row is larger.
const CHUNK_BYTES: usize = 64 << 10;

const STEP_NS: f64 = 30.0;

#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: Vec<u8>,
    pub(super) cell: usize,
}

/// The form of the reply's rows.
#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) columns: Vec<Column>,
    /// The fields that `LOAD *` leaves out: the columns, LANGUAGE_FIELD and SCORE_FIELD.
    pub(super) names: BTreeSet<Vec<u8>>,
    /// The cells of the columns that come from the document, each with its source.
    pub(super) inputs: Vec<(usize, Input)>,
    /// True if the reply has all other fields of each document.
    pub(super) loads_all: bool,
    /// True for FT.HYBRID, which has the same form in both protocols.
    pub(super) is_hybrid: bool,
}

impl Layout {
    /// Loads the values that only the reply needs.
    pub(super) fn complete(&self, row: &mut Row<'_>, budget: &mut Budget) -> Result<(), Error> {
        for (cell, input) in &self.inputs {
            row.load(*cell, input, budget)?;
        }
        match self.loads_all {
            true => row.load_fields(budget),
            false => Ok(()),
        }
    }

    /// Returns the most bytes of a row's encoding.
    pub(super) fn bytes_of(&self, row: &Row<'_>) -> usize {
        let cells = (self.columns.iter()).map(|it| it.name.len() + row.cells[it.cell].bytes());
        let fields = row.fields.iter().map(|it| it.0.len() + it.1.len());
        ROW_BYTES + cells.chain(fields).map(|it| it + PAIR_BYTES).sum::<usize>()
    }

    /// Returns the steps of a row's encoding.
    pub(super) fn steps_of(&self, row: &Row<'_>) -> usize {
        let pairs = 4 * self.columns.len() + row.fields.len() * search_depth(self.names.len());
        pairs + self.bytes_of(row) / 32
    }

    /// Returns its memory. A compiled path takes many times its text.
    pub(super) fn bytes(&self) -> usize {
        let names = self.columns.iter().map(|it| 128 + 2 * it.name.len());
        let inputs = self.inputs.iter().map(|it| 256 + 32 * it.1.path_bytes());
        names.chain(inputs).sum()
    }

    pub(super) fn write_row(&self, row: &Row<'_>, out: &mut Encoder<'_>) {
        let is_wrapped = out.protocol() == Protocol::Resp3 && !self.is_hybrid;
        if is_wrapped {
            out.map(2);
            out.simple("extra_attributes");
        }
        let columns = self
            .columns
            .iter()
            .filter(|it| !matches!(row.cells[it.cell], Value::Missing));
        let fields = row.fields.iter().filter(|it| !self.names.contains(&it.0));
        out.map(columns.clone().count() + fields.clone().count());
        for column in columns {
            out.bulk(&column.name);
            row.cells[column.cell].write(out);
        }
        for (name, value) in fields {
            out.bulk(name);
            out.bulk(value);
        }
        if is_wrapped {
            out.simple("values");
            out.array(0);
        }
    }
}

/// Encoded rows.
#[derive(Debug)]
pub(crate) struct Table {
    protocol: Protocol,
    /// Whole rows, and the offset of the first. One growing buffer would leave its earlier copies with the allocator,
    /// which keeps them for a while: several times the bytes that the budget has seen.
    chunks: Vec<(usize, Vec<u8>)>,
    /// The memory of all chunks but the last.
    full_bytes: usize,
    count: usize,
}

impl Table {
    pub(super) fn new(protocol: Protocol) -> Table {
        Table {
            protocol,
            chunks: Vec::new(),
            full_bytes: 0,
            count: 0,
        }
    }

    pub(super) fn add(
        &mut self,
        layout: &Layout,
        row: &Row<'_>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        budget.charge(layout.steps_of(row))?;
        let needed = layout.bytes_of(row);
        let len = self.len();
        match self.chunks.last_mut() {
            Some((_, last)) if last.capacity() - last.len() >= needed => {}
            // A small table stays in one chunk.
            Some((_, last)) if len + needed <= CHUNK_BYTES => {
                let capacity = (len + needed).max(last.capacity() + len / 4);
                budget.charge_bytes(capacity - last.capacity())?;
                last.reserve_exact(capacity - len);
            }
            _ => {
                let capacity = (len.min(CHUNK_BYTES) / needed).max(1) * needed;
                budget.charge_bytes(capacity)?;
                self.full_bytes += self.last_bytes();
                self.chunks.push((len, Vec::with_capacity(capacity)));
            }
        }
        let (_, chunk) = self.chunks.last_mut().expect("a chunk with room");
        layout.write_row(row, &mut Encoder::new(chunk, self.protocol));
        self.count += 1;
        Ok(())
    }

    /// Frees the spare room after the last row.
    pub(super) fn close(&mut self) {
        if let Some((_, chunk)) = self.chunks.last_mut() {
            chunk.shrink_to_fit();
        }
        self.chunks.shrink_to_fit();
    }

    /// Returns the length of the rows' encoding.
    pub(super) fn len(&self) -> usize {
        self.chunks.last().map_or(0, |it| it.0 + it.1.len())
    }

    /// Returns its memory.
    pub(super) fn bytes(&self) -> usize {
        let list = self.chunks.capacity() * size_of::<(usize, Vec<u8>)>();
        heap_bytes(list) + self.full_bytes + self.last_bytes()
    }

    fn last_bytes(&self) -> usize {
        self.chunks
            .last()
            .map_or(0, |it| heap_bytes(it.1.capacity()))
    }

    /// Writes a range of the rows' encoding.
    pub(super) fn copy(&self, range: Range<usize>, out: &mut Encoder<'_>) {
        let first = (self.chunks).partition_point(|it| it.0 + it.1.len() <= range.start);
        for (start, chunk) in (self.chunks[first..].iter()).take_while(|it| it.0 < range.end) {
            out.raw(&chunk[range.start.saturating_sub(*start)..chunk.len().min(range.end - start)]);
        }
    }

    /// Writes the whole reply. Its total includes the rows that a limit has cut.
    pub(super) fn write(
        &self,
        layout: &Layout,
        cut_count: usize,
        budget: &mut Budget,
        out: &mut Encoder<'_>,
    ) -> Result<(), Error> {
        budget.charge(self.len() / 64)?;
        budget.charge_bytes(self.len())?;
        let total = self.count.saturating_add(cut_count);
        match layout.is_hybrid {
            true => self.write_hybrid(total, budget.steps_taken(), out),
            false => write_frame(total, self.count, out, &mut |out| {
                self.copy(0..self.len(), out)
            }),
        }
        Ok(())
    }

    /// The crate has no clock, so the time is an estimate from the steps.
    fn write_hybrid(&self, total: usize, steps: u64, out: &mut Encoder<'_>) {
        out.map(4);
        out.simple("total_results");
        out.integer(i64::try_from(total).unwrap_or(i64::MAX));
        out.simple("results");
        out.array(self.count);
        self.copy(0..self.len(), out);
        out.simple("warnings");
        out.array(0);
        out.simple("execution_time");
        out.double(steps as f64 * STEP_NS / 1e6);
    }
}

/// Writes a reply around `count` rows.
pub(super) fn write_frame(
    total: usize,
    count: usize,
    out: &mut Encoder<'_>,
    write_rows: &mut dyn FnMut(&mut Encoder<'_>),
) {
    let total = i64::try_from(total).unwrap_or(i64::MAX);
    if out.protocol() == Protocol::Resp2 {
        out.array(1 + count);
        out.integer(total);
        return write_rows(out);
    }
    out.map(5);
    out.simple("attributes");
    out.array(0);
    out.simple("total_results");
    out.integer(total);
    out.simple("format");
    out.simple("STRING");
    out.simple("results");
    out.array(count);
    write_rows(out);
    out.simple("warning");
    out.array(0);
}
