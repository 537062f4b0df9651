//! The replicated state machine: the keyspace, and the table that makes resent batches harmless.
//!
//! # Exactly once
//! The state keeps two numbers per gateway: its incarnation and the sequence of its last applied
//! batch. A batch is applied if it is the next in sequence, or the first of a newer incarnation.
//! Anything else is skipped: it was applied before, or one before it is missing and the gateway
//! will send both again. So a batch may be sent any number of times, to any number of leaders, and
//! takes effect at most once. (Thesis 6.3 has one session per client; this is one per gateway.)

#[cfg(test)]
mod format_tests;
pub(crate) mod head;
pub(crate) mod restore;
pub(crate) mod snapshot;

use std::collections::BTreeMap;
use std::hash::Hasher;

use kv::{CommandTable, Store};
use raft::{ConfState, LogIndex, NodeId, SnapshotMeta};
use siphasher::sip::SipHasher13;

use crate::entry::batch::BatchHeader;
use crate::entry::bootstrap::Bootstrap;
use crate::entry::roster::Roster;

use self::head::Head;

/// The state that is equal on all replicas.
#[derive(Debug)]
pub struct Machine {
    pub(crate) store: Store,
    /// Per gateway, the last batch applied.
    gateways: BTreeMap<NodeId, LastBatch>,
    /// The record that the log begins with, once applied.
    bootstrap: Option<Bootstrap>,
    /// The members and their addresses.
    pub(crate) roster: Roster,
}

/// The last batch of a gateway that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastBatch {
    /// The number of starts of the gateway's node when it made the batch.
    pub incarnation: u64,
    /// The batch's number in that incarnation.
    pub sequence: u64,
}

/// The decision about a batch in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The batch is the next of its gateway, and takes effect.
    Apply,
    /// The batch was applied before, or belongs to an earlier incarnation of its gateway.
    Seen,
    /// A batch before it is missing.
    Gap,
}

impl Machine {
    pub(crate) fn new(store: Store) -> Self {
        Machine {
            store,
            gateways: BTreeMap::new(),
            bootstrap: None,
            roster: Roster::default(),
        }
    }

    /// Returns the state that a snapshot holds. It needs [`Machine::with_commands`] before it applies entries.
    pub(crate) fn of_snapshot(head: Head, mut store: Store) -> Self {
        store.set_feature_level(head.feature_level);
        store.set_fork_time(head.roster.fork_ms());
        Machine {
            store,
            gateways: head.gateways,
            bootstrap: Some(head.bootstrap),
            roster: head.roster,
        }
    }

    /// Sets the commands that entries, scripts and ACL rules can name.
    pub(crate) fn with_commands(self, commands: &'static CommandTable) -> Self {
        Machine {
            store: self.store.with_commands(commands),
            ..self
        }
    }

    /// Returns the state apart from the keys, for a snapshot. Returns `None` before the bootstrap
    /// record is applied.
    pub(crate) fn head(&self, meta: SnapshotMeta) -> Option<Head> {
        Some(Head {
            meta,
            bootstrap: self.bootstrap.clone()?,
            gateways: self.gateways.clone(),
            roster: self.roster.clone(),
            keys: self.store.total_key_count() as u64,
            feature_level: self.feature_level(),
        })
    }

    /// The last batch of a gateway that was applied.
    pub fn last_batch(&self, gateway: NodeId) -> Option<LastBatch> {
        self.gateways.get(&gateway).copied()
    }

    /// Returns true if this batch of a gateway's newest incarnation has taken effect.
    pub(crate) fn has_applied(&self, header: &BatchHeader) -> bool {
        self.last_batch(header.gateway).is_some_and(|last| {
            last.incarnation == header.incarnation && header.sequence <= last.sequence
        })
    }

    /// Returns true if a member has certainly run before: it is a founder, or a batch of it was
    /// applied.
    pub(crate) fn was_ever_active(&self, node: NodeId) -> bool {
        self.gateways.contains_key(&node) || self.founders().contains(node)
    }

    /// Returns a number that distinguishes clusters with the same name, or 0 before the bootstrap
    /// record. It is derived from the cluster's secret without revealing it.
    pub fn history(&self) -> u64 {
        self.bootstrap.as_ref().map_or(0, Bootstrap::history)
    }

    /// The founders of the cluster and their original peer addresses.
    pub(crate) fn founding_members(&self) -> Option<Vec<(NodeId, String)>> {
        Some(self.bootstrap.as_ref()?.members.clone())
    }

    /// Returns the initial configuration, in which the founders are the voters.
    pub(crate) fn founders(&self) -> ConfState {
        let founders = self.bootstrap.iter().flat_map(|record| &record.members);
        ConfState::of_voters(founders.map(|&(node, _)| node))
    }

    /// Hashes the whole state. Replicas that have applied the same entries get equal hashes. Walks all
    /// keys.
    pub fn state_hash(&self) -> u64 {
        self.hash_with(self.store.state_hash())
    }

    /// Hashes the state in constant time; see [`Store::rolling_hash`]. A change of its inputs needs
    /// a new [`crate::consistency::SCHEME`].
    pub(crate) fn rolling_hash(&self) -> u64 {
        self.hash_with(self.store.rolling_hash())
    }

    fn hash_with(&self, keys: u64) -> u64 {
        let mut hasher = SipHasher13::new();
        hasher.write_u64(keys);
        hasher.write_u64(self.gateways.len() as u64);
        for (gateway, last) in &self.gateways {
            hasher.write_u64(gateway.0);
            hasher.write_u64(last.incarnation);
            hasher.write_u64(last.sequence);
        }
        hasher.write(&self.roster.encode());
        let bootstrap = self.bootstrap.as_ref();
        if bootstrap.is_some_and(|record| record.feature_level != self.feature_level()) {
            // The first release hashes nothing here, and is never at a raised level.
            hasher.write_u32(self.feature_level());
        }
        hasher.finish()
    }

    /// Starts an entry that is no batch: advances the log's time and expires the keys that are due.
    pub fn begin_entry(&mut self, index: LogIndex, time_ms: u64) {
        self.store.begin_entry(index.0, time_ms);
    }

    /// Applies the record that a log begins with.
    pub(crate) fn bootstrap(&mut self, record: Bootstrap) {
        self.store.bootstrap(record.secret);
        self.roster = Roster::of_first(record.members.iter().cloned());
        self.store.set_feature_level(record.feature_level);
        self.store.set_first_settings();
        self.bootstrap = Some(record);
    }

    /// Returns the current feature level, or 0 before the bootstrap record.
    #[inline]
    pub fn feature_level(&self) -> u32 {
        match self.is_bootstrapped() {
            true => self.store.feature_level(),
            false => 0,
        }
    }

    /// Raises the feature level. Returns false if `level` is not higher.
    pub(crate) fn raise_feature_level(&mut self, level: u32) -> bool {
        let is_higher = level > self.feature_level();
        if is_higher {
            self.store.state_mut().raise_feature_level(level);
        }
        is_higher
    }

    /// Returns true if the bootstrap record has been applied: before it, no key may be placed.
    #[inline]
    pub fn is_bootstrapped(&self) -> bool {
        self.bootstrap.is_some()
    }

    /// Decides whether a batch takes effect, and remembers it if so.
    pub(crate) fn admit(&mut self, header: &BatchHeader) -> Admission {
        let batch = LastBatch {
            incarnation: header.incarnation,
            sequence: header.sequence,
        };
        let admission = match self.gateways.get(&header.gateway) {
            None if batch.sequence == 1 => Admission::Apply,
            None => Admission::Gap,
            Some(last) if batch.incarnation < last.incarnation => Admission::Seen,
            Some(last) if batch.incarnation > last.incarnation => match batch.sequence {
                1 => Admission::Apply,
                _ => Admission::Gap,
            },
            Some(last) if batch.sequence <= last.sequence => Admission::Seen,
            Some(last) if batch.sequence == last.sequence + 1 => Admission::Apply,
            Some(_) => Admission::Gap,
        };
        if admission == Admission::Apply {
            self.gateways.insert(header.gateway, batch);
        }
        admission
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Incarnation and sequence.
    type Number = (u64, u64);

    /// The last number applied, the number of a batch, and the decision.
    const ADMISSIONS: [(Option<Number>, Number, Admission); 20] = {
        use Admission::{Apply, Gap, Seen};
        [
            // Nothing known of the gateway: only a first batch may come.
            (None, (1, 0), Gap),
            (None, (1, 1), Apply),
            (None, (1, 2), Gap),
            (None, (u64::MAX, 1), Apply),
            // The incarnation that is known.
            (Some((5, 7)), (5, 0), Seen),
            (Some((5, 7)), (5, 6), Seen),
            (Some((5, 7)), (5, 7), Seen),
            (Some((5, 7)), (5, 8), Apply),
            (Some((5, 7)), (5, 9), Gap),
            (Some((5, 7)), (5, u64::MAX), Gap),
            // An older one.
            (Some((5, 7)), (4, 1), Seen),
            (Some((5, 7)), (4, 8), Seen),
            (Some((5, 7)), (0, u64::MAX), Seen),
            // A newer one.
            (Some((5, 7)), (6, 0), Gap),
            (Some((5, 7)), (6, 1), Apply),
            (Some((5, 7)), (6, 2), Gap),
            (Some((5, 7)), (6, 8), Gap),
            // The highest numbers.
            (Some((5, u64::MAX)), (5, u64::MAX), Seen),
            (Some((5, u64::MAX - 1)), (5, u64::MAX), Apply),
            (Some((u64::MAX, 7)), (u64::MAX, 8), Apply),
        ]
    };

    fn header(gateway: u64, (incarnation, sequence): Number) -> BatchHeader {
        BatchHeader {
            gateway: NodeId(gateway),
            incarnation,
            sequence,
        }
    }

    #[test]
    fn a_batch_is_admitted_by_its_number_and_what_was_applied_before() {
        for (last, batch, expected) in ADMISSIONS {
            let mut machine = Machine::new(Store::new());
            if let Some((incarnation, sequence)) = last {
                let last = LastBatch {
                    incarnation,
                    sequence,
                };
                machine.gateways.insert(NodeId(1), last);
            }
            let before = machine.gateways.clone();
            assert_eq!(machine.admit(&header(2, (9, 1))), Admission::Apply);
            machine.gateways.remove(&NodeId(2));
            assert_eq!(machine.gateways, before, "gateways do not touch each other");
            let admission = machine.admit(&header(1, batch));
            assert_eq!(admission, expected, "{batch:?} after {last:?}");
            match admission {
                Admission::Apply => {
                    let again = machine.admit(&header(1, batch));
                    assert_eq!(again, Admission::Seen, "{batch:?} twice");
                }
                _ => assert_eq!(machine.gateways, before, "{batch:?} after {last:?}"),
            }
        }
    }

    /// In any order of copies, each batch takes effect at most once and in sequence. Resending from
    /// the first missing batch applies the rest.
    #[test]
    fn copies_in_any_order_are_applied_once_and_in_order() {
        for order in 0..4_u64.pow(6) {
            let mut machine = Machine::new(Store::new());
            let mut applied = Vec::new();
            let copies = (0..6).map(|place| order / 4_u64.pow(place) % 4 + 1);
            for sequence in copies.chain(1..=4) {
                if machine.admit(&header(1, (1, sequence))) == Admission::Apply {
                    applied.push(sequence);
                }
            }
            assert_eq!(applied, [1, 2, 3, 4], "order {order}");
        }
    }
}
