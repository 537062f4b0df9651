//! The calls that only Linux has, and a portable form of each.
//!
//! No other crate of the product names an operating system, or reads `/proc` or `/sys`. The two forms export the
//! same items. The portable one uses only POSIX, and keeps every write durable. It is meant for development,
//! because it lacks these safeguards:
//!
//! - It cannot measure memory, so only `maxmemory` limits a node.
//! - It has no id of the boot, so a node keeps no receipts of blocking pops.
//! - It cannot bypass the page cache, so scrubbing may miss damage on the disk.
//! - It cannot free the middle of a file, so a spill file returns its space only when it is empty.
//! - It cannot lower the priority of one thread, so snapshots compete with commands.
//!
//! Syncs need no form of their own. On macOS, the standard library makes each with `F_FULLFSYNC`.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;

// Linux tests both forms.
#[cfg(all(test, target_os = "linux", not(feature = "portable")))]
#[expect(unreachable_pub, reason = "only the tests use it here")]
mod portable;
#[cfg(test)]
mod tests;

/// The length of [`boot_id`].
pub const BOOT_ID_BYTES: usize = 36;

/// The memory and processor time of this process. An unknown value is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    pub resident_bytes: u64,
    pub resident_peak_bytes: u64,
    pub cpu_user_us: u64,
    pub cpu_system_us: u64,
}

/// The memory that the machine, the cgroups and the resource limits leave to this process. All is 0 if that is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Memory {
    pub total_bytes: u64,
    /// The unused part, including caches that the kernel can drop.
    pub free_bytes: u64,
    /// The resident size of this process.
    pub resident_bytes: u64,
}
