//! Measures the free space on a thread, because a network file system may not answer.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(250);
const UNKNOWN: u64 = u64::MAX;

/// The last measurement. The thread ends when this is dropped.
#[derive(Debug)]
pub(crate) struct FreeSpace(Arc<AtomicU64>);

impl FreeSpace {
    pub(crate) fn watch(directory: &Path) -> FreeSpace {
        let bytes = Arc::new(AtomicU64::new(measure(directory)));
        let (watched, directory) = (Arc::downgrade(&bytes), directory.to_owned());
        let started = thread::Builder::new()
            .name("free-space".into())
            .spawn(move || {
                while let Some(bytes) = watched.upgrade() {
                    bytes.store(measure(&directory), Ordering::Relaxed);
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

fn measure(directory: &Path) -> u64 {
    rustix::fs::statvfs(directory).map_or(UNKNOWN, |it| it.f_bavail.saturating_mul(it.f_frsize))
}
