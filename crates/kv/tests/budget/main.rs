//! The budget of commands, transactions and scripts. `work.rs` compares it with the real work.

#[path = "../support/allocations.rs"]
mod allocations;
mod execution;
mod limits;
mod properties;
mod requests;
#[path = "../support/mod.rs"]
mod support;
mod syntax;
mod world;
