//! Turns the members' demands into the one [`Relief`] of the log.
//!
//! A demand is relative to the size of the data, because a member that lags has other data than the leader.

use kv::Relief;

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

/// A member's demand, with the limit that meets it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    demand: Demand,
    limit_bytes: Option<u64>,
}

/// The pace at which the leader lowers the limit.
#[derive(Debug, Default)]
pub(super) struct Steps {
    next_step_us: u64,
}

impl Steps {
    /// Returns the claim that follows a member's `last` one.
    pub(super) fn meet(
        &mut self,
        demand: Demand,
        last: Option<Claim>,
        data_bytes: u64,
        now_us: u64,
    ) -> Claim {
        let last = last.filter(|it| it.demand.growth_bytes <= 0);
        let last_limit = last.and_then(|it| it.limit_bytes).unwrap_or(data_bytes);
        let noise_bytes = noise_bytes(data_bytes);
        let may_step = now_us >= self.next_step_us && data_bytes <= last_limit + noise_bytes;
        let bytes = demand.growth_bytes.unsigned_abs();
        let limit_bytes = match demand.growth_bytes {
            Demand::GROWTH_BYTES_MAX => None,
            1.. => Some(data_bytes + bytes),
            ..=-1 if may_step => {
                self.next_step_us = now_us + STEP_INTERVAL_US;
                Some(data_bytes - bytes.max(2 * noise_bytes).min(data_bytes / STEP_PARTS))
            }
            // A limit that followed the data closely would sink with each eviction.
            _ => Some(last_limit.min(data_bytes + noise_bytes)),
        };
        Claim {
            demand,
            limit_bytes,
        }
    }
}

/// Returns the relief that meets all claims. It needs no limit of `useless_bytes` or more.
pub(super) fn meeting(claims: impl Iterator<Item = Claim>, useless_bytes: u64) -> Option<Relief> {
    let reliefs = claims.map(|it| {
        let limit_bytes = it.limit_bytes.filter(|bytes| *bytes < useless_bytes);
        Relief::new(limit_bytes, it.demand.holds_producers)
    });
    reliefs.reduce(|one, other| {
        let limit_bytes = one.limit_bytes.into_iter().chain(other.limit_bytes).min();
        Relief::new(limit_bytes, one.holds_producers || other.holds_producers)
    })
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
        let (mut steps, mut claims) = (Steps::default(), [None; 3]);
        let reports = [(1, 256, 0), (2, 240, 10), (1, 250, 300), (1, 240, 310)];
        let limits = reports.map(|(id, data_bytes, ms)| {
            let demand = Demand::new(-999, false);
            claims[id] = Some(steps.meet(demand, claims[id], data_bytes, ms * 1_000));
            meeting(claims.into_iter().flatten(), u64::MAX)?.limit_bytes
        });
        assert_eq!(limits, [240, 240, 240, 225].map(Some));
    }
}
