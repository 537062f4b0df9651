//! Converts between Raft's types and the records of the log on disk.
//!
//! An entry's kind, time and payload become a record's `tag`, `stamp` and body. The hard state is a
//! State record. It precedes the entries of the same write, so a torn write cannot leave entries of
//! an unknown term. Its commit index covers only entries that were already durable.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::{
    ConfChange, ConfState, Entry, EntryId, EntryKind, GroupId, HardState, LogIndex, NodeId,
    Persist, Recovered, Term,
};
use wal::{GroupLog, Record, RecordKind};

use crate::entry::bootstrap::Bootstrap;
use crate::entry::features;
use crate::entry::roster::Roster;
use crate::state::head::Head;
use crate::state::snapshot::LoadedSnapshot;

/// The reason why the records on disk are not a valid Raft log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StorageError {
    /// The hard state cannot be decoded.
    #[error("the log's hard state cannot be read: {0}")]
    HardState(String),
    /// An entry has a kind that this version does not know.
    #[error("log entry {index} has kind {kind}, which this version does not know")]
    EntryKind { index: u64, kind: u8 },
    /// A change of members cannot be decoded.
    #[error("the change of members at log index {index} cannot be read: {reason}")]
    Membership { index: u64, reason: String },
    /// A record that is no entry was read as one.
    #[error("the record at log index {0} is not an entry")]
    NotAnEntry(u64),
}

/// The contents of the log on disk, as a group needs them at its start.
#[derive(Debug, Default)]
pub struct RecoveredLog {
    pub raft: Recovered,
    /// The highest feature level in the log, committed or not, or 0.
    pub feature_level: u32,
    /// The rosters of its changes of members, with their indexes.
    pub rosters: Vec<(LogIndex, Roster)>,
    /// Its size, which counts towards the next snapshot. See [`GroupLog::places`].
    pub places: Vec<(u64, u64)>,
}

impl RecoveredLog {
    /// Reads a log that was opened with [`KEPT_TAGS`]. `log` is `None` at the first start. Malformed rosters are
    /// skipped here, and refused when applied.
    pub fn of(log: Option<&GroupLog>) -> Result<Self, StorageError> {
        let Some(log) = log else {
            return Ok(RecoveredLog::default());
        };
        let rosters = changes(log).filter_map(|it| Some((LogIndex(it.index), roster(&it.body)?)));
        Ok(RecoveredLog {
            raft: recovered(Some(log))?,
            feature_level: feature_level(log),
            rosters: rosters.collect(),
            places: log.places.clone(),
        })
    }

    /// Returns the last peer address that the rosters give for each node.
    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, String> {
        let members = self.rosters.iter().flat_map(|(_, it)| &it.members);
        members
            .map(|(id, it)| (*id, it.peer_addr.clone()))
            .collect()
    }
}

/// Returns true if an entry may use the log's reserve on a full disk. A new leader needs its first
/// entry to serve reads. A membership change may resolve the shortage. A script that waits for its
/// verdict holds up snapshots. Old data serves no deletion before its level has risen.
pub(crate) fn always_finds_room(entry: &Entry) -> bool {
    let is_needed = matches!(
        entry.kind,
        EntryKind::Noop
            | EntryKind::Membership
            | EntryKind::ScriptVerdict
            | EntryKind::FeatureLevel
    );
    is_needed && entry.payload.len() <= wal::SMALL_ENTRY_BYTES
}

/// Converts a [`Persist`] into records, in write order. A base carries the snapshot's time, so that
/// log time does not go back if the log is empty.
pub(crate) fn records(group: GroupId, persist: &Persist, snapshot_time_ms: u64) -> Vec<Record> {
    let mut records = Vec::with_capacity(persist.entries.len() + 3);
    if let Some(state) = persist.hard_state {
        records.push(Record::state(
            group.0,
            Bytes::copy_from_slice(&state.encode()),
        ));
    }
    if let Some(base) = persist.base {
        let EntryId { term, index } = base;
        records.push(Record::base(group.0, term.0, index.0, snapshot_time_ms));
    }
    if let Some(first_dropped) = persist.truncate_from {
        records.push(Record::truncate(group.0, first_dropped.0));
    }
    records.extend(persist.entries.iter().map(|entry| {
        let EntryId { term, index } = entry.id;
        let payload = entry.payload.clone();
        Record::entry(
            group.0,
            term.0,
            index.0,
            entry.kind.into(),
            entry.time_ms,
            payload,
        )
    }));
    records
}

/// The entry that a record holds.
pub fn entry(record: Record) -> Result<Entry, StorageError> {
    if record.kind != RecordKind::Entry {
        return Err(StorageError::NotAnEntry(record.index));
    }
    let kind = EntryKind::try_from(record.tag).map_err(|_| StorageError::EntryKind {
        index: record.index,
        kind: record.tag,
    })?;
    Ok(Entry {
        id: EntryId {
            term: Term(record.term),
            index: LogIndex(record.index),
        },
        kind,
        time_ms: record.stamp,
        payload: record.body,
    })
}

/// Names a verified snapshot to a damaged log: see [`wal::Options::snapshot`].
pub fn snapshot_end(group: GroupId, last: snapshot::Position) -> wal::SnapshotEnd {
    wal::SnapshotEnd {
        group: group.0,
        term: last.term,
        index: last.index,
    }
}

/// The tag of the records that hold changes of members.
pub const MEMBERSHIP_TAG: u8 = EntryKind::Membership as u8;

/// The tags of the entries needed at startup. Pass them as [`wal::Options::keep_tags`].
pub const KEPT_TAGS: &[u8] = &[
    EntryKind::Bootstrap as u8,
    MEMBERSHIP_TAG,
    EntryKind::FeatureLevel as u8,
];

/// The records in the log that hold changes of members.
fn changes(log: &GroupLog) -> impl Iterator<Item = &Record> {
    let tagged = log.tagged.iter();
    tagged.filter(|record| record.tag == MEMBERSHIP_TAG)
}

/// Returns the highest feature level in the log, committed or not, or 0. Malformed entries are
/// skipped here and refused when applied.
fn feature_level(log: &GroupLog) -> u32 {
    let levels = log
        .tagged
        .iter()
        .filter_map(|record| match EntryKind::try_from(record.tag) {
            Ok(EntryKind::Bootstrap) => Some(Bootstrap::decode(&record.body).ok()?.feature_level),
            Ok(EntryKind::FeatureLevel) => features::decode(&record.body).ok(),
            _ => None,
        });
    levels.max().unwrap_or(0)
}

/// The configuration that a record holds.
fn conf(record: &Record) -> Result<(LogIndex, ConfState), StorageError> {
    let change = ConfChange::decode(&record.body).map_err(|error| StorageError::Membership {
        index: record.index,
        reason: error.to_string(),
    })?;
    Ok((LogIndex(record.index), change.conf))
}

/// Returns the last entry that a failover has kept, if this membership entry ends the log of a superseded node.
pub fn last_kept(membership: &Bytes) -> Option<LogIndex> {
    let (_, index) = roster(membership)?.regions.superseded?;
    Some(LogIndex(index))
}

/// Returns the roster of a membership entry, if it has a valid one.
pub(crate) fn roster(membership: &Bytes) -> Option<Roster> {
    Roster::decode(&ConfChange::decode(membership).ok()?.context).ok()
}

/// Returns the founders and their original peer addresses, from the log or the snapshot.
pub fn founders(
    log: Option<&GroupLog>,
    snapshot: Option<&LoadedSnapshot>,
) -> Option<Vec<(NodeId, String)>> {
    let tagged = log.into_iter().flat_map(|log| &log.tagged);
    let mut first = tagged.filter(|record| record.tag == EntryKind::Bootstrap as u8);
    let of_log = first.next().and_then(|it| Bootstrap::decode(&it.body).ok());
    of_log
        .map(|record| record.members)
        .or_else(|| snapshot?.machine.founding_members())
}

/// Encodes a membership entry that makes `node` the only member. The next free id stays above every
/// id in the log, the snapshot's `head` and the `first` entry.
pub fn sole_membership(
    node: NodeId,
    log: &GroupLog,
    head: Option<&[u8]>,
    first: Option<&Record>,
) -> Bytes {
    let of_log = changes(log).filter_map(|it| Some(roster(&it.body)?.next_id));
    let of_head = head
        .and_then(|head| Head::decode(head).ok())
        .map(|head| head.roster.next_id);
    let of_first = first
        .and_then(|record| Bootstrap::decode(&record.body).ok())
        .map(|record| Roster::of_first(record.members).next_id);
    let known = of_log.chain(of_head).chain(of_first);
    let roster = Roster {
        next_id: known.chain([node.0 + 1]).max().unwrap_or_default(),
        ..Roster::of_first([(node, String::new())])
    };
    ConfChange {
        conf: ConfState::of_voters([node]),
        context: roster.encode(),
    }
    .encode()
}

/// Builds Raft's startup state from a log opened with [`KEPT_TAGS`]. `log` is `None` at the first
/// start.
pub fn recovered(log: Option<&GroupLog>) -> Result<Recovered, StorageError> {
    let Some(log) = log else {
        return Ok(Recovered::default());
    };
    let hard_state = match &log.state {
        Some(bytes) => {
            HardState::decode(bytes).map_err(|error| StorageError::HardState(error.to_string()))?
        }
        None => HardState::default(),
    };
    Ok(Recovered {
        hard_state,
        base: EntryId {
            term: Term(log.base.0),
            index: LogIndex(log.base.1),
        },
        term_runs: log
            .term_runs
            .iter()
            .map(|&(index, term)| (LogIndex(index), Term(term)))
            .collect(),
        last: EntryId {
            term: Term(log.last.0),
            index: LogIndex(log.last.1),
        },
        last_time_ms: log.last_stamp,
        applied: LogIndex(0),
        confs: changes(log).map(conf).collect::<Result<_, _>>()?,
        snapshot: None,
    })
}
