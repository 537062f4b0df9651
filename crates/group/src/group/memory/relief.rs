//! Turns the members' demands into the one [`Relief`] of the log.
//!
//! A demand is relative to the size of the data, because a member that lags has other data than the
//! leader. A demand that allows no growth states a *shortage*, which the member has measured and
//! found to last. A demand that allows growth is only a *forecast*.
//!
//! Only a shortage sets the limit of eviction, or lowers it. A forecast can raise or lift that limit.
//! Until there is a limit, writers [wait](super::pace) for new measurements instead.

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

/// A member's demand, in the leader's terms.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    need: Need,
    holds_producers: bool,
}

#[derive(Clone, Copy, Debug)]
enum Need {
    /// The data must not exceed this size.
    Shortage(u64),
    /// The member is close to a shortage, and expects that this much data fits. A limit stays, so
    /// that a full cache evicts evenly.
    Near(u64),
    None,
}

impl Claim {
    /// Returns the limit that meets the claim, if `old` is the limit in the log.
    fn limit_bytes(self, old: Option<u64>) -> Option<u64> {
        match self.need {
            Need::Shortage(bytes) => Some(bytes),
            Need::Near(bytes) => old.map(|it| it.max(bytes)),
            Need::None => None,
        }
    }

    pub(super) fn shortage_bytes(self) -> Option<u64> {
        match self.need {
            Need::Shortage(bytes) => Some(bytes),
            Need::Near(_) | Need::None => None,
        }
    }
}

/// The pace at which the leader lowers the limit.
#[derive(Debug, Default)]
pub(super) struct Steps {
    next_step_us: u64,
}

impl Steps {
    /// Returns the claim that follows a member's `last` one. A member that allows less growth than
    /// `near_bytes` is close to a shortage.
    pub(super) fn meet(
        &mut self,
        demand: Demand,
        last: Option<Claim>,
        (data_bytes, near_bytes): (u64, u64),
        now_us: u64,
    ) -> Claim {
        let last_limit = last.and_then(Claim::shortage_bytes).unwrap_or(data_bytes);
        let noise_bytes = noise_bytes(data_bytes);
        let may_step = now_us >= self.next_step_us && data_bytes <= last_limit + noise_bytes;
        let bytes = demand.growth_bytes.unsigned_abs();
        let need = match demand.growth_bytes {
            1.. if bytes < near_bytes => Need::Near(data_bytes + bytes),
            1.. => Need::None,
            ..=-1 if may_step => {
                self.next_step_us = now_us + STEP_INTERVAL_US;
                Need::Shortage(data_bytes - bytes.max(2 * noise_bytes).min(data_bytes / STEP_PARTS))
            }
            // A limit that followed the data closely would sink with each eviction.
            _ => Need::Shortage(last_limit.min(data_bytes + noise_bytes)),
        };
        Claim {
            need,
            holds_producers: demand.holds_producers,
        }
    }
}

/// Returns the relief that meets all claims after `old`. It needs no limit of `useless_bytes` or more.
pub(super) fn meeting(
    claims: impl Iterator<Item = Claim>,
    old: Relief,
    useless_bytes: u64,
) -> Option<Relief> {
    let reliefs = claims.map(|it| {
        let limit_bytes = it.limit_bytes(old.limit_bytes);
        Relief::new(
            limit_bytes.filter(|bytes| *bytes < useless_bytes),
            it.holds_producers,
        )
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
            claims[id] = Some(steps.meet(demand, claims[id], (data_bytes, 0), ms * 1_000));
            meeting(claims.into_iter().flatten(), Relief::default(), u64::MAX)?.limit_bytes
        });
        assert_eq!(limits, [240, 240, 240, 225].map(Some));
    }

    #[test]
    fn a_forecast_only_raises_or_lifts_a_limit() {
        for (old, growth_bytes, new) in [
            (None, 5, None),
            (Some(100), 5, Some(105)),
            (Some(200), 5, Some(200)),
            (Some(100), 10, None),
            (None, 0, Some(100)),
        ] {
            let claim = Steps::default().meet(Demand::new(growth_bytes, false), None, (100, 10), 0);
            let relief = meeting([claim].into_iter(), Relief::new(old, false), u64::MAX);
            assert_eq!(
                relief,
                Some(Relief::new(new, false)),
                "{old:?} {growth_bytes}"
            );
        }
    }
}
