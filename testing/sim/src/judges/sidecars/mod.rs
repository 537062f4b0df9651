//! Judges of the sidecar's promise: a server's death is only a pause.
//!
//! They know the promise and its limits, and none of the product's timers. The ordinary checkers judge the clients'
//! history, and [`jobs`](super::promises::jobs) judges their queue.

pub mod messages;
pub mod pauses;
pub mod writes;

use crate::judges::Violation;

/// A point of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    pub us: u64,
    /// The last committed entry.
    pub commit: u64,
}

fn broken(property: &'static str, detail: String) -> Result<(), Violation> {
    Err(Violation { property, detail })
}
