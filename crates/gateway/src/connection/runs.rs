//! The runs that a connection has in flight. They decide which of its requests may start.

use super::Connection;

/// The runs that have started and are not answered, with their number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Runs {
    #[default]
    Idle,
    /// The last run is not in the log, so no other may follow it.
    Reading(u32),
    /// The runs are in the log, so writes may follow them.
    Writing(u32),
    /// No request may start. Invariant: the number is 0 only while dispatch cuts the run.
    Alone(u32),
    /// All requests at the relay count as one run. A sequel is a second one.
    Relayed {
        count: u32,
        is_alone: bool,
        key_wait: KeyWait,
    },
}

/// The wait for a key of the last request at the relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyWait {
    Never,
    Possible,
    /// A shard has begun it.
    Begun,
}

impl Runs {
    #[inline]
    pub(super) fn count(self) -> u32 {
        match self {
            Runs::Idle => 0,
            Runs::Reading(count)
            | Runs::Writing(count)
            | Runs::Alone(count)
            | Runs::Relayed { count, .. } => count,
        }
    }

    #[inline]
    fn is_alone(self) -> bool {
        matches!(self, Runs::Alone(_) | Runs::Relayed { is_alone: true, .. })
    }

    #[inline]
    fn key_wait(self) -> Option<KeyWait> {
        match self {
            Runs::Relayed { key_wait, .. } => Some(key_wait),
            _ => None,
        }
    }
}

impl Connection {
    /// Counts a run that is now in flight.
    #[inline]
    pub(crate) fn begin_run(&mut self, is_logged: bool) {
        match &mut self.runs {
            Runs::Alone(count) | Runs::Relayed { count, .. } => *count += 1,
            runs if is_logged => *runs = Runs::Writing(runs.count() + 1),
            runs => *runs = Runs::Reading(runs.count() + 1),
        }
    }

    /// Holds back later requests until the run that is in flight, or being cut, is answered.
    #[inline]
    pub(crate) fn run_alone(&mut self) {
        match &mut self.runs {
            Runs::Relayed { is_alone, .. } => *is_alone = true,
            runs => *runs = Runs::Alone(runs.count()),
        }
    }

    /// Counts a run as answered.
    #[inline]
    pub(crate) fn end_run(&mut self) {
        debug_assert!(self.has_run_in_flight(), "a run ends twice");
        match &mut self.runs {
            Runs::Reading(count)
            | Runs::Writing(count)
            | Runs::Alone(count)
            | Runs::Relayed { count, .. }
                if *count > 1 =>
            {
                *count -= 1
            }
            runs => *runs = Runs::Idle,
        }
    }

    /// Counts a request that the relay has taken.
    pub(crate) fn begin_relayed(&mut self, is_alone: bool, may_wait: bool) {
        debug_assert!(
            self.may_relay(),
            "a relayed request follows {:?}",
            self.runs
        );
        self.runs = Runs::Relayed {
            count: self.runs.count().max(1),
            is_alone,
            key_wait: match may_wait {
                true => KeyWait::Possible,
                false => KeyWait::Never,
            },
        };
    }

    /// Notes that a shard has begun the wait of the request at the relay.
    pub(crate) fn block_in_shard(&mut self) {
        if let Runs::Relayed { key_wait, .. } = &mut self.runs
            && *key_wait == KeyWait::Possible
        {
            *key_wait = KeyWait::Begun;
        }
    }

    /// Notes that the relay has answered all requests. A sequel stays in flight.
    pub(crate) fn end_relayed(&mut self) {
        self.relayed_mut().starts = (0, 0);
        self.runs = match self.runs.is_alone() {
            true => Runs::Alone(self.runs.count()),
            false => Runs::Reading(self.runs.count()),
        };
        self.end_run();
    }

    #[inline]
    pub(crate) fn has_run_in_flight(&self) -> bool {
        self.runs.count() > 0
    }

    /// Returns false if the client is closing, or if a run in flight must be answered first.
    #[inline]
    pub(crate) fn takes_requests(&self) -> bool {
        !self.is_closing() && !self.runs.is_alone()
    }

    /// Returns true if a write may start: it may follow writes in flight, but not reads.
    #[inline]
    pub(crate) fn may_write(&self) -> bool {
        matches!(self.runs, Runs::Idle | Runs::Writing(_))
    }

    /// Returns true if a request may go to the relay. It may follow others there, but no run of this node.
    pub(crate) fn may_relay(&self) -> bool {
        matches!(self.runs, Runs::Idle | Runs::Relayed { .. })
    }

    /// Returns true if the relay may bring a reply that is older than an invalidation.
    pub(crate) fn awaits_relayed_reads(&self) -> bool {
        self.runs.key_wait() == Some(KeyWait::Never)
    }

    /// Returns true if the last request at the relay may wait for a key.
    pub(crate) fn waits_at_relay(&self) -> bool {
        self.runs.key_wait().is_some_and(|it| it != KeyWait::Never)
    }

    pub(super) fn is_blocked_in_shard(&self) -> bool {
        self.runs.key_wait() == Some(KeyWait::Begun)
    }
}
