//! Admission: decides in the handshake whether two nodes may exchange Raft messages.
//!
//! Each node identifies itself in a [`Hello`], and checks the other by the same rules. The acceptor
//! applies [`judge_hello`], and the dialler [`judge_welcome`]. Both are pure functions, which the
//! server and the simulator share. Only the dialler knows which address it has reached, so the
//! acceptor takes a greeting as a claim: see `claims`.
//!
//! # Evidence comes first
//!
//! A node that lost its data directory has forgotten its votes and acknowledged entries. It may
//! even lead a second, empty cluster. So one check comes before leadership and membership: does
//! either node remember a conflicting run of the other ([`runs`])? If so, the other node stops.
//!
//! If both remember a conflicting run, two clusters with the same name have met. This happens when
//! one installation takes over an address of another. Their [`history`](Hello::history) differs, so
//! they refuse each other, and neither stops.
//!
//! A member may never have met the node that it dials. If a one-node cluster answers under that
//! node's id, it must stop anyway. It needs no votes, so a mere refusal would not keep it from
//! serving.
//!
//! # Other refusals
//!
//! - A node of **another cluster**. If the address lists of two clusters were mixed up, they would
//!   elect one leader and merge two histories.
//! - A **node id** that this or another live process uses. Two processes with one id could vote
//!   twice in a term (Raft paper, section 5.2).
//! - A node that was **removed**: a committed entry assigned its id, and no member has it any more.
//!   It is told, and stops for good instead of retrying forever (Raft thesis, section 4.2.3).
//! - An **unknown** id. Only a leader or a sole member refuses it, because they know all members.
//!   Other nodes may lag, and the unknown node may be their leader.
//! - A node whose program does not support the cluster's **feature level** ([`FeatureLevels`]). It
//!   could not apply the entries, so it must not vote.
//! - A node at an address that should lead to **another node**.
//! - A node of a **protocol version** that this release does not speak, older or newer, or of a
//!   release that does not know the floor of the feature levels.

pub mod claims;
mod refusal;
pub mod runs;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use raft::{ClusterId, NodeId};
use wal::PeerRun;

use crate::entry::features::{FeatureLevelError, FeatureLevels};

use self::runs::LostHistory;

pub use self::refusal::{RefusalReason, Refused};

/// The newest peer protocol of this release.
pub const PROTOCOL_VERSION: u32 = 6;

/// The oldest peer protocol of this release.
pub const PROTOCOL_VERSION_MIN: u32 = 6;

/// The greeting with which a node identifies itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// The newest protocol it speaks.
    pub protocol_version: u32,
    /// The oldest protocol it speaks.
    pub protocol_version_min: u32,
    pub cluster: ClusterId,
    /// The name of its cluster, for the refusal's text only.
    pub cluster_name: String,
    pub node: NodeId,
    /// The node that the sender expects at the other end.
    pub target: NodeId,
    /// The purpose of the connection. Only a `Hello` says it; a `Welcome` repeats it.
    pub purpose: Purpose,
    /// The number of starts on this data directory.
    pub incarnation: u64,
    /// Random for each start. Distinguishes two processes with the same id and incarnation.
    pub process: u64,
    /// Random for each new data directory. Zero if unknown.
    pub directory: u64,
    pub client_addr: String,
    /// Its Sentinel port, or 0 if it has none.
    pub sentinel_port: u16,
    /// The address of its direct port. Empty if it has none.
    pub direct_addr: String,
    /// Empty if unknown.
    pub peer_addr: String,
    /// Its software version.
    pub version: String,
    /// The feature levels that it knows.
    pub levels: FeatureLevels,
    /// Drawn at random when the cluster was founded. Distinguishes clusters with the same name and
    /// id. Zero if unknown.
    pub history: u64,
    /// The newest run of the addressed node that it has met.
    pub remembered: Option<PeerRun>,
}

impl Hello {
    /// Returns the node's current run.
    pub fn run(&self) -> PeerRun {
        PeerRun {
            node: self.node.0,
            incarnation: self.incarnation,
            process: self.process,
            directory: self.directory,
        }
    }
}

/// The purpose of a peer connection. The discriminant is its wire code.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[repr(u32)]
pub enum Purpose {
    /// Raft's messages, and those of gateways. A node has at most one such connection to another.
    #[default]
    Messages = 0,
    /// One snapshot, from the dialler to the acceptor: see `server::peer::transfer`.
    Snapshot = 1,
    /// The question of a node without data, before it founds or joins a cluster: see [`crate::founding`].
    Question = 2,
    /// Messages between shards, from the dialler to the acceptor. Either may belong to any cluster.
    Link = 3,
}

impl Purpose {
    pub fn from_code(code: u32) -> Option<Purpose> {
        match code {
            0 => Some(Purpose::Messages),
            1 => Some(Purpose::Snapshot),
            2 => Some(Purpose::Question),
            3 => Some(Purpose::Link),
            _ => None,
        }
    }
}

/// The members of the cluster, as far as this node knows them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberList {
    pub members: BTreeSet<NodeId>,
    /// All lower ids have been assigned. A lower id that is not a member was removed.
    pub ids_used_below: u64,
    /// True if this node leads and has applied all earlier commits, so its list is complete.
    pub is_leader: bool,
    /// The applied feature level, or zero if unknown. The cluster's level may be higher by now.
    pub feature_level: u32,
}

impl MemberList {
    /// Returns true if `own` is the only member. No other can be added without an entry on its disk.
    fn is_only(&self, own: NodeId) -> bool {
        self.members.iter().eq([&own])
    }

    /// Returns the reason for `own` to refuse `node`, if there is one.
    fn refusal(&self, own: NodeId, node: NodeId) -> Option<RefusalReason> {
        match () {
            () if self.members.contains(&node) => None,
            () if node.0 < self.ids_used_below => Some(RefusalReason::Removed),
            () if self.is_leader || self.is_only(own) => Some(RefusalReason::UnknownNode),
            () => None,
        }
    }
}

/// An existing connection from the same node id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LivePeer {
    /// The process at its other end.
    pub process: u64,
}

/// The outcome of a failed handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Denial {
    /// The other node is refused. The reason tells it if it must stop.
    Refuse(Refused),
    /// This node must stop, because the other remembers a run that it has forgotten.
    Stop(Refused),
}

impl Denial {
    /// Returns the refusal to send to the other node.
    pub fn answer(&self, ours: &Hello) -> Refused {
        match self {
            Denial::Refuse(refused) => refused.clone(),
            Denial::Stop(_) => Refused {
                reason: RefusalReason::OtherHistory,
                text: format!("node {} has lost its data, and stops", ours.node.0),
            },
        }
    }
}

/// Decides whether the acceptor admits the dialler. `known` is the dialler's newest run that this
/// node has met. `live` is a recently active connection from the same node id.
///
/// Returns the dialler's run if it is new. It must be recorded durably before any message flows.
///
/// # Errors
/// Fails if either node must refuse the other.
pub fn judge_hello(
    ours: &Hello,
    members: &MemberList,
    known: Option<PeerRun>,
    live: Option<LivePeer>,
    hello: &Hello,
) -> Result<Option<PeerRun>, Denial> {
    if is_second_cluster(ours, members, hello) {
        let refused = Refused::second_cluster(hello.target.0, hello.node.0);
        return Err(Denial::Stop(refused));
    }
    judge_identity(ours, hello).map_err(Denial::Refuse)?;
    if let Some(live) = live
        && live.process != hello.process
    {
        return Err(Denial::Refuse(Refused {
            reason: RefusalReason::DuplicateNode,
            text: format!(
                "node id {} is in use by another running process: two nodes must never share an id; \
                 stop one of them",
                hello.node.0
            ),
        }));
    }
    let run = judge_history(ours, members, known, hello)?;
    judge_membership(ours, members, hello).map_err(Denial::Refuse)?;
    Ok(run)
}

/// Decides whether the dialler accepts the node that answered. `expected` is the member whose
/// address was dialled. `known` is the newest run of the answering node that this node has met.
///
/// Returns the other node's run if it is new. The caller must record it durably before any message
/// flows.
///
/// # Errors
/// Fails if either node must refuse the other.
pub fn judge_welcome(
    ours: &Hello,
    members: &MemberList,
    known: Option<PeerRun>,
    expected: NodeId,
    welcome: &Hello,
) -> Result<Option<PeerRun>, Denial> {
    judge_identity(ours, welcome).map_err(Denial::Refuse)?;
    let run = judge_history(ours, members, known, welcome)?;
    judge_membership(ours, members, welcome).map_err(Denial::Refuse)?;
    if welcome.node != expected {
        return Err(Denial::Refuse(Refused {
            reason: RefusalReason::WrongTarget,
            text: format!(
                "the address of node {} was answered by node {}: correct the list of members",
                expected.0, welcome.node.0
            ),
        }));
    }
    Ok(run)
}

/// Returns true if this node lost a member's data directory and then founded a one-node cluster.
///
/// A node that joined got its id from the cluster. Restarted alone without data, it calls itself
/// node 1. The members still dial its old id, and find another cluster at its address.
fn is_second_cluster(ours: &Hello, members: &MemberList, theirs: &Hello) -> bool {
    let is_alone = members.is_only(ours.node);
    let is_other = ours.history != 0 && theirs.history != 0 && ours.history != theirs.history;
    let is_looked_for = theirs.target != ours.node && theirs.remembered.is_some();
    let is_known = theirs.cluster == ours.cluster;
    is_alone && is_other && is_looked_for && is_known
}

/// Compares what the two nodes remember of each other. See "Evidence comes first" above.
fn judge_history(
    ours: &Hello,
    members: &MemberList,
    known: Option<PeerRun>,
    theirs: &Hello,
) -> Result<Option<PeerRun>, Denial> {
    let remembered = theirs.remembered.filter(|_| theirs.target == ours.node);
    let judged = runs::judge(known, theirs.run());
    let judged_by_them = runs::judge(remembered, ours.run());
    let is_same = ours.history == 0 || theirs.history == 0 || ours.history == theirs.history;
    let is_sought_alone = members.is_only(ours.node) && theirs.target == ours.node;
    let (us, they) = (ours.node.0, theirs.node.0);
    match (judged, judged_by_them) {
        (Err(lost), _) if is_same => Err(Denial::Refuse(Refused::data_lost(they, lost, us))),
        (Ok(_), Err(lost)) if is_same => Err(Denial::Stop(Refused::data_lost(us, lost, they))),
        (Err(_), Ok(_)) => Err(Denial::Refuse(Refused::second_cluster(they, us))),
        (Ok(_), Err(_)) => Err(Denial::Stop(Refused::second_cluster(us, they))),
        (Ok(run), Ok(_)) if is_same => {
            // A leader knows every assigned id, unless it is deposed or has lost data. A cluster of
            // one cannot be deposed, and a deposed leader would not have let the other node in
            // before.
            let is_unknown =
                members.refusal(ours.node, theirs.node) == Some(RefusalReason::UnknownNode);
            let was_member = remembered.is_some() || (is_sought_alone && theirs.history != 0);
            match members.is_leader && is_unknown && was_member {
                true => Err(Denial::Stop(Refused::data_lost(
                    us,
                    LostHistory::Member,
                    they,
                ))),
                false => Ok(run),
            }
        }
        (Ok(_), Ok(_)) if is_sought_alone => Err(Denial::Stop(Refused::second_cluster(us, they))),
        _ => Err(Denial::Refuse(Refused {
            reason: RefusalReason::OtherHistory,
            text: format!(
                "node {us} and node {they} belong to two clusters of the same name ({}) and id \
                 that hold different data: keep them apart, or use `quorate status` to find the \
                 right one and stop the other",
                ours.cluster_name
            ),
        })),
    }
}

/// Refuses a node that has no peer protocol in common with this one, or does not know the floor. A link needs no
/// other check, because each of its messages names its sender.
///
/// # Errors
/// Fails if one of the two releases is too old for the other.
pub fn judge_protocol(ours: &Hello, theirs: &Hello) -> Result<(), Refused> {
    // `RefusalReason::FeatureLevel` would stop the other node, so one early upgrade would stop a whole cluster.
    if theirs.levels.newest < ours.levels.floor() {
        return refuse(
            RefusalReason::ProtocolTooOld,
            format!(
                "node {} ({}) is too old to work with node {} ({}): upgrade to release {} first, or stop all \
                 nodes and upgrade them together",
                theirs.node.0,
                theirs.version,
                ours.node.0,
                ours.version,
                levels::RELEASES[levels::OLDEST_SERVED as usize - 1]
            ),
        );
    }
    if theirs.protocol_version < ours.protocol_version_min {
        return refuse(
            RefusalReason::ProtocolTooOld,
            format!(
                "node {} ({}) speaks peer protocol {}, node {} ({}) needs at least {}: upgrade node {}",
                theirs.node.0,
                theirs.version,
                theirs.protocol_version,
                ours.node.0,
                ours.version,
                ours.protocol_version_min,
                theirs.node.0
            ),
        );
    }
    if theirs.protocol_version_min > ours.protocol_version {
        return refuse(
            RefusalReason::ProtocolTooNew,
            format!(
                "node {} ({}) needs peer protocol {}, node {} ({}) speaks at most {}: upgrade node {}",
                theirs.node.0,
                theirs.version,
                theirs.protocol_version_min,
                ours.node.0,
                ours.version,
                ours.protocol_version,
                ours.node.0
            ),
        );
    }
    Ok(())
}

/// Checks the other node's identity. The protocol version comes first, because no other field can
/// be trusted if it is unsupported.
fn judge_identity(ours: &Hello, theirs: &Hello) -> Result<(), Refused> {
    judge_protocol(ours, theirs)?;
    if theirs.cluster != ours.cluster {
        return refuse(
            RefusalReason::WrongCluster,
            format!(
                "node {} belongs to cluster {:?} ({:016x}), node {} to cluster {:?} ({:016x}): correct the list \
                 of members",
                theirs.node.0,
                theirs.cluster_name,
                theirs.cluster.0,
                ours.node.0,
                ours.cluster_name,
                ours.cluster.0
            ),
        );
    }
    if theirs.process == ours.process {
        return refuse(
            RefusalReason::SelfConnection,
            format!(
                "the address of another member leads back to node {} itself: correct the list of members",
                ours.node.0
            ),
        );
    }
    if theirs.node == ours.node {
        return refuse(
            RefusalReason::DuplicateNode,
            format!(
                "two running processes use node id {}: give each node its own id",
                ours.node.0
            ),
        );
    }
    Ok(())
}

/// Refuses a node that is not a member, does not know the cluster's feature level, or dialled
/// another node.
fn judge_membership(ours: &Hello, members: &MemberList, theirs: &Hello) -> Result<(), Refused> {
    if let Some(reason) = members.refusal(ours.node, theirs.node) {
        let text = match reason {
            RefusalReason::Removed => format!(
                "node {} was removed from the cluster, says node {}: ids are never reused; to add \
                 this machine as a new node, start it with --join and a new --data-dir",
                theirs.node.0, ours.node.0
            ),
            _ => format!(
                "node {} is not a member of this cluster, says its leader, node {}: it was never \
                 added; `quorate serve --join HOST:PORT` adds a new node",
                theirs.node.0, ours.node.0
            ),
        };
        return refuse(reason, text);
    }
    judge_levels(ours, members, theirs)?;
    if theirs.target != ours.node {
        return refuse(
            RefusalReason::WrongTarget,
            format!(
                "node {} took node {} for node {}: correct the list of members",
                theirs.node.0, ours.node.0, theirs.target.0
            ),
        );
    }
    Ok(())
}

/// Refuses a release that does not support the cluster's feature level. Levels never fall, so any
/// node can detect a release that is too old. Only the leader can detect one that is too new,
/// because followers may lag.
fn judge_levels(ours: &Hello, members: &MemberList, theirs: &Hello) -> Result<(), Refused> {
    let (level, id) = (members.feature_level, theirs.node.0);
    let (who, release) = (ours.node.0, &theirs.version);
    let levels = theirs.levels;
    let text = match theirs.levels.check(level) {
        Err(FeatureLevelError::Newer { newest, .. }) => format!(
            "this cluster runs at feature level {level}, says node {who}; node {id} ({release}) \
             knows {newest}: install a newer Quorate on node {id}"
        ),
        Err(_) if members.is_leader => format!(
            "this cluster runs at feature level {level}, says node {who}; node {id} ({release}) \
             needs {}: first install the previous Quorate on all nodes, and wait until the level \
             has risen",
            levels.least
        ),
        _ => return Ok(()),
    };
    refuse(RefusalReason::FeatureLevel, text)
}

fn refuse<T>(reason: RefusalReason, text: String) -> Result<T, Refused> {
    Err(Refused { reason, text })
}
