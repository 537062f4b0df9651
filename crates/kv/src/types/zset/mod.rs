//! Sorted sets.

mod add_options;
mod algebra;
mod blocking;
mod bounds;
mod builder;
mod commands;
mod encoding;
mod pop;
mod range;
mod rows;
mod value;
mod walk;

pub(crate) use add_options::AddOptions;
pub(crate) use blocking::PoppedMembers;
pub(crate) use builder::ZSetBuilder;
pub(crate) use commands::add;
pub(crate) use range::store;
pub(crate) use rows::ROWS;
pub(crate) use value::{End, ZSetValue};
