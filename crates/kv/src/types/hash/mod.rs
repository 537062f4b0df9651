//! The commands on hashes.

mod any_order;
mod commands;
mod counters;
mod expire;
mod get_set_expire;
mod random;
mod rows;

pub(crate) use self::rows::ROWS;
