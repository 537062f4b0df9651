//! The budget of commands, transactions and scripts. Module `matrix` compares it with the real work.

pub(crate) mod execution;
mod limits;
mod properties;
pub(crate) mod requests;
pub(crate) mod syntax;
pub(crate) mod world;
