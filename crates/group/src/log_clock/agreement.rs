//! Keeps the [`Skew`] in the log true, and reports a log's time that differs from the clocks.

use std::collections::BTreeSet;

use kv::Skew;
use raft::NodeId;

use super::{LogClock, OFF_US, distance};

/// The leader replaces a skew that misses the clocks by more than this. Steering makes up for less.
pub(super) const MISSED_US_MAX: u64 = 100_000;

impl LogClock {
    /// Returns the skew that must replace the present one, if that no longer describes the clocks.
    pub(crate) fn new_skew(&self, voters: &BTreeSet<NodeId>) -> Option<Skew> {
        let (log_ms, ahead_us) = (self.time_ms()?, self.ahead_us?);
        let (low, high) = self.majority(voters)?;
        let expected_us = distance(self.skew.to_wall(log_ms), self.now.mono_us);
        let wall_us = expected_us.clamp(low, high);
        if wall_us.abs_diff(expected_us) <= MISSED_US_MAX {
            let has_ended = (1..=log_ms).contains(&self.skew.end_ms());
            return has_ended.then(Skew::default);
        }
        let is_level = ahead_us.clamp(low, high).abs_diff(ahead_us) <= MISSED_US_MAX / 2;
        Some(match is_level {
            true => Skew::default(),
            false => Skew::between(log_ms, self.at_ms(wall_us)),
        })
    }

    /// Returns the time of the wall clocks as the cluster knows it. This is the node's own time,
    /// unless that is wrong.
    pub(crate) fn wall_ms(&self) -> u64 {
        let agreed_ms = self.time_ms().map(|it| self.skew.to_wall(it));
        let is_off = |it: &u64| it.abs_diff(self.now.wall_ms) > OFF_US as u64 / 1_000;
        agreed_ms.filter(is_off).unwrap_or(self.now.wall_ms)
    }

    /// Returns the lead of the log's time over the clocks of a majority, if both are known.
    pub(crate) fn lead_ms(&self, voters: &BTreeSet<NodeId>) -> Option<i64> {
        let (ahead_us, (low, high)) = (self.ahead_us?, self.majority(voters)?);
        Some(ahead_us.saturating_sub(ahead_us.clamp(low, high)) / 1_000)
    }

    /// Logs once when the log's time leaves the clocks, and once when it is back.
    pub(super) fn name_lead(&mut self, voters: &BTreeSet<NodeId>) {
        let Some(lead_ms) = self.lead_ms(voters).filter(|_| self.is_settled) else {
            return;
        };
        let off_us = lead_ms.saturating_abs().saturating_mul(1_000);
        let seconds = lead_ms as f64 / 1_000.0;
        if off_us > OFF_US && !self.is_lead_named {
            self.is_lead_named = true;
            tracing::warn!(
                seconds,
                "the log's time differs from the clocks, and returns to them slowly: check that \
                 they are right now, and see `quorate status`"
            );
        } else if off_us < OFF_US / 2 && self.is_lead_named {
            self.is_lead_named = false;
            tracing::info!(seconds, "the log's time agrees with the clocks again");
        }
    }

    /// Converts a range of wall clocks to the log times that belong to them. All are offsets from
    /// the monotonic clock.
    pub(super) fn aim_us(&self, (low, high): (i64, i64)) -> (i64, i64) {
        let convert = |wall_us: i64| {
            let wall_ms = self.at_ms(wall_us);
            let log_us = distance(self.skew.to_log(wall_ms), 0);
            wall_us.saturating_add(log_us - distance(wall_ms, 0))
        };
        let low = convert(low);
        (low, convert(high).max(low))
    }

    /// Returns the time of a clock with this offset from the monotonic clock.
    fn at_ms(&self, ahead_us: i64) -> u64 {
        self.now.mono_us.saturating_add_signed(ahead_us) / 1_000
    }
}
