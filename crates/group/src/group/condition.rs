//! The known conditions that keep a node from serving, and one table of their consequences.
//!
//! Several conditions can hold at once. Each question then gets the answer of the first one that
//! has an answer, in the order of [`Condition::ALL`]. A node without a condition can still be
//! unready, because only its [probe](super::health) knows the faults that nobody has listed.

use super::{Group, Obstacle};

/// A state of this node that keeps it from serving, or soon will.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Its own region has taken over without it.
    MissedFailover,
    /// The other region has taken over.
    Superseded,
    /// Its memory is full, and only its own spill disk takes no writes.
    Aside,
    /// It lacks committed entries, and its log has no room for them.
    BehindOnFullDisk,
    /// It has freed its keys for a snapshot.
    Emptied,
    /// It has waited for a disk for longer than a request may take.
    HungDisk,
    /// It has waited for a disk for half of `request-timeout`.
    SlowDisk,
    /// It is a standby, and further entries might end its process.
    OverfullStandby,
    /// Its data is from an old release, and has not risen to [`levels::OLDEST_SERVED`].
    BelowFloor,
}

/// The consequences of a condition.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// False if the node falls behind in applying the entries that the cluster commits.
    pub applies: bool,
    /// False if the node makes no further entries durable.
    pub stores_entries: bool,
    /// False if the node is unready whatever its probe says.
    pub may_be_ready: bool,
    pub takeover: Takeover,
    pub requests: Requests,
    /// The state that the status shows, if the condition has its own.
    pub state: Option<&'static str>,
    /// The cause, for `/readyz`, the log, and the error of a request that has waited in vain.
    pub cause: &'static str,
}

/// The part that a node can take in a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takeover {
    /// The condition is no reason to leave the node out.
    Possible,
    /// The node refuses the steps of a failover.
    Barred(Obstacle),
    /// A drill leaves the node out. As a voter, it would make the cluster evict or refuse writes.
    LacksMemory,
    /// A drill leaves the node out, because it could not store a vote.
    AwaitsDisk,
}

/// The treatment of reads and writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requests {
    /// They wait for `request-timeout`, because the condition may end by then.
    Wait,
    /// They get this error at once.
    Refused(&'static str),
    /// They get this error at once, and so do queued commands and requests for the map of slots.
    /// A cluster client that got this node's map would never try its other addresses.
    RefusedForGood(&'static str),
}

impl Condition {
    /// All conditions, in the order of their precedence.
    pub const ALL: [Condition; 9] = [
        Condition::MissedFailover,
        Condition::Superseded,
        Condition::Aside,
        Condition::BehindOnFullDisk,
        Condition::Emptied,
        Condition::HungDisk,
        Condition::SlowDisk,
        Condition::OverfullStandby,
        Condition::BelowFloor,
    ];

    /// Returns this condition's row of the table.
    #[inline(always)]
    pub const fn rules(self) -> Rules {
        match self {
            Condition::MissedFailover => Rules {
                requests: Requests::RefusedForGood(
                    "NOQUORUM this node was superseded by a failover, nothing was read or \
                     written; use another node of its region",
                ),
                ..SUPERSEDED
            },
            Condition::Superseded => SUPERSEDED,
            Condition::Aside => Rules {
                applies: false,
                stores_entries: true,
                may_be_ready: false,
                takeover: Takeover::LacksMemory,
                requests: Requests::Refused(
                    "DISKFULL this node is behind the others because its spill disk takes no \
                     writes, nothing was read or written; use another node, or mend that disk",
                ),
                state: Some("spill disk bad"),
                cause: "the spill disk takes no writes, and the memory is full",
            },
            Condition::BehindOnFullDisk => Rules {
                applies: false,
                stores_entries: false,
                may_be_ready: false,
                takeover: Takeover::Possible,
                requests: Requests::Refused(
                    "DISKFULL this node is behind the others because its disk is full, nothing \
                     was read or written; use another node, or free space in its data directory",
                ),
                state: Some("disk full"),
                cause: "the disk is full",
            },
            Condition::Emptied => Rules {
                applies: false,
                stores_entries: false,
                may_be_ready: false,
                takeover: Takeover::Barred(Obstacle::LoadsSnapshot),
                requests: Requests::Wait,
                state: None,
                cause: "catching up: loading a snapshot",
            },
            Condition::HungDisk => Rules {
                applies: true,
                stores_entries: false,
                may_be_ready: false,
                takeover: Takeover::AwaitsDisk,
                requests: Requests::Wait,
                state: Some("disk hangs"),
                cause: "the disk hangs",
            },
            Condition::SlowDisk => Rules {
                applies: true,
                stores_entries: false,
                may_be_ready: true,
                takeover: Takeover::Possible,
                requests: Requests::Wait,
                state: None,
                cause: "the disk hangs or is very slow",
            },
            Condition::OverfullStandby => Rules {
                applies: true,
                stores_entries: false,
                may_be_ready: true,
                takeover: Takeover::LacksMemory,
                requests: Requests::Wait,
                state: None,
                cause: "the memory of this standby is full",
            },
            Condition::BelowFloor => Rules {
                applies: true,
                stores_entries: true,
                may_be_ready: false,
                takeover: Takeover::Possible,
                requests: Requests::Refused(
                    "LOADING this node's data is below feature level 10, nothing was read or \
                     written; use another node, or run this release on a majority of the voters",
                ),
                state: Some("level too low"),
                cause: "the data is below feature level 10: run this release on a majority of the voters",
            },
        }
    }
}

const SUPERSEDED: Rules = Rules {
    applies: false,
    stores_entries: false,
    may_be_ready: false,
    takeover: Takeover::Barred(Obstacle::Superseded),
    requests: Requests::RefusedForGood(
        "NOQUORUM this region was superseded by a failover, nothing was read or written; use the \
         other region",
    ),
    state: Some("superseded"),
    cause: "a failover has superseded this node",
};

impl Group {
    /// Returns the first of this node's conditions.
    pub fn condition(&self) -> Option<Condition> {
        Condition::ALL.into_iter().find(|it| self.is_in(*it))
    }

    /// Returns the first answer that one of this node's conditions gives to a question.
    ///
    /// The question comes first, so the compiler drops the tests of conditions without an answer.
    #[inline(always)]
    pub fn ask_conditions<T>(&self, question: impl Fn(Rules) -> Option<T>) -> Option<T> {
        for condition in Condition::ALL {
            if let Some(answer) = question(condition.rules())
                && self.is_in(condition)
            {
                return Some(answer);
            }
        }
        None
    }

    /// Returns true if the rules of all of this node's conditions pass a test.
    #[inline(always)]
    pub fn conditions_allow(&self, test: impl Fn(Rules) -> bool) -> bool {
        self.ask_conditions(|it| (!test(it)).then_some(()))
            .is_none()
    }

    /// Returns the error that reads and writes get at once, if any.
    #[inline]
    pub fn refusal(&self) -> Option<&'static str> {
        self.ask_conditions(|it| match it.requests {
            Requests::Wait => None,
            Requests::Refused(error) | Requests::RefusedForGood(error) => Some(error),
        })
    }

    /// Returns the cause of this node's first condition.
    pub fn cause(&self) -> Option<&'static str> {
        self.condition().map(|it| it.rules().cause)
    }

    #[inline(always)]
    fn is_in(&self, condition: Condition) -> bool {
        match condition {
            Condition::MissedFailover => self.is_superseded() && self.is_in_active_region(),
            Condition::Superseded => self.is_superseded(),
            Condition::Aside => self.is_aside(),
            Condition::BehindOnFullDisk => self.lags_on_full_disk(),
            Condition::Emptied => self.is_emptied(),
            Condition::HungDisk => self.disk_stall_us() >= self.patience_us(),
            Condition::SlowDisk => self.disk_stall_us() > self.config.request_timeout_ms * 500,
            Condition::OverfullStandby => self.is_overfull_standby(),
            Condition::BelowFloor => !self.has_reached_floor() && self.machine.is_bootstrapped(),
        }
    }

    #[cold]
    fn is_in_active_region(&self) -> bool {
        self.active_region() == Some(self.region(self.config.node))
    }
}
