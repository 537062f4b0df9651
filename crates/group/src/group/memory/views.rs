//! Keeps frozen views within this node's own memory.
//!
//! Writes copy what a snapshot, an export or the build of an index still shares. Those copies never count towards a
//! refusal or an eviction, because the node can free them at any time. It chooses among three ways:
//!
//! | the views | the node |
//! |---|---|
//! | have not advanced for `request-timeout` | revokes them |
//! | advance | waits: it applies nothing while they are about to use the reserve |
//! | advance, and a majority is as short | also has the cluster slow its producers |
//!
//! A wait holds up this node's clients, so the views are revoked after a short one, unless the node *needs* them.
//! Otherwise a steady load could keep it from ever ending a snapshot.

use crate::notice::Notice;

use super::control::SAMPLE_INTERVAL_US;
use super::inputs::Situation;
use super::ladder::Crowding;
use super::orders::Orders;
use super::reports::Reports;

/// The node waits for views that it does not need for this fraction of `request-timeout`.
const WAIT_PARTS: u64 = 5;

/// A pace is known once the views have crowded the memory for this long.
const PACE_US_MIN: u64 = 100_000;

/// A voter whose views are this many times as fast does not share this node's need.
const FASTER_FACTOR: u64 = 4;

/// This node's views at the time of a sample.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ViewReadings {
    /// True while views keep old values alive, and until those are freed.
    pub(super) exist: bool,
    /// The bytes that they have passed.
    pub(super) passed_bytes: u64,
    pub(super) purpose: Purpose,
    /// True if the writes wait for this sample, because they have taken all that the last one allowed.
    pub(super) has_used_allowance: bool,
}

/// The most important use of a view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    /// Only readers and moving slots have views, if anybody has.
    #[default]
    Reader,
    /// The node writes a snapshot that can be repeated later.
    Snapshot,
    /// Somebody waits for the snapshot, or the last one has failed, or an index is being built.
    Needed,
}

/// The views that must give way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Revocation {
    /// The views that have not advanced since the last such order.
    Stalled,
    All,
}

/// The reason for which apply waits for views.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ViewWait {
    /// They end or give way soon.
    Brief,
    /// The node needs them, and a majority is as short.
    Shared,
    /// The node needs them, and another could lead better.
    Alone,
}

#[derive(Debug, Default)]
pub(super) struct Views {
    /// The bytes per second of this node's last own view, if that has crowded the memory.
    pace: Option<u64>,
    /// Exists from the first crowded sample until the old values are freed.
    episode: Option<Episode>,
    had_own_view: bool,
    next_check_us: u64,
    next_announcement_us: u64,
}

#[derive(Clone, Copy, Debug)]
struct Episode {
    began_us: u64,
    /// The time and the count of the last sample, and the sum of the advances since the beginning.
    last: (u64, u64),
    passed_bytes: u64,
    waited_us: u64,
}

impl Views {
    /// Returns true if this node's views may slow the cluster: the same writes crowd a majority of the voters, and
    /// those are not much faster. One slow disk therefore slows nobody.
    pub(super) fn may_slow_producers(
        &self,
        situation: &Situation,
        reports: &Reports,
        readings: ViewReadings,
    ) -> bool {
        let pace_max = self
            .pace
            .map_or(u64::MAX, |it| it.saturating_mul(FASTER_FACTOR));
        let is_as_short = |id| {
            let pace = reports.of(id, situation).view_pace;
            id == situation.node || pace.is_some_and(|(it, _)| it <= pace_max)
        };
        let count = situation.voters.iter().filter(|id| is_as_short(**id));
        readings.purpose > Purpose::Reader && 2 * count.count() > situation.voters.len()
    }

    /// Takes a sample. Returns the reason to wait, and the views that must give way.
    pub(super) fn judge(
        &mut self,
        situation: &Situation,
        readings: ViewReadings,
        (crowding, is_shared): (Crowding, bool),
    ) -> (Option<ViewWait>, Option<Revocation>) {
        let (now_us, has_own_view) = (situation.now_us, readings.purpose > Purpose::Reader);
        let has_ended = std::mem::replace(&mut self.had_own_view, has_own_view) && !has_own_view;
        if has_ended && self.episode.is_none() {
            self.pace = None;
        }
        if crowding == Crowding::None && (self.episode.is_none() || !readings.exist) {
            self.episode = None;
            return (None, None);
        }
        let episode = self.episode.get_or_insert(Episode {
            began_us: now_us,
            last: (now_us, readings.passed_bytes),
            passed_bytes: 0,
            waited_us: 0,
        });
        let last = std::mem::replace(&mut episode.last, (now_us, readings.passed_bytes));
        episode.passed_bytes += readings.passed_bytes.saturating_sub(last.1);
        let lasted_us = situation.since_us(episode.began_us);
        if has_own_view && lasted_us >= PACE_US_MIN {
            self.pace = Some(episode.passed_bytes.saturating_mul(1_000) / (lasted_us / 1_000));
        }

        let wait = (crowding == Crowding::Full).then_some(match readings.purpose {
            _ if is_shared => ViewWait::Shared,
            Purpose::Needed => ViewWait::Alone,
            Purpose::Reader | Purpose::Snapshot => ViewWait::Brief,
        });
        if wait == Some(ViewWait::Brief) {
            episode.waited_us += situation.since_us(last.0);
        }
        let revocation = if episode.waited_us >= situation.request_timeout_ms * 1_000 / WAIT_PARTS {
            episode.waited_us = 0;
            Some(Revocation::All)
        } else if crowding > Crowding::None && now_us >= self.next_check_us {
            // The view's thread has a low priority, and may first have to free an old file.
            self.next_check_us = now_us + situation.request_timeout_ms * 1_000;
            Some(Revocation::Stalled)
        } else {
            None
        };
        (wait, revocation)
    }

    /// Repeats this node's pace to the other voters, while it has one.
    pub(super) fn announce(&mut self, situation: &Situation, orders: &mut Orders) {
        let Some(pace) = self
            .pace
            .filter(|_| situation.now_us >= self.next_announcement_us)
        else {
            return;
        };
        self.next_announcement_us = situation.now_us + SAMPLE_INTERVAL_US / 2;
        let peers = situation.connected_peers();
        (orders.messages).extend(peers.map(|it| (it.id, Notice::ViewPace(pace).into())));
    }
}
