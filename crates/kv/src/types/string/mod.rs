//! The commands on strings.

mod commands;
mod counters;
mod digest;
mod increx;
mod lcs;
mod ranges;
mod rows;
mod set_options;

pub(crate) use self::ranges::STRING_BYTES_MAX;
pub(crate) use self::rows::{DIGEST_ROWS, ROWS};
