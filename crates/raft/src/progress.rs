//! The leader's view of one follower, and flow control.
//!
//! ```text
//!              accepted
//!    Probe ----------------> Replicate
//!      ^                         |
//!      +--- rejected, reset -----+
//!      |
//!      | rejected where the log begins
//!      v
//!   Snapshot     and back to Probe when the transfer has ended, or the connection is lost;
//!                to Replicate when an acceptance shows that the log continues what is held
//! ```
//!
//! - In `Probe`, the leader does not know where the logs match. It sends one append and waits for
//!   the answer.
//! - In `Replicate`, it streams entries. Those between `match_index` and `next_index` are in
//!   flight.
//! - In `Snapshot`, the follower needs entries that the leader has compacted. It gets only
//!   heartbeats until the snapshot has been sent.

use std::collections::VecDeque;

use buggify::Point;

use crate::follower_commit::Announcements;
use crate::lease::Holder;
use crate::types::{LogIndex, ReadRequestId, Round, Session};

#[derive(Clone, Debug, Hash)]
pub(crate) struct Progress {
    /// The follower's durable log matches the leader's up to this index. It never decreases within
    /// a term.
    pub(crate) match_index: LogIndex,
    /// The next entry to send. Invariant: `match_index < next_index <= last + 1`.
    pub(crate) next_index: LogIndex,
    pub(crate) state: ProgressState,
    /// The highest commit index that the follower can have learned from the messages sent.
    pub(crate) commit_sent: LogIndex,
    /// Distinguishes current responses from those sent before the follower was removed and added
    /// again.
    pub(crate) session: Session,
    /// Set once the follower has been removed.
    pub(crate) leaving: Option<Leaving>,
    /// Ticks since the follower was last heard from in this term and session.
    pub(crate) quiet_ticks: u32,
    /// The follower has announced its shutdown, so it must not become the leader.
    pub(crate) is_stopping: bool,
    /// See [`Raft::rank_successor`](crate::Raft::rank_successor).
    pub(crate) rank: u32,
    /// The latest round the follower has answered.
    pub(crate) round: Round,
    /// The follower was among the fastest in the last round that asked everybody. Later rounds ask
    /// only such followers.
    pub(crate) is_near: bool,
    /// The pending disk read for this follower.
    pub(crate) reading: Option<ReadRequestId>,
    /// The last disk read failed. It is retried after the next heartbeat.
    pub(crate) read_failed: bool,
    /// The repair that the next heartbeat response triggers. There is at most one per heartbeat
    /// interval, even if read rounds send more heartbeats.
    pub(crate) on_heartbeat_response: OnHeartbeatResponse,
    /// An empty append is due, even if the window is full. Its response reveals any lost messages.
    pub(crate) check_due: bool,
    /// The last probe left its entries out. The window holds one append until the follower has
    /// stored one, because a follower with a full disk accepts only the probe.
    pub(crate) is_on_trial: bool,
    pub(crate) announcements: Announcements,
    pub(crate) holder: Holder,
    /// `match_index` when the last heartbeat was sent.
    match_at_heartbeat: LogIndex,
}

/// A removed member that still receives messages. It should learn that its removal is committed, or
/// it would wait for a leader forever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leaving {
    /// The entry that removes it.
    pub(crate) index: LogIndex,
    /// Ticks since that entry was committed.
    pub(crate) ticks: u32,
}

/// The mode of replication to a follower.
#[derive(Clone, Debug, Hash)]
pub(crate) enum ProgressState {
    /// One append at a time, until one is accepted.
    Probe {
        /// True while the probe is unanswered.
        waiting: bool,
    },
    /// As many appends as the window allows.
    Replicate(Inflight),
    /// No appends, because the follower needs a snapshot.
    Snapshot(Delivery),
}

/// The state of a snapshot transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Delivery {
    /// The next drain asks the caller to send a snapshot.
    Due,
    /// The caller is sending it.
    Asked,
    /// The transfer failed. After this many ticks, a probe checks whether the follower still needs
    /// a snapshot.
    Failed(u32),
}

/// The action to take when a heartbeat response shows that the follower is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum OnHeartbeatResponse {
    /// Nothing is overdue.
    Nothing,
    /// The probe, or its answer, may be lost: send it again.
    Probe,
    /// Send an empty append, because nothing was acknowledged for a whole heartbeat interval. Lost
    /// messages would otherwise keep the window full forever (etcd raft PR 31, hashicorp raft issue
    /// 612).
    Check,
}

/// Appends that were sent and not acknowledged.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Inflight {
    /// The last index and the size of each, oldest first.
    appends: VecDeque<(LogIndex, usize)>,
    bytes: usize,
}

impl Inflight {
    fn add(&mut self, last: LogIndex, bytes: usize) {
        self.appends.push_back((last, bytes));
        self.bytes += bytes;
    }

    /// Releases the appends acknowledged up to `index`.
    fn free_to(&mut self, index: LogIndex) {
        while let Some(&(last, bytes)) = self.appends.front()
            && last <= index
        {
            self.appends.pop_front();
            self.bytes -= bytes;
        }
    }

    pub(crate) fn messages(&self) -> usize {
        self.appends.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_full(&self, messages_max: usize, bytes_max: usize) -> bool {
        self.appends.len() >= messages_max || (self.bytes >= bytes_max && !self.appends.is_empty())
    }
}

impl Progress {
    /// Starts in `Probe`. A new leader guesses that the follower has its whole log.
    pub(crate) fn new(next_index: LogIndex, session: Session) -> Progress {
        Progress {
            match_index: LogIndex(0),
            next_index,
            state: ProgressState::Probe { waiting: false },
            commit_sent: LogIndex(0),
            session,
            leaving: None,
            quiet_ticks: 0,
            is_stopping: false,
            rank: 0,
            round: Round(0),
            is_near: false,
            reading: None,
            read_failed: false,
            on_heartbeat_response: OnHeartbeatResponse::Nothing,
            check_due: false,
            is_on_trial: false,
            announcements: Announcements::default(),
            holder: Holder::default(),
            match_at_heartbeat: LogIndex(0),
        }
    }

    /// Records an append that ends at `last`. For an empty append, `last` is the index of its
    /// `prev`.
    pub(crate) fn sent(&mut self, last: LogIndex, bytes: usize, commit: LogIndex) {
        self.check_due = false;
        self.commit_sent = self.commit_sent.max(commit.min(last));
        match &mut self.state {
            ProgressState::Probe { waiting } => *waiting = true,
            ProgressState::Replicate(inflight) if last >= self.next_index => {
                inflight.add(last, bytes);
                self.next_index = last.next();
            }
            ProgressState::Replicate(_) | ProgressState::Snapshot(_) => {}
        }
    }

    /// Records an acceptance up to `index`, and returns true if `match_index` advanced. `base` is
    /// the base of the leader's log.
    pub(crate) fn accepted(&mut self, index: LogIndex, base: LogIndex) -> bool {
        if index < self.match_index {
            return false;
        }
        let is_news = index > self.match_index;
        self.match_index = index;
        self.next_index = self.next_index.max(index.next());
        match &mut self.state {
            ProgressState::Probe { .. } => {
                self.next_index = index.next();
                self.state = ProgressState::Replicate(Inflight::default());
            }
            ProgressState::Replicate(inflight) => {
                inflight.free_to(index);
                self.is_on_trial &= !is_news;
            }
            // The follower has reached the log, with or without the requested snapshot.
            ProgressState::Snapshot(_) if index >= base => {
                self.next_index = index.next();
                self.state = ProgressState::Replicate(Inflight::default());
            }
            ProgressState::Snapshot(_) => {}
        }
        is_news
    }

    /// Returns true if a rejection of `prev` answers an outstanding append.
    ///
    /// A rejection of acknowledged entries is ignored. Either it is stale, or the follower has lost
    /// its disk, which no probe can repair.
    pub(crate) fn is_current_rejection(&self, prev: LogIndex) -> bool {
        prev > self.match_index
            && match self.state {
                ProgressState::Probe { .. } => prev == self.next_index.previous(),
                ProgressState::Replicate(_) => prev < self.next_index,
                ProgressState::Snapshot(_) => false,
            }
    }

    /// Enters `Snapshot`, because the follower needs compacted entries.
    pub(crate) fn needs_snapshot(&mut self) {
        self.state = ProgressState::Snapshot(Delivery::Due);
        self.check_due = false;
        self.reading = None;
    }

    /// Returns true once for each snapshot that the caller must send.
    pub(crate) fn take_snapshot_due(&mut self) -> bool {
        let is_due = matches!(self.state, ProgressState::Snapshot(Delivery::Due));
        if is_due {
            self.state = ProgressState::Snapshot(Delivery::Asked);
        }
        is_due
    }

    /// Records the outcome of sending a snapshot that ends with `last`. A failure is retried after
    /// `patience_ticks`.
    pub(crate) fn snapshot_sent(
        &mut self,
        last: LogIndex,
        is_installed: bool,
        patience_ticks: u32,
    ) {
        if !self.is_snapshot() {
            return;
        }
        if is_installed {
            self.probe_from(last);
        } else {
            self.state = ProgressState::Snapshot(Delivery::Failed(patience_ticks));
        }
    }

    pub(crate) fn tick(&mut self) {
        self.quiet_ticks = self.quiet_ticks.saturating_add(1);
        self.announcements.tick();
        if let ProgressState::Snapshot(Delivery::Failed(ticks)) = &mut self.state {
            *ticks = ticks.saturating_sub(1);
            if *ticks == 0 {
                self.probe_from(self.match_index);
            }
        }
    }

    /// Probes at `meeting`, the highest index at which the logs may match.
    pub(crate) fn probe_from(&mut self, meeting: LogIndex) {
        self.next_index = meeting.max(self.match_index).next();
        self.state = ProgressState::Probe { waiting: false };
        self.check_due = false;
        self.reading = None;
    }

    /// Treats the appends in flight as lost. Probing resumes when the follower answers again.
    pub(crate) fn disconnected(&mut self) {
        self.probe_from(self.match_index);
        self.state = ProgressState::Probe { waiting: true };
    }

    /// Records a periodic heartbeat, and chooses the repair that its response will trigger.
    pub(crate) fn heartbeat(&mut self) {
        self.read_failed = false;
        if self.is_replicating() && buggify::point(Point::ProbeUnasked) {
            self.probe_from(self.match_index);
        }
        self.on_heartbeat_response = match self.state {
            ProgressState::Probe { .. } => OnHeartbeatResponse::Probe,
            ProgressState::Replicate(_) => {
                let in_flight = self.match_index.next() < self.next_index;
                if in_flight && self.is_stalled() {
                    OnHeartbeatResponse::Check
                } else {
                    OnHeartbeatResponse::Nothing
                }
            }
            ProgressState::Snapshot(_) => OnHeartbeatResponse::Nothing,
        };
        self.match_at_heartbeat = self.match_index;
    }

    /// Returns true if the follower has acknowledged nothing since the last heartbeat.
    pub(crate) fn is_stalled(&self) -> bool {
        self.match_index == self.match_at_heartbeat
    }

    /// Records a response to `round`. `latest` is the leader's current round.
    pub(crate) fn answered(&mut self, round: Round, latest: Round) {
        self.round = self.round.max(round.min(latest));
    }

    pub(crate) fn is_of_session(&self, session: Session) -> bool {
        session == self.session
    }

    /// Triggers the repair chosen at the last periodic heartbeat.
    pub(crate) fn heartbeat_answered(&mut self) {
        let due = std::mem::replace(
            &mut self.on_heartbeat_response,
            OnHeartbeatResponse::Nothing,
        );
        match (due, &mut self.state) {
            (OnHeartbeatResponse::Probe, ProgressState::Probe { waiting }) => *waiting = false,
            (OnHeartbeatResponse::Check, ProgressState::Replicate(_)) => self.check_due = true,
            _ => {}
        }
    }

    pub(crate) fn is_replicating(&self) -> bool {
        matches!(self.state, ProgressState::Replicate(_))
    }

    pub(crate) fn is_snapshot(&self) -> bool {
        matches!(self.state, ProgressState::Snapshot(_))
    }

    /// Returns true if appends are paused until the follower answers.
    pub(crate) fn is_silent(&self) -> bool {
        matches!(self.state, ProgressState::Probe { waiting: true })
    }

    /// Normalizes the timers for a fingerprint.
    pub(crate) fn forget_time(&mut self) {
        self.quiet_ticks = 0;
        if let Some(leaving) = &mut self.leaving {
            leaving.ticks = 0;
        }
        if let ProgressState::Snapshot(Delivery::Failed(ticks)) = &mut self.state {
            *ticks = 1;
        }
    }

    pub(crate) fn check(&self, last: LogIndex) {
        let Progress {
            match_index,
            next_index,
            ..
        } = self;
        assert!(
            match_index < next_index && *next_index <= last.next(),
            "progress is out of order: match {match_index}, next {next_index}, last {last}"
        );
        if let ProgressState::Replicate(inflight) = &self.state {
            let outside = inflight
                .appends
                .iter()
                .find(|(last, _)| last <= match_index || last >= next_index);
            assert!(
                outside.is_none(),
                "{outside:?} is in flight, but match is {match_index} and next {next_index}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicating() -> Progress {
        let mut progress = Progress::new(LogIndex(1), Session(0));
        progress.accepted(LogIndex(0), LogIndex(0));
        assert!(progress.is_replicating());
        progress
    }

    fn inflight(progress: &Progress) -> (usize, usize) {
        match &progress.state {
            ProgressState::Probe { .. } | ProgressState::Snapshot(_) => (0, 0),
            ProgressState::Replicate(inflight) => (inflight.messages(), inflight.bytes()),
        }
    }

    #[test]
    fn acknowledgement_frees_all_before_it() {
        let mut progress = replicating();
        for last in 1..=4 {
            progress.sent(LogIndex(last), 10, LogIndex(0));
        }
        assert_eq!(inflight(&progress), (4, 40));
        assert!(progress.accepted(LogIndex(3), LogIndex(0)));
        assert_eq!(inflight(&progress), (1, 10));
        assert!(
            !progress.accepted(LogIndex(2), LogIndex(0)),
            "an older one says nothing new"
        );
        assert_eq!(
            (progress.match_index, progress.next_index),
            (LogIndex(3), LogIndex(5))
        );
    }

    #[test]
    fn window_is_full_by_messages_or_bytes_but_lets_one_pass() {
        let mut window = Inflight::default();
        assert!(!window.is_full(2, 0), "one append is always allowed");
        window.add(LogIndex(1), 10);
        assert!(!window.is_full(2, 11));
        assert!(window.is_full(2, 10));
        window.add(LogIndex(2), 10);
        assert!(window.is_full(2, 100));
    }

    #[test]
    fn empty_appends_do_not_fill_the_window() {
        let mut progress = replicating();
        progress.sent(LogIndex(0), 0, LogIndex(0));
        assert_eq!(inflight(&progress), (0, 0));
    }

    #[test]
    fn rejections_of_what_is_overtaken_are_known_as_such() {
        let mut progress = Progress::new(LogIndex(10), Session(0));
        assert!(progress.is_current_rejection(LogIndex(9)));
        assert!(!progress.is_current_rejection(LogIndex(8)));
        progress.probe_from(LogIndex(5));
        assert!(progress.is_current_rejection(LogIndex(5)));
        progress.accepted(LogIndex(5), LogIndex(0));
        assert!(!progress.is_current_rejection(LogIndex(5)));
    }

    #[test]
    fn silence_is_checked_only_if_something_is_in_flight_for_a_whole_interval() {
        let mut progress = replicating();
        progress.heartbeat();
        progress.heartbeat_answered();
        assert!(!progress.check_due, "nothing is in flight");
        progress.sent(LogIndex(1), 10, LogIndex(0));
        progress.heartbeat();
        progress.heartbeat_answered();
        assert!(progress.check_due);
        progress.sent(LogIndex(0), 0, LogIndex(0));
        progress.heartbeat_answered();
        assert!(!progress.check_due, "once per interval");
        progress.accepted(LogIndex(1), LogIndex(0));
        progress.sent(LogIndex(2), 10, LogIndex(0));
        progress.heartbeat();
        progress.heartbeat_answered();
        assert!(
            !progress.check_due,
            "there was an acknowledgement since the last heartbeat"
        );
    }

    fn in_need() -> Progress {
        let mut progress = replicating();
        progress.needs_snapshot();
        assert!(progress.take_snapshot_due() && !progress.take_snapshot_due());
        progress
    }

    #[test]
    fn snapshot_is_asked_for_again_only_after_a_failure_and_some_patience() {
        let mut progress = in_need();
        for _ in 0..1_000 {
            progress.tick();
            progress.heartbeat();
            progress.heartbeat_answered();
        }
        assert!(progress.is_snapshot(), "a transfer may take its time");
        progress.snapshot_sent(LogIndex(9), false, 3);
        for _ in 0..2 {
            progress.tick();
            assert!(progress.is_snapshot() && !progress.take_snapshot_due());
        }
        progress.tick();
        assert!(!progress.is_snapshot() && !progress.is_silent());
    }

    #[test]
    fn snapshot_that_arrived_is_continued_behind_its_end() {
        let mut progress = in_need();
        progress.snapshot_sent(LogIndex(9), true, 3);
        assert_eq!(progress.next_index, LogIndex(10));
        assert!(matches!(
            progress.state,
            ProgressState::Probe { waiting: false }
        ));
        progress.accepted(LogIndex(9), LogIndex(7));
        progress.snapshot_sent(LogIndex(4), false, 3);
        assert!(progress.is_replicating(), "that was another transfer");
    }

    #[test]
    fn acceptance_ends_the_need_of_a_snapshot_if_the_log_continues_it() {
        let mut progress = in_need();
        progress.accepted(LogIndex(6), LogIndex(7));
        assert!(progress.is_snapshot());
        progress.accepted(LogIndex(7), LogIndex(7));
        assert!(progress.is_replicating());
        assert_eq!(progress.next_index, LogIndex(8));
    }

    #[test]
    fn lost_connection_ends_the_need_of_a_snapshot() {
        let mut progress = in_need();
        progress.disconnected();
        assert!(!progress.is_snapshot() && progress.is_silent());
    }
}
