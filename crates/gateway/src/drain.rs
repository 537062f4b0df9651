//! Sends the clients of a node that stops or is being removed to other nodes.
//!
//! First the node gives *notice*. It is unready, Sentinels name another master, and it tells the clients that can be
//! told. It still serves all others. Then it closes the remaining connections, by one rule:
//!
//! **A connection closes when its client has all its replies, and is not within a pipeline.**
//!
//! A pipeline may arrive in pieces, so it has ended only when its client has sent nothing for [`QUIET_US`]. A busy
//! client is never that quiet, so the node holds its requests back. The client sends the rest of
//! its pipeline, and waits. Then the node runs the whole pipeline, answers it, and closes. A client
//! that repeats a failed pipeline would otherwise double the writes at its start. [`Held`] says
//! which requests count as a pipeline. An open transaction is neither held back nor closed.
//!
//! A request that arrives after that point does not run, and a client that repeats nothing gets an error. A pool that
//! checks its connections with PING avoids that error, because the node closes instead of answering the check.
//!
//! Redisson is the one exception: a client that asks for it by its name is sent on with an error.
//!
//! The [later phases](Phase) close the connections of clients that never pause, or that wait for a key.

/// A client is quiet after this time without a request. The drain also outlasts its last client by this time.
pub(crate) const QUIET_US: u64 = 250_000;

/// The time for the last replies, after the closing time.
const LAST_REPLIES_US: u64 = 1_000_000;

/// The requests that wait until their client is quiet, because more of their pipeline may follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Held {
    Nothing,
    /// The requests of a client that has just sent one before it had the reply to another.
    Pipelines,
    #[default]
    All,
}

/// The lengths of the phases of a drain. Without a notice, a node does not drain.
#[derive(Clone, Copy, Debug, Default)]
pub struct DrainTimes {
    pub notice_us: u64,
    pub closing_us: u64,
    /// The requests that wait during the first half of the closing time.
    pub held: Held,
}

impl DrainTimes {
    pub(crate) fn total_us(self) -> u64 {
        self.notice_us + self.closing_us + LAST_REPLIES_US
    }
}

/// The progress of the drain. A process drains at most once.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Drain {
    #[default]
    Unbegun,
    Running {
        began_us: u64,
        /// The last tick at which an application was connected.
        used_us: u64,
    },
    Ended,
}

/// The phases of a running drain, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Notice,
    /// The second half of the notice, in which balancers know of it.
    LateNotice,
    /// The first half of the closing time. [`Held`] requests wait until their client is quiet.
    ClosingQuiet,
    /// The second half. Requests run at once, and a connection closes when it has all its replies.
    ClosingAnswered,
    /// No request starts any more. A wait for a key and an open transaction lose their connection.
    ClosingAll,
}
