//! The commands on lists.

mod blocking;
mod commands;
mod moved;
mod moves;
mod prefetch;
mod rows;
mod search;

pub(crate) use self::blocking::return_elements;
pub(crate) use self::moved::move_back;
pub(crate) use self::rows::ROWS;
