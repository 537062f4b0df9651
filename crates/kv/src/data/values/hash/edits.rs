//! The edits of a hash: first those of its fields, then those of their times.

use super::times::TIME_MAX;
use super::value::{HashValue, Kept};
use crate::data::Garbage;
use crate::data::tree::{MemberScores, Tree};
use crate::data::values::MalformedPiece;
use crate::data::values::edits::{Compared, Cursor, Edit, Editable, Edits};

const REMOVE: u8 = 0;
const SET: u8 = 1;
const PERSIST: u8 = 2;
const EXPIRE: u8 = 3;

impl Editable for HashValue {
    fn blank() -> Self {
        HashValue::of_tree(Tree::new())
    }

    fn is_editable(&self) -> bool {
        matches!(self.kept(), Kept::Large(_))
    }

    fn compare(&self, old: &Self, cursor: &mut Cursor, edits: &mut Edits) -> Compared {
        let (Kept::Large(old_fields), Kept::Large(fields)) = (old.kept(), self.kept()) else {
            return Compared::Unrelated;
        };
        let keys = &mut cursor.keys;
        let read_bytes = match cursor.pass {
            0 => keys.step(old_fields, fields, |old, new| match (old, new) {
                (_, Some(((_, field), value))) => edits.push(SET, &[], &[field, value]),
                (Some(((_, field), _)), None) => edits.push(REMOVE, &[], &[field]),
                (None, None) => {}
            }),
            1 => keys.step(&times(old), &times(self), |old, new| match (old, new) {
                (_, Some(((_, field), time))) => edits.push(EXPIRE, &[time as u64], &[field]),
                (Some(((_, field), _)), None) => edits.push(PERSIST, &[], &[field]),
                (None, None) => {}
            }),
            _ => return Compared::All,
        };
        cursor.advance(read_bytes)
    }

    fn apply(&mut self, edit: Edit<'_>, _: &mut Garbage) -> Result<(), MalformedPiece> {
        match edit {
            (REMOVE, [], [field]) => {
                self.set_expiry(field, None);
                self.remove_untimed(field);
            }
            (SET, [], [field, value]) => _ = self.set_untimed(field, value),
            (PERSIST, [], [field]) => self.set_expiry(field, None),
            (EXPIRE, &[time @ 1..=TIME_MAX], [field]) if self.get_untimed(field).is_some() => {
                self.set_expiry(field, Some(time));
            }
            _ => return Err(MalformedPiece),
        }
        Ok(())
    }
}

fn times(hash: &HashValue) -> Tree<MemberScores> {
    let expiring = hash.expiring();
    expiring.map_or_else(Tree::new, |it| it.times.by_field())
}
