//! Tells a member from a process that runs on a copy of its data directory.
//!
//! A copy knows all that its original knew, so no greeting can tell them apart. The network can:
//! **a member is the process that answers when we dial its address.** A node therefore records a run
//! only on a connection that it has dialled. An incoming greeting of any other run is a *claim*. It
//! is answered at once, because the other node's dial must confirm us in the same way.
//!
//! A claim can get its sender refused, but changes nothing else. Its messages wait, and its evidence
//! against us does not count. If that evidence is true, our own dial hears it again.
//!
//! While the original is down, a copy at a new address looks like a member that has moved. Only its log can
//! betray it: see [`judge_move`].

use raft::LogIndex;
use wal::PeerRun;

use super::{
    Denial, Hello, LivePeer, MemberList, RefusalReason, Refused, judge_hello, judge_identity,
};

/// The process to which this node's own dial for a member is connected. Its run is the recorded one.
#[derive(Debug, Clone, Copy)]
pub struct Original<'a> {
    /// The peer address that it announces.
    pub peer_addr: &'a str,
    /// True if it has answered a ping that was sent after the greeting arrived.
    pub has_answered: bool,
}

/// The standing of a dialler that is not refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// This node's own dial has met the process. Its messages may flow.
    Member,
    /// Welcome it, dial the member, and judge the greeting again.
    Claimant,
    /// Another process was just at the member's address. Ping it, and judge the greeting again.
    Contested,
}

/// Judges an incoming greeting. The other arguments are those of [`judge_hello`].
///
/// # Errors
/// Fails if either node must refuse the other.
pub fn judge_claim(
    ours: &Hello,
    members: &MemberList,
    known: Option<PeerRun>,
    live: Option<LivePeer>,
    original: Option<Original<'_>>,
    hello: &Hello,
) -> Result<Standing, Denial> {
    let is_other_start =
        |it: PeerRun| it.directory == hello.directory && it.process != hello.process;
    if let Some(original) = original
        && known.is_some_and(is_other_start)
    {
        judge_identity(ours, hello).map_err(Denial::Refuse)?;
        // A directory has a lock, so two processes that live at once have two directories.
        return match original.has_answered {
            true => Err(Denial::Refuse(copy_refusal(ours, original, hello))),
            false => Ok(Standing::Contested),
        };
    }
    // This node cannot dial a node that it has forgotten, so it must believe that greeting. It has not forgotten a
    // removed node, and cannot tell before it has read its log.
    let is_forgotten = hello.node == ours.node
        || (!members.members.contains(&hello.node)
            && (1..=hello.node.0).contains(&members.ids_used_below));
    match judge_hello(ours, members, known, live, hello) {
        Ok(None) => Ok(Standing::Member),
        Ok(Some(_)) => Ok(Standing::Claimant),
        Err(Denial::Stop(_)) if !is_forgotten && known != Some(hello.run()) => {
            let (us, they) = (ours.node.0, hello.node.0);
            Err(Denial::Refuse(Refused {
                reason: RefusalReason::OtherHistory,
                text: format!(
                    "node {they} remembers another run of node {us}, so one of them runs on a copy \
                     of its data directory; node {us} stops only if it hears that at the recorded \
                     address of node {they}"
                ),
            }))
        }
        Err(denial) => Err(denial),
    }
}

/// Judges a claimant at a new address, whose log ends at `last`. The member has told this node that its disk holds
/// the committed entry `kept`.
///
/// # Errors
/// Fails if the claimant lacks that entry.
pub fn judge_move(
    ours: &Hello,
    hello: &Hello,
    last: LogIndex,
    kept: LogIndex,
) -> Result<(), Denial> {
    if last >= kept {
        return Ok(());
    }
    Err(Denial::Refuse(Refused {
        reason: RefusalReason::CopyElsewhere,
        text: format!(
            "node {} at {} runs on an old copy of its data directory, because its log ends at entry {last}, \
             and the member had entry {kept}, says node {}: leave this one stopped, and start the original",
            hello.node.0, hello.peer_addr, ours.node.0
        ),
    }))
}

fn copy_refusal(ours: &Hello, original: Original<'_>, copy: &Hello) -> Refused {
    Refused {
        reason: match copy.peer_addr == original.peer_addr {
            true => RefusalReason::Copy,
            false => RefusalReason::CopyElsewhere,
        },
        text: format!(
            "node {} runs twice, on copies of one data directory, and the member is the one at {}, \
             says node {}: leave this one stopped; `quorate recover --force-new-cluster` can still \
             read its data",
            copy.node.0, original.peer_addr, ours.node.0
        ),
    }
}
