//! Runs Raft's read leases with the length that the setting `read-lease` asks for.
//!
//! A new leader must know how long older leases can last, before it has applied its log. So the leader copies the
//! setting into the roster, which counts from the moment at which its entry is in the log.

use kv::READ_LEASE;
use raft::{LogIndex, MembershipChange};

use super::Group;

impl Group {
    /// Requests, grants and ends leases. Call it before each drain, with a time from after that turn's inputs.
    #[inline]
    pub fn drive_leases(&mut self) {
        let (length_ms, longest_ms) = match self.has_unread_rosters() {
            false => (self.roster().lease_ms, self.longest_lease_ms()),
            true => (0, kv::READ_LEASE_MS_MAX),
        };
        let [length_us, longest_us] = [length_ms, longest_ms].map(|it| u64::from(it) * 1_000);
        (self.raft).drive_leases(self.now.mono_us, length_us, longest_us);
    }

    /// Returns true if the members take leases.
    #[inline]
    pub fn has_leases(&self) -> bool {
        self.roster().lease_ms > 0
    }

    /// Returns a read index for the requests of this turn, if this node holds a lease. It may be uncommitted.
    #[inline]
    pub fn leased_index(&self) -> Option<LogIndex> {
        self.raft.leased_index(self.now.mono_us)
    }

    /// Returns true if writes may still wait for this node's receipts.
    pub fn may_bind_leader(&self) -> bool {
        self.raft.may_bind_leader(self.now.mono_us)
    }

    /// As the leader, copies a changed setting into the roster.
    pub(super) fn write_lease_length(&mut self) {
        let wanted_ms = self.machine.store.setting(&READ_LEASE);
        let wanted_ms = u32::try_from(wanted_ms).unwrap_or(0);
        if wanted_ms == self.roster().lease_ms || !self.raft.is_leader() || !self.is_settled() {
            return;
        }
        let mut roster = self.own_roster();
        roster.lease_ms = wanted_ms;
        if self.propose_change(MembershipChange::Keep, &roster).is_ok() {
            tracing::info!(ms = wanted_ms, "changing the length of read leases");
        }
    }

    /// Returns true if the log from before this start may have a roster with leases that is not applied yet.
    fn has_unread_rosters(&self) -> bool {
        let level = self.recovered_level.max(self.machine.feature_level());
        self.consensus.applied < self.changes.unread_until && level >= levels::NOTICES
    }
}
