//! The edits of a large filter: its header, then the edits of its bits as a string.

use rdb::bloom::Header;

use super::sizes::BYTES_MAX;
use super::value::BloomValue;
use crate::data::Garbage;
use crate::data::values::MalformedPiece;
use crate::data::values::edits::{Compared, Cursor, Edit, Editable, Edits};

/// The lower tags are those of strings.
const HEADER: u8 = 16;

impl Editable for BloomValue {
    fn is_editable(&self) -> bool {
        self.bits().is_editable()
    }

    fn compare(&self, old: &Self, cursor: &mut Cursor, edits: &mut Edits) -> Compared {
        if cursor.pass > 0 {
            return self.bits().compare(old.bits(), cursor, edits);
        } else if self.bits().length() < old.bits().length() {
            return Compared::Unrelated;
        } else if self.header() != old.header() {
            edits.push(HEADER, &[], &[&self.header().encode()]);
        }
        cursor.advance(None)
    }

    fn apply(&mut self, edit: Edit<'_>, garbage: &mut Garbage) -> Result<(), MalformedPiece> {
        if let (HEADER, [], [header]) = edit {
            let lengths = self.bits().length() as u64..=BYTES_MAX;
            let header = Header::decode(header).filter(|it| lengths.contains(&it.bytes()));
            let header = header.ok_or(MalformedPiece)?;
            let filter = self.filter_mut();
            filter.bits.grow(header.bytes() as usize);
            filter.header = header;
            return Ok(());
        }
        match edit {
            // Only the header may change the length. An edit of a string without bytes states one.
            (_, &[length], []) if length != self.bits().length() as u64 => Err(MalformedPiece),
            _ => self.filter_mut().bits.apply(edit, garbage),
        }
    }
}
