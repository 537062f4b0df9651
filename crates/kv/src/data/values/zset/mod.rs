//! Sorted sets. A large one is two trees: by score for ranks and ranges, and by member for ZSCORE
//! and ZSCAN.

mod builder;
mod edits;
mod encoding;
mod value;

pub(crate) use self::builder::ZSetBuilder;
pub(crate) use self::value::{End, ZSetValue};
