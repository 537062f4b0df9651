//! Remembers where recent keys were found.
//!
//! A lookup computes two hashes and searches three arrays. Most keys are looked up again at once:
//! after a prefetch, by a command that reads and then writes, or because they are popular. A hint
//! leads straight to the entry.
//!
//! Nothing updates a hint when keys move. The keyspace compares the key at the hinted place, so a
//! wrong hint only costs time.

use std::cell::{Cell, OnceCell};
use std::fmt;

use super::directory::At;
use crate::data::rolling::{SEEDS, of_bytes};

/// The number of hints. They take 8 KiB.
const COUNT: usize = 1_024;

/// A direct-mapped cache of places. It is allocated at its first use.
#[derive(Clone, Default)]
pub(super) struct Hints(OnceCell<Box<[Cell<Hint>; COUNT]>>);

/// A cheap hash of a key. Clients can make it collide, which only loses the hint.
#[derive(Clone, Copy, Debug)]
pub(super) struct Label {
    index: u16,
    tag: u16,
}

/// A place, cut to 16 bits in each part.
#[derive(Clone, Copy, Default)]
struct Hint {
    tag: u16,
    shelf: u16,
    slot: u16,
    rank: u16,
}

impl Hints {
    /// Returns the segment and the rank that a key may have. Both may be out of range.
    #[inline]
    pub(super) fn get(&self, label: Label) -> Option<(At, usize)> {
        let hint = self.0.get()?[usize::from(label.index) % COUNT].get();
        let (shelf, slot) = (hint.shelf.into(), hint.slot.into());
        (hint.tag == label.tag).then_some((At { shelf, slot }, hint.rank.into()))
    }

    #[inline]
    pub(super) fn set(&self, label: Label, segment: At, rank: usize) {
        let empty = || Box::new(std::array::from_fn(|_| Cell::default()));
        self.0.get_or_init(empty)[usize::from(label.index) % COUNT].set(Hint {
            tag: label.tag,
            shelf: segment.shelf as u16,
            slot: segment.slot as u16,
            rank: rank as u16,
        });
    }
}

impl fmt::Debug for Hints {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Hints").finish_non_exhaustive()
    }
}

impl Label {
    #[inline]
    pub(super) fn of(key: &[u8]) -> Label {
        let hash = of_bytes(SEEDS[0], key);
        Label {
            index: hash as u16,
            tag: (hash >> 16) as u16,
        }
    }
}
