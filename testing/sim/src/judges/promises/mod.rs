//! Judges of the manual's promises to applications. They need no single history, so they go on after a failover.

pub mod eviction;
pub mod feed;
pub mod jobs;
pub mod records;

use crate::judges::Violation;

/// The times until which the manual allows a loss. Each is 0 if there was no such time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Losses {
    /// A failover may drop the earlier writes that `WAIT` has not confirmed. It lasts while an old leader runs.
    pub failover_us: u64,
    /// A shard that has lost all its disks may take any earlier write with it.
    pub shard_us: u64,
    /// An earlier write with a time to live may have been evicted.
    pub eviction_us: u64,
}

impl Losses {
    /// Returns true if no failover and no lost shard can concern a request that was sent at this time.
    pub fn spare(&self, sent_us: u64) -> bool {
        sent_us > self.failover_us.max(self.shard_us)
    }
}

fn broken(property: &'static str, detail: String) -> Result<(), Violation> {
    Err(Violation { property, detail })
}
