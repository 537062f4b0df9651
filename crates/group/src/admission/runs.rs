//! Detects a peer that has lost data. A *run* is one start of a node on one data directory.
//!
//! A member whose data directory was lost, or replaced by an older copy, cannot detect this itself:
//! an empty directory looks like a first start. The other members remember its newest run
//! ([`wal::KnownPeers`]) and compare. A new directory has another directory id. An older copy has a
//! lower incarnation, or the same one in another process.

use raft::LogIndex;
use thiserror::Error;
use wal::PeerRun;

/// Proof that a member has lost data. It has forgotten votes and acknowledged entries, so nobody may count
/// on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LostHistory {
    /// Its data directory was recreated.
    #[error("another data directory than before: the old one is lost or not mounted")]
    OtherDirectory,
    /// It runs on an older copy of its data directory.
    #[error(
        "an old copy of its data directory: this is its start {met}, and start {known} was seen"
    )]
    OldCopy {
        /// The incarnation that it reports.
        met: u64,
        /// The later incarnation that this node has met.
        known: u64,
    },
    /// It has forgotten an id that it assigned.
    #[error("an old copy of its data directory: it does not know a member of its cluster")]
    Member,
    /// Its log lacks entries that it acknowledged to the leader. Nothing else reveals a copy made
    /// during its last run.
    #[error(
        "an old copy of its data directory: its log ends at entry {last}, and it has acknowledged entry {acknowledged}"
    )]
    Entries {
        /// An entry that it has acknowledged.
        acknowledged: LogIndex,
        /// The end of its log.
        last: LogIndex,
    },
    /// Two processes were started on copies of one data directory.
    #[error("a copy of its data directory: another start {known} was seen")]
    Copy {
        /// The incarnation that both report.
        known: u64,
    },
}

/// Compares a run of a member with `known`, its newest known run. Returns the run if it is new: it must be
/// remembered durably before the member is let in.
///
/// # Errors
/// Fails if the member has lost data since its known run.
pub fn judge(known: Option<PeerRun>, met: PeerRun) -> Result<Option<PeerRun>, LostHistory> {
    let Some(known) = known else {
        return Ok(Some(met));
    };
    if known.directory != 0 && met.directory != known.directory {
        return Err(LostHistory::OtherDirectory);
    }
    if met.incarnation < known.incarnation {
        return Err(LostHistory::OldCopy {
            met: met.incarnation,
            known: known.incarnation,
        });
    }
    if met.incarnation == known.incarnation && met.process != known.process {
        return Err(LostHistory::Copy {
            known: known.incarnation,
        });
    }
    Ok(Some(met).filter(|met| *met != known))
}
