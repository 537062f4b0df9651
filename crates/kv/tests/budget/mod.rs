//! The budget of commands, transactions and scripts. Module `matrix` compares it with the real work.

mod limits;
mod properties;
