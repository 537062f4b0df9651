//! Decides whether this shard serves an operation.
//!
//! Only the replicated state decides, so all replicas refuse the same writes. Below the feature level of loans, an
//! operation must stay within one slot. From then on, it runs wherever all its keys are served.

use shards::{Route, Standing};

use super::Store;
use crate::commands::changes_common_state;
use crate::runtime::routing::{
    Listing, Misses, Need, Reach, Refusal, deletes_documents, names_channels, need,
};
use crate::runtime::{CommandSpec, Rejection, loans};

/// The reply to a change of the common state that was sent before the first `add-shard`. Its node would not
/// wait for the other shards.
const SHARDED_MEANWHILE: &str =
    "TRYAGAIN the cluster has just got its second shard, nothing was changed; repeat the command";

impl Store {
    /// Returns true if a relay has sent the batch that is being applied.
    #[inline]
    pub fn is_batch_relayed(&self) -> bool {
        self.state.waits.relayed.is_some()
    }

    /// Returns true if operations may use several slots in this shard.
    #[inline]
    pub fn allows_crossing(&self) -> bool {
        self.feature_level() >= levels::LOANS
    }

    /// Returns the rejection of a command that this shard does not serve. An unsharded cluster serves all.
    #[inline]
    pub fn route_error_for(
        &self,
        is_relayed: bool,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Option<Rejection> {
        match self.shards().is_sharded() {
            false => None,
            true => self.sharded_error(is_relayed, (spec, database, args)),
        }
    }

    /// Returns the rejection of an operation whose slot or database this shard does not serve. It ignores loans.
    pub fn need_error(&self, need: Need) -> Option<Rejection> {
        let shards = self.shards();
        match (need, shards.standing()) {
            (Need::Nothing, _) | (_, Standing::Unsharded) => None,
            (Need::Slot(slot), _) => match shards.route(slot) {
                Route::Here => None,
                Route::Arriving(owner) | Route::Elsewhere(owner) => {
                    Some(self.state.moved(slot, owner))
                }
                Route::Nowhere => Some(Rejection::Unserved(self.state.down_error())),
            },
            (Need::FirstShard, Standing::Open | Standing::Retired) if !shards.is_first() => {
                Some(Rejection::Unserved(self.state.first_shard_error()))
            }
            (_, Standing::Open) => None,
            (_, Standing::Closed | Standing::Retired) => {
                Some(Rejection::Unserved(self.state.down_error()))
            }
        }
    }

    /// Returns true if this shard was removed, and gives a relay its empty share of a command on all keys. A relay
    /// that lags learns from that share to ask the new owners.
    pub fn gives_empty_share(&self, need: Need) -> bool {
        matches!(need, Need::Keyspace | Need::Flush)
            && self.shards().standing() == Standing::Retired
            && self.shards().slots().is_empty()
            && self.feature_level() >= levels::DIRECTIVES
    }

    /// Returns the rejection of an operation with these keys, unless this shard serves them all.
    pub fn reach_error(&self, reach: &Reach<'_>, is_relayed: bool) -> Option<Rejection> {
        if let Err(refusal) = loans::check_counts(self.state.feature_level(), reach) {
            return Some(Rejection::Refused(refusal));
        }
        let mut misses = Misses::default();
        loans::find_misses(&self.state, reach, reach.crosses(), &mut misses);
        loans::miss_error(&self.state, &misses, is_relayed)
    }

    /// Notes the chain of the next record of a relayed batch, or 0, and the patterns and keys that its relay has listed.
    /// Returns true if the record must not run, because an earlier one of its chain was refused.
    #[inline]
    pub fn begin_chain(&mut self, chain: u64, listed: &[u8]) -> bool {
        loans::begin_chain(&mut self.state, chain, listed)
    }

    /// Returns the facts that a relay needs beside this shard's reply to KEYS.
    pub fn listing(&self, pattern: &[u8]) -> Listing {
        self.state.loans.listing(self.state.shards(), pattern)
    }

    /// Refuses the rest of the current record's chain.
    pub fn fence_chain(&mut self) {
        loans::fence(&mut self.state);
    }

    /// Refuses the rest of the chain if this shard does not serve a read of it. A write does that itself.
    pub fn check_read_in_chain(&mut self, spec: &CommandSpec, database: u8, args: &[&[u8]]) {
        if self.route_error_for(true, spec, database, args).is_some() {
            loans::fence(&mut self.state);
        }
    }

    #[inline(never)]
    fn sharded_error(
        &self,
        is_relayed: bool,
        command: (&CommandSpec, u8, &[&[u8]]),
    ) -> Option<Rejection> {
        if self.state.is_paused() {
            // The command was checked when it began.
            return None;
        }
        let ((spec, database, args), loans) = (command, &self.state.loans);
        let is_relayed = is_relayed && self.allows_crossing();
        loans.is_relayed.set(is_relayed);
        let crosses = match need(spec, database, args) {
            Ok(Need::Nothing) if changes_common_state(spec, args) => {
                // A node's own change names no command, and nobody waits for it.
                let sent = self.state.commands().lookup_request(args);
                return sent.map(|_| Rejection::Unserved(SHARDED_MEANWHILE.to_owned()));
            }
            Ok(Need::Flush) if !is_relayed && deletes_documents(spec, args) => {
                return Some(Rejection::Unserved(SHARDED_MEANWHILE.to_owned()));
            }
            Ok(Need::Slot(slot)) if loans.touches(slot) && !names_channels(spec) => false,
            Ok(need) if is_relayed && self.gives_empty_share(need) => return None,
            Ok(need) => return self.need_error(need),
            Err(Refusal::CrossSlot | Refusal::TwoDatabases | Refusal::SortPattern)
                if self.allows_crossing() && !names_channels(spec) =>
            {
                true
            }
            Err(refusal) => return Some(Rejection::Refused(refusal)),
        };
        let mut misses = Misses::default();
        match loans::find_misses_of(&self.state, command, crosses, &mut misses) {
            Ok(()) => loans::miss_error(&self.state, &misses, is_relayed),
            Err(refusal) => Some(Rejection::Refused(refusal)),
        }
    }
}
