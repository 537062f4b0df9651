//! The simulator runs whole clusters of the production code in one thread. It draws faults from one
//! seed, and judges check every step.
//!
//! Without the feature `world`, the crate has only the history checkers, for tests of real
//! processes. It then builds quickly.

// The checkers share their model with judges that only the world has.
#![cfg_attr(not(feature = "world"), allow(dead_code))]

#[cfg(feature = "world")]
pub mod canaries;
pub mod check;
#[cfg(feature = "world")]
pub mod clients;
pub mod history;
pub mod judges;
#[cfg(feature = "world")]
pub mod model;
#[cfg(feature = "world")]
pub mod panics;
#[cfg(feature = "world")]
pub mod profile;
#[cfg(feature = "world")]
pub mod report;
#[cfg(feature = "world")]
pub mod runner;
#[cfg(feature = "world")]
pub mod shrink;
#[cfg(feature = "world")]
pub mod tape;
#[cfg(feature = "world")]
pub mod tape_file;
#[cfg(feature = "world")]
pub mod trace;
#[cfg(feature = "world")]
pub mod world;
