//! Measures the free space on a thread, because a network file system may not answer.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use crate::space::Space;

const INTERVAL: Duration = Duration::from_millis(250);
const UNKNOWN: u64 = u64::MAX;

/// The last measurement. The thread ends when this is dropped.
#[derive(Debug)]
pub(crate) struct FreeSpace(Arc<AtomicU64>);

impl FreeSpace {
    pub(crate) fn watch(space: &Arc<Space>) -> FreeSpace {
        let bytes = Arc::new(AtomicU64::new(measure(space)));
        let (watched, space) = (Arc::downgrade(&bytes), Arc::clone(space));
        let started = thread::Builder::new()
            .name("free-space".into())
            .spawn(move || {
                let mut probed_bytes = 0;
                while let Some(bytes) = watched.upgrade() {
                    probed_bytes = space.probe(probed_bytes);
                    bytes.store(measure(&space), Ordering::Relaxed);
                    thread::sleep(INTERVAL);
                }
            });
        if started.is_err() {
            bytes.store(UNKNOWN, Ordering::Relaxed);
        }
        FreeSpace(bytes)
    }

    pub(crate) fn bytes(&self) -> Option<u64> {
        Some(self.0.load(Ordering::Relaxed)).filter(|bytes| *bytes != UNKNOWN)
    }
}

fn measure(space: &Space) -> u64 {
    space.free_bytes().unwrap_or(UNKNOWN)
}
