//! The ladder: the steps that a node takes, in order, as its memory runs short.
//!
//! Growth is refused a little above the reserve. The *margin* lies above that point: a cache evicts to keep
//! it free, and producers are held back in its lower half. The steps that cost no data come earlier still.
//!
//! Spilling comes before all of them, and is the ordinary state of its node. So it is no [`Pressure`].
//!
//! Eviction destroys data, so it goes by the *lasting* free memory: the amount that will be free once snapshots, bursts
//! and spilling have ended. All other steps go by the memory that is free now. A passing shortage therefore holds
//! producers back, and then stops them. It may use a quarter of the reserve before any write is refused.
//!
//! The copies of [views](super::views) are passing too, but the node can free them by itself. So the steps that the
//! cluster takes count them as free, except that a majority with such copies may hold producers back.

use kv::MemoryRoom;

use crate::notice::Demand;

use super::gauge::{Gauge, MemorySample, SPILL_RESERVES};
use super::window::Window;

/// Memory beyond the data's usual share is passing until it has stayed for one or two of these periods.
const PERIOD_US: u64 = 2_000_000;

/// The last step that a node's memory calls for. Each includes the earlier ones, except that a passing shortage evicts nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Pressure {
    #[default]
    None,
    /// The node returns free memory, compacts its data, and finishes its snapshot at full speed.
    Compact,
    /// It drops what is disposable, such as idle cursors.
    Drop,
    /// It has the leader evict, if the policy allows that and the shortage would last.
    Evict,
    /// It has all gateways slow their producers, while an earlier step is freeing memory.
    Hold,
    /// It has the cluster refuse growth.
    Refuse,
    /// It unloads the indexes that still grow.
    Unload,
}

impl Pressure {
    pub fn name(self) -> &'static str {
        match self {
            Pressure::None => "none",
            Pressure::Compact => "compact",
            Pressure::Drop => "drop",
            Pressure::Evict => "evict",
            Pressure::Hold => "hold",
            Pressure::Refuse => "refuse",
            Pressure::Unload => "unload",
        }
    }
}

/// The node's state at the time of a sample.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Holdings {
    pub(super) data_bytes: u64,
    /// The part of the data that the policy may evict.
    pub(super) evictable_bytes: u64,
    /// The memory that zeros and copies will take when they are written, and that copies of the longest element need.
    pub(super) promised_bytes: u64,
    /// The memory that unloaded indexes wait for.
    pub(super) wanted_bytes: u64,
    /// The changes that wait for indexes. They keep evicted documents alive.
    pub(super) queued_bytes: u64,
    pub(super) is_compacting: bool,
    /// True while views keep old values alive, and true if their copies may hold producers back.
    pub(super) has_views: bool,
    pub(super) may_slow_for_views: bool,
    /// The part of the data that takes no memory, because it is compressed or on the disk.
    pub(super) spilled_bytes: u64,
    /// True if new data can go to the disk, and true if some of the present data still can.
    pub(super) spills: bool,
    pub(super) can_spill_more: bool,
    /// The values in memory that can spill, though not while a view shares them.
    pub(super) loose_bytes: u64,
    /// The data and the indexes that must stay in memory.
    pub(super) fixed_bytes: u64,
    /// The memory of the smallest member, if the leader must keep a cache small enough for it.
    pub(super) smallest_bytes: Option<u64>,
    /// True if the node follows or replays, so that a refusal of clients may not slow its entries.
    pub(super) catches_up: bool,
}

/// The outcome of a sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rung {
    pub(super) pressure: Pressure,
    /// The bytes by which the count may grow. A counted byte takes up to two of memory.
    pub(super) room_bytes: u64,
    pub(super) demand: Demand,
    /// The memory that the data may take before it spills. It is negative if that much must spill now.
    pub(super) spare_bytes: i64,
    /// True if the margin is in use, so that no value should return from the disk.
    pub(super) is_short: bool,
    /// True if a passing shortage is about to use the reserve.
    pub(super) stops_producers: bool,
    /// True if apply must wait for work that is freeing memory.
    pub(super) pauses_apply: bool,
    pub(super) crowding: Crowding,
    /// The bytes that writes may copy before the next sample.
    pub(super) allowance_bytes: u64,
}

/// The part of the free memory that the copies of views have taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Crowding {
    /// They leave half of the margin, or are too small to matter.
    None,
    Margin,
    /// They have reached the reserve.
    Full,
}

#[derive(Debug, Default)]
pub(super) struct Ladder {
    gauge: Gauge,
    pressure: Pressure,
    leanest: Window<Footprint>,
    /// The memory of views. After their end, it is the part that the allocator has not returned yet.
    view_bytes: u64,
    /// The time by which the allocator returns the memory of the last view.
    view_returned_us: u64,
}

/// The size of the process without its loose values, and the counted size of the data that must stay in it.
#[derive(Clone, Copy, Debug)]
struct Footprint {
    resident_bytes: u64,
    counted_bytes: u64,
}

/// The amounts of free memory at which the steps begin.
#[derive(Clone, Copy, Debug)]
struct Marks {
    full: u64,
    margin: u64,
    /// The lower part of the margin, in which keys go and producers wait. It is all of it unless most data has spilled.
    band: u64,
    /// The free memory that eviction aims for.
    goal: u64,
}

impl Ladder {
    pub(super) fn climb(&mut self, sample: MemorySample, holdings: Holdings, now_us: u64) -> Rung {
        if !sample.is_in_force() {
            self.pressure = Pressure::None;
            return Rung::UNLIMITED;
        }
        let is_outrun = is_outrun(sample, holdings);
        let sample = sample.with_promised(holdings.promised_bytes);
        let (reserve, was_full) = (sample.reserve_bytes(), self.pressure >= Pressure::Refuse);
        let marks @ Marks {
            full,
            margin,
            band,
            goal,
        } = Marks::of(reserve, was_full, holdings);
        let resident_data_bytes = holdings.data_bytes.saturating_sub(holdings.spilled_bytes);
        let present = self.gauge.usable_bytes(sample, resident_data_bytes);
        let passing_bytes = self.passing_bytes(sample, holdings, marks, now_us);
        let view_bytes = passing_bytes * u64::from(holdings.has_views);
        self.view_bytes = self.view_bytes.min(passing_bytes).max(view_bytes);
        let measured = present.max(sample.free_bytes.saturating_add(self.view_bytes));
        let lasting = match holdings.spills && holdings.can_spill_more {
            true => u64::MAX,
            false => present.max(sample.free_bytes.saturating_add(passing_bytes)),
        };
        let is_passing = lasting >= full + band / 2;
        let lent_bytes = u64::from(is_passing) * reserve / 4;
        // This node waits for its own disk, and asks nothing of the cluster unless it is full already.
        let awaits_disk = holdings.can_spill_more && present < full + margin;
        let unless_spilling = |bytes: u64| match awaits_disk && bytes + lent_bytes > full {
            true => full + margin,
            false => bytes,
        };
        let usable = unless_spilling(measured);
        let paced = match holdings.may_slow_for_views {
            true => unless_spilling(present),
            false => usable,
        };
        let steps = [
            (Pressure::Unload, usable <= reserve / 4 * 3),
            (Pressure::Refuse, usable <= full - lent_bytes),
            (Pressure::Hold, paced < full + band / 2),
            (Pressure::Evict, lasting < goal),
            (
                Pressure::Drop,
                sample.free_bytes < (full + margin / 4 * 5).max(goal),
            ),
            (Pressure::Compact, sample.free_bytes < full + margin * 2),
        ];
        let step = steps.into_iter().find(|(_, is_due)| *is_due);
        self.pressure = step.map_or(Pressure::None, |(step, _)| step);
        let is_full = self.pressure >= Pressure::Refuse;
        if is_full != was_full {
            log_change(is_full, sample, holdings);
        }
        // New data fills the gaps. If it does not, they stop counting before the costly steps begin.
        let kept_bytes = match self.pressure <= Pressure::Compact {
            true => sample.free_bytes.saturating_add(self.gauge.gap_bytes),
            false => present,
        };
        let wanted_bytes = (SPILL_RESERVES * reserve).saturating_add(holdings.wanted_bytes);
        let demand = self.demand((paced, lasting), marks, holdings);
        Rung {
            pressure: self.pressure,
            room_bytes: match is_full {
                true => 0,
                false => (usable.saturating_sub(reserve) / 2).max(lent_bytes / 4),
            },
            demand: fit_smallest(demand, sample, passing_bytes, holdings),
            spare_bytes: 0_i64
                .saturating_add_unsigned(kept_bytes)
                .saturating_sub_unsigned(wanted_bytes),
            is_short: unless_spilling(present) < goal,
            stops_producers: is_passing && !is_full && paced < full + band / 4,
            pauses_apply: awaits_disk || is_outrun,
            crowding: marks.crowding(sample.free_bytes, view_bytes, reserve),
            allowance_bytes: (sample.free_bytes.saturating_sub(reserve) / 2).max(reserve / 32),
        }
    }

    /// Estimates the memory that will return without any eviction. It needs no list of holders: the process could
    /// lately hold as much data in less memory.
    fn passing_bytes(
        &mut self,
        sample: MemorySample,
        holdings: Holdings,
        marks: Marks,
        now_us: u64,
    ) -> u64 {
        let now = Footprint {
            resident_bytes: sample.resident_bytes.saturating_sub(holdings.loose_bytes),
            counted_bytes: holdings.fixed_bytes,
        };
        if holdings.has_views {
            self.view_returned_us = now_us + PERIOD_US;
        }
        let has_passing_work = now_us < self.view_returned_us || holdings.has_backlog(marks);
        let cost = |it: &Footprint| it.resident_bytes_with(now.counted_bytes);
        let leanest = (self.leanest).note(now, (now_us, PERIOD_US), has_passing_work, cost);
        now.resident_bytes - cost(&leanest) + holdings.loose_bytes * u64::from(holdings.has_views)
    }

    /// Returns the eviction that the lasting free memory calls for, and the delays that the usable memory does.
    fn demand(&self, (usable, lasting): (u64, u64), marks: Marks, holdings: Holdings) -> Demand {
        let Marks {
            full, band, goal, ..
        } = marks;
        // Other processes may have taken more than all evictions could give back.
        let can_evict =
            holdings.evictable_bytes.min(holdings.held_bytes()) > full.saturating_sub(lasting);
        let is_passing = lasting >= full + band / 2;
        // A paused node would not see the effect of an eviction.
        let waits = (holdings.is_compacting && is_passing) || holdings.can_spill_more;
        let growth_bytes = match lasting.checked_sub(goal) {
            Some(_) if holdings.spills => Demand::GROWTH_BYTES_MAX.into(),
            Some(bytes) => i128::from(bytes / 2),
            None if can_evict && !waits => -i128::from(goal - lasting),
            None => 0,
        };
        // A backlog turns into more of its index, so it must not grow until the last moment.
        let has_backlog = holdings.has_backlog(marks);
        let is_due = self.pressure >= Pressure::Hold || (has_backlog && usable < goal);
        let frees_soon = holdings.has_views || has_backlog || holdings.is_compacting;
        let is_freeing = can_evict
            || is_passing
            || holdings.can_spill_more
            || (frees_soon && self.pressure < Pressure::Refuse);
        Demand::new(growth_bytes, is_due && is_freeing)
    }
}

impl Holdings {
    /// Returns the most memory that evictions could free. A spilled value has none.
    fn held_bytes(self) -> u64 {
        self.fixed_bytes + self.loose_bytes
    }

    fn has_backlog(self, marks: Marks) -> bool {
        self.queued_bytes > marks.margin / 4
    }
}

impl Rung {
    /// The rung of a node that does not measure its memory.
    const UNLIMITED: Rung = Rung {
        pressure: Pressure::None,
        room_bytes: MemoryRoom::UNLIMITED_BYTES,
        demand: Demand::NONE,
        spare_bytes: i64::MAX,
        is_short: false,
        stops_producers: false,
        pauses_apply: false,
        crowding: Crowding::None,
        allowance_bytes: u64::MAX,
    };
}

impl Footprint {
    /// Returns the size that this process would have with another amount of data. New bytes take what the old ones
    /// did, and old ones free at least their count.
    fn resident_bytes_with(self, counted_bytes: u64) -> u64 {
        let Some(growth) = counted_bytes.checked_sub(self.counted_bytes) else {
            return (self.resident_bytes).saturating_sub(self.counted_bytes - counted_bytes);
        };
        let scaled = u128::from(growth) * u128::from(self.resident_bytes)
            / u128::from(self.counted_bytes.max(1));
        self.resident_bytes + scaled.clamp(growth.into(), (2 * growth).into()) as u64
    }
}

impl Marks {
    fn of(reserve: u64, was_full: bool, holdings: Holdings) -> Marks {
        let full = reserve + reserve / if was_full { 4 } else { 8 };
        // A small cache on a busy machine must not vanish for the margin's sake.
        let margin = (reserve / 8 * 5).min(holdings.data_bytes / 2);
        let band = margin.min(holdings.held_bytes() / 2);
        let goal = (full + band).saturating_add(holdings.wanted_bytes);
        Marks {
            full,
            margin,
            band,
            goal,
        }
    }

    /// The gaps of deletions do not count as free, because a view may still fill them.
    fn crowding(self, free_bytes: u64, view_bytes: u64, reserve: u64) -> Crowding {
        // A full node needs some room for the copies too, or its snapshots would stop even deletions.
        if view_bytes <= reserve / 8 || free_bytes >= self.full + self.band / 2 {
            Crowding::None
        } else if free_bytes > reserve {
            Crowding::Margin
        } else {
            Crowding::Full
        }
    }
}

/// Returns true if catching up is using the reserve, for gaps that compaction will soon free.
fn is_outrun(sample: MemorySample, holdings: Holdings) -> bool {
    holdings.catches_up
        && holdings.is_compacting
        && sample.free_bytes <= sample.reserve_bytes() / 4 * 3
}

/// Limits a demand to the growth that this process would be allowed in the smallest member's memory.
fn fit_smallest(
    demand: Demand,
    sample: MemorySample,
    passing_bytes: u64,
    holdings: Holdings,
) -> Demand {
    let Some(total_bytes) = holdings
        .smallest_bytes
        .filter(|it| *it < sample.total_bytes)
    else {
        return demand;
    };
    let reserve = MemorySample {
        total_bytes,
        ..sample
    }
    .reserve_bytes();
    let Marks { full, margin, .. } = Marks::of(reserve, false, holdings);
    let needed_bytes = sample.resident_bytes.saturating_sub(passing_bytes) + full + margin;
    demand.at_most((total_bytes.saturating_sub(needed_bytes) / 2).into())
}

fn log_change(is_full: bool, sample: MemorySample, holdings: Holdings) {
    let free_mib = sample.free_bytes >> 20;
    match is_full {
        true => tracing::warn!(
            free_mib,
            reserve_mib = sample.reserve_bytes() >> 20,
            promised_mib = holdings.promised_bytes >> 20,
            "this node's memory is nearly full, so the cluster refuses new data: delete keys or add memory"
        ),
        false => tracing::info!(free_mib, "this node has free memory again"),
    }
}

#[cfg(test)]
mod tests;
