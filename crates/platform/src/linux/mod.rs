//! The form for Linux.

mod files;
mod huge_pages;
mod memory;
mod process;
mod quota;
mod sockets;
mod uncached;

pub use files::{allocate, forget_cached, is_locked, make_writable, write_vectored_at};
pub use files::{create_unnamed, is_opened_once, punch_hole};
pub use huge_pages::HugePages;
pub use memory::{
    anonymous_bytes, cgroup_bytes, machine_bytes, memory, share_libc_arena, usable_bytes,
};
pub use process::{
    boot_id, descriptor_count, is_off_network, lower_thread_priority, monotonic, usage,
};
pub use quota::{may_hide_quota, quota_free_bytes};
pub use sockets::limit_unacknowledged;
pub use uncached::UncachedReads;
