//! The edits of a sorted set, by member.

use std::sync::Arc;

use super::value::{Repr, Trees, ZSetValue};
use crate::data::Garbage;
use crate::data::tree::Tree;
use crate::data::values::MalformedPiece;
use crate::data::values::edits::{Compared, Cursor, Edit, Editable, Edits};

const REMOVE: u8 = 0;
const SET: u8 = 1;

impl Editable for ZSetValue {
    fn blank() -> Self {
        ZSetValue(Repr::Large(Arc::new(Trees {
            by_score: Tree::new(),
            by_member: Tree::new(),
        })))
    }

    fn is_editable(&self) -> bool {
        self.is_large()
    }

    fn compare(&self, old: &Self, cursor: &mut Cursor, edits: &mut Edits) -> Compared {
        // In this order, a new score is one change and not two.
        let (Some(old), Some(new)) = (old.by_member(), self.by_member()) else {
            return Compared::Unrelated;
        };
        let read_bytes = cursor.keys.step(old, new, |old, new| match (old, new) {
            (_, Some(((_, member), score))) => edits.push(SET, &[score.to_bits()], &[member]),
            (Some(((_, member), _)), None) => edits.push(REMOVE, &[], &[member]),
            (None, None) => {}
        });
        read_bytes.map_or(Compared::All, Compared::Part)
    }

    fn apply(&mut self, edit: Edit<'_>, _: &mut Garbage) -> Result<(), MalformedPiece> {
        match edit {
            (REMOVE, [], [member]) => self.remove(member),
            (SET, &[bits], [member]) if !f64::from_bits(bits).is_nan() => {
                self.insert(member, f64::from_bits(bits))
            }
            _ => return Err(MalformedPiece),
        };
        Ok(())
    }
}
