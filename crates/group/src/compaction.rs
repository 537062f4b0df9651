//! Decides when to take a snapshot and how far to compact the log.
//!
//! A snapshot is due when the applied log since the last one exceeds
//! [`Config::snapshot_state_percent`] of that snapshot's size. The threshold is clamped between
//! [`Config::snapshot_log_bytes_min`] and [`Config::snapshot_log_bytes_max`]. This bounds disk use
//! and replay time, and keeps snapshot writes proportional to log writes (thesis, section 5.1.3).
//!
//! A few bytes of log can hold seconds of work. So a snapshot is also due when the writes since the
//! last one have taken [`Config::snapshot_steps_min`], and longer than loading that snapshot would.
//! Their waits for spilled values count too, because a replay would repeat them. But a snapshot must read
//! and write all spilled data, so the replay must also outlast that.
//!
//! Only one snapshot runs at a time. A failed one is retried after a delay. A large one [waits for its turn](turns).

mod log_places;
mod turns;

use buggify::Point;
use raft::{EntryId, LogIndex, SnapshotMeta};
use wal::Record;

use crate::config::{Config, Now};

use self::log_places::LogPlaces;
use self::turns::Turns;

/// The first delay after a failed snapshot. It doubles up to [`RETRY_US_MAX`].
const RETRY_US_MIN: u64 = 1_000_000;
const RETRY_US_MAX: u64 = 60_000_000;

/// The number of position marks within the retained tail of the log.
const MARKS_PER_TAIL: u64 = 16;

/// The most log kept for lagging followers, as a multiple of the snapshot threshold.
const HELD_PARTS: u64 = 2;

/// The bytes of a snapshot that are loaded in the time of one step.
const LOADED_BYTES_PER_STEP: u64 = 16;

/// The spilled bytes that a snapshot reads and writes again in the time of one step. Each direction moves four.
const SPILLED_BYTES_PER_STEP: u64 = 2;

/// The fewest entries between the extra snapshots that the simulator triggers.
const ENTRIES_UNASKED: u64 = 5;

/// The schedule and status of this node's snapshots.
#[derive(Debug, Default)]
pub struct Compaction {
    /// The last entry that was applied.
    applied: LogIndex,
    /// The number of entries applied since startup.
    applied_entries: u64,
    /// The steps of all writes since the state was created or loaded.
    steps: u64,
    /// The data that a snapshot would have to read from the spill files.
    spilled_bytes: u64,
    /// The byte positions of entries in the log.
    places: LogPlaces,
    /// Changes of keys by commands since the start.
    pub(crate) changes: u64,
    /// The newest durable snapshot.
    last: Option<LastSnapshot>,
    /// The snapshot being written.
    running: Option<Running>,
    /// A snapshot was requested, and starts at the end of this turn.
    is_wanted: bool,
    /// The number of the latest requested or started snapshot.
    begun: u64,
    /// The number of the latest finished snapshot.
    ended: u64,
    /// The result of the latest finished snapshot, and its duration in seconds.
    outcome: Option<(Result<(), String>, u64)>,
    /// After a failure, no automatic snapshot starts before this time.
    retry_at_us: u64,
    /// The current retry delay.
    retry_us: u64,
    pub(crate) turns: Turns,
}

/// The newest snapshot that is durable on this node.
#[derive(Clone, Copy, Debug)]
pub struct LastSnapshot {
    /// The last entry it contains.
    pub last: EntryId,
    /// Its size before compression, which determines the work of writing it.
    pub bytes: u64,
    /// The completion time in Unix milliseconds, or the state's time for a loaded snapshot.
    pub wall_ms: u64,
    cut: Cut,
}

/// The counters at the start of a snapshot.
#[derive(Clone, Copy, Debug, Default)]
struct Cut {
    /// The byte position after the snapshot's last entry.
    place: u64,
    entries: u64,
    changes: u64,
    steps: u64,
}

#[derive(Clone, Copy, Debug)]
struct Running {
    last: EntryId,
    cut: Cut,
    started: Now,
    /// See [`Compaction::is_needed`].
    is_needed: bool,
}

impl Compaction {
    pub(crate) fn note_applied(&mut self, index: LogIndex) {
        self.applied = index;
        self.applied_entries += 1;
    }

    /// Takes the store's [count of steps](kv::Store::applied_steps) and its spilled data at the end of an entry.
    pub(crate) fn note_steps(&mut self, steps: u64, spilled_bytes: u64) {
        (self.steps, self.spilled_bytes) = (steps, spilled_bytes);
    }

    /// Accounts for records handed to the disk.
    pub(crate) fn note_written(&mut self, config: &Config, records: &[Record]) {
        let measured = match config.log_tail_bytes {
            0 => config.snapshot_log_bytes_min,
            tail => tail,
        };
        self.places.written(records, measured / MARKS_PER_TAIL);
    }

    /// Accounts for the recovered log. Call this after loading the snapshot, if there is one.
    pub(crate) fn note_recovered(&mut self, places: &[(u64, u64)], last: LogIndex) {
        self.places.recovered(places, last);
        if let Some(last) = &mut self.last {
            last.cut.place = self.places.behind(last.last.index);
        }
    }

    /// Records a loaded or installed snapshot.
    pub(crate) fn note_loaded(&mut self, meta: &SnapshotMeta, bytes: u64) {
        // A snapshot in progress is now obsolete.
        (self.applied, self.steps) = (meta.last.index, 0);
        self.places.reset_after(meta.last.index);
        self.last = Some(LastSnapshot {
            last: meta.last,
            bytes,
            wall_ms: meta.time_ms,
            cut: self.cut_now(),
        });
    }

    /// Records that the durable snapshot was lost.
    pub(crate) fn forget_last(&mut self) {
        self.last = None;
    }

    /// Requests a snapshot unless one is in progress. Returns its number for
    /// [`Compaction::has_ended`].
    pub(crate) fn request(&mut self) -> Option<u64> {
        if self.is_running() {
            self.running.iter_mut().for_each(|it| it.is_needed = true);
            return None;
        }
        self.is_wanted = true;
        self.begun += 1;
        Some(self.begun)
    }

    /// Requests a snapshot, unless the delay after a failed one still lasts.
    pub(crate) fn request_after_delay(&mut self, now: Now) {
        if now.mono_us >= self.retry_at_us {
            self.request();
        }
    }

    /// Returns true if a snapshot is requested or being written.
    pub fn is_running(&self) -> bool {
        self.is_wanted || self.running.is_some()
    }

    /// Returns true if somebody has asked for the snapshot that is being written, or if the last one has failed.
    pub(crate) fn is_needed(&self) -> bool {
        self.running.is_some_and(|it| it.is_needed)
    }

    /// Returns true if the snapshot with this number has succeeded or failed.
    pub fn has_ended(&self, name: u64) -> bool {
        self.ended >= name
    }

    /// Returns the result of the latest finished snapshot.
    pub fn outcome(&self) -> Option<&Result<(), String>> {
        self.outcome.as_ref().map(|(outcome, _)| outcome)
    }

    /// Returns the duration of the latest finished snapshot.
    pub fn took_seconds(&self) -> Option<u64> {
        self.outcome.as_ref().map(|(_, seconds)| *seconds)
    }

    /// Returns the age of the snapshot in progress.
    pub fn running_seconds(&self, now: Now) -> Option<u64> {
        let running = self.running?;
        Some(now.mono_us.saturating_sub(running.started.mono_us) / 1_000_000)
    }

    /// Returns the newest durable snapshot.
    pub fn last(&self) -> Option<&LastSnapshot> {
        self.last.as_ref()
    }

    /// Returns the size of the applied log since the last snapshot.
    pub fn log_bytes(&self) -> u64 {
        let applied = self.places.behind(self.applied);
        applied.saturating_sub(self.last_cut().place)
    }

    /// Writes executed since the last snapshot was cut.
    pub fn changes_since_last(&self) -> u64 {
        self.changes - self.last_cut().changes
    }

    /// Returns true if a snapshot should start now.
    pub(crate) fn is_due(&self, config: &Config, now: Now) -> bool {
        if self.running.is_some() {
            return false;
        }
        let entries = self.applied_entries - self.last_cut().entries;
        let is_due = self.has_long_replay(config, 0)
            || (entries >= ENTRIES_UNASKED && buggify::point(Point::SnapshotUnasked));
        self.is_wanted || (is_due && now.mono_us >= self.retry_at_us)
    }

    /// Returns true if a snapshot that is due waits for other voters. It does so only until the log has grown by
    /// another quarter, and not if it was requested.
    pub(crate) fn awaits_turn(&mut self, config: &Config, now: Now) -> bool {
        !self.is_wanted && !self.has_long_replay(config, 1) && !self.turns.has_come(now.mono_us)
    }

    /// Returns true if the log since the last snapshot exceeds its limit by these quarters, in bytes or in work.
    fn has_long_replay(&self, config: &Config, quarters: u64) -> bool {
        let exceeds = |count: u64, limit: u64| count.saturating_sub(limit) > limit / 4 * quarters;
        let load_steps = self
            .last
            .map_or(0, |last| last.bytes / LOADED_BYTES_PER_STEP);
        let snapshot_steps = load_steps + self.spilled_bytes / SPILLED_BYTES_PER_STEP;
        let steps = self.steps.saturating_sub(self.last_cut().steps);
        exceeds(self.log_bytes(), self.log_bytes_max(config))
            || exceeds(steps, config.snapshot_steps_min.max(snapshot_steps))
    }

    /// Records the start of a snapshot, which satisfies any pending request.
    pub(crate) fn begin(&mut self, last: EntryId, now: Now) {
        self.turns.end_wait();
        let is_wanted = std::mem::take(&mut self.is_wanted);
        self.begun += u64::from(!is_wanted);
        self.running = Some(Running {
            last,
            cut: self.cut_now(),
            started: now,
            is_needed: is_wanted || self.retry_us > 0,
        });
    }

    /// Like [`Compaction::begin`], for a state that was frozen a moment ago. Returns the snapshot's number,
    /// or `None` while another is being written.
    pub(crate) fn begin_earlier(&mut self, last: EntryId, now: Now) -> Option<u64> {
        if self.running.is_some() {
            return None;
        }
        self.begin(last, now);
        let running = self.running.as_mut()?;
        (running.cut.place, running.is_needed) = (self.places.behind(last.index), true);
        Some(self.begun)
    }

    /// Completes a snapshot without writing, because the state has not changed since the last one.
    pub(crate) fn end_unchanged(&mut self, now: Now) {
        self.is_wanted = false;
        let cut = self.cut_now();
        if let Some(last) = &mut self.last {
            last.wall_ms = now.wall_ms;
            last.cut = cut;
        }
        self.end(Ok(()), 0);
    }

    /// Records a failed snapshot and schedules the retry.
    pub(crate) fn fail(&mut self, reason: String, now: Now) {
        self.is_wanted = false;
        let seconds = self.running_seconds(now).unwrap_or(0);
        self.running = None;
        self.retry_us = (self.retry_us * 2).clamp(RETRY_US_MIN, RETRY_US_MAX);
        self.retry_at_us = now.mono_us + self.retry_us;
        self.end(Err(reason), seconds);
    }

    /// Records that the running snapshot is durable. Returns true if it is now the newest.
    pub(crate) fn succeed(&mut self, last: EntryId, bytes: u64, now: Now) -> bool {
        let Some(running) = self.running.take_if(|running| running.last == last) else {
            return false;
        };
        self.retry_us = 0;
        self.end(
            Ok(()),
            now.mono_us.saturating_sub(running.started.mono_us) / 1_000_000,
        );
        if self.last.is_some_and(|held| held.last.index >= last.index) {
            return false;
        }
        self.last = Some(LastSnapshot {
            last,
            bytes,
            wall_ms: now.wall_ms,
            cut: running.cut,
        });
        true
    }

    /// Returns the index up to which the log may be compacted. A follower that lags by less than
    /// [`Config::log_tail_bytes`] needs no snapshot.
    ///
    /// Entries after `needed` are also kept, for a follower that is catching up. Otherwise, under
    /// full load, it would need a new snapshot after installing each one. At most
    /// [`Compaction::held_bytes_max`] are kept for this, so a follower that is too slow cannot fill
    /// the disk.
    pub(crate) fn cut_to(
        &self,
        config: &Config,
        tail_bytes: u64,
        needed: Option<LogIndex>,
    ) -> LogIndex {
        let mut cut_to = self.place_before(tail_bytes);
        if let Some(needed) = needed
            && needed < cut_to
        {
            cut_to = needed.max(self.place_before(self.held_bytes_max(config)));
        }
        cut_to
    }

    /// Records that the log was compacted up to this index.
    pub(crate) fn note_cut(&mut self, cut_to: LogIndex) {
        self.places.cut(cut_to);
    }

    /// Returns a count of the bytes written to the log.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.places.end()
    }

    /// Returns the approximate size of the log after an entry, or of all if the entry is gone.
    pub(crate) fn bytes_after(&self, index: LogIndex) -> u64 {
        self.places.end() - self.places.behind(index).max(self.places.first())
    }

    /// Returns the most log bytes kept for followers that are catching up.
    fn held_bytes_max(&self, config: &Config) -> u64 {
        let held = self.log_bytes_max(config).saturating_mul(HELD_PARTS);
        held.saturating_add(config.log_tail_bytes)
    }

    /// Returns the last marked entry that is followed by at least `bytes` of log, or 0.
    pub(crate) fn mark_before(&self, bytes: u64) -> LogIndex {
        let spare = self.places.end().checked_sub(bytes);
        let mark = spare.and_then(|spare| self.places.entry_before(spare, self.applied));
        mark.unwrap_or_default()
    }

    /// Returns the last entry, up to the newest snapshot, that is followed by about `bytes` of log.
    fn place_before(&self, bytes: u64) -> LogIndex {
        let Some((last, spare)) = self.last.zip(self.places.end().checked_sub(bytes)) else {
            return LogIndex(0);
        };
        // The snapshot's place is rounded down to a mark, and to 0 if there was none.
        if last.cut.place.max(self.places.dropped()) <= spare {
            return last.last.index;
        }
        let entry = self.places.entry_before(spare, last.last.index);
        entry.unwrap_or_default()
    }

    /// Returns the log size at which a snapshot is due.
    fn log_bytes_max(&self, config: &Config) -> u64 {
        let state_bytes = self.last.map_or(0, |last| last.bytes);
        let share = state_bytes.saturating_mul(config.snapshot_state_percent) / 100;
        share
            .max(config.snapshot_log_bytes_min)
            .min(config.snapshot_log_bytes_max)
    }

    fn end(&mut self, outcome: Result<(), String>, seconds: u64) {
        self.ended = self.begun;
        self.outcome = Some((outcome, seconds));
    }

    fn last_cut(&self) -> Cut {
        self.last.map_or(Cut::default(), |last| last.cut)
    }

    fn cut_now(&self) -> Cut {
        Cut {
            place: self.places.behind(self.applied),
            entries: self.applied_entries,
            changes: self.changes,
            steps: self.steps,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft::{ConfState, NodeId, Term};

    use super::*;

    const NOW: Now = Now {
        wall_ms: 0,
        mono_us: 0,
    };

    fn config() -> Config {
        Config {
            snapshot_log_bytes_min: 10_000,
            snapshot_log_bytes_max: 10_000,
            snapshot_state_percent: 100,
            log_tail_bytes: 1_600,
            ..Config::new(raft::ClusterId(1), NodeId(1), Default::default(), [7; 16])
        }
    }

    /// A record of 104 bytes.
    fn entry(index: u64) -> Record {
        Record::entry(1, 1, index, 0, 0, Bytes::from(vec![7; 40]))
    }

    /// Entries up to `last`, and a snapshot of them.
    fn after(config: &Config, last: u64) -> Compaction {
        let mut compaction = Compaction::default();
        for index in 1..=last {
            compaction.note_written(config, &[entry(index)]);
            compaction.note_applied(LogIndex(index));
        }
        let last = EntryId {
            term: Term(1),
            index: LogIndex(last),
        };
        compaction.begin(last, NOW);
        assert!(compaction.succeed(last, 1, NOW));
        compaction
    }

    #[test]
    fn a_tail_is_kept_behind_the_cut() {
        let config = config();
        let cut = after(&config, 1000)
            .cut_to(&config, config.log_tail_bytes, None)
            .0;
        assert!((980..=985).contains(&cut), "{cut}");
    }

    #[test]
    fn a_snapshot_before_the_first_mark_does_not_release_a_short_log() {
        let config = Config {
            log_tail_bytes: 160_000,
            ..config()
        };
        // The log is new, or an earlier cut has dropped its marks.
        for (earlier, mut compaction) in [(0, Compaction::default()), (5000, after(&config, 5000))]
        {
            compaction.note_cut(LogIndex(earlier));
            compaction.note_written(&config, &[entry(earlier + 1), entry(earlier + 2)]);
            compaction.note_applied(LogIndex(earlier + 1));
            let last = EntryId::new(1, earlier + 1);
            compaction.begin(last, NOW);
            assert!(compaction.succeed(last, 1, NOW));
            assert_eq!(compaction.place_before(config.log_tail_bytes), LogIndex(0));
        }
    }

    #[test]
    fn what_a_follower_on_its_way_needs_is_kept_within_a_bound() {
        let config = config();
        let cut_for = |needed| {
            after(&config, 1000)
                .cut_to(&config, config.log_tail_bytes, Some(LogIndex(needed)))
                .0
        };
        // Twice 10 000 bytes and the tail are 208 entries.
        assert_eq!(cut_for(900), 900);
        assert!((980..=985).contains(&cut_for(2000)));
        assert!((788..=792).contains(&cut_for(1)), "{}", cut_for(1));
    }

    #[test]
    fn a_snapshot_between_two_marks_does_not_shorten_what_is_held_for_the_archive() {
        let config = Config {
            log_tail_bytes: 160_000,
            ..config()
        };
        let mut compaction = Compaction::default();
        compaction.note_written(&config, &Vec::from_iter((1..=20).map(entry)));
        compaction.note_applied(LogIndex(19));
        let last = EntryId::new(1, 19);
        compaction.begin(last, NOW);
        assert!(compaction.succeed(last, 1, NOW));
        let held_from = [1_000, 1 << 30].map(|bytes| compaction.mark_before(bytes));
        assert_eq!(held_from, [LogIndex(0); 2]);
    }

    #[test]
    fn marks_are_kept_only_where_the_log_is() {
        let config = config();
        let mut compaction = after(&config, 1000);
        let cut = compaction.cut_to(&config, config.log_tail_bytes, Some(LogIndex(900)));
        compaction.note_cut(cut);
        assert_eq!(compaction.places.entry_before(u64::MAX, cut), None);
        let meta = SnapshotMeta {
            last: EntryId {
                term: Term(2),
                index: LogIndex(2000),
            },
            time_ms: 0,
            conf: ConfState::of_voters([NodeId(1)]),
        };
        compaction.note_loaded(&meta, 1);
        let marked = compaction.places.entry_before(u64::MAX, LogIndex(u64::MAX));
        assert_eq!(marked, Some(meta.last.index));
    }

    #[test]
    fn records_that_are_no_entries_make_a_snapshot_due() {
        let config = config();
        let mut compaction = after(&config, 100);
        let state = Record::state(1, Bytes::from(vec![7; 40]));
        for _ in 0..96 {
            compaction.note_written(&config, std::slice::from_ref(&state));
        }
        assert!(!compaction.is_due(&config, NOW));
        compaction.note_written(&config, &[state]);
        assert!(compaction.is_due(&config, NOW));
        // The state is unchanged, but the log can be compacted.
        compaction.end_unchanged(NOW);
        assert!(!compaction.is_due(&config, NOW));
        assert!(compaction.cut_to(&config, config.log_tail_bytes, None) >= LogIndex(99));
    }

    #[test]
    fn waits_for_cold_values_bring_a_snapshot_only_once_they_outlast_it() {
        const WAIT_STEPS: u64 = 3_000;
        let config = config();
        let mut compaction = after(&config, 100);
        let mut is_due = |wait_count: u64, spilled_bytes| {
            compaction.note_steps(wait_count * WAIT_STEPS, spilled_bytes);
            compaction.is_due(&config, NOW)
        };
        assert!(is_due(40_000, 0));
        // A snapshot would read half a million bales, and write as much.
        assert!(!is_due(1_000_000, 8 << 30));
        assert!(is_due(2_000_000, 8 << 30));
    }

    #[test]
    fn a_log_that_waits_to_be_applied_makes_no_snapshot_due() {
        let config = config();
        let mut compaction = after(&config, 100);
        let entries: Vec<Record> = (101..=1000).map(entry).collect();
        compaction.note_written(&config, &entries);
        assert!(!compaction.is_due(&config, NOW));
        for index in 101..=190 {
            compaction.note_applied(LogIndex(index));
            assert!(!compaction.is_due(&config, NOW));
        }
        for index in 191..=200 {
            compaction.note_applied(LogIndex(index));
        }
        assert!(compaction.is_due(&config, NOW));
    }
}
