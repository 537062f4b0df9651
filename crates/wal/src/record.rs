//! The records that callers write and read.

use bytes::Bytes;

/// The owner of a log. Both ids enter the checksums, so that another node's files fail them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: u64,
    pub node: u64,
}

/// The effect of a record on its group's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordKind {
    /// Adds the entry at `index`, which follows the group's last one.
    Entry,
    /// Drops the group's entries from `index` on. As a record, a truncation is atomic and ordered
    /// with the entries that follow. Editing files instead could leave a hole after a crash
    /// (braft#119).
    Truncate,
    /// Replaces the group's opaque state. `term`, `index`, `tag` and `stamp` are stored but not
    /// interpreted.
    State,
    /// Drops the entries up to (`term`, `index`), which a snapshot covers. If the group holds that
    /// entry, later ones stay. Otherwise the log is emptied and continues at `index + 1`.
    Base,
}

/// One record of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub kind: RecordKind,
    /// The group whose log it belongs to; all groups of a node share the files.
    pub group: u64,
    /// The term of an entry, or of the entry that a base names.
    pub term: u64,
    /// An entry's index, the first index that a truncation drops, or the last index that a base
    /// drops.
    pub index: u64,
    /// Opaque to the log: the entry's kind.
    pub tag: u8,
    /// Opaque to the log: the leader's time.
    pub stamp: u64,
    pub body: Bytes,
}

impl Record {
    pub fn entry(group: u64, term: u64, index: u64, tag: u8, stamp: u64, body: Bytes) -> Record {
        Record {
            kind: RecordKind::Entry,
            group,
            term,
            index,
            tag,
            stamp,
            body,
        }
    }

    /// Creates a record that drops the entries from `first_dropped` on.
    pub fn truncate(group: u64, first_dropped: u64) -> Record {
        Record {
            kind: RecordKind::Truncate,
            group,
            term: 0,
            index: first_dropped,
            tag: 0,
            stamp: 0,
            body: Bytes::new(),
        }
    }

    /// Creates a record that makes the log begin after the given entry.
    ///
    /// Append it only once a snapshot of that entry is durable. After the next sync, older segments
    /// may be deleted.
    pub fn base(group: u64, term: u64, index: u64, stamp: u64) -> Record {
        Record {
            kind: RecordKind::Base,
            group,
            term,
            index,
            tag: 0,
            stamp,
            body: Bytes::new(),
        }
    }

    /// Creates a record that replaces the group's state.
    pub fn state(group: u64, body: Bytes) -> Record {
        Record {
            kind: RecordKind::State,
            group,
            term: 0,
            index: 0,
            tag: 0,
            stamp: 0,
            body,
        }
    }
}
