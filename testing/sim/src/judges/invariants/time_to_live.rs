//! A time to live lasts as long as it says, in real time, whatever clocks and leaders do; and an absolute
//! expiry comes when the clocks of a majority show it.
//!
//! Keys expire by the times of entries. So times to live of all lengths are right if between any two entries the
//! log's time has moved on by as much as real time has. The judge compares all pairs of committed entries and needs
//! no keys: the extremes of the entries so far stand for all of them.
//!
//! # Tolerances
//! - The leader steers the log's time by one part in a hundred.
//! - A node that has just started is told the log's time, and knows it as exactly as the messages were fast.
//! - When all processes that knew the log's time have ended, only the wall clocks tell how long they were down. Times
//!   to live go on if the clocks agree, and were last set long enough ago for the log to have their skew. Otherwise,
//!   if the new leader cannot know from them what is right, or the log's time was not right before, times to live are
//!   counted anew from there.
//! - A downtime looks like clocks that were set back to the log's time. The leader then assumes the shorter one.
//! - If one clock is wrong and another is not heard, the leader cannot know the right time. It then goes on by its
//!   monotonic clock alone, with its drift, and is steered back later.
//! - Without a leader, each node goes by its own monotonic clock. Runs in which these drift by more than one part in
//!   a thousand are not judged: a quartz is ten times better.

use std::collections::{BTreeMap, BTreeSet};

use kv::Skew;
use raft::{EntryKind, LogIndex, NodeId, Role, Term};
use replica::Replica;
use wal::RecordKind;

use crate::judges::{Fact, Judge, Shadow, View, Violation, violation};

/// The maximum rate at which steering moves the log's time against real time, in parts per million.
const STEERED_PPM: i64 = 10_000;

/// The least rate at which the log's time returns to the clocks.
const RETURNING_PPM: i64 = 8_000;

const DRIFT_PPM_MAX: u64 = 1_000;

/// The additional error allowed in a time to live, if no link is slow.
const OFF_US_MAX: i64 = 50_000;

/// A wall clock that is off by less is right.
const RIGHT_US_MAX: i64 = 20_000;

/// A leader may still go by a reading of another clock that is this old.
const READING_AGE_US_MAX: i64 = 3_000_000;

/// The error of a skew. The leader replaces it at 100 ms, and does not steer while it is paused.
const SKEW_OFF_US_MAX: i64 = 250_000;

/// A leader has logged the skew of clocks that it has seen so often, with this much time in between.
const LOOKS_MIN: u32 = 5;
const LOOK_PERIOD_US: i64 = 100_000;

#[derive(Debug, Default)]
pub struct TimeToLive {
    /// The clocks of all nodes, as they are now.
    clocks: Clocks,
    /// The last time at which each node's wall clock was wrong.
    wrong_at_us: BTreeMap<NodeId, i64>,
    /// Entries that are not judged yet, as their leaders made them.
    made: BTreeMap<LogIndex, Made>,
    /// Nodes that know the log's time.
    knowing: BTreeSet<NodeId>,
    /// The last time that a leader has found out the log's time after its start.
    start: Start,
    /// The last entry that was judged.
    judged: LogIndex,
    judged_ahead_us: i64,
    /// The real time and the [`Made::logged_setting`] of that entry, if it had commands.
    judged_real_us: i64,
    judged_setting: Option<u64>,
    /// The last start for which the extremes were adjusted.
    adjusted_start: Start,
    /// The last skew among the judged entries.
    skew: Skew,
    setting: Setting,
    /// `None` until an entry with commands was judged.
    extremes: Option<Extremes>,
    /// The error allowed in a time to live, beyond steering.
    off_us_max: i64,
    /// The clocks of a majority have been wrong at some time: the log's time may have followed them.
    was_misled: bool,
    /// How far the log's time may have drifted while one clock was wrong, in picoseconds.
    drifted_ps: i64,
}

#[derive(Clone, Debug, Default)]
struct Clocks {
    real_us: i64,
    /// How far each node's wall clock is ahead.
    ahead_us: Vec<i64>,
    drift_too_much: bool,
}

/// The state of the wall clocks since one of them last jumped or stood still.
#[derive(Debug, Default)]
struct Setting {
    number: u64,
    /// The clocks at its beginning.
    first: Clocks,
    /// The times that the leader of `term` has seen these clocks.
    look_count: u32,
    term: Term,
    /// The time of the last look, and the leader's last entry then.
    looked: (i64, LogIndex),
}

/// An entry when its leader made it.
#[derive(Debug)]
struct Made {
    term: Term,
    real_us: i64,
    /// See [`Clocks::median_us`].
    median_us: (i64, i64),
    /// See [`TimeToLive::drifted_ps`].
    drifted_us: i64,
    /// The number of the clocks' [`Setting`], if an earlier entry must have its skew.
    logged_setting: Option<u64>,
    start: Start,
}

/// A leader has found out the log's time after its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Start {
    number: u64,
    /// The voters' clocks were enough to tell the right time.
    could_know: bool,
    /// The number of the clocks' [`Setting`], if they agreed.
    setting: Option<u64>,
}

/// The least and greatest lead of the log's time over real time so far. They are adjusted by the
/// gain and loss allowed since the run began.
#[derive(Clone, Copy, Debug)]
struct Extremes {
    lowest_us: i64,
    highest_us: i64,
}

impl Clocks {
    /// How far the clocks of these nodes are ahead, the lowest first.
    fn sorted_us(&self, voters: &BTreeSet<NodeId>) -> Vec<i64> {
        let ahead_us = |node: &NodeId| self.ahead_us.get(node.0 as usize - 1).copied();
        let mut ahead_us: Vec<i64> = voters.iter().filter_map(ahead_us).collect();
        ahead_us.sort_unstable();
        ahead_us
    }

    /// The median of the voters' clocks: of an even number, the two in the middle.
    fn median_us(&self, voters: &BTreeSet<NodeId>) -> (i64, i64) {
        let sorted_us = self.sorted_us(voters);
        match sorted_us.len() {
            0 => (0, 0),
            count => (sorted_us[(count - 1) / 2], sorted_us[count / 2]),
        }
    }
}

impl Setting {
    /// Begins another setting if a clock has moved by more than its drift.
    fn follow(&mut self, clocks: &Clocks, drift_ppm: u64) {
        let passed_us = (clocks.real_us - self.first.real_us).unsigned_abs();
        let off_us_max = RIGHT_US_MAX as u64 + passed_us / 1_000 * drift_ppm / 1_000;
        let (first, now) = (&self.first.ahead_us, &clocks.ahead_us);
        let has_moved = |(first, now): (&i64, &i64)| first.abs_diff(*now) > off_us_max;
        if first.len() != now.len() || first.iter().zip(now).any(has_moved) {
            *self = Setting {
                number: self.number + 1,
                first: clocks.clone(),
                ..Setting::default()
            };
        }
    }

    /// Notes a step of a leader. It counts if the leader sees that the clocks agree, and makes progress.
    fn look(&mut self, real_us: i64, (node, view): (NodeId, View), replica: &Replica) {
        if view.term > self.term || replica.group().consensus().disk_full {
            (self.term, self.look_count, self.looked.1) =
                (view.term.max(self.term), 0, view.applied);
        }
        let is_next = real_us - self.looked.0 >= LOOK_PERIOD_US && view.applied >= self.looked.1;
        if view.term == self.term && is_next {
            let off_ms = replica.group().clock_off_ms(node);
            self.look_count += u32::from(off_ms.is_some_and(|it| it.abs() <= RIGHT_US_MAX / 1_000));
            self.looked = (real_us, view.last.index);
        }
    }
}

fn is_right((low_us, high_us): (i64, i64)) -> bool {
    -RIGHT_US_MAX <= low_us && high_us <= RIGHT_US_MAX
}

impl TimeToLive {
    /// Returns the number of the present setting, if the voters' clocks agree.
    fn agreed_setting(&self, voters: &BTreeSet<NodeId>) -> Option<u64> {
        let sorted_us = self.clocks.sorted_us(voters);
        (sorted_us.last()? - sorted_us.first()? <= RIGHT_US_MAX).then_some(self.setting.number)
    }

    /// Records an entry when its leader first hands it to the disk.
    fn note(&mut self, index: LogIndex, term: Term, voters: &BTreeSet<NodeId>) {
        let known = self.made.get(&index).map(|made| made.term);
        if index > self.judged && known.is_none_or(|known| known < term) {
            let is_logged = self.setting.term == term && self.setting.look_count >= LOOKS_MIN;
            let made = Made {
                term,
                real_us: self.clocks.real_us,
                median_us: self.clocks.median_us(voters),
                drifted_us: self.drifted_ps / 1_000_000,
                logged_setting: self.agreed_setting(voters).filter(|_| is_logged),
                start: self.start,
            };
            self.made.insert(index, made);
        }
    }

    /// A leader knows the log's time for the first time since it was started. Entries of its term go by what it has found
    /// out, those of this step included.
    fn found_out(&mut self, view: View, voters: &BTreeSet<NodeId>, knows_all: bool) {
        let wrong_at_us = voters
            .iter()
            .filter_map(|voter| self.wrong_at_us.get(voter));
        let is_recent = |at_us: &&i64| self.clocks.real_us - **at_us < READING_AGE_US_MAX;
        let wrong_count = wrong_at_us.filter(is_recent).count();
        self.start = Start {
            number: self.start.number + 1,
            could_know: wrong_count == 0 || (knows_all && 2 * wrong_count < voters.len()),
            setting: self.agreed_setting(voters),
        };
        let of_term = |made: &&mut Made| made.term == view.term;
        for made in self.made.values_mut().filter(of_term) {
            made.start = self.start;
        }
    }

    /// Updates the allowed drift as time passes.
    fn drift(&mut self, passed_us: i64, voters: &BTreeSet<NodeId>) {
        let sorted_us = self.clocks.sorted_us(voters);
        let all_us = sorted_us.first().copied().zip(sorted_us.last().copied());
        let drift_ppm = DRIFT_PPM_MAX as i64;
        let change_ppm = match all_us.is_none_or(is_right) {
            true => -RETURNING_PPM,
            false => drift_ppm,
        };
        // A millionth of a microsecond is a picosecond.
        self.drifted_ps = (self.drifted_ps + passed_us * change_ppm).max(0);
    }

    fn judge_committed(&mut self, shadow: &Shadow) -> Result<(), Violation> {
        while let Some(committed) = shadow.ledger().entry(self.judged.next()) {
            self.judged = self.judged.next();
            let held = &committed.held;
            self.skew = held.skew().unwrap_or(self.skew);
            let made = self.made.remove(&self.judged);
            if let Some(made) = made.filter(|made| made.term == held.term) {
                let ahead_us = (held.time_ms * 1_000) as i64 - made.real_us;
                self.judge(&made, ahead_us, held.kind() == Some(EntryKind::Batch))?;
            }
        }
        Ok(())
    }

    /// Allows for the errors of a leader that has taken the log's time from the clocks.
    fn adjust_to_start(&mut self, made: &Made) {
        self.adjusted_start = made.start;
        self.was_misled |= !made.start.could_know;
        let has_skew = made.start.setting.is_some() && made.start.setting == self.judged_setting;
        let was_right = made.start.could_know && self.judged_ahead_us.abs() <= self.off_us_max;
        let Some(extremes) = self.extremes.as_mut().filter(|_| has_skew || was_right) else {
            self.extremes = None;
            return;
        };
        if has_skew && (self.was_misled || !was_right) {
            let lead_us = self.judged_ahead_us - made.median_us.0;
            let down_us = made.real_us - self.judged_real_us;
            let is_ambiguous = lead_us <= 2 * (down_us + SKEW_OFF_US_MAX);
            extremes.lowest_us += SKEW_OFF_US_MAX;
            extremes.highest_us -= SKEW_OFF_US_MAX + lead_us.max(0) * i64::from(is_ambiguous);
        } else if self.was_misled {
            // The log may have the skew of clocks that are right again, which shortens the downtime.
            extremes.highest_us = i64::MIN / 2;
        }
    }

    /// Judges an entry. An entry without commands may have an earlier time, because no client sees
    /// keys at that time.
    fn judge(&mut self, made: &Made, ahead_us: i64, has_commands: bool) -> Result<(), Violation> {
        let index = self.judged;
        if made.start != self.adjusted_start {
            self.adjust_to_start(made);
        }
        let gained_us = (i128::from(made.real_us) * i128::from(STEERED_PPM) / 1_000_000) as i64;
        let (lowest_us, highest_us) = (ahead_us - gained_us, ahead_us + gained_us);
        if let Some(extremes) = &self.extremes {
            let early_us = lowest_us - extremes.lowest_us;
            if early_us > self.off_us_max {
                return violation(self, || {
                    format!("a time to live ends {early_us} us too early at {index}")
                });
            }
            let late_us = extremes.highest_us - highest_us;
            if late_us > self.off_us_max && has_commands {
                return violation(self, || {
                    format!("a time to live has not ended {late_us} us after it should, at {index}")
                });
            }
        }
        if !has_commands {
            return Ok(());
        }
        let (low_us, high_us) = made.median_us;
        let off_us_max = self.off_us_max + made.drifted_us;
        let is_off = ahead_us < low_us - off_us_max || ahead_us > high_us + off_us_max;
        if is_off && !self.was_misled {
            return violation(self, || {
                format!(
                    "an absolute expiry at {index} goes by a time that is {ahead_us} us ahead; the clocks of a \
                     majority are {low_us} to {high_us} us ahead"
                )
            });
        }
        let wall_ms = self
            .skew
            .to_wall(((made.real_us + ahead_us) / 1_000) as u64);
        let missed_us = wall_ms as i64 * 1_000 - made.real_us - low_us;
        if made.logged_setting.is_some() && missed_us.abs() > self.off_us_max + SKEW_OFF_US_MAX {
            return violation(self, || {
                format!("an absolute expiry at {index} misses clocks that agree by {missed_us} us")
            });
        }
        let extremes = self.extremes.get_or_insert(Extremes {
            lowest_us,
            highest_us,
        });
        extremes.lowest_us = extremes.lowest_us.min(lowest_us);
        extremes.highest_us = extremes.highest_us.max(highest_us);
        (self.judged_real_us, self.judged_ahead_us) = (made.real_us, ahead_us);
        self.judged_setting = made.logged_setting;
        Ok(())
    }
}

impl Judge for TimeToLive {
    fn property(&self) -> &'static str {
        "time_to_live"
    }

    fn see(&mut self, fact: &Fact<'_>, shadow: &Shadow) -> Result<(), Violation> {
        match *fact {
            Fact::Clocks {
                real_us,
                walls_us,
                drift_ppm,
                slow_us,
            } => {
                let real_us = real_us as i64;
                let passed_us = match self.clocks.real_us {
                    0 => 0,
                    before_us => real_us - before_us,
                };
                let ahead_us = walls_us.iter().map(|wall_us| *wall_us as i64 - real_us);
                self.clocks = Clocks {
                    real_us,
                    ahead_us: ahead_us.collect(),
                    // The judge cannot resume after the facts that it has missed.
                    drift_too_much: self.clocks.drift_too_much || drift_ppm > DRIFT_PPM_MAX,
                };
                for (node, &ahead_us) in (1..).map(NodeId).zip(&self.clocks.ahead_us) {
                    if !is_right((ahead_us, ahead_us)) {
                        self.wrong_at_us.insert(node, real_us);
                    }
                }
                self.setting.follow(&self.clocks, drift_ppm);
                self.off_us_max = OFF_US_MAX + slow_us as i64;
                let voters = &shadow.conf_committed().1.voters;
                self.was_misled |= !is_right(self.clocks.median_us(voters));
                self.drift(passed_us, voters);
            }
            _ if self.clocks.drift_too_much => {}
            Fact::Handed { node, write } => {
                let voters = &shadow.conf(node).voters;
                let records = write.records.iter();
                for record in records.filter(|record| record.kind == RecordKind::Entry) {
                    self.note(LogIndex(record.index), Term(record.term), voters);
                }
            }
            Fact::Started { node, .. } => {
                self.knowing.remove(&node);
            }
            Fact::Stepped {
                node,
                view,
                replica,
            } => {
                let knows_time = replica.group().log_clock().time_ms().is_some();
                if knows_time && self.knowing.insert(node) && view.role == Role::Leader {
                    let voters = &shadow.conf(node).voters;
                    let knows = |voter: &NodeId| replica.group().clock_off_ms(*voter).is_some();
                    self.found_out(view, voters, voters.iter().all(knows));
                }
                if view.role == Role::Leader {
                    self.setting
                        .look(self.clocks.real_us, (node, view), replica);
                }
                if shadow.node(node).changed {
                    return self.judge_committed(shadow);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judges::made_up::{MadeUp, entry, leader, replica_that_has_applied};

    /// The right time when a test begins.
    const BEGIN_MS: u64 = 1_700_000_000_000;

    /// The leader of a cluster of one that stamps and commits an entry with commands at each of these times, as
    /// (real time, time of the entry, wall clock), in milliseconds since the beginning.
    fn stamp(made_up: &mut MadeUp<TimeToLive>, first: u64, times: &[(u64, u64, u64)]) {
        for (index, &(real_ms, entry_ms, wall_ms)) in (first..).zip(times) {
            let us = |ms: u64| (BEGIN_MS + ms) * 1_000;
            made_up.show(&Fact::Clocks {
                real_us: us(real_ms),
                walls_us: &[us(wall_ms)],
                drift_ppm: 0,
                slow_us: 0,
            });
            let mut record = entry(1, index, "a");
            record.stamp = BEGIN_MS + entry_ms;
            made_up.hand(1, index, &[record]);
            made_up.step(1, leader(1, index, index));
        }
    }

    fn judged(times: &[(u64, u64, u64)]) -> MadeUp<TimeToLive> {
        let mut made_up = MadeUp::new(1, TimeToLive::default());
        stamp(&mut made_up, 1, times);
        made_up
    }

    #[test]
    fn time_that_is_steered_gently_is_well_whatever_the_clock_does() {
        judged(&[(0, 0, 0), (1_000, 1_000, 1_000), (9_000, 9_000, 9_000)]).assert_passes();
        judged(&[
            (0, 0, 0),
            (10_000, 10_000, 3_610_000),
            (20_000, 20_100, 20_000),
        ])
        .assert_passes();
        judged(&[(0, 0, 0), (100_000, 99_000, 0), (200_000, 199_000, 200_000)]).assert_passes();
    }

    #[test]
    fn time_that_jumps_ahead_ends_times_to_live_too_early() {
        let times = [(0, 0, 0), (1_000, 1_000, 1_000), (2_000, 2_080, 32_000)];
        judged(&times).fired("ends 70000 us too early at 3");
    }

    #[test]
    fn time_that_stands_still_holds_keys_too_long() {
        let times = [(0, 0, 0), (1_000, 31_000, 31_000), (9_000, 31_000, 9_000)];
        judged(&times[..1]).assert_passes();
        judged(&times).fired("too early at 2");
        let times = [(0, 3_000, 3_000), (1_000, 3_000, 1_000)];
        judged(&times).fired("a time to live has not ended 990000 us after it should, at 2");
    }

    #[test]
    fn an_absolute_expiry_goes_by_the_clocks_of_a_majority() {
        judged(&[(0, 40, 0)]).assert_passes();
        judged(&[(0, 60, 0)]).fired("goes by a time that is 60000 us ahead");
        judged(&[(5_000, 60, 5_000)]).fired("the clocks of a majority are 0 to 0 us ahead");
    }

    #[test]
    fn the_log_may_drift_while_a_clock_is_wrong_and_comes_back() {
        let drifted_ms = |times: &[(u64, u64)]| {
            let mut made_up = MadeUp::new(3, TimeToLive::default());
            for &(real_ms, wall_ms) in times {
                let us = |ms: u64| (BEGIN_MS + ms) * 1_000;
                made_up.show(&Fact::Clocks {
                    real_us: us(real_ms),
                    walls_us: &[us(real_ms), us(real_ms), us(wall_ms)],
                    drift_ppm: 0,
                    slow_us: 0,
                });
            }
            made_up.judge.drifted_ps / 1_000_000_000
        };
        assert_eq!(drifted_ms(&[(0, 0), (90_000, 90_000)]), 0);
        assert_eq!(drifted_ms(&[(0, 0), (90_000, 95_000)]), 90);
        assert_eq!(
            drifted_ms(&[(0, 0), (90_000, 95_000), (95_000, 95_000)]),
            50
        );
        assert_eq!(
            drifted_ms(&[(0, 0), (90_000, 95_000), (102_000, 102_000)]),
            0
        );
    }

    /// Stamps entries for a second, long after the clock was set 30 s ahead. The log has that skew if `is_logged`.
    fn after_a_step(is_logged: bool) -> MadeUp<TimeToLive> {
        let mut made_up = judged(&[(0, 0, 0), (1_000, 1_000, 31_000)]);
        if is_logged {
            made_up.judge.skew = Skew::between(BEGIN_MS + 1_000, BEGIN_MS + 31_000);
        }
        made_up.judge.setting.look_count = LOOKS_MIN;
        stamp(&mut made_up, 3, &[(2_000, 2_000, 32_000)]);
        made_up
    }

    #[test]
    fn clocks_that_were_set_move_absolute_expiries_and_are_no_downtime() {
        after_a_step(false).fired("an absolute expiry at 3 misses clocks that agree");
        for entry_ms in [2_100, 5_000, 35_000] {
            let mut made_up = after_a_step(true);
            let entries = [1, 2, 3].map(|index| entry(1, index, "a"));
            made_up.restart(1, &entries, leader(1, 3, 3));
            made_up.step_of(1, leader(1, 3, 3), &replica_that_has_applied());
            stamp(&mut made_up, 4, &[(5_000, entry_ms, 35_000)]);
            match entry_ms {
                2_100 => made_up.fired("has not ended"),
                5_000 => made_up.assert_passes(),
                _ => made_up.fired("too early at 4"),
            }
        }
    }

    #[test]
    fn after_a_start_with_a_wrong_clock_times_are_counted_anew() {
        for wall_ms in [10_000, 15_000] {
            let mut made_up = judged(&[(0, 0, 0), (1_000, 1_000, 1_000)]);
            made_up.restart(1, &[entry(1, 1, "a"), entry(1, 2, "a")], leader(1, 2, 2));
            let us = |ms: u64| (BEGIN_MS + ms) * 1_000;
            made_up.show(&Fact::Clocks {
                real_us: us(10_000),
                walls_us: &[us(wall_ms)],
                drift_ppm: 0,
                slow_us: 0,
            });
            made_up.step_of(1, leader(1, 2, 2), &replica_that_has_applied());
            stamp(&mut made_up, 3, &[(10_100, 15_100, wall_ms + 100)]);
            match wall_ms {
                10_000 => made_up.fired("too early at 3"),
                _ => made_up.assert_passes(),
            }
        }
    }
}
