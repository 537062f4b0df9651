//! The commands on sorted sets.

mod add_options;
mod algebra;
mod blocking;
mod bounds;
mod commands;
mod pop;
mod range;
mod rows;
mod walk;

pub(crate) use self::add_options::AddOptions;
pub(crate) use self::blocking::return_members;
pub(crate) use self::commands::add;
pub(crate) use self::range::store;
pub(crate) use self::rows::ROWS;
