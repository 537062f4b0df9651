//! Shows other threads which entry the replica is applying, even if it never returns from it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft::LogIndex;

/// Twice the index of the last entry that was begun, minus one until that entry is finished.
#[derive(Clone, Debug, Default)]
pub struct ApplyPosition(Arc<AtomicU64>);

impl ApplyPosition {
    #[inline]
    pub fn begin(&self, index: LogIndex) {
        let position = (index.0 << 1).wrapping_sub(1);
        self.0.store(position, Ordering::Relaxed);
    }

    #[inline]
    pub fn finish(&self, index: LogIndex) {
        self.0.store(index.0 << 1, Ordering::Relaxed);
    }

    /// Returns the entry that is begun and not finished.
    pub fn applying(&self) -> Option<LogIndex> {
        let position = self.0.load(Ordering::Relaxed);
        (position % 2 == 1).then_some(LogIndex(position.div_ceil(2)))
    }

    /// Returns the last finished entry, or 0 if this process has not begun any.
    pub fn applied(&self) -> LogIndex {
        LogIndex(self.0.load(Ordering::Relaxed) / 2)
    }
}
