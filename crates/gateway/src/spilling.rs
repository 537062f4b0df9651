//! The figures of spilling, for INFO, the metrics and the status.

use group::Group;
use kv::{SpillFigures, SpillHealth};

use crate::record;

record! {
    /// The data that a node has compressed or moved to its disk.
    #[derive(Default)]
    pub struct SpillReport;
    fn of(group: &Group, figures: SpillFigures, health: Option<SpillHealth>);
    /// "off", "ok", or the fault of the disk.
    "spill_state" pub state: String = health.map_or("off", |it| it.state.name()).into();
    /// The part of the counted data that is in bales, and the memory and the disk that those take.
    "spill_data_bytes" pub data_bytes: u64 = group.store().baled_bytes();
    "spill_memory_bytes" pub memory_bytes: u64 = figures.memory_bytes;
    "spill_disk_bytes" pub disk_bytes: u64 = figures.disk_bytes;
    "spill_written_bytes" pub written_bytes: u64 = figures.written_bytes;
    /// All reads of the disk, the pauses of a command for some, and those that have held up the whole node.
    "spill_reads" pub read_count: u64 = figures.read_count;
    "spill_waits" pub wait_count: u64 = figures.wait_count;
    "spill_stalls" pub stall_count: u64 = health.map_or(0, |it| it.stall_count);
    /// The usual time of the recent reads.
    "spill_read_us" pub read_us: u64 = health.map_or(0, |it| it.read_us);
    /// True while the node serves no clients, because only its own spill disk is bad.
    "spill_aside" pub is_aside: bool = group.is_aside();
    /// True if the data disk has no room for larger snapshots, so that the cluster refuses new data.
    "spill_data_disk_full" pub lacks_snapshot_space: bool = group.lacks_snapshot_space();
}

impl SpillReport {
    pub(crate) fn of_group(group: &Group) -> SpillReport {
        let store = group.store();
        let health = store.uses_bales().then(|| store.spill().health());
        SpillReport::of(group, store.spill().figures(), health)
    }

    /// Returns false if the node does not spill. One before release 0.6.0 reports no state.
    pub fn is_on(&self) -> bool {
        !matches!(&*self.state, "" | "off")
    }

    pub fn has_fault(&self) -> bool {
        self.is_on() && (self.state != "ok" || self.lacks_snapshot_space)
    }
}
