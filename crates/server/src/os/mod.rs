//! The process and its machine: clocks, descriptors, memory, signals and the service manager.

pub(crate) mod allocator;
pub(crate) mod clock;
pub(crate) mod descriptors;
pub(crate) mod exit_timer;
pub(crate) mod host;
pub(crate) mod memory_warning;
pub(crate) mod signals;
pub(crate) mod stderr;
pub(crate) mod supervisor;

/// The exit code of a node that failed while it ran.
pub(crate) const EXIT_FAILURE: i32 = 1;

/// Gives the reactor and the disk thread priority over the calling thread, if the system allows that.
pub(crate) fn lower_priority() {
    if let Err(error) = platform::lower_thread_priority() {
        tracing::warn!(%error, "cannot lower the priority of a background thread");
    }
}
