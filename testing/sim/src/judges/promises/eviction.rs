//! A key goes only for a reason: the data would not fit the healthy nodes, even once passing work has ended.
//!
//! The judge sizes a node as the manual does. It reads none of the product's decisions about memory.

use std::collections::VecDeque;

use super::broken;
use crate::judges::Violation;

/// The time in which the end of a shortage reaches the log. The leader keeps a member's report this long.
const REPORT_US: u64 = 10_000_000;

/// The manual sizes a node for this many reserves beside the data that stays in memory.
const FREE_RESERVES: u64 = 3;

/// A node counts new bytes twice until it has measured them. Real links and disks bring far less than a reserve in this
/// time. Here a queue can arrive within it, because only the machines are scaled down.
const UNMEASURED_US: u64 = 50_000;

/// The largest unmeasured growth that a node of the manual's size must take, in percent of its reserve. The node lets
/// the data grow by half of its free memory above 1.75 reserves, and the limit in the log may be a quarter lower.
const BURST_PERCENT: u64 = 75;

/// One shard at one moment.
#[derive(Clone, Debug, Default)]
pub struct Holdings {
    pub data_bytes: u64,
    /// The part of the data that a working spill disk can take. It is 0 with `spill no`.
    pub spillable_bytes: u64,
    /// `maxmemory`, or 0.
    pub limit_bytes: u64,
    pub reserve_bytes: u64,
    /// All members except the standbys.
    pub members: Vec<Capacity>,
}

#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub memory_bytes: u64,
    pub is_spill_disk_bad: bool,
    pub is_up: bool,
}

impl Holdings {
    fn fits(&self, unmeasured_bytes: u64) -> bool {
        let healthy = self
            .members
            .iter()
            .filter(|it| it.is_up && !it.is_spill_disk_bad);
        let has_healthy_majority = healthy.count() > self.members.len() / 2;
        let fits = |it: &Capacity| {
            let spills = has_healthy_majority || !it.is_spill_disk_bad;
            let resident_bytes = self.data_bytes - self.spillable_bytes * u64::from(spills);
            resident_bytes + unmeasured_bytes + FREE_RESERVES * self.reserve_bytes
                <= it.memory_bytes
        };
        // A cache evicts a little ahead of its limit.
        let is_at_limit =
            self.limit_bytes > 0 && self.data_bytes + self.reserve_bytes > self.limit_bytes;
        !is_at_limit && self.members.iter().all(fits)
    }
}

/// The judge of one shard.
#[derive(Debug, Default)]
pub struct Evictions {
    /// The time until which a shortage explains an eviction.
    explained_us: u64,
    last_us: u64,
    /// The recent times and sizes of the data.
    sizes: VecDeque<(u64, u64)>,
}

impl Evictions {
    /// Sees a shard while it has a leader, with the keys that it has evicted since the last call.
    ///
    /// # Errors
    /// If the property is broken.
    pub fn see(
        &mut self,
        holdings: &Holdings,
        evicted_count: u64,
        now_us: u64,
    ) -> Result<(), Violation> {
        // Without a leader, nobody can lift a limit in the log.
        let was_interrupted =
            self.last_us < self.explained_us && now_us > self.last_us + REPORT_US / 10;
        self.last_us = now_us;
        self.sizes.retain(|it| now_us < it.0 + UNMEASURED_US);
        self.sizes.push_back((now_us, holdings.data_bytes));
        let sizes = self.sizes.iter().map(|it| it.1);
        let growth_bytes = holdings.data_bytes - sizes.fold(u64::MAX, u64::min);
        let is_burst = growth_bytes * 100 > holdings.reserve_bytes * BURST_PERCENT;
        let unmeasured_bytes = growth_bytes * u64::from(is_burst);
        if was_interrupted || !holdings.fits(unmeasured_bytes) {
            self.explained_us = now_us + REPORT_US;
        }
        match evicted_count > 0 && now_us > self.explained_us {
            true => broken(
                "eviction",
                format!("{evicted_count} keys are evicted, although the data fits: {holdings:?}"),
            ),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holdings(spillable_bytes: u64, limit_bytes: u64, bad_count: usize) -> Holdings {
        let member = |it| Capacity {
            memory_bytes: 100,
            is_spill_disk_bad: it < bad_count,
            is_up: true,
        };
        Holdings {
            data_bytes: 200,
            spillable_bytes,
            limit_bytes,
            reserve_bytes: 10,
            members: (0..3).map(member).collect(),
        }
    }

    #[test]
    fn only_a_lasting_shortage_of_healthy_nodes_is_a_reason() {
        for (holdings, is_reason) in [
            (holdings(0, 0, 0), true),
            (holdings(120, 0, 0), true),
            (holdings(150, 0, 0), false),
            (holdings(150, 0, 1), false),
            (holdings(150, 0, 2), true),
            (holdings(150, 200, 0), true),
            (holdings(150, 300, 0), false),
        ] {
            assert_eq!(
                Evictions::default().see(&holdings, 1, 1).is_ok(),
                is_reason,
                "{holdings:?}"
            );
        }
    }

    #[test]
    fn only_a_sudden_growth_by_most_of_a_reserve_counts_twice() {
        for (growth_bytes, took_us, is_reason) in
            [(8, 1, true), (25, UNMEASURED_US, false), (7, 1, false)]
        {
            let (mut judge, mut holdings) = (Evictions::default(), holdings(135, 0, 0));
            holdings.data_bytes -= growth_bytes;
            assert_eq!(judge.see(&holdings, 0, 1), Ok(()));
            holdings.data_bytes += growth_bytes;
            assert_eq!(judge.see(&holdings, 1, 1 + took_us).is_ok(), is_reason);
        }
    }

    #[test]
    fn a_reason_ends() {
        let mut judge = Evictions::default();
        assert_eq!(judge.see(&holdings(0, 0, 0), 1, 0), Ok(()));
        let first_broken = (1..20).find(|it| {
            judge
                .see(&holdings(150, 0, 0), 1, it * REPORT_US / 10)
                .is_err()
        });
        assert_eq!(first_broken, Some(11));
    }
}
