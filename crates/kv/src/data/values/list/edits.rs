//! The edits of a list, by index.

use std::sync::Arc;

use super::value::List;
use crate::data::Garbage;
use crate::data::tree::Splice;
use crate::data::values::MalformedPiece;
use crate::data::values::edits::{Compared, Cursor, Edit, Editable, Edits};

const REMOVE: u8 = 0;
const INSERT: u8 = 1;
const REPLACE: u8 = 2;

impl Editable for List {
    fn blank() -> Self {
        List::Large(Arc::default())
    }

    fn is_editable(&self) -> bool {
        matches!(self, List::Large(_))
    }

    fn compare(&self, old: &Self, cursor: &mut Cursor, edits: &mut Edits) -> Compared {
        let (List::Large(old), List::Large(new)) = (old, self) else {
            return Compared::Unrelated;
        };
        let read_bytes = cursor.places.step(old, new, |splice| match splice {
            Splice::Remove { index, count } => {
                edits.push(REMOVE, &[index as u64, count as u64], &[]);
            }
            Splice::Insert { index, element } => edits.push(INSERT, &[index as u64], &[element]),
            Splice::Replace { index, element } => edits.push(REPLACE, &[index as u64], &[element]),
        });
        read_bytes.map_or(Compared::All, Compared::Part)
    }

    fn apply(&mut self, edit: Edit<'_>, garbage: &mut Garbage) -> Result<(), MalformedPiece> {
        let length = self.len() as u64;
        match edit {
            (REMOVE, &[index, count], [])
                if index < length && (1..=length - index).contains(&count) =>
            {
                garbage.append(self.remove(index as usize..(index + count) as usize));
            }
            (INSERT, &[index], [element]) if index <= length => {
                self.insert(index as usize, element);
            }
            (REPLACE, &[index], [element]) if index < length => {
                self.replace(index as usize, element);
            }
            _ => return Err(MalformedPiece),
        }
        Ok(())
    }
}
