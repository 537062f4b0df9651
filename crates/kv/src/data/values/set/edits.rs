//! The edits of a set, by member.

use std::sync::Arc;

use super::value::{Repr, SetValue, Shared};
use crate::data::Garbage;
use crate::data::tree::Tree;
use crate::data::values::MalformedPiece;
use crate::data::values::edits::{Compared, Cursor, Edit, Editable, Edits};

const REMOVE: u8 = 0;
const INSERT: u8 = 1;

impl Editable for SetValue {
    fn blank() -> Self {
        SetValue(Repr::Shared(Arc::new(Shared::Large(Tree::new()))))
    }

    fn is_editable(&self) -> bool {
        self.tree().is_some()
    }

    fn compare(&self, old: &Self, cursor: &mut Cursor, edits: &mut Edits) -> Compared {
        let (Some(old), Some(new)) = (old.tree(), self.tree()) else {
            return Compared::Unrelated;
        };
        let read_bytes = cursor.keys.step(old, new, |old, new| match (old, new) {
            (_, Some((_, member))) => edits.push(INSERT, &[], &[member]),
            (Some((_, member)), None) => edits.push(REMOVE, &[], &[member]),
            (None, None) => {}
        });
        read_bytes.map_or(Compared::All, Compared::Part)
    }

    fn apply(&mut self, edit: Edit<'_>, _: &mut Garbage) -> Result<(), MalformedPiece> {
        match edit {
            (REMOVE, [], [member]) => self.remove(member),
            (INSERT, [], [member]) => self.insert(member),
            _ => return Err(MalformedPiece),
        };
        Ok(())
    }
}
