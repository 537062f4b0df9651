//! Counts bytes that travel between the queues and the threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The sum of some charges.
#[derive(Debug, Default)]
pub(super) struct Tally(Arc<Sum>);

#[derive(Debug, Default)]
struct Sum {
    bytes: AtomicU64,
    /// The sum that includes this one.
    whole: Option<Arc<Sum>>,
}

impl Tally {
    /// Returns a tally whose charges also count in this one.
    pub(super) fn part(&self) -> Tally {
        let (bytes, whole) = (AtomicU64::new(0), Some(Arc::clone(&self.0)));
        Tally(Arc::new(Sum { bytes, whole }))
    }

    pub(super) fn charge(&self, bytes: u64) -> Charge {
        (self.0.counters()).for_each(|it| _ = it.fetch_add(bytes, Ordering::Relaxed));
        let sum = Arc::clone(&self.0);
        Charge { sum, bytes }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.bytes.load(Ordering::Relaxed)
    }
}

impl Sum {
    fn counters(&self) -> impl Iterator<Item = &AtomicU64> {
        std::iter::successors(Some(self), |it| it.whole.as_deref()).map(|it| &it.bytes)
    }
}

/// Bytes that count until this is dropped, on any thread.
#[derive(Debug)]
pub(crate) struct Charge {
    sum: Arc<Sum>,
    bytes: u64,
}

impl Drop for Charge {
    fn drop(&mut self) {
        (self.sum.counters()).for_each(|it| _ = it.fetch_sub(self.bytes, Ordering::Relaxed));
    }
}
