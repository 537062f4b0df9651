//! Strings: integers, bytes, and ropes of shared chunks for large ones.

mod edits;
mod encoding;
mod rope;
mod value;

pub(crate) use self::value::StringValue;
