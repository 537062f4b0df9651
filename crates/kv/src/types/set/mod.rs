//! The commands on sets.

mod algebra;
mod commands;
mod random;
mod rows;

pub(crate) use self::algebra::is_union_cheaper;
pub(crate) use self::rows::ROWS;
