//! Streams: entries in the order of their ids, and consumer groups.

mod dump;
mod encoding;
mod fields;
mod groups;
mod id;
mod layouts;
mod progress;
mod value;

pub(crate) use self::fields::reply_entry;
pub(crate) use self::groups::{Consumer, Delivery, Group, Groups};
pub(crate) use self::id::StreamId;
pub(crate) use self::progress::Progress;
pub(crate) use self::value::{Counters, Stream};
