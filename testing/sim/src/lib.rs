//! The simulator runs whole clusters of the production code in one thread. It draws faults from one
//! seed, and judges check every step.
//!
//! Without the feature `world`, the crate has only the history checkers, for tests of real
//! processes. The production crates then have no switches.

#[cfg(feature = "world")]
pub mod canaries;
pub mod check;
pub mod clients;
pub mod history;
pub mod judges;
pub mod model;
pub mod panics;
pub mod profile;
pub mod report;
pub mod runner;
pub mod shrink;
pub mod tape;
pub mod tape_file;
pub mod trace;
#[cfg(feature = "world")]
pub mod world;
