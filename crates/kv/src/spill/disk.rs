//! The files and threads that the shell lends to a [`Spill`](super::Spill).

use std::fmt::Debug;
use std::panic::RefUnwindSafe;

use super::pages::FileRange;

/// Numbered files. Nothing replicated may depend on its answers.
pub trait SpillDisk: Debug + Send + Sync + RefUnwindSafe {
    /// Writes blocks, and creates their files. Returns false unless the disk has taken all. Without `grows`, they
    /// only overwrite pages, and need no free space.
    fn write(&self, blocks: &[(FileRange, &[u8])], grows: bool) -> bool;

    /// Reads a block, into an empty buffer that may have room for it. The caller checks its bytes.
    fn read(&self, range: FileRange, buffer: Vec<u8>) -> Result<Vec<u8>, String>;

    /// Returns the space of unused pages to the file system, if it can.
    fn punch_holes(&self, ranges: &[FileRange]);

    /// Removes a file, if it exists.
    fn remove(&self, file: u32);

    /// Asks for one call of [`Spill::read_next`](super::Spill::read_next).
    fn wake_reader(&self);

    /// Asks for a turn, because a read has ended for which some work may wait.
    fn wake_reactor(&self);

    /// Asks for calls of [`Spill::write_next`](super::Spill::write_next) until it returns false.
    fn wake_writer(&self);

    /// Ends the node, because a block is lost. Its next start rebuilds all bales.
    fn stop(&self, range: FileRange, reason: &str) -> !;

    /// Returns the last known condition, and does not wait for the disk.
    fn health(&self) -> SpillHealth;

    /// Measures the memory, for a thread that loads data without a running replica.
    fn is_memory_short(&self) -> bool;

    /// Measures the memory too. Returns true if a load must spill although `spill` is off.
    fn is_memory_critical(&self) -> bool {
        false
    }

    /// Ends the process if its memory is used up. A load calls this when it can spill nothing more.
    fn stop_if_out_of_memory(&self) {}
}

/// The condition of a [`SpillDisk`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpillHealth {
    pub state: SpillState,
    /// The age of the oldest read that has not ended, and that of the running write.
    pub read_wait_us: u64,
    pub write_wait_us: u64,
    /// The usual time of the recent reads.
    pub read_us: u64,
    pub free_bytes: u64,
    /// The reads that the reactor has done itself.
    pub stall_count: u64,
}

/// The worst fault of a [`SpillDisk`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SpillState {
    #[default]
    Ok,
    Slow,
    /// The node's previous process has lost a block.
    Damaged,
    Hung,
    Full,
    /// Writes fail for another reason than space.
    Failing,
}

impl SpillState {
    pub fn name(self) -> &'static str {
        match self {
            SpillState::Ok => "ok",
            SpillState::Slow => "slow",
            SpillState::Damaged => "damaged",
            SpillState::Hung => "hung",
            SpillState::Full => "full",
            SpillState::Failing => "failing",
        }
    }

    /// Returns true if waiting for the disk can free memory.
    pub fn takes_writes(self) -> bool {
        !matches!(self, SpillState::Full | SpillState::Failing)
    }
}
