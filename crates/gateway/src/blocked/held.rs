//! The line of the pops and the replays whose output has no room in the [account](crate::connection::account).
//!
//! A reply of the log cannot wait, so a pop waits before it enters the log. The claim of a served wait does the
//! same, and its elements stay in the state meanwhile. Each pop that goes on gets a *promise* of room for its reply.
//! After a failure, all subscribers of the sidecars ask for their missed messages at once, so those replays wait too.

use std::collections::{BTreeSet, VecDeque};

use kv::WaitId;

use crate::client::ClientId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Held {
    /// The client's next request.
    Request(ClientId),
    Claim(WaitId),
}

#[derive(Debug, Default)]
pub(crate) struct HeldLine {
    /// The oldest comes first.
    line: VecDeque<Held>,
    /// Invariant: exactly the members of the line.
    members: BTreeSet<Held>,
    /// The time since which none of them has gone on.
    since_us: u64,
    /// The client that has just left the line, and so may pass it.
    pub(crate) served: Option<ClientId>,
    /// The size of the latest replies to relayed pops. This node does not see the keys of other shards.
    pub(crate) relayed_bytes: usize,
}

impl HeldLine {
    /// Adds a request or a claim at the end, unless it has its place.
    pub(crate) fn push(&mut self, held: Held, now_us: u64) {
        if self.line.is_empty() {
            self.since_us = now_us;
        }
        if self.members.insert(held) {
            self.line.push_back(held);
        }
    }

    pub(crate) fn take_first(&mut self, now_us: u64) -> Option<Held> {
        self.since_us = now_us;
        (self.line.pop_front()).inspect(|it| _ = self.members.remove(it))
    }

    #[inline]
    pub(crate) fn remove(&mut self, held: Held) {
        if !self.is_empty() && self.members.remove(&held) {
            self.line.retain(|it| *it != held);
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.line.is_empty()
    }

    pub(crate) fn has(&self, held: Held) -> bool {
        self.members.contains(&held)
    }

    /// Returns the time for which the line has waited for room in vain.
    pub(crate) fn starved_us(&self, now_us: u64) -> u64 {
        match self.is_empty() {
            true => 0,
            false => now_us.saturating_sub(self.since_us),
        }
    }
}
