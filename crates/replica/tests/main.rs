//! The crate's integration tests. They form one program, because each program costs a link.

mod budget;
mod bulk;
mod clocks;
mod cluster;
mod common;
mod consistency;
mod copies;
mod exactly_once;
mod feature_levels;
mod jobs;
mod long_scripts;
mod membership;
mod memory;
mod newer_commands;
mod pipelines;
mod purity;
mod random;
mod sessions;
mod snapshots;
mod stopping;
mod table;
mod trouble;
mod users;
mod waits;
mod watching;
mod witness;
