//! Frees a follower's keys before it loads a received snapshot, so that it never holds the data twice.
//!
//! The state is then *emptied*. It keeps its members, users, settings and waits, but matches no index of
//! the log. The replica must not apply to it, read it, or take a snapshot or a copy of it.
//!
//! Raft needs no rule for this. The node frees its keys only if its log lacks the snapshot's last entry,
//! and it takes no entries until a snapshot is installed. That entry is committed, so the node cannot win
//! an election (paper, section 5.4). It still votes, because a vote depends only on the log.
//!
//! If the load fails, the leader sends a snapshot again. A new leader may offer entries instead. The node
//! then stops, and its next start rebuilds the state from its own snapshot and log.

use kv::OldKeys;
use raft::{EntryId, Message, Role};

use super::Group;
use super::disks::without_entries;

/// The reason for which an emptied node stops.
pub const KEYS_LOST: &str = "this node freed its keys for a snapshot that did not load, and the leader \
    sends no other. Nothing is lost: start the node again, and it rebuilds its data from its disk";

/// The presence of the keys in the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keys {
    Present,
    /// The keys are freed, and a snapshot is being loaded.
    Loading,
    /// The keys are freed, and the last load has failed.
    Lost,
}

impl Group {
    /// Returns true if the keys were freed, and no snapshot has been installed since.
    #[inline]
    pub fn is_emptied(&self) -> bool {
        self.keys != Keys::Present
    }

    /// Returns true if reads may run on the state: it has its keys, and a level that this program serves.
    #[inline]
    pub fn may_read(&self) -> bool {
        !self.is_emptied() && self.has_reached_floor()
    }

    /// Returns false if the log already reaches a snapshot that ends with `last`.
    pub fn needs_snapshot(&self, last: EntryId) -> bool {
        !self.log_reaches(last)
    }

    /// Removes the keys for the load of a [needed](Group::needs_snapshot) snapshot. Call it while no
    /// command is paused. A candidate or leader keeps them, because it may still lead in an old term.
    pub fn take_keys(&mut self) -> OldKeys {
        if matches!(self.raft.role(), Role::Candidate | Role::Leader) {
            return OldKeys::default();
        }
        self.keys = Keys::Loading;
        self.revoke_views_for_load();
        self.machine.store.take_keys()
    }

    /// Reports that the snapshot of `Replica::begin_install` was not loaded. The replica
    /// waits for the next one. If the leader sends entries instead, it stops with `KEYS_LOST`.
    pub fn install_failed(&mut self) {
        self.failover.loads_snapshot = false;
        if self.is_emptied() {
            self.keys = Keys::Lost;
        }
    }

    /// Turns an append into a heartbeat if it would extend the log of an emptied node.
    #[inline]
    pub(super) fn admit_while_emptied(&mut self, message: Message) -> Message {
        let (true, Message::AppendEntries(append)) = (self.is_emptied(), &message) else {
            return message;
        };
        let has_news = (append.entries.last()).is_some_and(|last| !self.log_reaches(last.id));
        if !has_news || !self.log_reaches(append.prev) || append.term < self.raft.term() {
            return message;
        }
        if self.keys == Keys::Lost {
            self.fatal = Some(KEYS_LOST.to_owned());
        }
        without_entries(append)
    }

    fn log_reaches(&self, id: EntryId) -> bool {
        id.index <= self.raft.commit() || self.raft.contains(id)
    }
}
