//! The commands on streams.

pub(crate) mod changes;
mod claims;
mod commands;
mod info;
mod pending;
mod ranges;
mod read;
mod read_group;
mod rows;
mod trim;
mod xgroup;

pub(crate) use self::read::read_again;
pub(crate) use self::rows::ROWS;
