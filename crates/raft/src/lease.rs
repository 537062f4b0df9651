//! Read leases, with which any member answers reads without a round trip.
//!
//! A lease is a read index that stays valid: **while it lasts, the holder's log has every entry that
//! is committed anywhere**. The leader is *bound* to a holder for longer than the lease, and commits
//! nothing that the holder has not received (as in Bodega, Hu et al., 2025). Nodes measure only
//! intervals, and a new leader waits for the leases of earlier terms (as in YugabyteDB). Nobody
//! promises to withhold a vote, so early elections, transfers and restarts need no exception.
//!
//! 1. A member notes its clock, and asks for a lease. So does the leader, for itself.
//! 2. A quorum confirms the leader's term, as for a read. So every later leader is elected after the
//!    request. The leader binds itself, and names its last entry. Its commit index would not do,
//!    because a restarted member may have lost entries that it has reported.
//! 3. The member accepts only if it has that entry. The lease counts from the request, and ends early
//!    with the member's role, term or process.
//! 4. Members report entries before they sync them. A commit needs a durable quorum, and the receipts
//!    of all members to which the leader is bound.
//! 5. A new leader is bound to each member until that member answers in the new term, or the bound
//!    has lapsed. A closed connection releases nothing, because a proxy can close it. The leader of the
//!    previous term also releases the members to which it was not bound, as it steps down.
//! 6. A membership entry ends the lease of each member that receives it, and the leader grants none
//!    until it is committed. So a new leader knows all holders from the configurations since its
//!    commit index. The caller changes the length of leases with such an entry, for the same reason.
//! 7. The leader refuses a member whose receipts stay slow, because it would slow all writes.
//!
//! # The assumption
//!
//! While any member's clock advances by a bound, each holder's advances by at least the lease, which
//! is four fifths of it. A clock must therefore run on while its process or its machine sleeps.

use std::collections::{BTreeSet, VecDeque};

use crate::progress::Progress;
use crate::raft::{Leader, Raft, State};
use crate::signal::{Body, LeaseRequest};
use crate::types::{Entry, EntryId, LogIndex, NodeId, Term};

/// A member asks this often within one lease, so that it survives lost messages.
const REQUESTS_PER_LEASE: u64 = 4;

/// A receipt is slow if it takes longer than this fraction of a lease.
const RECEIPTS_PER_LEASE: u64 = 10;

/// The time for which a member gets no lease after slow receipts. It doubles if they return within
/// [`RELAPSE_REFUSALS`] times that time.
const REFUSAL_US_MIN: u64 = 1_000_000;
const REFUSAL_US_MAX: u64 = 32_000_000;
const RELAPSE_REFUSALS: u64 = 4;

/// A member's own lease, and the settings of the last [`Raft::drive_leases`].
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Lease {
    length_us: u64,
    longest_us: u64,
    now_us: u64,
    /// See [`LeaseRequest::process`]. It is drawn with the first request.
    process: Option<u64>,
    /// The time of the last request.
    asked_us: Option<u64>,
    /// The lease is valid before this time.
    end_us: u64,
    /// A term in which this member stood for election, and the members without a lease from before it.
    unbound: (Term, BTreeSet<NodeId>),
}

/// A leader's obligations, apart from those in each [`Holder`].
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Grantor {
    /// The members that may hold a lease of an earlier term.
    inherited: BTreeSet<NodeId>,
    /// The first reading of the clock after the election.
    elected_us: Option<u64>,
    /// This leader's last membership entry. The index of the configuration also rises with each compaction.
    change: LogIndex,
    /// The recent ends of the log, each with the time at which it was first seen.
    ends: VecDeque<(LogIndex, u64)>,
    /// The receipts up to this entry are overdue.
    overdue: LogIndex,
    /// The requests that a quorum has confirmed since the last reading of the clock.
    pub(crate) confirmed: Vec<(NodeId, LeaseRequest)>,
}

/// The leader's view of one follower's lease.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Holder {
    /// The end of the bound, and the entry that the last grant has named.
    bound: Option<(u64, LogIndex)>,
    /// The last entry that the follower has reported before its sync.
    received: LogIndex,
    /// The time since which all its receipts have been slow.
    slow_since_us: Option<u64>,
    refusal_us: u64,
    refused_until_us: u64,
}

/// Returns the time for which a leader honours a lease of this length.
fn bound_us(length_us: u64) -> u64 {
    length_us.saturating_add(length_us / 4)
}

impl Raft {
    /// Requests, grants and ends leases. Call it before each drain, with a reading of the clock from
    /// *after* the inputs of that drain. The process may have slept since an earlier one.
    ///
    /// `length_us` is the length of leases as of the last membership entry in the log, or 0 for none.
    /// `longest_us` is at least the length as of the commit index and of each later entry. All members
    /// must take [signals](crate::Signal) if either is above 0.
    #[inline]
    pub fn drive_leases(&mut self, now_us: u64, length_us: u64, longest_us: u64) {
        let had_leases = self.has_leases();
        (self.lease.length_us, self.lease.longest_us) = (length_us, longest_us.max(length_us));
        self.lease.now_us = now_us;
        if self.has_leases() {
            self.ask_for_lease();
            self.report_receipt();
            self.end_bounds();
            self.grant_leases();
            self.check();
        } else if had_leases {
            self.advance_commit();
        }
    }

    /// Returns a read index that needs no confirmation, if this member holds a lease at `now_us`. It
    /// serves the reads that arrived before that time.
    ///
    /// On a follower, it is the end of the log, which may never be committed. A read can still run at
    /// once if the [entries](Raft::entries_between) after the applied index cannot change its result.
    #[inline]
    pub fn leased_index(&self, now_us: u64) -> Option<LogIndex> {
        (now_us < self.lease.end_us).then(|| match &self.state {
            State::Leader(leader) => self.log.commit().max(leader.announced),
            _ => self.log.last().index,
        })
    }

    /// Returns the entries after `index` and up to `last`, if they are in memory and have at most `bytes_max` bytes.
    pub fn entries_between(
        &self,
        index: LogIndex,
        last: LogIndex,
        bytes_max: usize,
    ) -> Option<Vec<Entry>> {
        let entries = self.log.cached(index.next(), last, bytes_max)?;
        let bytes: usize = entries.iter().map(Entry::size_bytes).sum();
        (entries.last()?.id.index == last && bytes <= bytes_max).then_some(entries)
    }

    /// Returns true if a leader may still be bound to this member. Its exit would then pause writes.
    pub fn may_bind_leader(&self, now_us: u64) -> bool {
        let Lease { longest_us, .. } = self.lease;
        // The bound begins when the request arrives.
        let wait_us = bound_us(longest_us).saturating_add(longest_us / REQUESTS_PER_LEASE);
        (self.lease.asked_us).is_some_and(|it| now_us.saturating_sub(it) < wait_us)
    }

    /// Returns false if no member can hold a lease.
    pub(crate) fn has_leases(&self) -> bool {
        self.lease.longest_us > 0
    }

    pub(crate) fn end_lease(&mut self) {
        self.lease.end_us = 0;
    }

    fn ask_for_lease(&mut self) {
        let Lease {
            length_us, now_us, ..
        } = self.lease;
        let is_due = (self.lease.asked_us)
            .is_none_or(|it| now_us.saturating_sub(it) >= length_us / REQUESTS_PER_LEASE);
        let is_wanted = length_us > 0 && is_due && !self.is_stopping;
        let is_wanted = is_wanted && !self.standbys.contains(&self.config.id);
        let Some(leader) = self.leader().filter(|_| is_wanted) else {
            return;
        };
        let request = LeaseRequest {
            process: *(self.lease.process).get_or_insert_with(|| self.random.next_u64()),
            asked_us: now_us,
        };
        self.lease.asked_us = Some(now_us);
        match self.is_leader() {
            true => self.on_lease_request(leader, request),
            false => (self.outbox).signal(leader, self.term, Body::LeaseRequest(request)),
        }
    }

    /// Tells the leader of entries whose acceptance waits for the disk.
    fn report_receipt(&mut self) {
        if let State::Follower(follower) = &mut self.state
            && let Some(leader) = follower.leader
            && let Some(index) = follower.unreported.take()
            && index > self.log.durable()
        {
            self.outbox.signal(leader, self.term, Body::Received(index));
        }
    }

    pub(crate) fn on_lease_grant(&mut self, request: LeaseRequest, length_us: u64, last: LogIndex) {
        let is_own = Some(request.process) == self.lease.process
            && Some(request.asked_us) <= self.lease.asked_us;
        let has_entry = self.log.contains(EntryId {
            term: self.term,
            index: last,
        });
        if is_own && has_entry && self.confs.latest_index() <= last {
            let end_us = request.asked_us.saturating_add(length_us);
            self.lease.end_us = self.lease.end_us.max(end_us);
        }
    }

    pub(crate) fn on_received(&mut self, from: NodeId, index: LogIndex) {
        if let State::Leader(leader) = &mut self.state
            && let Some(progress) = leader.progress.get_mut(&from)
            && index <= self.log.last().index
        {
            progress.holder.received = progress.holder.received.max(index);
            self.advance_commit();
        }
    }

    /// Tells the next term's candidate which members hold no lease. This leader must then step down.
    pub(crate) fn name_unbound_members(&mut self, candidate: NodeId) {
        let leader = match &self.state {
            State::Leader(leader) if self.has_leases() => leader,
            _ => return,
        };
        for (&member, progress) in &leader.progress {
            if progress.holder.bound.is_none() && !leader.grantor.inherited.contains(&member) {
                (self.outbox).signal(candidate, self.term.next(), Body::Unbound(member));
            }
        }
    }

    pub(crate) fn on_unbound(&mut self, member: NodeId) {
        match &mut self.state {
            State::Candidate(_) if self.confs.latest().contains(member) => {
                let mut members = self.lease.take_unbound(self.term);
                members.insert(member);
                self.lease.unbound = (self.term, members);
            }
            State::Leader(leader) => {
                leader.release_inherited(member);
                self.advance_commit();
            }
            _ => {}
        }
    }

    /// Ends the bounds that have lapsed, and times the receipts.
    fn end_bounds(&mut self) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        let (now_us, grantor) = (self.lease.now_us, &mut leader.grantor);
        let led_us = now_us.saturating_sub(*grantor.elected_us.get_or_insert(now_us));
        let mut has_lapsed = false;
        if led_us >= bound_us(self.lease.longest_us) {
            has_lapsed = !std::mem::take(&mut grantor.inherited).is_empty();
        }
        let has_fallen_due = grantor.time_receipts(self.log.last().index, &self.lease);
        for progress in leader.progress.values_mut() {
            has_lapsed |= (progress.holder.bound.take_if(|it| it.0 <= now_us)).is_some();
            if progress.received() < grantor.overdue {
                progress.holder.note_slow_receipt(&self.lease);
            } else if has_fallen_due {
                progress.holder.slow_since_us = None;
            }
        }
        if has_lapsed {
            self.advance_commit();
        }
    }

    /// Answers the confirmed requests.
    fn grant_leases(&mut self) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        let Lease {
            length_us, now_us, ..
        } = self.lease;
        let is_settled = self.confs.latest_index() <= self.log.commit();
        let (requests, last) = (leader.grantor.confirmed.drain(..), self.log.last().index);
        for (member, request) in requests.filter(|_| is_settled && length_us > 0) {
            if member == self.config.id {
                self.lease.end_us = request.asked_us.saturating_add(length_us);
            } else if let Some(progress) = leader.progress.get_mut(&member)
                && progress.may_hold(now_us)
                && !self.standbys.contains(&member)
            {
                let end_us = now_us.saturating_add(bound_us(length_us));
                progress.holder.bound = Some((end_us, last));
                let grant = Body::LeaseGrant {
                    request,
                    length_us,
                    last,
                };
                self.outbox.signal(member, self.term, grant);
            }
        }
    }

    /// Returns the last entry that the bounds of this leader let it commit, if they set a limit.
    pub(crate) fn lease_limit(&self) -> Option<LogIndex> {
        let leader = match &self.state {
            State::Leader(leader) if self.has_leases() => leader,
            _ => return None,
        };
        if self.log.commit() < leader.term_start && !leader.grantor.inherited.is_empty() {
            return Some(LogIndex(0));
        }
        let change = leader.grantor.change;
        let limit = |progress: &Progress| {
            let is_bound = progress.holder.bound.is_some() && !progress.has_lost_lease(change);
            is_bound.then(|| progress.received())
        };
        leader.progress.values().filter_map(limit).min()
    }
}

impl Lease {
    /// Takes the members that hold no lease from before `term`.
    pub(crate) fn take_unbound(&mut self, term: Term) -> BTreeSet<NodeId> {
        let (named_in, members) = std::mem::take(&mut self.unbound);
        match named_in == term {
            true => members,
            false => BTreeSet::new(),
        }
    }
}

impl Grantor {
    pub(crate) fn new(inherited: impl Iterator<Item = NodeId>) -> Grantor {
        Grantor {
            inherited: inherited.collect(),
            ..Grantor::default()
        }
    }

    /// Returns true if more receipts have become overdue.
    fn time_receipts(&mut self, last: LogIndex, lease: &Lease) -> bool {
        let overdue = self.overdue;
        if last > self.ends.back().map_or(self.overdue, |it| it.0) {
            self.ends.push_back((last, lease.now_us));
        }
        while let Some(&(index, seen_us)) = self.ends.front()
            && lease.now_us.saturating_sub(seen_us) > lease.length_us / RECEIPTS_PER_LEASE
        {
            self.overdue = index;
            self.ends.pop_front();
        }
        self.overdue > overdue
    }
}

impl Holder {
    /// A busy machine delays a receipt now and then. So a refusal needs slow receipts from one
    /// request to the next.
    fn note_slow_receipt(&mut self, lease: &Lease) {
        let since_us = *self.slow_since_us.get_or_insert(lease.now_us);
        if lease.now_us.saturating_sub(since_us) < lease.length_us / REQUESTS_PER_LEASE {
            return;
        }
        if let Some(fit_us) = lease.now_us.checked_sub(self.refused_until_us) {
            self.refusal_us = match fit_us < RELAPSE_REFUSALS * self.refusal_us {
                true => (2 * self.refusal_us).min(REFUSAL_US_MAX),
                false => REFUSAL_US_MIN,
            };
        }
        self.refused_until_us = lease.now_us + self.refusal_us;
    }
}

impl Leader {
    /// Notes a membership entry. The bounds that the last one has ended stay ended, because a removed
    /// member need not receive this one.
    pub(crate) fn note_change(&mut self, index: LogIndex) {
        let last = std::mem::replace(&mut self.grantor.change, index);
        for progress in self
            .progress
            .values_mut()
            .filter(|it| it.has_lost_lease(last))
        {
            progress.holder.bound = None;
        }
    }

    /// Notes that a member holds no lease of an earlier term. Returns true if that is new.
    pub(crate) fn release_inherited(&mut self, member: NodeId) -> bool {
        self.grantor.inherited.remove(&member)
    }
}

impl Progress {
    fn received(&self) -> LogIndex {
        self.holder.received.max(self.match_index)
    }

    /// Returns true if the member has received a membership entry from after its last grant.
    fn has_lost_lease(&self, change: LogIndex) -> bool {
        (self.holder.bound).is_some_and(|(_, named)| named < change && change <= self.received())
    }

    fn may_hold(&self, now_us: u64) -> bool {
        self.is_replicating() && self.leaving.is_none() && now_us >= self.holder.refused_until_us
    }
}
