//! Lets a store spill although its state says `spill no`. Such a store *overflows*.
//!
//! A snapshot and the entries after it can be older than `spill yes`, and still exceed the node's memory. Residency
//! is not state, so the node decides alone. Charges and the encoding of snapshots follow only the setting.

use super::Store;
use crate::system::SPILL;

impl Store {
    /// Notes that the store has caught up with its cluster.
    pub fn end_catch_up(&mut self) {
        self.is_catching_up = false;
    }

    /// Returns true if this node makes bales.
    #[inline]
    pub fn spills(&self) -> bool {
        self.state.overflows() || self.setting(&SPILL) != 0
    }

    /// Returns true if the store may still lack a `spill yes` that is in the log.
    #[inline]
    pub fn is_catching_up(&self) -> bool {
        self.is_catching_up
    }
}
