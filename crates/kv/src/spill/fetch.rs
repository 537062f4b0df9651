//! The bales that some work is about to open.

use std::sync::Arc;

use super::bale::{Bale, Slot};

/// A fetch takes no further bale above this size. That is more than a command reads in one turn.
const FETCH_BYTES_MAX: usize = 8 << 20;

/// It always takes this many, so that both ends of two lists fit, however large their elements are.
const FETCH_BALES_MIN: usize = 4;

/// The latest bales among which a fetch looks for a repetition.
const SEARCHED_BALES_MAX: usize = 8;

/// Requests bales, and keeps them in memory until it is dropped.
#[derive(Debug, Default)]
pub struct Fetch {
    slots: Vec<(Arc<Bale>, Arc<Slot>)>,
    bytes: usize,
    bypasses_cache: bool,
    /// The room beyond [`FETCH_BYTES_MAX`].
    extra_bytes: usize,
}

impl Fetch {
    /// Returns a fetch for a reader of all data, which must not displace the clients' bales.
    pub(crate) fn for_scan() -> Fetch {
        Fetch {
            bypasses_cache: true,
            ..Fetch::default()
        }
    }

    pub(crate) fn enlarge(&mut self, bytes: usize) {
        self.extra_bytes = bytes;
    }

    /// Requests a bale. Returns false if the fetch is full.
    pub(crate) fn add(&mut self, bale: &Arc<Bale>) -> bool {
        if self.bytes >= FETCH_BYTES_MAX + self.extra_bytes && self.slots.len() >= FETCH_BALES_MIN {
            return false;
        }
        self.add_always(bale);
        true
    }

    /// Requests a bale even if the fetch is full, for a command that will hold it open anyway.
    pub(crate) fn add_always(&mut self, bale: &Arc<Bale>) {
        let mut latest = self.slots.iter().rev().take(SEARCHED_BALES_MAX);
        if !latest.any(|(known, _)| Arc::ptr_eq(known, bale)) {
            self.bytes += bale.bytes();
            let slot = bale.request(!self.bypasses_cache);
            self.slots.push((Arc::clone(bale), slot));
        }
    }

    /// Returns true if none of the bales needs the disk any longer.
    #[inline]
    pub fn is_ready(&self) -> bool {
        self.slots.iter().all(|(_, slot)| slot.is_ready())
    }

    /// Counts a command's wait for these bales. Returns false if it was counted in an earlier turn.
    pub(crate) fn count_wait(&self) -> bool {
        let last = self.slots.iter().rfind(|(_, slot)| !slot.is_ready());
        last.is_some_and(|(bale, slot)| bale.count_wait(slot))
    }

    /// Returns the size of the bales when they are open.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}
