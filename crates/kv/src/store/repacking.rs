//! Keeps the bales within one and a half times their live data, between commands. Nothing here changes the state.
//!
//! A bale stays until its last value is gone. So when all bales together are [sparse](spill::is_sparse), a *pass*
//! walks over the keys, and copies the values of sparse bales into full ones. They stay cold on that way.

use super::Store;
use crate::data::Position;
use crate::data::keyspace::SparseKeys;
use crate::spill;
use crate::system::TRANSIT_DATABASE;

/// After a pass that has freed little, the next waits one sample of the memory for this many
/// [`end_bytes`](spill::Spill::end_bytes): 16 seconds. The waste then belongs to a frozen view or to garbage.
const END_BYTES_PER_REST: usize = 16 << 10;

/// The progress of a pass.
#[derive(Debug, Default)]
pub(super) struct Repacker {
    /// The database and the position of the next key.
    cursor: Option<(u8, Position)>,
    /// The keys that wait for their bales, with their database.
    found: Option<(u8, SparseKeys)>,
    /// The footprint that the pass has freed.
    freed_bytes: u64,
    /// The samples of the memory that must pass before the next pass.
    rest_count: usize,
    /// True if the last step has lacked the memory or the disk for new bales.
    is_held: bool,
}

impl Store {
    /// Begins a pass if one is due. Call this with each sample of the memory.
    pub(super) fn plan_repacking(&mut self) {
        let baled_bytes = self.baled_bytes();
        let footprint_bytes =
            (self.spill.footprint_bytes()).saturating_sub(self.spill.slack_bytes());
        if baled_bytes == 0 || !self.spills() {
            self.repacker = Repacker::default();
        } else if self.repacker.rest_count > 0 {
            self.repacker.rest_count -= 1;
        } else if !self.repacker.is_passing() && spill::is_sparse(footprint_bytes, baled_bytes) {
            self.repacker.cursor = Some((0, Position::FIRST));
        }
    }

    /// Repacks the keys whose bales have been read, and requests the next ones.
    pub(super) fn step_repacking(&mut self, has_room: bool) {
        let (repacker, spill) = (&mut self.repacker, &self.spill);
        if !repacker.is_passing() {
            return;
        }
        let before = spill.footprint_bytes();
        if let Some((number, sparse)) = repacker.found.take_if(|(_, it)| it.is_ready()) {
            self.state.database_mut(number).repack(sparse, spill);
            repacker.freed_bytes += before.saturating_sub(spill.footprint_bytes());
        }
        repacker.is_held =
            !has_room || (spill.has_excess() && !spill.health().state.takes_writes());
        if let Some((number, from)) = repacker.cursor
            && repacker.found.is_none()
            && !repacker.is_held
        {
            let (sparse, next) = self.state.database_mut(number).find_sparse(from);
            repacker.found = Some((number, sparse));
            repacker.cursor = match next {
                Some(next) => Some((number, next)),
                None => (number < TRANSIT_DATABASE).then_some((number + 1, Position::FIRST)),
            };
        }
        if !repacker.is_passing()
            && std::mem::take(&mut repacker.freed_bytes) < spill.slack_bytes() / 4
        {
            repacker.rest_count = spill.end_bytes / END_BYTES_PER_REST;
        }
    }
}

impl Repacker {
    /// Returns true if [`Store::step_repacking`] needs a turn.
    pub(super) fn has_work(&self) -> bool {
        match &self.found {
            Some((_, sparse)) => sparse.is_ready(),
            None => self.cursor.is_some() && !self.is_held,
        }
    }

    fn is_passing(&self) -> bool {
        self.cursor.is_some() || self.found.is_some()
    }
}
