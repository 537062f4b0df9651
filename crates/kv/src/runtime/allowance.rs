//! The memory that writes may take before the node samples its memory again.

use std::cell::Cell;

use buggify::Point;

use crate::data::Allocator;

#[derive(Debug, Default)]
pub struct Allowance {
    /// `None` until the node has sampled its memory.
    grant: Cell<Option<Grant>>,
    /// True during a turn in which writes may copy shared data.
    is_in_force: Cell<bool>,
    is_used: Cell<bool>,
}

#[derive(Clone, Copy, Debug)]
struct Grant {
    allocator: Option<&'static dyn Allocator>,
    /// The allocator's count at the time of the grant.
    start_bytes: i64,
    bytes: u64,
}

impl Allowance {
    /// Lets the writes that share data take this many bytes more than this thread has now. Without an allocator, they
    /// have no limit.
    pub fn renew(&self, allocator: Option<&'static dyn Allocator>, bytes: u64) {
        self.grant.set(Some(Grant {
            allocator,
            start_bytes: allocator.map_or(0, Allocator::thread_bytes),
            bytes,
        }));
        self.is_used.set(false);
    }

    #[inline]
    pub(crate) fn begin_turn(&self, shares_data: bool) {
        self.is_in_force.set(shares_data);
    }

    /// Asks the allocator. Returns true if the next write must wait.
    #[inline]
    pub(crate) fn check(&self) -> bool {
        self.is_in_force.get() && self.check_grant()
    }

    #[inline(never)]
    fn check_grant(&self) -> bool {
        let is_exceeded =
            |it: Grant| it.taken_bytes() > it.bytes || buggify::point(Point::AllowanceUsed);
        (self.is_used).update(|is_used| is_used || self.grant.get().is_some_and(is_exceeded));
        self.is_used.get()
    }

    /// Returns true if no write may begin or go on before the next [`Allowance::renew`].
    #[inline]
    pub fn is_used(&self) -> bool {
        self.is_used.get()
    }

    /// Returns true if the next allowance is due, so that the writes need not wait for it.
    pub fn is_half_used(&self) -> bool {
        let grant = self.grant.get().filter(|_| self.is_in_force.get());
        self.is_used() || grant.is_some_and(|it| it.taken_bytes() > it.bytes / 2)
    }
}

impl Grant {
    fn taken_bytes(self) -> u64 {
        let now_bytes = self.allocator.map_or(0, Allocator::thread_bytes);
        now_bytes.wrapping_sub(self.start_bytes).max(0) as u64
    }
}
