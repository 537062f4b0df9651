//! Compares the log's time with simulated real time, on nodes whose clocks drift and jump.

use std::collections::BTreeSet;

use kv::{CLOCK_LAG_MAX, Skew};
use raft::NodeId;

use crate::config::Now;

use super::{ClockRequest, LogClock};

/// A node's clocks, and its estimates of the others'.
struct Member {
    id: NodeId,
    clock: LogClock,
    /// How far the wall clock is off.
    off_ms: i64,
    /// The drift of both clocks, in parts per million.
    drift_ppm: i64,
    is_up: bool,
}

/// Members, the first of which leads.
struct Cluster {
    members: Vec<Member>,
    voters: BTreeSet<NodeId>,
    real_us: u64,
    /// How long a message travels.
    latency_us: u64,
    leader: usize,
    /// The time of the last entry.
    last_ms: u64,
    /// The last skew in the log, and the number of such entries.
    skew: Skew,
    skew_count: usize,
}

const START_MS: u64 = 1_700_000_000_000;
const HOUR_MS: i64 = 3_600_000;

impl Member {
    fn now(&self, real_us: u64) -> Now {
        let drift_us = real_us as i64 * self.drift_ppm / 1_000_000;
        // Each process counts from another moment.
        let mono_us = real_us.saturating_add_signed(drift_us) + self.id.0 * 7_777_777;
        let wall_ms = START_MS + real_us.saturating_add_signed(drift_us) / 1_000;
        Now {
            wall_ms: wall_ms.saturating_add_signed(self.off_ms),
            mono_us,
        }
    }
}

impl Cluster {
    /// A cluster that has just started, with these errors of the wall clocks.
    fn start(off_ms: &[i64]) -> Cluster {
        let member = |(id, off_ms): (u64, &i64)| Member {
            id: NodeId(id),
            clock: LogClock::new(NodeId(id), Now::default()),
            off_ms: *off_ms,
            drift_ppm: 0,
            is_up: true,
        };
        Cluster {
            members: (1..).zip(off_ms).map(member).collect(),
            voters: (1..=off_ms.len() as u64).map(NodeId).collect(),
            real_us: 1_000_000,
            latency_us: 300,
            leader: 0,
            last_ms: 0,
            skew: Skew::default(),
            skew_count: 0,
        }
    }

    /// Returns a cluster whose leader knows the log's time.
    fn running(off_ms: &[i64]) -> Cluster {
        let mut cluster = Cluster::start(off_ms);
        cluster.run_ms(3_000);
        cluster
    }

    fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.real_us += 10_000;
            for index in 0..self.members.len() {
                self.tick(index);
            }
        }
    }

    fn tick(&mut self, index: usize) {
        let (real_us, is_leader) = (self.real_us, index == self.leader);
        let member = &mut self.members[index];
        if !member.is_up {
            return;
        }
        let now = member.now(real_us);
        let clock = &mut member.clock;
        clock.set_now(now);
        clock.at_least(self.last_ms);
        clock.set_skew(self.skew);
        if is_leader {
            clock.catch_up(&self.voters, CLOCK_LAG_MAX.default);
        }
        clock.steer(&self.voters);
        if is_leader {
            clock.decide(&self.voters, self.last_ms);
            self.last_ms = self.last_ms.max(clock.time_ms().unwrap_or(0));
            if let Some(skew) = clock.new_skew(&self.voters) {
                (self.skew, self.skew_count) = (skew, self.skew_count + 1);
            }
        }
        if let Some(request) = clock.ask() {
            self.answer(index, request);
        }
    }

    /// Everybody answers. Time does not pass for the others meanwhile.
    fn answer(&mut self, asker: usize, request: ClockRequest) {
        let (asked_us, latency_us) = (self.real_us, self.latency_us);
        for index in 0..self.members.len() {
            let other = &mut self.members[index];
            if index == asker || !other.is_up {
                continue;
            }
            let now = other.now(asked_us + latency_us);
            other.clock.set_now(now);
            let (from, response) = (other.id, other.clock.answer(request));
            let member = &mut self.members[asker];
            let now = member.now(asked_us + 2 * latency_us);
            member.clock.set_now(now);
            member.clock.answered(from, response, index == self.leader);
        }
    }

    /// Ends all processes, and starts them after `ms`.
    fn restart(&mut self, ms: u64) {
        self.real_us += ms * 1_000;
        for member in &mut self.members {
            member.clock = LogClock::new(member.id, member.now(self.real_us));
        }
    }

    fn set_clocks(&mut self, off_ms: i64) {
        (self.members.iter_mut()).for_each(|it| it.off_ms = off_ms);
    }

    /// The time of an entry that the leader stamps now.
    fn stamp_ms(&self) -> u64 {
        let time_ms = self.members[self.leader].clock.time_ms();
        time_ms.expect("the leader knows it").max(self.last_ms)
    }

    /// How far the log's time is ahead of real time.
    fn ahead_ms(&self) -> i64 {
        self.stamp_ms() as i64 - (START_MS + self.real_us / 1_000) as i64
    }

    /// Asserts that a time to live of `ms` lasts about that long despite `change`. Returns the
    /// error.
    fn lasts_ms(&mut self, ms: u64, change: impl FnOnce(&mut Cluster)) -> i64 {
        let set_ms = self.stamp_ms();
        change(self);
        self.run_ms(ms);
        let off_ms = (self.stamp_ms() - set_ms) as i64 - ms as i64;
        assert!(
            off_ms.unsigned_abs() <= (ms / 50).max(10),
            "{off_ms} ms off"
        );
        off_ms
    }
}

#[test]
fn one_clock_of_three_decides_nothing() {
    for jumps in 0..3 {
        for off_ms in [HOUR_MS, -HOUR_MS, 1_700_000_000_000, -1_700_000_000_000] {
            let mut cluster = Cluster::running(&[0, 0, 0]);
            let moved_ms = cluster.lasts_ms(10_000, |it| it.members[jumps].off_ms = off_ms);
            assert!(moved_ms.abs() <= 2, "{moved_ms}");
            cluster.lasts_ms(10_000, |it| it.members[jumps].off_ms = 0);
            assert_eq!(cluster.skew_count, 0);
            assert!(cluster.ahead_ms().abs() <= 5, "{}", cluster.ahead_ms());
        }
    }
}

#[test]
fn a_node_alone_is_steered_by_its_clock_and_never_follows_a_jump() {
    for off_ms in [HOUR_MS, -HOUR_MS] {
        let mut cluster = Cluster::running(&[0]);
        cluster.lasts_ms(1_000, |it| it.members[0].off_ms = off_ms);
        cluster.lasts_ms(10_000, |it| it.members[0].off_ms = 0);
        assert!(cluster.ahead_ms().abs() <= 5, "{}", cluster.ahead_ms());
        // A lasting change is a correction, so the log's time slowly follows it.
        cluster.members[0].off_ms = off_ms;
        let before_ms = cluster.ahead_ms();
        cluster.run_ms(100_000);
        let moved_ms = (cluster.ahead_ms() - before_ms) * off_ms.signum();
        assert!((800..=850).contains(&moved_ms), "{moved_ms}");
    }
}

#[test]
fn clocks_that_were_set_late_are_followed_at_once() {
    let years_ms = 50 * 365 * 24 * HOUR_MS;
    let mut cluster = Cluster::running(&[-years_ms]);
    assert!(cluster.ahead_ms() < -years_ms / 2, "{}", cluster.ahead_ms());
    cluster.members[0].off_ms = 0;
    cluster.run_ms(100);
    assert!(cluster.ahead_ms().abs() <= 5, "{}", cluster.ahead_ms());
}

#[test]
fn a_new_leader_goes_on_from_the_time_of_the_old_one() {
    // No clock is right and there is no median, so the old leader's time continues.
    let mut cluster = Cluster::running(&[0, 30_000]);
    let before_ms = cluster.ahead_ms();
    cluster.lasts_ms(1_000, |it| it.leader = 1);
    assert!((cluster.ahead_ms() - before_ms).abs() <= 2);
    let mut cluster = Cluster::running(&[0, -30_000, 30_000]);
    cluster.lasts_ms(5_000, |it| it.leader = 1);
    cluster.lasts_ms(5_000, |it| it.leader = 2);
    assert!(cluster.ahead_ms().abs() <= 5, "{}", cluster.ahead_ms());
}

#[test]
fn a_node_that_starts_learns_the_time_from_any_that_knows_it() {
    // The log's time is half an hour ahead of all clocks.
    let mut cluster = Cluster::running(&[0, 0, 0]);
    cluster.last_ms += 1_800_000;
    cluster.run_ms(2_000);
    let before_ms = cluster.ahead_ms();
    assert!(before_ms > 1_799_000, "{before_ms}");
    cluster.members[2].clock = LogClock::new(NodeId(3), cluster.members[2].now(cluster.real_us));
    cluster.members[0].is_up = false;
    cluster.leader = 2;
    cluster.run_ms(10);
    assert!((cluster.ahead_ms() - before_ms).abs() <= 5, "{before_ms}");
}

#[test]
fn a_slow_first_answer_is_made_up_for_by_the_next() {
    let mut cluster = Cluster::running(&[0, 0, 0]);
    cluster.members[2].clock = LogClock::new(NodeId(3), cluster.members[2].now(cluster.real_us));
    cluster.latency_us = 1_000_000;
    cluster.tick(2);
    cluster.latency_us = 300;
    cluster.run_ms(1_000);
    cluster.lasts_ms(100, |it| it.leader = 2);
    assert!(cluster.ahead_ms().abs() <= 2, "{}", cluster.ahead_ms());
}

#[test]
fn after_a_start_of_all_the_majority_tells_how_long_it_was_down() {
    let down_ms = 600_000;
    for (off_ms, wrong) in [(HOUR_MS, 0), (-HOUR_MS, 0), (HOUR_MS, 2), (-HOUR_MS, 1)] {
        let mut off = [0; 3];
        off[wrong] = off_ms;
        let mut cluster = Cluster::start(&off);
        cluster.last_ms = START_MS - down_ms;
        cluster.run_ms(100);
        assert!(cluster.ahead_ms().abs() <= 5, "{}", cluster.ahead_ms());
    }
    // Two nodes that disagree wait for the third.
    let mut cluster = Cluster::start(&[0, -HOUR_MS, 0]);
    cluster.last_ms = START_MS - down_ms;
    cluster.members[2].is_up = false;
    cluster.run_ms(500);
    assert_eq!(cluster.members[0].clock.time_ms(), None);
    cluster.members[2].is_up = true;
    cluster.run_ms(200);
    assert!(cluster.ahead_ms().abs() <= 5, "{}", cluster.ahead_ms());
}

#[test]
fn a_log_whose_time_is_ahead_goes_on_and_comes_back_to_the_right_time() {
    for off_ms in [&[0][..], &[0, 0, 0]] {
        let mut cluster = Cluster::start(off_ms);
        cluster.last_ms = START_MS + 5_000;
        cluster.run_ms(200);
        assert!(cluster.ahead_ms() > 3_000);
        cluster.lasts_ms(1_000, |_| {});
        cluster.run_ms(600_000);
        assert!(cluster.ahead_ms().abs() <= 5, "{}", cluster.ahead_ms());
        assert_eq!((cluster.skew, cluster.skew_count), (Skew::default(), 2));
    }
}

#[test]
fn a_restart_counts_the_downtime_and_no_step_of_the_clocks() {
    // The clocks take the first step while the cluster runs. Some take it back while it is down.
    let steps_ms = [
        40_000,
        -40_000,
        120_000,
        -120_000,
        HOUR_MS,
        -HOUR_MS,
        -(START_MS as i64),
    ];
    for (step_ms, is_taken_back) in steps_ms.iter().flat_map(|it| [(*it, false), (*it, true)]) {
        for count in [1, 3] {
            let mut cluster = Cluster::running(&[0; 3][..count]);
            cluster.lasts_ms(5_000, |it| it.set_clocks(step_ms));
            assert_eq!(cluster.skew_count, 1);
            let before_ms = cluster.stamp_ms();
            cluster.set_clocks(if is_taken_back { 0 } else { step_ms });
            cluster.restart(30_000);
            cluster.run_ms(1_000);
            let passed_ms = cluster.stamp_ms() - before_ms;
            let case = format!("{step_ms}, {is_taken_back}, {count}: {passed_ms} ms");
            assert!((30_690..=31_310).contains(&passed_ms), "{case}");
            assert_eq!(cluster.skew == Skew::default(), is_taken_back, "{case}");
        }
    }
}

#[test]
fn one_skew_holds_until_it_ends_although_the_clocks_drift() {
    for (step_ms, drift_ppm) in [(3_000, 1_000), (3_000, -1_000), (-3_000, 1_000)] {
        let mut cluster = Cluster::running(&[0]);
        for seconds in 0..400 {
            // Only the wall clock drifts.
            cluster.set_clocks(step_ms + seconds * drift_ppm / 1_000);
            cluster.run_ms(1_000);
        }
        assert_eq!((cluster.skew, cluster.skew_count), (Skew::default(), 2));
        assert!((cluster.ahead_ms() - cluster.members[0].off_ms).abs() <= 5);
    }
}

#[test]
fn drift_does_no_harm() {
    let mut cluster = Cluster::start(&[0, 0, 0, 0, 0]);
    for (member, drift_ppm) in cluster.members.iter_mut().zip([-200, 100, 0, 50, -100]) {
        member.drift_ppm = drift_ppm;
    }
    cluster.latency_us = 20_000;
    cluster.run_ms(1_000_000);
    cluster.lasts_ms(10_000, |it| it.leader = 1);
    cluster.lasts_ms(10_000, |it| it.leader = 0);
    assert!(cluster.ahead_ms().abs() <= 100, "{}", cluster.ahead_ms());
    assert_eq!(cluster.skew_count, 0);
}

#[test]
fn a_pause_of_the_process_is_no_reason_for_a_jump() {
    let mut cluster = Cluster::running(&[0]);
    cluster.members[0].off_ms = HOUR_MS;
    let before_ms = cluster.stamp_ms();
    cluster.real_us += 30_000_000;
    cluster.run_ms(10);
    let passed_ms = cluster.stamp_ms() - before_ms;
    assert!((30_005..30_015).contains(&passed_ms), "{passed_ms}");
}

#[test]
fn clocks_that_are_off_are_named_until_they_are_right() {
    let mut cluster = Cluster::running(&[0, 0, 0]);
    cluster.members[1].off_ms = 1_500;
    cluster.run_ms(2_000);
    let voters = cluster.voters.clone();
    let off = |cluster: &mut Cluster| {
        let clock = &mut cluster.members[0].clock;
        clock.name(&voters);
        let off_ms = [1, 2, 3].map(|id| clock.off_ms(NodeId(id), &voters).expect("known"));
        (clock.off_count(), off_ms.map(|ms| (ms + 50) / 100))
    };
    assert_eq!(off(&mut cluster), (1, [0, 15, 0]));
    cluster.members[1].off_ms = 800;
    cluster.run_ms(2_000);
    assert_eq!(off(&mut cluster), (1, [0, 8, 0]), "it is still named");
    cluster.members[1].off_ms = 0;
    cluster.run_ms(2_000);
    assert_eq!(off(&mut cluster), (0, [0, 0, 0]));
}

#[test]
fn the_last_word_of_a_node_that_is_down_does_not_outvote_the_others() {
    let mut cluster = Cluster::running(&[0, 0, 0]);
    cluster.members[2].off_ms = HOUR_MS;
    cluster.run_ms(2_000);
    cluster.members[2].is_up = false;
    cluster.members[0].off_ms = 500;
    cluster.run_ms(60_000);
    let ahead_ms = cluster.ahead_ms();
    assert!(ahead_ms <= 40, "{ahead_ms} ms ahead");
}

#[test]
fn the_clock_of_a_node_that_is_down_is_not_judged_by_what_it_once_was() {
    let mut cluster = Cluster::running(&[0, 0, 5_000]);
    let voters = cluster.voters.clone();
    let off = |cluster: &mut Cluster| {
        let clock = &mut cluster.members[0].clock;
        clock.name(&voters);
        (clock.off_count(), clock.off_ms(NodeId(3), &voters))
    };
    assert_eq!(off(&mut cluster), (1, Some(5_000)));
    cluster.members[2].is_up = false;
    cluster.run_ms(4_000);
    assert_eq!(off(&mut cluster), (0, None));
    assert_eq!(cluster.ahead_ms(), 0);
}

#[test]
fn answers_that_nobody_asked_for_and_absurd_ones_are_harmless() {
    let mut cluster = Cluster::running(&[0, 0, 0]);
    let before_ms = cluster.ahead_ms();
    let clock = &mut cluster.members[0].clock;
    let request = ClockRequest { asked_us: 1 };
    let mut response = clock.answer(request);
    response.log_ms = Some(u64::MAX);
    clock.answered(NodeId(2), response, true);
    response.asked_us = clock.ask_now().asked_us;
    response.wall_ms = u64::MAX;
    clock.answered(NodeId(2), response, false);
    response.wall_ms = 0;
    clock.answered(NodeId(3), response, false);
    cluster.run_ms(5_000);
    assert!((cluster.ahead_ms() - before_ms).abs() <= 5);
}

#[test]
fn jumps_for_other_shards_gain_at_most_ten_milliseconds_on_steering() {
    let voters = BTreeSet::from([NodeId(1)]);
    let now = |real_ms: u64, ahead_ms: u64| Now {
        wall_ms: START_MS + real_ms + ahead_ms,
        mono_us: real_ms * 1_000,
    };
    let mut clock = LogClock::new(NodeId(1), now(0, 0));
    clock.decide(&voters, 0);
    // The wall clock has jumped ahead, so it stops no jump of the log's time.
    let mut jump_count = 0;
    for real_ms in (10..=2_000).step_by(10) {
        clock.set_now(now(real_ms, 1_000));
        clock.steer(&voters);
        let time_ms = clock.time_ms().expect("it is decided");
        jump_count += u64::from(clock.hasten(time_ms + 3));
        let gained_ms = clock.time_ms().expect("it is decided") - START_MS - real_ms;
        assert!(gained_ms <= 10 + real_ms / 100, "{gained_ms} at {real_ms}");
    }
    assert!(jump_count >= 8, "{jump_count}");
}
