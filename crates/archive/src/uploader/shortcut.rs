//! Finds a place for segments while the search waits for a long listing.
//!
//! The shortcut lists only the archive's tail, and compares its end with the log as the search does.
//! Its tip stays private: no status shows it, and no node drops log because of it. The search then
//! continues from the end that the whole listing shows, and so fills any hole that the shortcut missed.

use raft::{Entry, ReadRequestId};

use super::input::{Config, View};
use super::request::{Done, Job, Outbox, RequestId};
use super::search::{Search, Step};
use super::survey::{Listing, Tip};

#[derive(Debug, Default)]
pub(super) struct Shortcut {
    /// The end of the archive's tail, once the log has confirmed it.
    pub(super) tip: Option<Tip>,
    search: Search,
    open: Option<Open>,
    /// The earliest time for another request after a failure.
    retry_ms: u64,
}

/// An unanswered request for the tail.
#[derive(Clone, Copy, Debug)]
struct Open {
    id: RequestId,
    asked_ms: u64,
    /// False if the shortcut has ended since.
    is_current: bool,
}

impl Shortcut {
    /// `listing_since_ms` is the time at which the whole listing was requested, if one is open.
    pub(super) fn poll(
        &mut self,
        config: &Config,
        view: &View,
        listing_since_ms: Option<u64>,
        outbox: &mut Outbox,
    ) {
        if self.tip.is_some() {
            return;
        }
        if !self.search.needs_listing() {
            // Only the whole listing can justify a new timeline, so the other steps mean nothing here.
            if let Step::Continue(tip) = self.search.poll(view, outbox) {
                self.tip = Some(tip);
            }
            return;
        }
        let is_slow = |since_ms| view.now_ms >= since_ms + config.shortcut_delay_ms();
        if listing_since_ms.is_some_and(is_slow)
            && self.open.is_none()
            && view.now_ms >= self.retry_ms
        {
            let mut listing = Listing::new(view.origin, None);
            listing.tail_near = Some(view.applied);
            self.open = Some(Open {
                id: outbox.push(Job::List(listing)),
                asked_ms: view.now_ms,
                is_current: true,
            });
        }
    }

    /// Takes the answer that it [awaits](Self::awaits). A failure is no news: the whole listing reports
    /// a broken store, and a working one may be unable to list from the middle.
    pub(super) fn done(&mut self, config: &Config, view: &View, result: Result<Done, String>) {
        let is_current = self.open.take().is_some_and(|open| open.is_current);
        match result {
            Ok(Done::Listed(survey)) if is_current => self.search.listed(survey.tips),
            Ok(_) => {}
            Err(_) => self.retry_ms = view.now_ms + config.lag_ms,
        }
    }

    /// Returns true if these entries confirm the tip.
    pub(super) fn entries_read(&mut self, request: ReadRequestId, entries: &[Entry]) -> bool {
        let confirmed = self.search.entries_read(request, entries);
        self.tip = confirmed.or(self.tip);
        confirmed.is_some()
    }

    /// Forgets all results. Returns true if there was a tip.
    pub(super) fn end(&mut self) -> bool {
        if let Some(open) = &mut self.open {
            open.is_current = false;
        }
        self.search = Search::default();
        self.tip.take().is_some()
    }

    pub(super) fn awaits(&self, id: RequestId) -> bool {
        self.open.is_some_and(|open| open.id == id)
    }

    pub(super) fn open_since_ms(&self) -> Option<u64> {
        let open = self.open.filter(|open| open.is_current);
        open.map(|open| open.asked_ms)
    }
}
