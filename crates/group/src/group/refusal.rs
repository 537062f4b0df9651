//! The reasons why a node refuses a change of the members or a step between regions.
//!
//! A reply carries only the text, and tools meet nodes of older releases. So a released text never changes.

use raft::{LogIndex, MembershipError, NodeId, Term, TransferError};

use crate::entry::features::FeatureLevelError;

/// The most by which a requested id may exceed the next free one.
pub(super) const ID_LEAP_MAX: u64 = 1000;

/// A refused request, which has had no effect. Its text is the error reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeRefusal {
    /// Holds [`crate::Group::not_leader_error`].
    #[error("{0}")]
    NotLeader(String),
    #[error("ERR syntax error")]
    Syntax,
    #[error("ERR {0}, nothing was changed")]
    Membership(#[from] MembershipError),
    #[error("ERR {0}, nothing was changed")]
    Transfer(#[from] TransferError),
    #[error("ERR {0}, nothing was changed")]
    Level(#[from] FeatureLevelError),
    #[error("ERR a change of members is under way, nothing was changed: try again when it is done")]
    Unsettled,
    #[error(
        "ERR node {id} is not a member{}: the members are {members}",
        if *.was_member { "; it was one before, and its id is not used again" } else { "" }
    )]
    NoMember {
        id: u64,
        was_member: bool,
        members: String,
    },

    #[error(
        "ERR node {0} is a standby: only a voter can lead; `quorate switchover` moves the votes"
    )]
    SuccessorIsStandby(u64),
    #[error("ERR node {0} is a learner: only a voter can lead; QUORATE PROMOTE {0} makes it one")]
    SuccessorIsLearner(u64),
    #[error("ERR node {0} is stopping: it cannot take over; choose another node")]
    SuccessorStops(u64),
    #[error(
        "ERR node {0} does not answer: it cannot take over; start it, or repair its connection"
    )]
    SuccessorIsSilent(u64),

    #[error(
        "ERR this node has no address for other nodes: set peer-bind, restart it, and then add the node"
    )]
    NoPeerPort,
    #[error(
        "ERR node {0} is a member at this address already, nothing was changed; if it lost its data, \
         join with --replace {0}, or remove it first"
    )]
    AddressTaken(u64),
    #[error(
        "ERR id {id} was used before, and ids are never reused: the next free one is {next_id}"
    )]
    IdUsed { id: u64, next_id: u64 },
    #[error(
        "ERR id {id} is far above the next free one, {next_id}, nothing was changed: the ids between \
         could never be used; choose one up to {}",
        .next_id.saturating_add(ID_LEAP_MAX)
    )]
    IdLeaps { id: u64, next_id: u64 },
    #[error(
        "ERR node {0} answers, nothing was changed: only a dead node can be replaced; to move one, add \
         the new node first and then remove the old one"
    )]
    ReplacedIsAlive(u64),
    #[error(
        "ERR node {new} is already replacing node {old}, nothing was changed: start it, or replace it \
         if it is lost too"
    )]
    ReplacedTwice { old: u64, new: u64 },
    #[error(
        "ERR node {0} is being removed already, nothing was changed: add the new node without \
         replacing another"
    )]
    ReplacedLeaves(u64),

    #[error("ERR node {0} is a learner already")]
    DemotedIsLearner(u64),
    #[error("ERR node {0} is being removed, nothing was changed: add a new node in its place")]
    PromotedLeaves(u64),
    #[error(
        "ERR node {0} is a standby, nothing was changed: `quorate switchover` gives its region the votes"
    )]
    PromotedIsStandby(u64),
    #[error(
        "ERR node {0} was not heard from yet, nothing was changed: start it first, and wait until it \
         has caught up"
    )]
    PromotedIsUnheard(u64),
    #[error("ERR node {0} is the only voter, nothing was changed: add another node first")]
    OnlyVoter(u64),
    #[error(
        "ERR only {alive} of the {voters} remaining voters answer, and {needed} are needed: the quorum \
         would be lost, nothing was changed; bring the others back, or remove them first"
    )]
    LosesQuorum {
        alive: usize,
        voters: usize,
        needed: usize,
    },
    #[error(
        "ERR all {alive} voters that answer would then be needed, so one more failure would stop all \
         reads and writes, nothing was changed; FORCE does it all the same"
    )]
    NeedsForce { alive: usize },

    #[error(
        "ERR no node follows in the region {}, nothing was changed: `quorate status` lists the regions",
        .0.escape_debug()
    )]
    EmptyRegion(String),
    #[error(
        "ERR node {0} is not ready, nothing was changed: wait with `quorate status --wait standby`, or remove it"
    )]
    StandbyNotReady(u64),
    #[error("ERR this node was not sealed: {0}")]
    Seal(Obstacle),
    #[error("ERR this node is not sealed for era {0}, nothing was changed")]
    NotSealed(u32),
    #[error("ERR this node hears node {0} lead the other region, nothing was changed")]
    OldLeader(u64),
    #[error("ERR this node is neither superseded nor sealed, nothing was changed")]
    NotStopped,
    #[error("ERR a node rejoins under a new id, nothing was changed")]
    RejoinsUnderOldId,
}

/// The reason why a node takes no part in a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("it is superseded")]
    Superseded,
    #[error("its log does not list it in a region")]
    NoRegion,
    #[error("it is loading a snapshot")]
    LoadsSnapshot,
    #[error("it hears a leader")]
    HearsLeader,
    #[error("another failover has sealed it")]
    SealedAlready,
    #[error("the era is too far ahead")]
    EraLeaps,
}

impl ChangeRefusal {
    /// Reads an error reply. Returns `None` unless it is one of the refusals that a tool acts on.
    pub fn recognize(reply: &str) -> Option<ChangeRefusal> {
        // None of these has more than one number.
        let mut digits = reply.split(|it: char| !it.is_ascii_digit());
        let number: u64 = digits.find_map(|it| it.parse().ok()).unwrap_or(0);
        let (to, term, index) = (NodeId(number), Term(number), LogIndex(number));
        let known = [
            ChangeRefusal::Unsettled,
            MembershipError::InProgress { index }.into(),
            MembershipError::Joint.into(),
            MembershipError::NewLeader { term }.into(),
            MembershipError::Transferring { to }.into(),
            TransferError::InProgress { to }.into(),
            ChangeRefusal::StandbyNotReady(number),
            ChangeRefusal::NeedsForce {
                alive: number as usize,
            },
        ];
        known.into_iter().find(|it| it.to_string() == reply)
    }

    /// Returns true if the cluster ends the cause by itself, so that the request can be repeated.
    pub fn is_passing(&self) -> bool {
        matches!(
            self,
            ChangeRefusal::Unsettled
                | ChangeRefusal::Transfer(TransferError::InProgress { .. })
                | ChangeRefusal::Membership(
                    MembershipError::InProgress { .. }
                        | MembershipError::Joint
                        | MembershipError::NewLeader { .. }
                        | MembershipError::Transferring { .. }
                )
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_replies_of_release_0_6_are_recognized() {
        let passing = [
            "ERR a change of members is under way, nothing was changed: try again when it is done",
            "ERR the change of members at 61 is still under way; try again when it is done, nothing was changed",
            "ERR the last change of members is still under way; try again when it is done, nothing was changed",
            "ERR the leader of t4294967297 has not committed anything of its own term yet; try again, nothing was changed",
            "ERR leadership is being transferred to n2, nothing was changed",
            "ERR leadership is being transferred to n2 already, nothing was changed",
        ];
        for reply in passing {
            let refusal = ChangeRefusal::recognize(reply);
            assert!(refusal.is_some_and(|it| it.is_passing()), "{reply}");
        }
        for (reply, refusal) in [
            (
                "ERR node 12 is not ready, nothing was changed: wait with `quorate status --wait standby`, or remove it",
                ChangeRefusal::StandbyNotReady(12),
            ),
            (
                "ERR all 2 voters that answer would then be needed, so one more failure would stop all reads and \
                 writes, nothing was changed; FORCE does it all the same",
                ChangeRefusal::NeedsForce { alive: 2 },
            ),
        ] {
            assert!(!refusal.is_passing());
            assert_eq!(ChangeRefusal::recognize(reply), Some(refusal));
        }
    }

    #[test]
    fn a_quoted_fragment_is_no_refusal() {
        let region = "a change of members is under way".to_owned();
        let reply = ChangeRefusal::EmptyRegion(region).to_string();
        assert_eq!(ChangeRefusal::recognize(&reply), None);
    }
}
