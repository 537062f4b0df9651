//! Turns the members' demands into the one [`Relief`] of the log.
//!
//! A demand is relative to the size of the data, because a member that lags has other data than the leader.

use std::collections::BTreeMap;

use kv::Relief;
use raft::NodeId;

use crate::notice::Demand;

/// One step evicts at most this part of the data.
const STEP_PARTS: u64 = 16;

/// The time between two steps, in which the members measure the first one's effect.
const STEP_INTERVAL_US: u64 = 250_000;

/// A change of the limit is worth an entry if it exceeds this part of the data, or these bytes.
const NOISE_PARTS: u64 = 512;
const NOISE_BYTES_MAX: u64 = 8 << 20;

impl Demand {
    /// Takes back the evictions of a member that lags: it has not seen the effect of the earlier ones.
    pub(super) fn unless_lagging(mut self, is_current: bool) -> Demand {
        if !is_current {
            self.growth_bytes = self.growth_bytes.max(0);
        }
        self
    }

    pub(super) fn at_most(self, growth_bytes: i128) -> Demand {
        let growth_bytes = growth_bytes.min(self.growth_bytes.into());
        Demand::new(growth_bytes, self.holds_producers)
    }
}

/// The leader's memory of the demands.
#[derive(Debug, Default)]
pub(super) struct Demands {
    /// Each member's last demand, with the limit that meets it.
    members: BTreeMap<NodeId, (Demand, Option<u64>)>,
    next_step_us: u64,
}

impl Demands {
    pub(super) fn note(&mut self, from: NodeId, demand: Demand, data_bytes: u64, now_us: u64) {
        let last = self
            .members
            .get(&from)
            .filter(|(it, _)| it.growth_bytes <= 0);
        let last_limit = last.and_then(|(_, limit)| *limit).unwrap_or(data_bytes);
        let noise_bytes = noise_bytes(data_bytes);
        let may_step = now_us >= self.next_step_us && data_bytes <= last_limit + noise_bytes;
        let bytes = demand.growth_bytes.unsigned_abs();
        let limit = match demand.growth_bytes {
            Demand::GROWTH_BYTES_MAX => None,
            1.. => Some(data_bytes + bytes),
            ..=-1 if may_step => {
                self.next_step_us = now_us + STEP_INTERVAL_US;
                Some(data_bytes - bytes.max(2 * noise_bytes).min(data_bytes / STEP_PARTS))
            }
            // A limit that followed the data closely would sink with each eviction.
            _ => Some(last_limit.min(data_bytes + noise_bytes)),
        };
        self.members.insert(from, (demand, limit));
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&NodeId) -> bool) {
        self.members.retain(|id, _| is_kept(id));
    }

    /// Returns the relief that meets all demands. It needs no limit of `useless_bytes` or more.
    pub(super) fn relief(&self, useless_bytes: u64) -> Option<Relief> {
        let limit = self.members.values().filter_map(|(_, limit)| *limit).min();
        let holds = self.members.values().any(|(it, _)| it.holds_producers);
        (!self.members.is_empty())
            .then(|| Relief::new(limit.filter(|it| *it < useless_bytes), holds))
    }
}

/// Returns true if a relief is worth an entry. A limit must differ by a quarter of its distance from the data.
/// Without one, eviction begins at `maxmemory`.
pub(super) fn replaces(
    new: Relief,
    old: Relief,
    (data_bytes, maxmemory): (u64, u64),
    may_ease: bool,
) -> bool {
    let [new_bytes, old_bytes] =
        [new, old].map(|it| it.limit_bytes.unwrap_or(u64::MAX).min(maxmemory));
    let distance = new_bytes.max(old_bytes).saturating_sub(data_bytes);
    let differs = new_bytes.abs_diff(old_bytes) > noise_bytes(data_bytes).max(distance / 4);
    let is_lifted = new.limit_bytes.is_none() && old.limit_bytes.is_some();
    match may_ease {
        true => differs || is_lifted || new.holds_producers != old.holds_producers,
        false => differs && new_bytes < old_bytes,
    }
}

fn noise_bytes(data_bytes: u64) -> u64 {
    (data_bytes / NOISE_PARTS).min(NOISE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_bounded_and_awaits_the_effect_of_the_last() {
        let mut demands = Demands::default();
        let reports = [(1, 256, 0), (2, 240, 10), (1, 250, 300), (1, 240, 310)];
        let limits = reports.map(|(id, data_bytes, ms)| {
            demands.note(NodeId(id), Demand::new(-999, false), data_bytes, ms * 1_000);
            demands.relief(u64::MAX)?.limit_bytes
        });
        assert_eq!(limits, [240, 240, 240, 225].map(Some));
    }
}
