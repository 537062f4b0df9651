//! Lists of byte strings.

mod edits;
mod encoding;
mod value;

pub(crate) use self::value::{End, List};
