//! Bloom filters, with the sizes and the layout of RedisBloom.
//!
//! A filter is a chain of layers. New items go into the last one, and a full layer gets a larger
//! successor with half its error rate. The bits of all layers follow each other in one string.

mod edits;
mod encoding;
mod sizes;
mod value;

pub(crate) use self::sizes::{BYTES_MAX, Parameters, Unmade};
pub(crate) use self::value::{Added, BloomValue, ItemHash};
