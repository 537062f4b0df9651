//! KEYS and SCAN.
//!
//! # Cursors
//! A *cell* is a range of keyspace positions. A reply always ends at a cell boundary, and the cursor
//! names the next cell. Two keys rarely share a cell.
//!
//! | form | bits, from the highest | written |
//! |---|---|---|
//! | short | 14 of the slot, 24 of the hash, 8 of [`SHORT_MARK`] | from feature level 5 |
//! | long | 14 of the slot, 39 of the hash | below it |
//!
//! A short cursor has at most 14 digits, so Lua prints it exactly. Level 5 reads both forms, so a scan
//! continues across the upgrade. Only one long cursor in 32,768 looks like a short one.
//!
//! Cursors need no server state, so they stay valid on every replica and across leader changes. A
//! key that exists throughout a scan is returned exactly once; Redis promises at least once.

use resp::Encoder;

use crate::data::{EntryRef, Position};
use crate::runtime::ReadContext;
use crate::syntax::{errors, glob, or_reply, parse_integer};
use crate::system::NEWER_OPTIONS_LEVEL;
use crate::work::{Rows, steps};

/// The lowest bits of a short cursor.
const SHORT_MARK: u64 = 0xA7;

/// The short cursors of SCAN, as a relay joins them across shards.
pub mod cursor {
    use super::SHORT_MARK;
    use crate::data::SLOT_COUNT;

    /// The length of a cursor.
    pub const BITS: u32 = 46;

    const SLOT_SHIFT: u32 = BITS - SLOT_COUNT.ilog2();

    /// Returns the slot in which a scan continues. Higher bits are ignored.
    pub fn slot(cursor: u64) -> u16 {
        (cursor >> SLOT_SHIFT) as u16 % SLOT_COUNT
    }

    /// Returns the cursor at the start of a slot.
    pub fn of_slot(slot: u16) -> u64 {
        u64::from(slot) << SLOT_SHIFT | SHORT_MARK
    }
}

/// The number of keys that a call examines without COUNT.
const COUNT_DEFAULT: usize = 10;

/// `KEYS pattern`
pub(crate) fn keys(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let filter = Filter {
        pattern: Some(args[1]),
        type_name: None,
    };
    reply_keys(context, &filter, 0, usize::MAX, out, |_, _| ());
}

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`
pub(crate) fn scan(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let cursor = or_reply!(out, context.parse_cursor(args[1]));
    let mut filter = Filter {
        pattern: None,
        type_name: None,
    };
    let mut count_max = COUNT_DEFAULT;
    for option in args[2..].chunks(2) {
        let &[name, value] = option else {
            return out.error(errors::SYNTAX);
        };
        if name.eq_ignore_ascii_case(b"count") {
            let count = or_reply!(out, parse_integer(value).ok_or(errors::NOT_AN_INTEGER));
            match usize::try_from(count) {
                Ok(count) if count > 0 => count_max = count,
                _ => return out.error(errors::SYNTAX),
            }
        } else if name.eq_ignore_ascii_case(b"match") {
            filter.pattern = Some(value);
        } else if name.eq_ignore_ascii_case(b"type") {
            filter.type_name = Some(value);
        } else {
            return out.error(errors::SYNTAX);
        }
    }
    reply_keys(context, &filter, cursor, count_max, out, |next, out| {
        out.array(2);
        out.bulk_i64(next as i64);
    });
}

/// Examines about `count_max` keys from `cursor` on, and replies with those that match. Before
/// that, calls `begin_reply` with the next cursor.
fn reply_keys(
    context: &ReadContext<'_>,
    filter: &Filter<'_>,
    cursor: u64,
    count_max: usize,
    out: &mut Encoder<'_>,
    begin_reply: impl FnOnce(u64, &mut Encoder<'_>),
) {
    let (mut task, mut walk) = context.task::<Walk>();
    task.once(|| walk.cursor = cursor);
    task.repeat_until(0..count_max, steps::REPLY, |part| {
        if walk.examined < part.end {
            walk.cursor = walk.advance(context, filter, part.end);
        }
        walk.cursor == 0
    });
    let found = &walk.found;
    task.once(|| {
        begin_reply(walk.cursor, out);
        out.array(found.len());
    });
    task.walk(
        0..found.len(),
        false,
        |part| found.range(part),
        |key| out.bulk(key.bytes),
    );
    task.finish(context.work(), walk);
}

/// The progress of one KEYS or SCAN.
#[derive(Default)]
struct Walk {
    cursor: u64,
    examined: usize,
    found: Rows,
}

impl Walk {
    /// Continues until `count_max` entries and the rest of the last cell are examined. Returns the
    /// next cursor, or 0 at the end.
    fn advance(&mut self, context: &ReadContext<'_>, filter: &Filter<'_>, count_max: usize) -> u64 {
        let form = match context.state().feature_level() {
            NEWER_OPTIONS_LEVEL.. => CursorForm::SHORT,
            _ => CursorForm::LONG,
        };
        let first = form.position(self.cursor);
        let Some(first) = first.or_else(|| CursorForm::LONG.position(self.cursor)) else {
            return 0;
        };
        let mut last_cell = first.0 >> form.cell_bits;
        for (position, entry) in context.database().keys().entries_from(first) {
            let cell = position.0 >> form.cell_bits;
            if self.examined >= count_max && cell != last_cell {
                return form.cursor(last_cell + 1);
            }
            self.examined += 1;
            last_cell = cell;
            if filter.matches(entry) && context.shows(entry) {
                self.found.push(&[entry.key], 0.0, 0);
            }
        }
        0
    }
}

/// A way to write the number of a cell as a cursor.
#[derive(Clone, Copy)]
struct CursorForm {
    /// The bits of a position within a cell.
    cell_bits: u32,
    mark_bits: u32,
    mark: u64,
}

impl CursorForm {
    const SHORT: CursorForm = CursorForm {
        cell_bits: 26,
        mark_bits: 8,
        mark: SHORT_MARK,
    };
    const LONG: CursorForm = CursorForm {
        cell_bits: 11,
        mark_bits: 0,
        mark: 0,
    };

    fn cursor(self, cell: u64) -> u64 {
        (cell << self.mark_bits) | self.mark
    }

    /// Returns the first position of a cursor's cell, or `None` if the cursor has another form.
    fn position(self, cursor: u64) -> Option<Position> {
        let cell = cursor >> self.mark_bits;
        let is_valid = cell <= u64::MAX >> self.cell_bits && self.cursor(cell) == cursor;
        is_valid.then_some(Position(cell << self.cell_bits))
    }
}

/// The MATCH and TYPE options.
struct Filter<'a> {
    pattern: Option<&'a [u8]>,
    /// A case-insensitive type name. An unknown one matches nothing.
    type_name: Option<&'a [u8]>,
}

impl Filter<'_> {
    fn matches(&self, entry: EntryRef<'_>) -> bool {
        let type_name = entry.value.type_name().as_bytes();
        self.pattern
            .is_none_or(|pattern| pattern == b"*" || glob::matches(pattern, entry.key))
            && self
                .type_name
                .is_none_or(|wanted| wanted.eq_ignore_ascii_case(type_name))
    }
}

#[cfg(test)]
mod tests {
    use crate::syntax::parse_cursor;

    #[test]
    fn cursors_are_read_as_strtoul_reads_them() {
        for (text, cursor) in [
            ("", Some(0)),
            ("0", Some(0)),
            ("+7", Some(7)),
            ("-1", Some(u64::MAX)),
            ("007", Some(7)),
            ("18446744073709551615", Some(u64::MAX)),
            ("18446744073709551616", None),
            ("-", None),
            (" 1", None),
            ("1 ", None),
            ("0x10", None),
        ] {
            assert_eq!(parse_cursor(text.as_bytes()), cursor, "{text:?}");
        }
    }
}
