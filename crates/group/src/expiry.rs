//! Paces the removal of expired keys, so that clients hardly wait for it.
//!
//! Every entry begins by removing expired keys. A batch removes few, because its clients wait
//! meanwhile. That rule is part of the log's meaning. The keys that remain are the *backlog*.
//!
//! The leader adds *time entries*, which remove more, if the batches do too little. It counts the
//! steps of all writes for that, so expiry also keeps up with large batches and with scripts.

use kv::{EXPIRE_PER_ENTRY_MAX, Store};
use raft::EntryKind;

/// The keys and fields that a batch removes if it advances the log's time. Further batches of that
/// millisecond remove none.
const BATCH_KEYS: usize = 100;

/// The fewest keys that leave a backlog in an average round.
const ROUND_KEYS_MIN: u64 = BATCH_KEYS as u64;

/// The rounds after the last batch from which each round gets a time entry. One round would not
/// do: on a busy machine, a time entry itself keeps the batches out of its round.
const IDLE_ROUNDS: u64 = 4;

/// Fewer steps than any write takes to make one key or field that expires.
const STEPS_PER_KEY: u64 = 16;

/// The most time entries of one round. A node applies them without a pause.
const ROUND_ENTRIES_MAX: u64 = 64;

/// The work of one *round*, which ends at the first tick without unapplied time entries.
#[derive(Debug, Default)]
pub(crate) struct ExpiryPace {
    /// The keys that the round's batches were allowed to remove.
    batch_keys: u64,
    /// The store's steps at the start of the round, plus those that removals have taken since.
    other_steps: u64,
    /// The keys that earlier rounds have missed. They are too few for a time entry.
    owed_keys: u64,
    rounds_since_batch: u64,
}

impl ExpiryPace {
    /// Advances the log's time, and removes an entry's share of the expired keys.
    pub(crate) fn begin_entry(
        &mut self,
        store: &mut Store,
        kind: EntryKind,
        index: u64,
        time_ms: u64,
    ) {
        let mut keys = EXPIRE_PER_ENTRY_MAX;
        if kind == EntryKind::Batch {
            if store.feature_level() >= levels::BATCH_EXPIRY {
                keys = BATCH_KEYS * usize::from(time_ms > store.time_ms());
            }
            self.batch_keys += keys as u64;
            self.rounds_since_batch = 0;
        }
        let steps = store.applied_steps();
        store.begin_entry_expiring(index, time_ms, keys);
        // Feeds take steps for each removal. They must not ask for further removals.
        self.other_steps += store.applied_steps().saturating_sub(steps);
    }

    /// Ends a round. Returns the number of time entries that expiry needs at the leader's time.
    pub(crate) fn end_round(&mut self, store: &Store, time_ms: u64) -> u64 {
        let steps = store.applied_steps().saturating_sub(self.other_steps);
        let wanted = (steps / STEPS_PER_KEY).max(ROUND_KEYS_MIN);
        let missing = (wanted + self.owed_keys).saturating_sub(self.batch_keys);
        self.rounds_since_batch += 1;
        self.begin_round(store);
        match store.next_expiry() {
            Some(at_ms) if at_ms <= store.time_ms() => {
                let is_idle = self.rounds_since_batch >= IDLE_ROUNDS;
                let count = missing / EXPIRE_PER_ENTRY_MAX as u64;
                if !is_idle {
                    self.owed_keys = missing % EXPIRE_PER_ENTRY_MAX as u64;
                }
                count.clamp(is_idle.into(), ROUND_ENTRIES_MAX)
            }
            Some(at_ms) => u64::from(at_ms <= time_ms),
            None => 0,
        }
    }

    /// Forgets the work so far.
    pub(crate) fn begin_round(&mut self, store: &Store) {
        (self.batch_keys, self.owed_keys) = (0, 0);
        self.other_steps = store.applied_steps();
    }
}
