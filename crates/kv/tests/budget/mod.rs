//! The budget of commands, transactions and scripts. `work.rs` compares it with the real work.

mod execution;
mod limits;
mod properties;
mod requests;
pub(crate) mod syntax;
mod world;
