//! Turns the members' demands into the one [`Relief`] of the log.
//!
//! A demand is relative to the size of the data, because a member that lags has other data than the leader.

use std::collections::BTreeMap;

use kv::Relief;
use raft::NodeId;

/// One step evicts at most this part of the data.
const STEP_PARTS: u64 = 16;

/// The time between two steps, in which the members measure the first one's effect.
const STEP_INTERVAL_US: u64 = 250_000;

/// A change of the limit is worth an entry if it exceeds this part of the data, or these bytes.
const NOISE_PARTS: u64 = 512;
const NOISE_BYTES_MAX: u64 = 8 << 20;

/// The first two bits of a demand in a [`MemoryRoom`](crate::PeerMessage::MemoryRoom) message. No room has them.
/// The next bit holds producers back, and the others are the growth plus [`GROWTH_BYTES_MAX`].
const TAG: u64 = 0b10;
const HOLD_BIT: u64 = 1 << 61;

/// The growth that a member allows if it does not measure its memory.
const GROWTH_BYTES_MAX: i64 = 1 << 59;

/// A member's request to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Demand {
    /// The bytes by which a cache may grow, or must shrink.
    growth_bytes: i64,
    holds_producers: bool,
}

impl Demand {
    pub(super) const NONE: Demand = Demand {
        growth_bytes: GROWTH_BYTES_MAX,
        holds_producers: false,
    };

    pub(super) fn new(growth_bytes: i128, holds_producers: bool) -> Demand {
        let most = i128::from(GROWTH_BYTES_MAX);
        Demand {
            growth_bytes: growth_bytes.clamp(-most, most) as i64,
            holds_producers,
        }
    }

    /// Takes back the evictions of a member that lags: it has not seen the effect of the earlier ones.
    pub(super) fn unless_lagging(mut self, is_current: bool) -> Demand {
        if !is_current {
            self.growth_bytes = self.growth_bytes.max(0);
        }
        self
    }

    pub(super) fn at_most(self, growth_bytes: u64) -> Demand {
        let growth_bytes = i128::from(self.growth_bytes).min(growth_bytes.into());
        Demand::new(growth_bytes, self.holds_producers)
    }

    pub(super) fn encode(self) -> u64 {
        let hold = if self.holds_producers { HOLD_BIT } else { 0 };
        TAG << 62 | hold | (self.growth_bytes + GROWTH_BYTES_MAX).cast_unsigned()
    }

    /// Returns `None` for a room.
    pub(super) fn decode(number: u64) -> Option<Demand> {
        let growth_bytes = i128::from(number % HOLD_BIT) - i128::from(GROWTH_BYTES_MAX);
        (number >> 62 == TAG).then(|| Demand::new(growth_bytes, number & HOLD_BIT != 0))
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
            GROWTH_BYTES_MAX => None,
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
    fn a_demand_has_a_fixed_number_that_no_room_has() {
        for (demand, number) in [
            (Demand::NONE, 0x9000_0000_0000_0000),
            (Demand::new(5, false), 0x8800_0000_0000_0005),
            (Demand::new(-1, true), 0xa7ff_ffff_ffff_ffff),
            (Demand::new(i128::MIN, false), 0x8000_0000_0000_0000),
        ] {
            assert_eq!(
                (demand.encode(), Demand::decode(number)),
                (number, Some(demand))
            );
        }
        assert_eq!([0, u64::MAX / 2, u64::MAX].map(Demand::decode), [None; 3]);
    }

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
