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
use shards::{SlotRange, SlotSet};

use crate::data::{EntryRef, Position, SLOT_COUNT};
use crate::runtime::{CommandSpec, ReadContext, ShardRule};
use crate::syntax::{errors, glob, or_reply, parse_integer};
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
    let selection = Selection::of_pattern(args[1]);
    reply_keys(context, &selection, usize::MAX, out, |_, _| ());
}

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`
pub(crate) fn scan(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (selection, count_max) = or_reply!(out, parse_scan(context, args));
    reply_keys(context, &selection, count_max, out, |next, out| {
        out.array(2);
        out.bulk_i64(next as i64);
    });
}

/// Returns the selection of a SCAN, and its COUNT.
fn parse_scan<'a>(
    context: &ReadContext<'_>,
    args: &[&'a [u8]],
) -> Result<(Selection<'a>, usize), &'static str> {
    let mut selection = Selection {
        cursor: Some(context.parse_cursor(args[1])?),
        ..Selection::default()
    };
    let mut count_max = COUNT_DEFAULT;
    for option in args[2..].chunks(2) {
        let &[name, value] = option else {
            return Err(errors::SYNTAX);
        };
        if name.eq_ignore_ascii_case(b"count") {
            match usize::try_from(parse_integer(value).ok_or(errors::NOT_AN_INTEGER)?) {
                Ok(count) if count > 0 => count_max = count,
                _ => return Err(errors::SYNTAX),
            }
        } else if name.eq_ignore_ascii_case(b"match") {
            selection.pattern = Some(value);
        } else if name.eq_ignore_ascii_case(b"type") {
            selection.type_name = Some(value);
        } else {
            return Err(errors::SYNTAX);
        }
    }
    Ok((selection, count_max))
}

/// Examines about `count_max` keys from the cursor on, and replies with those that match. Before
/// that, calls `begin_reply` with the next cursor.
fn reply_keys(
    context: &ReadContext<'_>,
    selection: &Selection<'_>,
    count_max: usize,
    out: &mut Encoder<'_>,
    begin_reply: impl FnOnce(u64, &mut Encoder<'_>),
) {
    let (mut task, mut walk) = context.task::<Walk>();
    task.once(|| walk.cursor = selection.cursor.unwrap_or(0));
    task.repeat_until(0..count_max, steps::REPLY, |part| {
        if walk.examined < part.end {
            walk.cursor = walk.advance(context, selection, part.end);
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
    fn advance(
        &mut self,
        context: &ReadContext<'_>,
        selection: &Selection<'_>,
        count_max: usize,
    ) -> u64 {
        let form = CursorForm::of(context);
        let Some(first) = form.start(self.cursor) else {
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
            if selection.takes_name(entry.key)
                && selection.takes_type(entry)
                && context.shows(entry)
            {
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

    fn of(context: &ReadContext<'_>) -> CursorForm {
        match context.state().feature_level() {
            levels::NEWER_OPTIONS.. => CursorForm::SHORT,
            _ => CursorForm::LONG,
        }
    }

    /// Returns the position at which a cursor of this form, or a long one, continues.
    fn start(self, cursor: u64) -> Option<Position> {
        (self.position(cursor)).or_else(|| CursorForm::LONG.position(cursor))
    }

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

/// The keys that a command asks for. The default selects all.
#[derive(Default)]
pub(crate) struct Selection<'a> {
    /// The start of a page of SCAN.
    cursor: Option<u64>,
    pattern: Option<&'a [u8]>,
    /// A case-insensitive type name. An unknown one matches nothing.
    type_name: Option<&'a [u8]>,
}

impl<'a> Selection<'a> {
    /// Takes any command that counts or lists keys.
    pub(crate) fn of(context: &ReadContext<'_>, spec: &CommandSpec, args: &[&'a [u8]]) -> Self {
        match spec.shard_rule {
            ShardRule::KeyList => Selection::of_pattern(args[1]),
            ShardRule::KeyScan => parse_scan(context, args).unwrap_or_default().0,
            _ => Selection::default(),
        }
    }

    fn of_pattern(pattern: &'a [u8]) -> Self {
        Selection {
            pattern: Some(pattern),
            ..Selection::default()
        }
    }

    /// Returns the lent keys of some slots that may belong into a reply. A lent key keeps its position at its home, so
    /// it belongs to one page of a SCAN, wherever it is.
    pub(crate) fn lent_keys(
        &self,
        context: &ReadContext<'_>,
        slots: &SlotSet,
        reply: &[u8],
    ) -> Vec<Vec<u8>> {
        let Some((first, end)) = self.page(context, reply) else {
            return Vec::new();
        };
        let last_slot = end.map_or(SLOT_COUNT - 1, Position::slot);
        let slots = slots.within(&SlotRange::new(first.slot(), last_slot).into());
        let is_in_page = |key: &[u8]| {
            let position = context.database().keys().position(key);
            position >= first && end.is_none_or(|end| position < end)
        };
        let lent = context.state().lent_keys(slots.ranges());
        let selected = lent.filter(|key| is_in_page(key) && self.takes_name(key));
        selected.map(<[u8]>::to_vec).collect()
    }

    pub(crate) fn takes_type(&self, entry: EntryRef<'_>) -> bool {
        let type_name = entry.true_type_name().as_bytes();
        (self.type_name).is_none_or(|wanted| wanted.eq_ignore_ascii_case(type_name))
    }

    fn takes_name(&self, key: &[u8]) -> bool {
        (self.pattern).is_none_or(|pattern| pattern == b"*" || glob::matches(pattern, key))
    }

    /// Returns the first position that a reply covers, and its end unless that is the end of the keyspace.
    fn page(
        &self,
        context: &ReadContext<'_>,
        reply: &[u8],
    ) -> Option<(Position, Option<Position>)> {
        let Some(cursor) = self.cursor else {
            return Some((Position::FIRST, None));
        };
        // The third line of a reply to SCAN is the next cursor.
        let line = reply.split(|byte| *byte == b'\n').nth(2)?;
        let next = parse_integer(line.trim_ascii_end())?.cast_unsigned();
        let form = CursorForm::of(context);
        Some((form.start(cursor)?, form.start(next).filter(|_| next != 0)))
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
