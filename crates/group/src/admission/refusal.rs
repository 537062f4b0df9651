//! The reasons and texts for refusing a peer.

use std::fmt;

use super::runs::LostHistory;

/// The reason why a peer is refused. The discriminant is its wire code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
#[repr(u32)]
pub enum RefusalReason {
    /// It belongs to another cluster.
    WrongCluster = 1,
    /// Its id is in use by another process, possibly ourselves.
    DuplicateNode = 2,
    /// Its id is not a member of the cluster.
    UnknownNode = 3,
    /// The address leads to a different node than the configuration says.
    WrongTarget = 4,
    /// It speaks only protocols older than ours.
    ProtocolTooOld = 5,
    /// It speaks only protocols newer than ours.
    ProtocolTooNew = 6,
    /// It reached itself.
    SelfConnection = 7,
    /// Its handshake is invalid.
    Malformed = 8,
    /// Its data directory was lost or is an old copy.
    DataLost = 9,
    /// The refusing node could not record the peer's run. A retry may succeed.
    NotRecorded = 10,
    /// It was a member, and was removed.
    Removed = 11,
    /// It does not know the cluster's feature level.
    FeatureLevel = 12,
    /// It lost its data directory and now belongs to a second cluster.
    SecondCluster = 13,
    /// It belongs to another cluster of the same name and id, and nobody can tell which one is right. Or the
    /// refusing node itself has lost its data.
    OtherHistory = 14,
    /// It runs on a copy of a living member's directory, and announces the same address. It stops, but
    /// may start again, because that address may soon lead to it.
    Copy = 15,
    /// The same, but it announces another address. It must not start again, or it would pass for a
    /// member that has moved as soon as the original is down.
    CopyElsewhere = 16,
}

impl RefusalReason {
    /// Decodes a wire code. An unknown code from a newer release becomes `Malformed`, and the
    /// refusal's text explains it.
    pub fn from_code(code: u32) -> RefusalReason {
        match code {
            1 => RefusalReason::WrongCluster,
            2 => RefusalReason::DuplicateNode,
            3 => RefusalReason::UnknownNode,
            4 => RefusalReason::WrongTarget,
            5 => RefusalReason::ProtocolTooOld,
            6 => RefusalReason::ProtocolTooNew,
            7 => RefusalReason::SelfConnection,
            9 => RefusalReason::DataLost,
            10 => RefusalReason::NotRecorded,
            11 => RefusalReason::Removed,
            12 => RefusalReason::FeatureLevel,
            13 => RefusalReason::SecondCluster,
            14 => RefusalReason::OtherHistory,
            15 => RefusalReason::Copy,
            16 => RefusalReason::CopyElsewhere,
            _ => RefusalReason::Malformed,
        }
    }

    /// Returns true if the refused node must stop, because its data directory is not the member's.
    pub fn rejects_directory(self) -> bool {
        matches!(
            self,
            Self::DataLost | Self::SecondCluster | Self::Copy | Self::CopyElsewhere
        )
    }
}

/// A refusal, with a reason for programs and a text for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    pub reason: RefusalReason,
    /// One line that says what is wrong and what to do.
    pub text: String,
}

impl Refused {
    /// Refuses a node that has lost data since `witness` met it.
    pub(crate) fn data_lost(node: u64, lost: LostHistory, witness: u64) -> Refused {
        Refused {
            reason: RefusalReason::DataLost,
            text: format!(
                "node {node} has {lost}; it has lost votes and acknowledged log entries, says \
                 node {witness}: mount or restore its newest data directory; if that is lost for \
                 good, {}",
                replace_advice(node)
            ),
        }
    }

    /// Stops a node because its leader has another entry in place of a committed one. Either history may be
    /// the wanted one, so the data directory stays usable.
    pub(crate) fn two_histories(node: u64, index: raft::LogIndex, leader: u64) -> Refused {
        Refused {
            reason: RefusalReason::OtherHistory,
            text: format!(
                "node {node} and its leader, node {leader}, have two histories that differ at the \
                 committed entry {index}, as after volumes were restored from different moments: \
                 to keep this node's data, stop all nodes and give this directory to `quorate \
                 recover --force-new-cluster`; to keep the leader's, {}",
                replace_advice(node)
            ),
        }
    }

    /// Refuses a node whose cluster was founded after it had lost the data of the first one.
    pub(super) fn second_cluster(node: u64, witness: u64) -> Refused {
        Refused {
            reason: RefusalReason::SecondCluster,
            text: format!(
                "node {node} belongs to a second cluster, founded after its data directory was \
                 lost; the first one still exists, says node {witness}: mount or restore the \
                 first data directory; if that is lost for good, {}",
                replace_advice(node)
            ),
        }
    }
}

/// Returns the advice for a node whose data is lost for good.
fn replace_advice(node: u64) -> String {
    format!(
        "start a new node in its place: `quorate serve --join HOST:PORT --replace {node}` with a \
         new --data-dir"
    )
}

impl fmt::Display for Refused {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}
