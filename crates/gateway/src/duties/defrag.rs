//! Decides when the node compacts its memory, and how fast.
//!
//! A *pass* walks all data once. Some waste cannot be moved, so a pass begins only when the waste
//! has grown since the last one, or when that one has left work. Freed bytes count as growth too, because the
//! return of other memory can hide them. Each turn earns work in proportion to its duration. So all requests
//! slow down a little, and none waits for a long step.

use kv::{Allocator, DefragPass};

/// The shortest step. A shorter one would mostly search for the cursor.
const WORK_MIN: u64 = 200;

/// The longest step: about a millisecond.
const WORK_MAX: u64 = 50_000;

/// The time between the steps of a node without requests.
const STEP_INTERVAL_US: u64 = 1_000;

/// The time for which one call of [`Defragmenter::hurry`] lasts. It spans two samples of an idle node.
const HURRY_US: u64 = 1_500_000;

/// A pass that moves less than this, or a thousandth of the live bytes, has gained nothing.
const GAIN_BYTES_MIN: u64 = 1 << 20;

/// The allocator collects after frees of [`GAIN_BYTES_MIN`], and of this part of the live bytes.
const COLLECT_PARTS: u64 = 256;

/// Each pass without a gain doubles the rest, up to this many times.
const DOUBLINGS_MAX: u32 = 4;

struct Pace {
    /// A pass begins when the waste has grown by these bytes, and by this fraction of the live bytes.
    growth_bytes_min: u64,
    growth_divisor: u64,
    work_per_us: u64,
    /// The time between two passes.
    rest_us: u64,
}

/// About a twentieth of the time.
const CALM: Pace = Pace {
    growth_bytes_min: 8 << 20,
    growth_divisor: 16,
    work_per_us: 2,
    rest_us: 1_000_000,
};

/// About a third of the time.
const HURRIED: Pace = Pace {
    growth_bytes_min: 2 << 20,
    growth_divisor: 64,
    work_per_us: 16,
    rest_us: 200_000,
};

/// The schedule of passes. It does nothing without an allocator.
#[derive(Debug, Default)]
pub struct Defragmenter {
    pub allocator: Option<&'static dyn Allocator>,
    pass: Option<DefragPass>,
    /// The time of the last step.
    stepped_us: u64,
    hurried_until_us: u64,
    /// True from MEMORY PURGE until its pass begins.
    is_requested: bool,
    /// True if the current pass is that of MEMORY PURGE.
    is_forced: bool,
    /// The least waste since the last pass began.
    waste_bytes_min: i64,
    /// The last measurement of the waste, and the live bytes at that time.
    waste_bytes: i64,
    live_bytes: u64,
    /// The most live bytes since the last pass began, and since the allocator last collected.
    live_bytes_max: u64,
    uncollected_bytes_max: u64,
    /// True if the last pass may have left blocks that can move.
    has_leftovers: bool,
    /// The number of passes since the last gain.
    futile_count: u32,
    /// The totals of all passes.
    pub(crate) moved_blocks: u64,
    pub(crate) moved_bytes: u64,
    pub(crate) kept_blocks: u64,
}

impl Defragmenter {
    /// Lowers the threshold and raises the speed for a moment, and returns free memory.
    pub fn hurry(&mut self, now_us: u64) {
        self.hurried_until_us = now_us + HURRY_US;
        self.allocator.inspect(|it| it.purge());
    }

    /// Asks for one whole pass, whatever the waste and the setting are.
    pub(crate) fn request(&mut self) {
        self.is_requested = self.allocator.inspect(|it| it.purge()).is_some();
    }

    /// Begins a pass if one is due, or drops one that `activedefrag` now forbids.
    pub(crate) fn tick(&mut self, now_us: u64, is_enabled: bool) {
        let Some(allocator) = self.allocator else {
            return;
        };
        if !is_enabled && !self.is_forced {
            self.has_leftovers |= self.pass.take().is_some();
        }
        let (pace, waste_bytes) = (self.pace(now_us), allocator.waste_bytes());
        if waste_bytes != self.waste_bytes {
            self.measure(allocator, waste_bytes);
        }
        let freed_bytes = self.live_bytes_max - self.live_bytes;
        let growth_bytes = (waste_bytes.abs_diff(self.waste_bytes_min))
            .max(freed_bytes.min(waste_bytes.try_into().unwrap_or(0)));
        let has_grown =
            growth_bytes >= (pace.growth_bytes_min).max(self.live_bytes / pace.growth_divisor);
        let has_rested = now_us >= self.stepped_us + (pace.rest_us << self.futile_count);
        let is_due = is_enabled && has_rested && (has_grown || self.has_leftovers);
        if self.pass.is_none() && (is_due || self.is_requested) {
            allocator.collect();
            self.pass = Some(DefragPass::default());
            self.is_forced = std::mem::take(&mut self.is_requested);
            (self.stepped_us, self.waste_bytes_min) = (now_us, waste_bytes);
            self.live_bytes = allocator.live_bytes();
            (self.live_bytes_max, self.uncollected_bytes_max) = (self.live_bytes, self.live_bytes);
        }
    }

    /// Notes a new measurement. An index frees its old documents on another thread, maybe long after a pass.
    /// Their pages stay in use until this thread collects.
    fn measure(&mut self, allocator: &dyn Allocator, waste_bytes: i64) {
        let live_bytes = allocator.live_bytes();
        (self.waste_bytes, self.live_bytes) = (waste_bytes, live_bytes);
        self.waste_bytes_min = self.waste_bytes_min.min(waste_bytes);
        self.live_bytes_max = self.live_bytes_max.max(live_bytes);
        self.uncollected_bytes_max = self.uncollected_bytes_max.max(live_bytes);
        if self.uncollected_bytes_max - live_bytes >= GAIN_BYTES_MIN.max(live_bytes / COLLECT_PARTS)
        {
            allocator.collect();
            self.uncollected_bytes_max = live_bytes;
        }
    }

    /// Calls `walk` with the work that the time since the last step has earned.
    #[inline]
    pub fn step(
        &mut self,
        now_us: u64,
        walk: impl FnOnce(&dyn Allocator, &mut DefragPass, usize) -> bool,
    ) {
        let pace = self.pace(now_us);
        let (Some(pass), Some(allocator)) = (&mut self.pass, self.allocator) else {
            return;
        };
        let work = now_us.saturating_sub(self.stepped_us) * pace.work_per_us;
        if work < WORK_MIN {
            return;
        }
        self.stepped_us = now_us;
        let earlier_bytes = pass.moved_bytes;
        let has_more = walk(allocator, pass, work.min(WORK_MAX) as usize);
        self.moved_bytes += pass.moved_bytes - earlier_bytes;
        self.moved_blocks += std::mem::take(&mut pass.moved_blocks);
        self.kept_blocks += std::mem::take(&mut pass.kept_blocks);
        if !has_more {
            let has_gained = pass.moved_bytes >= GAIN_BYTES_MIN.max(allocator.live_bytes() / 1_000);
            self.has_leftovers = has_gained || pass.has_met_snapshot;
            self.futile_count = match has_gained {
                true => 0,
                false => DOUBLINGS_MAX.min(self.futile_count + 1),
            };
            self.pass = None;
        }
    }

    /// Resets the figures of INFO. The metric keeps counting.
    pub(crate) fn reset_stats(&mut self) {
        (self.moved_blocks, self.kept_blocks) = (0, 0);
    }

    /// Returns [`Allocator::live_bytes`], if the shell has lent an allocator.
    pub(crate) fn live_bytes(&self) -> Option<u64> {
        self.allocator.map(Allocator::live_bytes)
    }

    pub fn is_running(&self) -> bool {
        self.pass.is_some() || self.is_requested
    }

    /// Returns the time of the next step, while a pass runs.
    #[inline]
    pub fn next_step_us(&self) -> Option<u64> {
        self.pass
            .as_ref()
            .map(|_| self.stepped_us + STEP_INTERVAL_US)
    }

    #[inline]
    fn pace(&self, now_us: u64) -> &'static Pace {
        if now_us < self.hurried_until_us {
            &HURRIED
        } else {
            &CALM
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local! {
        static LIVE_MIB: Cell<u64> = const { Cell::new(100) };
        static COLLECT_COUNT: Cell<usize> = const { Cell::new(0) };
    }

    /// An allocator with this many MiB of waste.
    #[derive(Debug)]
    struct Wasting(i64);

    impl Allocator for Wasting {
        fn live_bytes(&self) -> u64 {
            LIVE_MIB.get() << 20
        }

        fn waste_bytes(&self) -> i64 {
            self.0 << 20
        }

        fn is_sparse(&self, _: &dyn std::any::Any) -> bool {
            false
        }

        fn collect(&self) {
            COLLECT_COUNT.set(COLLECT_COUNT.get() + 1);
        }

        fn purge(&self) {}
    }

    #[derive(Default)]
    struct Run {
        defrag: Defragmenter,
        now_us: u64,
        is_hurried: bool,
        is_disabled: bool,
        has_snapshot: bool,
        movable_bytes: u64,
    }

    impl Run {
        /// Counts the passes of one minute.
        fn passes(&mut self, allocator: &'static Wasting) -> usize {
            self.defrag.allocator = Some(allocator);
            let mut count = 0;
            for _ in 0..600 {
                self.now_us += 100_000;
                if self.is_hurried {
                    self.defrag.hurry(self.now_us);
                }
                self.defrag.tick(self.now_us, !self.is_disabled);
                self.defrag.step(self.now_us, |_, pass, work| {
                    assert_eq!(work as u64, WORK_MAX);
                    pass.moved_bytes = std::mem::take(&mut self.movable_bytes);
                    pass.has_met_snapshot = self.has_snapshot;
                    count += 1;
                    false
                });
            }
            count
        }
    }

    #[test]
    fn only_new_waste_or_a_gain_starts_a_pass() {
        let mut run = Run::default();
        assert_eq!(run.passes(&Wasting(4)), 0);
        assert_eq!(run.passes(&Wasting(50)), 1);
        assert_eq!(run.passes(&Wasting(54)), 0);
        run.is_hurried = true;
        assert_eq!(run.passes(&Wasting(54)), 1);
        assert_eq!(run.passes(&Wasting(-30)), 0);
        run.movable_bytes = 10 << 20;
        assert_eq!(run.passes(&Wasting(-10)), 2);
    }

    #[test]
    fn frees_count_although_returned_memory_hides_their_waste() {
        let mut run = Run::default();
        assert_eq!(run.passes(&Wasting(50)), 1);
        LIVE_MIB.set(80);
        assert_eq!(run.passes(&Wasting(40)), 1);
        LIVE_MIB.set(20);
        assert_eq!(run.passes(&Wasting(2)), 0);
    }

    #[test]
    fn late_frees_are_collected_without_a_pass() {
        let mut run = Run::default();
        assert_eq!((run.passes(&Wasting(50)), COLLECT_COUNT.take()), (1, 1));
        LIVE_MIB.set(97);
        assert_eq!((run.passes(&Wasting(53)), COLLECT_COUNT.take()), (0, 1));
        assert_eq!((run.passes(&Wasting(9)), COLLECT_COUNT.take()), (0, 0));
    }

    #[test]
    fn passes_slow_down_during_a_snapshot_and_one_follows_it() {
        let mut run = Run {
            has_snapshot: true,
            ..Run::default()
        };
        assert_eq!(run.passes(&Wasting(50)), 6);
        run.has_snapshot = false;
        assert_eq!(run.passes(&Wasting(50)), 1);
    }

    #[test]
    fn only_a_request_overrules_the_setting() {
        let mut run = Run {
            is_disabled: true,
            is_hurried: true,
            ..Run::default()
        };
        assert_eq!(run.passes(&Wasting(50)), 0);
        run.defrag.request();
        assert_eq!(run.passes(&Wasting(50)), 1);
    }
}
