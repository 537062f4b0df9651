//! Counts bytes that travel between the queues and the threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The sum of some charges.
#[derive(Debug, Default)]
pub(super) struct Tally(Arc<AtomicU64>);

impl Tally {
    pub(super) fn charge(&self, bytes: u64) -> Charge {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        let sum = Arc::clone(&self.0);
        Charge { sum, bytes }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Bytes that count until this is dropped, on any thread.
#[derive(Debug)]
pub(crate) struct Charge {
    sum: Arc<AtomicU64>,
    bytes: u64,
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.sum.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
