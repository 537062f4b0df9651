//! The ladder: the steps that a node takes, in order, as its memory runs short.
//!
//! Growth is refused a little above the reserve. The *margin* lies above that point: a cache evicts to keep
//! it free, and producers are held back in its lower half. The steps that cost no data come earlier still.
//!
//! Spilling comes before all of them, and is the ordinary state of its node. So it is no [`Pressure`].

use kv::MemoryRoom;

use crate::notice::Demand;

use super::gauge::{Gauge, MemorySample, SPILL_RESERVES};

/// The last step that a node's memory calls for. Each includes the earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Pressure {
    #[default]
    None,
    /// The node returns free memory, compacts its data, and finishes its snapshot at full speed.
    Compact,
    /// It drops what is disposable, such as idle cursors.
    Drop,
    /// It has the leader evict, if the policy allows that.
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
    /// The memory that zeros and copies will take when they are written.
    pub(super) promised_bytes: u64,
    /// The memory that unloaded indexes wait for.
    pub(super) wanted_bytes: u64,
    /// The changes that wait for indexes. They keep evicted documents alive.
    pub(super) queued_bytes: u64,
    pub(super) is_compacting: bool,
    pub(super) writes_snapshot: bool,
    /// The part of the data that takes no memory, because it is compressed or on the disk.
    pub(super) spilled_bytes: u64,
    /// True if new data can go to the disk, and true if some of the present data still can.
    pub(super) spills: bool,
    pub(super) can_spill_more: bool,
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
    /// True if apply must wait for work that is freeing memory.
    pub(super) pauses_apply: bool,
}

#[derive(Debug, Default)]
pub(super) struct Ladder {
    gauge: Gauge,
    pressure: Pressure,
    /// The size of the data when evictions last freed their memory at once.
    settled_bytes: u64,
    /// The size of the process at the last sample without a snapshot.
    plain_resident_bytes: u64,
}

impl Ladder {
    pub(super) fn pressure(&self) -> Pressure {
        self.pressure
    }

    pub(super) fn climb(&mut self, sample: MemorySample, holdings: Holdings) -> Rung {
        let reserve = sample.reserve_bytes();
        if !sample.is_in_force() {
            self.pressure = Pressure::None;
            return Rung {
                pressure: Pressure::None,
                room_bytes: MemoryRoom::UNLIMITED_BYTES,
                demand: Demand::NONE,
                spare_bytes: i64::MAX,
                pauses_apply: false,
            };
        }
        let is_outrun = self.is_outrun(sample, holdings);
        let sample = sample.with_promised(holdings.promised_bytes);
        let measured = self.gauge.usable_bytes(
            sample,
            holdings.data_bytes.saturating_sub(holdings.spilled_bytes),
        );
        let was_full = self.pressure >= Pressure::Refuse;
        let (full_at, margin) = thresholds(reserve, was_full, holdings);
        let goal = (full_at + margin).saturating_add(holdings.wanted_bytes);
        // This node waits for its own disk, and asks nothing of the cluster unless it is full already.
        let awaits_disk = holdings.can_spill_more && measured < full_at + margin;
        let usable = match holdings.can_spill_more && measured > full_at {
            true => measured.max(full_at + margin),
            false => measured,
        };
        let steps = [
            (Pressure::Unload, usable <= reserve / 4 * 3),
            (Pressure::Refuse, usable <= full_at),
            (Pressure::Hold, usable < full_at + margin / 2),
            (Pressure::Evict, usable < goal),
            (Pressure::Drop, sample.free_bytes < full_at + margin / 4 * 5),
            (Pressure::Compact, sample.free_bytes < full_at + margin * 2),
        ];
        let step = steps.into_iter().find(|(_, is_due)| *is_due);
        let pressure = step.map_or(Pressure::None, |(step, _)| step);
        self.pressure = pressure;
        let is_full = pressure >= Pressure::Refuse;
        if is_full != was_full {
            log_change(is_full, sample, holdings);
        }
        // New data fills the gaps. If it does not, they stop counting before the costly steps begin.
        let kept_bytes = match pressure {
            Pressure::None | Pressure::Compact => {
                sample.free_bytes.saturating_add(self.gauge.gap_bytes)
            }
            _ => measured,
        };
        let wanted_bytes = (SPILL_RESERVES * reserve).saturating_add(holdings.wanted_bytes);
        Rung {
            pressure,
            room_bytes: if is_full { 0 } else { (usable - reserve) / 2 },
            demand: self.demand(usable, (full_at, margin, goal), holdings),
            spare_bytes: 0_i64
                .saturating_add_unsigned(kept_bytes)
                .saturating_sub_unsigned(wanted_bytes),
            pauses_apply: awaits_disk || is_outrun,
        }
    }

    /// Returns true if catching up is using the reserve, for copies or gaps that will soon be freed.
    fn is_outrun(&mut self, sample: MemorySample, holdings: Holdings) -> bool {
        let reserve = sample.reserve_bytes();
        if !holdings.writes_snapshot {
            self.plain_resident_bytes = sample.resident_bytes;
        }
        let has_copies = sample.resident_bytes > self.plain_resident_bytes + reserve / 8;
        holdings.catches_up
            && sample.free_bytes <= reserve / 4 * 3
            && (has_copies || holdings.is_compacting)
    }

    /// Returns the eviction and the delays that the present step calls for.
    fn demand(
        &mut self,
        usable: u64,
        (full_at, margin, goal): (u64, u64, u64),
        holdings: Holdings,
    ) -> Demand {
        let (pressure, is_full) = (self.pressure, self.pressure >= Pressure::Refuse);
        // Other processes may have taken more than all evictions could give back.
        let can_evict = holdings.evictable_bytes > full_at.saturating_sub(usable);
        // A snapshot or a lagging index keeps evicted keys alive, so their effect shows only later.
        let has_backlog = holdings.queued_bytes > margin / 4;
        let is_deferred = holdings.writes_snapshot || has_backlog;
        self.settled_bytes = match is_deferred {
            true => self.settled_bytes.max(holdings.data_bytes),
            false => holdings.data_bytes,
        };
        let frees_soon = is_deferred || holdings.is_compacting;
        let waits = (frees_soon && pressure < Pressure::Hold)
            || holdings.data_bytes < self.settled_bytes / 4 * 3;
        let growth_bytes = match usable.checked_sub(goal) {
            Some(_) if holdings.spills => return Demand::NONE,
            Some(bytes) => i128::from(bytes / 2),
            None if can_evict && !waits && !holdings.can_spill_more => -i128::from(goal - usable),
            None => 0,
        };
        // A backlog turns into more of its index, so it must not grow until the last moment.
        let held_from = if has_backlog {
            Pressure::Evict
        } else {
            Pressure::Hold
        };
        let is_freeing = can_evict || holdings.can_spill_more || (frees_soon && !is_full);
        Demand::new(growth_bytes, pressure >= held_from && is_freeing)
    }
}

/// Returns the growth that a cache with this sample would be allowed.
pub(super) fn growth_bytes_max(sample: MemorySample, holdings: Holdings) -> u64 {
    let (full_at, margin) = thresholds(sample.reserve_bytes(), false, holdings);
    let free_bytes = sample.with_promised(holdings.promised_bytes).free_bytes;
    free_bytes.saturating_sub(full_at + margin) / 2
}

/// Returns the free memory at which growth is refused, and the margin.
fn thresholds(reserve: u64, was_full: bool, holdings: Holdings) -> (u64, u64) {
    let full_at = reserve + reserve / if was_full { 4 } else { 8 };
    // A small cache on a busy machine must not vanish for the margin's sake.
    (full_at, (reserve / 8 * 5).min(holdings.data_bytes / 2))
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
mod tests {
    use super::*;

    /// Returns the sample of a node with 640 MiB.
    fn sample(resident_mib: u64) -> MemorySample {
        MemorySample {
            total_bytes: 640 << 20,
            free_bytes: (640 - resident_mib) << 20,
            resident_bytes: resident_mib << 20,
            reserve_bytes: None,
        }
    }

    fn cache(mib: u64) -> Holdings {
        Holdings {
            data_bytes: mib << 20,
            evictable_bytes: mib << 20,
            ..Holdings::default()
        }
    }

    /// Returns the rooms for resident sizes and counts. All are in MiB.
    fn rooms<const COUNT: usize>(history: [(u64, u64); COUNT]) -> [u64; COUNT] {
        let mut ladder = Ladder::default();
        history.map(|(resident, data)| ladder.climb(sample(resident), cache(data)).room_bytes >> 20)
    }

    #[test]
    fn the_steps_come_in_their_order() {
        let mut ladder = Ladder::default();
        let mut steps = Vec::from_iter(
            (400..=640).map(|mib| ladder.climb(sample(mib), cache(400)).pressure.name()),
        );
        steps.dedup();
        assert_eq!(
            steps.join(" "),
            "none compact drop evict hold refuse unload"
        );
    }

    #[test]
    fn a_node_that_can_spill_waits_for_its_disk_and_evicts_only_when_it_cannot() {
        let climb = |resident_mib, can_spill_more| {
            let holdings = Holdings {
                spills: true,
                can_spill_more,
                ..cache(400)
            };
            let rung = Ladder::default().climb(sample(resident_mib), holdings);
            (
                rung.spare_bytes >> 20,
                rung.pressure.name(),
                rung.pauses_apply,
                rung.demand == Demand::NONE,
            )
        };
        assert_eq!(climb(440, true), (8, "none", false, true));
        assert_eq!(climb(460, true), (-12, "none", false, true));
        assert_eq!(climb(560, true), (-112, "drop", true, true));
        assert_eq!(climb(560, false), (-112, "hold", false, false));
        assert_eq!(climb(570, true), (-122, "refuse", true, false));
    }

    #[test]
    fn a_follower_pauses_only_for_memory_that_will_be_freed() {
        let pauses = |before_mib, catches_up, writes_snapshot, is_compacting| {
            let mut ladder = Ladder::default();
            ladder.climb(sample(before_mib), cache(400));
            ladder
                .climb(
                    sample(600),
                    Holdings {
                        catches_up,
                        writes_snapshot,
                        is_compacting,
                        ..cache(400)
                    },
                )
                .pauses_apply
        };
        assert!(pauses(500, true, true, false) && pauses(600, true, false, true));
        assert!(
            !pauses(600, true, true, false)
                && !pauses(500, true, false, false)
                && !pauses(500, false, true, true)
        );
    }

    #[test]
    fn a_node_asks_for_evictions_and_delays_only_where_they_help() {
        let changed = |change: fn(&mut Holdings)| {
            let mut holdings = cache(400);
            change(&mut holdings);
            holdings
        };
        for (resident_mib, holdings, growth_mib, holds) in [
            (508, cache(400), 10, false),
            (538, cache(400), -10, false),
            (558, cache(400), -30, true),
            (558, cache(4), 4, false),
            (600, cache(4), 0, false),
            (538, changed(|it| it.is_compacting = true), 0, false),
            (558, changed(|it| it.is_compacting = true), -30, true),
            (538, changed(|it| it.writes_snapshot = true), 0, false),
            (538, changed(|it| it.queued_bytes = 20 << 20), 0, true),
            (558, changed(|it| it.evictable_bytes = 0), 0, false),
            (508, changed(|it| it.wanted_bytes = 90 << 20), -70, false),
            (238, changed(|it| it.promised_bytes = 300 << 20), -10, false),
        ] {
            let rung = Ladder::default().climb(sample(resident_mib), holdings);
            assert_eq!(
                rung.demand,
                Demand::new(growth_mib << 20, holds),
                "{resident_mib} {holdings:?}"
            );
        }
    }

    #[test]
    fn one_snapshot_costs_a_cache_at_most_a_quarter() {
        let mut ladder = Ladder::default();
        let evicts =
            [(400, true), (310, true), (290, true), (290, false)].map(|(mib, writes_snapshot)| {
                let holdings = Holdings {
                    writes_snapshot,
                    ..cache(mib)
                };
                ladder.climb(sample(590), holdings).demand != Demand::new(0, true)
            });
        assert_eq!(evicts, [true, true, false, true]);
    }

    #[test]
    fn a_full_node_needs_more_memory_to_resume_than_to_go_on() {
        let history = [(76, 0), (564, 0), (570, 0), (564, 0), (556, 0), (564, 0)];
        assert_eq!(rooms(history), [250, 6, 0, 0, 10, 6]);
    }

    #[test]
    fn deletions_make_room_although_the_process_keeps_its_size() {
        let history = [(570, 500), (570, 300), (570, 450), (570, 500)];
        assert_eq!(rooms(history), [0, 19, 19, 0]);
    }

    #[test]
    fn deleted_bytes_never_stand_for_the_last_half_of_the_reserve() {
        let history = [(570, 9_000), (570, 400), (604, 430), (570, 430)];
        assert_eq!(rooms(history), [0, 19, 0, 19]);
    }

    #[test]
    fn memory_that_was_returned_counts_once() {
        assert_eq!(rooms([(570, 500), (376, 310)]), [0, 100]);
    }
}
