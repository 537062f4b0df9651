//! Divides the node's account among its queries.
//!
//! Cursors may hold a third of its limit, and so may the queries that wait. The rest, without the output of clients, is
//! for the running ones. One query at a time gets the *large grant*, which is most of that rest, and the others get small
//! ones. A query that outgrows a small grant runs again with the large one. So running queries never fail each other.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::answer::{Answering, Grant};
use super::job::QueryTicket;
use super::tally::{Charge, Tally};

const CROWDED: &str = "OOM the searches that wait at this node would exceed a third of maxmemory-clients, nothing \
    was read; ask for less, try again, or ask another node";

/// A lower limit of the account concerns only the output of clients.
const LIMIT_BYTES_MIN: u64 = 32 << 20;

/// Ordinary queries run even if the account is empty.
const LARGE_BYTES_MIN: u64 = 4 << 20;

/// The small grants together have a quarter of the large one.
const SMALL_COUNT_MAX: u64 = 32;

/// A query of this size may wait while larger ones are refused.
const ORDINARY_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Grants {
    /// The limit of the account, and the output of clients in it.
    limit_bytes: Option<u64>,
    output_bytes: u64,
    /// The requests and shares of the unanswered queries.
    queued: Tally,
    is_large_taken: bool,
    /// The queries that have a grant, each with the flag that stops it.
    running: BTreeMap<QueryTicket, Arc<AtomicBool>>,
    /// The queries that wait for any grant, and those that wait for the large one.
    fresh: VecDeque<Box<Answering>>,
    outgrown: VecDeque<Box<Answering>>,
}

impl Grants {
    pub(super) fn set_account(&mut self, limit_bytes: u64, output_bytes: u64) {
        self.limit_bytes = Some(limit_bytes.max(LIMIT_BYTES_MIN));
        self.output_bytes = output_bytes;
    }

    /// Lets a query wait for any grant.
    pub(super) fn push(&mut self, query: Box<Answering>) {
        self.fresh.push_back(query);
    }

    /// Returns the next query that gets a grant. One that nobody waits for gets none, and only frees its view.
    pub(super) fn pop(
        &mut self,
        cursor_bytes: u64,
        is_wanted: &dyn Fn(QueryTicket) -> bool,
    ) -> Option<Box<Answering>> {
        let is_large = !self.is_large_taken;
        let mut query = match is_large {
            true => (self.outgrown.pop_front()).or_else(|| self.fresh.pop_front())?,
            false if self.has_small_left() => self.fresh.pop_front()?,
            false => return None,
        };
        if !is_wanted(query.ticket) {
            return Some(query);
        }
        let used_bytes = self.output_bytes + cursor_bytes + self.queued_bytes();
        // The last third is for the small grants, and for a reply's buffer while it grows.
        let large_bytes =
            (self.limit_bytes().saturating_sub(used_bytes) / 3 * 2).max(LARGE_BYTES_MIN);
        let bytes = if is_large {
            large_bytes
        } else {
            large_bytes / (4 * SMALL_COUNT_MAX)
        };
        self.is_large_taken = true;
        (self.running).insert(query.ticket, Arc::clone(&query.is_abandoned));
        query.grant = Some(Grant { bytes, is_large });
        Some(query)
    }

    /// Takes the grant of a query that has run. Returns the query, unless it now waits for the large one.
    pub(super) fn give_back(&mut self, mut query: Box<Answering>) -> Option<Box<Answering>> {
        self.running.remove(&query.ticket);
        self.is_large_taken &= !query.grant.take().is_some_and(|it| it.is_large);
        if !query.has_outgrown() {
            return Some(query);
        }
        self.outgrown.push_back(query);
        None
    }

    /// Stops the running queries that nobody waits for.
    pub(super) fn abandon(&self, is_wanted: &dyn Fn(QueryTicket) -> bool) {
        for (_, flag) in self.running.iter().filter(|it| !is_wanted(*it.0)) {
            flag.store(true, Ordering::Relaxed);
        }
    }

    /// Charges a new query. The error is its reply.
    pub(super) fn admit(&self, bytes: u64) -> Result<Charge, &'static str> {
        let divisor = if bytes <= ORDINARY_BYTES_MAX { 2 } else { 3 };
        match self.queued_bytes() + bytes <= self.limit_bytes() / divisor {
            true => Ok(self.queued.charge(bytes)),
            false => Err(CROWDED),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty() && self.fresh.is_empty() && self.outgrown.is_empty()
    }

    /// Returns true if [`Grants::pop`] has a query.
    pub(super) fn has_work(&self) -> bool {
        match self.is_large_taken {
            true => !self.fresh.is_empty() && self.has_small_left(),
            false => !self.fresh.is_empty() || !self.outgrown.is_empty(),
        }
    }

    pub(super) fn cursor_bytes_max(&self) -> usize {
        (self.limit_bytes() / 3) as usize
    }

    pub(super) fn queued_bytes(&self) -> u64 {
        self.queued.bytes()
    }

    /// Returns true if a small grant is free while the large one is taken.
    fn has_small_left(&self) -> bool {
        self.running.len() as u64 <= SMALL_COUNT_MAX
    }

    fn limit_bytes(&self) -> u64 {
        self.limit_bytes.unwrap_or(u64::MAX)
    }
}
