//! Switches that let the simulator steer production code. A release build has none of them.
//!
//! Production code calls [`point`] where it may do something rare but legal, such as closing a batch
//! after one command. This makes rare states common. FoundationDB calls such places BUGGIFY.
//!
//! A [`Canary`] names a known bug that the simulator must catch. The bugs are not in the production
//! code: the patches in `testing/sim/mistakes` add them to a copy of it.
//!
//! Without the feature `on`, [`point`] is the constant `false`, and the compiler removes the rare
//! path. With it, each thread has its own switches, because each thread simulates its own cluster.
//! `quorate` refuses to compile in release mode with the feature ([`ENABLED`]).

mod canary;
mod point;
#[cfg(feature = "on")]
mod switches;

pub use crate::canary::Canary;
pub use crate::point::Point;
#[cfg(feature = "on")]
pub use crate::switches::{Armed, arm, canary, is_active};

/// True if the switches are compiled in.
pub const ENABLED: bool = cfg!(feature = "on");

/// True only in the copy of the source that `testing/sim/mistakes/run` patches.
pub const HAS_CANARIES: bool = false;

/// Returns true if the caller should take its rare path.
#[inline(always)]
pub fn point(point: Point) -> bool {
    #[cfg(feature = "on")]
    return switches::fires(point);
    #[cfg(not(feature = "on"))]
    {
        let _ = point;
        false
    }
}

/// Returns true if the point may fire in this run, so that judges can allow for it.
#[cfg(not(feature = "on"))]
#[inline(always)]
pub fn is_active(point: Point) -> bool {
    let _ = point;
    false
}
