//! Strings.

pub(crate) mod commands;
pub(crate) mod counters;
mod encoding;
mod increx;
pub(crate) mod lcs;
pub(crate) mod ranges;
mod rope;
mod rows;
mod set_options;
mod value;

pub(crate) use rows::ROWS;
pub(crate) use value::StringValue;
