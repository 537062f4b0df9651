//! Decides when to list the archive, and deletes what a listing finds expired.

use crate::name::Name;

use super::backoff::Backoff;
use super::input::{Config, View};
use super::request::{Job, Outbox, RequestId};
use super::survey::{Listing, Tip};

#[derive(Debug, Default)]
pub(super) struct Listings {
    /// The time of the next listing.
    due_ms: u64,
    listing: Option<Asked>,
    listing_backoff: Backoff,
    /// The open deletion, with its number of objects.
    deletion: Option<(RequestId, u64)>,
    /// Delays the listing after a failed deletion, which finds the same objects again.
    deletion_backoff: Backoff,
}

/// An open listing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asked {
    id: RequestId,
    asked_ms: u64,
    /// False if the node's role has changed since.
    is_current: bool,
    /// The tip at the time of the request. The listing must show at least that.
    pub(super) tip: Option<Tip>,
}

impl Listings {
    /// Disregards the open listing, and makes the next one due.
    pub(super) fn reset(&mut self) {
        if let Some(asked) = &mut self.listing {
            asked.is_current = false;
        }
        self.due_ms = 0;
        (self.listing_backoff, self.deletion_backoff) = Default::default();
    }

    /// Lists at this time at the latest.
    pub(super) fn hurry(&mut self, due_ms: u64) {
        self.due_ms = self.due_ms.min(due_ms);
    }

    /// Lists again soon, but not at once.
    pub(super) fn delay(&mut self, config: &Config, now_ms: u64) {
        self.due_ms = now_ms + config.patience_ms().min(config.listing_interval_ms());
    }

    pub(super) fn retry_now(&mut self) {
        self.listing_backoff.skip();
    }

    pub(super) fn poll(
        &mut self,
        config: &Config,
        view: &View,
        tip: Option<Tip>,
        outbox: &mut Outbox,
    ) {
        let is_due = view.now_ms >= self.due_ms && self.listing_backoff.is_over(view.now_ms);
        if !is_due || self.listing.is_some() {
            return;
        }
        let times = view.log_time_ms.zip(config.keep_ms);
        let horizon_ms = times.map(|(time_ms, keep_ms)| time_ms.saturating_sub(keep_ms));
        let retention = tip.map(|tip| tip.span.timeline).zip(horizon_ms);
        self.listing = Some(Asked {
            id: outbox.push(Job::List(Listing::new(view.origin, retention))),
            asked_ms: view.now_ms,
            is_current: true,
            tip,
        });
    }

    /// Ends a listing, and starts to delete. Returns `None` if the listing is outdated.
    pub(super) fn listed(
        &mut self,
        config: &Config,
        view: &View,
        id: RequestId,
        expired: Vec<Name>,
        outbox: &mut Outbox,
    ) -> Option<Asked> {
        let asked = self.take_listing(id)?;
        self.listing_backoff = Backoff::default();
        self.due_ms = view.now_ms + config.listing_interval_ms();
        if expired.is_empty() {
            self.deletion_backoff = Backoff::default();
        } else if self.deletion.is_none() {
            let count = expired.len() as u64;
            self.deletion = Some((outbox.push(Job::Delete(expired)), count));
        }
        Some(asked)
    }

    /// Ends a deletion, and returns its number of objects.
    pub(super) fn deleted(&mut self, id: RequestId) -> u64 {
        self.deletion_backoff = Backoff::default();
        let deletion = self.deletion.take_if(|(open, _)| *open == id);
        deletion.map_or(0, |(_, count)| count)
    }

    /// Returns true if the request was a current listing or a deletion.
    pub(super) fn failed(
        &mut self,
        config: &Config,
        now_ms: u64,
        id: RequestId,
        tip: Option<&Tip>,
    ) -> bool {
        if self.deletion.take_if(|(open, _)| *open == id).is_some() {
            // A store that forbids deletions must not be listed more often for ever.
            let backoff = &mut self.deletion_backoff;
            backoff.fail(config, now_ms, config.listing_interval_ms());
            self.due_ms = self.due_ms.min(backoff.until_ms());
            return true;
        }
        if self.take_listing(id).is_none() {
            return false;
        }
        let delay_ms_max = tip.map_or(config.lag_ms, |_| config.patience_ms());
        self.listing_backoff.fail(config, now_ms, delay_ms_max);
        true
    }

    /// Returns the time at which the open listing was requested. An outdated one counts, because the
    /// next one waits for it.
    pub(super) fn open_since_ms(&self) -> Option<u64> {
        self.listing.map(|asked| asked.asked_ms)
    }

    pub(super) fn is_failing(&self) -> bool {
        self.listing_backoff.has_failed() || self.deletion_backoff.has_failed()
    }

    fn take_listing(&mut self, id: RequestId) -> Option<Asked> {
        let asked = self.listing.take_if(|asked| asked.id == id);
        asked.filter(|asked| asked.is_current)
    }
}
