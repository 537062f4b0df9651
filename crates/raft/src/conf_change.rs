//! Membership changes: the requests, the resulting configurations, and their log entries.
//!
//! A change of one voter takes one step, because every old majority overlaps every new majority
//! (thesis, section 4.1). A change of several voters passes through a joint configuration, which
//! needs both majorities (paper, section 6). The leader leaves it automatically. Learners are part
//! of no quorum, so they come and go in one step.
//!
//! A voter must become a learner before it is removed. It thus keeps receiving the log until the
//! others can do without it.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;

use crate::error::MembershipError;
use crate::membership::{ConfDecodeError, ConfState, Fields};
use crate::types::NodeId;

/// A request for [`Raft::propose_membership`](crate::Raft::propose_membership).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MembershipChange {
    /// Adds a node that receives the log but is part of no quorum.
    AddLearner(NodeId),
    /// A learner that has caught up becomes a voter.
    Promote(NodeId),
    /// A voter becomes a learner.
    Demote(NodeId),
    RemoveLearner(NodeId),
    /// A learner that has caught up takes the place of a voter, which becomes a learner.
    Replace {
        old: NodeId,
        new: NodeId,
    },
    /// Switches to the voters and learners of this configuration. Its other fields are ignored.
    To(ConfState),
    /// Keeps all members and their roles. The entry carries only a context.
    Keep,
}

impl MembershipChange {
    /// Returns the configuration that follows `conf`: the target, or the joint one that leads to
    /// it.
    ///
    /// Fails if the change is invalid or dangerous. It does not check that nodes are alive or have
    /// caught up.
    pub fn apply_to(&self, conf: &ConfState) -> Result<ConfState, MembershipError> {
        if conf.is_joint() {
            return Err(MembershipError::Joint);
        }
        let target = self.target(conf)?;
        if *self == MembershipChange::Keep {
            return Ok(target);
        }
        check_target(conf, &target)?;
        Ok(step_towards(conf, target))
    }

    /// Returns the final configuration.
    fn target(&self, conf: &ConfState) -> Result<ConfState, MembershipError> {
        let mut target = ConfState {
            voters: conf.voters.clone(),
            learners: conf.learners.clone(),
            ..ConfState::default()
        };
        match self {
            MembershipChange::AddLearner(id) => {
                if conf.contains(*id) {
                    return Err(MembershipError::AlreadyAMember { id: *id });
                }
                target.learners.insert(*id);
            }
            MembershipChange::Promote(id) => promote(&mut target, *id)?,
            MembershipChange::Demote(id) => demote(&mut target, *id)?,
            MembershipChange::RemoveLearner(id) => {
                if !target.learners.remove(id) {
                    return Err(MembershipError::NotALearner { id: *id });
                }
            }
            MembershipChange::Replace { old, new } => {
                promote(&mut target, *new)?;
                demote(&mut target, *old)?;
            }
            MembershipChange::To(wanted) => {
                target.voters.clone_from(&wanted.voters);
                target.learners.clone_from(&wanted.learners);
            }
            MembershipChange::Keep => {}
        }
        Ok(target)
    }
}

impl fmt::Display for MembershipChange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MembershipChange::AddLearner(id) => write!(formatter, "add {id} as a learner"),
            MembershipChange::Promote(id) => write!(formatter, "promote {id}"),
            MembershipChange::Demote(id) => write!(formatter, "demote {id}"),
            MembershipChange::RemoveLearner(id) => write!(formatter, "remove {id}"),
            MembershipChange::Replace { old, new } => write!(formatter, "replace {old} by {new}"),
            MembershipChange::To(target) => write!(formatter, "have {target}"),
            MembershipChange::Keep => write!(formatter, "keep all members"),
        }
    }
}

fn promote(target: &mut ConfState, id: NodeId) -> Result<(), MembershipError> {
    if !target.learners.remove(&id) {
        return Err(MembershipError::NotALearner { id });
    }
    target.voters.insert(id);
    Ok(())
}

fn demote(target: &mut ConfState, id: NodeId) -> Result<(), MembershipError> {
    if !target.voters.remove(&id) {
        return Err(MembershipError::NotAVoter { id });
    }
    target.learners.insert(id);
    Ok(())
}

/// Checks that `target` is valid and may be reached from `conf`.
fn check_target(conf: &ConfState, target: &ConfState) -> Result<(), MembershipError> {
    if target.voters.is_empty() {
        return Err(MembershipError::NoVoters);
    }
    if let Some(what) = target.contradiction() {
        return Err(MembershipError::Contradiction { what });
    }
    if let Some(&id) = conf.voters.iter().find(|&&id| !target.contains(id)) {
        return Err(MembershipError::VoterWouldVanish { id });
    }
    let mut new_voters = target.voters.difference(&conf.voters);
    if let Some(&id) = new_voters.find(|id| !conf.learners.contains(id)) {
        return Err(MembershipError::NotALearner { id });
    }
    if (&target.voters, &target.learners) == (&conf.voters, &conf.learners) {
        return Err(MembershipError::NoChange);
    }
    Ok(())
}

/// Returns `target` if it may follow `conf` directly, otherwise the joint configuration.
fn step_towards(conf: &ConfState, target: ConfState) -> ConfState {
    if conf.voters.symmetric_difference(&target.voters).count() <= 1 {
        return target;
    }
    // Outgoing voters count until the joint configuration is left, so they cannot be learners yet.
    let (learners_next, learners): (BTreeSet<_>, BTreeSet<_>) = target
        .learners
        .into_iter()
        .partition(|id| conf.voters.contains(id));
    ConfState {
        voters: target.voters,
        learners,
        voters_outgoing: conf.voters.clone(),
        learners_next,
        auto_leave: true,
    }
}

/// The payload of an [`EntryKind::Membership`](crate::EntryKind::Membership) entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfChange {
    /// The configuration in force from this entry on.
    pub conf: ConfState,
    /// Opaque data from the caller of
    /// [`Raft::propose_membership`](crate::Raft::propose_membership). It is empty in the entry that
    /// leaves a joint configuration; the previous context then still applies.
    pub context: Bytes,
}

impl ConfChange {
    /// Encodes the payload: the configuration's length as a little-endian `u32`, the configuration
    /// ([`ConfState::encode`]), and the context.
    pub fn encode(&self) -> Bytes {
        let conf = self.conf.encode();
        let length = u32::try_from(conf.len()).expect("the configuration is smaller than 4 GiB");
        let mut bytes = Vec::with_capacity(4 + conf.len() + self.context.len());
        bytes.extend(length.to_le_bytes());
        bytes.extend(conf);
        bytes.extend_from_slice(&self.context);
        Bytes::from(bytes)
    }

    /// Decodes a payload written by [`ConfChange::encode`]. The context shares the payload's
    /// memory.
    pub fn decode(payload: &Bytes) -> Result<ConfChange, ConfDecodeError> {
        let length = ConfDecodeError::Length {
            found: payload.len(),
        };
        let mut rest = Fields(payload);
        let conf_bytes = u32::from_le_bytes(rest.take().ok_or(length)?);
        let conf_bytes = usize::try_from(conf_bytes).map_err(|_| length)?;
        let conf = rest.0.get(..conf_bytes).ok_or(length)?;
        let conf = ConfState::decode(conf)?;
        if conf.is_empty() {
            let what = "nobody belongs";
            return Err(ConfDecodeError::Contradiction { what });
        }
        Ok(ConfChange {
            conf,
            context: payload.slice(4 + conf_bytes..),
        })
    }
}
