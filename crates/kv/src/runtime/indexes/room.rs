//! Keeps the indexes within this node's free memory.
//!
//! A full node makes the cluster refuse new data, so an index that only follows the writes stops growing by itself.
//! Any other is *unloaded*: its worker retires, and its queries get `OOM` until it should fit.

use std::collections::BTreeMap;
use std::sync::Arc;

use search::{Budget, Definition};

use super::catalogue::IndexName;
use crate::runtime::State;
use crate::system::{COMMAND_BYTES_MAX, COMMAND_STEPS_MAX};

pub(crate) const UNLOADED: &str = "OOM this node lacks the memory for the index, nothing was read; ask another \
    node, or add memory, delete keys or drop an index";

/// One query or document may always use this much.
const WORK_BYTES_MIN: u64 = 16 << 20;

/// An index may grow by this much while the node stays full.
const GROWTH_BYTES_MAX: u64 = 1 << 20;

/// The values in memory that could spill may grow by this much meanwhile. That is more than one turn brings back.
const LOOSE_GROWTH_BYTES_MAX: u64 = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct Room {
    /// The bytes by which this node's memory may grow, as of its last sample.
    bytes: Option<u64>,
    /// The size of each worker's index when the node became full.
    full_sizes: BTreeMap<u64, u64>,
    /// The least size of those values since then.
    full_loose_bytes: Option<u64>,
    unloaded: BTreeMap<IndexName, Unloaded>,
    /// The estimate with which each index was last built again.
    retried: BTreeMap<IndexName, u64>,
}

#[derive(Debug)]
struct Unloaded {
    definition: Arc<Definition>,
    /// The estimated size of the whole index, and the size of the data at that time.
    bytes: u64,
    data_bytes: u64,
}

impl Unloaded {
    fn needed_bytes(&self, state: &State) -> u64 {
        let share = state.data_bytes() as f64 / self.data_bytes.max(1) as f64;
        (self.bytes as f64 * share) as u64
    }
}

impl Room {
    /// Takes a sample. Returns true if an unloaded index should be built again.
    pub(super) fn measure(&mut self, state: &State, room_bytes: u64) -> bool {
        self.bytes = Some(room_bytes);
        if room_bytes > 0 {
            self.full_sizes.clear();
        }
        (self.retried).retain(|name, _| state.indexes.catalogue.find(name).is_some());
        // The room is half of the free memory. Indexes may take three quarters of that memory.
        let (count, mut left) = (
            self.unloaded.len(),
            room_bytes.saturating_add(room_bytes / 2),
        );
        self.unloaded.retain(|name, it| {
            let defined = state.indexes.catalogue.find(name);
            if defined.is_none_or(|(_, definition)| !Arc::ptr_eq(definition, &it.definition)) {
                return false;
            }
            let needed = it.needed_bytes(state);
            if needed >= left {
                return true;
            }
            left -= needed;
            self.retried.insert(name.clone(), needed);
            false
        });
        self.unloaded.len() < count
    }

    /// Returns true if a worker's index of this size must be unloaded.
    pub(super) fn is_exceeded(&mut self, worker: u64, bytes: u64, is_building: bool) -> bool {
        self.bytes == Some(0) && {
            let before = *self.full_sizes.entry(worker).or_insert(bytes);
            bytes > if is_building { 0 } else { before } + GROWTH_BYTES_MAX
        }
    }

    /// Returns true if values keep returning from the spill disk to a full node. An index shares its documents,
    /// so they stay in memory without enlarging it.
    pub(super) fn is_exceeded_by_loose(&mut self, bytes: u64) -> bool {
        let least = self.full_loose_bytes.unwrap_or(bytes).min(bytes);
        self.full_loose_bytes = (self.bytes == Some(0)).then_some(least);
        self.bytes == Some(0) && bytes > least + LOOSE_GROWTH_BYTES_MAX
    }

    /// Notes an index whose whole size is about `bytes`.
    pub(super) fn unload(
        &mut self,
        state: &State,
        name: IndexName,
        definition: Arc<Definition>,
        (bytes, is_building): (u64, bool),
    ) {
        // An estimate that has proved too low doubles, so that the node does not fill up again and again.
        let failed = self.retried.remove(&name).filter(|_| is_building);
        let bytes = bytes.max(failed.unwrap_or(0).saturating_mul(2));
        tracing::warn!(
            index = %name.name().escape_ascii(),
            needed_mib = bytes >> 20,
            "this node's memory is nearly full, so it unloads a search index: add memory, delete keys or drop an index"
        );
        let data_bytes = state.data_bytes();
        let unloaded = Unloaded {
            definition,
            bytes,
            data_bytes,
        };
        self.unloaded.insert(name, unloaded);
    }

    pub(super) fn is_unloaded(&self, name: &IndexName, definition: &Arc<Definition>) -> bool {
        (self.unloaded.get(name)).is_some_and(|it| Arc::ptr_eq(&it.definition, definition))
    }

    /// Returns the free memory at which all unloaded indexes are built again.
    pub(super) fn wanted_bytes(&self, state: &State) -> u64 {
        let wanted = self
            .unloaded
            .values()
            .map(|it| (it.needed_bytes(state) / 3).saturating_mul(4));
        wanted.fold(0, u64::saturating_add)
    }

    pub(super) fn unloaded_count(&self) -> usize {
        self.unloaded.len()
    }

    /// Returns the limits of one query or document, and true if the free memory has lowered them.
    pub(super) fn budget(&self, state: &State) -> (Budget, bool) {
        let bytes_max = state.setting(&COMMAND_BYTES_MAX);
        let room = self.bytes.map_or(u64::MAX, |it| it.max(WORK_BYTES_MIN));
        let budget = Budget::new(state.setting(&COMMAND_STEPS_MAX), bytes_max.min(room));
        (budget, room < bytes_max)
    }
}
