//! The log's time: the clock with which the leader stamps entries, and each follower's estimate of
//! it.
//!
//! Keys expire by the times of entries. A wall clock may jump by hours, so no single one sets these
//! times. The leader advances the log's time by its monotonic clock, which only drifts, and steers
//! it slowly towards the wall clocks of a majority of the voters. One faulty wall clock therefore
//! cannot change a time to live, and absolute expiries follow the majority's time.
//!
//! # Clocks that are set
//! If the clocks of a majority jump, the log's time does not follow. The leader appends an entry
//! with the difference, the [`Skew`]. It maps each wall time to a log time, and shrinks to nothing
//! at a rate that steering can keep. That map is the aim of steering, the point from which a
//! restarted cluster continues, and the meaning of an absolute expiry. Right clocks need no entry.
//!
//! # How clocks are compared
//! Each member asks the others for their clocks once a second. The round trip bounds the other
//! clock to a range (Cristian, "Probabilistic clock synchronization", 1989). An estimate changes
//! only if it lies outside that range, so slow answers do no harm.
//!
//! A clock is stored as its offset from this node's monotonic clock, so that it needs no update
//! unless it jumps.
//!
//! # Leaders come and go
//! A follower learns the log's time from its leader's answers. If it becomes leader, it continues
//! from there, regardless of its own wall clock.
//!
//! # Starts
//! A process that has just started does not know the log's time. It learns it from any member that
//! does. If no member does, the whole cluster was down, and keys have aged meanwhile: the first
//! leader continues from the majority's wall clocks. It stamps no commands before it knows them,
//! and before it has applied the log's last skew.

mod agreement;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kv::Skew;
use raft::NodeId;

use crate::config::Now;

/// Steering changes the rate of the log's time by at most one part in this many. This bounds the
/// error of a time to live.
const STEERED_PART: i64 = 100;

/// The longest interval that one steering step covers. It prevents a jump after the process was
/// paused.
const STEERED_US_MAX: u64 = 100_000;

/// The most by which another shard may push the log's time ahead of steering, and ahead of the wall clock.
const HASTENED_MS_MAX: u64 = 10;

/// Clocks that differ by more than this are logged, and count as disagreeing at startup.
const OFF_US: i64 = 1_000_000;

/// The time that the first leader waits for another member's clock, if the known ones disagree.
const DECISION_US: u64 = 1_000_000;

/// A member's clock is ignored after three unanswered requests. Otherwise a wrong last reading
/// would keep steering the log's time.
const HEARD_US: u64 = 3_000_000;

/// The intervals between requests for the members' clocks: after and before the log's time is settled.
const ASK_PERIOD_US: u64 = 1_000_000;
const ASK_PERIOD_AT_START_US: u64 = 100_000;

/// The number of recent requests whose answers are accepted.
const QUESTIONS_MAX: usize = 32;

/// A member asks another for its clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockRequest {
    /// The sender's [`Now::mono_us`]. Comes back in the answer.
    pub asked_us: u64,
}

/// The answer to a [`ClockRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockResponse {
    /// Copied from the request.
    pub asked_us: u64,
    /// The wall clock of the member that answers.
    pub wall_ms: u64,
    /// The log's time, if the member knows it.
    pub log_ms: Option<u64>,
}

/// The clocks of the members and the log's time, as one node knows them.
#[derive(Debug)]
pub struct LogClock {
    node: NodeId,
    now: Now,
    /// The offset of the log's time from this node's monotonic clock, once it is known.
    ahead_us: Option<i64>,
    /// True once this node has led or heard from a leader. Until then, any member's answer may
    /// correct the log's time, because the first answers may have been slow.
    is_settled: bool,
    /// A copy of the skew in the applied state.
    skew: Skew,
    /// The wall clocks of the other members.
    walls: BTreeMap<NodeId, Wall>,
    /// The times of recent requests, oldest first.
    asked_us: VecDeque<u64>,
    /// When the log's time was last steered.
    steered_us: u64,
    /// The jumps for other shards that steering has not made up for.
    hastened_us: i64,
    /// When this node first led without knowing the log's time.
    undecided_us: Option<u64>,
    /// Members whose clocks were logged as wrong.
    named: BTreeSet<NodeId>,
    /// True if the log's time was logged as differing from the clocks.
    is_lead_named: bool,
}

/// The wall clock of another member.
#[derive(Clone, Copy, Debug)]
struct Wall {
    /// Its offset from this node's monotonic clock.
    ahead_us: i64,
    /// When the member last answered.
    heard_us: u64,
}

impl LogClock {
    pub(crate) fn new(node: NodeId, now: Now) -> Self {
        LogClock {
            node,
            now,
            ahead_us: None,
            is_settled: false,
            skew: Skew::default(),
            walls: BTreeMap::new(),
            asked_us: VecDeque::new(),
            steered_us: now.mono_us,
            hastened_us: 0,
            undecided_us: None,
            named: BTreeSet::new(),
            is_lead_named: false,
        }
    }

    /// Takes the time of an input.
    pub fn set_now(&mut self, now: Now) {
        self.now = now;
    }

    /// The log's time; `None` if this node does not know it yet.
    pub fn time_ms(&self) -> Option<u64> {
        let time_us = self.now.mono_us.saturating_add_signed(self.ahead_us?);
        Some(time_us / 1_000)
    }

    /// Takes the skew of the applied state.
    pub(crate) fn set_skew(&mut self, skew: Skew) {
        self.skew = skew;
    }

    /// Raises the log's time to at least that of an entry.
    pub(crate) fn at_least(&mut self, time_ms: u64) {
        let least_us = distance(time_ms, self.now.mono_us);
        self.ahead_us = self.ahead_us.map(|ahead_us| ahead_us.max(least_us));
    }

    /// Jumps to the log time of another shard if that is only a little ahead. Returns true if it has jumped.
    pub(crate) fn hasten(&mut self, time_ms: u64) -> bool {
        let Some(ahead_us) = self.ahead_us else {
            return false;
        };
        // Many small jumps could follow a wrong clock for ever, or end times to live early.
        let jump_us = distance(time_ms, self.now.mono_us).saturating_sub(ahead_us);
        let jumps = (1..=HASTENED_MS_MAX as i64 * 1_000 - self.hastened_us).contains(&jump_us)
            && time_ms <= self.skew.to_log(self.now.wall_ms) + HASTENED_MS_MAX;
        if jumps {
            self.hastened_us += jump_us;
            self.at_least(time_ms);
        }
        jumps
    }

    /// Jumps to the clocks of a majority if the log's time lags by more than `lag_seconds_max`. Returns true
    /// if it has jumped. A machine without a battery boots in 1970, and steering would never catch up.
    pub(crate) fn catch_up(&mut self, voters: &BTreeSet<NodeId>, lag_seconds_max: u64) -> bool {
        let (Some((low, _)), Some(ahead_us)) = (self.majority(voters), self.ahead_us) else {
            return false;
        };
        let lag_us = u64::try_from(low.saturating_sub(ahead_us)).unwrap_or(0);
        let jumps = lag_us > lag_seconds_max.saturating_mul(1_000_000);
        if jumps {
            tracing::warn!(
                seconds = lag_us / 1_000_000,
                "the log's time lags by more than clock-lag-max, and jumps to the clocks: times to \
                 live end that much earlier"
            );
            self.ahead_us = Some(low);
        }
        jumps
    }

    /// Steers the log's time towards the clocks of a majority of the voters.
    pub(crate) fn steer(&mut self, voters: &BTreeSet<NodeId>) {
        let passed_us = self.now.since_us(self.steered_us);
        self.steered_us = self.now.mono_us;
        let most_us = passed_us.min(STEERED_US_MAX) as i64 / STEERED_PART;
        let repaid_us = self.hastened_us.min(most_us);
        self.hastened_us -= repaid_us;
        if let Some((low, high)) = self.majority(voters).map(|it| self.aim_us(it))
            && let Some(ahead_us) = &mut self.ahead_us
        {
            let aim_us = (*ahead_us).clamp(low, high);
            let slowest_us = ahead_us.saturating_sub(most_us);
            *ahead_us = aim_us.clamp(slowest_us, ahead_us.saturating_add(most_us - repaid_us));
        }
    }

    /// Returns true if this node knows the log's time well enough to lead by it.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_settled
    }

    /// Settles the log's time on a leader: continues the known time, or sets it after a restart of
    /// the whole cluster. `last_ms` is the time of the last entry.
    pub(crate) fn decide(&mut self, voters: &BTreeSet<NodeId>, last_ms: u64) {
        if self.ahead_us.is_some() {
            self.is_settled = true;
            return;
        }
        let now_us = self.now.mono_us;
        let waits_us = now_us - *self.undecided_us.get_or_insert(now_us);
        let last_us = distance(last_ms, now_us);
        let (low, high) = match self.majority(voters) {
            // The quorum that has elected this node is about to answer.
            None => return,
            Some((low, high)) if high.saturating_sub(low) > OFF_US && waits_us < DECISION_US => {
                return;
            }
            Some(range) => range,
        };
        let (aim_low, aim_high) = self.aim_us((low, high));
        let (skewed_us, plain_us) = (last_us.clamp(aim_low, aim_high), last_us.clamp(low, high));
        // Clocks that were wrong may have been put right while the cluster was down. The skew would
        // then count that step as downtime, and end times to live early. So the shorter downtime counts,
        // unless it would be negative.
        let earliest_us = last_us.saturating_sub_unsigned(agreement::MISSED_US_MAX);
        let possible = [skewed_us, plain_us]
            .into_iter()
            .filter(|it| *it >= earliest_us);
        self.ahead_us = possible.min().max(Some(last_us));
        self.is_settled = true;
    }

    /// Returns a request for all members, if one is due.
    pub(crate) fn ask(&mut self) -> Option<ClockRequest> {
        let now_us = self.now.mono_us;
        let period_us = match self.is_settled {
            true => ASK_PERIOD_US,
            false => ASK_PERIOD_AT_START_US,
        };
        let last_us = self.asked_us.back();
        if last_us.is_some_and(|last_us| now_us.saturating_sub(*last_us) < period_us) {
            return None;
        }
        Some(self.ask_now())
    }

    /// Returns a request for a newly connected member.
    pub(crate) fn ask_now(&mut self) -> ClockRequest {
        let asked_us = self.now.mono_us;
        if self.asked_us.len() == QUESTIONS_MAX {
            self.asked_us.pop_front();
        }
        self.asked_us.push_back(asked_us);
        ClockRequest { asked_us }
    }

    /// The answer to a member's question.
    pub(crate) fn answer(&self, request: ClockRequest) -> ClockResponse {
        ClockResponse {
            asked_us: request.asked_us,
            wall_ms: self.now.wall_ms,
            log_ms: self.time_ms().filter(|_| self.ahead_us.is_some()),
        }
    }

    /// Handles a member's answer. The leader's answer determines the log's time.
    pub(crate) fn answered(&mut self, from: NodeId, response: ClockResponse, is_leader: bool) {
        if !self.asked_us.contains(&response.asked_us) {
            return;
        }
        // The range of current values for a clock in the answer.
        let range_us = |time_ms: u64| {
            let low_us = distance(time_ms, self.now.mono_us);
            let high_us = distance(time_ms.saturating_add(1), response.asked_us);
            (low_us, high_us.max(low_us))
        };
        let own_us = distance(self.now.wall_ms, self.now.mono_us);
        if let Some(log_ms) = response.log_ms
            && (is_leader || !self.is_settled)
        {
            self.is_settled |= is_leader;
            let apart_us = distance(log_ms, 0).saturating_sub(distance(response.wall_ms, 0));
            let likely_us = own_us.saturating_add(apart_us);
            self.ahead_us = Some(within(range_us(log_ms), self.ahead_us, likely_us));
        }
        let known_us = self.walls.get(&from).map(|wall| wall.ahead_us);
        let wall = Wall {
            ahead_us: within(range_us(response.wall_ms), known_us, own_us),
            heard_us: self.now.mono_us,
        };
        self.walls.insert(from, wall);
    }

    /// Forgets the clocks of former members.
    pub(crate) fn keep(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.walls.retain(|node, _| is_member(*node));
        self.named.retain(|node| is_member(*node));
    }

    /// Returns the offset of a member's wall clock from the voters' median, if both are known.
    pub fn off_ms(&self, node: NodeId, voters: &BTreeSet<NodeId>) -> Option<i64> {
        let (low, high) = self.majority(voters)?;
        let off_us = self.wall_us(node)?.saturating_sub(i64::midpoint(low, high));
        Some(off_us / 1_000)
    }

    /// Logs once when a member's clock goes wrong, and once when it recovers.
    pub(crate) fn name(&mut self, voters: &BTreeSet<NodeId>) {
        self.name_lead(voters);
        let nodes: Vec<NodeId> = self.walls.keys().copied().chain([self.node]).collect();
        for node in nodes {
            let Some(off_ms) = self.off_ms(node, voters) else {
                self.named.remove(&node);
                continue;
            };
            let off_us = off_ms.saturating_abs().saturating_mul(1_000);
            let seconds = off_ms as f64 / 1_000.0;
            if off_us > OFF_US && self.named.insert(node) {
                tracing::warn!(
                    node = node.0,
                    seconds,
                    "the clock of a node is off: correct it and keep it synchronized (NTP)"
                );
            } else if off_us < OFF_US / 2 && self.named.remove(&node) {
                tracing::info!(node = node.0, seconds, "the clock of a node is right again");
            }
        }
    }

    /// Counts the members whose clocks are wrong.
    pub fn off_count(&self) -> usize {
        self.named.len()
    }

    /// Returns the possible range of the median of the voters' wall clocks, or `None` unless a
    /// majority is known. The range is a single point if all of an odd number are known.
    fn majority(&self, voters: &BTreeSet<NodeId>) -> Option<(i64, i64)> {
        let mut known: Vec<i64> = voters
            .iter()
            .filter_map(|node| self.wall_us(*node))
            .collect();
        known.sort_unstable();
        let majority = voters.len() / 2 + 1;
        let first = known.len().checked_sub(majority)?;
        Some((known[first], known[majority - 1]))
    }

    /// Returns the offset of a member's wall clock from this node's monotonic clock, if it is
    /// recent.
    fn wall_us(&self, node: NodeId) -> Option<i64> {
        if node == self.node {
            return Some(distance(self.now.wall_ms, self.now.mono_us));
        }
        let wall = self.walls.get(&node)?;
        let silent_us = self.now.since_us(wall.heard_us);
        (silent_us < HEARD_US).then_some(wall.ahead_us)
    }
}

/// Returns a time's offset from the monotonic clock, in microseconds.
fn distance(time_ms: u64, mono_us: u64) -> i64 {
    let time_us = i64::try_from(time_ms.saturating_mul(1_000)).unwrap_or(i64::MAX);
    time_us.saturating_sub_unsigned(mono_us)
}

/// Clamps the previous estimate to a range. Without an estimate, assumes that both wall clocks are
/// right. If that value is outside the range, returns the middle.
fn within((low, high): (i64, i64), known: Option<i64>, likely: i64) -> i64 {
    match known {
        Some(known) => known.clamp(low, high),
        None if (low..=high).contains(&likely) => likely,
        None => i64::midpoint(low, high),
    }
}

#[cfg(test)]
mod tests;
