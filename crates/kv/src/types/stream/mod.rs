//! The commands on streams.

mod ahead;
pub(crate) mod changes;
mod claims;
mod commands;
mod delete;
mod idempotence;
mod idle;
mod info;
mod pending;
mod prefetch;
mod ranges;
mod read;
mod read_group;
mod references;
mod release;
mod rows;
mod trim;
mod xgroup;

pub(crate) use self::read::read_again;
pub(crate) use self::rows::{REDIS_8_ROWS, ROWS};
