//! Joins the rows of all shards, and writes the reply of FT.SEARCH.

use resp::{Encoder, Protocol, write_double};

use super::{Content, Hits, Row, Search, SortValue};
use crate::{Budget, Error};

/// The most bytes that a reply has around one row, and around one field.
const ROW_FRAME_BYTES: usize = 192;
const FIELD_FRAME_BYTES: usize = 32;

impl Search {
    /// Writes nothing if it fails.
    pub(crate) fn finish(
        &self,
        parts: Vec<Hits>,
        budget: &mut Budget,
        out: &mut Encoder<'_>,
    ) -> Result<(), Error> {
        let mut total = parts
            .iter()
            .fold(0, |sum: u64, it| sum.saturating_add(it.total));
        let row_count: usize = parts.iter().map(|it| it.rows.len()).sum();
        budget.charge(row_count * (1 + row_count.max(1).ilog2() as usize))?;
        budget.charge_bytes(row_count * size_of::<&Row>())?;
        let mut rows = Vec::with_capacity(row_count);
        rows.extend(parts.iter().flat_map(|it| &it.rows));
        if let Some(nearest) = &self.query.nearest {
            rows.sort_unstable_by(|left, right| {
                let by_age = || (left.version, &left.key).cmp(&(right.version, &right.key));
                left.distance.total_cmp(&right.distance).then_with(by_age)
            });
            rows.truncate(nearest.count);
            total = total.min(nearest.count as u64);
        }
        rows.sort_unstable_by(|left, right| self.order(left, right));
        let page = &rows[self.offset.min(rows.len())..];
        let page = &page[..self.count.min(page.len())];
        let bytes = page.iter().map(|it| reply_bytes(it)).sum();
        budget.charge(bytes / 64)?;
        budget.charge_bytes(bytes)?;
        let total = i64::try_from(total).unwrap_or(i64::MAX);
        match out.protocol() {
            Protocol::Resp2 => self.write_array(total, page, out),
            Protocol::Resp3 => self.write_map(total, page, out),
        }
        Ok(())
    }

    fn write_array(&self, total: i64, rows: &[&Row], out: &mut Encoder<'_>) {
        out.array(1 + rows.len() * (1 + self.extra_count()));
        out.integer(total);
        for row in rows {
            self.write_row(row, out, |_, _| {});
        }
    }

    fn write_map(&self, total: i64, rows: &[&Row], out: &mut Encoder<'_>) {
        out.map(5);
        out.simple("attributes");
        out.array(0);
        out.simple("total_results");
        out.integer(total);
        out.simple("format");
        out.simple("STRING");
        out.simple("results");
        out.array(rows.len());
        for row in rows {
            out.map(2 + self.extra_count());
            self.write_row(row, out, |out, label| out.simple(label));
            out.simple("values");
            out.array(0);
        }
        out.simple("warning");
        out.array(0);
    }

    /// Returns the number of a row's parts behind its key.
    fn extra_count(&self) -> usize {
        usize::from(self.with_scores)
            + usize::from(self.with_sort_keys)
            + usize::from(self.content != Content::Nothing)
    }

    fn write_row(&self, row: &Row, out: &mut Encoder<'_>, label: fn(&mut Encoder<'_>, &str)) {
        label(out, "id");
        out.bulk(&row.key);
        if self.with_scores {
            label(out, "score");
            out.double(row.score);
        }
        if self.with_sort_keys {
            label(out, "sortkey");
            out.bulk_or_null(sort_key_text(&row.sort_value).as_deref());
        }
        if self.content != Content::Nothing {
            label(out, "extra_attributes");
            out.map(row.fields.len());
            for (name, value) in &row.fields {
                out.bulk(name);
                out.bulk(value);
            }
        }
    }
}

fn reply_bytes(row: &Row) -> usize {
    let fields = row
        .fields
        .iter()
        .map(|(name, value)| FIELD_FRAME_BYTES + name.len() + value.len());
    let sort_bytes = match &row.sort_value {
        SortValue::Text(text) => text.len(),
        _ => 0,
    };
    ROW_FRAME_BYTES + row.key.len() + sort_bytes + fields.sum::<usize>()
}

fn sort_key_text(value: &SortValue) -> Option<Vec<u8>> {
    match value {
        SortValue::Missing => None,
        SortValue::Text(text) => Some([b"$", &text[..]].concat()),
        SortValue::Number(number) => {
            let mut text = b"#".to_vec();
            write_double(&mut text, *number);
            Some(text)
        }
    }
}
