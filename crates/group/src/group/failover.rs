//! Lets one region continue the log without the other, and stops the other as soon as it can know.
//!
//! 1. A majority of the region is *sealed*: each node enters a later era, once, and takes no more entries.
//! 2. The node with the greatest log *forks* it: it appends a membership in which only its region votes, and campaigns.
//! 3. The other region's nodes stay members, so the connections remain, and carry each node's [`Lineage`].
//! 4. A node is *superseded* when it hears of a committed fork that leaves it behind, or abandons an entry that it has
//!    committed. It ends its log with an entry that says so, and never takes part in Raft again.
//!
//! Any other node enters the new era. Raft then replaces the uncommitted end of its log as usual. [`standpoint`] tells
//! the two apart.
//!
//! The old leader may return before the new era has one. Its writes then prevail: a node that hears it begins no fork,
//! and holds the first election of a fork back.

mod standpoint;

use raft::{EntryId, LogIndex, Message, NodeId, Term};

use crate::consistency::Consistency;
use crate::entry::fork::{self, Fork};
use crate::entry::roster::Intent;
use crate::notice::Lineage;

use self::standpoint::{Decision, FORKS_MAX, Standpoint};
use super::condition::Takeover;
use super::regions::REGIONS_MAX;
use super::{ChangeRefusal, Group, Obstacle};

/// A starting voter waits this long for the lineage of its standbys before it stands for election.
const START_WAIT_US: u64 = 1_000_000;

/// A fork skips this many ids, because the other region may go on giving them out.
const IDS_SKIPPED: u64 = 16;

/// The election timeouts for which a heartbeat shows that the leader of an earlier era lives.
const OLD_LEADER_TIMEOUTS: u64 = 4;

/// The most by which one seal may raise the era.
const ERA_LEAP_MAX: u32 = 1_000;

/// This process's knowledge of failovers.
#[derive(Debug, Default)]
pub(super) struct Failover {
    started_us: u64,
    /// Copied from the roster, because each request and each message asks.
    is_superseded: bool,
    /// The era that this log can follow although it has no entry of it, with the forks that lead there.
    admitted: Option<(u32, Vec<Fork>)>,
    /// The last era whose leader has contradicted a committed entry.
    diverged_era: u32,
    /// The last heartbeat of an earlier era: its sender, that era, and its time.
    old_heartbeat: Option<(NodeId, u32, u64)>,
    /// True from the arrival of a snapshot until its installation, which replaces the log.
    pub(super) loads_snapshot: bool,
}

impl Failover {
    pub(super) fn new(started_us: u64) -> Failover {
        Failover {
            started_us,
            ..Failover::default()
        }
    }
}

impl Group {
    /// Enters an era for a failover. The seal counts once this same process [is synced](raft::Raft::is_synced).
    pub fn seal(&mut self, era: u32) -> Result<(), ChangeRefusal> {
        let own_era = self.raft.term().era();
        let obstacle = match self.failover_obstacle() {
            Some(obstacle) => obstacle,
            None if self.raft.leader().is_some() => Obstacle::HearsLeader,
            None if era <= own_era => Obstacle::SealedAlready,
            None if era - own_era > ERA_LEAP_MAX => Obstacle::EraLeaps,
            None => {
                tracing::warn!(
                    era,
                    "sealed for a failover: this node takes no more entries of the old region"
                );
                self.enter_era(era);
                return Ok(());
            }
        };
        Err(ChangeRefusal::Seal(obstacle))
    }

    /// Begins the era of a seal with this node's log. `committed` is the last entry that any sealed node has committed.
    /// Does nothing if this log lacks it.
    pub fn fork(&mut self, era: u32, committed: EntryId) -> Result<(), ChangeRefusal> {
        if !self.is_sealed()
            || self.raft.term() != Term::first_of(era)
            || self.failover_obstacle().is_some()
        {
            return Err(ChangeRefusal::NotSealed(era));
        }
        if let Some((leader, _)) = self.old_leader() {
            return Err(ChangeRefusal::OldLeader(leader.0));
        }
        if committed.index > self.raft.commit() && !self.raft.contains(committed) {
            return Ok(());
        }
        let (kept, last) = (
            self.nodes_of(self.region(self.config.node)),
            self.raft.last(),
        );
        let mut roster = self.own_roster();
        roster.next_id += IDS_SKIPPED;
        for member in roster
            .members
            .values_mut()
            .filter(|it| it.intent != Intent::Leave)
        {
            member.intent = Intent::Stay;
        }
        let forks = &mut roster.regions.forks;
        forks.push(Fork {
            era,
            term: last.term.0,
            index: last.index.0,
            time_ms: self.raft.last_time_ms(),
            commit: self.raft.commit().max(committed.index).0,
            kept: kept.iter().map(|id| id.0).collect(),
            next_id: roster.next_id,
            is_retry: self.raft.conf().all_voters().all(|id| kept.contains(&id)),
        });
        forks.drain(..forks.len().saturating_sub(FORKS_MAX));
        tracing::warn!(
            era,
            kept_index = last.index.0,
            "failing over: this region goes on without the other"
        );
        self.force_change(self.conf_of(kept), roster);
        Ok(())
    }

    /// Returns the reason why this node can take no part in a failover.
    pub fn failover_obstacle(&self) -> Option<Obstacle> {
        let own = self.config.node;
        let barred = self.ask_conditions(|it| match it.takeover {
            Takeover::Barred(obstacle) => Some(obstacle),
            Takeover::Possible | Takeover::LacksMemory | Takeover::AwaitsDisk => None,
        });
        barred.or_else(|| match () {
            () if !self.nodes_of(self.region(own)).contains(&own) => Some(Obstacle::NoRegion),
            () => self
                .failover
                .loads_snapshot
                .then_some(Obstacle::LoadsSnapshot),
        })
    }

    /// Returns this node's peer address, unless its log lists it as a member there.
    pub fn new_address(&self) -> Option<&str> {
        let own = self.config.node;
        let address = self.config.members.get(&own)?.as_str();
        let is_listed =
            self.raft.conf().contains(own) && self.roster().address(own) == Some(address);
        (!is_listed).then_some(address)
    }

    /// Returns a leader of the other region that this node has left for an unfinished failover, but still hears, and
    /// the era of that leader.
    pub fn old_leader(&self) -> Option<(NodeId, u32)> {
        let (leader, era, heard_us) = self.failover.old_heartbeat?;
        let patience_us = OLD_LEADER_TIMEOUTS * self.config.election_timeout_ms * 1_000;
        let is_heard = self.now.since_us(heard_us) < patience_us && self.is_connected(leader);
        let is_valid = era >= self.raft.committed().term.era() && !self.is_superseded();
        (is_heard && is_valid).then_some((leader, era))
    }

    /// Returns the next era that belongs to this node's region.
    pub fn next_era(&self) -> u32 {
        let regions = self.regions_of(self.raft.conf().members());
        let place = regions.range(..self.region(self.config.node)).count();
        let next = self.raft.term().era().saturating_add(1);
        next.saturating_add(u32::from(next as usize % REGIONS_MAX != place))
    }

    /// Returns the last fork at which writes may have been lost.
    pub fn last_fork(&self) -> Option<&Fork> {
        self.forks().iter().rfind(|it| !it.is_retry)
    }

    /// Returns true if the applied state includes the fork that has begun this node's era, or if there was none.
    pub fn has_applied_era(&self) -> bool {
        let fork = self.machine.roster.regions.forks.last();
        fork.map_or(0, |it| it.era) >= self.raft.term().era()
    }

    /// Returns the end of the log, without the forks that no leader has continued.
    pub fn last_led(&self) -> EntryId {
        self.standpoint().last_led()
    }

    /// Returns the latest forks, oldest first.
    pub fn forks(&self) -> &[Fork] {
        &self.roster().regions.forks
    }

    /// On a superseded node, returns its last entry that the new era has too.
    pub fn last_kept(&self) -> Option<LogIndex> {
        let (id, index) = self.roster().regions.superseded?;
        (id == self.config.node.0).then_some(LogIndex(index))
    }

    #[inline]
    pub fn is_superseded(&self) -> bool {
        self.failover.is_superseded
    }

    /// Returns true if a fork has gone on without a member.
    pub fn is_left_behind(&self, id: NodeId) -> bool {
        self.forks().iter().any(|it| it.leaves_behind(id))
    }

    /// Returns true if some members may be on another branch of the log. A removal there does not concern this node.
    pub fn has_two_branches(&self) -> bool {
        !self.takes_term(self.raft.term()) || self.members.keys().any(|id| self.is_left_behind(*id))
    }

    /// Returns true if a snapshot that ends with `last` belongs to this node's branch. Its installation must follow.
    pub fn admit_snapshot(&mut self, last: EntryId) -> bool {
        let era = self.raft.term().era();
        let is_of_branch = match &self.failover.admitted {
            Some((_, forks)) if self.raft.is_between_eras() => {
                last.term.era() <= era && !fork::abandons(forks, last)
            }
            _ => last.term.era() == era,
        };
        let is_admitted =
            is_of_branch && self.takes_term(self.raft.term()) && self.has_memory_for(last);
        self.failover.loads_snapshot |= is_admitted;
        is_admitted
    }

    #[inline]
    pub(super) fn is_sealed(&self) -> bool {
        self.raft.is_between_eras()
            && (self.failover.admitted.as_ref()).is_none_or(|it| it.0 != self.raft.term().era())
    }

    /// Returns true if Raft may see a message of this term.
    #[inline]
    pub(super) fn takes_term(&self, term: Term) -> bool {
        term.era() == self.raft.term().era() && !self.is_superseded() && !self.is_sealed()
    }

    /// Returns true while this node must start no election.
    pub(super) fn holds_elections(&self) -> bool {
        let may_be_superseded = self.now.since_us(self.failover.started_us) < START_WAIT_US
            && self.last_leader.is_none()
            && !self.has_heard_standbys();
        let yields = !self.raft.is_between_eras()
            && (self.old_leader()).is_some_and(|(_, era)| self.last_led().term.era() <= era);
        may_be_superseded || yields || self.is_superseded()
    }

    /// Takes a message that Raft must not see.
    pub(super) fn note_dropped(&mut self, from: NodeId, message: &Message) {
        let era = message.term().era();
        if matches!(message, Message::Heartbeat(_))
            && era < self.raft.term().era()
            && self.region(from) != self.region(self.config.node)
        {
            self.failover.old_heartbeat = Some((from, era, self.now.mono_us));
        }
    }

    /// Notes that the new era lacks an entry that this node has committed. The next lineage supersedes it.
    pub(super) fn note_divergence(&mut self) {
        (self.failover.diverged_era, self.failover.admitted) = (self.raft.term().era(), None);
    }

    pub(super) fn review_forks(&mut self) {
        self.failover.is_superseded = self.standpoint().is_superseded();
    }

    pub(super) fn lineage(&self) -> Lineage {
        let latest_era = self.raft.last().term.era();
        Lineage {
            region: self.configured_region().to_owned(),
            committed_era: match self.is_superseded() {
                true => latest_era,
                false => self.raft.committed().term.era(),
            },
            latest_era,
            forks: self.forks().to_vec(),
        }
    }

    /// Follows a peer into a later era, or stops.
    pub(super) fn follow_lineage(&mut self, lineage: Lineage) {
        match self
            .standpoint()
            .decide(lineage, |it| self.raft.contains(it))
        {
            Decision::Ignore => {}
            Decision::Follow { era, forks } => {
                self.enter_era(era);
                self.failover.admitted = Some((era, forks));
            }
            Decision::Stop {
                era,
                forks,
                kept_index,
            } => self.supersede(era, forks, kept_index),
        }
    }

    fn standpoint(&self) -> Standpoint<'_> {
        Standpoint {
            node: self.config.node,
            regions: &self.roster().regions,
            era: self.raft.term().era(),
            base: self.raft.base().index,
            committed: self.raft.committed(),
            last: self.raft.last(),
            diverged_era: self.failover.diverged_era,
            loads_snapshot: self.failover.loads_snapshot,
        }
    }

    fn enter_era(&mut self, era: u32) {
        if era > self.raft.term().era() {
            self.raft.enter_era(era);
            // The old region's hashes may be those of abandoned entries.
            self.consistency = Consistency::default();
        }
    }

    fn supersede(&mut self, era: u32, forks: Vec<Fork>, kept_index: u64) {
        let latest = forks.last().expect("a fork has stopped this node");
        let conf = self.conf_of(latest.kept.iter().copied().map(NodeId).collect());
        let mut roster = self.own_roster();
        roster.next_id = roster.next_id.max(latest.next_id);
        roster.regions.superseded = Some((self.config.node.0, kept_index));
        roster.regions.forks = forks;
        tracing::error!(
            era,
            kept_index,
            "this node was superseded by a failover, and serves no more: `quorate wal dump --lost` lists its lost \
             writes, and `quorate rejoin` makes it a member again"
        );
        self.enter_era(era);
        self.force_change(conf, roster);
    }
}
