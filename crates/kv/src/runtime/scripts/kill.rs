//! SCRIPT KILL for a script that every replica runs.
//!
//! As in Redis, a script can be killed until it writes. But replicas run at different speeds. One
//! may reach the first write while a client kills the script on another. So the log decides.
//!
//! A script becomes *killable* when it has taken [`KILLABLE_AFTER_STEPS`] without a write. Its first write then
//! waits for a [`Verdict`]. Until that write the script has no effect, so it does not matter at which step a
//! replica learns of a kill. From feature level 5 its end waits too, because that decides the budget of its
//! transaction and the clock of scripts. Short scripts and early writers need no verdict.

/// A few milliseconds of work. All replicas must use the same number.
pub(super) const KILLABLE_AFTER_STEPS: u64 = 200_000;

/// The log's decision about a killable script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The script ends with an error.
    Kill,
    /// The script may write, and can no longer be killed.
    Proceed,
}

/// A paused script that has no verdict yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KillableScript {
    /// The script's position in the log, equal on every replica.
    pub id: u64,
    /// True if the script has reached its first write or its end, and needs a verdict to continue.
    pub is_waiting: bool,
}

/// The progress of a replicated script towards its first write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gate {
    /// The script writes without asking.
    Open,
    /// The next write is postponed. That takes steps, so it happens even if the verdict is known.
    Closed,
    /// The first write or the end was postponed.
    Reached,
}
