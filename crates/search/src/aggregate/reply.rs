//! Encodes the rows of an aggregation.

use std::collections::BTreeSet;

use resp::{Encoder, Protocol};

use super::steps::Row;
use super::value::{Value, search_depth};
use crate::{Budget, Error};

/// The most bytes of a row beside its pairs, and of a pair beside its name and value.
const ROW_BYTES: usize = 64;
const PAIR_BYTES: usize = 32;

#[derive(Debug)]
pub(super) struct Column {
    pub(super) name: Vec<u8>,
    pub(super) cell: usize,
}

/// The finished rows.
pub(super) struct Table<'a> {
    columns: &'a [Column],
    /// A column hides the field of `LOAD *` that has its name.
    names: BTreeSet<&'a [u8]>,
    pub(super) rows: &'a [Row],
    pub(super) total: usize,
    /// The work and the memory of encoding all rows once.
    steps: usize,
    bytes: usize,
}

impl<'a> Table<'a> {
    /// Charges one encoding of the rows.
    pub(super) fn new(
        columns: &'a [Column],
        rows: &'a [Row],
        total: usize,
        budget: &mut Budget,
    ) -> Result<Table<'a>, Error> {
        let names = BTreeSet::from_iter(columns.iter().map(|it| &it.name[..]));
        let (mut steps, mut bytes) = (0_usize, 0_usize);
        for row in rows {
            budget.charge(1 + (columns.len() + row.fields.len()) / 4)?;
            let cells = columns
                .iter()
                .map(|it| it.name.len() + row.cells[it.cell].bytes());
            let fields = row.fields.iter().map(|it| it.0.len() + it.1.len());
            let row_bytes =
                ROW_BYTES + cells.chain(fields).map(|it| it + PAIR_BYTES).sum::<usize>();
            bytes = bytes.saturating_add(row_bytes);
            steps =
                steps.saturating_add(row_bytes / 16 + row.fields.len() * search_depth(names.len()));
        }
        let table = Table {
            columns,
            names,
            rows,
            total,
            steps,
            bytes,
        };
        table.charge(budget).map(|()| table)
    }

    /// Charges another encoding of the rows.
    pub(super) fn charge(&self, budget: &mut Budget) -> Result<(), Error> {
        budget.charge_bytes(self.bytes)?;
        budget.charge(self.steps)
    }

    pub(super) fn write(&self, out: &mut Encoder<'_>) {
        write_frame(self.total, self.rows.len(), out, &mut |out| {
            self.rows.iter().for_each(|it| self.write_row(it, out));
        });
    }

    pub(super) fn write_row(&self, row: &Row, out: &mut Encoder<'_>) {
        let is_map = out.protocol() == Protocol::Resp3;
        if is_map {
            out.map(2);
            out.simple("extra_attributes");
        }
        let columns = self
            .columns
            .iter()
            .filter(|it| !matches!(row.cells[it.cell], Value::Missing));
        let fields = row
            .fields
            .iter()
            .filter(|it| !self.names.contains(&it.0[..]));
        out.map(columns.clone().count() + fields.clone().count());
        for column in columns {
            out.bulk(&column.name);
            row.cells[column.cell].write(out);
        }
        for (name, value) in fields {
            out.bulk(name);
            out.bulk(value);
        }
        if is_map {
            out.simple("values");
            out.array(0);
        }
    }
}

/// Writes a reply around `count` rows.
pub(super) fn write_frame(
    total: usize,
    count: usize,
    out: &mut Encoder<'_>,
    write_rows: &mut dyn FnMut(&mut Encoder<'_>),
) {
    if out.protocol() == Protocol::Resp2 {
        out.array(1 + count);
        out.integer(total as i64);
        return write_rows(out);
    }
    out.map(5);
    out.simple("attributes");
    out.array(0);
    out.simple("total_results");
    out.integer(total as i64);
    out.simple("format");
    out.simple("STRING");
    out.simple("results");
    out.array(count);
    write_rows(out);
    out.simple("warning");
    out.array(0);
}
