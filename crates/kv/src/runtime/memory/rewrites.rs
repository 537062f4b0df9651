//! Limits the values that one script or transaction rewrites, while the members' spill disks are short.
//!
//! Its journal keeps each old value until the end, so the new ones need further space, although the data does not grow.
//! The leader logs the *spill room* for that. Deletions write nothing, and backlogs share their bales with the journal.

use super::guard::{Guard, Step};
use crate::data::values::ColdValue;
use crate::runtime::State;
use crate::runtime::budget::Limit;
use crate::system::SPILL;

/// The word that follows QUORATE SET in the entry of a spill room.
const NAME: &[u8] = b"spill-room";

/// The guard of the spill room.
pub(in crate::runtime) struct Rewrites;

impl Guard for Rewrites {
    #[inline]
    fn may_stop(state: &State, write_count: u64) -> bool {
        (state.rewrite_limit()).is_some_and(|it| write_count * *ColdValue::BYTES.end() as u64 > it)
    }

    fn check(state: &State, step: &Step<'_>) -> Result<(), Limit> {
        let bytes = || step.budget.new_value_bytes(step.data_bytes, step.journal);
        match state.rewrite_limit() {
            Some(limit) if !step.is_single && bytes() > limit => Err(Limit::SpillRoom(limit)),
            _ => Ok(()),
        }
    }
}

impl State {
    /// Returns the bytes that the log lets one script or transaction rewrite, or `None` if the spill disks are ample.
    #[inline]
    pub fn spill_room(&self) -> Option<u64> {
        self.memory.logged.spill_room()
    }

    /// Stores the spill room of [`spill_room_args`]. Returns false for any other QUORATE SET.
    pub(crate) fn set_spill_room(&mut self, args: &[&[u8]]) -> bool {
        let [b"", _, NAME, value] = *args else {
            return false;
        };
        if self.feature_level() < levels::CAPACITY {
            return false;
        }
        let bytes = str::from_utf8(value).ok().and_then(|it| it.parse().ok());
        self.store_spill_room(bytes);
        true
    }

    #[inline]
    fn rewrite_limit(&self) -> Option<u64> {
        let bytes = self.spill_room().filter(|_| self.setting(&SPILL) != 0)?;
        Some(bytes.saturating_add(self.measured_room_bytes().unwrap_or(0)))
    }
}

/// Returns the arguments of the QUORATE SET that stores a spill room, or removes it.
pub fn spill_room_args(bytes: Option<u64>) -> [Vec<u8>; 4] {
    let text = bytes.map_or("none".to_owned(), |it| it.to_string());
    [Vec::new(), b"SET".into(), NAME.into(), text.into()]
}
