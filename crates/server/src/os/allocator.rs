//! The allocator of the process, which only the program knows.

use std::sync::OnceLock;

use kv::Allocator;
use replica::Replica;

static ALLOCATOR: OnceLock<&'static dyn Allocator> = OnceLock::new();

/// Names the global allocator. Nodes that start afterwards measure and compact their memory with it.
pub fn set_allocator(allocator: &'static dyn Allocator) {
    ALLOCATOR.get_or_init(|| allocator);
}

pub(crate) fn lend(replica: &mut Replica) {
    if let Some(allocator) = ALLOCATOR.get() {
        replica.set_allocator(*allocator);
    }
}

/// Starts to return free memory to the system.
pub(crate) fn purge() {
    if let Some(allocator) = ALLOCATOR.get() {
        allocator.collect();
        allocator.purge();
    }
}
