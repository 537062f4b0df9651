//! The edits of a long string: its length, then the blocks that differ.

use super::rope::CHUNK_BYTES;
use super::value::{FLAT_BYTES_MAX, StringValue};
use crate::data::Garbage;
use crate::data::values::MalformedPiece;
use crate::data::values::edits::{Compared, Cursor, Edit, Editable, Edits};

const GROW: u8 = 0;
const WRITE: u8 = 1;

/// The bytes that one changed bit costs.
const BLOCK_BYTES: usize = 128;

/// The length of the longest string.
const LENGTH_MAX: u64 = 512 << 20;

impl Editable for StringValue {
    fn is_editable(&self) -> bool {
        self.is_longer_than(FLAT_BYTES_MAX) && self.length() as u64 <= LENGTH_MAX
    }

    fn compare(&self, old: &Self, cursor: &mut Cursor, edits: &mut Edits) -> Compared {
        let (start, length, old_length) = (cursor.offset, self.length(), old.length());
        if length < old_length {
            return Compared::Unrelated;
        } else if start == length {
            return Compared::All;
        } else if start == 0 {
            edits.push(GROW, &[length as u64], &[]);
        }
        let end = length.min(start + CHUNK_BYTES);
        cursor.offset = end;
        let old_range = start.min(old_length)..end.min(old_length);
        let read_bytes = self.with_range(start..end, |new| match old_range.is_empty() {
            true => compare_chunk(start, &[], new, edits),
            false => old.with_range(old_range, |old| compare_chunk(start, old, new, edits)),
        });
        Compared::Part(read_bytes)
    }

    fn apply(&mut self, edit: Edit<'_>, _: &mut Garbage) -> Result<(), MalformedPiece> {
        match edit {
            (GROW, &[length @ 0..=LENGTH_MAX], []) => _ = self.grow(length as usize),
            (WRITE, &[offset], [bytes])
                if offset.saturating_add(bytes.len() as u64) <= self.length() as u64 =>
            {
                self.write(offset as usize, bytes);
            }
            _ => return Err(MalformedPiece),
        }
        Ok(())
    }
}

/// Compares the bytes from `start` on. Zeros follow the end of `old`. Returns the bytes that it has read.
fn compare_chunk(start: usize, old: &[u8], new: &[u8], edits: &mut Edits) -> usize {
    if std::ptr::eq(old, new) {
        return 0;
    }
    let mut old_blocks = old.chunks(BLOCK_BYTES);
    for (index, block) in new.chunks(BLOCK_BYTES).enumerate() {
        let added = block.strip_prefix(old_blocks.next().unwrap_or_default());
        if added.is_none_or(|added| !([0; BLOCK_BYTES].starts_with(added))) {
            edits.push(WRITE, &[(start + index * BLOCK_BYTES) as u64], &[block]);
        }
    }
    new.len()
}
