//! The *ration*: the growth that a full store still allows, from feature level 5.
//!
//! Workers must be able to drain a queue, although that creates consumers and pending entries, and
//! may load a script. So these may grow by [`RATION_BYTES`] from their size at the moment when the
//! store became full. An acknowledgement gives its bytes back.

use super::groups::enlarges_group;
use super::keys::enlarges_key;
use crate::runtime::budget::Budget;
use crate::runtime::{CommandSpec, State};

/// Room for about 25,000 pending entries.
const RATION_BYTES: u64 = 1 << 20;

/// The bytes by which times to live and longer names may exceed the room: enough for about 100,000 keys.
pub(super) const OVERDRAFT_BYTES_MAX: u64 = 8 << 20;

/// The most entries of one stream that one XREADGROUP makes pending in a full store.
const DELIVERIES_MAX: usize = 1_000;

/// The size up to which an existing user may grow in a full store. A password takes 66 bytes.
const USER_BYTES_MAX: usize = 1 << 10;

impl State {
    /// Returns true if the store was full when the latest write began, and growth is rationed.
    #[inline]
    pub(crate) fn is_rationed(&self) -> bool {
        self.memory.logged.ration_limit().is_some()
    }

    /// Returns the number of entries of one stream that a command may make pending.
    pub(crate) fn deliveries_max(&self) -> usize {
        match self.is_rationed() {
            true => DELIVERIES_MAX,
            false => usize::MAX,
        }
    }

    /// Returns the error for a new script that does not fit into the ration.
    pub(crate) fn script_load_refusal(&self, source_bytes: usize) -> Option<&'static str> {
        self.outgrows_ration(source_bytes)
            .then(|| self.memory_error())
    }

    /// Returns true if EVAL may store a new script, as clients such as ioredis expect. Nobody has asked for that, so
    /// half of the ration stays for the others, and its bytes must never make the budget stop the script.
    pub(crate) fn may_keep_script(&self, source_bytes: usize) -> bool {
        !self.is_rationed()
            || (self.feature_level() >= levels::MOVES
                && !self.outgrows_ration(source_bytes + RATION_BYTES as usize / 2)
                && self.data_bytes() + RATION_BYTES <= Budget::ceiling_bytes(self))
    }

    /// Returns the error for a change of a user's size. `before` is `None` for a new user.
    pub(crate) fn user_refusal(&self, before: Option<usize>, after: usize) -> Option<&'static str> {
        let fits = before.is_some_and(|before| after <= before.max(USER_BYTES_MAX));
        (self.is_rationed() && !fits).then(|| self.memory_error())
    }

    /// Returns true if a command that a full store runs would add more than that allows.
    pub(super) fn exceeds_ration(&self, spec: &CommandSpec, number: u8, args: &[&[u8]]) -> bool {
        let database = self.database(number);
        (enlarges_group(spec, args, database, self.time_ms()) && self.outgrows_ration(0))
            || (self.is_overdrawn() && enlarges_key(spec, args, database))
            || self.exceeds_allowance(spec, number, args)
    }

    /// Returns true if the data has grown far beyond the room. `maxmemory` alone never refuses a time to live.
    fn is_overdrawn(&self) -> bool {
        let room = (self.memory.logged.room()).filter(|_| self.feature_level() >= levels::RELIEF);
        room.is_some_and(|it| {
            self.data_bytes().saturating_sub(it.data_bytes)
                > it.bytes.saturating_add(OVERDRAFT_BYTES_MAX)
        }) || self.exceeds_unspillable()
    }

    /// Begins the ration when the store has become full, and ends it when that is over.
    #[cold]
    pub(super) fn set_rationed(&mut self, is_full: bool) {
        if self.feature_level() < levels::RESERVE || is_full == self.is_rationed() {
            return;
        }
        self.store_ration_limit(is_full.then(|| self.rationed_bytes() + RATION_BYTES));
    }

    fn outgrows_ration(&self, added_bytes: usize) -> bool {
        let limit = self.memory.logged.ration_limit();
        limit.is_some_and(|limit| self.rationed_bytes() + added_bytes as u64 > limit)
    }

    fn rationed_bytes(&self) -> u64 {
        let databases = self.databases().iter();
        databases.map(|it| it.keys().count().rationed_bytes).sum()
    }
}
