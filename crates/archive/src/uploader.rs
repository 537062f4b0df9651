//! Keeps the archive up to date. Every node has an [`Uploader`], and the leader's does the work.
//!
//! The leader extends the *tip*: the newest span of its timeline. It reports the tip to the others, so
//! every node holds its log from there, and a new leader continues at once.
//!
//! A leader loses the tip if its log no longer reaches it, or if a listing contradicts it. It then
//! searches, like a leader that never had one: it continues a listed timeline that ends in its own log,
//! or begins a new one. A search needs a listing, so an absent store causes no snapshots.
//!
//! A listing can take minutes. Meanwhile the leader takes a *shortcut*: it finds the archive's last
//! objects, and uploads segments after them. It reports only what the whole listing confirms.
//!
//! Nothing here is needed for safety after a change of leader. Only committed entries are uploaded,
//! so a late or repeated upload adds at most a duplicate.
//!
//! | module | job |
//! |---|---|
//! | `search` | finds the timeline to continue, or begins one |
//! | `shortcut`, `tail` | find the archive's end while the search waits for its listing |
//! | `segments`, `snapshots` | decide when to upload, and retry |
//! | `listings` | decides when to list, and deletes what has expired |
//! | `lag` | measures the age of the oldest entry that is not archived |
//! | `report` | the leader's message to the other nodes |
//! | `request` | the work for the shell |
//! | `survey` | reduces a listing to what the uploader needs |
//! | `input`, `status`, `backoff` | the settings and the node's state; the figures; delays |

mod backoff;
mod input;
mod lag;
mod listings;
mod report;
mod request;
mod search;
mod segments;
mod shortcut;
mod snapshots;
mod status;
mod survey;
mod tail;

use bytes::Bytes;
use raft::{Entry, LogIndex, NodeId, ReadEntries, ReadRequestId};

use crate::catalog::Object;
use crate::name::{Kind, Position};

use self::lag::Lag;
use self::listings::Listings;
use self::report::Report;
use self::request::Outbox;
use self::search::{Search, Step};
use self::segments::Segments;
use self::shortcut::Shortcut;
use self::snapshots::Snapshots;
use self::survey::Tip;

pub use self::input::{Config, Role, View};
pub use self::request::{Done, Job, Request, RequestId, is_archive_read};
pub use self::segments::SEGMENTS_IN_FLIGHT_MAX;
pub use self::status::{Counters, Failure, Gap, State, Status};
pub use self::survey::{Listing, Survey};

/// The leader repeats an unchanged report this often.
const REPORT_INTERVAL_MS: u64 = 1_000;

/// A node that gets no report for this long concludes that nobody uploads.
const SILENCE_MS_MAX: u64 = 3 * REPORT_INTERVAL_MS;

/// The longest time by which the last upload delays a stop.
const STOP_MS_MAX: u64 = 5_000;

/// One node's part in the archive. Call [`poll`](Self::poll) at each tick and after each answer.
#[derive(Debug)]
pub struct Uploader {
    config: Config,
    node: NodeId,
    seed: u64,
    /// The state of the archive, from this node's own work or from the leader.
    known: Report,
    /// The node that reported last, which may be this one.
    reporter: Option<NodeId>,
    /// The time of that report, or of this node's start.
    reported_ms: u64,
    /// The last report that this node sent while it leads.
    sent: Option<Report>,
    /// True from this node's election until it knows another leader. So a leader that loses its quorum
    /// still uploads what it has applied.
    is_uploading: bool,
    leads: bool,
    /// The end of the time that a stopping node has for its last upload.
    stop_deadline_ms: Option<u64>,
    /// True while a small request has had no answer for [`Config::stall_ms`].
    is_stalled: bool,
    search: Search,
    /// The era of the committed log. Each has its own timelines, because the last one may still grow elsewhere.
    era: u32,
    shortcut: Shortcut,
    segments: Segments,
    snapshots: Snapshots,
    listings: Listings,
    lag: Lag,
    outbox: Outbox,
    counters: Counters,
}

/// The work that [`Uploader::poll`] leaves to the group.
#[derive(Debug, Default)]
pub struct Needs {
    /// Append an entry without effect.
    pub entry: bool,
    /// Take a snapshot.
    pub snapshot: bool,
    /// Pass this to [`Uploader::on_report`] on the other nodes.
    pub report: Option<Bytes>,
}

impl Uploader {
    /// `seed` makes the numbers of new timelines, and `now_ms` is the first [`View::now_ms`].
    pub fn new(config: Config, node: NodeId, seed: u64, now_ms: u64) -> Uploader {
        Uploader {
            config,
            node,
            seed,
            known: Report::default(),
            reporter: None,
            reported_ms: now_ms,
            sent: None,
            era: 0,
            is_uploading: false,
            leads: false,
            stop_deadline_ms: None,
            is_stalled: false,
            search: Search::default(),
            shortcut: Shortcut::default(),
            segments: Segments::default(),
            snapshots: Snapshots::default(),
            listings: Listings::default(),
            lag: Lag::new(now_ms),
            outbox: Outbox::default(),
            counters: Counters::default(),
        }
    }

    /// Sets the era of the last committed entry. Call it before each poll.
    pub fn set_era(&mut self, era: u32) {
        self.era = era;
    }

    /// Starts the work that is due.
    pub fn poll(&mut self, view: &View) -> Needs {
        let mut needs = Needs::default();
        self.follow_role(view.role);
        if self.is_uploading {
            self.upload(view, &mut needs);
        }
        self.watch_stall(view);
        let restorable = self.known.tip.and_then(|tip| tip.restorable());
        self.lag.note(view, restorable.map(|span| span.to));
        if self.leads {
            needs.report = self.report(view.now_ms);
        }
        needs
    }

    /// Moves the work for the shell to its lists.
    pub fn take_requests(&mut self, requests: &mut Vec<Request>, reads: &mut Vec<ReadEntries>) {
        self.outbox.take(requests, reads);
    }

    /// Takes the answer to a read. After an empty answer, the next poll asks again.
    pub fn entries_read(&mut self, request: ReadRequestId, entries: Vec<Entry>) {
        if let Some(tip) = self.search.entries_read(request, &entries) {
            self.adopt(tip);
        } else if self.shortcut.entries_read(request, &entries) {
            self.segments.reset();
        } else if let Some(tip) = self.known.tip.as_ref().or(self.shortcut.tip.as_ref()) {
            self.segments
                .entries_read(request, entries, tip, &mut self.outbox);
        }
    }

    /// Takes the answer to a request.
    pub fn done(&mut self, view: &View, id: RequestId, result: Result<Done, String>) {
        self.follow_role(view.role);
        let (was_failing, mut result) = (self.is_failing(), result);
        if let Ok(Done::Listed(survey)) = &mut result {
            survey.tips.retain(|tip| tip.span.era() == self.era);
        }
        match result {
            result if self.shortcut.awaits(id) => self.shortcut.done(&self.config, view, result),
            Ok(Done::Stored(object)) => self.stored(view, id, object),
            Ok(Done::Listed(survey)) => self.listed(view, id, survey),
            Ok(Done::Deleted) => self.counters.deleted += self.listings.deleted(id),
            Err(text) => self.failed(view, id, text),
        }
        self.is_stalled &= self.has_stalled_request(view);
        if was_failing && !self.is_failing() {
            tracing::info!("the archive works again");
        }
    }

    /// Takes a report of the current leader. A malformed one is dropped.
    pub fn on_report(&mut self, now_ms: u64, from: NodeId, bytes: &[u8]) {
        let Some(report) = Report::decode(bytes) else {
            return tracing::warn!(%from, "refused a malformed report about the archive");
        };
        self.follow_role(Role::Follower);
        (self.reporter, self.reported_ms) = (Some(from), now_ms);
        // A leader that searches may fail before it finds anything. This node could then still continue.
        if report.tip.is_some() || self.known.tip.is_none() {
            self.known = report;
        } else {
            (self.known.state, self.known.error) = (report.state, report.error);
        }
    }

    /// Uploads without further delay, because the node stops.
    pub fn begin_stop(&mut self, now_ms: u64) {
        self.stop_deadline_ms = Some(now_ms + self.config.lag_ms.min(STOP_MS_MAX));
        self.segments.retry_now();
        self.snapshots.retry_now();
        self.listings.retry_now();
    }

    /// Returns true if a stopping node should wait for its last upload.
    pub fn is_flushing(&self, view: &View) -> bool {
        // A stopping node takes no snapshot, so it cannot begin a timeline.
        let can_upload = self.known.tip.is_some() || (self.leads && !self.search.is_beginning());
        let has_time = self.stop_deadline_ms.is_some_and(|end| view.now_ms < end);
        self.is_uploading && can_upload && has_time && !self.lag.is_caught_up(view)
    }

    /// Returns the last entry of the log that the archive has. It is 0 while this node does not know.
    pub fn end(&self) -> LogIndex {
        self.known.tip.map_or(LogIndex(0), |tip| tip.end())
    }

    /// `held_bytes` is the size of the node's log after [`end`](Self::end).
    pub fn status(&self, view: &View, held_bytes: u64) -> Status {
        let is_silent = view.now_ms.saturating_sub(self.reported_ms) > SILENCE_MS_MAX;
        let spans = self.known.spans();
        Status {
            state: match is_silent {
                true => State::NoUploader,
                false => self.known.state,
            },
            uploader: self.reporter.filter(|_| !is_silent),
            timeline: self.known.tip.map(|tip| tip.span.timeline),
            gap: Gap::newest(&spans),
            spans,
            lag_ms: self.lag.ms(view),
            held_bytes,
            error: self.known.error.clone(),
            counters: self.counters,
        }
    }

    fn follow_role(&mut self, role: Role) {
        let leads = role == Role::Leader;
        if std::mem::replace(&mut self.leads, leads) != leads {
            (self.search, self.sent) = (Search::default(), None);
            self.listings.reset();
            self.end_shortcut();
        }
        if role != Role::Undecided && std::mem::replace(&mut self.is_uploading, leads) != leads {
            self.segments.reset();
            self.snapshots.reset();
        }
    }

    fn upload(&mut self, view: &View, needs: &mut Needs) {
        let has_other_origin = |tip: Tip| tip.span.timeline.origin != view.origin;
        if self.leads && self.known.tip.is_some_and(has_other_origin) {
            self.lose_tip(view, "this group has become a shard, and has a new folder");
        }
        if self.known.tip.is_some_and(|tip| tip.span.era() != self.era) {
            self.lose_tip(view, "a failover begins a new timeline");
        }
        if (self.known.tip).is_some_and(|tip| self.segments.cursor(&tip).index() < view.base) {
            self.lose_tip(view, "this node's log no longer reaches the archive's end");
        }
        self.take_shortcut(view);
        let mut wants_snapshot = false;
        if self.leads && self.known.tip.is_none() {
            match self.search.poll(view, &mut self.outbox) {
                Step::Wait => {}
                Step::NeedEntry => needs.entry = true,
                Step::NeedSnapshot => wants_snapshot = true,
                Step::Continue(tip) => self.adopt(tip),
                Step::Begin(snapshot) => self.begin_timeline(view, snapshot),
            }
        }
        let (config, outbox) = (&self.config, &mut self.outbox);
        let is_stopping = self.stop_deadline_ms.is_some();
        if let Some(tip) = &self.known.tip {
            self.segments.poll(config, view, tip, is_stopping, outbox);
            wants_snapshot = self.snapshots.poll(config, view, tip, self.leads, outbox);
        } else if let Some(tip) = &self.shortcut.tip {
            self.segments.poll(config, view, tip, is_stopping, outbox);
        }
        if self.leads && (self.known.tip.is_some() || self.search.needs_listing()) {
            self.listings.poll(config, view, self.known.tip, outbox);
        }
        let wants_snapshot = wants_snapshot && self.leads && !is_stopping;
        needs.snapshot = self.snapshots.may_ask(config, view, wants_snapshot);
    }

    /// Runs the shortcut from the middle of a slow listing until the search has a result.
    fn take_shortcut(&mut self, view: &View) {
        let is_lost = |tip: Tip| {
            tip.span.timeline.origin != view.origin
                || self.segments.cursor(&tip).index() < view.base
        };
        if self.search.is_beginning() || self.shortcut.tip.is_some_and(is_lost) {
            self.end_shortcut();
        }
        if self.leads && self.known.tip.is_none() && self.search.needs_listing() {
            let since_ms = self.listings.open_since_ms();
            (self.shortcut).poll(&self.config, view, since_ms, &mut self.outbox);
        }
    }

    fn end_shortcut(&mut self) {
        if self.shortcut.end() {
            self.segments.reset();
        }
    }

    /// Reports a store that hangs. A request to it may fail late, or never.
    fn watch_stall(&mut self, view: &View) {
        let was_failing = self.is_failing();
        self.is_stalled = self.has_stalled_request(view);
        if self.is_stalled && !was_failing {
            let reason = format!(
                "the store has not answered for {} s; check the store and the network",
                self.config.stall_ms() / 1_000
            );
            tracing::warn!(reason, "the archive fails, and the node keeps trying");
            self.known.error = Some(Failure::new(view.time_ms(), &reason));
        }
    }

    /// Ignores snapshots and whole listings, which may take any time.
    fn has_stalled_request(&self, view: &View) -> bool {
        let times = [self.segments.open_since_ms(), self.shortcut.open_since_ms()];
        let is_old = |since_ms: u64| view.now_ms.saturating_sub(since_ms) >= self.config.stall_ms();
        self.is_uploading && times.into_iter().flatten().any(is_old)
    }

    fn adopt(&mut self, tip: Tip) {
        self.end_shortcut();
        let (timeline, index) = (tip.span.timeline, tip.end().0);
        tracing::info!(%timeline, index, "continuing the archive");
        self.known.tip = Some(tip);
    }

    fn begin_timeline(&mut self, view: &View, snapshot: Position) {
        self.end_shortcut();
        self.counters.timelines += 1;
        let tip = Tip::begin(view.origin, self.seed, snapshot);
        let (timeline, index) = (tip.span.timeline, tip.end().0);
        tracing::info!(%timeline, index, "beginning a timeline in the archive");
        self.known.tip = Some(tip);
    }

    fn lose_tip(&mut self, view: &View, reason: &str) {
        tracing::warn!(reason, "the archive may need a new snapshot");
        self.known.error = Some(Failure::new(view.time_ms(), reason));
        self.known.listed = self.known.spans();
        (self.known.tip, self.search) = (None, Search::default());
        self.segments.reset();
        self.snapshots.reset();
        self.listings.hurry(view.now_ms);
    }

    fn stored(&mut self, view: &View, id: RequestId, object: Object) {
        self.counters.bytes += object.bytes;
        if object.name.kind != Kind::Snapshot {
            self.counters.segments += 1;
            let tip = self.known.tip.as_mut().or(self.shortcut.tip.as_mut());
            return self.segments.stored(id, object.bytes, tip);
        }
        self.counters.snapshots += 1;
        let is_expected = self.snapshots.stored(id);
        let Some(tip) = self.known.tip.as_mut().filter(|_| is_expected) else {
            return;
        };
        let is_first = tip.snapshot.is_none();
        if object.name.last.index() > tip.end() {
            self.segments.reset();
        }
        tip.add_snapshot(object.name.last, object.bytes);
        if is_first {
            // Segments of an earlier leader may be missing, if the nodes do not share the store.
            self.listings.hurry(view.now_ms + self.config.patience_ms());
            let from_ms = object.name.last.time_ms;
            if let Some(gap) = Gap::newest(&self.known.spans()).filter(|it| it.to_ms == from_ms) {
                let Gap { from_ms, to_ms } = gap;
                tracing::warn!(from_ms, to_ms, "the archive has a gap");
            }
        }
    }

    fn listed(&mut self, view: &View, id: RequestId, mut survey: Survey) {
        self.counters.listings += 1;
        let expired = std::mem::take(&mut survey.expired);
        let (config, outbox) = (&self.config, &mut self.outbox);
        let Some(asked) = self.listings.listed(config, view, id, expired, outbox) else {
            return;
        };
        if let (Some(tip), Some(before)) = (&mut self.known.tip, asked.tip)
            && !tip.compare(&before, &survey, view.applied)
        {
            let reason = "objects are missing in the archive, or a copy of this cluster writes there: \
                 check that all nodes and no others share the address, and that nothing else deletes";
            self.lose_tip(view, reason);
        }
        self.known.listed = survey.spans;
        if self.known.tip.is_none() {
            self.search.listed(survey.tips);
            // Retention needs to know the timeline, and so another listing.
            self.listings.delay(&self.config, view.now_ms);
        }
    }

    fn failed(&mut self, view: &View, id: RequestId, text: String) {
        self.counters.failures += 1;
        let (config, now_ms, tip) = (&self.config, view.now_ms, self.known.tip.as_ref());
        let was_failing = self.is_failing();
        let is_current = self.segments.failed(config, now_ms, id)
            || self.snapshots.failed(config, now_ms, id, tip)
            || self.listings.failed(config, now_ms, id, tip);
        if !is_current {
            return;
        }
        if !was_failing {
            tracing::warn!(
                reason = text,
                "the archive fails, and the node keeps trying"
            );
        }
        self.known.error = Some(Failure::new(view.time_ms(), &text));
        if let Some(deadline_ms) = &mut self.stop_deadline_ms {
            *deadline_ms = 0;
        }
    }

    /// Returns the report, if it has changed or is due again.
    fn report(&mut self, now_ms: u64) -> Option<Bytes> {
        self.known.state = match self.known.tip.and_then(|tip| tip.restorable()) {
            _ if self.is_failing() => State::Failing,
            Some(_) => State::Running,
            None => State::Starting,
        };
        let is_due = now_ms >= self.reported_ms + REPORT_INTERVAL_MS;
        if !is_due && self.sent.as_ref() == Some(&self.known) {
            return None;
        }
        (self.reporter, self.reported_ms) = (Some(self.node), now_ms);
        self.sent = Some(self.known.clone());
        Some(self.known.encode())
    }

    fn is_failing(&self) -> bool {
        self.is_stalled
            || self.segments.is_failing()
            || self.snapshots.is_failing()
            || self.listings.is_failing()
    }
}
