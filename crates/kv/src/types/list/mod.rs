//! Lists.

mod blocking;
mod commands;
mod encoding;
mod moved;
mod moves;
mod rows;
mod search;
mod value;

pub(crate) use blocking::Popped;
pub(crate) use moved::Moved;
pub(crate) use rows::ROWS;
pub(crate) use value::{End, List};
