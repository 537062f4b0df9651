//! Decides when to upload the log, and cuts it into segments.
//!
//! Entries come back from the node's disk, so memory is bounded and a takeover needs no special path.
//! Several segments travel at once, and the tip advances over those that have arrived without a hole.
//! After a failure, the upload starts again from the tip.

use std::collections::{BTreeMap, VecDeque};

use raft::{Entry, LogIndex, ReadRequestId};

use crate::name::Position;
use crate::segment::{Check, Segment};

use super::backoff::Backoff;
use super::input::{Config, View};
use super::request::{Job, Outbox, RequestId};
use super::survey::Tip;

/// The most open requests for segments.
pub const SEGMENTS_IN_FLIGHT_MAX: usize = 4;

/// A retry has this part of the usual size, so that an absent store costs little.
const RETRY_PARTS: usize = 16;

const CHECK_INTERVAL_MS: u64 = 1_000;

/// The most state hashes that wait for an upload.
const CHECKS_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Segments {
    /// The entries that are due. `None` makes all due.
    goal: Option<Goal>,
    /// The time at which the first entry after the goal was seen.
    waiting_since_ms: Option<u64>,
    read: Option<ReadRequestId>,
    /// The segments after the tip, in order.
    sent: VecDeque<Sent>,
    /// All unanswered requests, including those that a reset or a failure has made useless. Each has
    /// the time of the poll that led to it.
    open: BTreeMap<RequestId, u64>,
    polled_ms: u64,
    backoff: Backoff,
    /// State hashes after the tip, in order.
    checks: VecDeque<Check>,
    checked_ms: u64,
}

#[derive(Clone, Copy, Debug)]
struct Goal {
    last: LogIndex,
    /// [`View::written_bytes`] at the time when the goal was set.
    written_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    id: RequestId,
    last: Position,
    /// The object's size, once it is stored.
    bytes: Option<u64>,
}

impl Segments {
    /// Starts again from the tip. Call it whenever something else moves the tip.
    pub(super) fn reset(&mut self) {
        *self = Segments {
            open: std::mem::take(&mut self.open),
            ..Segments::default()
        };
    }

    pub(super) fn retry_now(&mut self) {
        self.backoff.skip();
    }

    pub(super) fn poll(
        &mut self,
        config: &Config,
        view: &View,
        tip: &Tip,
        is_urgent: bool,
        outbox: &mut Outbox,
    ) {
        self.polled_ms = view.now_ms;
        let last = self.advance_goal(config, view, is_urgent);
        if view.now_ms >= self.checked_ms + CHECK_INTERVAL_MS {
            self.note_check(view);
        }
        let (open_max, bytes_max) = match self.is_failing() {
            true => (1, config.segment_bytes / RETRY_PARTS),
            false => (SEGMENTS_IN_FLIGHT_MAX, config.segment_bytes),
        };
        let first = self.cursor(tip).index().next();
        let has_room = self.read.is_none() && self.open.len() < open_max;
        if first <= last && has_room && self.backoff.is_over(view.now_ms) {
            self.read = Some(outbox.read(first, last, bytes_max));
        }
    }

    /// Sends the entries as a segment, if they answer the open read.
    pub(super) fn entries_read(
        &mut self,
        request: ReadRequestId,
        entries: Vec<Entry>,
        tip: &Tip,
        outbox: &mut Outbox,
    ) {
        let is_expected = self.read.take_if(|open| *open == request).is_some();
        let Some(last) = entries.last().map(Position::of).filter(|_| is_expected) else {
            return;
        };
        let previous = self.cursor(tip);
        let range = previous.index().next()..=last.index();
        assert_eq!(
            entries[0].id.index,
            *range.start(),
            "a read begins where it was asked to"
        );
        let checks = self.checks.iter().filter(|it| range.contains(&it.index));
        let id = outbox.push(Job::PutSegment(Segment {
            timeline: tip.span.timeline,
            previous,
            entries,
            checks: checks.copied().collect(),
        }));
        self.open.insert(id, self.polled_ms);
        let bytes = None;
        self.sent.push_back(Sent { id, last, bytes });
    }

    /// Advances the tip over the segments that have arrived.
    pub(super) fn stored(&mut self, id: RequestId, bytes: u64, tip: Option<&mut Tip>) {
        self.open.remove(&id);
        let Some((sent, tip)) = self.sent.iter_mut().find(|sent| sent.id == id).zip(tip) else {
            return;
        };
        sent.bytes = Some(bytes);
        self.backoff = Backoff::default();
        while let Some(sent) = self.sent.front()
            && let Some(bytes) = sent.bytes
        {
            tip.add_segment(sent.last, bytes);
            self.sent.pop_front();
        }
        self.checks.retain(|check| check.index > tip.end());
    }

    /// Returns true if the tip was waiting for this request.
    pub(super) fn failed(&mut self, config: &Config, now_ms: u64, id: RequestId) -> bool {
        self.open.remove(&id);
        let Some(at) = self.sent.iter().position(|sent| sent.id == id) else {
            return false;
        };
        self.sent.truncate(at);
        self.read = None;
        self.backoff.fail(config, now_ms, config.lag_ms);
        true
    }

    /// Returns the last entry that is archived or on its way.
    pub(super) fn cursor(&self, tip: &Tip) -> Position {
        self.sent.back().map_or(tip.span.to, |sent| sent.last)
    }

    /// Returns the time of the oldest unanswered request.
    pub(super) fn open_since_ms(&self) -> Option<u64> {
        self.open.values().next().copied()
    }

    pub(super) fn is_failing(&self) -> bool {
        self.backoff.has_failed()
    }

    /// Returns the last entry that is due.
    fn advance_goal(&mut self, config: &Config, view: &View, is_urgent: bool) -> LogIndex {
        let last = view.applied.min(view.durable);
        if let Some(goal) = self.goal {
            if last <= goal.last {
                return last;
            }
            let since_ms = *self.waiting_since_ms.get_or_insert(view.now_ms);
            let is_old = view.now_ms >= since_ms + config.gather_ms();
            // The rest of the segment takes what arrives until the next poll.
            let full_bytes = config.segment_bytes as u64 / 4 * 3;
            let is_full = view.written_bytes >= goal.written_bytes + full_bytes;
            if !(is_urgent || is_old || is_full) {
                return goal.last;
            }
        }
        self.goal = Some(Goal {
            last,
            written_bytes: view.written_bytes,
        });
        self.waiting_since_ms = None;
        self.note_check(view);
        last
    }

    fn note_check(&mut self, view: &View) {
        let newest = self.checks.back().map(|check| check.index);
        if let Some(check) = view.check.filter(|check| Some(check.index) > newest) {
            if self.checks.len() == CHECKS_MAX {
                self.checks.pop_front();
            }
            self.checks.push_back(check);
            self.checked_ms = view.now_ms;
        }
    }
}
