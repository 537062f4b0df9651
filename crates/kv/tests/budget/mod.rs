//! The budget of commands, transactions and scripts. `quorate-work` in `bench/micro` compares it with the real work.

mod execution;
mod limits;
mod properties;
mod requests;
pub(crate) mod syntax;
mod world;
