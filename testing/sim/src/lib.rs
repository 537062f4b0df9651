//! The simulator runs whole clusters of the production code in one thread. It draws faults from one
//! seed, and judges check every step.

pub mod canaries;
pub mod clients;
pub mod features;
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
pub mod world;

pub use checkers::{check, history};
