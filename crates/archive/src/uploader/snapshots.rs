//! Decides when to upload a snapshot, and when to ask the node for one.
//!
//! A timeline needs its first snapshot at once. Further ones shorten a restore, and let the log before
//! them expire. Segments never wait for a snapshot, so a slow one does not hold the node's log.

use raft::LogIndex;

use super::backoff::Backoff;
use super::input::{Config, View};
use super::request::{Job, Outbox, RequestId};
use super::survey::Tip;

#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// The open request, and true if it belongs to the present tip.
    open: Option<(RequestId, bool)>,
    /// The index that the successor of an old snapshot must reach. It stays fixed, so that a failing
    /// store causes only one snapshot.
    wanted: Option<LogIndex>,
    backoff: Backoff,
    /// Spaces the requests to a node whose snapshots fail.
    asking: Backoff,
}

impl Snapshots {
    /// Forgets the tip. An open request still delays the next.
    pub(super) fn reset(&mut self) {
        *self = Snapshots {
            open: self.open.map(|(id, _)| (id, false)),
            ..Snapshots::default()
        };
    }

    pub(super) fn retry_now(&mut self) {
        self.backoff.skip();
    }

    /// Uploads the node's snapshot if that is due. Returns true if the node must take a newer one.
    pub(super) fn poll(
        &mut self,
        config: &Config,
        view: &View,
        tip: &Tip,
        leads: bool,
        outbox: &mut Outbox,
    ) -> bool {
        if self.open.is_some() {
            return false;
        }
        let Some((least, is_needed)) = self.due(config, view, tip) else {
            self.backoff = Backoff::default();
            return false;
        };
        let Some(last) = view.snapshot.filter(|last| last.index() >= least) else {
            return is_needed;
        };
        // A further snapshot ahead of the segments would split the span.
        let is_ready = tip.snapshot.is_none() || (leads && last.index() <= tip.end());
        if is_ready && self.backoff.is_over(view.now_ms) {
            let timeline = tip.span.timeline;
            self.open = Some((outbox.push(Job::PutSnapshot { timeline, last }), true));
        }
        false
    }

    /// Returns true if the node should take a snapshot now.
    pub(super) fn may_ask(&mut self, config: &Config, view: &View, is_wanted: bool) -> bool {
        if !is_wanted {
            self.asking = Backoff::default();
        } else if !view.can_take_snapshot {
            self.asking.restart(view.now_ms);
        } else if self.asking.is_over(view.now_ms) {
            self.asking.fail(config, view.now_ms, config.patience_ms());
            return true;
        }
        false
    }

    /// Returns true if the snapshot belongs to the present tip.
    pub(super) fn stored(&mut self, id: RequestId) -> bool {
        let is_current = self.close(id);
        if is_current {
            self.backoff = Backoff::default();
        }
        is_current
    }

    /// Returns true if the request was for a snapshot of the present tip.
    pub(super) fn failed(
        &mut self,
        config: &Config,
        now_ms: u64,
        id: RequestId,
        tip: Option<&Tip>,
    ) -> bool {
        let is_current = self.close(id);
        if is_current {
            let snapshot = tip.and_then(|tip| tip.snapshot);
            let delay_ms_max = snapshot.map_or(config.lag_ms, |_| config.patience_ms());
            self.backoff.fail(config, now_ms, delay_ms_max);
        }
        is_current
    }

    pub(super) fn is_failing(&self) -> bool {
        self.backoff.has_failed()
    }

    /// If a snapshot is due, returns the index that it must reach, and true if it is worth taking one.
    fn due(&mut self, config: &Config, view: &View, tip: &Tip) -> Option<(LogIndex, bool)> {
        let Some(stored) = tip.snapshot else {
            return Some((tip.span.from.index(), true));
        };
        let index = stored.last.index();
        self.wanted.take_if(|wanted| *wanted <= index);
        let age_ms = view.time_ms().saturating_sub(stored.last.time_ms);
        if age_ms > config.snapshot_age_ms_max() && view.applied > index {
            return Some((*self.wanted.get_or_insert(view.applied), true));
        }
        // A long log makes the node take snapshots anyway.
        let is_long = tip.log_bytes > stored.bytes.max(config.snapshot_log_bytes_min);
        is_long.then_some((index.next(), false))
    }

    fn close(&mut self, id: RequestId) -> bool {
        let open = self.open.take_if(|(open, _)| *open == id);
        open.is_some_and(|(_, is_current)| is_current)
    }
}
