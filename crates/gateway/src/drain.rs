//! Sends the clients of a node that stops or is being removed to other nodes, so that they see no error.
//!
//! First the node gives *notice*. It is unready, Sentinels name another master, and it tells the clients that can be
//! told. It still serves all others. Then it closes the remaining connections.
//!
//! A client may send a request just as its connection closes. That request does not run, but a client that repeats
//! nothing gets an error. So the node closes each connection at the safest point that it can find in time:
//!
//! | from | point | reason |
//! |---|---|---|
//! | the end of the notice | a PING, or a quiet moment | A pool that checks its connections then takes another one. |
//! | [`QUIET_US`] later | just after a reply | The next request is as far away as it can be. |
//! | the end of the closing time | as soon as nothing is in flight | The client is never idle, or waits for a key. |

/// A connection is quiet after this time without traffic. The drain also outlasts its last client by this time.
pub(crate) const QUIET_US: u64 = 250_000;

/// The time for the last replies, after the closing time.
const LAST_REPLIES_US: u64 = 1_000_000;

/// The lengths of the phases of a drain. Without a notice, a node does not drain.
#[derive(Clone, Copy, Debug, Default)]
pub struct DrainTimes {
    pub notice_us: u64,
    pub closing_us: u64,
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

/// The phases of a running drain, in their order. Each also does what those before it do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Notice,
    /// The second half of the notice, in which balancers know of it.
    LateNotice,
    ClosingQuiet,
    ClosingAnswered,
    ClosingAll,
}
