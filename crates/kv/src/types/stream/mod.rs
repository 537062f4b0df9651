//! Streams.

mod claims;
mod commands;
mod dump;
mod encoding;
mod fields;
mod groups;
mod growth;
mod id;
mod info;
mod layouts;
mod pending;
mod progress;
mod ranges;
mod read;
mod read_group;
mod rows;
mod trim;
mod value;
mod xgroup;

pub(crate) use growth::enlarges_group;
pub(crate) use read::{group_of, read_again, waits};
pub(crate) use rows::ROWS;
pub(crate) use value::Stream;
