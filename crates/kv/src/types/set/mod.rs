//! Sets.

mod algebra;
mod commands;
mod encoding;
mod random;
mod rows;
mod value;

pub(crate) use algebra::is_union_cheaper;
pub(crate) use rows::ROWS;
pub(crate) use value::SetValue;
