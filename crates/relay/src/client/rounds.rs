//! Decides when a client's parts leave, and when it gives them up.
//!
//! A new job leaves at once, unless an earlier part is unsent. It then waits for the next *round*, which sends all
//! that the [order](super::order) allows. The other parts ask for their loans meanwhile, so a pipeline shares those
//! entries too. The oldest job sets the pace and the deadline, because all replies wait for it.

use shards::ShardId;
use shards::loans::LARGE_KEY_COUNT;

use crate::channel::Place;
use crate::job::Stage;
use crate::replies;
use crate::routes::Routes;

use super::loans::HURRIED_MISSES_MAX;
use super::order::Order;
use super::pipeline::At;
use super::{Client, Shared};

/// The pause before each further round that follows one without progress.
pub(super) const RETRY_US: u64 = 20_000;

/// The shortest pause of a read. The node's own shard can answer within a turn, so no time may have passed.
const READ_RETRY_US_MIN: u64 = 100;

/// A round waits this long for the answers to the last one. It then begins without the shards that are still busy.
const PATIENCE_US: u64 = 100_000;

/// A round ends after this many jobs in a row that must wait. So its cost follows the number of those that go.
const HELD_JOBS_MAX: usize = 32;

/// The least, the first and the largest *window*: the keys of one round's jobs over several slots, beside the oldest job's.
const WINDOW_KEYS_MIN: usize = 16;
const WINDOW_KEYS_FIRST: usize = 256;
const WINDOW_KEYS_MAX: usize = LARGE_KEY_COUNT as usize;

/// A full window doubles if it brings progress within half this time, and each round after this time halves it.
/// Busy shards would otherwise get so many loans that these end before their use.
const SLOW_US: u64 = 600_000;

/// After this many rounds without progress, only the oldest job is tried. Its misses would bounce the others again.
const FULL_ROUNDS_MAX: u32 = 8;

/// A large operation may take this long for each of its keys, beyond the timeout.
const GATHERING_US_PER_KEY: u64 = 50;

/// The times and the size of a client's rounds.
#[derive(Debug)]
pub(super) struct Pace {
    /// The time of the first attempt since the last progress, and the number of rounds since then.
    failing_since_us: Option<u64>,
    round_count: u32,
    /// The time of the last round, and the earliest for the next.
    last_us: u64,
    next_us: u64,
    window_keys: usize,
    /// The time of the first attempt, if the last round has filled its window.
    full_since_us: Option<u64>,
    /// True if the last round has sent few jobs, and held many.
    was_slow: bool,
}

impl Pace {
    pub(super) fn new() -> Pace {
        Pace {
            failing_since_us: None,
            round_count: 0,
            last_us: 0,
            next_us: 0,
            window_keys: WINDOW_KEYS_FIRST,
            full_since_us: None,
            was_slow: false,
        }
    }

    #[inline]
    pub(super) fn note_progress(&mut self) {
        (self.failing_since_us, self.round_count, self.next_us) = (None, 0, 0);
    }

    /// Returns the time since the first attempt after the last progress.
    pub(super) fn note_attempt(&mut self, now_us: u64) -> u64 {
        now_us - *self.failing_since_us.get_or_insert(now_us)
    }

    pub(super) fn renew_deadline(&mut self) {
        self.failing_since_us = None;
    }

    /// Ends the pause, if the oldest job has the part that may go on.
    pub(super) fn hurry_for(&mut self, (job, _): At) {
        if job == 0 {
            self.next_us = 0;
        }
    }

    /// Shortens the pause of a read that has not covered all keys. A lent key arrives within a sync, and a slot may
    /// take long. So the first rounds follow at once, and each later pause is a quarter of the wait so far.
    pub(super) fn hurry_read(&mut self, now_us: u64) {
        self.next_us = match self.failing_since_us {
            Some(since_us) if self.round_count > HURRIED_MISSES_MAX => {
                self.last_us + ((now_us - since_us) / 4).clamp(READ_RETRY_US_MIN, RETRY_US)
            }
            _ => 0,
        };
    }

    /// Returns true while only the oldest job is tried.
    pub(super) fn is_struggling(&self) -> bool {
        self.round_count > FULL_ROUNDS_MAX
    }

    fn begin_round(&mut self, now_us: u64) {
        let is_quick = (self.full_since_us.take()).is_some_and(|it| now_us < it + SLOW_US / 2);
        if self.note_attempt(now_us) >= SLOW_US {
            self.window_keys = WINDOW_KEYS_MIN.max(self.window_keys / 2);
        } else if is_quick && self.round_count == 0 {
            self.window_keys = WINDOW_KEYS_MAX.min(self.window_keys * 2);
        }
        (self.last_us, self.next_us) = (now_us, now_us + RETRY_US);
        self.round_count = self.round_count.saturating_add(1);
    }
}

/// The reason why a part has not run in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// This shard has not taken it.
    Shard(ShardId),
    /// Its keys have not met.
    Scattered,
}

impl<K: Copy + Ord> Client<K> {
    /// Ends the pause before the next round.
    pub(crate) fn hurry(&mut self) {
        self.pace.next_us = 0;
    }

    /// Sends a new job. No earlier part may be unsent.
    #[inline]
    pub(super) fn send_new(&mut self, shared: &mut Shared<K>, place: &Place<'_>, job: usize) {
        if self.jobs.is_quiet() {
            (self.order, self.pace.last_us) = (Order::default(), place.now_us);
            self.routes_version = shared.routes.version();
        }
        if self.routes_version != shared.routes.version() {
            return;
        }
        for at in self.jobs.parts_of(job) {
            self.send((shared, place), at, &[], false);
        }
        self.order.add(&self.jobs[job], |_| true);
    }

    pub(crate) fn needs_round(&self, now_us: u64) -> bool {
        now_us >= self.pace.next_us
            && (self.jobs.is_quiet() || now_us >= self.pace.last_us + PATIENCE_US)
            && self.jobs.is_stalled()
    }

    /// Sends the unsent parts, or gives those of the oldest job up.
    pub(crate) fn run_round(&mut self, shared: &mut Shared<K>, place: &Place<'_>) {
        self.sweeps.is_collecting = false;
        let is_first_attempt = self.pace.failing_since_us.is_none() && !self.is_doomed;
        if self.sweeps.is_running() || (is_first_attempt && self.begin_sweep(shared, place)) {
            return;
        }
        let waited_us = self.pace.note_attempt(place.now_us);
        if self.is_doomed || waited_us >= place.timeout_us + self.gathering_us() {
            return self.give_up((shared, place), waited_us);
        }
        self.pace.begin_round(place.now_us);
        (self.order, self.routes_version) = (Order::with_slots(), shared.routes.version());
        self.restart_chain();
        self.jobs.release_bounced();
        if std::mem::take(&mut self.stretch.must_end) {
            self.end_stretch((shared, place));
        }
        // The parts in flight have an earlier chain, and perhaps earlier routes.
        let busy = Vec::from_iter(self.jobs.in_flight().iter().map(|it| it.0.shard()));
        let (mut held_count, mut sent_count, mut key_count) = (0, 0, 0);
        for job in 0..self.jobs.len() {
            if self.jobs[job].open_count == 0 {
                continue;
            }
            if job > 0 {
                let spans = self.jobs[job].parts.iter().flat_map(|it| &it.span);
                // The others ask for no loans here.
                let spans = spans.filter(|it| it.crosses && it.stretch_count == 0);
                key_count += spans.map(|it| it.key_count()).sum::<usize>();
                if key_count > self.pace.window_keys {
                    self.pace.full_since_us = self.pace.failing_since_us;
                    break;
                }
                if self.pace.is_struggling() || held_count == HELD_JOBS_MAX {
                    break;
                }
            }
            held_count += 1;
            for at in self.jobs.parts_of(job) {
                if matches!(self.jobs.part(at).stage, Stage::Waiting) {
                    self.send((shared, place), at, &busy, true);
                }
                if !self.is_held(at) {
                    (held_count, sent_count) = (0, sent_count + 1);
                }
            }
            (self.order).add(&self.jobs[job], |path| !busy.contains(&path.shard()));
        }
        self.stretch.note_held_jobs();
        let is_slow =
            held_count == HELD_JOBS_MAX && sent_count < HELD_JOBS_MAX && self.pace.round_count == 1;
        // A stretch needs one such round to ask for its loans.
        let was_slow = std::mem::replace(&mut self.pace.was_slow, is_slow);
        shared.order_wait_count +=
            u64::from(is_slow && was_slow && self.jobs[0].is_ranked_by_setting);
        self.order.forget_slots();
        if !busy.is_empty() {
            self.order.close();
        }
    }

    /// Returns the further time that the oldest job gets for the number of its keys.
    fn gathering_us(&self) -> u64 {
        let parts = self.jobs.front().into_iter().flat_map(|it| &it.parts);
        let spans = parts.flat_map(|it| &it.span).filter(|it| it.is_large());
        spans.map(|it| it.key_count() as u64).sum::<u64>() * GATHERING_US_PER_KEY
    }

    fn give_up(&mut self, (shared, place): (&mut Shared<K>, &Place<'_>), waited_us: u64) {
        let mut obstacles = Vec::new();
        for at in self.jobs.parts_of(0) {
            if self.is_held(at) {
                let obstacle = match self.meets(&shared.routes, at, Obstacle::Scattered) {
                    true => Obstacle::Scattered,
                    false => Obstacle::Shard(self.shard_of(&shared.routes, at)),
                };
                self.fail(shared, at, obstacle, waited_us);
                if !obstacles.contains(&obstacle) {
                    obstacles.push(obstacle);
                }
            }
        }
        for obstacle in obstacles {
            self.fail_overdue((shared, place), obstacle);
        }
    }

    /// Fails the old unsent parts that would meet an obstacle too. Otherwise each would wait for its own timeout.
    pub(super) fn fail_overdue(
        &mut self,
        (shared, place): (&mut Shared<K>, &Place<'_>),
        obstacle: Obstacle,
    ) {
        for job in 1..self.jobs.len() {
            let waited_us = place.now_us - self.jobs[job].started_us;
            for at in self.jobs.parts_of(job) {
                let is_overdue = waited_us >= place.timeout_us || self.is_doomed;
                if is_overdue && self.is_held(at) && self.meets(&shared.routes, at, obstacle) {
                    self.fail(shared, at, obstacle, waited_us);
                }
            }
        }
    }

    fn fail(&mut self, shared: &mut Shared<K>, at: At, obstacle: Obstacle, waited_us: u64) {
        let waited_ms = waited_us / 1_000;
        shared.loan_timeout_count += u64::from(obstacle == Obstacle::Scattered);
        let error = match obstacle {
            Obstacle::Shard(shard) => unsent_error(shard, waited_ms),
            Obstacle::Scattered => scattered_error(waited_ms),
        };
        self.jobs.finish(at, error);
    }

    fn is_held(&self, at: At) -> bool {
        matches!(
            self.jobs.part(at).stage,
            Stage::Waiting | Stage::Bounced(..)
        )
    }

    fn meets(&self, routes: &Routes, at: At, obstacle: Obstacle) -> bool {
        match (&self.jobs.part(at).span, obstacle) {
            (None, _) => obstacle == Obstacle::Shard(self.shard_of(routes, at)),
            (Some(span), Obstacle::Scattered) => {
                span.miss_count > 0 || (span.is_large() && span.has_loans())
            }
            (Some(span), Obstacle::Shard(shard)) => match span.only_shard(routes) {
                Some(only) => shard == only,
                None => shard == span.shard || span.sources(routes, span.shard).contains(&shard),
            },
        }
    }
}

pub(super) fn unsent_error(shard: ShardId, waited_ms: u64) -> Vec<u8> {
    replies::error(format_args!(
        "CLUSTERDOWN shard {shard} did not take the request within {waited_ms} ms, nothing was read or \
         written; try again, or see \"quorate status\""
    ))
}

fn scattered_error(waited_ms: u64) -> Vec<u8> {
    replies::error(format_args!(
        "TRYAGAIN the command's keys did not meet in one shard within {waited_ms} ms, nothing was read or written; \
         try again, use fewer keys at a time, or give large ones the same hash tag"
    ))
}
