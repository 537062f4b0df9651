//! Lists of byte strings.

mod encoding;
mod value;

pub(crate) use self::value::{End, List};
