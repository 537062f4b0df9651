//! A request as the relay gets it.

use group::entry::batch::Watch;
use kv::ScriptDigest;
use kv::routing::Need;

use crate::channel::Context;
use crate::job::{Job, Operation, PipelineOrder};

/// A request with the facts of its session.
pub struct Request<'a> {
    pub operation: Operation<'a>,
    /// `None` for an operation that is split. It must [be divisible](Operation::is_divisible), or [migrate keys](crate::migrates_keys).
    pub need: Option<Need>,
    /// True if the operation may use any keys. Its need is then [`Need::FirstShard`].
    pub crosses: bool,
    /// True if it crosses, is divisible and only reads. It then borrows only if its keys keep changing.
    pub is_joint_read: bool,
    /// True if the relay has watched keys for the session.
    pub has_watches: bool,
    /// The keys that the session has watched itself. Only EXEC has them.
    pub own_watches: &'a [Watch],
    /// `None` if the client has the context of its last request, as it must while that is in flight.
    pub context: Option<Context>,
    /// Present if it has a number in the client's [`Session`].
    pub numbering: Option<Numbering>,
    /// Finds a script in this node's own shard.
    pub source_of: &'a dyn Fn(&ScriptDigest) -> Option<Vec<u8>>,
}

/// The replicated session of a sidecar's client, in this node's shard.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    pub id: u64,
    pub user: u64,
    pub secret: u64,
    pub generation: u32,
    /// The lowest number whose request an earlier link may have run, or 0.
    pub first_doubt: u64,
    /// True if its sidecar resumes it before it uses another node, which could miss that a branch is closed.
    pub may_close: bool,
}

/// The place of a request in its session.
#[derive(Clone, Copy, Debug)]
pub struct Numbering {
    pub number: u64,
    /// The sidecar has all replies up to this number.
    pub acknowledged: u64,
    /// False if this node will add to the shard's reply.
    pub is_kept: bool,
    /// The time after which its sidecar may have given it up. A write must enter the log before that.
    pub limit_us: u64,
}

/// The place of a request among the others of its client.
#[derive(Clone, Copy, Debug)]
pub struct Pipelining {
    pub order: PipelineOrder,
    /// Replaces [`Request::runs_alone`]. It may also be false for a command that is a joint read, and for a write
    /// transaction that has no watches and names all its keys.
    pub runs_alone: bool,
    /// True if its keys may be lent only to save rounds.
    pub may_move: bool,
    /// True if more of the client's input has arrived.
    pub is_followed: bool,
}

impl Request<'_> {
    /// Returns true if no later request of the client may start before this one is answered.
    pub fn runs_alone(&self) -> bool {
        self.is_joint_read || Job::runs_alone(&self.operation, self.need)
    }
}
