//! The replicated map of hot keys, which guides eviction when the [queue](super::queue) is empty.
//!
//! The map holds no names. A key's hash picks a *part*, and a *cell* of two bits in it. The cell has
//! the highest heat of all its keys. So a cold key may look hot, which only makes eviction take
//! another one, but a hot key never looks cold.

use super::usage::KeyHash;
use crate::runtime::State;
use crate::system::{HeatChange, Policy, System, tables};
use crate::work::meter;

/// The number of parts. Each matches one shard of a node's marks.
pub(super) const PART_COUNT: usize = 256;

const CELL_BITS: usize = 2;
const CELLS_PER_BYTE: usize = 8 / CELL_BITS;

/// The use of a key on a coarse scale.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Heat {
    /// The key has no more use than a new one.
    Cold,
    Mild,
    Warm,
    Hot,
}

/// A copy of the map in the system database.
#[derive(Debug, Default)]
pub(super) struct HeatMap {
    /// Invariant: a part has a record if and only if it is here and has cells.
    parts: Vec<Vec<u8>>,
}

impl HeatMap {
    pub(super) fn of(system: System<'_>) -> HeatMap {
        let mut map = HeatMap::default();
        for part in 0..=u8::MAX {
            if let Some(cells) = tables::HEAT.get(system, &part.into()) {
                map.set(part, cells);
            }
        }
        map
    }

    pub(super) fn record_count(&self) -> usize {
        self.parts.iter().filter(|cells| !cells.is_empty()).count()
    }

    pub(super) fn cells(&self, part: u8) -> &[u8] {
        self.parts.get(usize::from(part)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn heat(&self, hash: KeyHash) -> Heat {
        read_cell(self.cells(hash.shard), hash.tag)
    }

    fn set(&mut self, part: u8, cells: Vec<u8>) {
        self.parts.resize(PART_COUNT, Vec::new());
        self.parts[usize::from(part)] = cells;
    }
}

impl State {
    /// Applies the change of [`HeatChange::to_args`]. Returns false for any other QUORATE SET.
    pub(crate) fn change_heat(&mut self, args: &[&[u8]]) -> bool {
        let change = HeatChange::of_args(args);
        let Some(change) = change.filter(|_| self.feature_level() >= levels::HEAT) else {
            return false;
        };
        // The policy may have changed while the entry was on its way.
        if self.policy().is_some_and(Policy::follows_use) {
            for (part, cells) in change.parts {
                let record = Some(&cells[..]).filter(|cells| !cells.is_empty());
                self.set_record(&tables::HEAT, &part.into(), record);
                self.memory.heat.set(part, cells);
            }
        }
        true
    }

    /// Removes the map if the policy has no use for it.
    pub(crate) fn drop_unused_heat(&mut self) {
        if !self.policy().is_some_and(Policy::follows_use) {
            let parts = (0..).zip(std::mem::take(&mut self.memory.heat).parts);
            for (part, _) in parts.filter(|(_, cells)| !cells.is_empty()) {
                meter::free(|| self.set_record(&tables::HEAT, &part, None));
            }
        }
    }
}

/// Returns a part of `size` bytes for the tags of these keys.
pub(super) fn cells_of(keys: &[(u32, Heat)], size: usize) -> Vec<u8> {
    let mut cells = vec![0; size];
    for &(tag, heat) in keys {
        if let Some((index, shift)) = locate(&cells, tag) {
            let rise = (heat as u8).saturating_sub(read_cell(&cells, tag) as u8);
            cells[index] += rise << shift;
        }
    }
    cells
}

fn read_cell(cells: &[u8], tag: u32) -> Heat {
    match locate(cells, tag).map_or(0, |(index, shift)| cells[index] >> shift & 0b11) {
        0 => Heat::Cold,
        1 => Heat::Mild,
        2 => Heat::Warm,
        _ => Heat::Hot,
    }
}

/// Returns the byte of a tag's cell and its first bit, or `None` in an empty part.
fn locate(cells: &[u8], tag: u32) -> Option<(usize, usize)> {
    let cell = (tag as usize).checked_rem(cells.len() * CELLS_PER_BYTE)?;
    Some((cell / CELLS_PER_BYTE, cell % CELLS_PER_BYTE * CELL_BITS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_the_highest_heat_of_its_keys() {
        let (mild, warm, hot) = (Heat::Mild, Heat::Warm, Heat::Hot);
        let cells = cells_of(&[(1, mild), (9, warm), (7, hot), (15, mild)], 2);
        assert_eq!(cells, [0b00_00_10_00, 0b11_00_00_00]);
        let read = [1, 7, 2].map(|tag| read_cell(&cells, tag));
        assert_eq!(read, [warm, hot, Heat::Cold]);
        assert_eq!(read_cell(&[], 1), Heat::Cold);
    }
}
