//! Tracks the members as the log names them, and tells the shell about them.
//!
//! The leader checks and proposes changes in [`requests`], and continues unfinished ones in [`intents`].

mod intents;
mod requests;

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::{ConfChange, ConfState, EntryId, LogIndex, MembershipChange, MembershipError, NodeId};

use crate::config::{Membership, PeerInfo};
use crate::entry::bootstrap::Bootstrap;
use crate::entry::roster::{Roster, Rosters};
use crate::group::Member;

use super::Group;

pub use self::requests::{Answer, Begun, Goal, MemberChange};

/// Membership changes in progress.
#[derive(Debug)]
pub(crate) struct Changes {
    /// Rosters in the log that are not applied.
    rosters: Rosters,
    /// The last membership entry from before this start. `rosters` lacks the entries up to it.
    pub(super) unread_until: LogIndex,
    /// The configuration or roster may have changed since it was last reported.
    is_dirty: bool,
    /// The membership that the shell last received.
    told: Membership,
    /// True once the shell has received a membership.
    is_told: bool,
    /// True if a member's announced address may differ from the roster.
    may_have_moved: bool,
    /// On the leader, the time since which members wait for the last step of their removal.
    leaving_since_us: Option<u64>,
    /// The handshakes of all connected peers. One may become a member later, or again while the log is replayed.
    pub(super) handshakes: BTreeMap<NodeId, PeerInfo>,
}

impl Changes {
    pub(crate) fn new(unread_until: LogIndex) -> Changes {
        Changes {
            rosters: Rosters::default(),
            unread_until,
            is_dirty: true,
            told: Membership::default(),
            is_told: false,
            may_have_moved: true,
            leaving_since_us: None,
            handshakes: BTreeMap::new(),
        }
    }

    /// A member has connected, perhaps from another address than before.
    pub(super) fn note_connected(&mut self) {
        self.may_have_moved = true;
    }

    /// Notes that the shell's membership may be out of date.
    pub(super) fn mark_dirty(&mut self) {
        self.is_dirty = true;
    }

    pub(super) fn check_invariants(&self) {
        self.rosters.check_invariants();
    }
}

impl Group {
    /// Reads the rosters of the recovered log, if it has regions. A failover cannot wait until they are committed.
    pub(super) fn recover_regions(&mut self, mut rosters: Vec<(LogIndex, Roster)>) {
        let unapplied = self.consensus.applied.next()..=self.raft.last_index();
        rosters.retain(|(index, _)| unapplied.contains(index));
        if self.has_regions() || rosters.iter().any(|(_, it)| !it.regions.is_empty()) {
            for (index, roster) in rosters {
                self.changes.rosters.append(index, roster);
            }
            self.review_regions();
        }
    }

    /// The roster in effect.
    #[inline]
    pub(super) fn roster(&self) -> &Roster {
        self.changes.rosters.latest(&self.machine.roster)
    }

    /// Returns the longest lease of the applied roster and of all later ones.
    #[inline]
    pub(super) fn longest_lease_ms(&self) -> u32 {
        let later = self.changes.rosters.all().map(|it| it.lease_ms);
        later.fold(self.machine.roster.lease_ms, u32::max)
    }

    /// Returns true if every change of members is complete and applied.
    pub(super) fn is_settled(&self) -> bool {
        !self.is_changing() && self.changes.rosters.is_settled()
    }

    /// Updates the rosters for a write. A roster takes effect as soon as its entry is in the log.
    pub(super) fn note_appended(&mut self, persist: &raft::Persist) {
        if let Some(first) = persist.truncate_from {
            self.changes.rosters.truncate_from(first);
            self.changes.unread_until = self.changes.unread_until.min(first.previous());
            self.changes.is_dirty = true;
        }
        for entry in &persist.entries {
            self.check_level_of(entry);
            if entry.kind == raft::EntryKind::Membership {
                self.changes.is_dirty = true;
                if let Some(roster) = self.read_roster(&entry.payload) {
                    self.changes.rosters.append(entry.id.index, roster);
                }
            }
        }
    }

    /// Returns the roster in a membership entry. Without one, the previous roster stays in effect.
    fn read_roster(&mut self, payload: &Bytes) -> Option<Roster> {
        let context = match ConfChange::decode(payload) {
            Ok(change) => change.context,
            Err(error) => {
                self.fatal = Some(error.to_string());
                return None;
            }
        };
        if context.is_empty() {
            return None;
        }
        match Roster::decode(&context) {
            Ok(roster) => Some(roster),
            Err(error) => {
                self.fatal = Some(error.to_string());
                None
            }
        }
    }

    /// Applies the record that the log begins with: it names the first members.
    pub(crate) fn apply_bootstrap(&mut self, record: Bootstrap) {
        if let Err(error) = self.config.feature_levels.check(record.feature_level) {
            self.fatal = Some(error.to_string());
            return;
        }
        self.machine.bootstrap(record);
        self.changes.is_dirty = true;
    }

    /// Applies a membership entry.
    pub(crate) fn apply_membership(&mut self, payload: &Bytes) {
        if let Some(roster) = self.read_roster(payload) {
            let fork = roster.regions.forks.last();
            if fork.is_some_and(|it| !it.is_retry)
                && fork != self.machine.roster.regions.forks.last()
            {
                self.machine.store.feed_gap();
                // The shard may have given slots away in the entries that were lost.
                if self.store().shards().is_sharded() {
                    self.machine.store.close_shard();
                }
            }
            self.machine.store.set_fork_time(roster.fork_ms());
            self.machine.roster = roster;
        }
        self.changes.is_dirty = true;
    }

    /// Drops the pending rosters up to the applied `index`.
    pub(crate) fn note_applied(&mut self, index: LogIndex) {
        if !self.changes.rosters.is_settled() {
            self.changes.rosters.applied(index);
        }
    }

    /// Resets the pending rosters after a snapshot up to `index` is installed.
    pub(crate) fn forget_changes(&mut self, index: LogIndex) {
        self.changes.rosters.applied(index);
        let end = self.raft.last_index().next();
        self.changes.rosters.truncate_from(end);
        self.changes.unread_until = self.changes.unread_until.min(end.previous());
        self.changes.is_dirty = true;
    }

    /// Updates the members from the configuration. Returns the new membership if the shell must be
    /// told.
    pub fn refresh_membership(&mut self) -> Option<Membership> {
        let is_leader = self.raft.knows_all_members();
        if !self.changes.is_dirty && is_leader == self.changes.told.is_leader {
            return None;
        }
        self.changes.is_dirty = false;
        self.sync_members();
        self.review_regions();
        let membership = Membership {
            members: self.connected_members(),
            ids_used_below: self.machine.roster.next_id,
            is_removed: self.is_removed(),
            is_leader,
            feature_level: self.machine.feature_level(),
            history: self.machine.history(),
        };
        if self.changes.is_told && membership == self.changes.told {
            return None;
        }
        self.changes.is_told = true;
        self.changes.told = membership.clone();
        Some(membership)
    }

    /// Returns true if this node was removed: an applied entry assigned its id, and the committed
    /// configuration lacks it. A joining node is not a member either, but its id is not assigned
    /// yet.
    fn is_removed(&self) -> bool {
        let own = self.config.node;
        let is_given = own.0 < self.machine.roster.next_id;
        let committed = self.raft.conf_committed().1;
        let is_known = !committed.is_empty();
        is_given && is_known && !committed.contains(own) && !self.raft.conf().contains(own)
    }

    /// Returns the members of the latest and the committed configuration. A joining node uses the
    /// list that it got when it joined.
    fn connected_members(&self) -> BTreeMap<NodeId, String> {
        let mut ids = self.raft.conf().members();
        if ids.is_empty() {
            return self.config.members.clone();
        }
        ids.extend(self.raft.conf_committed().1.members());
        ids.into_iter()
            .map(|id| (id, self.address_of(id)))
            .collect()
    }

    /// Returns a member's address from the roster, or else from the configuration.
    fn address_of(&self, id: NodeId) -> String {
        let configured = || {
            let recovered = self.recovered_addresses.get(&id);
            recovered.or(self.config.members.get(&id)).cloned()
        };
        let address = self.roster().address(id).map(str::to_owned);
        let address = address.filter(|address| !address.is_empty());
        address.or_else(configured).unwrap_or_default()
    }

    /// Updates the member list from the latest configuration.
    fn sync_members(&mut self) {
        let conf = self.raft.conf().clone();
        self.consensus.is_changing = self.is_changing();
        if conf.is_empty() {
            return;
        }
        let ids = conf.members();
        self.members.retain(|id, _| ids.contains(id));
        self.log_clock.keep(|id| ids.contains(&id));
        for id in ids {
            let peer_addr = self.address_of(id);
            let intent = self.roster().intent(id);
            if !self.members.contains_key(&id) {
                let member = self.new_member(id);
                self.members.insert(id, member);
            }
            let Some(member) = self.members.get_mut(&id) else {
                continue;
            };
            member.peer_addr = peer_addr;
            member.votes = conf.is_voter(id);
            member.intent = intent;
        }
    }

    /// Creates a new member's record, using its handshake if it is already connected.
    fn new_member(&mut self, id: NodeId) -> Member {
        Member::new(match id == self.config.node {
            true => Some(super::start::own_info(&self.config)),
            false => self.changes.handshakes.get(&id).cloned(),
        })
    }

    /// Returns true while a change is uncommitted or the configuration is joint.
    pub(super) fn is_changing(&self) -> bool {
        self.raft.conf() != self.raft.conf_committed().1 || self.raft.conf().is_joint()
    }

    /// Returns a copy of the roster to edit, without former members. It has this node's current
    /// address, which a cluster of one may have gained after its founding.
    pub(super) fn own_roster(&self) -> Roster {
        let mut roster = self.roster().clone();
        let conf = self.raft.conf();
        roster.members.retain(|id, _| conf.contains(*id));
        (roster.regions.names).retain(|id, _| conf.contains(NodeId(*id)));
        let own = self.config.node;
        if let Some(address) = self.config.members.get(&own)
            && self.config.serves_peers
        {
            roster.members.entry(own).or_default().peer_addr = address.clone();
        }
        roster
    }

    /// Appends a membership without a leader. It is in force before the next input.
    pub(super) fn force_change(&mut self, conf: ConfState, roster: Roster) {
        self.raft.force_membership(conf, roster.encode());
        self.changes.rosters.append(self.raft.last_index(), roster);
        self.review_regions();
    }

    pub(super) fn propose_change(
        &mut self,
        change: MembershipChange,
        roster: &Roster,
    ) -> Result<EntryId, MembershipError> {
        self.raft.propose_membership(change, roster.encode())
    }
}
