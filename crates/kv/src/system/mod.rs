//! The system database: the replicated state that is not a client's key.
//!
//! It is database 16, so snapshots and the state's hash include it without code of their own. All
//! access goes through the typed [`tables`]. The other modules here define their records, and the
//! parsed forms that a replica keeps beside them.

mod count;
mod feed;
mod fields;
mod heat;
mod lines;
mod notifications;
mod parcel;
mod policy;
mod relief;
mod room;
pub(crate) mod scripts;
mod session;
mod settings;
mod sources;
mod subscribers;
mod table;
pub(crate) mod tables;
mod victims;
mod wait;

pub(crate) use self::count::{counter_of, is_bookkeeping};
pub(crate) use self::feed::{FeedDefinition, MergedFeed, SourceFeed, tagged_stream};
pub use self::heat::HeatChange;
pub use self::lines::{LineChange, Lines, NodeLines, exposure};
pub use self::notifications::Notifications;
pub(crate) use self::parcel::{Moved, Parcel, Popped, PoppedMembers};
pub(crate) use self::policy::{Order, Policy};
pub use self::relief::Relief;
pub use self::room::MemoryRoom;
pub use self::scripts::is_panic_caught;
pub(crate) use self::scripts::{
    Catalogue, DIGEST_LENGTH, Digest, ENGINE, LOAD_STEPS_MAX, Library, Scripts, digest_of,
    digest_of_source, encode_library, parse_first_line, read_first_line, refusal, set_level,
    source_of,
};
pub use self::session::{Branch, ClientSession, RequestId, SessionNote};
pub(crate) use self::settings::SettingValues;
pub use self::settings::{
    CACHE_DATABASES, CACHE_MAXMEMORY, CACHE_POLICY, CLOCK_LAG_MAX, COMMAND_BYTES_MAX,
    COMMAND_STEPS_MAX, CONFIGURED_PREFIX, CONFIRM_BLOCKING_POPS, FOLLOW_ALLOW_SKIPPED,
    LFU_DECAY_TIME, LFU_LOG_FACTOR, MAXMEMORY, MAXMEMORY_POLICY, NOTIFY_KEYSPACE_EVENTS,
    PIPELINE_ORDER, PLAIN_MODE, READ_LEASE, READ_LEASE_MS_MAX, REDIS_MODE, SCRIPT_STEPS_MAX,
    SEARCH_TIMEOUT, SETTINGS, SPILL, SPLIT_COMMANDS, STREAM_IDMP_DURATION, STREAM_IDMP_MAXSIZE,
    Setting,
};
pub use self::sources::{Link, Phase, Progress, Slots, Source, StreamPosition};
pub(crate) use self::subscribers::Subscribers;
pub use self::subscribers::{COUNTED_NAME_BYTES_MAX, SubscriberCount, Topic};
pub(crate) use self::table::{Decimal, System, Table, TableKey, TableValue};
pub(crate) use self::victims::{VICTIMS_MAX, Victim};
pub use self::victims::{VictimChange, Victims};
pub(crate) use self::wait::Record;
pub use self::wait::WaitId;

/// The number of databases, Redis's default.
pub const DATABASE_COUNT: u8 = 16;

/// The number of the system database. Clients cannot select it. It is empty below feature level 2.
pub(crate) const SYSTEM_DATABASE: u8 = DATABASE_COUNT;

/// The number of the last database, which holds the keys of a range that moves between shards. Clients cannot
/// select it. It is empty below feature level 5.
pub(crate) const TRANSIT_DATABASE: u8 = SYSTEM_DATABASE + 1;
