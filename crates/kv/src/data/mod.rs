//! The data: databases, their keys, and the values of every type. Nothing here knows of commands.
//!
//! - [`Database`] is a [`keyspace`] with an index of expiries.
//! - [`values`] has one folder for each type. Collections keep their elements in a [`tree`].
//! - All parts are shared by reference count and copied on write. So a snapshot copies no value, and
//!   holds up no change.

mod cache;
pub mod compression;
mod count;
mod database;
mod defrag;
mod deletions;
mod digest;
mod events;
mod expiries;
mod garbage;
pub(crate) mod keyspace;
pub(crate) mod longest;
mod noted;
mod pool;
mod random;
mod recent;
pub(crate) mod rolling;
mod skew;
pub mod tree;
pub(crate) mod values;

pub(crate) use self::compression::{Compressor, INPUT_BYTES_MAX, decompress};
pub(crate) use self::count::{
    Count, RecordCounter, entry_bytes, entry_bytes_at_level, key_bytes_min, spillable_bytes,
};
pub(crate) use self::database::{Database, Expiry, Updated};
pub(crate) use self::defrag::Mover;
pub use self::defrag::{Allocator, DefragPass};
pub(crate) use self::deletions::{Deletions, Marks, TRACES_MAX, Trace};
pub(crate) use self::digest::{Digest, state_hash};
pub use self::events::KeyEvent;
pub(crate) use self::expiries::{Due, Expiries, ExpiriesBuilder};
pub(crate) use self::keyspace::{
    Entry, EntryRef, FrozenKeyspace, FrozenSegment, Keyspace, Placement, Position, fetch_cold,
};
pub use self::keyspace::{Key, SLOT_COUNT, key_slot};
pub(crate) use self::pool::Pool;
pub(crate) use self::random::Random;
pub(crate) use self::recent::Bookmark;
pub use self::recent::key_hash;
pub use self::skew::Skew;
pub(crate) use self::skew::{Clock, Origin};
pub(crate) use self::tree::Garbage;
pub(crate) use self::values::{
    BloomValue, DataType, HashValue, JsonValue, List, MalformedPiece, NewValue, SetValue,
    StoredValue, Stream, StringValue, Value, ValueDecoder, ValueRef, Variant, ZSetValue,
};
