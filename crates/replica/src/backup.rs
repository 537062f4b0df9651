//! Backups: sending a snapshot to a client, and adapting it for a new cluster.
//!
//! QUORATE BACKUP returns the newest snapshot file in pieces. `BEGIN` selects the file, and each
//! `READ` uses it even if newer ones appear. The shell does the reading: see
//! [`crate::Output::backups`] and [`crate::Replica::answer_backup`].
//!
//! A restored state keeps its keys, log position and time, but gets new members and gateways
//! ([`adopt`]).

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::{ConfState, NodeId};
use resp::Encoder;

use crate::config::{ClientId, Now};
use crate::deferred::Deferred;
use crate::features::FeatureLevels;
use crate::head::Head;
use crate::membership::Roster;
use crate::node::Node;
use crate::replica::Replica;
use crate::snapshot::SnapshotError;

/// The longest piece of a file that one request gets.
pub const BACKUP_PIECE_BYTES_MAX: usize = 1 << 20;

/// A client's request for snapshot data. Answer it with [`crate::Replica::answer_backup`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupRequest {
    /// The client, which has one request at a time.
    pub client: ClientId,
    pub step: BackupStep,
}

/// The operation of a [`BackupRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupStep {
    /// Selects the newest file for this client, and describes it.
    Begin,
    /// Reads part of the selected file. The result is short at the end of the file.
    Read {
        offset: u64,
        /// The length, at most [`BACKUP_PIECE_BYTES_MAX`].
        count: usize,
    },
}

/// The answer to a [`BackupRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupAnswer {
    /// A description of the selected file.
    File {
        /// The index of the last log entry that it contains.
        index: u64,
        /// The term of that entry.
        term: u64,
        bytes: u64,
        /// Its checksum, as its format defines it.
        checksum: u32,
    },
    /// A piece of the file.
    Piece(Vec<u8>),
}

/// A summary of a snapshot's head, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeadSummary {
    /// The index of the last log entry that the state contains.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The log time of the state, in milliseconds since the epoch.
    pub time_ms: u64,
    /// The number of keys.
    pub keys: u64,
    /// The members, and where their peers reach them.
    pub members: BTreeMap<NodeId, String>,
}

/// Summarizes a snapshot's head. Fails if it is malformed or too new.
pub fn summary(head: &[u8]) -> Result<HeadSummary, SnapshotError> {
    let head = decode(head)?;
    let members = head.meta.conf.members().into_iter().map(|id| {
        let address = head.roster.address(id).unwrap_or_default();
        (id, address.to_owned())
    });
    Ok(HeadSummary {
        index: head.meta.last.index.0,
        term: head.meta.last.term.0,
        time_ms: head.meta.time_ms,
        keys: head.keys,
        members: members.collect(),
    })
}

/// Rewrites a head for a new cluster in which `members` are the voters. Fails if it is malformed or
/// too new.
///
/// The secret stays, because it determines the keys' positions. Batch numbers are dropped, because
/// the new nodes may reuse the old ids.
pub fn adopt(head: &[u8], members: &BTreeMap<NodeId, String>) -> Result<Bytes, SnapshotError> {
    let mut head = decode(head)?;
    let known = FeatureLevels::OF_THIS_RELEASE.check(head.feature_level);
    known.map_err(|error| SnapshotError::new(format!("it cannot be restored here: {error}")))?;
    head.bootstrap.feature_level = head.feature_level;
    head.meta.conf = ConfState::of_voters(members.keys().copied());
    head.bootstrap.members = members.clone().into_iter().collect();
    head.roster = Roster::of_first(members.clone());
    head.gateways = BTreeMap::new();
    Ok(Bytes::from(head.encode()))
}

fn decode(head: &[u8]) -> Result<Head, SnapshotError> {
    Head::decode(head).map_err(|error| SnapshotError::new(error.to_string()))
}

/// Requests that were not handed out yet, and clients that wait for an answer.
#[derive(Debug, Default)]
pub(crate) struct Backups {
    requests: Vec<BackupRequest>,
    waiting: BTreeMap<ClientId, Deferred>,
}

impl Backups {
    pub(crate) fn take_requests(&mut self) -> Vec<BackupRequest> {
        std::mem::take(&mut self.requests)
    }

    /// Forgets a disconnected client.
    pub(crate) fn forget(&mut self, client: ClientId) {
        self.waiting.remove(&client);
    }
}

/// Begins QUORATE BACKUP, which the shell carries out.
pub(crate) fn begin(node: &mut Node, deferred: Deferred) {
    let (backups, client) = (&mut node.gateway.backups, deferred.client);
    match parse(&deferred.args()) {
        Ok(step) => {
            backups.requests.push(BackupRequest { client, step });
            backups.waiting.insert(client, deferred);
        }
        Err(text) => node.gateway.answer(deferred, |out| out.error(text)),
    }
}

impl Replica {
    /// Completes a [`BackupRequest`] with its result or an error text for the client.
    pub fn answer_backup(
        &mut self,
        now: Now,
        client: ClientId,
        answer: Result<BackupAnswer, String>,
    ) {
        self.set_now(now);
        if let Some(waiting) = self.gateway.backups.waiting.remove(&client) {
            self.gateway.answer(waiting, |out| write(&answer, out));
        }
    }
}

/// `QUORATE BACKUP BEGIN | READ offset count`
fn parse(args: &[&[u8]]) -> Result<BackupStep, String> {
    let number = |arg: &[u8]| std::str::from_utf8(arg).ok()?.parse::<u64>().ok();
    match &args[2..] {
        [name] if name.eq_ignore_ascii_case(b"begin") => Ok(BackupStep::Begin),
        [name, offset, count] if name.eq_ignore_ascii_case(b"read") => {
            let (Some(offset), Some(count)) = (number(offset), number(count)) else {
                return Err("ERR value is not an integer or out of range".to_owned());
            };
            let count = usize::try_from(count).unwrap_or(usize::MAX);
            Ok(BackupStep::Read {
                offset,
                count: count.min(BACKUP_PIECE_BYTES_MAX),
            })
        }
        _ => Err("ERR syntax error".to_owned()),
    }
}

fn write(answer: &Result<BackupAnswer, String>, out: &mut Encoder<'_>) {
    match answer {
        Ok(BackupAnswer::File {
            index,
            term,
            bytes,
            checksum,
        }) => {
            let numbers = [*index, *term, *bytes, u64::from(*checksum)];
            out.array(numbers.len());
            for number in numbers {
                out.integer(i64::try_from(number).unwrap_or(i64::MAX));
            }
        }
        Ok(BackupAnswer::Piece(bytes)) => out.bulk(bytes),
        Err(reason) => out.error(format!("ERR {reason}")),
    }
}

#[cfg(test)]
mod tests {
    use raft::{EntryId, SnapshotMeta};

    use super::*;
    use crate::bootstrap::Bootstrap;
    use crate::machine::LastBatch;

    fn members(ids: impl IntoIterator<Item = u64>) -> BTreeMap<NodeId, String> {
        let members = ids.into_iter();
        members
            .map(|id| (NodeId(id), format!("new:{id}")))
            .collect()
    }

    #[test]
    fn a_state_that_is_adopted_has_new_members_and_nothing_else() {
        let last = LastBatch {
            incarnation: 9,
            sequence: 4,
        };
        let mut conf = ConfState::of_voters([NodeId(1), NodeId(2)]);
        conf.voters_outgoing.insert(NodeId(3));
        conf.auto_leave = true;
        let old = Head {
            meta: SnapshotMeta {
                last: EntryId::new(3, 77),
                time_ms: 1_000,
                conf,
            },
            bootstrap: Bootstrap {
                feature_level: 1,
                secret: [7; 16],
                members: vec![(NodeId(1), "old:1".into())],
            },
            gateways: BTreeMap::from([(NodeId(1), last)]),
            roster: Roster::of_first([(NodeId(1), "old:1".into())]),
            keys: 5,
            feature_level: 1,
        };
        let adopted = adopt(&old.encode(), &members(4..=6)).expect("a head of ours");
        let summary = summary(&adopted).expect("a head of ours");
        assert_eq!(summary.members, members(4..=6));
        assert_eq!((summary.index, summary.term), (77, 3));
        assert_eq!((summary.time_ms, summary.keys), (1_000, 5));
        let new = Head::decode(&adopted).expect("a head of ours");
        assert_eq!(new.bootstrap.secret, old.bootstrap.secret);
        assert_eq!(new.gateways, BTreeMap::new());
        assert!(!new.meta.conf.is_joint());
        assert!(adopt(&adopted[1..], &members(1..=1)).is_err());
        let newer = Head {
            feature_level: FeatureLevels::OF_THIS_RELEASE.newest + 1,
            ..old
        };
        let refused = adopt(&newer.encode(), &members(1..=1)).expect_err("not known here");
        assert!(
            refused.to_string().ends_with("install a newer Quorate"),
            "{refused}"
        );
    }

    #[test]
    fn requests_are_read_and_what_makes_no_sense_is_refused() {
        let parse = |line: &str| parse(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        assert_eq!(parse("QUORATE BACKUP BEGIN"), Ok(BackupStep::Begin));
        let read = |offset, count| Ok(BackupStep::Read { offset, count });
        assert_eq!(parse("QUORATE BACKUP read 5 10"), read(5, 10));
        let much = format!("QUORATE BACKUP READ {0} {0}", u64::MAX);
        assert_eq!(parse(&much), read(u64::MAX, BACKUP_PIECE_BYTES_MAX));
        for bad in ["BEGIN 1", "READ", "READ 1", "READ -1 5", "READ 1 x", "END"] {
            assert!(parse(&format!("QUORATE BACKUP {bad}")).is_err(), "{bad}");
        }
    }
}
