//! Lets a follower commit the entries that it waits for, which saves it a round trip.
//!
//! Among three voters, the leader's disk and one follower's form a quorum. So the leader *announces*
//! its sync, and the follower commits once its own has ended. Three rules make that safe:
//!
//! 1. The leader announces only durable entries, and only to a voter that forms a quorum with it.
//! 2. The follower commits only a durable entry of the leader's term.
//! 3. Every read index is at least the highest announced index. The follower may have acknowledged
//!    that entry to a client, although the leader has not committed it.
//!
//! By rule 3, reads would wait for the follower's disk. So a follower whose sync is late *declines*:
//!
//! 4. It promises to use no announcement up to some index, and reports the end of its durable log.
//!    The leader lowers all read indexes to that, and announces no more until the follower has caught up.
//! 5. The promise cannot be stored, because the disk may hang. So an announcement names one process of
//!    the follower, and a later process declines it. The leader learns the name from a decline, which a
//!    follower may send unasked.
//! 6. Either signal may be lost. While the follower acknowledges nothing, each heartbeat brings it an
//!    announcement that names no process.
//!
//! If a follower is late again and again, the leader pauses its announcements to it.
//!
//! Such a commit waits for no holder of a lease, so a leader with leases announces nothing.

use std::num::NonZeroU64;

use crate::message::{AppendEntriesResponse, AppendOutcome};
use crate::quorum;
use crate::raft::{Leader, Raft, State};
use crate::signal::{Addressee, Body};
use crate::types::{LogIndex, NodeId};

/// The lateness of one decline. Each further point pauses the announcements for a tick.
const LATENESS_FREE: u8 = 8;
const LATENESS_MAX: u8 = 100;

/// The leader's announcements to one follower.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Announcements {
    /// The last entry whose commit the follower waits for, until its sync is announced.
    awaited: LogIndex,
    /// The last announced index. Invariant: each announcement has a higher one.
    last: LogIndex,
    /// The last entry that the follower may have committed by itself, or still may.
    reach: LogIndex,
    /// The highest index that it has declined.
    declined: LogIndex,
    /// The process that has declined last.
    process: Option<NonZeroU64>,
    /// Grows with each entry that the follower has synced too late, and falls by one with each announcement.
    lateness: u8,
    /// The ticks until it gets announcements again.
    pause_ticks: u8,
}

impl Announcements {
    pub(crate) fn tick(&mut self) {
        self.pause_ticks = self.pause_ticks.saturating_sub(1);
    }
}

/// The announcements that a follower has received.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Announced {
    /// The highest index that it may commit once its own sync has ended.
    synced: LogIndex,
    /// It uses no announcement up to this index.
    declined: LogIndex,
    /// True once it has told this leader its name.
    is_named: bool,
}

impl Raft {
    /// Tells the leader that `follower` waits for the commit of the last entry, and takes
    /// [signals](crate::Signal).
    pub fn announce_sync_to(&mut self, follower: NodeId) {
        if self.may_announce_to(follower)
            && let State::Leader(leader) = &mut self.state
            && let Some(progress) = leader.progress.get_mut(&follower)
            && progress.announcements.pause_ticks == 0
        {
            progress.announcements.awaited = self.log.last().index;
        }
    }

    /// Tells the leader the name of this process once, so that it can use the first announcement.
    pub fn expect_announcements(&mut self) {
        if matches!(&self.state, State::Follower(it) if !it.announced.is_named) {
            self.decline(LogIndex(0));
        }
    }

    /// Returns the announced index that waits for this follower's disk. All reads of the group wait too.
    #[inline]
    pub fn open_announcement(&self) -> Option<LogIndex> {
        match &self.state {
            State::Follower(it) => Some(it.announced.synced).filter(|it| *it > self.log.commit()),
            _ => None,
        }
    }

    /// Declines the open announcement. The follower then waits for the leader's commit.
    pub fn decline_announcement(&mut self) {
        if let Some(index) = self.open_announcement() {
            self.decline(index);
        }
    }

    /// Announces a sync to the followers that wait for it.
    pub(crate) fn announce_sync(&mut self) {
        let (commit, durable) = (self.log.commit(), self.log.durable());
        let State::Leader(leader) = &self.state else {
            return;
        };
        let awaited = (leader.progress.iter()).map(|(node, it)| (*node, it.announcements.awaited));
        for (node, awaited) in Vec::from_iter(awaited.filter(|it| it.1 > commit)) {
            let (index, may_announce) = (awaited.min(durable), self.may_announce_to(node));
            let State::Leader(leader) = &mut self.state else {
                return;
            };
            let Some(progress) = leader.progress.get_mut(&node) else {
                continue;
            };
            let sent = &mut progress.announcements;
            if may_announce && index > commit.max(sent.last) {
                (sent.last, sent.reach) = (index, index);
                sent.lateness = sent.lateness.saturating_sub(1);
                leader.announced = leader.announced.max(index);
                let to = sent.process.map_or(Addressee::Nobody, Addressee::Process);
                self.outbox.signal(node, self.term, Body::Synced(index, to));
            }
            if index == awaited {
                sent.awaited = LogIndex(0);
            }
        }
    }

    fn may_announce_to(&self, follower: NodeId) -> bool {
        let State::Leader(leader) = &self.state else {
            return false;
        };
        let is_of_pair = |voter| voter == self.config.id || voter == follower;
        let has_caught_up = (leader.progress.get(&follower))
            .is_some_and(|it| it.match_index >= it.announcements.declined);
        // Until its first commit, a leader may be bound by the leases of earlier terms.
        self.log.commit() >= leader.term_start
            && has_caught_up
            && !self.has_leases()
            && quorum::reached(self.confs.latest(), is_of_pair)
    }

    /// Makes the followers decline that have acknowledged nothing since the last heartbeat.
    pub(crate) fn recall_announcements(&mut self) {
        let State::Leader(leader) = &self.state else {
            return;
        };
        for (&node, progress) in &leader.progress {
            let sent = &progress.announcements;
            if sent.reach > self.log.commit().max(progress.match_index) && progress.is_stalled() {
                let recall = Body::Synced(sent.last, Addressee::Nobody);
                self.outbox.signal(node, self.term, recall);
            }
        }
    }

    pub(crate) fn on_synced(&mut self, index: LogIndex, to: Addressee) {
        let is_own = to == Addressee::Anybody || to == Addressee::Process(self.process);
        let State::Follower(follower) = &mut self.state else {
            return;
        };
        let announced = &mut follower.announced;
        if is_own && index > announced.declined {
            announced.synced = announced.synced.max(index);
            self.commit_synced();
        } else {
            self.accept_durable();
            self.decline(index);
        }
    }

    /// Commits the entries that the disks of this follower and of its leader both have.
    pub(crate) fn commit_synced(&mut self) {
        if let State::Follower(follower) = &self.state
            && let index = follower.announced.synced.min(self.log.durable())
            && index > self.log.commit()
            && self.log.term(index) == Some(self.term)
        {
            self.log.commit_to(index);
        }
    }

    /// Declines the announcement of `index`, and all others that have arrived.
    fn decline(&mut self, index: LogIndex) {
        let State::Follower(follower) = &mut self.state else {
            return;
        };
        let (announced, Some(leader)) = (&mut follower.announced, follower.leader) else {
            return;
        };
        let synced = std::mem::take(&mut announced.synced);
        announced.declined = announced.declined.max(synced).max(index);
        announced.is_named = true;
        let body = Body::Declined {
            index: announced.declined,
            // The commit index would not do, because an earlier process may have had a higher one.
            durable: self.durable_of_term().unwrap_or_default(),
            process: self.process,
        };
        self.outbox.signal(leader, self.term, body);
    }

    /// Accepts the durable entries again. If their acceptance was lost, a hung disk would hold back the next one.
    fn accept_durable(&mut self) {
        if let State::Follower(follower) = &self.state
            && let Some((leader, match_index)) = follower.leader.zip(self.durable_of_term())
        {
            let response = AppendEntriesResponse {
                term: self.term,
                round: follower.round_echoed,
                session: follower.session,
                outcome: AppendOutcome::Accepted { match_index },
            };
            self.outbox.send(leader, response);
        }
    }

    /// Returns the end of the durable log if it is of this term, and so matches the leader's.
    fn durable_of_term(&self) -> Option<LogIndex> {
        Some(self.log.durable()).filter(|it| self.log.term(*it) == Some(self.term))
    }

    pub(crate) fn on_declined(
        &mut self,
        from: NodeId,
        index: LogIndex,
        durable: LogIndex,
        process: NonZeroU64,
    ) {
        let State::Leader(leader) = &mut self.state else {
            return;
        };
        let Some(progress) = leader.progress.get_mut(&from) else {
            return;
        };
        let sent = &mut progress.announcements;
        sent.process = Some(process);
        sent.declined = sent.declined.max(index.min(sent.last));
        if index == sent.last {
            if durable < sent.reach {
                sent.reach = durable;
                sent.lateness = (2 * sent.lateness + LATENESS_FREE).min(LATENESS_MAX);
                sent.pause_ticks = sent.lateness - LATENESS_FREE;
            }
            let reaches = leader.progress.values().map(|it| it.announcements.reach);
            leader.announced = reaches.max().unwrap_or_default();
            self.lower_read_indexes();
        }
    }
}

impl Leader {
    /// Returns true if a follower waits for the announcement of an uncommitted entry.
    pub(crate) fn owes_announcement(&self, commit: LogIndex) -> bool {
        (self.progress.values()).any(|it| it.announcements.awaited > commit)
    }
}
