//! A key goes only for a reason: the data would not fit the healthy nodes, even once passing work has ended.
//!
//! The judge takes its bounds from the manual. It reads none of the product's decisions about
//! memory, and copies none of its formulas. A burst of writes is no reason, however sudden it is.

use super::broken;
use crate::judges::Violation;

/// The time within which the manual says that eviction ends after a shortage.
const AFTERMATH_US: u64 = 10_000_000;

/// The manual sizes a node for this many reserves beside the data that stays in memory.
const FREE_RESERVES: u64 = 3;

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
    /// This includes the voters that have no machine any more.
    pub voter_count: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub memory_bytes: u64,
    pub is_spill_disk_bad: bool,
    pub is_running_voter: bool,
}

impl Holdings {
    fn fits(&self) -> bool {
        let healthy = self
            .members
            .iter()
            .filter(|it| it.is_running_voter && !it.is_spill_disk_bad);
        let has_healthy_majority = healthy.count() > self.voter_count / 2;
        let fits = |it: &Capacity| {
            let spills = has_healthy_majority || !it.is_spill_disk_bad;
            let resident_bytes = self.data_bytes - self.spillable_bytes * u64::from(spills);
            resident_bytes + FREE_RESERVES * self.reserve_bytes <= it.memory_bytes
        };
        // The judge sees the data only after the eviction, when it is a little below the limit.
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
            self.last_us < self.explained_us && now_us > self.last_us + AFTERMATH_US / 10;
        self.last_us = now_us;
        if was_interrupted || !holdings.fits() {
            self.explained_us = now_us + AFTERMATH_US;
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
            is_running_voter: true,
        };
        Holdings {
            data_bytes: 200,
            spillable_bytes,
            limit_bytes,
            reserve_bytes: 10,
            members: (0..3).map(member).collect(),
            voter_count: 3,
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
    fn a_burst_is_no_reason() {
        let (mut judge, mut holdings) = (Evictions::default(), holdings(0, 0, 0));
        holdings.data_bytes = 0;
        assert_eq!(judge.see(&holdings, 0, 1), Ok(()));
        holdings.data_bytes = 70;
        assert!(judge.see(&holdings, 1, 2).is_err());
    }

    #[test]
    fn the_manual_states_the_bounds() {
        let manual = include_str!("../../../../../docs/operating/memory.md");
        for (bound, value, words) in [
            (FREE_RESERVES, 3, "three times its reserve"),
            (AFTERMATH_US, 10_000_000, "eviction ends within ten seconds"),
        ] {
            assert_eq!(bound, value, "the manual says \"{words}\"");
            assert!(manual.contains(words), "the manual lacks \"{words}\"");
        }
    }

    #[test]
    fn a_reason_ends() {
        let mut judge = Evictions::default();
        assert_eq!(judge.see(&holdings(0, 0, 0), 1, 0), Ok(()));
        let first_broken = (1..20).find(|it| {
            judge
                .see(&holdings(150, 0, 0), 1, it * AFTERMATH_US / 10)
                .is_err()
        });
        assert_eq!(first_broken, Some(11));
    }
}
