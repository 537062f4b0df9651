//! The lazy writes of release 9a34a21, for programs that still name them.
//!
//! A write of many keys is now one long command. So [`Store::begin_bulk`] declines every write, and
//! its caller executes the commands, as it always had to after a refusal.

#![allow(deprecated)]

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use resp::Protocol;

use super::Store;
use crate::runtime::users::{User, UserId};
use crate::runtime::{CommandSpec, Footprint, ShardRule, command_keys};
use crate::system::{DATABASE_COUNT, Notifications};

/// The steps of a write of many keys. A step is a command on one key.
#[deprecated(note = "execute the commands with `Store::write`")]
#[derive(Debug)]
pub struct BulkWrite {
    keys: BTreeSet<Vec<u8>>,
    step_count: usize,
    /// `None` is the unchanged default user.
    user: Option<Arc<User>>,
    feature_level: u32,
}

impl BulkWrite {
    /// The largest encoded size of a bulk write.
    pub const BYTES_MAX: usize = 64 << 20;

    /// Begins a write. Returns `None` if `bytes` is too large or `caller` has no valid login.
    pub fn new(store: &Store, caller: &[u8], bytes: usize) -> Option<Self> {
        let id = store.state.user_of(caller)?;
        let user = store.users().by_id(id).cloned();
        let is_valid = bytes <= Self::BYTES_MAX && (user.is_some() || id == UserId::DEFAULT);
        is_valid.then(|| BulkWrite {
            keys: BTreeSet::new(),
            step_count: 0,
            user,
            feature_level: store.feature_level(),
        })
    }

    /// Returns the number of arguments per key, if a write treats each of its keys separately.
    pub fn arguments_per_key(spec: &CommandSpec) -> Option<usize> {
        let is_split = spec.is_write() && spec.shard_rule() == ShardRule::SplitSum;
        is_split.then_some(spec.key_step as usize)
    }

    /// Adds a step. Returns false unless it is a permitted write of only its first argument's key.
    #[must_use]
    pub fn push(
        &mut self,
        spec: &'static CommandSpec,
        database: u8,
        args: &[&[u8]],
        _place: Range<usize>,
    ) -> bool {
        let is_valid = database < DATABASE_COUNT
            && spec.is_write()
            && command_keys(spec, args).is_ok_and(|places| places == [1])
            && Footprint::default().add(spec, args)
            && spec.level_of(args) <= self.feature_level
            && self.user.iter().all(|user| user.root_allows(spec, args));
        self.keys.extend(is_valid.then(|| args[1].to_vec()));
        self.step_count += usize::from(is_valid);
        is_valid
    }

    pub fn end_command(&mut self) {}

    pub fn set_source(&mut self, _source: Bytes) {}

    /// Returns the number of steps.
    pub fn key_count(&self) -> usize {
        self.step_count
    }

    /// Returns true if a step changes a key of this name.
    pub fn changes(&self, key: &[u8]) -> bool {
        self.keys.contains(key)
    }
}

#[deprecated(note = "no write is lazy any more, so none is ever pending")]
impl Store {
    /// Returns false: the caller must execute the write's commands.
    pub fn begin_bulk(&mut self, _write: BulkWrite, _protocol: Option<Protocol>) -> bool {
        false
    }

    pub fn advance_bulk(&mut self, _keys_max: usize, _take_reply: impl FnMut(usize, &[u8])) {}

    /// Returns true: every command may run at once.
    #[must_use]
    pub fn force_for(&mut self, _spec: &CommandSpec, _args: &[&[u8]]) -> bool {
        true
    }

    pub fn force_key(&mut self, _key: &[u8]) {}

    pub fn has_bulk(&self) -> bool {
        false
    }

    pub fn awaits_bulk(&self, _spec: &CommandSpec, _args: &[&[u8]]) -> bool {
        false
    }

    pub fn bulk_expires_by(&self, _time_ms: u64) -> bool {
        false
    }

    /// Returns true if a write could publish keyspace events.
    pub fn notifies_of_writes(&self) -> bool {
        self.notifications() != Notifications::default()
    }
}
