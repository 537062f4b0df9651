//! Streams: entries in the order of their ids, and consumer groups.

mod dump;
mod edits;
mod encoding;
mod fields;
mod groups;
mod id;
mod layouts;
mod producers;
mod progress;
mod value;

/// The feature level from which streams behave as those of Redis 8.8, instead of 7.0.
pub(crate) const REDIS_8_LEVEL: u32 = 5;

pub(crate) use self::fields::{reply_entry, reply_entry_with};
pub(crate) use self::groups::{Consumer, Delivery, Group, Groups};
pub(crate) use self::id::StreamId;
pub(crate) use self::producers::{Limits, Producers, Receipt};
pub(crate) use self::progress::Progress;
pub(crate) use self::value::{Counters, Stream};
