//! Takes memory in small pages while a write of many keys is under way.
//!
//! The kernel clears a huge page within the turn that first touches it. That takes up to 5 ms in a
//! virtual machine whose host must supply the memory, and such a write touches dozens on every node.
//! Small pages spread the same work over many turns. The kernel joins them later, in the background.

use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};
use tracing::debug;

/// The time after a bulk write's last activity at which huge pages return. It covers a log round
/// between distant nodes.
const PAUSE_US: u64 = 250_000;

#[derive(Debug)]
pub(super) struct HugePages {
    /// False if the operator has turned them off.
    are_allowed: bool,
    are_paused: bool,
}

impl HugePages {
    pub(super) fn new() -> HugePages {
        HugePages {
            are_allowed: transparent_huge_pages_are_disabled() == Ok(false),
            are_paused: false,
        }
    }

    pub(super) fn update(&mut self, now_us: u64, last_bulk_us: Option<u64>) {
        let pauses =
            self.are_allowed && last_bulk_us.is_some_and(|at_us| now_us < at_us + PAUSE_US);
        if std::mem::replace(&mut self.are_paused, pauses) != pauses
            && let Err(error) = disable_transparent_huge_pages(pauses)
        {
            debug!(%error, "cannot switch huge pages");
        }
    }
}
